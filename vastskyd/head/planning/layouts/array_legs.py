"""Provides the planning that is common to all layouts whose legs form an array."""

from collections.abc import Collection, Mapping
from functools import partial

import msgspec

from vastskyd.head.planning.actions import StopQueueing, UnmapLeg
from vastskyd.head.planning.layouts.contract import Draft
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedDevices,
    ObservedLeg,
    ObservedSegment,
    kernel_name,
    member_state,
    with_transport,
)
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import NO_CACHE
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.desired_state import LegSpec, SegmentSpec, VolumeSpec
from vastskyd.model.state.quorum import (
    has_all_writes,
    may_acknowledge,
    recovery_quorum,
    stale_leg_note,
)
from vastskyd.model.state.reported_state import LegCondition, LegStatus, VolumeCause
from vastskyd.ports.md import MdArray, MemberState


def observe_segment(
    volume: VolumeSpec,
    spec: SegmentSpec,
    array: MdArray | None,
    observed: ObservedDevices,
    failures: Mapping[ExtentId, LegFailure],
) -> ObservedSegment:
    """Returns the segment with the status of its legs. `array` is None unless it runs."""
    if array is None:
        absent = {
            leg.extent: LegStatus(extent=leg.extent, condition=LegCondition.ABSENT)
            for leg in spec.legs
        }
        return ObservedSegment(spec, None, absent, created=False)
    without_io = observed.members_without_io(array)
    statuses = {}
    for leg in spec.legs:
        found = observed.leg(leg.extent, volume.epoch)
        works = found is not None and observed.works(found)
        status = _status(
            leg.extent, found, array, without_io, failures.get(leg.extent), works=works
        )
        if found is not None and _is_write_back(leg, found, observed):
            status = msgspec.structs.replace(status, write_back=True)
        statuses[leg.extent] = with_transport(status, found, observed)
    return ObservedSegment(spec, array, statuses, created=True)


def _is_write_back(leg: LegSpec, found: ObservedLeg, observed: ObservedDevices) -> bool:
    if not leg.wants_write_back or observed.is_local(found):
        return observed.is_cached(found)
    return all(path.name.cache != NO_CACHE for path in observed.paths_of(found))


def _status(
    extent: ExtentId,
    leg: ObservedLeg | None,
    array: MdArray,
    members_without_io: frozenset[str],
    failure: LegFailure | None,
    *,
    works: bool,
) -> LegStatus:
    state = None if leg is None else member_state(array, leg)
    status = partial(
        LegStatus,
        extent=extent,
        broken=failure is not None and failure.broken,
        message="" if failure is None else failure.message,
        cache_lost=failure is not None and failure.cache_lost,
        source_unreadable=failure is not None and failure.source_unreadable,
    )
    # A member whose I/O fails is out, even if md has not seen an error yet and cannot be told.
    if (
        leg is None
        or state in (None, MemberState.FAULTY)
        or kernel_name(leg.device) in members_without_io
    ):
        return status(condition=LegCondition.OUT)
    if state is not MemberState.IN_SYNC:
        return status(
            condition=LegCondition.RECOVERING,
            done_bytes=array.sync_done_bytes,
            total_bytes=array.sync_total_bytes,
        )
    if failure is not None:
        return status(condition=LegCondition.HELD)
    return status(condition=LegCondition.ACTIVE, away=not works)


def may_leave(segment: ObservedSegment, extent: ExtentId, copies: int) -> bool:
    """Returns whether enough other legs are in sync and active to replace this one."""
    rest = [
        other
        for other, status in segment.statuses.items()
        if status.condition is LegCondition.ACTIVE and other != extent
    ]
    in_sync = segment.in_state(LegState.IN_SYNC)
    return sum(other in rest for other in in_sync) >= copies and may_acknowledge(
        in_sync, segment.in_state(LegState.JOINING), rest
    )


def release_leg(
    leg: ObservedLeg, observed: ObservedDevices, *, stale: bool = False
) -> StopQueueing:
    """Returns the action that fails a leg's held I/O. `stale`: no recovery can use the leg."""
    array = observed.array_with(leg)
    if array is None or array.level != 1 or array.read_only or observed.works(leg):
        return StopQueueing(leg.name)
    return StopQueueing(leg.name, array.device, leg.device, stale)


def release_failed_legs(draft: Draft, segment: ObservedSegment) -> None:
    """Fails the queued I/O of failed legs while the segment's array is not running. Nothing writes
    to such an array, and its start may hang on that I/O."""
    spec, observed = draft.spec, draft.observed
    for leg in segment.spec.legs:
        held, failure = observed.legs.get(leg.extent), draft.failures.get(leg.extent)
        if (
            failure is not None
            and held is not None
            and held.queues_io
            and (failure.broken or not observed.live_paths(leg.extent, spec.epoch))
        ):
            draft.actions.append(StopQueueing(held.name))


