"""Finds the legs with a complete older version of a segment that has lost its in-sync legs.

Such a leg has left the in-sync set, or is on a disk that was reverted. Only a forced attach uses it
(rules/attachment/older_legs.py).
"""

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from vastskyd.manager.state.absences import is_expected_back
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.leg_status import extent_status, is_outdated, reachable, volume_status
from vastskyd.model.ages import is_doubted, reversions
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState, Extent
from vastskyd.model.cluster.records import Leg, LegState, Segment, Volume
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.previous_release import reverted_revision
from vastskyd.model.state.quorum import recovery_candidates, recovery_set, spare_legs
from vastskyd.model.state.reported_state import ExtentCondition, LegCondition, LegStatus
from vastskyd.model.times import shown_time


class _Age(NamedTuple):
    """Orders the versions of a segment without a clock, as far as its revisions allow."""

    is_accepted: bool
    revision: int
    is_stale: bool
    """A leg that was in sync throughout a revision is newer than an image from within it."""
    order: tuple[float, ...]


class OlderLeg(NamedTuple):
    extent: Extent
    disk: Disk
    age: _Age
    since_s: float
    """It lacks the writes since this time; 0 if that is unknown."""
    is_available: bool

    @property
    def is_reverted(self) -> bool:
        return not self.age.is_stale


def _lacking_legs(context: PlanningContext, volume: Volume, segment: Segment) -> int:
    """Returns how many more legs the segment's data needs."""
    on = volume.attachment
    status = volume_status(context, volume) if on and context.node_status[on.head].online else None
    own = next((s for s in status.segments if s.index == segment.index), None) if status else None
    statuses = {leg.extent: leg for leg in own.legs} if own else {}
    legs = {each for each in recovery_candidates(segment) if _works(context, each, statuses)}
    # A host notices a dead disk only when it writes metadata, as it does for a forced attach. But
    # beside a kept leg, held I/O rather means a bad sector, which a salvage repairs.
    if not _kept(context, volume, segment):
        legs -= {e for e, each in statuses.items() if each.condition is LegCondition.HELD}
    return max(0, -spare_legs(segment, len(legs)))


def _kept(context: PlanningContext, volume: Volume, segment: Segment) -> list[Extent]:
    records = context.records
    kept = (records.extents[each] for each in sorted(records.indexes.kept.get(volume.id, ())))
    return [each for each in kept if each.segment == segment.index]


def _works(context: PlanningContext, extent: ExtentId, statuses: dict[ExtentId, LegStatus]) -> bool:
    """Only the head knows that a leg works while its vastskyd is down."""
    if reachable(context, extent):
        return True
    disk, status = context.records.disk_of(extent), statuses.get(extent)
    is_active = status is not None and status.condition is LegCondition.ACTIVE and not status.away
    return bool(is_active and disk and disk.state in SERVING and not is_outdated(context, extent))


def _older_leg(
    context: PlanningContext, segment: Segment, extent: Extent, leg: Leg | None
) -> OlderLeg | None:
    """`leg` is None if the extent is a kept leg."""
    disk, status = context.records.disks.get(extent.disk), extent_status(context, extent.id)
    if disk is None or disk.state in (DiskState.FAILED, DiskState.UNSEEN):
        return None
    is_there = disk.state in SERVING and context.node_status[disk.node].online and not disk.hung
    is_in_set = extent.id in recovery_set(segment)
    if status and status.outdated:
        if not (status.was_complete and (is_in_set or segment.parity is None)):
            return None
        is_accepted = is_in_set and extent.accepted == reversions(disk.generation)
        revision = reverted_revision(status.reverted_revision, segment.revision)
        age = _Age(is_accepted, revision, False, (status.epoch, status.reverted_to))
        return OlderLeg(extent, disk, age, 0.0, is_there)
    has_failed = status is not None and status.condition is not ExtentCondition.READY
    if segment.parity or is_in_set or extent.partial or (has_failed and is_there):
        return None
    if leg and leg.state is LegState.JOINING:
        revision, since_s = segment.revision, leg.since_s
    elif leg and leg.is_new and not extent.left_s:
        return None
    else:
        revision, since_s = extent.left_revision, extent.left_s
    return OlderLeg(extent, disk, _Age(False, revision, True, (since_s,)), since_s, is_there)


