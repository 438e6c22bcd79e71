"""Starts the parts of object stores in order, and ends the jobs that create and change them.

The index starts first. A new set gets files only when every running gateway knows it. These rules
examine all stores in each pass, because one volume's report can change another's record.
"""

from vastskyd.manager.features.objects.certificates import renew_certificate
from vastskyd.manager.features.objects.removal import begin_release, follow_removals
from vastskyd.manager.features.objects.state import (
    Store,
    all_stores,
    head_of,
    part_name,
    part_of,
    put_set,
    put_settings,
    store_of,
)
from vastskyd.manager.features.objects.status import (
    awaited_volumes,
    current_report,
    is_assembling,
    is_configured,
    part_state,
    unrevoked_volumes,
)
from vastskyd.manager.rules.attachment.services import attach_new_service
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import assembly_progress, volume_status
from vastskyd.manager.state.services import is_stopped, service_report
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.objects.stores import foreign_cause
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.errors import ConflictError, DeviceError, UnreachableError
from vastskyd.model.ids import VolumeId


def start_store_job(context: PlanningContext, store: Store, volume: Volume | None = None) -> Job:
    """Returns the job that ends when the running gateways use the store's settings, and the new set
    on `volume` accepts files."""
    return context.ensure_job(JobKind.STORE, (volume or store).id, (volume or store).name)


def start_revocation(context: PlanningContext, store: Store) -> Job:
    """Like `start_store_job`, but the job fails if a gateway may still have the former settings."""
    return context.ensure_job(JobKind.REVOKE, store.id, store.name)


def attach_new_part(context: PlanningContext, volume: Volume) -> None:
    if part_of(volume):
        attach_new_service(context, volume)


def follow_stores(context: PlanningContext) -> None:
    if not context.records.indexes.store_parts:
        return
    for store in all_stores(context.records):
        if not (store.settings.deleting or store.settings.releasing):
            _admit_sets(context, _record_index(context, renew_certificate(context, store)))
    context.follow_jobs(_follow_job, JobKind.STORE, JobKind.REVOKE)
    follow_removals(context)


def _record_index(context: PlanningContext, store: Store) -> Store:
    """Records that the index exists, so that no head recreates it, and an adoption is final."""
    if store.settings.new and is_configured(context, store.index):
        return put_settings(context, store, new=False)
    adopted = {each.volume for each in store.settings.adopted}
    is_joining = any(each.joining and each.volume in adopted for each in store.settings.sets)
    if adopted and not is_joining and is_configured(context, store.index):
        return put_settings(context, store, adopted=())
    return store


def _admit_sets(context: PlanningContext, store: Store) -> None:
    """Admits a set once all reachable gateways know it. Others answer 503 for an unknown set."""
    for each in store.settings.sets:
        volume = context.records.volumes.get(each.volume)
        if not each.joining or volume is None or not is_configured(context, volume):
            continue
        awaited = awaited_volumes(context, store)
        if not any(_answers(context, other) for other in awaited):
            put_set(context, store, each, joining=False)
            message = f"set {each.id} of object store {store.name} is ready"
            context.event(Severity.INFO, "store-set-added", store.id, message)
            return  # `store` is outdated; the rules run again


def _answers(context: PlanningContext, volume: Volume) -> bool:
    return part_state(context, volume)[0] is ServiceState.SERVING


def job_awaits(context: PlanningContext, job: Job, store: Store, volume: Volume) -> list[Volume]:
    """Returns the volumes that the job on `volume` waits for."""
    if job.kind is JobKind.REVOKE:
        return unrevoked_volumes(context, store)
    awaited = awaited_volumes(context, store)
    if volume.id == store.id:
        return [each for each in awaited if not _is_left_behind(context, store, each)]
    # Gateways that have failed must not delay a new set, which may be meant to replace them.
    serving = [each for each in awaited if _answers(context, each)]
    index = [each for each in awaited if each.id == store.id]
    return [*index, *([] if is_configured(context, volume) else [volume]), *serving]


