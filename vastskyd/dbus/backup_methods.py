"""Defines the D-Bus methods for backups, which interfaces.py adds to Manager and Volume."""

from vastskyd.dbus.interface_types import Method
from vastskyd.dbus.polkit_actions import Action
from vastskyd.model.api import requests
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DamagedError,
    ExistsError,
    NoSpaceError,
    NotFoundError,
    UnreachableError,
)

MANAGER_METHODS = (
    Method(
        "AddBackupTarget", requests.AddBackupTarget,
        "Adds a backup target. The job creates its catalog, or opens the existing one.",
        Action.MANAGE_BACKUP_TARGETS,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError, UnreachableError),
    ),
    Method(
        "RemoveBackupTarget", requests.RemoveBackupTarget,
        "Removes a backup target from the cluster. The backups on it are not deleted.",
        Action.MANAGE_BACKUP_TARGETS,
        raises=(BusyError, NotFoundError),
    ),
    Method(
        "ListBackupTargets", requests.ListBackupTargets,
        "Returns a page of the backup targets, without their credentials.",
    ),
    Method(
        "ListBackups", requests.ListBackups,
        "Returns a page of the complete backups, which a head reads from the target. While it is"
        " reading, pages are empty but have a next page.",
        Action.BACK_UP,
        raises=(BusyError, ConflictError, DamagedError, NotFoundError, UnreachableError),
    ),
    Method(
        "VerifyBackups", requests.VerifyBackups,
        "Reads all backups of a volume from a target, and checks them.",
        Action.BACK_UP, destroys=("repair",),
        raises=(BusyError, ConflictError, NotFoundError),
    ),
    Method(
        "RestoreBackup", requests.RestoreBackup,
        "Restores a backup to a new volume, which is deleted again if the job fails.",
        Action.CREATE_VOLUME,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError, UnreachableError),
    ),
    Method(
        "DeleteBackup", requests.DeleteBackup, "Deletes one backup from a target.",
        Action.DESTROY_DATA,
        raises=(BusyError, NotFoundError),
    ),
)  # fmt: skip

VOLUME_METHODS = (
    Method(
        "UpdateStandby", requests.UpdateStandby, "Updates the standby volume to the latest backup.",
        Action.BACK_UP, raises=(BusyError, ConflictError, NotFoundError),
    ),
    Method(
        "Promote", requests.PromoteVolume, "Turns the standby volume into an ordinary volume.",
        Action.CREATE_VOLUME, raises=(ConflictError, NotFoundError),
    ),
    Method(
        "Replace", requests.ReplaceVolume,
        "Puts another volume in this one's place. This one remains as replaced-ID.",
        Action.CHANGE_VOLUME, raises=(BusyError, ConflictError, ExistsError, NotFoundError),
    ),
    Method(
        "Backup", requests.CreateBackup,
        "Backs up the volume, which may be in use or detached.",
        Action.BACK_UP, raises=(BusyError, ConflictError, NoSpaceError, NotFoundError),
    ),
    Method(
        "SetBackupSchedule", requests.SetBackupSchedule,
        "Sets the interval and retention of the volume's backups to one target.",
        Action.BACK_UP, raises=(ConflictError, NotFoundError),
    ),
)  # fmt: skip
