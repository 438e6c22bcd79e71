"""The state of an export server, which the simulated target and initiator share."""

import asyncio
from collections.abc import Callable
from typing import Any, Protocol

from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.export_names import write_back_name
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export, ExportServer
from vastskyd.simulator.kernel.blocks import Bio, Block, KernelState, Op
from vastskyd.simulator.loop import Signal


class Network(Protocol):
    """The part of FakeNetwork that hosts use."""

    changed: Signal
    hosts: dict[str, Any]
    indexes: dict[str, Any]

    def host_at(self, address: str) -> "Machine | None": ...

    def is_closed(self, host: str, port: int) -> bool: ...

    def data_ok(self, a: str, b: str, network: int) -> bool: ...


class Machine(Protocol):
    """The part of FakeHost that its target and initiator use."""

    name: str
    addresses: tuple[str, ...]
    network: Network
    kernel: KernelState
    powered: bool
    late: Callable[[], float] | None
    servers: dict[NodeId, "ServerProcess"]
    servers_ended: dict[NodeId, None]
    use_servers: dict[str, "ServerProcess"]

    def kill_export_server(self, head: NodeId, *, asked: bool = False) -> None: ...


class Served:
    """An export of a running server. Once it is `closed`, no request reaches `block` through it any
    more."""

    def __init__(
        self,
        host: Machine,
        export: Export,
        block: Block,
        is_slow: Callable[[Block], bool],
        *,
        write_back: bool = False,
    ) -> None:
        self.host = host
        self.export = export
        self.block = block
        self.closed = False
        self.write_back = write_back and export.transport is Transport.NBD
        self.name = write_back_name(export.name) if self.write_back else export.name
        self._has_written = False
        self._is_slow = is_slow
        self.taken: dict[asyncio.Task[object], None] = {}
        self._label = f"opened by qemu-storage-daemon for {export.head}"
        block.open(self._label)

    def takes_time(self) -> bool:
        """Returns whether a request may outlast its connection."""
        is_limited = self.host.kernel.interface.rate > 0
        return is_limited or self.host.late is not None or self._is_slow(self.block)

    def take(self, bio: Bio) -> "asyncio.Task[object]":
        """Executes a request that the server has read, even if its connection closes.

        Only a client that is still connected gets a reply (QEMU, nbd/server.c, nbd_trip).
        """
        task = self.host.kernel.spawn(self._do(bio))
        self.taken[task] = None
        task.add_done_callback(lambda ended: self.taken.pop(ended, None))
        return task

    async def _do(self, bio: Bio) -> object:
        if wait_s := self.host.kernel.interface.enter(self.host.kernel.loop.time()):
            await asyncio.sleep(wait_s)
        if self.host.late is not None:
            await asyncio.sleep(self.host.late())
        return await self.submit(bio)

    async def submit(self, bio: Bio) -> object:
        """Performs the I/O atomically (see DiskBlock).

        NBD servers flush each write before they reply, unless they are in write-back mode; the
        kernel's targets do not. QEMU skips flushes until it has written (block/io.c,
        bdrv_co_flush).
        """
        is_nbd = self.export.transport is Transport.NBD
        if bio.op is Op.FLUSH and is_nbd and not self._has_written:
            return None
        self._has_written |= bio.op in (Op.WRITE, Op.WRITE_META)
        result = await self.block.submit(bio)
        if bio.op is Op.WRITE and is_nbd and not self.write_back:
            await self.block.submit(Bio(Op.FLUSH, 0))
        return result

    def close(self) -> None:
        if not self.closed:
            self.closed = True
            self.block.close(self._label)


class ServerProcess:
    def __init__(self, spec: ExportServer) -> None:
        self.head = spec.head
        self.port = spec.port
        self.addresses: tuple[str, ...] = spec.addresses
        self.encryption: Encryption = spec.encryption
        self.exports: dict[ExtentId, Served] = {}
        self.lock = asyncio.Lock()
        self.main_thread = asyncio.Lock()

    def die(self) -> None:
        for served in self.exports.values():
            served.close()
        self.exports.clear()
