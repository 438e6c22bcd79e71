"""Implements layout mirror with device-mapper's mirror target.

A write that fails on a leg is held until the mirror gets a new table. That happens only after the
manager has removed the leg from the in-sync set, so a head never drops a leg on its own.
"""

from collections.abc import Collection, Mapping

import msgspec

from vastskyd.head.planning.actions import (
    DeviceAction,
    FailMirrorIo,
    FillMirror,
    FindMirror,
    RemoveMirror,
    SetUpMirror,
    StopQueueing,
    UnmapLeg,
)
from vastskyd.head.planning.layouts.array_legs import (
    legs_to_rebuild,
    legs_to_start,
    observe_segment,
    unused_legs,
)
from vastskyd.head.planning.layouts.contract import Draft, SegmentLayout
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedDevices,
    ObservedLeg,
    ObservedMirror,
    ObservedSegment,
    kernel_name,
)
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import MirrorName, array_uuid
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.model.state.reported_state import LegCondition, LegStatus
from vastskyd.ports.devicemapper import MirrorTable
from vastskyd.ports.md import MdArray, MemberState


class Mirror(SegmentLayout):
    def observe(
        self,
        volume: VolumeSpec,
        spec: SegmentSpec,
        observed: ObservedDevices,
        failures: Mapping[ExtentId, LegFailure],
    ) -> ObservedSegment:
        mirror = _mirror(volume.id, spec, observed)
        array = None if mirror is None else _as_array(mirror, observed)
        segment = observe_segment(volume, spec, array, observed, failures)
        if mirror is None:
            return segment
        statuses = dict(segment.statuses)
        for leg in spec.legs:
            found = observed.leg(leg.extent, volume.epoch)
            refuses = found is not None and _refuses(found, mirror, observed)
            statuses[leg.extent] = _with_reason(statuses[leg.extent], refuses=refuses)
        if array is not None and array.read_only and array.sync_done_bytes:
            # The resync that precedes the first write: its progress extends the attach timeout.
            statuses = {
                extent: msgspec.structs.replace(each, done_bytes=array.sync_done_bytes)
                for extent, each in statuses.items()
            }
        return msgspec.structs.replace(segment, statuses=statuses)

    def drop_legs(self, draft: Draft, segment: ObservedSegment) -> None:
        """Removes legs from the mirror once the manager has removed them from the in-sync set."""
        observed = draft.observed
        mirror = _mirror(draft.spec.id, segment.spec, observed)
        if mirror is None:
            return
        gone = [leg for leg in _legs(mirror, observed) if _is_dropped(segment, leg, mirror)]
        whole = _whole(mirror, observed)
        rest = [leg for leg in whole if leg not in gone]
        if rest == whole and _holds_writes(mirror):
            return  # until one of these legs has left as well
        if gone and rest and _answer(rest, observed):
            draft.actions += [StopQueueing(leg.name) for leg in gone if leg.queues_io]
            filled = [leg for leg in _filled(mirror, observed) if leg not in gone]
            draft.actions.append(SetUpMirror(mirror.name, _table(draft, segment, rest, filled)))

    def build(self, draft: Draft, segment: ObservedSegment) -> None:
        observed = draft.observed
        mirror = _mirror(draft.spec.id, segment.spec, observed)
        if mirror is None or segment.array is None:
            _start(draft, segment)
            return
        legs, whole = _legs(mirror, observed), _whole(mirror, observed)
        if mirror.status.failed or not _answer(legs, observed):
            return
        if any(_is_dropped(segment, leg, mirror) for leg in legs):
            return
        if segment.array.read_only:
            _finish_start(draft, segment, mirror)
        elif mirror.status.filled and not mirror.copying:
            draft.actions.append(SetUpMirror(mirror.name, _table(draft, segment, legs)))
        elif mirror.status.unfinished:
            table = _table(draft, segment, whole, _filled(mirror, observed))
            draft.actions.append(SetUpMirror(mirror.name, table))
        elif not mirror.status.filled and not any(leg.masked for leg in whole):  # see may_mask
            waiting = legs_to_rebuild(draft, segment, segment.array)
            # A leg whose failure still counts would be dropped again at once.
            for new in [leg for leg in waiting if leg.name.extent not in draft.failures][:1]:
                table = _table(draft, segment, whole, [new])
                draft.actions.append(FillMirror(mirror.name, table, new.name.extent))

    def device(self, segment: ObservedSegment, observed: ObservedDevices) -> str | None:
        """Returns None as long as the copies may differ, since reads come from one of them."""
        return None if segment.array is None or segment.array.read_only else segment.array.device

    def unused_legs(self, spec: VolumeSpec, observed: ObservedDevices) -> tuple[UnmapLeg, ...]:
        return unused_legs(spec, observed, observed.mirrors.keys())

    def tear_down(
        self, volume: VolumeId, observed: ObservedDevices, segment: int | None = None
    ) -> tuple[DeviceAction, ...]:
        return tuple(
            RemoveMirror(mirror.name)
            for mirror in _mirrors(volume, observed)
            if segment in (None, mirror.name.segment)
        )

    def fail_io(
        self, volume: VolumeId, observed: ObservedDevices, segment: int | None = None
    ) -> tuple[DeviceAction, ...]:
        return tuple(
            FailMirrorIo(mirror.name)
            for mirror in _mirrors(volume, observed)
            if mirror.legs and segment in (None, mirror.name.segment)
        )


