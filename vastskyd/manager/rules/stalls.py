"""Samples the progress of running jobs, so that `status` can report those that have stalled."""

from collections.abc import Iterator
from itertools import islice

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import extent_status, leg_statuses
from vastskyd.manager.state.waits import Copying, Obstacle
from vastskyd.manager.state.work_history import DROPOUT_WINDOW_S, JobSample
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.ids import ExtentId

SAMPLE_S = 30.0
_SAMPLED_AT_ONCE = 32


def watch_work(context: PlanningContext) -> None:
    """Samples the jobs in turn, and forgets what is outdated. It changes no record."""
    history, now_s = context.history, context.monotonic_s
    if now_s < history.next_s:
        return
    history.next_s = now_s + SAMPLE_S
    history.dropouts = {
        key: times
        for key, times in history.dropouts.items()
        if now_s - max(times.values()) < DROPOUT_WINDOW_S
    }
    running = {job.id: job for job in context.all_running_jobs(*JobKind)}
    history.jobs = {job: sample for job, sample in history.jobs.items() if job in running}
    if running and (transfers := hash(frozenset(_transfers(context)))) != history.transfers:
        history.transfers, history.moved_s = transfers, now_s
    new = [job for job in running if job not in history.jobs]
    for job in islice([*new, *history.jobs], _SAMPLED_AT_ONCE):
        history.jobs[job] = _sample(context, running[job], history.jobs.pop(job, None))


def _transfers(context: PlanningContext) -> Iterator[tuple[ExtentId, int]]:
    """Yields how far each extent has been copied or wiped."""
    for volume in context.volumes_to_show():
        for extent, leg in leg_statuses(context, volume).items():
            if leg.done_bytes:
                yield extent, leg.done_bytes
    for extent in context.records.indexes.in_work:
        if (status := extent_status(context, extent)) is not None:
            yield extent, status.done_bytes


def _sample(context: PlanningContext, job: Job, last: JobSample | None) -> JobSample:
    """A job may be queued behind any copy or wipe, unless it is a rebuild that has begun."""
    done_bytes, message = context.job_types[job.kind].progress(context, job)
    progress, now_s = (done_bytes, job.message or message), context.monotonic_s
    # A stored message says why the job cannot continue.
    if last is None or last.progress != progress or job.message or isinstance(message, Obstacle):
        return JobSample(progress, now_s, 0.0)
    has_begun = job.kind is JobKind.REBUILD and isinstance(message, Copying)
    advanced_s = last.advanced_s if has_begun else max(last.advanced_s, context.history.moved_s)
    return JobSample(progress, advanced_s, now_s - advanced_s)
