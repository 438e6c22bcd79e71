"""Protocols for transports, by which heads reach the extents of storage hosts.

A transport has two sides: the target offers extents on a storage host, and the initiator connects
to them on a head. Only they know the wire protocol.
"""

from collections.abc import Awaitable, Container
from typing import Protocol

import msgspec

from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import PathName
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.desired_state import Endpoint

REQUEST_TIMEOUT_S = 60
"""The last resort of the kernel. A head ends a stalled connection sooner."""


class LegPath(msgspec.Struct, frozen=True):
    """A block device through which a head reaches an extent. `alive` is False once the connection
    is known to be dead. An extent on the head's own disks is also a path, with network and epoch
    -1."""

    device: str
    name: PathName
    alive: bool
    transport: Transport = Transport.NBD
    size_bytes: int = 0
    """Set only for the connection of a shared volume's use."""


class Initiator(Protocol):
    """A head's side of a transport."""

    def transports(self) -> tuple[Transport, ...]:
        """Returns the transports whose programs are installed on this host."""

    async def paths(self, owners: Container[str] | None = None) -> tuple[LegPath, ...]:
        """Returns the connections that vastskyd has made on this host, by any of its processes.
        With `owners`, it may omit those of others (PathName.owner)."""

    async def connect(
        self,
        path: PathName,
        endpoint: Endpoint,
        export_name: str,
        encryption: Encryption,
        server: NodeId,
        source_address: str,
        timeout_s: int = REQUEST_TIMEOUT_S,
    ) -> str:
        """Connects to the extent over this network, and returns the block device. The connection is
        closed when a request is not answered within `timeout_s`, unless that is 0.

        Raises UnreachableError if nobody answers in time, NotFoundError if the server does not
        (yet) have the export, and DeniedError if it refuses this host. With TLS the server's
        certificate must be `server`'s. `encryption` applies only to NBD.
        """

    async def disconnect(self, device: str, *, at_once: bool = False) -> None:
        """Closes the connection, if it exists. It counts as dead at once, and its requests fail
        without waiting for the server, which may still execute them. The call may take longer.
        With `at_once`, it does not wait for a leg to release the device."""

    def event_fd(self) -> int | None:
        """Returns a file descriptor that is readable when `take_events` has something to do, None
        if the kernel cannot report dead connections."""

    def take_events(self) -> None:
        """Processes the kernel's notifications of dead connections. Never blocks."""


class Export(msgspec.Struct, frozen=True):
    """An extent that a storage host offers to a head. `sector_bytes`: the size of the logical
    sectors that the head sees, where the transport's target decides that; 0 leaves the disk's."""

    head: NodeId
    extent: ExtentId
    epoch: int
    name: str
    transport: Transport = Transport.NBD
    sector_bytes: int = 0


class ExportServer(msgspec.Struct, frozen=True):
    """The server that exports this host's extents to one head."""

    head: NodeId
    port: int
    addresses: tuple[str, ...]
    encryption: Encryption
    client: NodeId | None = None
    """The host whose certificate is accepted, if it is not `head`."""


class CommandResult(Protocol):
    @property
    def output(self) -> str: ...


class Runner(Protocol):
    """Runs a command to completion. Raises DeviceError if it fails or times out."""

    def __call__(self, argv: tuple[str, ...], timeout_s: float, /) -> Awaitable[CommandResult]: ...


class ExtentTarget(Protocol):
    """The storage host's side of one transport."""

    async def exports(self, extent: ExtentId | None = None) -> tuple[Export, ...]:
        """Returns all exports. With `extent`, it may omit those of others."""

    async def add(self, export: Export, device: str, *, unaligned: bool = False) -> None:
        """Serves the block device to the head. Raises ConflictError if this host serves another
        epoch of the extent. `unaligned`: the head may write parts of the device's sectors."""

    async def remove(self, head: NodeId, extent: ExtentId) -> None:
        """Removes the export and closes its connections. When it returns, no more I/O reaches the
        device."""

    async def end_paths(
        self, head: NodeId, extent: ExtentId, epoch: int, *, write_back: bool = False
    ) -> None:
        """Closes the head's connections to the extent. When it returns, no I/O from them can reach
        the device, and the head can reconnect.

        With `write_back`, an NBD export flushes only when asked to, and is reached by its
        `write_back_name`, until the next call.

        Raises NotFoundError if the extent is not served to the head at this epoch, and BusyError if
        the disk still has requests in flight; retry then.
        """


class Target(ExtentTarget, Protocol):
    """The storage host's side of all transports, including the export server processes."""

    async def servers(self) -> tuple[NodeId, ...]:
        """Returns the heads that have a server."""

    async def running(self) -> tuple[ExportServer, ...]:
        """Returns the servers that answer, with their current settings."""

    async def ensure_server(self, server: ExportServer) -> None: ...

    async def stop_server(self, head: NodeId) -> None: ...

    async def ended(self) -> NodeId:
        """Waits until a server exits unexpectedly, and returns its head. Only `ensure_server`
        restarts it."""
