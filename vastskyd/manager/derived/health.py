"""Determines the health of volumes and of the cluster, with an explanation for administrators."""

from enum import StrEnum

from vastskyd.manager.derived.fault_tolerance import needed_legs
from vastskyd.manager.rules.attachment import detached_repair
from vastskyd.manager.rules.attachment.move_state import failed_attempt, late_follower, move_of
from vastskyd.manager.rules.attachment.unreadable_sources import suspension_note
from vastskyd.manager.rules.hosts.disk_health import disk_warnings
from vastskyd.manager.rules.legs.bad_sectors import mirror_obstacle
from vastskyd.manager.rules.legs.hung_disks import blocking_legs, can_leave_head
from vastskyd.manager.rules.legs.redundancy import is_gone, is_lost, unstable_disks
from vastskyd.manager.rules.legs.scrub import undecided
from vastskyd.manager.state.absences import (
    absent_nodes,
    awaits_start,
    describe_absences,
    waiting_to_join,
    wiping_note,
)
from vastskyd.manager.state.clones import has_clones, is_pending, lost_snapshot_advice, source_of
from vastskyd.manager.state.context import PlanningContext, disk_name, segment_name
from vastskyd.manager.state.groups.heads import name_to_move
from vastskyd.manager.state.kept_legs import (
    discard_command,
    has_kept_legs,
    kept_extents,
    salvage_command,
)
from vastskyd.manager.state.leg_status import (
    active_legs,
    leg_statuses,
    reachable,
    required_segments,
    suspect_legs,
    volume_status,
)
from vastskyd.manager.state.lost_legs import (
    absent_hosts_note,
    assembly_message,
    has_device,
    lost_legs_hint,
    may_be_fenced,
    older_legs_advice,
    readmission_advice,
    reverted_disks_advice,
    stale_leg_advice,
    unseen_disks_advice,
)
from vastskyd.manager.state.pools import pool_report
from vastskyd.manager.state.services import mount_problem, pending_unit, service_report
from vastskyd.manager.state.space import sector_sizes
from vastskyd.manager.state.space.leg_placement import replacement_shortage
from vastskyd.manager.state.space.pool_growth import stall_note
from vastskyd.manager.state.uses import stalled_users
from vastskyd.manager.state.waits import Waiting, joined
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import Problem
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.pools import PoolCondition
from vastskyd.model.cluster.records import Attachment, AttachmentState, LegState, Segment, Volume
from vastskyd.model.cluster.smart import SmartHealth
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.quorum import has_all_writes, stale_leg_note
from vastskyd.model.state.reported_state import LegCondition, LegStatus, VolumeCondition
from vastskyd.model.times import format_duration


class Health(StrEnum):
    REDUNDANT = "redundant"
    REBUILDING = "rebuilding"
    DEGRADED = "degraded"
    STALLED = "stalled"  # writes wait
    UNAVAILABLE = "unavailable"
    UNKNOWN = "unknown"  # its head has not reported


UNREACHABLE = "unreachable"
CRITICAL = {Health.UNAVAILABLE, Health.STALLED, Health.UNKNOWN}
# A volume is "in use" after a detach that was refused for this reason.
_WORKING = (VolumeCondition.ACTIVE, VolumeCondition.IN_USE)
GOOD = (LegState.IN_SYNC, LegState.JOINING)
_MOVE_STEPS = {
    AttachmentState.FENCING: "its previous attachment is being fenced",
    AttachmentState.ATTACHING: "it is being assembled",
    AttachmentState.ATTACHED: "its services have not started",
    AttachmentState.DETACHING: "its previous head is detaching it",
}


def _may_use_all_legs(context: PlanningContext, volume: Volume) -> bool:
    """Hosts that a recovery has missed may still serve their exports to a running head."""
    on = volume.user_attachment()
    if on is None or not context.node_status[on.head].online:
        return False
    if may_be_fenced(context, volume) and volume_status(context, volume) is None:
        return True
    active = active_legs(leg_statuses(context, volume).values())
    return all(each.legs and active.issuperset(each.in_sync()) for each in volume.segments)


