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
        "AddBackupTarget", requests.AddBackupTarget, Action.MANAGE_BACKUP_TARGETS,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError, UnreachableError),
    ),
    Method(
        "RemoveBackupTarget", requests.RemoveBackupTarget, Action.MANAGE_BACKUP_TARGETS,
        raises=(BusyError, NotFoundError),
    ),
    Method("ListBackupTargets", requests.ListBackupTargets),
    Method(
        "ListBackups", requests.ListBackups, Action.BACK_UP,
        raises=(BusyError, ConflictError, DamagedError, NotFoundError, UnreachableError),
    ),
    Method(
        "VerifyBackups", requests.VerifyBackups, Action.BACK_UP, destroys=("repair",),
        raises=(BusyError, ConflictError, NotFoundError),
    ),
    Method(
        "RestoreBackup", requests.RestoreBackup, Action.CREATE_VOLUME,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError, UnreachableError),
    ),
    Method(
        "DeleteBackup", requests.DeleteBackup, Action.DESTROY_DATA,
        raises=(BusyError, NotFoundError),
    ),
)  # fmt: skip

VOLUME_METHODS = (
    Method(
        "UpdateStandby", requests.UpdateStandby, Action.BACK_UP,
        raises=(BusyError, ConflictError, NotFoundError),
    ),
    Method(
        "Promote", requests.PromoteVolume, Action.CREATE_VOLUME,
        raises=(ConflictError, NotFoundError),
    ),
    Method(
        "Replace", requests.ReplaceVolume, Action.CHANGE_VOLUME,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError),
    ),
    Method(
        "Backup", requests.CreateBackup, Action.BACK_UP,
        raises=(BusyError, ConflictError, NoSpaceError, NotFoundError),
    ),
    Method(
        "SetBackupSchedule", requests.SetBackupSchedule, Action.BACK_UP,
        raises=(ConflictError, NotFoundError),
    ),
)  # fmt: skip
