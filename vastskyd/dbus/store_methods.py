"""Defines the D-Bus methods for object stores, which interfaces.py adds to Manager."""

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
    Method("ListStores", requests.ListStores, raises=(NotFoundError,)),
    Method(
        "CreateStore", requests.CreateStore, Action.MANAGE_OBJECT_STORES,
        arguments=("name", "size_bytes", "address"),
        raises=(ConflictError, ExistsError, NoSpaceError, NotFoundError, UnreachableError),
    ),
    Method(
        "AdoptStore", requests.AdoptStore, Action.MANAGE_OBJECT_STORES,
        arguments=("name", "sets", "address"),
        raises=(
            BusyError, ConflictError, ExistsError, NoSpaceError, NotFoundError, UnreachableError,
        ),
    ),
    Method(
        "SetStore", requests.SetStore, Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError),
    ),
    Method(
        "DeleteStore", requests.DeleteStore, Action.DESTROY_DATA,
        raises=(BusyError, ConflictError, NotFoundError, UnreachableError),
    ),
    Method(
        "AddStoreKey", requests.AddStoreKey, Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError),
    ),
    Method(
        "RemoveStoreKey", requests.RemoveStoreKey, Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, NotFoundError),
    ),
    Method(
        "AddStoreSet", requests.AddStoreSet, Action.MANAGE_OBJECT_STORES,
        arguments=("store", "size_bytes"),
        raises=(
            BusyError, ConflictError, ExistsError, NoSpaceError, NotFoundError, UnreachableError,
        ),
    ),
    Method(
        "SetStoreWeight", requests.SetStoreWeight, Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, ConflictError, NotFoundError),
    ),
    Method(
        "RemoveStoreSet", requests.RemoveStoreSet, Action.MANAGE_OBJECT_STORES, destroys=("force",),
        raises=(BusyError, ConflictError, NoSpaceError, NotFoundError, UnreachableError),
    ),
    Method(
        "SetStoreSpread", requests.SetStoreSpread, Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, ConflictError, NotFoundError),
    ),
    Method(
        "LocateObject", requests.LocateObject, Action.MANAGE_OBJECT_STORES,
        raises=(NotFoundError, UnreachableError),
    ),
    Method("GetStoreStatistics", requests.ShowStoreStatistics, raises=(NotFoundError,)),
)  # fmt: skip