def volume_health(context: PlanningContext, volume: Volume) -> tuple[Health, str]:
    """Returns the volume's health, and a sentence about what is wrong or unfinished."""
    health, why = _volume_health(context, volume)
    advice = older_legs_advice(context, volume) if health in CRITICAL else ""
    return health, why if advice in why else f"{why}; {advice}"


def _volume_health(context: PlanningContext, volume: Volume) -> tuple[Health, str]:
    attachment = volume.user_attachment()
    advice = reverted_disks_advice(context, volume)
    if not advice and (advice := unseen_disks_advice(context, volume)):
        if _may_use_all_legs(context, volume):
            advice = ""
        elif has_device(context, volume) and may_be_fenced(context, volume):
            return Health.STALLED, advice
    if advice := advice or lost_snapshot_advice(context, volume):
        return Health.UNAVAILABLE, advice
    if attachment is not None and attachment.state is AttachmentState.UNFENCED:
        why = f"its last head {attachment.head} is not fenced and may still write to it"
        return Health.UNKNOWN, why
    if attachment is not None and _awaits_own_head(context, volume, attachment):
        return Health.UNKNOWN, f"its head {attachment.head} is unreachable"
    if attachment is not None and attachment.state is not AttachmentState.FENCING:
        head = context.node_status[attachment.head]
        if not head.online:
            return Health.UNKNOWN, f"its head {attachment.head} is unreachable"
        if head.report is not None and not head.fresh:
            # Its last report predates its outage.
            return (
                Health.UNKNOWN,
                f"its head {attachment.head} has not reported since it returned",
            )
        if refusal := _parity_refusal(context, volume, attachment):
            return Health.UNAVAILABLE, refusal
        status = volume_status(context, volume)
        if attachment.state is AttachmentState.ATTACHED:
            if status is None:
                return Health.UNKNOWN, f"its head {attachment.head} has not reported it yet"
            if status.condition is VolumeCondition.FAILED and status.hint:
                return Health.UNAVAILABLE, f"{status.message}; {status.hint}"
            if status.condition not in _WORKING:
                return Health.UNAVAILABLE, assembly_message(context, volume, status)
    elif attachment is None and has_clones(volume) and (why := _restart_obstacle(context, volume)):
        return Health.UNAVAILABLE, why
    statuses = _leg_statuses(context, volume)
    found = [
        _segment_health(context, volume, segment, statuses) for segment in required_segments(volume)
    ]
    found += (_own_disk_health(context, volume), _pool_health(context, volume))
    if stalled := stalled_users(context, volume):
        found.append((Health.STALLED, stalled))
    worst, why = max(found, key=lambda each: _rank(*each))
    if worst is Health.REDUNDANT and _may_be_behind(volume):
        worst = Health.UNKNOWN
        why = "its last head was fenced; the next attach will detect any stale legs"
    elif worst is Health.REDUNDANT:
        why = undecided(volume)
    elif worst is Health.REBUILDING and (source := source_of(context, volume)) is not None:
        action = (
            "waits for its snapshot of" if is_pending(context, volume) else "is being copied from"
        )
        why = f"it {action} volume {source.name}"
    elif worst is Health.DEGRADED and (advice := _blocked_attach(context, volume)):
        worst, why = Health.UNAVAILABLE, f"{why}; {advice}"
    if worst not in CRITICAL and (blocked := _blocked_io(context, volume)):
        worst, why = Health.STALLED, f"{blocked}; {why}" if why else blocked
    if worst not in CRITICAL and (move := _unfinished_move(context, volume)):
        worst, why = Health.UNAVAILABLE, f"{move}; {why}" if why else move
    repair = detached_repair.repair_note(context, volume)
    return worst, "; ".join(filter(None, (str(why), repair)))


def _awaits_own_head(context: PlanningContext, volume: Volume, on: Attachment) -> bool:
    """Returns whether the volume was stopped for a shutdown, from which its head is not back."""
    is_stopped = on.state is AttachmentState.FENCING and on.origin == on.head
    is_absent = not context.node_status[on.head].online
    return is_stopped and is_absent and not awaits_start(context, volume)


