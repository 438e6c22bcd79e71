"""Copies lost blocks from the replicas that the manager names.

Logged blocks are written through the array. Bad sectors that md has not logged block the array or
the mirror, so their storage host overwrites them on the disk. Ranges are in bytes of the leg.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from msgspec.structs import replace

from vastskyd.head.bad_blocks.extent_reader import ExtentReader
from vastskyd.head.planning.observed import ObservedDevices, kernel_name
from vastskyd.head.planning.salvage import (
    data_area,
    disk_sources,
    only_leg,
    pieces,
    unreplicated,
    untrusted,
    with_overwrites,
)
from vastskyd.model.cluster.lost_ranges import SalvageOrder, SalvageStatus
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.ondisk.sector_digests import Digests, listed_ranges
from vastskyd.model.protocol.peer_requests import ExtentData, StoredLog
from vastskyd.model.ranges import Range, difference, intersection, merged, total_bytes
from vastskyd.model.state.desired_state import ExtentSource, VolumeSpec
from vastskyd.model.state.reported_state import VolumeStatus
from vastskyd.model.units import MIB, format_size
from vastskyd.ports.host import Clock
from vastskyd.ports.md import Md, Part
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

_LIFT_S, _LIFT_POLL_S = 5.0, 0.25
# A block is overwritten on its disk only if it still fails after this time.
CONFIRM_S = 10.0
_UNREADABLE_MAX_BYTES = 16 * MIB

_Recover = Callable[[VolumeId, int, Callable[[int, int], Awaitable[ExtentData]]], Awaitable[int]]


class Salvages:
    """`recover` is BlockRecovery.salvage. `changed` is called with a volume after progress."""

    def __init__(
        self,
        md: Md,
        reader: ExtentReader,
        recover: _Recover,
        clock: Clock,
        changed: Callable[[str], None],
    ) -> None:
        self._new_run = partial(_Run, md, reader, recover, clock, changed)
        self._changed = changed
        self._runs: dict[VolumeId, _Run] = {}

    async def stop(self) -> None:
        await cancel_all(*(run.task for run in self._runs.values()))

    def forget(self, volume: VolumeId) -> None:
        if run := self._runs.pop(volume, None):
            run.task.cancel()

    def look(self, spec: VolumeSpec, status: VolumeStatus, seen: ObservedDevices) -> VolumeStatus:
        """Starts or stops the volume's salvage, and returns its status with the progress."""
        order, run = spec.salvage, self._runs.get(spec.id)
        is_assembled = order and status.segments and all(each.created for each in status.segments)
        if not (order and spec.attached and is_assembled):
            self.forget(spec.id)
            return status
        if run is None or run.order != order:
            self.forget(spec.id)
            if any(a.read_only for s in spec.segments if (a := seen.array(spec.id, s))):
                return status
            run = self._runs[spec.id] = self._new_run(order, spec, status, seen)
        run.spec, run.status, run.seen = spec, status, seen
        ended = run.was_done and status.lost is not None
        if run.task.done() and not run.was_done:  # this observation may precede its last write
            run.was_done = True
            self._changed(spec.id)
        return replace(status, salvage=replace(run.progress, ended=ended))