# --- observed state -----------------------------------------------------------------------


def _mirrors(volume: VolumeId, observed: ObservedDevices) -> list[ObservedMirror]:
    return [mirror for (owner, _), mirror in sorted(observed.mirrors.items()) if owner == volume]


def _mirror(
    volume: VolumeId, spec: SegmentSpec, observed: ObservedDevices
) -> ObservedMirror | None:
    """Returns the segment's mirror, unless all of its I/O fails."""
    mirror = observed.mirrors.get((volume, spec.index))
    return mirror if mirror is not None and mirror.legs else None


def _legs(mirror: ObservedMirror, observed: ObservedDevices) -> list[ObservedLeg]:
    return [leg for leg in observed.legs.values() if kernel_name(leg.device) in mirror.legs]


def _whole(mirror: ObservedMirror, observed: ObservedDevices) -> list[ObservedLeg]:
    """Returns the legs, except the one that is being rebuilt."""
    legs = _legs(mirror, observed)
    return [leg for leg in legs if kernel_name(leg.device) != mirror.status.filled]


def _filled(mirror: ObservedMirror, observed: ObservedDevices) -> list[ObservedLeg]:
    legs = _legs(mirror, observed)
    return [leg for leg in legs if kernel_name(leg.device) == mirror.status.filled]


def _answer(legs: Collection[ObservedLeg], observed: ObservedDevices) -> bool:
    """Returns whether the mirror can be changed now. The change waits for I/O of these legs."""
    return all(observed.works(leg) for leg in legs)


def _holds_writes(mirror: ObservedMirror) -> bool:
    """Returns whether writes are held because one of several in-sync legs has failed them. A
    rebuilt leg is among the copies for a moment before it counts as in sync."""
    legs = mirror.status.legs
    return len(legs) > 1 and not (mirror.status.failed - {mirror.status.filled}).isdisjoint(legs)


def _as_array(mirror: ObservedMirror, observed: ObservedDevices) -> MdArray:
    """Describes the mirror as an MdArray. It counts as read-only until programs may use it."""
    status, whole = mirror.status, mirror.whole_legs

    def state(leg: str) -> MemberState:
        if leg in whole:
            return MemberState.IN_SYNC
        return MemberState.FAULTY if leg in status.failed else MemberState.RECOVERING

    copying = mirror.copying and not status.failed
    # A held write also puts a region out of sync, but only in a mirror that is in use.
    resyncs = copying or (
        mirror.copying and kernel_name(status.device) not in observed.stands_on(mirror.name.volume)
    )
    return MdArray(
        device=status.device,
        uuid=array_uuid(mirror.name.volume, mirror.name.segment),
        members={leg: state(leg) for leg in mirror.legs},
        running=True,
        raid_devices=len(mirror.legs),
        read_only=not status.device or (resyncs and not status.filled),
        sync_action="recover" if copying else "idle",
        sync_done_bytes=status.equal_bytes if copying else 0,
        sync_total_bytes=status.size_bytes if copying else 0,
    )