def _unfinished_move(context: PlanningContext, volume: Volume) -> str:
    """Returns the step that a failover, or an overdue planned move, has yet to complete."""
    on = volume.attachment
    if on is None or not (on.is_in_transit or on.move_target) or awaits_start(context, volume):
        return ""
    due_s = on.due_s or on.since_s + context.policy.attach_timeout_s
    if 0 < due_s - context.wall_s <= 2 * context.policy.attach_timeout_s:  # or a clock was wrong
        return ""
    move, status = move_of(volume), volume_status(context, volume)
    if move is None:
        return ""
    if on.state is AttachmentState.ATTACHED and (late := late_follower(context, volume)):
        is_error = failed_attempt(on) or mount_problem(context, late)  # see volume_errors.py
        return "" if is_error else f"it is not served on {on.head} yet: it waits for {late.name}"
    if on.state is AttachmentState.ATTACHED:
        report = service_report(context, volume)
        if volume.serving is None or (report and (report.ready or mount_problem(context, volume))):
            return ""
    step = _MOVE_STEPS[on.state]
    if unit := pending_unit(context, volume):
        step += f" (waiting for {unit})"
    elif on.state is not AttachmentState.ATTACHED and status and status.message:
        step += f" ({assembly_message(context, volume, status)})"
    return f"it is not served on {move.target} yet: {step}"


def _parity_refusal(context: PlanningContext, volume: Volume, on: Attachment) -> str:
    """Returns why the head refuses to start an array, with its hint. Only md's superblocks show a
    stale or failed journal, and no job reports it after a recovery or a reboot."""
    status = volume_status(context, volume) if volume.journals else None
    if status is None or status.condition is not VolumeCondition.ASSEMBLING or not status.hint:
        return ""
    is_refused = status.error_code == ConflictError.code and not lost_legs_hint(context, volume, on)
    return f"{status.message}; {status.hint}" if is_refused else ""


def _blocked_attach(context: PlanningContext, volume: Volume) -> str:
    """Returns the next step if an attach or a failover waits for a recovery quorum."""
    on = volume.user_attachment()
    if on is None or on.state not in (AttachmentState.FENCING, AttachmentState.ATTACHING):
        return ""
    return lost_legs_hint(context, volume, on)


def _restart_obstacle(context: PlanningContext, volume: Volume) -> str:
    """Returns why the head of a clone source cannot assemble it again after a reboot."""
    on, status = volume.attachment, volume_status(context, volume)
    if on is None or on.state is not AttachmentState.ATTACHED or status is None:
        return ""
    has_begun = any(segment.created for segment in status.segments)
    return "" if has_begun else assembly_message(context, volume, status)


def _own_disk_health(context: PlanningContext, volume: Volume) -> tuple[Health, str]:
    for disk in blocking_legs(context, volume).values() if volume.user_attachment() else ():
        why = f"I/O waits for {disk_name(disk)}, which hangs"
        if can_leave_head(context, volume):
            name = name_to_move(context.records, volume)
            why += f"; unplug it, or run `vastskyctl volume failover {name} HEAD`"
        return Health.STALLED, why
    return Health.REDUNDANT, ""


def _blocked_io(context: PlanningContext, volume: Volume) -> str:
    """Describes I/O that waits although no leg is known to be the cause."""
    on, status = volume.user_attachment(), volume_status(context, volume)
    if on is None or status is None or not status.io_blocked:
        return ""
    why = f"its I/O on {on.head} makes no progress; check `journalctl -k` there"
    if can_leave_head(context, volume):
        why += f", or run `vastskyctl volume failover {name_to_move(context.records, volume)} HEAD`"
    return why


def _pool_health(context: PlanningContext, volume: Volume) -> tuple[Health, str]:
    report = pool_report(context, volume)
    if report is not None and report.condition is PoolCondition.FULL:
        return Health.STALLED, stall_note(context, volume, report)
    if report is not None and report.condition is PoolCondition.DAMAGED:
        why = "its thin metadata could not be written: detach it and attach it again"
        return Health.UNAVAILABLE, why
    return Health.REDUNDANT, ""


