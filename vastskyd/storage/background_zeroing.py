"""Zeroes the free space of idle disks, so that new extents need not be wiped.

The disk's metadata alone says what is free and what is zeroed, so nothing depends on the manager's
records. A chunk may still be in flight when its range is allocated: the wiper calls `give_way`
before any extent becomes ready.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from dataclasses import dataclass
from weakref import WeakValueDictionary

import msgspec

from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import DiskId, ExtentId
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecordState
from vastskyd.model.ranges import Range, difference, total_bytes, with_range
from vastskyd.model.state.desired_state import StorageDesiredState
from vastskyd.model.state.reported_state import DiskStatus, ZeroingState
from vastskyd.model.units import align_up
from vastskyd.ports.disks import Disks
from vastskyd.ports.host import Clock
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage import zeroing_pace as pace
from vastskyd.storage.enrolled_disks import EnrolledDisk, EnrolledDisks
from vastskyd.storage.extent_metadata import free_space, with_zeroed
from vastskyd.storage.latency_monitor import LatencyMonitor

log = logging.getLogger(__name__)

# Progress is recorded, and so reported, once in this interval. A host's disks do so together.
RECORD_S = 60.0
RETRY_S = 60.0
# mq-deadline holds idle requests back for up to 10 s (prio_aging_expire). A chunk that takes much
# longer shows a slow disk.
_EXCUSED_S = 15.0
_HEALTHY = (DiskState.ENROLLING, DiskState.ONLINE)


@dataclass
class _Work:
    """The zeroing of one disk. `unrecorded` are durable zeros that its metadata does not list yet.
    `dirty` and `zeroed_bytes` are derived from the metadata `seen`."""

    enrolled: EnrolledDisk
    task: asyncio.Task[None] | None = None
    unrecorded: tuple[Range, ...] = ()
    chunk_bytes: int = pace.FIRST_CHUNK_BYTES
    recorded_s: float = 0.0
    progressed_s: float = 0.0
    error: str = ""
    seen: DiskDescription | None = None
    dirty: tuple[Range, ...] = ()
    zeroed_bytes: int = 0

    @property
    def disk(self) -> DiskId:
        return self.enrolled.description.disk

    def refresh(self) -> "_Work":
        if (description := self.enrolled.description) is not self.seen:
            free = free_space(description)
            self.seen, self.dirty = (
                description,
                difference(description.area, free, description.zeroed),
            )
            self.zeroed_bytes = total_bytes(free) - total_bytes(self.dirty)
        return self

    def left(self) -> tuple[Range, ...]:
        return difference(self.enrolled.description.area, self.refresh().dirty, self.unrecorded)


class BackgroundZeroing:
    """Runs one task for each disk with free space that is not zeroed. `rate_bytes_s` is the limit
    for each disk; 0 turns zeroing off. `changed` is called when a task ends or fails."""

    def __init__(
        self,
        enrolled: EnrolledDisks,
        disks: Disks,
        latency: LatencyMonitor,
        clock: Clock,
        changed: Callable[[], None],
        chunk_max_bytes: int,
    ) -> None:
        self.rate_bytes_s = 0
        self._enrolled = enrolled
        self._disks = disks
        self._latency = latency
        self._clock = clock
        self._changed = changed
        self._chunk_max_bytes = chunk_max_bytes
        self._desired = StorageDesiredState()
        # The desired extents of each disk that the manager lists as healthy.
        self._healthy: dict[DiskId, set[ExtentId]] = {}
        self._work: dict[DiskId, _Work] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        # Held while a chunk is chosen and zeroed, and while progress is recorded.
        self._turns = WeakValueDictionary[DiskId, asyncio.Lock]()

    def update(self, desired: StorageDesiredState) -> None:
        """Starts the missing tasks. Tasks end by themselves, after their chunk."""
        if desired is not self._desired:
            self._desired = desired
            self._healthy = {d.id: set() for d in desired.disks if d.info.state in _HEALTHY}
            for spec in desired.extents:
                if spec.disk in self._healthy:
                    self._healthy[spec.disk].add(spec.id)
        before, self._work = self._work, {}
        for disk, enrolled in self._enrolled.all().items():
            work = before.get(disk)
            if work is None or work.enrolled is not enrolled:  # it may have been in another host
                work = _Work(enrolled)
            self._work[disk] = work
            is_running = work.task is not None and not work.task.done()
            if not is_running and self._is_enabled(work) and work.refresh().dirty:
                work.recorded_s = work.progressed_s = self._clock.monotonic_s()
                work.task = asyncio.create_task(self._run(work), name=f"zero {disk}")
                self._tasks.add(work.task)
                work.task.add_done_callback(self._tasks.discard)

    async def stop(self) -> None:
        await cancel_all(*self._tasks)

    async def give_way(self, disk: DiskId) -> None:
        """Waits for the chunk in flight, and records the progress. No later chunk overlaps an
        extent that the disk's metadata lists now."""
        async with self._turn(disk):
            if (work := self._work.get(disk)) is not None:
                await self._record(work)

    def with_progress(self, status: DiskStatus) -> DiskStatus:
        work = self._work.get(status.id)
        if work is None:
            return status
        state, dirty = self._state(work), work.refresh().dirty
        return msgspec.structs.replace(
            status,
            zeroed_bytes=work.zeroed_bytes,
            zeroed_end_bytes=dirty[0][0] if dirty else work.enrolled.description.area_end_bytes,
            zeroing=state,
            zeroing_error=work.error if state is ZeroingState.FAILED else "",
        )

    def _state(self, work: _Work) -> ZeroingState:
        if not work.refresh().dirty:
            return ZeroingState.DONE
        if not self._is_enabled(work):
            return ZeroingState.OFF
        if work.error:
            return ZeroingState.FAILED
        is_waiting = self._clock.monotonic_s() - work.progressed_s > RECORD_S
        return ZeroingState.WAITING if is_waiting else ZeroingState.RUNNING

    def _turn(self, disk: DiskId) -> asyncio.Lock:
        return self._turns.setdefault(disk, asyncio.Lock())

    def _is_present(self, work: _Work) -> bool:
        return self._enrolled.get(work.disk) is work.enrolled

    def _is_enabled(self, work: _Work) -> bool:
        # Zeroing would either fill a sparse file or punch holes into a preallocated one
        # (do_req_filebacked in drivers/block/loop.c).
        is_wanted = self.rate_bytes_s > 0 and work.disk in self._healthy
        return is_wanted and self._is_present(work) and not work.enrolled.block.file

    def _has_way(self, work: _Work) -> bool:
        """Returns whether the disk is healthy, and its metadata has all desired extents ready."""
        enrolled = work.enrolled
        if not self._is_enabled(work) or enrolled.unsure:
            return False
        ready = {e.id for e in enrolled.description.extents if e.state is ExtentRecordState.READY}
        is_slow = self._latency.slow_ms(enrolled.block.kernel_name) > 0
        return self._healthy[work.disk] <= ready and not is_slow

    async def _run(self, work: _Work) -> None:
        while self._is_enabled(work) and work.refresh().dirty:
            try:
                await self._record_if_due(work)  # a chunk that always fails must not prevent it
                if self._has_way(work) and await self._is_idle(work, pace.PAUSE_S):
                    await self._zero_while_idle(work)
                await self._record_if_due(work)
                if work.refresh().dirty:
                    await self._back_off(work)
            except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                what = f"zeroing the free space of {work.enrolled.path}"
                message = as_vastsky_error(what, raised).message
                if message != work.error:
                    log.error("%s: %s", what, message)
                work.error, work.chunk_bytes = message, pace.FIRST_CHUNK_BYTES
                self._changed()
                await self._clock.sleep(RETRY_S)
        self._changed()

    async def _back_off(self, work: _Work) -> None:
        while self._is_enabled(work) and not await self._is_idle(work, pace.IDLE_S):
            await self._record_if_due(work)

    async def _is_idle(self, work: _Work, duration_s: float) -> bool:
        """Watches the disk for this long."""
        name = work.enrolled.block.kernel_name
        before = await self._disks.drive_activity(name)
        await self._clock.sleep(duration_s)
        return not pace.is_busy(before, await self._disks.drive_activity(name), duration_s)

    async def _zero_while_idle(self, work: _Work) -> None:
        path = work.enrolled.path
        await self._verify(work)
        try:
            while (pause_s := await self._zero_chunk(work)) and await self._is_idle(work, pause_s):
                await self._record_if_due(work)
        finally:
            with contextlib.suppress(VastskyError):
                await self._disks.end_zeroing(path)

    async def _zero_chunk(self, work: _Work) -> float:
        """Zeroes the first chunk that is left, where the manager allocates next. Returns the pause
        that has to follow, or 0 if no chunk may be zeroed."""
        async with self._turn(work.disk):
            if not (self._has_way(work) and (left := work.left())):
                return 0.0
            start, rate_bytes_s = left[0][0], self.rate_bytes_s
            most_bytes = min(self._chunk_max_bytes, align_up(rate_bytes_s))
            length_bytes = min(work.chunk_bytes, most_bytes, left[0][1] - start)
            name, began_s = work.enrolled.block.kernel_name, self._clock.monotonic_s()
            self._latency.excuse(name, began_s + _EXCUSED_S)
            await self._disks.zero_idle(work.enrolled.path, start, length_bytes)
            work.unrecorded = with_range(work.unrecorded, (start, start + length_bytes))
        work.progressed_s, work.error = self._clock.monotonic_s(), ""
        took_s = work.progressed_s - began_s
        self._latency.excuse(name, began_s + min(took_s, _EXCUSED_S))
        work.chunk_bytes = pace.next_chunk_bytes(length_bytes, took_s)
        return max(pace.PAUSE_S, length_bytes / rate_bytes_s - took_s)

    async def _verify(self, work: _Work) -> None:
        """Raises an error, and forgets the progress, unless the disk is known to be still ours."""
        try:
            await self._enrolled.verify(work.enrolled)
        except Exception:
            work.unrecorded = ()
            raise

    async def _record_if_due(self, work: _Work) -> None:
        is_due = self._clock.monotonic_s() // RECORD_S > work.recorded_s // RECORD_S
        if work.unrecorded and self._is_enabled(work) and (is_due or not work.left()):
            await self._verify(work)
            async with self._turn(work.disk):
                await self._record(work)

    async def _record(self, work: _Work) -> None:
        if (zeroed := work.unrecorded) and self._is_present(work):
            await self._enrolled.describe(work.disk, lambda now: with_zeroed(now, zeroed))
            work.unrecorded, work.recorded_s = (), self._clock.monotonic_s()
