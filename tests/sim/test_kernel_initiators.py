"""Logins and failure detection with iSCSI and NVMe/TCP."""

import asyncio
from collections import Counter

import pytest

from tests.sim.fixtures.pauses import Writers, measure
from tests.tiers import long_except
from vastskyd.head.planning.backlogs import Backlog, Backlogs
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import PathName
from vastskyd.model.errors import LateError
from vastskyd.model.units import MIB
from vastskyd.ports.transport import LegPath
from vastskyd.simulator.kernel.nbd import FakeNbd

TRANSPORTS = long_except([Transport.ISCSI, Transport.NVME], Transport.ISCSI)


@pytest.mark.parametrize("transport", TRANSPORTS)
def test_logins_take_turns_and_cost_no_leg(transport, monkeypatch):
    """One host's logins take much longer than the leg timeout, and one of them times out."""
    connect, running, seen = FakeNbd.connect, Counter(), []

    async def slowly(self, path, endpoint, name, encryption, server, *more):
        running[server] += 1
        try:
            if server == "s1":
                seen.append(running[server])
                is_late = len(seen) == 7
                await asyncio.sleep(8)
                if is_late:
                    raise LateError("the kernel did not answer")
            return await connect(self, path, endpoint, name, encryption, server, *more)
        finally:
            running[server] -= 1

    async def body(writers: Writers) -> None:
        cluster, names = writers.cluster, [f"v{number}" for number in range(7)]
        for name in names:
            await cluster.do(
                requests.CreateVolume(name=name, size_bytes=8 * MIB, copies=3, transport=transport)
            )
        await asyncio.gather(*(cluster.attach(name, writers.head) for name in names))
        assert max(seen) == 4
        assert len(seen) == 8
        assert not await writers.lost_legs()

    monkeypatch.setattr(FakeNbd, "connect", slowly)
    measure(body, [], encryption=Encryption.NONE)


@pytest.mark.parametrize("transport", TRANSPORTS)
def test_power_cut_of_a_saturated_host(transport):
    """TCP has acknowledged everything, so that only a probe shows the silence."""

    async def body(writers: Writers) -> None:
        name, cluster = await writers.add("two", transport=transport), writers.cluster
        host = writers.hosts_of(name)[0]
        cluster.world.hosts[host].late = lambda: 600
        write = asyncio.ensure_future(cluster.checker.write(writers.head, name, 0))
        await asyncio.sleep(1.2)
        cluster.world.power_cut(host)
        assert await asyncio.wait_for(write, 5)

    measure(body, [], encryption=Encryption.NONE)


@pytest.mark.parametrize("is_cut", [False, True])
def test_failed_requests_of_a_cut_connection_do_not_excuse_their_disk(is_cut):
    path, backlogs = LegPath("/dev/sda", PathName("a" * 16, 1, 0, 1), True), Backlogs()
    first, second = Backlog(path, is_cut=is_cut), Backlog(path)
    backlogs.sample([(first, 0, 32), (second, 0, 1)], 0)
    backlogs.sample([(first, 32, 0), (second, 0, 1)], 0.5)
    assert second.stalled_s(0.5) == (0.5 if is_cut else 0)