def older_legs(context: PlanningContext, volume: Volume, segment: Segment) -> list[OlderLeg]:
    """Returns the older legs of a segment that lacks data, the newest first."""
    if not _lacking_legs(context, volume, segment):
        return []
    extents = context.records.extents
    found = [(extents[leg.extent], leg) for leg in segment.legs if leg.extent in extents]
    legs = [_older_leg(context, segment, *each) for each in found]
    legs += [_older_leg(context, segment, e, None) for e in _kept(context, volume, segment)]
    return sorted(filter(None, legs), key=attrgetter("age"), reverse=True)


def is_last_resort(context: PlanningContext, volume: Volume, extent: Extent) -> bool:
    """Returns whether a forced attach may need the extent, so that it must not be given up."""
    if extent.segment not in range(len(volume.segments)):
        return False
    legs = older_legs(context, volume, volume.segments[extent.segment])
    return any(each.extent.id == extent.id for each in legs)


def _is_expected(context: PlanningContext, leg: OlderLeg) -> bool:
    return leg.is_available or not context.records.nodes[leg.disk.node].lost


def last_resort_legs(
    context: PlanningContext, volume: Volume, *, with_absent: bool = False
) -> list[OlderLeg]:
    """Returns the older legs that a forced attach needs; none if even they do not suffice.
    `with_absent` also counts those that would first have to be brought online."""
    needed = []
    for segment in volume.segments:
        if lacking := _lacking_legs(context, volume, segment):
            found = older_legs(context, volume, segment)
            legs = [each for each in found if each.is_available]
            if len(legs) < lacking and with_absent:
                legs = [each for each in found if _is_expected(context, each)]
            if len(legs) < lacking:
                return []
            needed += legs if segment.parity else legs[:1]
    return needed


def newer_absent_legs(
    context: PlanningContext, volume: Volume, legs: list[OlderLeg], *, with_lost: bool = False
) -> Iterator[OlderLeg]:
    """Yields the older legs that would be preferred to these if they were available.
    `with_lost` includes those on hosts that were declared lost."""
    for leg in legs:
        for each in older_legs(context, volume, volume.segments[leg.extent.segment]):
            counts = with_lost or _is_expected(context, each)
            if each.age > leg.age and not each.is_available and counts:
                yield each


def describe_older_legs(volume: Volume, legs: list[OlderLeg]) -> str:
    """Returns a noun phrase that names the oldest of the legs, and what it lacks."""
    oldest = min(legs, key=attrgetter("since_s"))
    lack = "is of unknown age"
    if oldest.is_reverted and is_doubted(oldest.disk.generation, oldest.disk.doubted_generation):
        lack = "lacks the latest writes if that disk is a copy"
    elif oldest.is_reverted:
        lack = "lacks the writes since the time to which that disk was reverted"
    elif oldest.since_s:
        lack = f"lacks any writes since about {shown_time(oldest.since_s)}"
    name, count = disk_name(oldest.disk), len({each.extent.segment for each in legs})
    if len(volume.segments) == 1:
        return f"the older replica on {name}, which {lack}"
    share = f"{count} of its {len(volume.segments)} segments"
    return f"older replicas of {share}, of which that on {name} {lack}"


def force_command(context: PlanningContext, volume: Volume) -> str:
    on = volume.user_attachment()
    head = on.head if on and context.node_status[on.head].online else "HEAD"
    return f"`vastskyctl volume attach {volume.name} {head} --force`"


def older_legs_step(context: PlanningContext, volume: Volume) -> str:
    """Says how to continue with older legs; empty if the volume needs none, or has too few."""
    legs = last_resort_legs(context, volume, with_absent=True)
    if not legs:
        return ""
    step = f"continue with {describe_older_legs(volume, legs)}: {force_command(context, volume)}"
    if absent := next((each.disk for each in legs if not each.is_available), None):
        step = f"bring {disk_name(absent)} online, and {step}"
        if not context.node_status[absent.node].online:
            step += f"; if that host is lost too: `vastskyctl node fail {absent.node}`"
    elif newer := next(newer_absent_legs(context, volume, legs), None):
        step += f"; if you can, first bring {disk_name(newer.disk)} online, which has a newer one"
        if is_expected_back(context, newer.disk.node):
            step += f"; the attach waits for it until `vastskyctl node fail {newer.disk.node}`"
    return step
