"""Defines the D-Bus methods for shares. A share's object is its volume."""

from vastskyd.dbus.interface_types import Method
from vastskyd.dbus.polkit_actions import Action
from vastskyd.model.api import requests
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    NoSpaceError,
    NotFoundError,
    UnreachableError,
)

MANAGER_METHODS = (
    Method(
        "ListShares", requests.ListShares, "Returns a page of the shares, or one share.",
        raises=(NotFoundError,),
    ),
    Method(
        "CreateShare", requests.CreateShare,
        "Creates a volume with a file system, and serves it over NFS, SMB or both. The job"
        " completes when clients can mount it.",
        Action.MANAGE_SHARES, arguments=("name", "size_bytes", "address"),
        raises=(ConflictError, ExistsError, NoSpaceError, NotFoundError, UnreachableError),
    ),
)  # fmt: skip

VOLUME_METHODS = (
    Method(
        "Share", requests.ShareVolume,
        "Shares the directory `files` of the volume's file system, and attaches the volume if"
        " necessary. The job completes when clients can mount it.",
        Action.MANAGE_SHARES,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError, UnreachableError),
    ),
    Method(
        "SetShare", requests.SetShare,
        "Changes the share. The job completes when its head has applied the change.",
        Action.MANAGE_SHARES, raises=(ConflictError, NotFoundError),
    ),
    Method(
        "Unshare", requests.UnshareVolume,
        "Removes the share and its users, disconnecting any clients. The volume stays.",
        Action.MANAGE_SHARES, raises=(ConflictError, NotFoundError),
    ),
    Method(
        "DeleteShare", requests.DeleteShare,
        "Removes the share, disconnecting any clients, and deletes the volume with its data.",
        Action.DESTROY_DATA, raises=(BusyError, ConflictError, NotFoundError, UnreachableError),
    ),
    Method(
        "AddShareUser", requests.AddShareUser,
        "Adds an SMB user to the share. The job completes when the user can log in.",
        Action.MANAGE_SHARES, raises=(ConflictError, ExistsError, NotFoundError),
    ),
    Method(
        "SetSharePassword", requests.SetSharePassword,
        "Changes the password of an SMB user.",
        Action.MANAGE_SHARES, raises=(ConflictError, NotFoundError),
    ),
    Method(
        "ListShareSessions", requests.ListShareSessions,
        "Returns the share's SMB sessions and their open files.",
        Action.MANAGE_SHARES, raises=(ConflictError, NotFoundError, UnreachableError),
    ),
    Method(
        "EndShareSessions", requests.EndShareSessions,
        "Closes the connections of the selected SMB sessions, and returns the sessions that have"
        " ended. At least one option is required.",
        Action.MANAGE_SHARES, raises=(ConflictError, NotFoundError, UnreachableError),
    ),
    Method(
        "RemoveShareUser", requests.RemoveShareUser,
        "Removes an SMB user from the share. The user's files stay.",
        Action.MANAGE_SHARES, raises=(ConflictError, NotFoundError),
    ),
)  # fmt: skip
