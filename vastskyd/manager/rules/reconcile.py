"""Applies the manager's rules: they read records and node statuses, and change the records.

Every rule can run at any time and any number of times; one that has nothing to do changes nothing.
The changes of a pass are committed together before any node is sent its new desired state.
"""

from collections.abc import Callable, Collection

import msgspec

from vastskyd.manager.rules.attachment import fail_over
from vastskyd.manager.rules.attachment_states import follow_attachments, refuse_detaches
from vastskyd.manager.rules.backup_schedule import start_due_backups
from vastskyd.manager.rules.backup_snapshots import delete_backup_snapshots
from vastskyd.manager.rules.backup_tasks import follow_backup_tasks
from vastskyd.manager.rules.balance import balance, follow_classes
from vastskyd.manager.rules.caches import follow_caches, restart_after_cache_loss
from vastskyd.manager.rules.clones import follow_clones
from vastskyd.manager.rules.copy_changes import change_copies, described
from vastskyd.manager.rules.detached_repair import repair_detached
from vastskyd.manager.rules.disk_discovery import follow_candidates
from vastskyd.manager.rules.disk_retirement import follow_retirements
from vastskyd.manager.rules.disks import follow_disks, follow_extents, follow_moved_disks
from vastskyd.manager.rules.encryption import record_headers
from vastskyd.manager.rules.growth import grow_volumes
from vastskyd.manager.rules.hand_over import begin_hand_overs
from vastskyd.manager.rules.layout_changes import change_layouts, follow_layout_changes
from vastskyd.manager.rules.maintenance import follow_maintenance
from vastskyd.manager.rules.managers import finish_manager_changes
from vastskyd.manager.rules.migration import migrate_legs
from vastskyd.manager.rules.moves import follow_marks
from vastskyd.manager.rules.pools import follow_pools
from vastskyd.manager.rules.redundancy import follow_head, replace_lost_legs
from vastskyd.manager.rules.restores import finish_restores
from vastskyd.manager.rules.scrub import follow_scrubs, scrub_wait_left_s, start_due_scrubs
from vastskyd.manager.rules.services import record_file_systems
from vastskyd.manager.rules.shares import attach_new_service, follow_shares
from vastskyd.manager.rules.snapshot_schedule import make_due_snapshots
from vastskyd.manager.rules.stores import follow_stores
from vastskyd.manager.rules.transport_changes import change_transports
from vastskyd.manager.rules.unreadable_sources import suspend_failed_rebuilds
from vastskyd.manager.rules.uses import follow_shared_attach_jobs, follow_uses
from vastskyd.manager.rules.widening import widen_volumes
from vastskyd.manager.state.context import DEAD_S, SILENT_S, PlanningContext
from vastskyd.manager.state.first_reports import FIRST_CONTACT_S, awaited_hosts
from vastskyd.manager.state.new_segments import extent_bytes
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import ExtentState, FailureDomain, Severity, Volume, VolumeState
from vastskyd.model.units import format_size

_ROUNDS_MAX = 50
# How often conditions with a timer are checked.
_CONDITION_POLL_S = 1.0


class BrokenRuleError(Exception):
    """A rule raised an unexpected error. The changes of its pass must be discarded."""

    def __init__(self, rule: str, error: Exception) -> None:
        super().__init__(f"{rule}: {type(error).__name__}: {error}")
        self.rule = rule


def reconcile(context: PlanningContext, skipped: Collection[str] = ()) -> None:
    """Applies the rules, except those in `skipped`, until none changes anything more. Raises
    BrokenRuleError if a rule fails; the caller then starts again without it."""
    rules = [rule for rule in _RULES if rule.__name__ not in skipped]
    if awaited_hosts(context):
        rules = [rule for rule in rules if rule not in _RULES_AFTER_FIRST_REPORTS]
    # Only once, because a report may move a leg by a single state. The next change follows when the
    # head reports that it has received this one.
    for rule in _RULES_FOR_REPORTS:
        if rule.__name__ not in skipped:
            _apply(rule, context)
    for _ in range(_ROUNDS_MAX):
        before = (context.records.puts(), context.records.deletes())
        for rule in rules:
            _apply(rule, context)
        if (context.records.puts(), context.records.deletes()) == before:
            return


def _apply(rule: Callable[[PlanningContext], None], context: PlanningContext) -> None:
    try:
        rule(context)
    except Exception as error:
        raise BrokenRuleError(rule.__name__, error) from error