def _is_left_behind(context: PlanningContext, store: Store, volume: Volume) -> bool:
    """Returns whether the volume is that of a set that is down, which must not block a change."""
    own, state = store.set_on(volume.id), part_state(context, volume)[0]
    if state is ServiceState.FAILED and current_report(context, volume) is None:
        return False
    is_down = state in (ServiceState.FAILED, ServiceState.UNKNOWN, ServiceState.STALLED)
    return own is not None and not own.joining and (is_down or is_assembling(context, volume))


def _follow_job(context: PlanningContext, job: Job) -> None:
    """Ends the job, or raises its error. The heads keep trying after the job has failed."""
    volume = context.records.volumes.get(VolumeId(job.subject))
    store = None if volume is None else store_of(context.records, volume)
    own = None if store is None else store.set_on(VolumeId(job.subject))
    if volume is None or store is None or store.settings.deleting or (own and own.draining):
        raise ConflictError(f"{job.about} is being deleted")
    if store.settings.releasing:
        return
    if volume.id == store.id and job.kind is JobKind.STORE and (why := _refusal(context, store)):
        begin_release(context, store, job, why)
        return
    awaited = job_awaits(context, job, store, volume)
    # The gateways of the sets outlive the index's.
    is_off = is_stopped(store.index) and not (job.kind is JobKind.REVOKE and awaited)
    if is_off and not store.settings.new and own is None:
        context.end_job(job, f"object store {store.name} is changed, but is stopped")
    elif is_off or (awaited and awaited[0].id == store.id):
        _check_progress(context, job, store, store.index)  # the sets fail without it
    elif awaited:
        for each in awaited:
            _check_progress(context, job, store, each)
    elif own is not None and not own.joining:
        context.end_job(job, f"set {own.id} of {store.name} is served by {head_of(volume)}")
    elif own is None and not _is_admitting(context, store):
        down = ", ".join(part_name(store, each) for each in awaited_volumes(context, store))
        note = down and f"; the change has not reached {down}"
        context.end_job(job, f"object store {store.name} is served by {head_of(volume)}{note}")


def _refusal(context: PlanningContext, store: Store) -> str:
    """Returns why one of the volumes that are being adopted cannot be a part of the store."""
    for former in store.settings.adopted:
        volume = context.records.volumes.get(former.volume)
        if not volume or not (report := current_report(context, volume)):
            continue
        if cause := foreign_cause(report.problem) if report.foreign is None else report.foreign:
            what = f"{part_name(store, volume)} of {store.name}"
            return f"volume {former.name} cannot be {what}: {cause}"
    return ""


def _is_admitting(context: PlanningContext, store: Store) -> bool:
    """Returns whether the next round of the rules gives a set its weight."""
    joining = (context.records.volumes.get(s.volume) for s in store.settings.sets if s.joining)
    return any(is_configured(context, volume) for volume in filter(None, joining))


def _check_progress(context: PlanningContext, job: Job, store: Store, volume: Volume) -> None:
    what, on = f"{part_name(store, volume)} of {store.name}", volume.user_attachment()
    if is_stopped(volume) and (on is None or job.kind is not JobKind.REVOKE):
        raise ConflictError(
            f"{what} is stopped: volume {volume.name} is detached",
            hint=f"to start it: `vastskyctl volume attach {volume.name} HEAD`",
        )
    if on is None:
        return
    state, report = part_state(context, volume)[0], current_report(context, volume)
    if state is ServiceState.FAILED and report is not None:
        raise DeviceError(
            f"{on.head} cannot serve {what}: {report.problem}",
            hint=f"the settings are stored, and {on.head} keeps trying; `vastskyctl objects show"
            f" {store.name}` shows the state",
        )
    is_idle = state in (ServiceState.STALLED, ServiceState.STOPPED)
    if service_report(context, volume) and not (is_idle or is_assembling(context, volume)):
        return  # the head limits the time of its steps; checking a file system can take long
    progress = assembly_progress(volume_status(context, volume))
    waited_s = context.job_waited_s(job, f"{volume.id} {on.epoch} {state} {progress}")
    if waited_s >= context.policy.attach_timeout_s:
        raise UnreachableError(
            f"{what} is not available on {on.head}",
            hint=f"the settings are stored, and take effect on {on.head} when it is;"
            f" `vastskyctl objects show {store.name}` shows the cause",
        )