def _may_be_behind(volume: Volume) -> bool:
    """Returns whether the fenced head may have left legs behind, and no head has checked since."""
    written = any(segment.initialised for segment in volume.segments)
    return volume.user_attachment() is None and volume.unclean and written and volume.copies > 1


def _leg_statuses(context: PlanningContext, volume: Volume) -> dict[ExtentId, LegStatus]:
    """Returns the head's report of the legs, unless it only repaired them and is offline."""
    on = volume.attachment
    if on is not None and on.mending and not context.node_status[on.head].online:
        return {}
    return leg_statuses(context, volume)


_ORDER = [Health.REDUNDANT, Health.REBUILDING, Health.DEGRADED, Health.STALLED, Health.UNAVAILABLE]


def _rank(health: Health, why: str) -> tuple[int, bool]:
    """A segment that only waits for its turn must not hide one that needs the administrator."""
    return _ORDER.index(health), not isinstance(why, Waiting)


def _segment_health(
    context: PlanningContext, volume: Volume, segment: Segment, statuses: dict[ExtentId, LegStatus]
) -> tuple[Health, str]:
    of_segment = [leg.extent for leg in segment.legs]
    own = {extent: statuses[extent] for extent in of_segment if extent in statuses}
    waiting = [e for e, f in own.items() if f.condition is LegCondition.HELD]
    where = segment_name(volume, segment)
    if waiting:
        rejoin = readmission_advice(context, volume)
        advice = f"; {rejoin}" if rejoin else _salvage_advice(context, volume, segment)
        return Health.STALLED, f"{where}: writes wait for {_names(context, waiting)}{advice}"
    if segment.parity is not None:
        # These legs are given up late, because a rebuild copies all of them.
        away = [e for e, f in own.items() if f.away]
        if gone := [extent for extent in away if not reachable(context, extent)]:
            why = f"I/O waits until {_names(context, gone)} returns or times out"
            return Health.DEGRADED, f"{where}: {why}"
    good = _good_legs(context, segment, statuses)
    missing = [extent for extent in of_segment if extent not in good]
    if not good:
        hosts = absent_hosts_note(context, [segment])
        return Health.UNAVAILABLE, f"{where}: no in-sync leg is reachable{hosts}"
    if len(good) < (needed := needed_legs(segment)):
        without = f"; {_describe_missing(context, segment, missing, own)}" if missing else ""
        has = f"{len(good)} of {volume.copies_of(segment)} legs, and it needs {needed}"
        return Health.UNAVAILABLE, f"{where}: {has}{without}"
    if advice := _only_suspect_legs(context, volume, segment):
        return Health.UNAVAILABLE, f"{where}: {advice}"
    if not missing or len(good) >= volume.copies_of(segment):  # a migration adds one
        failed = [extent for extent in good if _disk_failed(context, extent)]
        if failed:
            is_last = len(good) - len(failed) < needed
            last = ": back up whatever is still readable" if is_last else ""
            what = "leg" if segment.parity else "copy"
            message = f"a {what} is on {_names(context, failed)}, which has failed{last}"
            return Health.DEGRADED, f"{where}: {message}"
        if len(good) < volume.copies_of(segment):
            return _lacking_legs(context, volume, segment)
        return _complete_health(context, volume, segment)
    if segment.unreadable:
        return Health.DEGRADED, suspension_note(context, volume, segment)
    filling = [
        e for e in missing if e in statuses and statuses[e].condition is LegCondition.RECOVERING
    ]
    if filling:
        return Health.REBUILDING, f"{where}: rebuilding on {_names(context, filling)}"
    lost = lacks_rebuild_space(context, volume, segment)
    spare = f"; {_rebuild_obstacle(context, volume, segment)}" if lost else ""
    if obstacle := mirror_obstacle(context, volume, segment):
        spare += f"; {obstacle}"
    lack = _describe_missing(context, segment, missing, own)
    why = joined(f"{where}: {len(good)} of {len(of_segment)} legs; ", lack)
    return Health.DEGRADED, f"{why}{spare}" if spare else why


