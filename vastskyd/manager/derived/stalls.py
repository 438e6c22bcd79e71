"""Reports work that does not end: stalled jobs, overdue scrubs, and legs that keep dropping out."""

from collections.abc import Iterator

from vastskyd.manager.rules.legs.scrub import overdue_scrubs
from vastskyd.manager.state.context import PlanningContext, disk_name, retire_command
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.manager.state.work_history import DROPOUT_WINDOW_S, DROPOUTS_MAX
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import Problem, SubjectType
from vastskyd.model.cluster.jobs import KINDS, Job, JobState, Trait
from vastskyd.model.ids import DiskId
from vastskyd.model.times import format_duration

STALLED_S = 900.0
UNMETERED_S = 12 * 3600.0
# Long enough for the notification program to be run.
_UNSTABLE_MIN_S = 120.0


def stall_limit_s(job: Job) -> float:
    return UNMETERED_S if Trait.UNMETERED in KINDS[job.kind].traits else STALLED_S


def stalled_jobs(context: PlanningContext) -> Iterator[Problem]:
    """Yields one problem, for the job that stalled first: the others may be queued behind it."""
    stalled = [
        (job, sample)
        for job_id, sample in context.history.jobs.items()
        if (job := context.records.jobs.get(job_id)) and job.state is JobState.RUNNING
        if sample.idle_s >= stall_limit_s(job)
    ]
    if not stalled:
        return
    job, sample = min(stalled, key=lambda each: (each[1].advanced_s, not each[0].extent))
    more = f" and {len(stalled) - 1} more have" if stalled[1:] else " has"
    yield Problem.of(
        ProblemKind.JOB_STALLED,
        message=f"job {job.id} ({job.kind} {job.about}){more} made no progress for"
        f" {format_duration(sample.idle_s)}: {sample.progress[1] or 'finishing'}",
        hint="check `journalctl -u vastskyd` and the kernel's log on the hosts involved",
    )


def unscrubbed_volumes(context: PlanningContext) -> Iterator[Problem]:
    unscrubbed = context.history.unscrubbed
    ids = (each for each, from_s in unscrubbed.items() if context.monotonic_s >= from_s)
    if overdue := overdue_scrubs(context, filter(None, map(context.records.volumes.get, ids))):
        names = sorted(volume.name for volume in overdue)
        yield Problem.of(
            ProblemKind.SCRUB_OVERDUE,
            message=f"no scrub of {join_names(names)} has completed for two intervals",
            hint="`vastskyctl job list` shows running, failed and partial scrubs; if they lack"
            " time, extend scrub.start_hours or scrub.interval_h",
        )


def unstable_legs(context: PlanningContext) -> Iterator[Problem]:
    """Yields a problem for each disk with a leg that keeps dropping out."""
    names: dict[DiskId, set[str]] = {}
    for (volume, _, disk_id), times in context.history.dropouts.items():
        if volume in context.records.volumes and _is_series(context, sorted(times.values())):
            names.setdefault(disk_id, set()).add(context.records.volumes[volume].name)
    for disk_id in sorted(names.keys() & context.records.disks.keys()):
        disk, volumes = context.records.disks[disk_id], names[disk_id]
        more = f" and {len(volumes) - 1} more" if len(volumes) > 1 else ""
        yield Problem.of(
            ProblemKind.LEG_UNSTABLE,
            message=f"disk {disk_name(disk)}: the leg of volume {min(volumes)}{more} has dropped"
            f" out at least {DROPOUTS_MAX} times within an hour",
            hint=f"check the disk, the kernel's log and the data networks of {disk.node}, or move"
            f" its legs: {retire_command(context, disk)}. The warning ends at most an"
            " hour after the last dropout",
        ).concerning(SubjectType.DISK, disk.id, disk_name(disk))


def _is_series(context: PlanningContext, times_s: list[float]) -> bool:
    """Returns whether the dropouts were frequent, and have not paused for as long as they took."""
    took_s, paused_s = times_s[-1] - times_s[0], context.monotonic_s - times_s[-1]
    is_frequent = len(times_s) >= DROPOUTS_MAX and took_s <= DROPOUT_WINDOW_S
    return is_frequent and paused_s < max(took_s, _UNSTABLE_MIN_S)
