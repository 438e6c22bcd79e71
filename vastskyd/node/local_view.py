"""Shows a host's own volumes and disks without asking the manager."""

import msgspec

from vastskyd.model.api.disk_view import candidate_view, disk_message, smart_view, with_zeroing
from vastskyd.model.api.views import DiskView, LocalVolume
from vastskyd.model.cluster.backups import RESTORE_PREFIX
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import volume_device
from vastskyd.model.disk_selection import kernel_path
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.desired_state import (
    DiskSpec,
    ExtentPresence,
    HeadDesiredState,
    LegSpec,
    StorageDesiredState,
    VolumeSpec,
)
from vastskyd.model.state.reported_state import (
    DiskCondition,
    DiskStatus,
    HeadReportedState,
    LegCondition,
    LegStatus,
    SegmentStatus,
    StorageReportedState,
    VolumeCondition,
    VolumeStatus,
)
from vastskyd.model.state.use_state import UseCondition, UseSpec, UseStatus

STALLED = "stalled"
DEGRADED = "degraded"
REBUILDING = "rebuilding"
_USE_STATES = {
    UseCondition.ATTACHING: "assembling",
    UseCondition.WAITING: STALLED,
    UseCondition.GONE: "detaching",
}


def local_volumes(
    document: HeadDesiredState, report: HeadReportedState, *, connected: bool
) -> tuple[LocalVolume, ...]:
    """Returns the volumes attached to this head, in the state that its kernel reports."""
    statuses = {status.id: status for status in report.volumes}
    found = {
        spec.id: _local(spec, statuses.get(spec.id), connected=connected)
        for spec in document.volumes
        if spec.exposed  # others are attached for a repair only
        and not spec.name.startswith(RESTORE_PREFIX)
    }
    uses = {(status.volume, status.number): status for status in report.uses}
    shared = (
        _local_use(spec, uses.get((spec.volume, spec.number)), found.get(spec.volume))
        for spec in document.uses
    )
    own = (found[spec.id] for spec in document.volumes if spec.id in found and not spec.shared)
    return tuple(sorted((*own, *shared), key=lambda volume: volume.name))


def _local_use(spec: UseSpec, status: UseStatus | None, on_head: LocalVolume | None) -> LocalVolume:
    """Describes this host's use. `on_head` is the volume's state if this host is its head."""
    condition = UseCondition.ATTACHING if status is None else status.condition
    state, message = _USE_STATES.get(condition, condition.value), status.message if status else ""
    if condition is UseCondition.ACTIVE and on_head is not None:
        return msgspec.structs.replace(on_head, shared=True)
    if condition is UseCondition.WAITING:
        message = f"its I/O waits for head {spec.head}" + (f": {message}" if message else "")
    device = volume_device(spec.name)
    return LocalVolume(
        id=spec.volume, name=spec.name, device=device, state=state, message=message, shared=True
    )


def _local(spec: VolumeSpec, status: VolumeStatus | None, *, connected: bool) -> LocalVolume:
    state, message = "assembling", ""
    if status is not None:
        state, message = status.condition.value, status.message
        if status.condition is VolumeCondition.ACTIVE:
            state, message = _health(spec, status, state, connected=connected)
    rebuilding = () if status is None else _rebuilding(status)
    return LocalVolume(
        id=spec.id,
        name=spec.name,
        device=volume_device(spec.name),
        state=state,
        message=message,
        rebuilt_bytes=sum(leg.done_bytes for leg in rebuilding),
        rebuild_bytes=sum(leg.total_bytes for leg in rebuilding),
    )


def _rebuilding(status: VolumeStatus) -> tuple[LegStatus, ...]:
    """Returns the legs that are being rebuilt or are about to be."""
    return tuple(
        leg
        for segment in status.segments
        for leg in segment.legs
        if leg.condition is LegCondition.RECOVERING and leg.total_bytes
    )