def _describe_missing(
    context: PlanningContext,
    segment: Segment,
    missing: list[ExtentId],
    statuses: dict[ExtentId, LegStatus],
) -> str:
    """Separates faulty disks from the healthy destinations of rebuilds. An administrator who
    unplugs one of those may remove the last copy of another segment."""
    queued = [
        extent
        for extent in segment.in_state(LegState.BEHIND, LegState.REBUILDING)
        if reachable(context, extent)
        and not is_gone(context, extent)
        and context.records.extents[extent].disk not in context.records.indexes.hung
        and not (extent in statuses and statuses[extent].message)
    ]
    waits = f"waits for its rebuild on {_names(context, queued)}" if queued else ""
    if faulty := [extent for extent in missing if extent not in queued]:
        return f"without {_names(context, faulty)}" + (waits and f"; {waits}")
    return Waiting(waits)


def _salvage_advice(context: PlanningContext, volume: Volume, segment: Segment) -> str:
    sources = segment.in_sync()
    is_kept = any(
        each.segment == segment.index for each in kept_extents(context.records, volume.id)
    )
    if is_kept and not segment.parity and len(sources) == 1 and reachable(context, sources[0]):
        return f"; if that disk has a bad sector, try {salvage_command(volume.name)}"
    return ""


def _rebuild_obstacle(context: PlanningContext, volume: Volume, segment: Segment) -> str:
    lost = [leg for leg in segment.legs if is_lost(context, volume, segment, leg)]
    lost = lost or [leg for leg in segment.legs if not reachable(context, leg.extent)]
    kept = (leg for leg in segment.legs if leg not in lost)
    if shortage := replacement_shortage(context, volume, kept):
        return f"{shortage} for a rebuild"
    if unstable := unstable_disks(context, volume, segment):
        name = disk_name(context.records.disks[min(unstable)])
        return f"new legs keep failing on {name}, which may be full; it is tried once a minute"
    other = "disk of another node" if context.failure_domain is FailureDomain.HOST else "other disk"
    note = sector_sizes.sector_size_note(context, volume) + wiping_note(context)
    if has_kept_legs(context, volume.id) and not volume.lost_ranges:
        note += f"; enrol a disk, or wipe its kept legs with {discard_command(volume.name)}"
    return f"no {other} has space for a rebuild{note}"


def _complete_health(
    context: PlanningContext, volume: Volume, segment: Segment
) -> tuple[Health, str]:
    """Returns the health of a complete segment. A joining leg is not in any quorum yet."""
    joining = list(segment.in_state(LegState.JOINING))
    if not joining or len(segment.in_sync()) >= volume.copies_of(segment):
        return Health.REDUNDANT, ""
    if cause := waiting_to_join(context, segment):
        why = f"the leg on {_names(context, joining)} does not count yet: {cause}"
        return Health.DEGRADED, f"{segment_name(volume, segment)}: {why}"
    why = f"recording the rebuilt leg on {_names(context, joining)}"
    return Health.REBUILDING, f"{segment_name(volume, segment)}: {why}"


def _good_legs(
    context: PlanningContext, segment: Segment, statuses: dict[ExtentId, LegStatus]
) -> list[ExtentId]:
    """Returns the complete legs that the head uses or could use. A leg that md has dropped is lost,
    even before the manager has recorded it."""

    def is_usable(extent: ExtentId) -> bool:
        status = statuses.get(extent)
        if not statuses or (status and (status.away or status.condition is LegCondition.ABSENT)):
            return reachable(context, extent)
        return status is None or status.condition is not LegCondition.OUT

    return [leg.extent for leg in segment.legs if leg.state in GOOD and is_usable(leg.extent)]


def _only_suspect_legs(context: PlanningContext, volume: Volume, segment: Segment) -> str:
    """Explains why the reachable legs cannot start the segment; empty if they can."""
    on, in_sync = volume.attachment, segment.in_sync()
    suspect = suspect_legs(context, volume, segment) if segment.initialised else {}
    if on is not None and on.forced:
        return ""
    present = [extent for extent in in_sync if reachable(context, extent)]
    if segment.parity or suspect.keys().isdisjoint(present):
        return ""
    if has_all_writes(len(in_sync), present, suspect):
        return ""
    return stale_leg_advice(context, volume, stale_leg_note(suspect.values()))


