"""Plans the next actions that bring a volume's devices to its desired state.

A batch holds the actions that can run without observing the devices again. The head runs it,
observes, and plans the next batch, until there is none.
"""

import dataclasses
from collections.abc import Mapping
from itertools import takewhile

import msgspec

from vastskyd.head.planning.actions import (
    Action,
    Connect,
    MakeWritable,
    MapThinVolume,
    MapVolume,
    MoveVolume,
    RenameVolume,
    StopQueueing,
    UnmapLeg,
)
from vastskyd.head.planning.encryption import MapCrypt, plan_unencrypted_device, plan_volume_crypt
from vastskyd.head.planning.layout_changes import (
    Target,
    device_of,
    find_target,
    plan_change,
    stop_released_arrays,
    unblock_released_arrays,
)
from vastskyd.head.planning.layouts.array_legs import is_complete
from vastskyd.head.planning.layouts.contract import Draft
from vastskyd.head.planning.layouts.parity import is_starting, open_journals
from vastskyd.head.planning.layouts.table import SEGMENT_LAYOUTS
from vastskyd.head.planning.leg_paths import (
    choose_path,
    connect,
    disconnect,
    has_other_mode,
    is_spare,
    needs_other_adapter,
    new_paths,
    use_path,
)
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedDevices,
    ObservedLeg,
    ObservedSegment,
    kernel_name,
)
from vastskyd.head.planning.pool_actions import TakeStep, ThinDeviceError, WriteCloneMetadata
from vastskyd.head.planning.pools import (
    first_bytes,
    plain_bytes,
    plan_pool,
    pool_table,
    report_of,
    volume_names,
)
from vastskyd.head.planning.teardown import plan_teardown
from vastskyd.model.cluster.keys import HEADER_BYTES
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import LegName, parse_volume_dm_name
from vastskyd.model.errors import DeviceError, VastskyError
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import LegSpec, VolumeSpec
from vastskyd.model.state.reported_state import (
    REFUSES_WRITES,
    LegCondition,
    VolumeCause,
    VolumeCondition,
    VolumeStatus,
)
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.md import MemberState
from vastskyd.ports.transport import LegPath


class Plan(msgspec.Struct, frozen=True):
    """A volume's next actions, and its status to report now: None if it has no devices left.
    `releases` are the first actions: they fail the queued I/O of legs that are being dropped."""

    actions: tuple[Action, ...]
    status: VolumeStatus | None
    releases: tuple[StopQueueing, ...] = ()

    def explained(self, error: VastskyError) -> "Plan":
        if self.status is not None and self.status.message:
            # The failed action may be the reason for the wait, or older than it.
            return self._with(message=f"{self.status.message}; last error: {error.message}")
        plan = self._with(message=error.message, error_code=error.code, hint=error.hint)
        if isinstance(error, ThinDeviceError):
            return plan.with_pool(failed_device=error.device, needed_bytes=error.needed_bytes)
        return plan

    def with_pool(self, **members: object) -> "Plan":
        pool = self.status and self.status.pool
        return self._with(pool=pool and msgspec.structs.replace(pool, **members))

    def without_steps(self) -> "Plan":
        """Returns the plan without the steps of the volume's pool, such as snapshots."""
        kept = (a for a in self.actions if not isinstance(a, TakeStep | WriteCloneMetadata))
        return msgspec.structs.replace(self, actions=tuple(kept))

    def detaching(self) -> "Plan":
        """Returns the plan with a status that says that the volume is being detached."""
        return self._with(condition=VolumeCondition.DETACHING)

    def assembling(self, message: str) -> "Plan":
        """Returns the plan with a status that says that the volume is not ready yet."""
        if self.status is None or self.status.condition is not VolumeCondition.ACTIVE:
            return self
        return self._with(condition=VolumeCondition.ASSEMBLING, message=message)

    def _with(self, **members: object) -> "Plan":
        status = self.status and msgspec.structs.replace(self.status, **members)
        return msgspec.structs.replace(self, status=status)


