"""Refuses the requests that would disturb a backup or a restore."""

from vastskyd.manager.features.backups.state import tasks_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.support import check_hosts, reported_hosts
from vastskyd.manager.state.volumes import WAIT_HINT
from vastskyd.model.api import requests
from vastskyd.model.api.requests import ChangeRequest, SetManagers, VerifyBackups
from vastskyd.model.cluster.backups import Operation
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.capabilities import Capability

_FOR_STANDBYS = (
    requests.DeleteVolume, requests.PromoteVolume, requests.RenameVolume, requests.SetCopies,
    requests.SetLabels, requests.SetLayout, requests.SetVolumeClass, requests.SetVolumeTransport,
    requests.UpdateStandby,
)  # fmt: skip


def check_backups(context: PlanningContext, request: ChangeRequest) -> None:
    if isinstance(request, SetManagers) and context.records.backup_targets:
        check_hosts(context, Capability.BACKUPS, reported_hosts(context, request.managers))
    text = "" if isinstance(request, VerifyBackups) else getattr(request, "volume", "")
    volume = context.records.volumes.get(VolumeId(text)) or context.records.volume_named(text)
    origin = None if volume is None else volume.origin
    if volume is not None and volume.restoring and not (origin and (origin.backup or origin.error)):
        raise _being_restored(context, volume)
    if volume and origin and not isinstance(request, _FOR_STANDBYS):
        if not origin.backup:
            raise interrupted(volume)
        raise ConflictError(
            f"volume {volume.name} is a standby volume",
            hint=f"to use it, end its updates: `vastskyctl volume promote {volume.name}`",
        )


def interrupted(volume: Volume) -> ConflictError:
    return ConflictError(
        f"the restore of volume {volume.name} was interrupted",
        hint="delete it, and restore it again; or accept that it may be incomplete:"
        f" `vastskyctl volume promote {volume.name} --force`",
    )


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
    if volume.restoring:
        raise BusyError(f"volume {volume.name} is being updated", hint=f"{WAIT_HINT}, or cancel it")
    for task in tasks_of(context, volume.id):
        if task.work.operation is Operation.BACK_UP and task.work.keep is None:
            raise BusyError(
                f"volume {volume.name} is being backed up to {task.work.target}",
                hint=f"wait for it with `vastskyctl job wait {task.id}`, or cancel it",
            )
