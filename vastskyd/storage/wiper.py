"""Overwrites extents with zeros before their first use and after release, except where their disk
is zeroed already."""

import asyncio
import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from operator import attrgetter, methodcaller
from weakref import WeakValueDictionary

import msgspec

from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import DiskId, ExtentId, VolumeId
from vastskyd.model.ondisk.disk_metadata import (
    DiskDescription,
    ExtentRecord,
    ExtentRecordState,
    with_deleted,
)
from vastskyd.model.ranges import Range, difference, total_bytes
from vastskyd.model.state.desired_state import ExtentSpec
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB
from vastskyd.ports.disks import Disks
from vastskyd.ports.host import Clock
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage.background_zeroing import BackgroundZeroing
from vastskyd.storage.enrolled_disks import EnrolledDisks
from vastskyd.storage.extent_metadata import find, with_extents, with_zeroed

log = logging.getLogger(__name__)

# Small enough that other requests to the disk are served in between.
WIPE_CHUNK_BYTES = 64 * MIB
# A wipe that failed is repeated, because disks remap bad sectors.
_RETRY_S = 60.0
_RATE_DECAY = 0.95


@dataclass
class _Wipe:
    """`unused`: the extent has never been ready, and so holds no data of its volume."""

    disk: DiskId
    queue: tuple[DiskId, VolumeId] | None
    unused: bool
    task: asyncio.Task[None] = field(init=False)
    done_bytes: int = 0


@dataclass
class _Rate:
    """A moving average of the speed of chunks, including their wait for other wipes."""

    done_bytes: float = 0.0
    took_s: float = 0.0

    def add(self, done_bytes: int, took_s: float) -> None:
        self.done_bytes = self.done_bytes * _RATE_DECAY + done_bytes
        self.took_s = self.took_s * _RATE_DECAY + took_s


