"""Chooses the volumes that each reconcile pass examines.

In a failover, a boot or a mass detach, each of many volumes causes several passes. If each pass
examined all unfinished volumes, the work would grow quadratically. A volume that can only wait for
its hosts' reports is therefore parked. It is examined again when

- its records, its jobs or a report about it change;
- anything else about a host or a disk changes, or a deadline passes;
- a timer that a rule has checked for it expires;
- its head has caught up with its desired state, unless the rules have seen that already;
- a regular sweep is due, in case it depends on the time in another way.
"""

import math
from collections import defaultdict

from msgspec.structs import replace

from vastskyd.manager.rules.attachment.states import other_legs_until_s
from vastskyd.manager.rules.legs.redundancy import is_lost
from vastskyd.manager.rules.reconcile import next_deadline_s
from vastskyd.manager.rules.rest import RestJudge
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import awaited_hosts
from vastskyd.manager.state.groups.members import members_of
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.node_status import NodeStatus
from vastskyd.manager.state.pools import is_settled
from vastskyd.model.ages import reversions
from vastskyd.model.changes import by_id, changed_keys
from vastskyd.model.cluster.disks import Disk, DiskState, ExtentState
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import AttachmentState, Leg, LegState, Segment, Volume
from vastskyd.model.ids import JobId, NodeId, VolumeId

# The interval between sweeps grows with the number of parked volumes, so that its share of the CPU
# does not.
SWEEP_MIN_S, SWEEP_PER_VOLUME_S, SWEEP_MAX_S = 1.0, 0.1, 10.0
_ROUNDING_S = 0.001
_OWN_JOBS = (JobKind.ATTACH, JobKind.DETACH)


class _Expiries:
    """The first timer of each parked volume. Its expiry unparks only that volume, because a sweep
    for each of many timers would be quadratic again. `first_s` may be too early."""

    def __init__(self) -> None:
        self._times_s: dict[VolumeId, float] = {}
        self.first_s = math.inf

    def set(self, volume: VolumeId, expiry_s: float) -> None:
        self._times_s[volume] = expiry_s
        self.first_s = min(self.first_s, expiry_s)

    def take(self, now_s: float) -> list[VolumeId]:
        """Removes and returns the volumes whose timers have expired."""
        if self.first_s > (until_s := now_s + _ROUNDING_S):
            return []
        expired = [volume for volume, time_s in self._times_s.items() if time_s <= until_s]
        for volume in expired:
            del self._times_s[volume]
        self.first_s = min(self._times_s.values(), default=math.inf)
        return expired


class PassScope:
    """Keeps what the last pass has seen. `swept_s` is the last time at which none was parked."""

    def __init__(self) -> None:
        self._jobs: dict[JobId, Job] = {}
        self._statuses: dict[NodeId, NodeStatus] = {}
        self._awaited: list[NodeId] = []
        self._behind: defaultdict[NodeId, set[VolumeId]] = defaultdict(set)
        self._examined: dict[VolumeId, Volume] = {}
        self._deadline_s = math.inf
        self._expiries = _Expiries()
        self._has_skipped = False
        self.swept_s = -math.inf

    def begin(self, context: PlanningContext) -> None:
        pending, running = context.pending, _running_jobs(context)
        if pending.parked and self._is_sweep_due(context):
            pending.unpark_all()
        pending.unpark(self._follow_jobs(running))
        pending.unpark(self._expiries.take(context.monotonic_s))
        for head in [each for each in self._behind if context.node_status[each].current]:
            pending.unpark(self._behind.pop(head))
        # A repeated attach changes no volume, and may wait only for its head's first report.
        if not pending.waiting:
            attached = [VolumeId(j.subject) for j in running.values() if j.kind is JobKind.ATTACH]
            pending.add([each for each in attached if each not in pending.parked])
        in_work = {VolumeId(job.subject) for job in running.values()}
        in_work |= {volume for volume, _ in context.condition_timers}
        pending.begin_pass(context.records, RestJudge(context).rest_of, in_work)
        self._examined = by_id(context.volumes())
        self._has_skipped = bool(pending.parked)
        if not self._has_skipped:
            self.swept_s, self._deadline_s = context.monotonic_s, math.inf

    def end(self, context: PlanningContext) -> None:
        """Follows the commit of the pass."""
        judge, running = RestJudge(context), _running_jobs(context)
        restless = context.pending.settle(context.records, judge.rest_of)
        for each in filter(context.pending.parked.__contains__, self._follow_jobs(running)):
            context.pending.postpone(each)
        if restless and not context.to_ping:  # an answer is no news about a volume
            busy = {job.subject for job in running.values() if job.kind not in _OWN_JOBS}
            for volume in restless:
                if volume.id not in busy and volume.id in self._examined:
                    self._park(context, judge, volume)
        self._examined = {}
        if context.pending.parked:
            self._statuses, self._awaited = dict(context.node_status), awaited_hosts(context)
            deadline_s = context.monotonic_s + next_deadline_s(context)
            self._deadline_s = min(self._deadline_s, deadline_s)
        else:
            self._statuses, self._behind, self._expiries = {}, defaultdict(set), _Expiries()

    def sweep_left_s(self, context: PlanningContext) -> float:
        """Returns the time until parked volumes must be examined."""
        sweep_s = self._sweep_s(context) if self._has_skipped else math.inf
        return min(sweep_s, self._expiries.first_s) - context.monotonic_s

    def _sweep_s(self, context: PlanningContext) -> float:
        interval_s = SWEEP_PER_VOLUME_S * len(context.pending.parked)
        regular_s = self.swept_s + min(SWEEP_MAX_S, max(SWEEP_MIN_S, interval_s))
        return min(regular_s, self._deadline_s)

    def _is_sweep_due(self, context: PlanningContext) -> bool:
        before, now = self._statuses, context.node_status
        return (
            context.monotonic_s >= self._sweep_s(context) - _ROUNDING_S
            or any(_of_host(before.get(n)) != _of_host(now[n]) for n in changed_keys(before, now))
            or awaited_hosts(context) != self._awaited
        )

    def _follow_jobs(self, running: dict[JobId, Job]) -> list[VolumeId]:
        """Returns the subjects of the jobs that have begun, changed or ended meanwhile."""
        before, self._jobs = self._jobs, running
        known = before | running
        return [VolumeId(known[job].subject) for job in changed_keys(before, running)]

    def _park(self, context: PlanningContext, judge: RestJudge, volume: Volume) -> None:
        on = volume.attachment
        if on is None or not _only_waits(context, volume) or judge.has_work(volume):
            return
        if (until_s := other_legs_until_s(context, volume, on)) <= context.monotonic_s:
            return
        self._expiries.set(volume.id, min(until_s, context.expiries_s.get(volume.id, math.inf)))
        context.pending.park(volume.id)
        if volume is not self._examined[volume.id] or not context.node_status[on.head].current:
            self._behind[on.head].add(volume.id)


