"""Places mirrored segments with fewer copies while a host is absent or has no working disk.

Otherwise three copies on three hosts would stop all provisioning during each reboot. The missing
legs are added later (rules/legs/copy_changes.py). A lack of space is never a reason for fewer.
"""

from collections.abc import Iterable

import msgspec

from vastskyd.manager.state.absences import absent_spaces, is_down
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.capacity import Explanation, explain_volume
from vastskyd.manager.state.space.geometry import count_enrolled
from vastskyd.manager.state.space.placement import (
    FreeSpace,
    PlacedSegment,
    PlacementPolicy,
    count_separate,
    find_places,
)
from vastskyd.model.cluster.disks import SERVING, DiskState, ExtentState
from vastskyd.model.cluster.layouts import LAYOUTS, leg_length
from vastskyd.model.cluster.records import Leg, Segment, Volume
from vastskyd.model.state.quorum import write_quorum
from vastskyd.model.units import align_up


def fewest_copies(volume: Volume) -> int:
    """Returns how many legs a new segment needs at least: for a mirror, a majority."""
    return write_quorum(volume.copies) if LAYOUTS[volume.layout].mirrored else volume.copies


class Reduction(msgspec.Struct, frozen=True):
    """The disks and copies that are available now, and those once the absent hosts are back."""

    spaces: list[FreeSpace]
    policy: PlacementPolicy
    later_spaces: list[FreeSpace]
    later_policy: PlacementPolicy

    def place(self, size_bytes: int) -> tuple[PlacedSegment, ...] | None:
        """Returns segments for which the absent hosts have space too, or None."""
        later = find_places(align_up(size_bytes), self.later_spaces, self.later_policy)
        if later is None:
            return None
        longest_bytes = max(each.length_bytes for each in later)
        policy = msgspec.structs.replace(self.policy, segment_max_bytes=longest_bytes)
        return find_places(align_up(size_bytes), self.spaces, policy)

    def explain(self, size_bytes: int) -> Explanation:
        found = explain_volume(size_bytes, self.spaces, self.policy)
        later = explain_volume(size_bytes, self.later_spaces, self.later_policy)
        largest_bytes = min(found.largest_bytes, later.largest_bytes)
        if later.error:
            present = {space.disk for space in self.spaces}
            disks = tuple(each for each in later.disks if each.disk in present)
            return Explanation(later.error, largest_bytes, disks)
        return msgspec.structs.replace(found, largest_bytes=largest_bytes)


def find_reduction(
    context: PlanningContext,
    policy: PlacementPolicy,
    spaces: list[FreeSpace],
    *,
    inherited: bool = False,
) -> Reduction | None:
    """Returns how to place segments that do not fit on `spaces` with all their copies, or None if
    no missing host or disk explains that. If the copies are `inherited` from an existing volume, so
    does a host that has left the cluster."""
    fewest, domain = write_quorum(policy.copies), policy.failure_domain
    copies = min(policy.copies - 1, count_separate((s.location for s in spaces), domain))
    if policy.parity_legs or copies < fewest:
        return None
    absent = policy.eligible(absent_spaces(context))
    working = [space.location for space in (*spaces, *absent)]
    disks = (disk for disk in context.records.disks.values() if disk.state is not DiskState.ONLINE)
    broken = filter(policy.allows, map(context.location, disks))
    later = min(policy.copies, count_separate(working, domain))
    needed = count_enrolled(context, domain, policy.copies) if inherited else policy.copies
    if count_separate([*working, *broken], domain) < needed:
        return None
    if later == policy.copies and not absent:
        return None
    return Reduction(
        spaces,
        msgspec.structs.replace(policy, copies=copies),
        spaces + _without_missing_legs(context, absent),
        msgspec.structs.replace(policy, copies=later),
    )


def _without_missing_legs(context: PlanningContext, absent: list[FreeSpace]) -> list[FreeSpace]:
    """Returns what is left of the absent disks once earlier segments have got their legs."""
    left = [space.copy() for space in absent]
    for volume in context.records.volumes.values() if left else ():
        for segment in volume.all_segments() if LAYOUTS[volume.layout].mirrored else ():
            legs = segment.change.legs if segment.layout and segment.change else segment.legs
            if len(legs) < volume.copies:
                length_bytes = leg_length(volume, msgspec.structs.replace(segment, layout=None))
                fitting = (space for space in left if space.largest_bytes >= length_bytes)
                if space := max(fitting, key=lambda each: each.free_bytes, default=None):
                    space.take(length_bytes)
    return left


def is_absent(context: PlanningContext, leg: Leg) -> bool:
    """Returns whether the leg's host is down, or its disk is out of service."""
    disk = context.records.disk_of(leg.extent)
    return disk is None or disk.state not in SERVING or is_down(context, disk.node)


def drop_unprepared_legs(
    context: PlanningContext, volume: Volume, segments: Iterable[Segment]
) -> tuple[Segment, ...] | None:
    """Releases the legs of new segments that only wait for absent hosts or disks, and returns the
    segments without them. Returns None if there are no such legs, or too few others are ready."""

    def is_ready(leg: Leg) -> bool:
        extent = context.records.extents.get(leg.extent)
        return extent is not None and extent.state is ExtentState.READY

    if (fewest := fewest_copies(volume)) == volume.copies:
        return None
    result: list[Segment] = []
    dropped: list[Leg] = []
    for segment in segments:
        ready = tuple(filter(is_ready, segment.legs))
        waiting = [leg for leg in segment.legs if leg not in ready]
        if waiting and (len(ready) < fewest or not all(is_absent(context, leg) for leg in waiting)):
            return None
        revision = segment.revision + bool(waiting)
        result.append(msgspec.structs.replace(segment, legs=ready, revision=revision))
        dropped += waiting
    for leg in dropped:
        context.release_extent(leg.extent)
    return tuple(result) if dropped else None