def plan_volume(
    spec: VolumeSpec,
    observed: ObservedDevices,
    failures: Mapping[ExtentId, LegFailure],
    users: tuple[str, ...],
    *,
    awaited: frozenset[ExtentId] = frozenset(),
) -> Plan:
    """Plans the next batch for a volume in this head's desired state.

    `failures` and `awaited` are as in Draft. `users` had the device open when a detach was last
    tried.
    """
    device = observed.volumes.get(spec.id)
    if observed.epochs(spec.id) - {spec.epoch} or (device and device.is_base != spec.shared):
        actions = plan_teardown(spec.id, observed, failures, force=True)
        message = "the devices of an older attachment are being removed"
        return Plan(actions, _status(spec, (), VolumeCondition.ASSEMBLING, message))
    layouts = [SEGMENT_LAYOUTS[spec.layout_of(segment)] for segment in spec.active_segments()]
    active = [
        layout.observe(spec, segment, observed, failures)
        for layout, segment in zip(layouts, spec.active_segments(), strict=True)
    ]
    segments, journals = active[: len(spec.segments)], active[len(spec.segments) :]
    by_index = {journal.spec.index: journal for journal in journals}
    draft = Draft(spec, observed, failures, awaited, journals=by_index)
    # Journals come first, since a command to a parity array waits for its journal.
    releases = _drop_legs(draft, (*journals, *segments))
    name = parse_volume_dm_name(device.dm_name) if device else ""
    if not spec.attached:
        plan = _plan_detach(draft, segments, users)
        named = plan.status and msgspec.structs.replace(plan.status, name=name)
        return Plan(plan.actions, named, releases)
    targets = _run_segments(draft, segments)
    unused = (
        leg for layout in dict.fromkeys(layouts) for leg in layout.unused_legs(spec, observed)
    )
    draft.actions += dict.fromkeys(unused)
    _drop_dead_paths(draft)
    if draft.only_connects() and spec.id not in observed.suspended_above:
        _expose(*_without_new_segments(draft, segments))
    there = (device is not None and device.usable) if spec.exposed else _runs(draft, segments)
    condition = VolumeCondition.ACTIVE if there else VolumeCondition.ASSEMBLING
    message = "" if there else draft.waits_for
    status = _status(spec, active, condition, message)
    if message and draft.cause:
        status = msgspec.structs.replace(status, cause=draft.cause.value)
    status = _with_failure(status, spec, segments)
    if spec.id in observed.volumes:
        size_bytes = observed.volumes[spec.id].size_bytes
        size_bytes += HEADER_BYTES if spec.crypt and size_bytes and not spec.shared else 0
        status = msgspec.structs.replace(status, size_bytes=size_bytes, name=name)
    if spec.pool is not None:
        status = msgspec.structs.replace(status, pool=report_of(draft))
    return Plan(tuple(draft.actions), _with_changes(status, targets, observed), releases)


def plan_leg_repairs(
    spec: VolumeSpec, observed: ObservedDevices, failures: Mapping[ExtentId, LegFailure]
) -> tuple[Action, ...]:
    """Returns only the actions that end the wait of a running volume's queued I/O."""
    if not spec.attached or spec.id not in observed.volumes:
        return ()
    plan = plan_volume(spec, observed, failures, ())
    connects = (a for a in plan.actions if isinstance(a, Connect) and a.extent in observed.legs)
    is_suspended = observed.volumes[spec.id].suspended  # by an interrupted snapshot
    resumes = (a for a in plan.actions if is_suspended and isinstance(a, MapThinVolume | MapCrypt))
    return (*plan.releases, *new_paths(plan.actions, observed, frozenset()), *connects, *resumes)


def _drop_legs(draft: Draft, segments: tuple[ObservedSegment, ...]) -> tuple[StopQueueing, ...]:
    """Plans the drops, and returns their releases. These come first, because commands to md are
    slow, and may wait for the I/O that another segment's leg has queued."""
    for segment in segments:
        SEGMENT_LAYOUTS[draft.spec.layout_of(segment.spec)].drop_legs(draft, segment)
    observed = draft.observed
    stops = (action for action in draft.actions if isinstance(action, StopQueueing))
    releases = tuple(stop for stop in stops if not observed.works(observed.legs[stop.name.extent]))
    draft.actions.sort(key=lambda action: action not in releases)
    return releases


