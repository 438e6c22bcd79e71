"""Explains why a backup or a restore rules out a request (see features/restrictions.py)."""

from vastskyd.manager.features.backups.state import tasks_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.volumes import WAIT_HINT
from vastskyd.model.cluster.backups import Operation
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import BusyError, ConflictError


def not_promoted(_context: PlanningContext, volume: Volume) -> ConflictError | None:
    if volume.origin is None:
        return None
    if not volume.origin.backup:
        return interrupted(volume)
    return ConflictError(
        f"volume {volume.name} is a standby volume",
        hint=f"to use it, end its updates: `vastskyctl volume promote {volume.name}`",
    )


def interrupted(volume: Volume) -> ConflictError:
    return ConflictError(
        f"the restore of volume {volume.name} was interrupted",
        hint="delete it, and restore it again; or accept that it may be incomplete:"
        f" `vastskyctl volume promote {volume.name} --force`",
    )


def being_restored(context: PlanningContext, volume: Volume) -> ConflictError | None:
    if not volume.restoring or (volume.origin and (volume.origin.backup or volume.origin.error)):
        return None
    for task in tasks_of(context, volume.id):
        return ConflictError(
            f"volume {volume.name} is being restored",
            hint=f"wait for it with `vastskyctl job wait {task.id}`, or delete it with"
            f" `vastskyctl job cancel {task.id}`",
        )
    return ConflictError(
        f"the restore of volume {volume.name} did not complete",
        hint="it is deleted automatically as soon as its head has released it or is fenced",
    )


def being_updated(_context: PlanningContext, volume: Volume) -> BusyError | None:
    message, hint = f"volume {volume.name} is being updated", f"{WAIT_HINT}, or cancel it"
    return BusyError(message, hint=hint) if volume.restoring else None


def being_backed_up(context: PlanningContext, volume: Volume) -> BusyError | None:
    """Only a manual backup counts, because it may be meant as the volume's last one."""
    for task in tasks_of(context, volume.id):
        if task.work.operation is Operation.BACK_UP and task.work.keep is None:
            return BusyError(
                f"volume {volume.name} is being backed up to {task.work.target}",
                hint=f"wait for it with `vastskyctl job wait {task.id}`, or cancel it",
            )
    return None