def _lacking_legs(context: PlanningContext, volume: Volume, segment: Segment) -> tuple[Health, str]:
    """Returns the health of a segment that has fewer legs than it should."""
    count = f"{len(segment.legs)} of {volume.copies_of(segment)}"
    has = f"{segment_name(volume, segment)}: {count} {'legs' if segment.parity else 'copies'}"
    if segment.layout is None and (absent := absent_nodes(context)):
        return Health.DEGRADED, f"{has} while {describe_absences(context, absent)}"
    if segment.layout is None and (lack := replacement_shortage(context, volume, segment.legs)):
        fewer = f"`vastskyctl volume set {volume.name} --copies {len(segment.legs)}`"
        return Health.DEGRADED, f"{has}; {lack}: enrol a disk, or run {fewer}"
    return Health.REBUILDING, has


def lacks_rebuild_space(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    """Returns whether a leg has to be replaced and no disk has space for it."""
    lost = any(is_lost(context, volume, segment, leg) for leg in segment.legs)
    return lost or detached_repair.lacks_space(context, volume, segment)


def _disk_failed(context: PlanningContext, extent: ExtentId) -> bool:
    disk = context.records.disk_of(extent)
    return disk is not None and disk.state is DiskState.FAILED


def _names(context: PlanningContext, extents: list[ExtentId]) -> str:
    disks = [context.records.disk_of(extent) for extent in extents]
    return ", ".join("a lost disk" if disk is None else disk_name(disk) for disk in disks)


Healths = dict[VolumeId, tuple[Health, str]]


def healths(context: PlanningContext) -> Healths:
    """Returns the health of each volume that may have a problem. All others are redundant."""
    volumes = sorted(context.volumes_to_show(), key=lambda volume: (volume.created_s, volume.name))
    return {volume.id: volume_health(context, volume) for volume in volumes}


def disk_state(context: PlanningContext, disk: Disk) -> str:
    is_unreachable = disk.state in SERVING and not context.node_status[disk.node].online
    return UNREACHABLE if is_unreachable else disk.state.value


def smart_warnings(context: PlanningContext, disk: Disk) -> list[str]:
    """Returns the SMART warnings of the disk, as sentences."""
    messages = [warning.message for warning in disk_warnings(context, disk)]
    if disk.smart_ignored and disk.smart and disk.smart.last.health is SmartHealth.FAILING:
        messages.append(f"it is used although SMART predicts a failure: {disk.smart.last.reason}")
    return messages


def cluster_health(healths: Healths, problems: list[Problem]) -> str:
    if {health for health, _ in healths.values()} & CRITICAL:
        return "critical"
    if any(each.kind == ProblemKind.SPLIT_BRAIN for each in problems):
        return "critical"
    return "degraded" if problems else "ok"


def unreached_notes(context: PlanningContext) -> tuple[str, ...]:
    """Returns a sentence for each node that is unreachable on one of its networks."""
    nodes = context.records.nodes
    return tuple(
        f"node {node} has been unreachable at {nodes[node].addresses[network]} for"
        f" {format_duration(context.monotonic_s - since_s)}: traffic uses its other networks"
        for (node, network), since_s in sorted(context.networks_down.items())
        if node in nodes and network < len(nodes[node].addresses)
    )


def network_notes(context: PlanningContext) -> tuple[str, ...]:
    """Returns a sentence for each node with fewer data networks than the manager."""
    wanted = len(context.records.nodes[context.records.the_cluster().manager].addresses)
    return tuple(
        f"node {node.id} has an address in {len(node.addresses)} of {wanted} data networks"
        f" ({', '.join(node.addresses)}): it has fewer redundant paths; to add the others, run"
        " `vastskyctl join TOKEN` there with --address for each network"
        for node in sorted(context.records.nodes.values(), key=lambda node: node.id)
        if len(node.addresses) < wanted and not node.unseen
    )
