"""The work of heads and storage hosts follows what has changed, not the number of volumes."""

import asyncio
from collections import Counter

import pytest

from tests.sim.fixtures.pauses import KINDS, Writers, measure
from tests.sim.fixtures.work import Work, counted
from tests.tiers import long_except
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import LegName
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB
from vastskyd.ports import device_changes
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock, FakeDm
from vastskyd.simulator.kernel.devicemapper.tables import MultipathTable
from vastskyd.simulator.kernel.nbd import NbdBlock

HEAD = "h1"


@pytest.fixture(autouse=True)
def _without_full_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(device_changes, "CHECK_MIN_S", 1e4)


def work_beside(volumes: int, kinds: list[str]) -> dict[str, Work]:
    works = {}

    async def body(writers: Writers) -> None:
        cluster, name = writers.cluster, await writers.add("three")
        for number in range(volumes - 1):
            await writers.add(kinds[number % len(kinds)])
        await asyncio.sleep(20)
        with counted() as works["rest"]:
            await asyncio.sleep(10)
        with counted() as works["detach"]:
            await cluster.detach(name)
        with counted() as works["attach"]:
            await cluster.attach(name, HEAD)
        cluster.world.power_cut("s3")
        await asyncio.sleep(40)
        with counted() as works["degraded"]:
            await asyncio.sleep(10)

    measure(body, [], disk_bytes=64 * GIB, compared=False)
    return works


@pytest.mark.parametrize(
    ("volumes", "kinds"),
    [(8, ["three"]), pytest.param(200, list(KINDS), marks=pytest.mark.long)],
    ids=["8", "200"],
)
def test_work_does_not_grow_with_the_volumes(volumes: int, kinds: list[str]) -> None:
    few, many = work_beside(min(5, volumes // 8), kinds), work_beside(volumes, kinds)
    for step, work in many.items():
        assert work.instructions[HEAD] <= 2 * few[step].instructions[HEAD], step
        for host in (HEAD, "s1"):
            assert work.calls[host] <= 2 * few[step].calls[host], (step, host)


@pytest.mark.parametrize("volumes", long_except([6, 40], 6))
def test_a_failed_host_is_not_asked_for_each_leg_and_its_legs_are_released_together(
    volumes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    points: Counter[str] = Counter()
    released_s: list[float] = []
    point, stop_queueing = Door.point, FakeDm.stop_queueing

    async def counted_point(door: Door, name: str) -> None:
        points[name.partition(":")[0]] += door.host == HEAD
        await point(door, name)

    async def timed(dm: FakeDm, name: LegName) -> None:
        released_s.append(asyncio.get_running_loop().time())
        await stop_queueing(dm, name)

    async def body(writers: Writers) -> None:
        await writers.start()
        monkeypatch.setattr(Door, "point", counted_point)
        monkeypatch.setattr(FakeDm, "stop_queueing", timed)
        writers.cluster.world.power_cut("s3")
        await asyncio.sleep(20)
        assert len(released_s) >= volumes
        assert max(released_s) - min(released_s) < 0.3
        assert 0 < points["peers.reach"] <= 4
        writers.cluster.power_on("s3")
        await writers.verify()

    measure(body, ["three"] * volumes, disk_bytes=16 * GIB)


def _legs(writers: Writers) -> list[DmBlock]:
    blocks = writers.cluster.world.hosts[HEAD].kernel.blocks.values()
    return [b for b in blocks if isinstance(b, DmBlock) and isinstance(b.table, MultipathTable)]


def test_a_change_without_an_event_is_found_once_io_waits() -> None:
    async def body(writers: Writers) -> None:
        await asyncio.sleep(10)
        leg = _legs(writers)[0]
        assert isinstance(leg.table, MultipathTable)
        await leg.suspend()
        leg.table.queues_io = False  # as the kernel shows a suspended leg
        leg.io.in_flight += 1
        await asyncio.sleep(5.1)
        assert not leg.suspended

    measure(body, ["two"] * 2, compared=False)


def test_a_change_without_an_event_is_found_by_the_full_check(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def body(writers: Writers) -> None:
        await asyncio.sleep(10)
        leg = _legs(writers)[0]
        assert isinstance(leg.table, MultipathTable)
        leg.table.queues_io = False
        await writers.cluster.until("it queues again", 10, lambda: leg.table.queues_io)  # type: ignore[union-attr]

    monkeypatch.setattr(device_changes, "CHECK_MIN_S", 5.0)
    measure(body, ["two"] * 2, compared=False)


def test_connections_without_events_are_polled() -> None:
    async def body(writers: Writers) -> None:
        await writers.add("two", transport=Transport.ISCSI)
        await asyncio.sleep(10)
        (path,) = _legs(writers)[0].below()
        assert isinstance(path, NbdBlock)
        with counted() as work:
            await asyncio.sleep(5)
        assert work.calls[HEAD] > len(_legs(writers))

    measure(body, [], encryption=Encryption.NONE)


def test_a_pool_is_read_after_writes() -> None:
    async def body(writers: Writers) -> None:
        def used_bytes() -> int:
            (status,) = writers.cluster.members[HEAD]._agent._reported["head"][0].volumes
            return int(status.pool.used_bytes)

        await asyncio.sleep(70)
        before = used_bytes()
        await writers.cluster.checker.write(HEAD, writers.names[0], 3)
        await asyncio.sleep(5.1)
        assert used_bytes() > before

    measure(body, ["thin"])


def test_a_leg_that_has_recovered_gets_its_whole_timeout_again() -> None:
    async def body(writers: Writers) -> None:
        host = writers.cluster.world.hosts[writers.hosts_of("two-0")[0]]
        for _ in range(2):
            host.kill_export_server(NodeId(HEAD))
            await asyncio.sleep(70)
        assert not await writers.lost_legs()

    measure(body, ["two"])


def test_the_comparison_with_a_full_pass_finds_an_overlooked_change() -> None:
    async def body(writers: Writers) -> None:
        await asyncio.sleep(10)
        leg = _legs(writers)[0]
        assert isinstance(leg.table, MultipathTable)
        leg.table.queues_io = False
        leg.kernel.notify()
        await asyncio.sleep(1)

    with pytest.raises(AssertionError, match="two-0 rests with"):
        measure(body, ["two"])
