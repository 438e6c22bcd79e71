"""Defines the D-Bus methods for a standby manager and its fence devices."""

from vastskyd.dbus.interface_types import Method
from vastskyd.dbus.polkit_actions import Action
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError, DeviceError, NotFoundError, UnreachableError

# It waits for a fence in progress, and then up to a minute for the new manager.
_TAKE_OVER_EXTRA_S = 60.0
# It queries the device, switches it, and waits until the session with the other host has ended.
_FENCE_EXTRA_S = 180.0

MANAGER_METHODS = (
    Method(
        "SetStandbyManager", requests.SetStandbyManager, Action.MANAGE_CLUSTER,
        raises=(ConflictError, NotFoundError),
    ),
    Method(
        "TakeOver", requests.TakeOver, Action.MANAGE_CLUSTER, raises=(ConflictError,),
        extra_s=_TAKE_OVER_EXTRA_S,
    ),
)  # fmt: skip

NODE_METHODS = (
    Method(
        "SetFenceDevices", requests.SetFenceDevices, needs_root=True,
        raises=(ConflictError, DeviceError, NotFoundError, UnreachableError),
    ),
    Method(
        "Fence", requests.FenceNode, Action.MANAGE_CLUSTER,
        raises=(ConflictError, DeviceError, NotFoundError), extra_s=_FENCE_EXTRA_S,
    ),
)  # fmt: skip
