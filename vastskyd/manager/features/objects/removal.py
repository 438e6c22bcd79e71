"""Deletes the volumes of drained sets and of deleted object stores, or releases them.

Only a flag in the store's settings deletes a volume. One that the settings merely lack is kept,
because they can be outdated after a rebuild of the manager's database.
"""

import msgspec

from vastskyd.manager.features.objects.state import (
    Store,
    all_stores,
    head_of,
    put_set,
    put_settings,
    store_with_id,
)
from vastskyd.manager.features.objects.status import current_report
from vastskyd.manager.rules.attachment.attach import detach
from vastskyd.manager.rules.deletion import (
    check_deletable,
    check_detached,
    delete_detached,
    must_wait,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.objects.stores import StoreSet
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError, DeviceError, VastskyError
from vastskyd.model.ids import ANY_HEAD


def drain_job(context: PlanningContext, store: Store, old: StoreSet) -> Job:
    volume = context.records.volumes.get(old.volume)
    return context.ensure_job(JobKind.DRAIN, old.volume, volume.name if volume else store.name)


def begin_set_deletion(
    context: PlanningContext, store: Store, old: StoreSet, *, forced: bool = False
) -> Job:
    """Takes the set from the gateways, and starts detaching its volume."""
    put_set(context, store, old, draining=True, deleting=True, forced=forced)
    if (volume := context.records.volumes.get(old.volume)) is not None:
        begin_deletion(context, volume)
    return drain_job(context, store, old)


def begin_deletion(context: PlanningContext, volume: Volume) -> None:
    for job in context.running_jobs(JobKind.STORE, JobKind.REVOKE, subject=volume.id):
        context.fail_job(job, ConflictError(f"{job.about} is being deleted"))
    if volume.user_attachment() is not None:
        detach(context, volume)


def begin_release(context: PlanningContext, store: Store, job: Job, refusal: str = "") -> None:
    """Starts detaching the volumes, and fails the store's jobs other than `job`."""
    store = put_settings(context, store, releasing=True, refusal=refusal)
    for volume in store.volumes(context.records):
        kinds = (JobKind.STORE, JobKind.REVOKE, JobKind.DRAIN)
        for other in context.running_jobs(*kinds, subject=volume.id):
            if other.id != job.id:
                context.fail_job(other, ConflictError(f"{store.name} is being deleted"))
        if volume.user_attachment() is not None:
            detach(context, volume)


def _follow_release(context: PlanningContext, store: Store) -> None:
    volumes = store.volumes(context.records)
    if any(context.running_jobs(JobKind.DETACH, subject=each.id) for each in volumes):
        return
    jobs = context.running_jobs(JobKind.STORE, subject=store.id)
    hint = f"remove the cause, and run `vastskyctl objects delete {store.name} --keep-volumes`"
    try:
        for volume in volumes:
            check_detached(context, volume, hint)
    except VastskyError as error:
        put_settings(context, store, releasing=False, refusal="")
        for job in jobs:
            context.fail_job(job, error)
        return
    # In reverse, since a volume may have taken the former name of an earlier one.
    names = ", ".join(sorted(filter(None, (_release(context, store, v) for v in volumes[::-1]))))
    message = f"object store {store.name} is deleted; the volumes {names} are kept"
    context.event(Severity.INFO, "store-deleted", store.id, message)
    hint = f"the adoption of {names} was undone; check the names and set ids, and repeat it"
    for job in jobs:
        if store.settings.refusal:
            context.fail_job(job, DeviceError(store.settings.refusal, hint=hint))
        else:
            context.end_job(job, message)


def _release(context: PlanningContext, store: Store, volume: Volume) -> str:
    """Returns the volume's name, or nothing for the anchor that an adoption has created."""
    adopted = {each.volume: each for each in store.settings.adopted}
    if (former := adopted.get(volume.id)) is not None:
        name = volume.name if context.records.volume_named(former.name) else former.name
        standby = tuple(n for n in former.standby if n in context.records.nodes or n == ANY_HEAD)
        volume = msgspec.structs.replace(volume, name=name, standby=standby)
    elif adopted and volume.id == store.id and volume.pool is None and not volume.protected:
        delete_detached(context, volume)
        return ""
    context.records.update(volume, serving=None, store=None)
    return volume.name


def follow_removals(context: PlanningContext) -> None:
    for store in all_stores(context.records):
        if store.settings.releasing:
            _follow_release(context, store)
            continue
        if store.settings.deleting:
            for job in context.running_jobs(JobKind.DELETE, subject=store.id):
                _delete_store(context, store, job)
            continue
        for each in store.settings.sets:
            if each.draining:
                _follow_drain(context, store_with_id(context.records, store.id) or store, each)


def _follow_drain(context: PlanningContext, store: Store, old: StoreSet) -> None:
    volume = context.records.volumes.get(old.volume)
    if old.deleting:
        for job in context.running_jobs(JobKind.DRAIN, subject=old.volume):
            _delete_set(context, store, old, job)
    elif volume is not None and (report := current_report(context, volume)) is not None:
        job, head = drain_job(context, store, old), head_of(volume)
        if report.undrained_bytes > job.total_bytes:
            context.records.update(job, total_bytes=report.undrained_bytes)
        # An earlier drain that was cancelled had the same settings, but an earlier revision.
        if report.drained and head is not None and context.node_status[head].current:
            begin_set_deletion(context, store, old)


def _delete_set(context: PlanningContext, store: Store, old: StoreSet, job: Job) -> None:
    volume = context.records.volumes.get(old.volume)
    again = f"vastskyctl objects set remove {store.name} {old.id}"
    if volume is not None and not _delete(context, [volume], job, again):
        return
    sets = tuple(each for each in store.settings.sets if each.id != old.id)
    put_settings(context, store, sets=sets)
    message = f"set {old.id} of object store {store.name} is removed"
    if old.forced:
        message += f" by force, without moving its files from {job.about}"
    context.event(Severity.INFO, "store-set-removed", store.id, message)
    context.end_job(job, message)


def _delete_store(context: PlanningContext, store: Store, job: Job) -> None:
    again = f"vastskyctl objects delete {store.name}"
    if _delete(context, store.volumes(context.records), job, again):
        message = f"object store {store.name} is deleted"
        context.event(Severity.INFO, "store-deleted", store.id, message)
        context.end_job(job, message)


def _delete(context: PlanningContext, volumes: list[Volume], job: Job, again: str) -> bool:
    """Deletes all volumes once they are detached, or fails the job. Returns whether they are."""
    if any(must_wait(context, each, job) for each in volumes):
        return False
    try:
        for volume in volumes:
            check_deletable(context, volume, f"remove the cause, and run `{again}` again")
    except VastskyError as error:
        context.fail_job(job, error)
        return False
    for volume in volumes:
        delete_detached(context, volume)
    return True