def next_timeout_s(context: PlanningContext) -> float:
    """Returns the time until the next timeout that a rule waits for, or infinity. It is calculated
    exactly as in the rules: a rounding difference would wake the manager too early or never."""
    policy = context.policy
    bounds_s = (policy.failover_delay_s, FIRST_CONTACT_S, DEAD_S, policy.rebuild_delay_s)
    away_s = [
        context.monotonic_s - node_status.since_s
        for node in context.records.nodes
        if not (node_status := context.node_status[node]).online
    ]
    left_s = [bound_s - since_s for since_s in away_s for bound_s in bounds_s]
    left_s += [
        policy.attach_timeout_s - (context.monotonic_s - since_s)
        for (job, _), since_s in context.job_timers.items()
        if job in context.records.jobs and context.records.jobs[job].state is JobState.RUNNING
    ]
    left_s += [scrub_wait_left_s(context, volume.scrub) for volume in context.volumes()]
    left_s += [
        SILENT_S - (context.monotonic_s - since_s) for since_s in context.unanswered.values()
    ]
    left_s += [
        node.maintenance.until_s - context.wall_s
        for node in context.records.nodes.values()
        if node.maintenance is not None
    ]
    if context.balancing.has_work:
        round_s = context.balancing.next_s - context.monotonic_s
        left_s.append(round_s if round_s > 0 else _CONDITION_POLL_S)
    if context.condition_timers:  # their rules check the timeouts
        left_s.append(_CONDITION_POLL_S)
    return min((each_s for each_s in left_s if each_s > 0), default=float("inf"))


def clear_returned_nodes(context: PlanningContext) -> None:
    """Clears the `lost` flag of nodes that are back online."""
    for node in list(context.records.nodes.values()):
        if node.lost and context.node_status[node.id].online:
            context.records.put(msgspec.structs.replace(node, lost=False))


def finish_creations(context: PlanningContext) -> None:
    """Makes a new volume available when all its extents are ready, and ends its job."""
    for volume in context.volumes():
        if volume.state is not VolumeState.CREATING:
            continue
        legs = (leg for segment in volume.active_segments() for leg in segment.legs)
        extents = [context.records.extents.get(leg.extent) for leg in legs]
        if all(extent and extent.state is ExtentState.READY for extent in extents):
            context.records.put(msgspec.structs.replace(volume, state=VolumeState.AVAILABLE))
            for job in context.running_jobs(JobKind.CREATE, subject=volume.id):
                context.end_job(job, f"volume {volume.name} created{_parity_note(context, volume)}")
            message = f"volume {volume.name} is created"
            context.event(Severity.INFO, "volume-created", volume.id, message)
            attach_new_service(context, context.records.volumes[volume.id])


def _parity_note(context: PlanningContext, volume: Volume) -> str:
    parity_legs = LAYOUTS[volume.layout].parity_legs
    if not parity_legs:
        return ""
    raw = format_size(extent_bytes(context, volume.active_segments()))
    what = "host" if context.failure_domain is FailureDomain.HOST else "disk"
    some = f"one {what}" if parity_legs == 1 else f"two {what}s"
    return f": {described(volume)}, {raw} on disks; {some} may fail"


# These start work that can wait, and whose result depends on which hosts are available.
_RULES_AFTER_FIRST_REPORTS: tuple[Callable[[PlanningContext], None], ...] = (
    make_due_snapshots,
    start_due_backups,
    widen_volumes,
    balance,
    start_due_scrubs,
)
_RULES_FOR_REPORTS: tuple[Callable[[PlanningContext], None], ...] = (
    follow_head,
    follow_layout_changes,
)
_RULES: tuple[Callable[[PlanningContext], None], ...] = (
    clear_returned_nodes,
    follow_disks,
    follow_moved_disks,
    follow_candidates,
    follow_extents,
    finish_creations,
    record_headers,
    grow_volumes,
    follow_clones,
    follow_pools,
    make_due_snapshots,
    start_due_backups,
    follow_backup_tasks,
    delete_backup_snapshots,
    finish_restores,
    follow_caches,
    restart_after_cache_loss,
    suspend_failed_rebuilds,
    fail_over,
    follow_maintenance,
    follow_attachments,
    follow_uses,
    begin_hand_overs,
    follow_shared_attach_jobs,
    refuse_detaches,
    record_file_systems,
    follow_shares,
    follow_stores,
    follow_marks,
    replace_lost_legs,
    migrate_legs,
    change_layouts,
    change_copies,
    widen_volumes,
    change_transports,
    follow_classes,
    balance,
    repair_detached,
    follow_retirements,
    follow_scrubs,
    start_due_scrubs,
    finish_manager_changes,
)