def _plan_detach(draft: Draft, segments: list[ObservedSegment], users: tuple[str, ...]) -> Plan:
    spec, observed = draft.spec, draft.observed
    active = [*segments, *draft.journals.values()]
    targets: dict[int, Target] = {}
    pool = observed.pools.get(spec.id)
    if pool is not None and pool.made:
        # The pool commits its metadata on removal, so legs that hold writes still need handling.
        targets = _run_segments(draft, segments)
    for segment in active:
        # The volume's users may be waiting for a leg. So may the last writes of its metadata.
        _reach_legs(draft, segment, only_queueing=not users)
    awaits_commit = spec.id not in observed.volumes and any(map(_has_unrecorded_drop, active))
    if draft.only_connects() and not awaits_commit:
        teardown = plan_teardown(spec.id, observed, draft.failures, force=False)
        draft.actions += (*unblock_released_arrays(draft, teardown), *teardown)
    condition = VolumeCondition.IN_USE if users else VolumeCondition.DETACHING
    status = _status(spec, active, condition, users=users)
    return Plan(tuple(draft.actions), _with_changes(status, targets, observed))


def _has_unrecorded_drop(segment: ObservedSegment) -> bool:
    """Returns whether the manager can still remove a stale leg from the in-sync set."""
    in_sync, parity = segment.in_state(LegState.IN_SYNC), segment.spec.parity
    left = {leg for leg in in_sync if segment.statuses[leg].condition is not LegCondition.OUT}
    needed = parity.data_legs if parity else 1
    return needed <= len(left) < len(in_sync) and left.issubset(segment.working())


def _run_segments(draft: Draft, segments: list[ObservedSegment]) -> dict[int, Target]:
    """Plans how each segment gets its legs and its device, and how its layout changes. Returns the
    legs to which segments are copied, by segment index."""
    spec, targets = draft.spec, {}
    for journal in draft.journals.values():
        _reach_legs(draft, journal)
        SEGMENT_LAYOUTS[spec.layout_of(journal.spec)].build(draft, journal)
    if draft.only_connects():
        open_journals(draft)
    for segment in segments:
        _reach_legs(draft, segment)
        SEGMENT_LAYOUTS[spec.layout_of(segment.spec)].build(draft, segment)
        if (target := find_target(draft, segment.spec)) is not None:
            targets[segment.spec.index] = target
            _reach_legs(target.draft, target.segment)
        plan_change(draft, segment, target)
    stop_released_arrays(draft)
    return targets


def _with_failure(
    status: VolumeStatus, spec: VolumeSpec, segments: list[ObservedSegment]
) -> VolumeStatus:
    """Returns the status as failed if md has given up one of the volume's arrays."""
    broken = [
        f"segment {each.spec.index} returns I/O errors: its journal or too many legs have failed"
        if each.array.broken
        else f"segment {each.spec.index} {REFUSES_WRITES}"
        for each in segments
        if each.array is not None and (each.array.broken or each.array.refuses_writes)
    ]
    if not broken:
        return status
    refuses = any(s.array and s.array.refuses_writes and not s.array.broken for s in segments)
    return msgspec.structs.replace(
        status,
        condition=VolumeCondition.FAILED,
        message=broken[0],
        cause=VolumeCause.REFUSES_WRITES.value if refuses else "",
        error_code=DeviceError.code,
        hint=f"run `vastskyctl volume detach {spec.name}`, and attach it again",
    )


def _with_changes(
    status: VolumeStatus, targets: Mapping[int, Target], observed: ObservedDevices
) -> VolumeStatus:
    if not targets:
        return status
    segments = tuple(
        segment
        if (target := targets.get(segment.index)) is None
        else msgspec.structs.replace(
            segment, change=target.statuses(observed.copies.get((status.id, segment.index)))
        )
        for segment in status.segments
    )
    return msgspec.structs.replace(status, segments=segments)