def _running_jobs(context: PlanningContext) -> dict[JobId, Job]:
    running = JobState.RUNNING
    return {job.id: job for job in context.records.jobs.values() if job.state is running}


def _of_host(status: NodeStatus | None) -> object:
    """Returns the status without what concerns single volumes."""
    if status is None:
        return None
    report = status.report and replace(status.report, revision=0)
    # A disk's generation grows with each fenced extent.
    disks = {k: replace(d, generation=reversions(d.generation)) for k, d in status.disks.items()}
    own = replace(status, disks=disks, extents={}, volumes={}, uses={}, without_log=())
    return replace(own, report=report, sent_revision=0), status.fresh


def _only_waits(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume's attachment and legs depend on no other volume, as through a copy
    budget or free space, and no other volume depends on them."""
    on = volume.attachment
    if on is None or on.mending or on.forced or on.history.attempts or volume.shared:
        return False
    if on.state is AttachmentState.UNFENCED or (volume.serving and volume.serving.store):
        return False
    if len(members_of(context.records, volume)) > 1:
        return False
    if on.history.companions and (on.move_target or not on.is_in_transit):
        return False
    if not ((head := context.node_status[on.head]).online and head.fresh):
        return False
    if (pool := volume.pool) is not None:
        status = volume_status(context, volume)
        report = status and status.pool
        if pool.steps or pool.pending or (report and not is_settled(volume, pool, report)):
            return False
    sizes = set()
    for segment in volume.active_segments():
        disks = _stable_disks(context, volume, segment)
        if len({disk.node for disk in disks}) != volume.copies_of(segment):
            return False
        sizes |= {disk.sector_bytes for disk in disks if disk.sector_bytes}
    return len(sizes) <= 1


def _stable_disks(context: PlanningContext, volume: Volume, segment: Segment) -> list[Disk]:
    """Returns the disks of the segment's legs, or none if any leg may be copied or replaced."""
    if segment.change or (segment.layout and not is_journal(segment.index)) or segment.unreadable:
        return []
    if segment.in_doubt or segment.undecided_bytes:
        return []
    disks = [_stable_disk(context, volume, segment, leg) for leg in segment.legs]
    found = list(filter(None, disks))
    return found if len(found) == len(disks) == volume.copies_of(segment) else []


def _stable_disk(
    context: PlanningContext, volume: Volume, segment: Segment, leg: Leg
) -> Disk | None:
    extent = context.records.extents.get(leg.extent)
    disk = None if extent is None else context.records.disks.get(extent.disk)
    if extent is None or extent.state is not ExtentState.READY or extent.damaged:
        return None
    if disk is None or disk.state is not DiskState.ONLINE or disk.hung:
        return None
    if leg.moving_to or leg.transport is not volume.transport or context.is_evacuating(disk):
        return None
    if leg.state is LegState.IN_SYNC:
        return disk
    is_away = leg.state is LegState.BEHIND and not context.node_status[disk.node].online
    return disk if is_away and not is_lost(context, volume, segment, leg) else None