def legs_to_start(
    draft: Draft, segment: ObservedSegment, *, patient: bool = False, others: int = 0
) -> tuple[ObservedLeg, ...] | None:
    """Returns the legs from which to start the segment's array, or None while too few are connected
    or others may still arrive.

    With `patient`, it also waits for legs that cannot be connected yet, and without a limit for
    legs that are being set up, because even a brief absence of a leg is costly. `others` is the
    number of further legs that count towards a parity quorum, because md will check them.
    """
    observed = draft.observed
    release_failed_legs(draft, segment)
    committed = [leg for leg in segment.spec.legs if leg.state in segment.assembled_states()]
    expected = [
        leg
        for leg in committed
        if leg.endpoints or leg.local or leg.expected or (patient and not leg.condemned)
    ]
    there = tuple(
        seen
        for leg in expected
        if (seen := observed.legs.get(leg.extent)) is not None and observed.works(seen)
    )
    found = {seen.name.extent for seen in there}
    comes = any(leg.extent not in found and _is_near(draft, leg) for leg in committed)
    parity, in_doubt = segment.spec.parity, segment.spec.in_doubt
    need = recovery_quorum(len(committed), parity, in_doubt=in_doubt)
    if not (segment.spec.initialised or in_doubt or parity):
        need = 1
    late = [leg.node for leg in expected if leg.extent in draft.awaited and not leg.condemned]
    suspect = {leg.extent: leg.node for leg in committed if leg.suspect}
    cause = None
    if len(there) + others < need:
        why = f", {need} needed"
    elif late or (patient and comes):
        why = f"; waiting for {', '.join(late) or 'the others'}"
    elif segment.spec.initialised and not (
        parity or has_all_writes(len(committed), found, suspect)
    ):
        why, cause = f"; {stale_leg_note(suspect.values())}", VolumeCause.STALE_LEG
    else:
        return there
    draft.wait_for(
        segment.spec, f"{len(there)} of {len(committed)} in-sync legs are connected{why}", cause
    )
    return None


def _is_near(draft: Draft, leg: LegSpec) -> bool:
    """Returns whether the leg is local or connected, and has not failed."""
    connected = draft.observed.live_paths(leg.extent, draft.spec.epoch)
    return leg.extent not in draft.failures and (leg.local or bool(connected))


def is_complete(draft: Draft, segment: ObservedSegment) -> bool:
    """Returns whether the manager's records allow the first write to the assembled segment."""
    if not segment.spec.initialised:
        draft.wait_for(segment.spec, "its creation is being recorded")
        return False
    # Require all legs of the set, not a quorum: missing legs may hold other writes, and must leave
    # the set before the first new write.
    committed = segment.in_state(LegState.IN_SYNC, LegState.JOINING)
    there = [extent for extent in committed if extent in segment.active()]
    if len(there) < len(committed):
        draft.wait_for(
            segment.spec,
            f"waiting for the manager to record that it continues with {len(there)} of"
            f" {len(committed)} in-sync legs",
        )
        return False
    return True


def legs_to_rebuild(draft: Draft, segment: ObservedSegment, array: MdArray) -> list[ObservedLeg]:
    """Returns the legs outside the in-sync set that can be added to the array now.

    Adding a stale leg marks it as incomplete. Without a source, it may be the last usable one.
    """
    spec, observed = draft.spec, draft.observed
    statuses = segment.statuses.values()
    if not any(each.condition is LegCondition.ACTIVE and not each.away for each in statuses):
        return []
    return [
        seen
        for leg in segment.spec.legs
        if leg.state in (LegState.BEHIND, LegState.REBUILDING)
        and not leg.condemned
        and (leg.local or leg.endpoints)  # the manager has admitted its rebuild
        and not segment.statuses[leg.extent].message  # it would be dropped again at once
        and not array.read_only
        and (seen := observed.leg(leg.extent, spec.epoch)) is not None
        and seen.queues_io
        and observed.works(seen)
        and kernel_name(seen.device) not in array.members
    ]


def unused_legs(
    spec: VolumeSpec, observed: ObservedDevices, made: Collection[tuple[VolumeId, int]] = ()
) -> tuple[UnmapLeg, ...]:
    """Returns the actions that remove the devices of replaced or lost legs.

    `made` are the segments whose arrays exist and can continue without a leg.
    """
    used = observed.stands_on(spec.id)
    wanted = {leg.extent: leg for segment in spec.active_segments() for leg in segment.all_legs()}
    return tuple(
        UnmapLeg(leg.name)
        for leg in observed.legs.values()
        if leg.name.volume == spec.id
        and kernel_name(leg.device) not in used
        and (
            (asked := wanted.get(leg.name.extent)) is None
            or ((spec.id, leg.name.segment) in made and not _is_reachable(asked, leg, observed))
        )
    )


def _is_reachable(asked: LegSpec, leg: ObservedLeg, observed: ObservedDevices) -> bool:
    """Returns whether the leg has a live path. With write-back, a direct one does not count."""
    awaits_rebuild = asked.state in (LegState.BEHIND, LegState.REBUILDING)
    if awaits_rebuild and asked.looped_back and observed.is_local(leg):
        return False  # its rebuild needs the export, which waits until this device is removed
    paths = observed.live_paths(leg.name.extent, leg.name.epoch)
    return any(path.name.network >= 0 or not observed.is_cached(leg) for path in paths)
