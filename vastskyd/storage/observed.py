"""Holds what a pass of the storage role finds on its host."""

import msgspec

from vastskyd.model.ids import NodeId
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.ports.transport import Export


class Observed(msgspec.Struct, frozen=True):
    """The host's exports, the heads that have an export server, and its device-mapper devices."""

    exports: tuple[Export, ...]
    servers: tuple[NodeId, ...]
    devices: tuple[DmDevice, ...]