def _health(
    spec: VolumeSpec, status: VolumeStatus, state: str, *, connected: bool
) -> tuple[str, str]:
    legs = {leg.extent: leg for segment in spec.active_segments() for leg in segment.legs}
    needed = {each.index: each.parity.data_legs for each in spec.segments if each.parity}
    held: dict[str, str] = {}
    gone: dict[str, None] = {}
    destinations: dict[str, None] = {}
    can_continue = True
    for segment in status.segments:
        for leg in segment.legs:
            spec_of = legs.get(leg.extent)
            if leg.condition is LegCondition.HELD:
                held.setdefault(_where(spec_of), leg.message)
                can_continue &= _reachable_legs(segment, legs) >= needed.get(segment.index, 1)
            elif leg.condition is not LegCondition.ACTIVE:
                (destinations if _is_destination(spec_of, leg) else gone)[_where(spec_of)] = None
    if held:
        reasons = " and ".join(f"{where} ({why})" if why else where for where, why in held.items())
        if not can_continue:
            what = "enough up-to-date legs are" if needed else "an up-to-date copy is"
            then = f"they resume when {what} reachable again"
        elif connected:
            then = "the manager is deciding whether to continue without it"
        else:
            then = "continuing without it requires the manager, which is unreachable"
        return STALLED, f"writes wait for {reasons}; {then}"
    if gone or destinations:
        state = REBUILDING if _rebuilding(status) else DEGRADED
        parts = {"without": gone, "waits for the rebuild of": destinations}
        return state, "; ".join(f"{how} {', '.join(each)}" for how, each in parts.items() if each)
    return state, ""


def _is_destination(spec: LegSpec | None, status: LegStatus) -> bool:
    """Returns whether the leg lacks only its rebuild, as far as the head knows."""
    waits = spec and (spec.returned or spec.state is LegState.REBUILDING) and not spec.condemned
    return (bool(waits) or status.condition is LegCondition.RECOVERING) and not status.message


def _reachable_legs(segment: SegmentStatus, legs: dict[ExtentId, LegSpec]) -> int:
    """Returns how many reachable legs have all acknowledged writes."""
    return sum(
        leg.condition is LegCondition.ACTIVE
        and not leg.away
        and leg.extent in legs
        and legs[leg.extent].state is LegState.IN_SYNC
        for leg in segment.legs
    )


def _where(leg: LegSpec | None) -> str:
    return "a leg" if leg is None else f"the leg on {leg.node}"


def local_disks(
    node: NodeId, document: StorageDesiredState, report: StorageReportedState
) -> tuple[DiskView, ...]:
    """Returns the host's enrolled disks and its candidates, with the manager's last messages."""
    statuses = {status.id: status for status in report.disks}
    enrolled = [
        _local_disk(node, document, spec, statuses.get(spec.id))
        for spec in sorted(document.disks, key=lambda spec: spec.path)
    ]
    messages = {offer.path: offer.message for offer in document.candidates}
    offered = (
        candidate_view(node, each, messages.get(each.path, each.found))
        for each in report.candidates
    )
    return (*enrolled, *offered)


def _local_disk(
    node: NodeId, document: StorageDesiredState, spec: DiskSpec, status: DiskStatus | None
) -> DiskView:
    info = spec.info
    state = _local_state(spec, status)
    if status is None:
        status = DiskStatus(id=spec.id, path=spec.path, condition=DiskCondition.MISSING)
    extents = [each for each in document.extents if each.disk == spec.id]
    area_bytes = status.area_end_bytes - status.area_start_bytes
    if status.message:
        info = msgspec.structs.replace(info, reason=status.message)
    view = DiskView(
        id=spec.id,
        node=node,
        path=status.path or spec.path,
        serial=spec.serial,
        size_bytes=status.size_bytes,
        free_bytes=max(0, area_bytes - sum(each.length_bytes for each in extents)),
        state=state,
        message=disk_message(
            info,
            file=status.file,
            slow=status.slow_ms > 0,
            wiping=any(each.presence is ExtentPresence.ABSENT for each in extents),
        ),
        volumes=info.volumes,
        smart=None if status.smart is None else smart_view(status.smart, info),
        sector_bytes=status.sector_bytes,
        disk_class=spec.disk_class,
        flush_us=status.flush.latency_us,
        slow_flush=status.flush.slow,
        device=kernel_path((status.path, *status.aliases)),
    )
    return with_zeroing(view, status)


def _local_state(spec: DiskSpec, status: DiskStatus | None) -> str:
    """Returns the manager's state for a disk that is present, otherwise the state that the host
    sees."""
    if status is None:
        return "enrolling" if spec.enrol else "unknown"
    if status.condition is not DiskCondition.PRESENT:
        return status.condition.value
    known = spec.info.state
    return (DiskState.ONLINE if known is DiskState.MISSING else known).value