def _status(
    spec: VolumeSpec,
    segments: tuple[ObservedSegment, ...] | list[ObservedSegment],
    condition: VolumeCondition,
    message: str = "",
    users: tuple[str, ...] = (),
) -> VolumeStatus:
    return VolumeStatus(
        id=spec.id,
        epoch=spec.epoch,
        condition=condition,
        segments=tuple(segment.status() for segment in segments),
        users=users,
        message=message,
        exposed=spec.exposed,
        lacks_log=condition is VolumeCondition.ACTIVE and any(map(_lacks_log, segments)),
    )


def _lacks_log(segment: ObservedSegment) -> bool:
    """A journal never gets one."""
    array = segment.array
    return array is not None and array.lacks_log and not is_journal(segment.spec.index)


def _runs(draft: Draft, segments: list[ObservedSegment]) -> bool:
    """Returns whether all segments are writable, so that md can resync them although the volume has
    no device.
    """
    return all(
        segment.spec.initialised
        and device_of(draft, segment) is not None
        and (segment.array is None or not segment.array.read_only)
        for segment in segments
    )


# --- connecting legs ----------------------------------------------------------------------


def _reach_legs(draft: Draft, segment: ObservedSegment, *, only_queueing: bool = False) -> None:
    """Plans a connection for each leg that needs one, and its multipath device. `only_queueing`
    limits that to legs that exist and are still waited for."""
    spec, observed = draft.spec, draft.observed
    for index, leg in enumerate(segment.spec.legs, start=segment.spec.index):
        if leg.condemned or not _is_useful(segment, leg):
            continue
        seen = observed.legs.get(leg.extent)
        if only_queueing and (seen is None or not seen.queues_io or leg.extent in draft.failures):
            continue
        failure = draft.failures.get(leg.extent)
        if seen is not None and failure is not None and failure.cache_lost:
            if not (seen.queues_io or observed.array(spec.id, segment.spec)):
                draft.actions.append(UnmapLeg(seen.name))  # no array has used it yet
            continue
        path = choose_path(spec, leg, observed)
        if path is None or (spec.attached and _switches_mode(leg, path, seen)):
            action = connect(spec, leg, observed, index)
            draft.actions += [] if action is None else [action]
            continue
        if seen is not None and _is_failed_member(segment, seen, observed):
            continue  # it stays without queueing until md has removed it
        broken = failure is not None and failure.broken
        if not broken and (
            seen is None
            or not seen.queues_io
            or seen.paths != (kernel_name(path.device),)
            or needs_other_adapter(leg, path, seen, observed)
        ):
            name = LegName(spec.id, segment.spec.index, leg.extent, spec.epoch)
            draft.actions.append(use_path(name, leg, path, observed))


def _switches_mode(leg: LegSpec, path: LegPath, seen: ObservedLeg | None) -> bool:
    if seen is None or not has_other_mode(leg, path):
        return False
    return seen.queues_io and not seen.failed and seen.paths == (kernel_name(path.device),)


def _is_failed_member(
    segment: ObservedSegment, seen: ObservedLeg, observed: ObservedDevices
) -> bool:
    array, device = segment.array, kernel_name(seen.device)
    if segment.spec.parity is not None and is_starting(observed.array_with(seen)):
        return not seen.queues_io  # it may have missed a part of the replay
    if array is None or device not in array.members:
        return False
    if device in array.bad_blocks and not (
        array.read_only or seen.queues_io or observed.works(seen)
    ):
        return True  # md would store the errors since its release as bad blocks
    faulty = array.members[device] is MemberState.FAULTY
    return faulty or device in observed.members_without_io(array)