def _refuses(leg: ObservedLeg, mirror: ObservedMirror, observed: ObservedDevices) -> bool:
    """Returns whether the leg's disk returns errors.

    On a path failure, the leg queues I/O instead.
    """
    return kernel_name(leg.device) in mirror.status.failed and observed.works(leg)


def _with_reason(status: LegStatus, *, refuses: bool) -> LegStatus:
    """Marks the leg as broken if the mirror has seen errors from its disk."""
    if refuses and status.condition is LegCondition.OUT and not status.message:
        why = "its disk returns I/O errors"
        return msgspec.structs.replace(status, broken=True, message=why)
    return status


def _is_dropped(segment: ObservedSegment, leg: ObservedLeg, mirror: ObservedMirror) -> bool:
    """Returns whether the mirror has to continue without the leg.

    It holds writes after any leg's failure, including a failure of the leg being rebuilt or a read
    error during the rebuild.
    """
    extent = leg.name.extent
    if extent in segment.in_state(LegState.IN_SYNC, LegState.JOINING):
        return False
    status = segment.statuses.get(extent)
    return (
        status is None
        or status.condition is LegCondition.OUT
        or bool(status.message or mirror.status.failed)
    )


# --- setting up ---------------------------------------------------------------------------


def _start(draft: Draft, segment: ObservedSegment) -> None:
    """Plans the mirror of a volume that is being attached."""
    legs = legs_to_start(draft, segment, patient=True)  # a leg that returns needs a full resync
    if not legs:
        return
    name = MirrorName(draft.spec.id, segment.spec.index, draft.spec.epoch)
    table = _table(draft, segment, legs)
    if segment.spec.in_doubt:
        by_id = tuple(leg.device for leg in sorted(legs, key=lambda leg: leg.name.extent))
        found = msgspec.structs.replace(table, legs=by_id)
        draft.actions.append(FindMirror(name, found))
    else:
        draft.actions.append(SetUpMirror(name, table))


def _finish_start(draft: Draft, segment: ObservedSegment, mirror: ObservedMirror) -> None:
    """Enables writes once the manager has recorded the missing legs and the others are in sync."""
    table = _table(draft, segment, _whole(mirror, draft.observed))
    if mirror.status.device:
        why = "regions with interrupted writes are being resynced"
    elif table.writable:
        draft.actions.append(SetUpMirror(mirror.name, table))
        return
    else:
        why = "waiting for the manager to record that a leg is missing"
    draft.wait(f"segment {segment.spec.index}: {why}")


def _table(
    draft: Draft,
    segment: ObservedSegment,
    legs: Collection[ObservedLeg],
    filled: Collection[ObservedLeg] = (),
) -> MirrorTable:
    """Returns the mirror's table. The log is on the leg with the lowest id, where the next head
    finds it. Reads come from a disk of this host if there is one."""
    own = {leg.extent for leg in segment.spec.legs if leg.looped_back}
    own |= {leg.name.extent for leg in legs if draft.observed.is_local(leg)}
    local_first = sorted(legs, key=lambda leg: (leg.name.extent not in own, leg.name.extent))
    there = {leg.name.extent for leg in legs}
    return MirrorTable(
        legs=tuple(leg.device for leg in local_first),
        log=min(legs, key=lambda leg: leg.name.extent).device,
        size_bytes=guarded_length(segment.spec.length_bytes),
        filled="".join(leg.device for leg in filled),
        new=not segment.spec.initialised and not segment.spec.in_doubt,
        writable=there.issuperset(segment.in_state(*segment.assembled_states())),
    )
