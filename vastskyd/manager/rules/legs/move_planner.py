"""Chooses which legs should move, and where to. It changes no records.

Each move is planned as if the earlier ones were complete. No move leaves a segment on fewer hosts,
drives or racks. A rebalancing move leaves its target no fuller than its source, which lowers the
sum of used bytes times fill level over all disks, so rebalancing ends. It never takes a leg out of
its class or off the host of a local copy, so the three kinds of moves do not undo each other.
"""

import heapq
from collections.abc import Collection, Iterable, Iterator
from itertools import islice

import msgspec

from vastskyd.manager.rules.legs.fill_levels import FillLevels
from vastskyd.manager.rules.legs.moves import why_not_now, why_unmovable
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.space.balancing import Sweep
from vastskyd.manager.state.space.disk_classes import legs_outside_class
from vastskyd.manager.state.space.leg_placement import can_hold
from vastskyd.manager.state.space.marks import Targets, copied_legs, keeps_spread, take_each
from vastskyd.manager.state.space.placement import Location
from vastskyd.manager.state.space.racks import in_too_few_racks
from vastskyd.model.cluster.disks import Disk, Extent
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import Leg, Segment, Volume
from vastskyd.model.ids import DiskId, ExtentId, NodeId

GAP = 0.10
"""Disks whose fill levels differ by at most this much count as balanced."""
NO_SPACE = "its class lacks disks with space and the same sector size on enough hosts and racks"
_NO_RACK = "no other rack has a suitable disk with enough space"
_NO_COPY = "a segment with parity needs space for a copy on all its disks"
SHORTAGES = (NO_SPACE, _NO_RACK, _NO_COPY)

ESTIMATE_STEPS = 8000
"""The limit for a request, which blocks the manager while it is answered."""

_TARGETS_TRIED = 64


class Move(msgspec.Struct, frozen=True):
    """New disks for legs of one segment. Only with parity do several legs move at once."""

    volume: Volume
    segment: Segment
    targets: Targets


