"""Deletes the records of detached volumes."""

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind, JobState, Trait, kinds_with
from vastskyd.model.cluster.pools import StepKind
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import BusyError, ConflictError, from_code

_FORMER_CLONES_WAIT_S = 20.0


def delete_detached(context: PlanningContext, volume: Volume) -> None:
    """Deletes the volume, and fails the jobs that were working on it."""
    drop_volume(context, volume)
    for job in context.running_jobs(*kinds_with(Trait.ENDS_WITH_VOLUME), subject=volume.id):
        context.fail_job(job, ConflictError(f"volume {volume.name} was deleted"))
    context.event(Severity.INFO, "volume-deleted", volume.id, f"volume {volume.name} is deleted")


def has_former_clones(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether a deletion would fence a head that may still export the devices of a
    volume's former clones. The head would kill that export server, which also serves other volumes.
    """
    if volume.pool is None or volume.attachment is None:
        return False
    pool, head, volumes = volume.pool, volume.attachment.head, context.records.volumes
    if volume.user_attachment() or any(each.clone in volumes for each in pool.clones):
        return False
    deletes_device = any(step.kind is StepKind.DELETE for step in pool.steps)
    return (bool(pool.clones) or deletes_device) and context.node_status[head].online


def must_wait(context: PlanningContext, volume: Volume, job: Job) -> bool:
    """Returns whether a job that deletes the volume waits for its head to release it."""
    if context.running_jobs(JobKind.DETACH, subject=volume.id):
        return True
    return (
        has_former_clones(context, volume)
        and context.job_waited_s(job, "former clones") < _FORMER_CLONES_WAIT_S
    )


def is_needed(volume: Volume) -> bool:
    """Returns whether the volume has snapshots, or clones that are being copied."""
    return volume.pool is not None and bool(volume.pool.snapshots or volume.pool.clones)


def defer_deletion(context: PlanningContext, volume: Volume) -> str:
    """Frees the volume's name, removes its services and schedules, and returns a message. A rule
    deletes it when it is no longer needed."""
    name = f"deleted-{volume.id}"
    while context.records.indexes.named.get(name, volume.id) != volume.id:
        name = f"deleted-{context.new_token(len(volume.id))}"
    message = f"volume {volume.name} remains as {name} while snapshots or clones need it"
    if not volume.deleting:
        for extension in context.extensions:
            extension.on_deleted(context, volume)
        stopped = msgspec.structs.replace(volume, serving=None, schedule=None, backups=())
        context.records.update(stopped, name=name, deleting=True)
        context.event(Severity.INFO, "volume-renamed", volume.id, message)
    return message


def check_deletion(context: PlanningContext, volume: Volume) -> None:
    """Refuses a request to delete a volume that a feature still needs."""
    for extension in context.extensions:
        extension.check_deletion(context, volume)


def check_deletable(context: PlanningContext, volume: Volume, hint: str) -> None:
    """Repeats the checks of a deletion that has had to wait."""
    check_detached(context, volume, hint)
    check_no_clones(context, volume)
    check_deletion(context, volume)


def check_detached(context: PlanningContext, volume: Volume, hint: str) -> None:
    """Raises the reason why a volume is still attached after its detach has ended."""
    if volume.user_attachment() is not None:
        jobs = (each for each in context.records.jobs.values() if each.subject == volume.id)
        detaches = (each for each in jobs if each.kind is JobKind.DETACH)
        last = max(detaches, key=lambda each: each.ended_s, default=None)
        if last is not None and last.state is JobState.FAILED:
            raise from_code(last.error_code, last.message, hint)
        raise BusyError(f"volume {volume.name} was attached again", hint=hint)


def check_no_clones(context: PlanningContext, volume: Volume) -> None:
    """Raises BusyError if clones are still being copied from the volume."""
    sources = () if volume.pool is None else volume.pool.clones
    clones = [context.records.volumes.get(each.clone) for each in sources]
    names = [clone.name for clone in clones if clone is not None]
    if names:
        raise BusyError(
            f"volume {volume.name} is still needed by its clones: {', '.join(names)}",
            hint="wait until they are copied, which `vastskyctl job list --running` shows, or"
            f" delete them: `vastskyctl volume delete {names[0]}`",
        )


def drop_volume(context: PlanningContext, volume: Volume) -> None:
    """Deletes the volume's record. Its storage hosts wipe the extents and then free them."""
    for segment in volume.stored_segments():
        for leg in segment.all_legs():
            context.release_extent(leg.extent)
    for extension in context.extensions:
        extension.on_deleted(context, volume)
    context.records.delete(volume)
