"""An attach waits for a slow host, but neither for a hung disk nor for the lost head."""

import pytest

from tests.sim.fixtures.pauses import STORES, Writers, measure
from tests.sim.shapes import all_roles
from tests.tiers import long_except
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.ids import NodeId
from vastskyd.simulator.faults import Fault, FaultKind


@pytest.mark.parametrize("kind", long_except(["two", "three", "raid5"], "raid5"))
def test_failover_does_not_wait_for_a_leg_on_the_lost_head(kind: str) -> None:
    async def body(writers: Writers) -> None:
        assert await writers.fail_over("n3") < 12
        writers.cluster.power_on("n2")
        await writers.verify("n3")

    measure(body, [kind], shape=all_roles(3, disks=1), head="n2")


@pytest.mark.parametrize("kind", long_except(["two", "three", "raid5"], "three"))
def test_failover_does_not_wait_for_a_hung_disk(kind: str) -> None:
    async def body(writers: Writers) -> None:
        host = writers.hosts_of(f"{kind}-0")[0]
        assert await writers.fail_over("h2", lambda: writers.slow_down(100, host)) < 20
        writers.slow_down(0, host)
        await writers.verify("h2")

    measure(body, [kind])


@pytest.mark.parametrize("kind", long_except(["two", "raid5"], "two"))
def test_attach_does_not_wait_for_a_hung_disk_for_ever(kind: str) -> None:
    async def body(writers: Writers) -> None:
        cluster, (name,) = writers.cluster, writers.names
        assert await cluster.checker.write("h1", name, 0)
        await cluster.detach(name)
        writers.slow_down(600, writers.hosts_of(name)[0])
        await cluster.do(requests.AttachVolume(volume=name, head=NodeId("h2")), within_s=70)
        await cluster.checker.read_all("h2", name)

    measure(body, [kind], policy=Policy(segment_max_bytes=16 << 20))


class SlowFencing:
    def __init__(self, *delays_s: float) -> None:
        self._delays_s = dict(zip(STORES, delays_s, strict=True))

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        return Fault(FaultKind.DELAY, self._delays_s[host]) if point == "exports.remove" else None


@pytest.mark.parametrize("delays_s", long_except([[0, 0, 4], [9, 12, 20]], [9, 12, 20]))
def test_failover_keeps_the_legs_of_busy_hosts(delays_s: list[float]) -> None:
    async def body(writers: Writers) -> None:
        writers.cluster.world.plan = SlowFencing(*delays_s)
        await writers.fail_over("h2")
        await writers.verify("h2")
        assert not await writers.lost_legs()

    measure(body, ["three"])