class MovePlanner:
    """Plans moves until it has compared about `steps` legs and disks.

    `waits` says why a possible move was put off, and `sweep` collects the volumes that cannot move.
    `exhausted` holds the disks and volumes that had nothing more to move.
    """

    def __init__(self, context: PlanningContext, steps: int) -> None:
        self.levels = FillLevels(context)
        self._context = context
        self.start(steps, Sweep())

    def start(self, steps: int, sweep: Sweep) -> None:
        """Begins another search. The moves that were planned so far still count."""
        self.sweep = sweep
        self.waits = ""
        self.exhausted: set[str] = set()
        self.is_cut_short = False
        self._steps = steps

    def has_steps_left(self) -> bool:
        self.is_cut_short = self._steps <= 0
        return not self.is_cut_short

    # --- rebalancing ----------------------------------------------------------------------

    def all_moves(self, skipped: Collection[str] = ()) -> Iterator[Move]:
        """Yields the moves into the volumes' classes and into more racks, except for the `skipped`
        volumes, and then those that balance the disks."""
        records = self._context.records
        misplaced = records.indexes.outside_class | in_too_few_racks(self._context)
        for volume in sorted(misplaced.difference(self.sweep.examined)):
            if not self.has_steps_left():
                return
            if volume not in skipped:
                yield from self.class_moves(records.volumes[volume])
                yield from self._rack_moves(records.volumes[volume])
                self.exhausted.add(volume)
        yield from self.balancing_moves()

    def _rack_moves(self, volume: Volume) -> Iterator[Move]:
        for segment in volume.active_segments() if volume.crowded_racks else ():
            for leg in segment.legs:
                source, there = self.levels.disk_of(leg), self._locations(segment, {})
                if not source or self.levels.is_leaving(leg.extent):
                    continue
                rack = self._context.location(source).rack
                is_shared = rack and any(e.rack == rack and e.node != source.node for e in there)
                if not is_shared or _is_local_copy(volume, source):
                    continue
                wanted = volume.disk_class or source.disk_class
                disks = [*islice(self.levels.in_other_racks(source, wanted, there), _TARGETS_TRIED)]
                if target := self._first_fitting(volume, segment, leg, disks, {}):
                    yield from self._planned(volume, segment, {leg.extent: target})
                elif disks and not self._is_put_off(volume, segment):
                    self._leave_out(volume, _NO_RACK)

    def balancing_moves(self) -> Iterator[Move]:
        """Yields moves from the fullest disks to the emptiest of the same class and sector size."""
        fullest = [
            (-level, disk)
            for level, disk in self.levels.above_emptiest(GAP)
            if disk not in self.sweep.examined
        ]
        heapq.heapify(fullest)
        searches: dict[DiskId, Iterator[Move]] = {}
        while fullest and self.has_steps_left():
            disk = self._context.records.disks[heapq.heappop(fullest)[1]]
            move = next(searches.setdefault(disk.id, self._moves_off(disk)), None)
            if move is None:
                self.exhausted.add(disk.id)
            else:
                heapq.heappush(fullest, (-self.levels.of(disk), disk.id))
                yield move

    def _moves_off(self, disk: Disk) -> Iterator[Move]:
        records = self._context.records
        extents = sorted(records.extents_on(disk.id), key=lambda each: -each.length_bytes)
        self._steps -= 1 + len(extents) // 20
        for extent in extents:
            if self.levels.of(disk) - self.levels.lowest_like(disk) <= GAP:
                return
            found = records.leg_of(extent)
            if found is None or is_journal(extent.segment) or self.levels.is_leaving(extent.id):
                continue
            volume, segment, leg = found
            if leg not in segment.legs or not self._context.location(disk).is_in(volume.disk_class):
                continue
            emptier = self._emptier_disks(volume, segment, extent, disk)
            target = self._first_fitting(volume, segment, leg, emptier, {})
            if target is not None:
                yield from self._planned(volume, segment, {leg.extent: target})

    def _emptier_disks(
        self, volume: Volume, segment: Segment, extent: Extent, source: Disk
    ) -> Iterator[Disk]:
        """Yields the disks that would be better balanced with the source if they had the extent."""
        levels, length_bytes = self.levels, extent.length_bytes
        others = [each for each in self._locations(segment, {}) if each.disk != source.id]
        disks: Iterable[Disk]
        if _is_local_copy(volume, source):
            disks = (d for d in levels.on_host(source.node) if d.disk_class == source.disk_class)
        else:
            disks = levels.emptiest_like(source, source.disk_class, others)
        before, after = levels.of(source), levels.of(source, -length_bytes)
        for disk in islice(disks, _TARGETS_TRIED):
            self._steps -= 1
            if before - levels.of(disk) <= GAP:
                return
            if levels.of(disk, length_bytes) <= after:
                yield disk

    # --- classes and local copies ---------------------------------------------------------

    def class_moves(self, volume: Volume) -> Iterator[Move]:
        """Yields the moves that bring the volume into its class. Journals go first, because moving
        a leg with parity needs space on the journal's disks."""
        for segment in (*volume.journals, *volume.all_segments()):
            self._steps -= 1
            outside = legs_outside_class(self._context, volume, segment)
            if outside and segment.change is not None and self._is_put_off(volume, segment):
                continue
            legs = [leg for leg in outside if not self.levels.is_leaving(leg.extent)]
            for some in [legs] if segment.parity and legs else [[leg] for leg in legs]:
                targets: dict[ExtentId, DiskId] = {}
                for leg in some:
                    disks = self._disks_in_class(volume, segment, leg, targets)
                    if target := self._first_fitting(volume, segment, leg, disks, targets):
                        targets[leg.extent] = target
                if len(targets) == len(some):
                    yield from self._planned(volume, segment, targets)
                elif not self._is_put_off(volume, segment):
                    self._leave_out(volume, NO_SPACE)

    def _disks_in_class(
        self, volume: Volume, segment: Segment, leg: Leg, targets: Targets
    ) -> Iterator[Disk]:
        source = self.levels.disk_of(leg)
        if source is None:
            return
        if _is_local_copy(volume, source):
            yield from self.levels.on_host(source.node)
        others = [each for each in self._locations(segment, targets) if each.disk != source.id]
        emptiest = self.levels.emptiest_like(source, volume.disk_class, others)
        yield from islice(emptiest, _TARGETS_TRIED)

    def local_moves(self, volume: Volume, head: NodeId) -> Iterator[Move]:
        """Yields the moves that give each segment a leg on the head."""
        for segment in volume.segments:
            if segment.parity is None and all(e.node != head for e in self._locations(segment, {})):
                yield from self._local_move(volume, segment, head)

    def _local_move(self, volume: Volume, segment: Segment, head: NodeId) -> Iterator[Move]:
        """Prefers a leg outside the volume's class, and then the one on the fullest disk."""
        found = [(leg, disk) for leg in segment.legs if (disk := self.levels.disk_of(leg))]
        found.sort(key=lambda e: (e[1].disk_class == volume.disk_class, -self.levels.of(e[1])))
        here = self.levels.on_host(head)
        for leg, source in found:
            alike = [disk for disk in here if disk.disk_class == source.disk_class]
            if target := self._first_fitting(volume, segment, leg, (*alike, *here), {}):
                yield from self._planned(volume, segment, {leg.extent: target})
                return
        if not self._is_put_off(volume, segment):
            self._leave_out(volume, f"{head} has no suitable disk with enough free space")

    # --- checking one move ----------------------------------------------------------------

    def _locations(self, segment: Segment, targets: Targets) -> list[Location]:
        disks = (self.levels.disk_of(leg, targets) for leg in segment.legs)
        return [self._context.location(disk) for disk in disks if disk is not None]

    def _first_fitting(
        self, volume: Volume, segment: Segment, leg: Leg, disks: Iterable[Disk], targets: Targets
    ) -> DiskId | None:
        """Returns the first disk that can take the leg, if the legs in `targets` move too."""
        context, source = self._context, self.levels.disk_of(leg)
        self._steps -= 1
        if source is None:
            return None
        before = self._locations(segment, targets)
        others = [each for each in before if each.disk != source.id]
        length_bytes = context.records.extents[leg.extent].length_bytes
        for disk in disks:
            self._steps -= 1
            space = self.levels.space_on(disk)
            to, fits = space.location, space.largest_bytes >= length_bytes
            if (
                (fits or disk.id in self.levels.wiping)
                and disk.id != source.id
                and not disk.slow
                and to.sector_bytes == context.location(source).sector_bytes
                and all(to.is_separate_from(other, context.failure_domain) for other in others)
                and keeps_spread(before, [*others, to])
                and can_hold(context, space, volume)
            ):
                if fits:
                    return disk.id
                self._wait_for_wipes(disk)
        return None

    def _planned(self, volume: Volume, segment: Segment, targets: Targets) -> Iterator[Move]:
        """Yields the move unless something prevents it, and accounts for it."""
        if self._is_put_off(volume, segment):
            return
        if segment.parity is not None and not self._has_space_for_copy(volume, segment, targets):
            self._leave_out(volume, _NO_COPY)
            return
        for extent, disk in targets.items():
            self.levels.move(extent, disk)
        yield Move(volume, segment, targets)

    def _has_space_for_copy(self, volume: Volume, segment: Segment, targets: Targets) -> bool:
        extents = self._context.records.extents
        wanted = [
            (disk, extents[leg.extent].length_bytes)
            for leg in copied_legs(volume, segment, targets)
            if (disk := self.levels.disk_of(leg, targets)) is not None
        ]
        placed = take_each((self.levels.space_on(disk), length) for disk, length in wanted)
        if len(placed) < len(wanted):
            self._wait_for_wipes(wanted[len(placed)][0])
        return len(placed) == len(wanted)

    def _is_put_off(self, volume: Volume, segment: Segment) -> bool:
        if why := why_unmovable(self._context, volume, segment):
            self._leave_out(volume, why)
        elif why := why_not_now(self._context, volume, segment):
            self.waits = self.waits or why
        return bool(why)

    def _wait_for_wipes(self, disk: Disk) -> None:
        if disk.id in self.levels.wiping:
            self.waits = self.waits or f"freed space on {disk_name(disk)} is being wiped"

    def _leave_out(self, volume: Volume, why: str) -> None:
        self.sweep.left_out.setdefault(why, set()).add(volume.name)


def _is_local_copy(volume: Volume, disk: Disk) -> bool:
    """Returns whether the volume's leg on this disk has to stay on its host."""
    on = volume.user_attachment()
    return volume.local_copy and disk.node in (volume.home, None if on is None else on.head)
