"""Reads extents from their disks, and rewrites bad sectors, for the heads that have a grant."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from weakref import WeakValueDictionary

from vastskyd.model.device_names import parse_extent_uuid
from vastskyd.model.errors import DeniedError, DeviceError, LateError, NotFoundError
from vastskyd.model.ids import DiskId, ExtentId, NodeId
from vastskyd.model.ondisk.disk_metadata import SLOT_OFFSETS_BYTES, ExtentRecord, ExtentRecordState
from vastskyd.model.protocol.peer_requests import (
    READ_MAX_BYTES,
    READ_TIMEOUT_S,
    ExtentData,
    ExtentRanges,
    ExtentRequest,
    ReadExtent,
    ReadLog,
    RewriteExtent,
    ScanExtent,
)
from vastskyd.model.ranges import Range, free_ranges, merged
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import StorageDesiredState
from vastskyd.model.units import KIB, align_down, align_up
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.ports.disks import Disks
from vastskyd.ports.host import Clock
from vastskyd.storage.enrolled_disks import EnrolledDisk, EnrolledDisks

_BLOCK_BYTES = 4 * KIB
_FAILURES_MAX = 8
_SLOW_S = 1.0
# How long single blocks are read. A search that ended before the first bad one would make the next
# request fail as a whole again.
_AFTER_FAILURE_S, _SEARCH_S = 1.0, 10.0
_SCAN_S, _SCAN_RANGES_MAX = 2.0, 64


class ExtentReads:
    """`desired` has the grants."""

    def __init__(self, enrolled: EnrolledDisks, disks: Disks, clock: Clock) -> None:
        self.desired = StorageDesiredState()
        self._enrolled = enrolled
        self._disks = disks
        self._clock = clock
        self._turns = WeakValueDictionary[DiskId, asyncio.Lock]()
        self._rewriting: set[ExtentId] = set()

    async def answer(self, head: NodeId, request: ExtentRequest) -> Record:
        async with self._turn(head, request) as (disk, record):
            match request:
                case ReadExtent():
                    return await self._read_range(disk, record, request.start, request.end)
                case ScanExtent():
                    return await self._scan(disk, record, request.start, request.end)
                case ReadLog():
                    return await self._disks.read_log(disk.path, record.offset_bytes)
                case RewriteExtent(start=start, content=content):
                    _check_range(record, start, start + len(content))
                    self._rewriting.add(record.id)
                    try:
                        return await self._disks.rewrite(disk.path, record.id, start, content)
                    finally:
                        self._rewriting.remove(record.id)

    async def resume(self, devices: Iterable[DmDevice]) -> None:
        """Resumes the extents that a killed vastskyd has left suspended in a rewrite."""
        for extent in (parse_extent_uuid(each.uuid) for each in devices if each.suspended):
            disk = self._enrolled.holder_of(extent) if extent else None
            if extent and disk and extent not in self._rewriting:
                await self._disks.resume_extent(self._enrolled.all()[disk].path, extent)

    async def _read_range(
        self, disk: EnrolledDisk, record: ExtentRecord, start: int, end: int
    ) -> ExtentData:
        _check_range(record, start, end)
        began_s = self._clock.monotonic_s()
        if content := await self._read(disk, record, start, end):
            return ExtentData(parts=((start, content),), end=end)
        is_slow = self._clock.monotonic_s() - began_s >= _SLOW_S
        found = ExtentData(parts=(), end=end)
        if end > _block_end(start):
            found = await self._read_blocks(disk, record, start, end)
        if not await self._disks.try_read(disk.path, SLOT_OFFSETS_BYTES[0], _BLOCK_BYTES):
            raise DeviceError(f"{disk.path} cannot be read at all")
        return ExtentData(parts=found.parts, end=found.end, is_slow=is_slow)

    async def _scan(
        self, disk: EnrolledDisk, record: ExtentRecord, at: int, end: int
    ) -> ExtentRanges:
        bad: list[Range] = []
        end_s = self._clock.monotonic_s() + _SCAN_S
        while at < end and len(bad) < _SCAN_RANGES_MAX and self._clock.monotonic_s() < end_s:
            found = await self._read_range(disk, record, at, min(end, at + READ_MAX_BYTES))
            bad += free_ranges((at, found.end), ((n, n + len(part)) for n, part in found.parts))
            at = found.end
        return ExtentRanges(ranges=merged(bad), end=at)

    @asynccontextmanager
    async def _turn(
        self, head: NodeId, request: ExtentRequest
    ) -> AsyncIterator[tuple[EnrolledDisk, ExtentRecord]]:
        """Serves one request for each disk at a time."""
        disk, _ = self._granted(head, request)
        try:
            turn = self._turns.setdefault(disk.description.disk, asyncio.Lock())
            async with asyncio.timeout(READ_TIMEOUT_S), turn:
                yield self._granted(head, request)
                if disk.failed:  # nothing else would notice that it has been reused
                    await self._enrolled.verify(disk)
        except TimeoutError:
            raise LateError(f"{disk.path} did not answer within {READ_TIMEOUT_S:g} s") from None
        # A wipe may have begun during a read. A rewrite may have let the rebuild end its grant.
        if not isinstance(request, RewriteExtent) and self._granted(head, request)[0] is not disk:
            raise NotFoundError(f"{disk.path} was removed")

    def _granted(self, head: NodeId, request: ExtentRequest) -> tuple[EnrolledDisk, ExtentRecord]:
        extent, epoch = request.extent, request.epoch
        grant = next((each for each in self.desired.readers if each.extent == extent), None)
        if grant is None or (grant.head, grant.epoch) != (head, epoch):
            raise DeniedError(f"{head} may not read extent {extent} in epoch {epoch}")
        if isinstance(request, RewriteExtent) and not grant.may_rewrite:
            raise DeniedError(f"{head} may not rewrite extent {extent}")
        # A disk that has failed to write may still have the last copy of a block.
        find = (
            self._enrolled.get if isinstance(request, RewriteExtent) else self._enrolled.all().get
        )
        disk = find(grant.disk)
        if disk is None or all(each.id != grant.disk for each in self.desired.disks):
            raise NotFoundError(f"disk {grant.disk} is absent or has failed")
        record = disk.record(extent)
        if record is None or record.state is not ExtentRecordState.READY:
            raise NotFoundError(f"extent {extent} has no data on {disk.path}")
        return disk, record

    async def _read_blocks(
        self, disk: EnrolledDisk, record: ExtentRecord, at: int, end: int
    ) -> ExtentData:
        runs = defaultdict[int, bytearray](bytearray)
        run, failures, began_s = at, 0, self._clock.monotonic_s()
        while at < end and failures < _FAILURES_MAX:
            start, at = at, min(end, _block_end(at))
            if content := await self._read(disk, record, start, at):
                runs[run] += content
            else:
                run, failures = at, failures + 1
            if self._clock.monotonic_s() - began_s >= (_AFTER_FAILURE_S if failures else _SEARCH_S):
                break
        return ExtentData(parts=tuple((run, bytes(each)) for run, each in runs.items()), end=at)

    async def _read(
        self, disk: EnrolledDisk, record: ExtentRecord, start: int, end: int
    ) -> bytes | None:
        """The disk's sectors may be larger than the leg's."""
        sector_bytes = disk.block.sector_bytes or _BLOCK_BYTES
        first, last = align_down(start, sector_bytes), align_up(end, sector_bytes)
        content = await self._disks.try_read(disk.path, record.offset_bytes + first, last - first)
        return content and content[start - first : end - first]


def _block_end(at: int) -> int:
    return align_down(at, _BLOCK_BYTES) + _BLOCK_BYTES


def _check_range(record: ExtentRecord, start: int, end: int) -> None:
    ReadExtent(extent=record.id, epoch=record.epoch, start=start, end=end).check()
    if end > record.length_bytes:
        raise NotFoundError(f"extent {record.id} ends at byte {record.length_bytes}")
