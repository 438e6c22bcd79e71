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
    Method("ListShares", requests.ListShares, raises=(NotFoundError,)),
    Method(
        "CreateShare", requests.CreateShare, Action.MANAGE_SHARES,
        arguments=("name", "size_bytes", "address"),
        raises=(ConflictError, ExistsError, NoSpaceError, NotFoundError, UnreachableError),
    ),
)  # fmt: skip

VOLUME_METHODS = (
    Method(
        "Share", requests.ShareVolume, Action.MANAGE_SHARES,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError, UnreachableError),
    ),
    Method(
        "SetShare", requests.SetShare, Action.MANAGE_SHARES, raises=(ConflictError, NotFoundError),
    ),
    Method(
        "Unshare", requests.UnshareVolume, Action.MANAGE_SHARES,
        raises=(ConflictError, NotFoundError),
    ),
    Method(
        "DeleteShare", requests.DeleteShare, Action.DESTROY_DATA,
        raises=(BusyError, ConflictError, NotFoundError, UnreachableError),
    ),
    Method(
        "AddShareUser", requests.AddShareUser, Action.MANAGE_SHARES,
        raises=(ConflictError, ExistsError, NotFoundError),
    ),
    Method(
        "SetSharePassword", requests.SetSharePassword, Action.MANAGE_SHARES,
        raises=(ConflictError, NotFoundError),
    ),
    Method(
        "ListShareSessions", requests.ListShareSessions, Action.MANAGE_SHARES,
        raises=(ConflictError, NotFoundError, UnreachableError),
    ),
    Method(
        "EndShareSessions", requests.EndShareSessions, Action.MANAGE_SHARES,
        raises=(ConflictError, NotFoundError, UnreachableError),
    ),
    Method(
        "RemoveShareUser", requests.RemoveShareUser, Action.MANAGE_SHARES,
        raises=(ConflictError, NotFoundError),
    ),
)  # fmt: skip
