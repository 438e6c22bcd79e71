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
    Method(
        "ListStores", requests.ListStores, "Returns a page of the object stores, or one store.",
        raises=(NotFoundError,),
    ),
    Method(
        "CreateStore", requests.CreateStore,
        "Creates an object store with its index and its first set, but without access keys. The job"
        " completes when S3 answers.",
        Action.MANAGE_OBJECT_STORES, arguments=("name", "size_bytes", "address"),
        raises=(ConflictError, ExistsError, NoSpaceError, NotFoundError, UnreachableError),
    ),
    Method(
        "AdoptStore", requests.AdoptStore,
        "Starts an object store on restored or cloned volumes, with a new CA and without access"
        " keys. The job completes when S3 answers.",
        Action.MANAGE_OBJECT_STORES, arguments=("name", "sets", "address"),
        raises=(
            BusyError, ConflictError, ExistsError, NoSpaceError, NotFoundError, UnreachableError,
        ),
    ),
    Method(
        "SetStore", requests.SetStore,
        "Changes an object store. The job completes when its gateways have applied the change.",
        Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError),
    ),
    Method(
        "DeleteStore", requests.DeleteStore,
        "Deletes an object store with all its objects and volumes. An external index is kept.",
        Action.DESTROY_DATA,
        raises=(BusyError, ConflictError, NotFoundError, UnreachableError),
    ),
    Method(
        "AddStoreKey", requests.AddStoreKey,
        "Adds an S3 access key, whose id and secret the caller generates. The job completes when"
        " the running gateways accept it.",
        Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, ConflictError, ExistsError, NotFoundError),
    ),
    Method(
        "RemoveStoreKey", requests.RemoveStoreKey,
        "Removes an S3 access key. The job completes when the running gateways refuse it.",
        Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, NotFoundError),
    ),
    Method(
        "AddStoreSet", requests.AddStoreSet,
        "Adds a set on a new volume to an object store. The job completes when it accepts files.",
        Action.MANAGE_OBJECT_STORES, arguments=("store", "size_bytes"),
        raises=(
            BusyError, ConflictError, ExistsError, NoSpaceError, NotFoundError, UnreachableError,
        ),
    ),
    Method(
        "SetStoreWeight", requests.SetStoreWeight,
        "Changes a set's share of new files, and stops its removal.",
        Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, ConflictError, NotFoundError),
    ),
    Method(
        "RemoveStoreSet", requests.RemoveStoreSet,
        "Moves a set's files to the other sets, and then deletes its volume.",
        Action.MANAGE_OBJECT_STORES, destroys=("force",),
        raises=(BusyError, ConflictError, NoSpaceError, NotFoundError, UnreachableError),
    ),
    Method(
        "SetStoreSpread", requests.SetStoreSpread,
        "Turns the SpreadOSD API of an object store on or off. That API has no authentication.",
        Action.MANAGE_OBJECT_STORES,
        raises=(BusyError, ConflictError, NotFoundError),
    ),
    Method(
        "LocateObject", requests.LocateObject,
        "Returns the versions of an object, with the sets and nodes that store them.",
        Action.MANAGE_OBJECT_STORES,
        raises=(NotFoundError, UnreachableError),
    ),
    Method(
        "GetStoreStatistics", requests.ShowStoreStatistics,
        "Returns the counters of an object store's gateways, and the contents of its sets.",
        raises=(NotFoundError,),
    ),
)  # fmt: skip
