"""Defines the requests that set up a standby manager and fencing."""

from vastskyd.model.api.requests.base import ChangeRequest
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.ids import NodeId


class SetStandbyManager(ChangeRequest):
    """Sets or clears the standby manager of a cluster with two heads: the head that keeps a copy of
    the only manager's records. It can take over once Status reports its copy as synchronized."""

    node: str
    """The other head of a cluster with two heads. If the host is already the manager or its standby
    manager, nothing changes. API: Empty for none."""


class SetFenceDevices(ChangeRequest):
    """Sets the devices that switch the power of the manager or its standby manager. The other host
    checks them first. A device is used once it has passed the test by Fence. No method returns the
    devices' options."""

    node: NodeId
    devices: tuple[FenceDevice, ...]
    """The devices, in the order in which they are tried. Consecutive ones with the same agent, such
    as the outlets of two power supplies, are switched together. At most two such steps are allowed.
    API: Empty for none."""
