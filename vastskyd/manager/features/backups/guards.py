"""Refuses the requests that would disturb a backup or a restore."""

from vastskyd.manager.features.backups.state import JOB_KINDS, knows_backups, tasks_of
from vastskyd.manager.rules.releases import older_release
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.requests import (
    ChangeRequest,
    SetManagers,
    VerifyBackups,
)
from vastskyd.model.cluster.backups import Operation
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId, VolumeId


def check_backups(context: PlanningContext, request: ChangeRequest) -> None:
    if isinstance(request, SetManagers):
        _check_managers(context, request.managers)
    text = "" if isinstance(request, VerifyBackups) else getattr(request, "volume", "")
    volume = context.records.volumes.get(VolumeId(text)) or context.records.volume_named(text)
    if volume is not None and volume.restoring:
        raise _being_restored(context, volume)


def _being_restored(context: PlanningContext, volume: Volume) -> ConflictError:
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


def check_not_backed_up(context: PlanningContext, volume: Volume) -> None:
    """Raises BusyError during a manual backup, which may be meant as the volume's last one."""
    for task in tasks_of(context, volume.id):
        if task.work.operation is Operation.BACK_UP and task.work.keep is None:
            raise BusyError(
                f"volume {volume.name} is being backed up to {task.work.target}",
                hint=f"wait for it with `vastskyctl job wait {task.id}`, or cancel it",
            )


def _check_managers(context: PlanningContext, managers: tuple[NodeId, ...]) -> None:
    """An older manager cannot load the records of targets and of their jobs."""
    records = context.records
    older = [n for n in managers if context.node_status[n].report and not knows_backups(context, n)]
    kinds = set(JOB_KINDS.values())
    if older and (records.backup_targets or any(j.kind in kinds for j in records.jobs.values())):
        raise older_release(older, "managing a cluster with backups")