class _Run:
    """One attempt. `spec`, `status` and `seen` are those of the head's latest pass."""

    def __init__(
        self,
        md: Md,
        reader: ExtentReader,
        recover: _Recover,
        clock: Clock,
        changed: Callable[[str], None],
        order: SalvageOrder,
        spec: VolumeSpec,
        status: VolumeStatus,
        seen: ObservedDevices,
    ) -> None:
        self._md, self._reader, self._recover, self._clock = md, reader, recover, clock
        self._changed = partial(changed, spec.id)
        self.order, self.spec, self.status, self.seen = order, spec, status, seen
        self.progress = SalvageStatus(job=order.job, began_s=clock.monotonic_s())
        self.was_done = False
        self._logs: dict[ExtentId, StoredLog] = {}
        self._lists: dict[ExtentId, Digests] = {}
        self.task = asyncio.create_task(self._run(), name=f"salvage {spec.id}")

    def _report(self, **changes: object) -> None:
        self.progress = replace(self.progress, **changes)
        self._changed()

    async def _run(self) -> None:
        for segment in self.spec.segments:
            if self._sources(segment.index):
                done_bytes = self.progress.done_bytes + segment.length_bytes
                try:
                    await self._salvage(segment.index)
                except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                    error = as_vastsky_error(f"salvage volume {self.spec.name}", raised)
                    message = f"segment {segment.index}: {error.message}"
                    self._report(message=message, error_code=error.code, hint=error.hint)
                self._report(done_bytes=done_bytes)
        self._changed()

    def _sources(self, index: int) -> list[ExtentId]:
        """Omits those that were released meanwhile."""
        known = {each.extent for each in self.spec.segments[index].sources}
        return [each for each in self.order.sources if each in known]

    def _located(self, index: int, extent: ExtentId) -> ExtentSource:
        for each in self.spec.segments[index].sources:
            if each.extent == extent:
                return each
        raise NotFoundError(f"its replica {extent} was removed")

    async def _salvage(self, index: int) -> None:
        leg = only_leg(self.spec.segments[index])
        if leg is not None and self._sources(index) != [leg]:
            await self._repair_disk(index, self._located(index, leg))
            await self._lift_mask(index, leg)
        if self.spec.layout_of(self.spec.segments[index]) is not Layout.RAID1:
            return
        for source in self._sources(index):
            array = self.seen.array(self.spec.id, self.spec.segments[index])
            if array is not None and array.bad_blocks:
                count = await self._recover(
                    self.spec.id, index, partial(self._fetch_logged, index, source)
                )
                self._report(copied_bytes=self.progress.copied_bytes + count)

    async def _lift_mask(self, index: int, leg: ExtentId) -> None:
        """A mirror's rewritten blocks count as lost until its mask has gone."""

        def is_masked() -> bool:
            seen = self.seen.leg(leg, self.spec.epoch)
            return seen is not None and bool(seen.masked)

        if self.spec.layout_of(self.spec.segments[index]) is Layout.MIRROR and is_masked():
            await self._recover(self.spec.id, index, partial(self._fetch, index, leg))
            end_s = self._clock.monotonic_s() + _LIFT_S
            while is_masked() and self._clock.monotonic_s() < end_s:
                await self._clock.sleep(_LIFT_POLL_S)

    async def _fetch(self, index: int, extent: ExtentId, start: int, end: int) -> ExtentData:
        """Reads a source, without what may be garbage."""
        if extent not in self._sources(index):
            return ExtentData(parts=(), end=end)
        source, segment = self._located(index, extent), self.spec.segments[index]
        if extent not in self._logs:
            self._logs[extent] = await self._reader.read_log(self.spec, source)
        log, layout = self._logs[extent], self.spec.layout_of(segment)
        holes = untrusted(segment, layout, extent, log, is_chosen=self.order.chosen)
        found = await self._reader.read(self.spec, source, start, end)
        if intersection(((start, found.end),), holes):
            self._report(**{"blank" if log.marked else "doubtful": extent})
        parts = (
            (first, content[first - at : last - at])
            for at, content in found.parts
            for first, last in difference((start, end), [(at, at + len(content))], holes)
        )
        return replace(found, parts=tuple(parts))

    async def _fetch_logged(self, index: int, extent: ExtentId, start: int, end: int) -> ExtentData:
        """Like `_fetch`. A block can stay logged after an overwrite, which must not be undone."""
        found = await self._fetch(index, extent, start, end)
        states = (LegState.IN_SYNC, LegState.JOINING)
        legs = [leg.extent for leg in self.spec.segments[index].legs if leg.state in states]
        return with_overwrites(
            found, [await self._read_listed(index, leg, (start, found.end)) for leg in legs]
        )

    async def _read_listed(
        self, index: int, leg: ExtentId, area: Range
    ) -> tuple[Digests, list[Part]]:
        """Returns an in-sync leg's digests, and the listed sectors of the area as they are now."""
        if leg not in self._lists:
            if (seen := self.seen.leg(leg, self.spec.epoch)) is None:
                raise NotFoundError(f"its replica {leg} is not connected")
            self._lists[leg] = await self._md.listed_bad_blocks(seen.device)
        parts: list[Part] = []
        for start, end in intersection((area,), listed_ranges(self._lists[leg])):
            at = start
            while at < end:
                found = await self._reader.read(self.spec, self._located(index, leg), at, end)
                parts += found.parts
                at = found.end
        return self._lists[leg], parts

    async def _repair_disk(self, index: int, leg: ExtentSource) -> None:
        area = data_area(self.spec.segments[index])
        if bad := await self._scan(index, leg, (area,), is_metered=True):
            await self._clock.sleep(CONFIRM_S)
        written: list[Range] = []
        for source in disk_sources(self.spec.segments[index], self._sources(index)):
            # Even if a block stays bad, an older source must not replace what was written.
            for start, end in pieces(difference(area, bad, written)):
                written += await self._copy(index, source, leg, start, end)
        left_bytes = total_bytes(await self._scan(index, leg, bad))
        self._report(unreadable_bytes=self.progress.unreadable_bytes + left_bytes)

    def _exposed(self, index: int, leg: ExtentSource, *ranges: Range) -> tuple[Range, ...]:
        """Returns the parts of the ranges that only this leg has, and that md has not logged."""
        segment = self.spec.segments[index]
        status = next(each for each in self.status.segments if each.index == index)
        array = self.seen.array(self.spec.id, segment)
        member = self.seen.leg(leg.extent, self.spec.epoch)
        logged = array.bad_blocks.get(kernel_name(member.device), ()) if array and member else ()
        return difference(unreplicated(segment, status, leg.extent), ranges, logged)

    async def _scan(
        self, index: int, leg: ExtentSource, ranges: tuple[Range, ...], *, is_metered: bool = False
    ) -> tuple[Range, ...]:
        bad: tuple[Range, ...] = ()
        before_bytes, most_bytes = self.progress.done_bytes, self.spec.segments[index].length_bytes
        for start, end in ranges:
            at = start
            while at < end and (left := self._exposed(index, leg, (at, end))):
                found = await self._reader.scan(self.spec, leg, *left[0])
                at, bad = found.end, merged((*bad, *found.ranges))
                if total_bytes(bad) > _UNREADABLE_MAX_BYTES:
                    size = format_size(_UNREADABLE_MAX_BYTES)
                    raise DeviceError(
                        f"over {size} of its replica on {leg.node} are unreadable",
                        hint="check that disk and its cable, or restore a backup to a new volume",
                    )
                if is_metered:
                    self._report(done_bytes=before_bytes + min(most_bytes, at - start))
        return bad

    async def _copy(
        self, index: int, source: ExtentId, leg: ExtentSource, at: int, end: int
    ) -> list[Range]:
        written: list[Range] = []
        while at < end:
            found = await self._fetch(index, source, at, end)
            for start, content in found.parts:
                at, stop = start, start + len(content)
                while at < stop and (left := self._exposed(index, leg, (at, stop))):
                    first, last = left[0]
                    part = content[first - start : last - start]
                    done = await self._reader.rewrite(self.spec, leg, first, part)
                    self._report(copied_bytes=self.progress.copied_bytes + total_bytes(done.ranges))
                    at = done.end
                    written += done.ranges
            at = found.end
        return written
