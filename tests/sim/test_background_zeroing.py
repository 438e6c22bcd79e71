"""Background zeroing on one storage host: what it touches, what it records, and when it yields."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

import msgspec
import pytest

from tests.sim.fixtures.storage_host import CLUSTER, DISK, PATH, RECOVERY, spec
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.records import LegState, Role
from vastskyd.model.ids import DiskId, ExtentId
from vastskyd.model.ondisk.disk_metadata import AREA_START_BYTES, ZEROED_MAX, DiskDescription
from vastskyd.model.ondisk.disk_metadata_codec import encode
from vastskyd.model.ondisk.disk_metadata_slots import Current, choose
from vastskyd.model.ranges import total_bytes
from vastskyd.model.state.desired_state import (
    DiskSpec,
    ExtentPresence,
    ExtentSpec,
    ManagerDiskInfo,
    StorageDesiredState,
)
from vastskyd.model.state.reported_state import (
    DiskStatus,
    ExtentCondition,
    StorageReportedState,
    ZeroingState,
)
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator import loop
from vastskyd.simulator.kernel.blocks import Bio, Op
from vastskyd.simulator.kernel.disks import DiskBlock, empty_slots
from vastskyd.simulator.world import DaemonPorts, World
from vastskyd.storage.background_zeroing import RECORD_S, RETRY_S
from vastskyd.storage.extent_metadata import with_zeroed
from vastskyd.storage.service import StorageRole

OLD, NEW = 99, 7
SIZE = 256 * MIB
FIRST = AREA_START_BYTES // MIB
AREA = range(FIRST, SIZE // MIB - 1)
ONLINE = DiskSpec(id=DISK, path=PATH, serial="store-0")


def extent(first: int, count: int, name: str = "e", *, wipe_first: bool = True) -> ExtentSpec:
    return msgspec.structs.replace(
        spec(head=None),
        id=ExtentId(name * 16),
        offset_bytes=first * MIB,
        length_bytes=count * MIB,
        wipe_first=wipe_first,
    )


def released(wanted: ExtentSpec) -> ExtentSpec:
    return msgspec.structs.replace(wanted, presence=ExtentPresence.ABSENT)


class Host:
    """A daemon with only the storage role, on a disk that is full of old data."""

    def __init__(self, seed: int) -> None:
        self.world = World(seed, restart_s=1.0, reboot_s=5.0)
        self.media = self.world.add_host("store", Role.STORAGE, disks=1, disk_bytes=SIZE).media[0]
        self.media.data |= dict.fromkeys(AREA, OLD)
        self.rate_bytes_s = 0
        self.desired: StorageDesiredState | None = None
        self.report = StorageReportedState()
        self.was_slow = False
        self.world.start_daemon("store", self._daemon)

    def _daemon(self, ports: DaemonPorts) -> "Host":
        self.report = StorageReportedState()
        self.role = StorageRole(
            CLUSTER, "sim", ports.kernel, ports.exports, ports.disks, ports.smart, ports.clock, 0.0,
            lambda: None,
        )  # fmt: skip
        return self

    async def run(self) -> None:
        while True:
            self.role.set_zeroing_rate(self.rate_bytes_s)
            self.report, _ = await self.role.converge(self.desired, 1)
            self.was_slow |= any(disk.slow_ms for disk in self.report.disks)
            await asyncio.sleep(0.1)

    def wants(self, *extents: ExtentSpec, disk: DiskSpec = ONLINE) -> None:
        self.desired = StorageDesiredState(disks=(disk,), extents=extents)

    async def until(self, so: Callable[[], object], within_s: float = 600.0) -> None:
        async with asyncio.timeout(within_s):
            while not so():  # noqa: ASYNC110  # the simulation has no event for it
                await asyncio.sleep(0.01)

    async def until_state(self, state: ZeroingState, within_s: float = 600.0) -> None:
        await self.until(lambda: self.report.disks and self.status.zeroing is state, within_s)

    async def until_extent(self, wanted: ExtentSpec, condition: ExtentCondition) -> None:
        found = (wanted.id, condition)
        await self.until(lambda: found in [(e.id, e.condition) for e in self.report.extents])

    async def filled(self, wanted: ExtentSpec) -> list[int]:
        """Waits until the extent is ready, and writes to all of it. Returns its grains."""
        await self.until_extent(wanted, ExtentCondition.READY)
        first = wanted.offset_bytes // MIB
        grains = list(range(first, first + wanted.length_bytes // MIB))
        self.media.data |= dict.fromkeys(grains, NEW)
        return grains

    @property
    def status(self) -> DiskStatus:
        return self.report.disks[0]

    @property
    def block(self) -> DiskBlock:
        block = self.world.hosts["store"].kernel.find(PATH)
        assert isinstance(block, DiskBlock)
        return block

    def stored(self) -> Current:
        found = choose(tuple(self.media.slots))
        assert isinstance(found, Current), found
        return found

    def grains_with(self, value: int) -> list[int]:
        return [grain for grain in AREA if self.media.data.get(grain) == value]

    @contextlib.asynccontextmanager
    async def under_load(self, pause_s: float) -> AsyncIterator[None]:
        async def read() -> None:
            while True:
                await self.block.submit(Bio(Op.READ, 0))
                await asyncio.sleep(pause_s)

        task = self.world.spawn(read())
        yield
        task.cancel()


@contextlib.asynccontextmanager
async def enrolled(seed: int = 1) -> AsyncIterator[Host]:
    host = Host(seed)
    host.wants(disk=msgspec.structs.replace(ONLINE, enrol=True))
    await host.until(lambda: host.report.disks)
    host.wants()
    yield host
    host.world.check()


def test_free_space_is_zeroed_once_and_extents_never() -> None:
    async def main() -> None:
        async with enrolled() as host:
            known, forgotten = extent(20, 10), extent(50, 10, "f")
            host.wants(known, forgotten)
            grains = await host.filled(known) + await host.filled(forgotten)
            host.wants(known)  # as from a manager that has lost a record
            host.rate_bytes_s = GIB
            await host.until(lambda: not host.grains_with(OLD))
            assert host.grains_with(NEW) == grains
            await host.until_state(ZeroingState.DONE)
            assert host.status.zeroed_bytes == (len(AREA) - 20) * MIB
            host.world.kill_daemon("store")
            await asyncio.sleep(2 * RECORD_S)
            assert host.media.zeroed_bytes == len(AREA) * MIB

    loop.run(main())


@pytest.mark.parametrize(
    "case",
    ["off", "no-manager", "retired", "draining", "failing", "file", "taken", "erased", "moved"],
)
def test_disk_is_not_zeroed(case: str) -> None:
    async def main() -> None:
        async with enrolled() as host:
            match case:
                case "no-manager":
                    host.desired = None
                    host.world.kill_daemon("store")
                case "retired":
                    host.desired = StorageDesiredState()
                case "draining" | "failing":
                    info = ManagerDiskInfo(state=DiskState(case))
                    host.wants(disk=msgspec.structs.replace(ONLINE, info=info))
                case "file":
                    host.media.file = "/srv/disk.img"
                    host.world.kill_daemon("store")
                case "taken":
                    host.block.users.append("held by md0")
                case "erased":
                    host.media.slots = empty_slots()
                case "moved":  # another host with a path to the disk has written its metadata
                    host.media.slots[0] = encode(host.stored().description, 100)
            host.rate_bytes_s = 0 if case == "off" else GIB
            await asyncio.sleep(2 * RECORD_S)
            assert host.grains_with(OLD) == list(AREA)

    loop.run(main())


def test_first_report_of_a_new_disk_shows_zeroing() -> None:
    async def main() -> None:
        host = Host(1)
        host.rate_bytes_s = GIB
        info = ManagerDiskInfo(state=DiskState.ENROLLING)
        host.wants(disk=msgspec.structs.replace(ONLINE, enrol=True, info=info))
        await host.until(lambda: host.report.disks)
        assert host.status.zeroing is ZeroingState.RUNNING

    loop.run(main())


def test_progress_is_not_recorded_over_the_metadata_of_a_new_owner() -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.rate_bytes_s = MIB
            await host.until(lambda: host.media.zeroed_bytes)
            theirs = msgspec.structs.replace(host.stored().description, disk=DiskId("f" * 16))
            host.media.slots = [encode(theirs, 1), encode(theirs, 2)]
            await host.until_state(ZeroingState.FAILED, RECORD_S + 5)
            assert "changed by another program or host" in host.status.zeroing_error
            assert host.stored().description == theirs

    loop.run(main())


def test_extent_is_wiped_only_where_it_is_not_zeroed() -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.rate_bytes_s = MIB
            await host.until(lambda: host.media.zeroed_bytes >= 20 * MIB)
            assert host.stored().description.zeroed == ()  # not even recorded yet
            host.rate_bytes_s = 0
            host.wants(wanted := extent(FIRST, 100))
            await host.until_extent(wanted, ExtentCondition.READY)
            assert host.grains_with(OLD) == list(AREA)[100:]
            assert host.media.zeroed_bytes == 100 * MIB

    loop.run(main())


def test_used_range_counts_as_zeroed_only_after_its_wipe() -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.rate_bytes_s = GIB
            await host.until_state(ZeroingState.DONE)
            host.wants(wanted := extent(20, 10))
            await host.filled(wanted)
            assert total_bytes(host.stored().description.zeroed) == (len(AREA) - 10) * MIB
            host.rate_bytes_s = 0
            host.wants(released(wanted))
            await host.until_extent(wanted, ExtentCondition.GONE)
            assert host.grains_with(NEW) == []
            assert host.stored().description.zeroed == (host.stored().description.area,)

    loop.run(main())


@pytest.mark.parametrize("kind", ["clean", "rebuilt"])
@pytest.mark.parametrize("fault", ["none", "timeout", "kill"])
def test_chunk_in_flight_does_not_reach_a_new_extent(fault: str, kind: str) -> None:
    """These two kinds of extents are not wiped, or only at their start."""

    async def main() -> None:
        async with enrolled() as host:
            host.rate_bytes_s = MIB
            await host.until(lambda: host.media.zeroed_bytes >= 10 * MIB)
            host.media.idle_delay_s = held_s = 100.0 if fault == "timeout" else 8.0
            await asyncio.sleep(2)
            if fault == "timeout":
                await host.until_state(ZeroingState.FAILED)
            if fault == "kill":
                host.world.kill_daemon("store")
            host.rate_bytes_s = 0
            wanted = extent(FIRST, 100, wipe_first=kind == "rebuilt")
            if kind == "rebuilt":
                recovery = msgspec.structs.replace(RECOVERY, leg_state=LegState.REBUILDING)
                wanted = msgspec.structs.replace(wanted, recovery=recovery)
            host.wants(wanted)
            grains = await host.filled(wanted)
            await asyncio.sleep(held_s)
            assert host.grains_with(NEW) == grains

    loop.run(main())


@pytest.mark.default_cases("2")
@pytest.mark.parametrize("seed", range(4))
def test_zeroing_resumes_after_a_power_cut_and_records_only_durable_zeros(seed: int) -> None:
    async def main() -> None:
        async with enrolled(seed) as host:
            host.media.zero_bytes_s, host.rate_bytes_s = MIB, GIB
            await host.until(lambda: host.status.zeroed_bytes)
            await asyncio.sleep(host.world.rng("cut").uniform(0, 10))
            host.world.power_cut("store")
            ((start, end),) = host.stored().description.zeroed
            assert start < end <= min(host.grains_with(OLD)) * MIB
            before_bytes = host.media.zeroed_bytes
            await host.until_state(ZeroingState.DONE)
            assert host.grains_with(OLD) == []
            assert host.media.zeroed_bytes - before_bytes == AREA.stop * MIB - end

    loop.run(main())


def test_host_reports_up_to_where_free_space_is_zeroed() -> None:
    async def main() -> None:
        async with enrolled() as host:
            assert host.status.zeroed_end_bytes == FIRST * MIB
            host.rate_bytes_s = MIB
            await host.until(lambda: host.status.zeroed_bytes)
            assert FIRST * MIB < host.status.zeroed_end_bytes <= min(host.grains_with(OLD)) * MIB
            await host.until_state(ZeroingState.DONE)
            assert host.status.zeroed_end_bytes == AREA.stop * MIB

    loop.run(main())


def test_rate_is_limited_and_metadata_is_written_once_a_minute() -> None:
    async def main() -> None:
        async with enrolled() as host:
            began_s, generation = host.world.now_s(), host.stored().generation
            host.rate_bytes_s = MIB
            await host.until_state(ZeroingState.DONE)
            took_s = host.world.now_s() - began_s
            assert len(AREA) <= took_s < len(AREA) + 10
            assert host.stored().generation - generation <= took_s // RECORD_S + 2

    loop.run(main())


@pytest.mark.parametrize(("latency_s", "pause_s"), [(0.0, 0.004), (0.02, 0.06)])
def test_zeroing_waits_while_the_disk_is_busy(latency_s: float, pause_s: float) -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.media.zero_bytes_s, host.rate_bytes_s = 10 * MIB, GIB
            await host.until(lambda: host.media.zeroed_bytes >= 20 * MIB)
            host.media.slow_s = latency_s
            async with host.under_load(pause_s):
                await asyncio.sleep(1)
                before_bytes = host.media.zeroed_bytes
                await asyncio.sleep(RECORD_S + 5)
                assert host.status.zeroing is ZeroingState.WAITING
                assert host.status.zeroed_bytes == host.media.zeroed_bytes == before_bytes
            await host.until_state(ZeroingState.DONE)

    loop.run(main())


def test_occasional_requests_do_not_stop_zeroing() -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.media.zero_bytes_s, host.media.slow_s = 10 * MIB, 0.001
            async with host.under_load(0.05):
                host.rate_bytes_s = GIB
                await host.until_state(ZeroingState.DONE, 2 * RECORD_S)

    loop.run(main())


def test_zeroing_waits_for_a_foreground_wipe() -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.media.zero_bytes_s, host.rate_bytes_s = 10 * MIB, GIB
            await host.until(lambda: host.media.zeroed_bytes)
            host.wants(wanted := extent(100, 150))
            await host.until(lambda: not host.media.data.get(100))
            before = host.grains_with(OLD)[:1]
            await host.until(lambda: not host.media.data.get(249))
            assert host.grains_with(OLD)[:1] == before
            await host.until_extent(wanted, ExtentCondition.READY)
            await host.until_state(ZeroingState.DONE)

    loop.run(main())


@pytest.mark.parametrize(("held_s", "is_slow"), [(10.0, False), (19.5, True)])
def test_requests_held_back_by_the_scheduler_do_not_make_a_disk_slow(
    held_s: float, is_slow: bool
) -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.media.idle_delay_s, host.rate_bytes_s = held_s, GIB
            await asyncio.sleep(5 * held_s)
            assert host.media.zeroed_bytes
            assert host.was_slow is is_slow

    loop.run(main())


def test_failure_is_reported_and_retried() -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.media.unwritable[100], host.rate_bytes_s = None, GIB
            await host.until_state(ZeroingState.FAILED)
            assert "medium error" in host.status.zeroing_error
            await asyncio.sleep(RETRY_S + RECORD_S)
            ((_, end),) = host.stored().description.zeroed
            assert end <= 100 * MIB
            host.media.unwritable.clear()
            await host.until_state(ZeroingState.DONE, RETRY_S + 10)
            assert host.grains_with(OLD) == []

    loop.run(main())


@pytest.mark.parametrize("wipe_first", [True, False])
def test_extent_released_while_it_is_prepared_is_not_wiped_further(wipe_first: bool) -> None:
    """Without `wipe_first`, the manager will take the range for zeros."""

    async def main() -> None:
        async with enrolled() as host:
            host.media.zero_bytes_s = 10 * MIB
            host.wants(wanted := extent(FIRST, 200))
            await host.until(lambda: host.media.zeroed_bytes)
            host.wants(released(msgspec.structs.replace(wanted, wipe_first=wipe_first)))
            await host.until_extent(wanted, ExtentCondition.GONE)
            assert host.grains_with(OLD)[0] == FIRST + (64 if wipe_first else 200)
            assert total_bytes(host.stored().description.zeroed) == (0 if wipe_first else 200 * MIB)

    loop.run(main())


def test_used_extent_is_wiped_even_if_the_manager_never_learnt_that_it_was_ready() -> None:
    async def main() -> None:
        async with enrolled() as host:
            host.wants(wanted := extent(20, 10))
            await host.filled(wanted)
            host.wants(released(wanted))
            await host.until_extent(wanted, ExtentCondition.GONE)
            assert host.grains_with(NEW) == []

    loop.run(main())


def test_number_of_zeroed_ranges_is_bounded() -> None:
    description = DiskDescription(
        cluster=CLUSTER, disk=DISK, area_start_bytes=0, area_end_bytes=GIB
    )
    ranges = [(2 * n, 2 * n + 1) for n in range(2 * ZEROED_MAX)]
    assert with_zeroed(description, ranges).zeroed == tuple(ranges[:ZEROED_MAX])
