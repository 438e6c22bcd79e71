"""A storage host crashes while its legs hold many writes."""

import asyncio

import pytest

from tests.sim.fixtures.pauses import Writers, measure
from tests.tiers import long_except
from vastskyd.ports.md import MemberState
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm


@pytest.mark.parametrize("kind", long_except(["two", "three", "cached"], "two"))
def test_leg_is_faulty_before_its_release_only_outside_the_set(kind, monkeypatch):
    async def body(writers: Writers) -> None:
        cluster, (name,) = writers.cluster, writers.names
        stop_queueing, was_faulty = FakeDm.stop_queueing, []

        async def watched(dm, leg):
            (array,) = await cluster.world.ports("h1").kernel.md.arrays()
            was_faulty.append(MemberState.FAULTY in array.members.values())
            await stop_queueing(dm, leg)

        async def burst():
            assert all(
                await asyncio.gather(*(cluster.checker.write("h1", name, n) for n in range(8)))
            )

        await burst()
        monkeypatch.setattr(FakeDm, "stop_queueing", watched)
        cluster.world.power_cut(host := writers.hosts_of(name)[0])
        await burst()
        assert was_faulty == [kind != "three"]
        cluster.power_on(host)
        await writers.verify()

    measure(body, [kind], compared=False)
