"""Whatever a port's call ends with, the host goes on, says so, and tries again. What the program
itself has wrong is still a failure of its test."""

import asyncio
import logging

import pytest

from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulated
from vastskyd.kernel.clock import SystemClock
from vastskyd.model.errors import DeviceError, FailedError
from vastskyd.ports import watchdog
from vastskyd.ports.unexpected_errors import LOG_INTERVAL_S, PLACES_MAX, ErrorLog, as_vastsky_error
from vastskyd.ports.watchdog import Watchdog
from vastskyd.simulator import loop
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.loop import UnseenError

# A loop asks each of these again and again.
POINTS = {
    "s1": ("disks.list", "disks.activity", "exports.exports", "dm.devices", "kernel.wait_change"),
    "h1": ("dm.devices", "md.arrays", "nbd.devices", "kernel.wait_change"),
}


class OddFor:
    """faults.FaultPlan: the point, on that host, ends oddly every time until it is mended."""

    def __init__(self, host: str, point: str) -> None:
        self.where = (host, point)
        self.times = 0
        self.mended = False

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        if self.mended or (host, point) != self.where:
            return None
        self.times += 1
        return Fault(FaultKind.ODD)


@pytest.mark.default_cases("s1-disks.list", "h1-dm.devices")
@pytest.mark.parametrize(
    ("host", "point"), [(host, point) for host, points in POINTS.items() for point in points]
)
@simulated(lambda: SimCluster(1, APART))
async def test_unexpected_error_stops_no_loop(cluster: SimCluster, host: str, point: str) -> None:
    await attached(cluster)
    life = cluster.world.daemons[host]
    cluster.world.plan = plan = OddFor(host, point)
    cluster.world.hosts[host].kernel.notify(disks=True)
    said: tuple[str, ...] = ()
    for _ in range(60):
        await asyncio.sleep(1)
        said = said or cluster.members[host].progress.problems()
    assert plan.times > 5  # it is tried again,
    assert plan.times < 400  # and not in a busy loop
    assert "as the simulation wants it; retrying" in said[0]
    told = (await cluster.status()).problems
    assert any(each.startswith(f"node {host}: ") for each in told), told
    plan.mended = True
    await asyncio.sleep(watchdog.PROBLEM_EXPIRY_S + watchdog.RETRY_MAX_S)
    assert cluster.members[host].progress.problems() == ()
    assert cluster.world.daemons[host] is life


class LoopClock(SystemClock):
    def monotonic_s(self) -> float:
        return asyncio.get_running_loop().time()

    async def sleep(self, duration_s: float) -> None:
        await asyncio.sleep(duration_s)


def test_failed_iteration_is_logged_once_reported_and_delayed(
    caplog: pytest.LogCaptureFixture,
) -> None:
    changes: list[tuple[str, ...]] = []

    async def main() -> None:
        of = Watchdog(LoopClock())
        of.changed = lambda: changes.append(of.problems())
        begun_s = asyncio.get_running_loop().time()
        for _ in range(10):
            async with of.turn("storage"):
                raise DeviceError("no answer")
        assert asyncio.get_running_loop().time() - begun_s > 3 * watchdog.RETRY_MAX_S
        async with of.turn("storage"):
            pass

    caplog.set_level(logging.INFO)
    loop.run(main())
    assert changes == [("storage: no answer; retrying",), ()]
    assert [r.getMessage() for r in caplog.records] == [
        "storage: no answer",
        "storage: recovered after 10 failures",
    ]


def test_internal_error_still_fails_a_simulation() -> None:
    async def main() -> None:
        async with Watchdog(LoopClock()).turn("storage"):
            raise KeyError("of the program's own")

    with pytest.raises(UnseenError, match="of the program's own"):
        loop.run(main())


def test_cancelled_loop_ends() -> None:
    async def main() -> None:
        async def turning() -> None:
            of = Watchdog(LoopClock())
            while True:
                async with of.turn("storage"):
                    await asyncio.sleep(1)

        task = asyncio.create_task(turning())
        await asyncio.sleep(5)
        task.cancel()
        await asyncio.wait((task,))
        assert task.cancelled()

    loop.run(main())


def test_each_error_location_is_logged_once_with_its_traceback(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def main() -> None:
        turning = asyncio.get_running_loop()
        turning.set_exception_handler(ErrorLog())

        def fail(number: int) -> None:
            with pytest.raises(KeyError) as failed:
                exec(compile("\n" * number + "{}[1]", "somewhere", "exec"), {})
            assert isinstance(as_vastsky_error("storage", failed.value), FailedError)

        for _ in range(1000):
            fail(1)
        assert len(caplog.records) == 1
        assert caplog.records[0].exc_info is not None
        await asyncio.sleep(LOG_INTERVAL_S)
        fail(1)
        assert "999 more times" in caplog.records[1].getMessage()
        for number in range(3 * PLACES_MAX):
            fail(number)

    loop.run(main())


@simulated(lambda: SimCluster(1, APART))
async def test_connection_is_retried_after_an_unexpected_error(cluster: SimCluster) -> None:
    await attached(cluster)
    cluster.world.plan = plan = OddFor("h1", "nbd.connect")
    for host in cluster.world.hosts.values():
        for served in list(host.servers):
            host.kill_export_server(served)
    await asyncio.sleep(30)
    assert plan.times > 1
    plan.mended = True
    await cluster.until("all is well", 120, cluster.redundant)


@simulated(lambda: SimCluster(1, APART))
async def test_disks_that_cannot_be_listed_are_not_missing(cluster: SimCluster) -> None:
    """Neither while vastskyd runs, nor after it was started anew."""
    await attached(cluster)
    before = {disk.id: disk.state for disk in cluster.state().disks.values()}
    cluster.world.plan = plan = OddFor("s1", "disks.list")
    cluster.world.hosts["s1"].kernel.notify(disks=True)
    await asyncio.sleep(60)
    cluster.world.kill_daemon("s1")
    await asyncio.sleep(600)
    assert {disk.id: disk.state for disk in cluster.state().disks.values()} == before
    (said,) = cluster.members["s1"].progress.problems()
    assert said.startswith("disks cannot be listed: ")
    plan.mended = True
    await cluster.until("all is well", 60, cluster.redundant)
