"""Decides when bad blocks are read again, from which legs, and whether the result is their data.

All ranges are in bytes of a leg.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, reduce
from typing import NamedTuple

from vastskyd.head.planning.block_compare import BLOCK_BYTES
from vastskyd.head.planning.observed import ObservedDevices, kernel_name
from vastskyd.model.cluster.lost_ranges import SegmentHolders
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.peer_requests import READ_MAX_BYTES, ExtentData
from vastskyd.model.ranges import Range, intersection, merged, without_ranges
from vastskyd.model.segment_layout import GUARD_BYTES
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, SECTOR_BYTES, align_down
from vastskyd.ports.md import LOST_MARKER, MdArray, MemberState, Part

Group = tuple[ExtentId, ...]
ZEROS: Group = (ExtentId("zeros"),)
"""Supplies the guards, which need no disk."""


class _Backoff(NamedTuple):
    """A pause is this `factor` of the time since the last new bad block, within these limits."""

    factor: float
    least_s: float
    most_s: float


_PROMPT = _Backoff(0.25, 2.0, 300.0)
# A disk serves nothing else while it retries a sector, and heads tolerate that once in 3 minutes.
_SLOW = _Backoff(2.0, 200.0, 7 * 24 * 3600.0)


@dataclass
class Schedule:
    """When a segment's `known` bad blocks are next read."""

    known: tuple[Range, ...] = ()
    since_s: float = 0.0
    due_s: float = math.inf
    backoff: _Backoff = _PROMPT

    def follow(self, ranges: tuple[Range, ...], now_s: float) -> None:
        if ranges != self.known and without_ranges(ranges, self.known):
            self.since_s, self.due_s = now_s, min(self.due_s, now_s + self.backoff.least_s)
        self.known = ranges

    def tried(self, now_s: float, *, was_slow: bool) -> None:
        self.backoff = factor, least_s, most_s = _SLOW if was_slow else _PROMPT
        self.due_s = now_s + min(most_s, max(least_s, factor * (now_s - self.since_s)))


class Piece(NamedTuple):
    """A range that one request can read, and whose sectors are all alike.

    Some legs have `masked` it. If it is not `lost`, some may be `lacking` it. Its data can be read
    from any of the `groups`.
    """

    start: int
    end: int
    masked: Group
    lost: bool
    lacking: Group
    groups: tuple[Group, ...]


@dataclass(frozen=True)
class BadBlocks:
    """A segment's bad blocks at one moment. Only `raid1` has an `array` and `holders`."""

    volume: VolumeSpec
    segment: SegmentSpec
    observed: ObservedDevices
    array: MdArray | None
    holders: SegmentHolders | None

    @cached_property
    def logs(self) -> Mapping[ExtentId, tuple[Range, ...]]:
        return dict(self.holders.logs) if self.holders else {}

    @cached_property
    def masks(self) -> Mapping[ExtentId, tuple[Range, ...]]:
        legs = (self.observed.leg(leg.extent, self.volume.epoch) for leg in self.segment.legs)
        return {leg.name.extent: leg.masked for leg in legs if leg and leg.masked}

    @cached_property
    def ranges(self) -> tuple[Range, ...]:
        return merged(each for of in (*self.logs.values(), *self.masks.values()) for each in of)

    @cached_property
    def lost(self) -> tuple[Range, ...]:
        return reduce(intersection, self.logs.values()) if self.logs else ()

    @cached_property
    def may_write(self) -> bool:
        """Whether a write would neither wait, nor clear entries that md or `has_skipped` needs."""
        array, observed = self.array, self.observed
        if array is None or not array.running or not self.volume.attached:
            return False
        if array.read_only or array.refuses_writes or array.writes_held or array.needs_resync:
            return False
        if not (array.logs_bad_blocks or self._is_whole):
            return False
        used = observed.stands_on(self.volume.id)
        legs = (leg for leg in observed.legs.values() if kernel_name(leg.device) in used)
        return all(map(observed.works, legs))

    @property
    def _is_whole(self) -> bool:
        return self.array is not None and {*self.array.members.values()} == {MemberState.IN_SYNC}

    @cached_property
    def rewritable(self) -> tuple[Range, ...]:
        """The ranges to write again. Beside a rebuild, only lost ones are urgent."""
        return merged(sum(self.logs.values(), ())) if self._is_whole else self.lost

    @cached_property
    def held(self) -> Mapping[Group, tuple[Range, ...]]:
        if self.holders is None:
            return {}
        first = MD_DATA_OFFSET_BYTES
        last = first + GUARD_BYTES + self.segment.length_bytes
        guards = ((first, first + GUARD_BYTES), (last, last + GUARD_BYTES))
        return {ZEROS: guards, **{each.extents: each.ranges for each in self.holders.holdings}}

    def piece_from(self, at: int) -> Piece | None:
        start = next((max(at, first) for first, end in self.ranges if end > at), None)
        if start is None:
            return None
        held = self.held
        lists = (*self.logs.values(), *self.masks.values(), *held.values())
        edges = (edge for ranges in lists for each in ranges for edge in each if edge > start)
        end = min(align_down(start, READ_MAX_BYTES) + READ_MAX_BYTES, *edges)

        def has(ranges: Iterable[Range]) -> bool:
            return any(first <= start < last for first, last in ranges)

        logging = tuple(leg for leg in self.logs if has(self.logs[leg]))
        masked = tuple(leg for leg in self.masks if has(self.masks[leg]) and leg not in logging)
        if has(self.lost):
            return Piece(start, end, masked, True, (), tuple(g for g in held if has(held[g])))
        if not has(self.rewritable):
            return Piece(start, end, masked, False, (), ())
        whole = ((leg,) for leg in self.logs if leg not in logging)
        return Piece(start, end, masked, False, logging, tuple(g for g in whole if g in held))


def ranges_of(parts: Iterable[Part]) -> tuple[Range, ...]:
    return merged((at, at + len(content)) for at, content in parts)


def agreed(copies: Sequence[ExtentData]) -> ExtentData:
    """Returns the blocks that are readable in all copies, and equal in those without a marker."""
    parts: list[Part] = []
    for start, end in reduce(intersection, (ranges_of(each.parts) for each in copies)):
        parts += _equal_runs(start, {_content(each, start, end) for each in copies})
    return ExtentData(parts=tuple(parts), end=min(each.end for each in copies))


def _content(copy: ExtentData, start: int, end: int) -> bytes:
    return b"".join(part[max(0, start - at) : max(0, end - at)] for at, part in sorted(copy.parts))


def _equal_runs(start: int, contents: set[bytes]) -> Iterator[Part]:
    first = next(iter(contents))
    if len(contents) == 1 and LOST_MARKER not in first:
        yield start, first
        return
    runs, run = defaultdict[int, bytearray](bytearray), start
    for at in range(-(start % BLOCK_BYTES), len(first), BLOCK_BYTES):  # some disks write no less
        offsets = range(max(0, at), min(len(first), at + BLOCK_BYTES), SECTOR_BYTES)
        sectors = [_unmarked(contents, each) for each in offsets]
        if all(len(each) == 1 for each in sectors):
            runs[run] += b"".join(each.pop() for each in sectors)
        else:
            run = start + offsets.stop
    yield from ((at, bytes(content)) for at, content in runs.items())


def _unmarked(contents: set[bytes], at: int) -> set[bytes]:
    return {
        each[at : at + SECTOR_BYTES] for each in contents if not each.startswith(LOST_MARKER, at)
    }