def _is_useful(segment: ObservedSegment, leg: LegSpec) -> bool:
    """Returns whether the leg should be connected.

    A leg of the in-sync set that md does not use returns only after the manager has removed it from
    the set. A parity array may need any leg to start (AssembleParity).
    """
    if segment.array is None:
        return leg.state in segment.assembled_states() or segment.spec.parity is not None
    seen = segment.statuses[leg.extent]
    if leg.state in (LegState.IN_SYNC, LegState.JOINING):
        return seen.condition not in (LegCondition.OUT, LegCondition.ABSENT)
    return True


def _drop_dead_paths(draft: Draft) -> None:
    spec, observed = draft.spec, draft.observed
    extents = {leg.extent for segment in spec.active_segments() for leg in segment.all_legs()}
    for path in observed.unused_paths:
        if path.name.extent in extents and (
            not path.alive or path.name.epoch not in (spec.epoch, -1) or is_spare(path, observed)
        ):
            draft.actions.append(disconnect(path, observed))


# --- the volume's device ------------------------------------------------------------------


def _without_new_segments(
    draft: Draft, segments: list[ObservedSegment]
) -> tuple[Draft, list[ObservedSegment]]:
    """Returns a volume in use as it was before its growth, while a new segment waits for its legs.
    Renames and snapshots then do not wait as well."""
    spec, volume = draft.spec, draft.observed.base(draft.spec.id)
    old = list(takewhile(lambda each: each.created or each.spec.initialised, segments))
    if volume is None or not volume.usable or not 0 < len(old) < len(segments):
        return draft, segments
    pool = spec.pool if spec.pool is not None and spec.pool.mapped else None
    if segments[len(old)].spec.in_doubt or (pool is None and spec.id in draft.observed.pools):
        return draft, segments  # the segment, or an unrecorded pool, may be in use
    before = msgspec.structs.replace(
        spec, segments=spec.segments[: len(old)], size_bytes=volume.size_bytes, pool=pool
    )
    return dataclasses.replace(draft, spec=before), old


def _expose(draft: Draft, segments: list[ObservedSegment]) -> None:
    """Plans the volume's device, once all of its segments are writable."""
    spec = draft.spec
    devices: list[str] = []
    for segment in segments:
        device = device_of(draft, segment)
        if device is None:
            draft.wait(f"segment {segment.spec.index} is not assembled yet")
            return
        if not is_complete(draft, segment):
            return
        devices.append(device)
    draft.actions += [
        MakeWritable(segment.array.device)
        for segment in segments
        if segment.array is not None and segment.array.read_only
    ]
    draft.actions += plan_unencrypted_device(spec, draft.observed)
    if not draft.only_connects():
        return
    table = pool_table(spec, tuple(devices))
    is_plain = spec.pool is None
    is_used = spec.exposed or bool(draft.observed.snapshots.get(spec.id))
    is_used |= any(each.scrub for each in spec.segments)  # it compares only mapped blocks
    if spec.pool is not None and (is_used or spec.pool.clones or spec.pool.backup):
        is_plain = plan_pool(draft, spec.pool, table)
    if is_plain and spec.exposed:
        _map(draft, first_bytes(table.space, plain_bytes(spec)))


def _map(draft: Draft, parts: tuple[LinearTarget, ...]) -> None:
    """Plans the device of a volume that is mapped directly onto its segments."""
    spec, observed = draft.spec, draft.observed
    seen = observed.base(spec.id)
    name, dm_name = volume_names(spec, seen)
    if seen is None or not seen.usable:
        draft.actions.append(MapVolume(name, dm_name, parts))
    elif seen.dm_name != dm_name and not seen.broken_off:
        draft.actions.append(RenameVolume(seen.dm_name, dm_name))
    elif seen.below and (
        set(seen.below) != {kernel_name(part.device) for part in parts}
        or 0 < seen.size_bytes < sum(part.length_bytes for part in parts)
        or seen.lacks_gate
    ):
        draft.actions.append(MoveVolume(name, dm_name, parts))
        if spec.id in observed.volumes:  # the new legs may be the first that need flushes
            draft.actions += plan_volume_crypt(spec, observed, reload=True)
    else:
        draft.actions += plan_volume_crypt(spec, observed)
