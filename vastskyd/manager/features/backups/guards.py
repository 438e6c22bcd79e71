"""Refuses the requests that would disturb a backup or a restore."""

from vastskyd.manager.features.backups.state import tasks_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.support import check_hosts, reported_hosts
from vastskyd.model.api.requests import ChangeRequest, SetManagers, VerifyBackups
from vastskyd.model.cluster.backups import Operation
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.capabilities import Capability


def check_backups(context: PlanningContext, request: ChangeRequest) -> None:
    if isinstance(request, SetManagers) and context.records.backup_targets:
        check_hosts(context, Capability.BACKUPS, reported_hosts(context, request.managers))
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
