"""Defines the port for the servers that export a head's shared volumes to other hosts."""

from typing import Protocol

import msgspec

from vastskyd.model.cluster.records import Encryption
from vastskyd.model.ids import NodeId


class UseExport(msgspec.Struct, frozen=True):
    """The export of a volume to the host `user`, which connects from `addresses`."""

    user: NodeId
    addresses: tuple[str, ...]
    encryption: Encryption
    name: str


class UseServers(Protocol):
    """Each use has a server process of its own, because requests that wait for a volume's legs can
    stall a whole server. Servers outlive vastskyd. Their names are `use_server_name`s."""

    async def names(self) -> tuple[str, ...]:
        """Returns the servers whose processes exist, even if they no longer answer."""

    async def start(self, name: str, export: UseExport, device: str) -> int:
        """Stops the server if it runs, starts a new one, and returns its port. It flushes each
        write before acknowledging it. Other programs may use the device at the same time."""

    async def stop(self, name: str) -> None:
        """Stops the server. When this returns, no more I/O of the server reaches the device. Raises
        DeviceError if its requests are still in flight after some time."""

    async def terminate(self, name: str) -> None:
        """Makes the server exit, without waiting for that. Also works during a shutdown."""
