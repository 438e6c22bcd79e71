"""Defines the D-Bus methods for keys and trust."""

from vastskyd.dbus.interface_types import Method
from vastskyd.dbus.polkit_actions import Action
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError

MANAGER_METHODS = (
    Method(
        "SetStorageTrust", requests.SetStorageTrust,
        "Sets whether hosts with only the storage role may change the cluster.",
        Action.MANAGE_CLUSTER,
        raises=(ConflictError,),
    ),
    Method(
        "SetKey", requests.SetKey,
        "Names the key of new encrypted volumes. If the cluster has one, only checks that the"
        " cluster or a volume uses this key, unless `replace` is set.",
        Action.MANAGE_CLUSTER,
        raises=(ConflictError,),
    ),
    Method(
        "LoadKey", requests.LoadKey,
        "Checks a key as SetKey does, and stores it on this head.",
        Action.MANAGE_CLUSTER,
        raises=(ConflictError,),
    ),
)  # fmt: skip
