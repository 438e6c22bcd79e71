"""Simulates the export servers of a storage host.

They survive the end of vastskyd, but not a power failure.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DeviceError,
    NotFoundError,
    UnreachableError,
)
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export, ExportServer
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import Block
from vastskyd.simulator.kernel.devicemapper.device import DmBlock
from vastskyd.simulator.kernel.devicemapper.pool import ThinTable
from vastskyd.simulator.kernel.disks import DiskBlock
from vastskyd.simulator.kernel.export_server import Machine, Served, ServerProcess

ENDED_LOOK_S = 60.0
DRAIN_TIMEOUT_S = 10.0
END_PATHS_S = 3.0
# The CPU time of vastskyd and QEMU 10 for one change among 360 exports, on a 2.0 GHz Xeon.
_ADD_COST_S, _REMOVE_COST_S, _END_PATHS_COST_S = 0.006, 0.004, 0.005


def _is_slow(block: Block) -> bool:
    """Returns whether I/O may wait: on a slow disk, or in a clone's source, whose legs queue it."""
    if isinstance(block, DiskBlock):
        return block.media.takes_time
    if isinstance(block, DmBlock):
        return isinstance(block.table, ThinTable) or any(map(_is_slow, block.below()))
    return False


def _require_no_hung_disk(server: ServerProcess, extent: ExtentId) -> None:
    """As in the real target: changing one export would pause all while another one drains."""
    if any(each.closed and each.taken for key, each in server.exports.items() if key != extent):
        raise BusyError(f"the export server for {server.head} waits for a disk")


class FakeExports:
    """Simulates the target of one storage host."""

    def __init__(self, host: Machine, door: Door) -> None:
        self._host = host
        self._kernel = host.kernel
        self._door = door

    async def exports(self, extent: ExtentId | None = None) -> tuple[Export, ...]:
        async with self._door.step("exports.exports"):
            return tuple(
                served.export
                for server in self._host.servers.values()
                for served in server.exports.values()
                if extent in (None, served.export.extent)
            )

    async def servers(self) -> tuple[NodeId, ...]:
        async with self._door.step("exports.servers"):
            return tuple(self._host.servers)

    async def running(self) -> tuple[ExportServer, ...]:
        async with self._door.step("exports.running"):
            return tuple(
                ExportServer(server.head, server.port, server.addresses, server.encryption)
                for server in self._host.servers.values()
            )

    async def ensure_server(self, server: ExportServer) -> None:
        """Starts a new process if the port or encryption differs. New addresses do not need one."""
        async with self._door.step("exports.ensure_server"):
            await self._kernel.latency()
            old = self._host.servers.get(server.head)
            if old is not None and (old.port, old.encryption) == (server.port, server.encryption):
                old.addresses = server.addresses
                return
            if any(
                process.port == server.port and process.head != server.head
                for process in self._host.servers.values()
            ):
                raise DeviceError(f"port {server.port} is in use")
            self._host.kill_export_server(server.head, asked=True)
            self._host.servers[server.head] = ServerProcess(server)

    async def stop_server(self, head: NodeId) -> None:
        async with self._door.step("exports.stop_server"):
            await self._kernel.latency()
            self._host.kill_export_server(head, asked=True)

    async def add(self, export: Export, device: str, *, unaligned: bool = False) -> None:
        async with self._door.step("exports.add"):
            await self._work(export.head, _ADD_COST_S)
            await self._kernel.latency()
            for running in (
                served.export
                for process in self._host.servers.values()
                for served in process.exports.values()
                if served.export.extent == export.extent
            ):
                if running == export:
                    return
                raise ConflictError(
                    f"{export.extent} is served to {running.head} at epoch {running.epoch}"
                )
            server = self._host.servers.get(export.head)
            if server is None:
                raise DeviceError(f"no export server runs for {export.head}")
            _require_no_hung_disk(server, export.extent)
            try:
                block = self._kernel.find(device)
            except NotFoundError as error:  # QEMU has one class of errors
                raise DeviceError(f"could not open {device}") from error
            server.exports[export.extent] = Served(self._host, export, block, _is_slow)

    async def remove(self, head: NodeId, extent: ExtentId) -> None:
        async with self._door.step("exports.remove"), self._server(head, _REMOVE_COST_S) as server:
            served = None if server is None else server.exports.get(extent)
            if server is None or served is None:
                return
            served.close()
            self._host.network.changed.fire()
            if await self._left(served, DRAIN_TIMEOUT_S):  # QEMU closes the device only then
                raise UnreachableError(f"the server for {head} does not answer")
            server.exports.pop(extent, None)

    async def end_paths(
        self, head: NodeId, extent: ExtentId, epoch: int, *, write_back: bool = False
    ) -> None:
        async with (
            self._door.step("exports.end_paths"),
            self._server(head, _END_PATHS_COST_S) as server,
        ):
            served = None if server is None else server.exports.get(extent)
            if server is None or served is None or served.export.epoch != epoch:
                raise NotFoundError(f"{extent} is not served to {head} at epoch {epoch}")
            _require_no_hung_disk(server, extent)
            served.close()
            self._host.network.changed.fire()
            if await self._left(served, END_PATHS_S):
                # As in the real target: the export disappears once the requests complete, and `add`
                # restores it.
                self._kernel.spawn(self._forget(server, served))
                raise BusyError(f"the disk of {extent} still holds requests")
            if self._host.servers.get(head) is not server:
                raise UnreachableError(f"the server for {head} has ended")
            server.exports[extent] = Served(
                self._host, served.export, served.block, _is_slow, write_back=write_back
            )

    @contextlib.asynccontextmanager
    async def _server(self, head: NodeId, cost_s: float) -> AsyncIterator[ServerProcess | None]:
        """Excludes other changes of the server's exports, like the real target's lock."""
        await self._work(head, cost_s)
        await self._kernel.latency()
        server = self._host.servers.get(head)
        async with contextlib.nullcontext() if server is None else server.lock:
            yield self._host.servers.get(head)

    async def _work(self, head: NodeId, cost_s: float) -> None:
        """Occupies the server, which makes one change at a time."""
        if self._kernel.export_cost_factor and (server := self._host.servers.get(head)):
            async with server.main_thread:
                await asyncio.sleep(self._kernel.export_cost_factor * cost_s)

    async def _forget(self, server: ServerProcess, served: Served) -> None:
        await self._left(served, None)
        if server.exports.get(served.export.extent) is served:
            del server.exports[served.export.extent]

    @staticmethod
    async def _left(served: Served, timeout_s: float | None) -> "set[asyncio.Task[object]]":
        """Returns the requests that are still in flight on the disk after `timeout_s`."""
        left = {*served.taken, *served.block.in_flight()}
        if left:
            _, left = await asyncio.wait(left, timeout=timeout_s)
        return left

    async def ended(self) -> NodeId:
        while not self._host.servers_ended:
            await self._host.network.changed.wait_for(ENDED_LOOK_S)
            self._door.check()
        head = next(iter(self._host.servers_ended))
        del self._host.servers_ended[head]
        return head
