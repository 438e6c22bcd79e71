"""Describes and cancels the jobs of object stores."""

from vastskyd.manager.commands.jobs import not_now, volume_of
from vastskyd.manager.derived.job_progress import (
    create_progress,
    delete_progress,
    of_volume,
    waiting_for_head,
)
from vastskyd.manager.features.objects.commands import stop_drain
from vastskyd.manager.features.objects.rules import job_awaits
from vastskyd.manager.features.objects.state import part_name, store_of
from vastskyd.manager.features.objects.status import current_report, part_state
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import JobType, Progress
from vastskyd.manager.state.waits import Obstacle, Waiting, joined
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Volume


def _store_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    store = store_of(context.records, volume)
    for each in () if store is None else job_awaits(context, job, store, volume):
        what = part_name(store, each) if store else ""
        if each.attachment is None:
            return 0, joined(f"{what}: ", create_progress(context, job, each)[1])
        is_new = each.serving and each.serving.mount and each.serving.mount.create
        is_up = not part_state(context, each)[1]
        verb = "format" if is_new else "apply the settings of" if is_up else "start"
        return 0, waiting_for_head(context, each, f"{verb} {what}")
    return 0, ""


def _drain_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    store = store_of(context.records, volume)
    own = None if store is None else store.set_on(volume.id)
    if own is None or own.deleting:
        return job.total_bytes, waiting_for_head(context, volume, f"detach volume {volume.name}")
    report, why = current_report(context, volume), part_state(context, volume)[1]
    if why or report is None or not report.configured:
        why = Obstacle(why) or Waiting("its gateway is being configured")
        return 0, joined(f"waiting for set {own.id}: ", why)
    message = report.drain_problem and Obstacle(f"waiting: {report.drain_problem}")
    return max(0, job.total_bytes - report.undrained_bytes), message or "moving its files"


def _delete_progress(context: PlanningContext, job: Job, volume: Volume) -> Progress:
    if (store := store_of(context.records, volume)) is not None:
        volume = next((v for v in store.volumes(context.records) if v.user_attachment()), volume)
    return delete_progress(context, job, volume)


def _cancel_drain(context: PlanningContext, job: Job) -> None:
    volume = volume_of(context, job)
    store = store_of(context.records, volume)
    if store is None or (old := store.set_on(volume.id)) is None:
        raise not_now(job)
    stop_drain(context, store, old)


JOB_TYPES = {
    JobKind.STORE: JobType(of_volume(_store_progress)),
    JobKind.REVOKE: JobType(of_volume(_store_progress)),
    JobKind.DRAIN: JobType(of_volume(_drain_progress), _cancel_drain),
    JobKind.DELETE: JobType(of_volume(_delete_progress)),
}
