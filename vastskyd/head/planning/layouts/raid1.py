"""Implements layout raid1 with an md array over the legs."""

from vastskyd.head.planning.actions import (
    AssembleArray,
    CreateArray,
    FindArray,
    RenewBitmap,
    ResizeArray,
    SetArrayUuid,
    SetWriteMostly,
)
from vastskyd.head.planning.layouts.array_legs import (
    legs_to_rebuild,
    legs_to_start,
)
from vastskyd.head.planning.layouts.contract import Draft
from vastskyd.head.planning.layouts.md_arrays import MdLayout, add_member, is_quiet
from vastskyd.head.planning.layouts.restarted_legs import doubtful_last
from vastskyd.head.planning.observed import (
    ObservedDevices,
    ObservedSegment,
    kernel_name,
)
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.quorum import may_acknowledge
from vastskyd.ports.md import MdArray, MemberState


class Raid1(MdLayout):
    def start(self, draft: Draft, segment: ObservedSegment) -> None:
        spec, index = draft.spec, segment.spec.index
        there = legs_to_start(draft, segment)
        if there is None:
            return
        legs = tuple(leg.device for leg in there)
        if spec.split and segment.spec.in_doubt:
            draft.actions.append(SetArrayUuid(spec.id, index, legs))
        if segment.spec.initialised:
            crashed = any(leg.suspect for leg in segment.spec.legs)
            doubtful = doubtful_last(segment.spec, there)
            draft.actions.append(AssembleArray(spec.id, index, legs, crashed, doubtful))
            return
        copies, size_bytes = spec.copies_of(segment.spec), guarded_length(segment.spec.length_bytes)
        draft.actions.append(
            FindArray(spec.id, index, legs, copies, size_bytes)
            if segment.spec.in_doubt
            else CreateArray(spec.id, index, legs, copies, size_bytes)
        )

    def maintain(self, draft: Draft, segment: ObservedSegment, array: MdArray) -> None:
        if array.read_only:
            draft.actions += _read_from_all(array)
        _add_legs(draft, segment, array)

    def may_drop(self, segment: ObservedSegment, extent: ExtentId) -> bool:
        """Returns whether the head may drop the leg. The remaining legs must be a write quorum. md
        acknowledges a flush that failed on a leg, and records nothing (drivers/md/md.c,
        md_end_flush). A leg that may lack flushed writes must therefore leave the set first, or the
        next head could resync from it."""
        in_sync = segment.in_state(LegState.IN_SYNC)
        joining = segment.in_state(LegState.JOINING)
        if extent not in in_sync and extent not in joining:
            return True
        if segment.spec.cached:
            return False
        rest = [other for other in segment.active() if other != extent]
        return may_acknowledge(in_sync, joining, rest)


def _add_legs(draft: Draft, segment: ObservedSegment, array: MdArray) -> None:
    """Plans how legs outside the in-sync set join the array, once they are connected and the array
    is writable.

    The array has an extra slot only while a leg is being moved: md treats an array with an empty
    slot as degraded, and then never clears its bitmap.
    """
    spec, observed = draft.spec, draft.observed
    waiting = legs_to_rebuild(draft, segment, array)
    if array.bad_blocks and set(array.members.values()) != {MemberState.IN_SYNC}:
        waiting = []  # md would start over, and Linux 6.12 fails to log a block a second time
    members, most = len(array.members), max(spec.copies_of(segment.spec), len(segment.spec.legs))
    if waiting and members < min(array.raid_devices, most):
        sources = [observed.legs[extent].device for extent in segment.active()]
        only = sources[0] if len(sources) == 1 else ""
        draft.actions.append(add_member(segment, array, waiting[0], only))
    elif waiting and members < most and is_quiet(array, observed):
        draft.actions.append(ResizeArray(array.device, members + 1))
    elif array.raid_devices > most >= members and is_quiet(array, observed):
        draft.actions.append(ResizeArray(array.device, most))
    elif (
        array.slow_bitmap
        and array.raid_devices == members
        and not array.writes_held
        and is_quiet(array, observed)
    ):
        draft.actions.append(RenewBitmap(array.device))
    elif (
        spec.id in observed.volumes
        and array.sync_action == "idle"
        and not array.writes_held
        and is_quiet(array, observed)
    ):
        draft.actions += _prefer_own_disk(segment, array, observed)


def _read_from_all(array: MdArray) -> list[SetWriteMostly]:
    """Clears the write-mostly flags that the previous head left in the superblocks. Ahead of a
    resync md reads the first leg, but copies from the first one without the flag
    (drivers/md/raid1.c: choose_first_rdev, raid1_sync_request). A block would change without a
    write."""
    names = sorted(array.write_mostly)
    return [SetWriteMostly(array.device, f"/dev/{name}", on=False) for name in names]


def _prefer_own_disk(
    segment: ObservedSegment, array: MdArray, observed: ObservedDevices
) -> list[SetWriteMostly]:
    """Makes md read only from the head's local disk if that is an SSD.

    With rotating disks, two together are faster than one.
    """
    preferred = {leg.extent for leg in segment.spec.legs if leg.preferred}
    legs = {kernel_name(seen.device): seen for seen in observed.members(array)}
    ssds = {name for name, seen in legs.items() if seen.name.extent in preferred}
    own = ssds | {name for name, seen in legs.items() if observed.is_local(seen)}
    others = frozenset(array.members) - own if ssds or own & array.quick else frozenset()
    return [
        SetWriteMostly(array.device, f"/dev/{name}", on=name in others)
        for name in sorted(others ^ array.write_mostly)
    ]