class Wiper:
    """Runs one task for each extent. `changed` is called on progress and at the end."""

    def __init__(
        self,
        enrolled: EnrolledDisks,
        disks: Disks,
        background: BackgroundZeroing,
        clock: Clock,
        changed: Callable[[], None],
    ) -> None:
        self.chunk_bytes = WIPE_CHUNK_BYTES
        self._enrolled = enrolled
        self._disks = disks
        self._background = background
        self._clock = clock
        self._changed = changed
        self._running: dict[ExtentId, _Wipe] = {}
        self._failed: dict[ExtentId, str] = {}
        self._retry_s: dict[ExtentId, float] = {}
        # One chunk per disk at a time, so that its timeout does not include the others' chunks.
        self._turns = WeakValueDictionary[DiskId, asyncio.Lock]()
        self._rates: dict[DiskId, _Rate] = {}

    @property
    def busy(self) -> bool:
        """Returns whether a wipe is running, or has failed and will be retried."""
        tasks = map(attrgetter("task"), self._running.values())
        return bool(self._failed) or not all(map(methodcaller("done"), tasks))

    def failed(self, extent: ExtentId) -> str:
        """Returns the error of the extent's last wipe; empty if there was none."""
        return self._failed.get(extent, "")

    def done_bytes(self, extent: ExtentId) -> int:
        wipe = self._running.get(extent)
        return 0 if wipe is None else wipe.done_bytes

    def rate_bytes(self, extent: ExtentId) -> int:
        """Returns the speed to expect of the extent's running wipe; 0 if it is unknown."""
        wipe = self._running.get(extent)
        rate = None if wipe is None or wipe.task.done() else self._rates.get(wipe.disk)
        return round(rate.done_bytes / rate.took_s) if rate and rate.took_s > 0 else 0

    async def stop(self) -> None:
        await cancel_all(*(wipe.task for wipe in self._running.values()))

    def keep(self, extents: Collection[str]) -> None:
        """Forgets the results of all other extents, and the speeds of disks that have left."""
        for disk in self._rates.keys() - self._enrolled.all().keys():
            del self._rates[disk]
        for extent in self._running.keys() - set(extents):
            if self._running[extent].task.done():
                del self._running[extent]
        for extent in self._retry_s.keys() - set(extents):
            del self._retry_s[extent]
            self._failed.pop(extent, None)

    def start(self, disk: DiskId, spec: ExtentSpec, record: ExtentRecord) -> None:
        """Starts to wipe the extent, unless a wipe is running or has just failed."""
        running = self._running.get(spec.id)
        if running is not None and not running.task.done():
            return
        if self._clock.monotonic_s() < self._retry_s.get(spec.id, 0.0):
            return
        is_new = record.state is ExtentRecordState.PREPARING
        # A cancelled creation frees its space at once. With `wipe_first`, the manager does not take
        # the range for zeros afterwards.
        is_cancelled = not is_new and spec.wipe_first and running is not None and running.unused
        length_bytes = 0 if is_cancelled else _length_to_wipe(spec, record)
        # A volume's new extents are zeroed in turn, so that its pool can use the first ones early.
        queue = (disk, spec.volume) if is_new and length_bytes > self.chunk_bytes else None
        earlier = [each.task for each in self._running.values() if queue and each.queue == queue]
        wipe = self._running[spec.id] = _Wipe(disk, queue, unused=is_new or is_cancelled)
        wanted = _ranges_to_wipe(spec, record, length_bytes)
        wipe.task = asyncio.create_task(
            self._wipe(wipe, record, wanted, earlier), name=f"wipe {spec.id}"
        )

    async def _wipe(
        self,
        wipe: _Wipe,
        record: ExtentRecord,
        wanted: tuple[Range, ...],
        earlier: list[asyncio.Task[None]],
    ) -> None:
        disk, extent = wipe.disk, record.id
        try:
            await self._background.give_way(disk)
            if (enrolled := self._enrolled.get(disk)) is None:
                return
            dirty = difference(record.span, wanted, enrolled.description.zeroed)
            wipe.done_bytes = record.length_bytes - total_bytes(dirty)
            if wipe.done_bytes:  # a late wipe must not reach the parts that this one skips
                await self._disks.wait_for_wipes(
                    enrolled.path, record.offset_bytes, record.length_bytes
                )
            if earlier and dirty:
                await asyncio.wait(earlier)
            for start, end in dirty:
                for at in range(start, end, self.chunk_bytes):
                    if not await self._wipe_chunk(
                        wipe, record, at, min(self.chunk_bytes, end - at)
                    ):
                        return
            await self._record_end(wipe, record, dirty)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"wipe of extent {extent}", raised)
            self._retry_s[extent] = self._clock.monotonic_s() + _RETRY_S
            if self._failed.get(extent) != error.message:
                log.error("wipe of extent %s: %s", extent, error.message)
            self._failed[extent] = error.message
        else:
            self._failed.pop(extent, None)
            self._retry_s.pop(extent, None)
        finally:
            self._changed()

    async def _wipe_chunk(
        self, wipe: _Wipe, record: ExtentRecord, offset_bytes: int, length_bytes: int
    ) -> bool:
        """Returns False instead if the disk is gone, or the extent was released meanwhile."""
        began_s = self._clock.monotonic_s()
        async with self._turns.setdefault(wipe.disk, asyncio.Lock()):
            enrolled = self._enrolled.get(wipe.disk)
            if enrolled is None or not _is_unchanged(enrolled.description, record):
                return False
            await self._disks.wipe(enrolled.path, offset_bytes, length_bytes)
        wipe.done_bytes += length_bytes
        took_s = self._clock.monotonic_s() - began_s
        self._rates.setdefault(wipe.disk, _Rate()).add(length_bytes, took_s)
        self._changed()
        return True

    async def _record_end(self, wipe: _Wipe, began: ExtentRecord, wiped: tuple[Range, ...]) -> None:
        """Marks a new extent as ready on the disk, or removes the record of a released one."""

        def finished(description: DiskDescription) -> DiskDescription:
            record = find(description, began.id)
            if record is None or record.state is not began.state:
                return description  # released during the wipe
            rest = [other for other in description.extents if other.id != record.id]
            if record.state is ExtentRecordState.PREPARING:
                wipe.unused = False
                ready = msgspec.structs.replace(record, state=ExtentRecordState.READY)
                return with_extents(description, [*rest, ready])
            if record.deleted:
                description = with_deleted(description, record.volume)
            return with_zeroed(with_extents(description, rest), wiped)

        if self._enrolled.get(wipe.disk) is not None:
            await self._enrolled.describe(wipe.disk, finished)


def _is_unchanged(description: DiskDescription, began: ExtentRecord) -> bool:
    record = find(description, began.id)
    return record is not None and record.state is began.state


def _ranges_to_wipe(spec: ExtentSpec, record: ExtentRecord, length_bytes: int) -> tuple[Range, ...]:
    """Returns the extent's first `length_bytes` on the disk, without a new one's exempt range."""
    at, (start, end) = record.offset_bytes, spec.unwiped
    is_exempt = record.state is ExtentRecordState.PREPARING and start < end
    exempt = [(at + start, at + end)] if is_exempt else []
    return difference(record.span, [(at, at + length_bytes)], exempt)


def _length_to_wipe(spec: ExtentSpec, record: ExtentRecord) -> int:
    """Returns how many bytes from the extent's start have to be wiped.

    For a copy that will be rebuilt from the others, only the layout's metadata area: the rest is
    overwritten before it is read, and wiping it would double the rebuild time. The new legs of a
    layout change with parity are wiped whole, because md takes their parity to be valid.
    """
    if record.state is ExtentRecordState.WIPING:
        return record.length_bytes
    if not spec.wipe_first:
        return 0
    recovery = spec.recovery
    has_parity = recovery.volume_layout is not None
    if has_parity and all(leg.extent != spec.id for leg in recovery.legs):
        return record.length_bytes
    if recovery.initialised and recovery.leg_state is LegState.REBUILDING:
        return min(MD_DATA_OFFSET_BYTES, record.length_bytes)
    return record.length_bytes
