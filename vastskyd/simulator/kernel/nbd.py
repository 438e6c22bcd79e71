"""Simulates the kernel's NBD connections to exports of other hosts.

A connection is detected as dead when the server's host resets it, after LINK_DEAD_S without any
packet, or when a request times out. New I/O on it then fails. I/O in flight fails at its own
timeout, or when the device is disconnected (drivers/block/nbd.c: recv_work ends no request,
nbd_xmit_timeout and nbd_clear_que do). A dead connection never recovers. Requests that the server
has already read are still executed, late and in any order.

iSCSI and NVMe/TCP fail their requests as soon as the connection dies. An iSCSI connection does not
notice silence while the target has one of its requests, behind which its ping may wait.
"""

import asyncio
import math
from collections.abc import Container

import msgspec

from vastskyd.model.cluster.network import ISCSI_PORT, NVME_PORT
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import PathName, UseName
from vastskyd.model.errors import DeniedError, NotFoundError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, LegPath
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import Bio, Block, IoError
from vastskyd.simulator.kernel.export_server import Machine, Served
from vastskyd.simulator.loop import Signal
from vastskyd.transports.nbd.queue_limits import REQUESTS

CONNECT_TIMEOUT_S = 3.0
LINK_DEAD_S = 1.6
# An NVMe disconnect relies on a request's timeout, which the block layer rounds up.
_NVME_ABORT_S = 1.0


class LinkLostError(IoError):
    """No more packets arrive from the server."""


class NbdBlock(Block):
    """A connection's device.

    It is `alive` until the connection is detected as dead; then its I/O fails. It is `connected`
    until it is disconnected, and after that exists only while it is open.
    """

    def __init__(
        self,
        host: Machine,
        name: str,
        path_name: PathName,
        served: Served,
        timeout_s: float,
    ) -> None:
        super().__init__(host.kernel, name, served.block.size_bytes)
        self.path_name = path_name
        self.connected = True
        self.alive = True
        self._served = served
        self._host = host
        self._network = path_name.network
        self._timeout_s = timeout_s or math.inf
        self._changed = Signal()
        self._at_target = 0
        self._slots = asyncio.Semaphore(REQUESTS)
        self._transport = served.export.transport
        size_bytes = self.size_bytes if UseName.of_path(path_name) else 0
        self._shown = LegPath(self.path, path_name, True, self._transport, size_bytes)
        # An NBD server returns EIO for any error, and an iSCSI target "not ready" (iblock in
        # drivers/target), so the path is blamed. NVMe reports a medium error (blk_to_nvme_status).
        self.tells_of_media = self._transport is Transport.NVME
        self._watcher = self.kernel.spawn(self._watch())

    def shown(self) -> LegPath:
        """Returns the path's description, which is cached until it changes."""
        if self._shown.alive is not self.alive:
            self._shown = msgspec.structs.replace(self._shown, alive=self.alive)
        return self._shown

    def _reachable(self) -> bool:
        server = self._served.host
        net = self._host.network
        return server.powered and net.data_ok(self._host.name, server.name, self._network)

    async def submit(self, bio: Bio) -> object:
        async with self._slots:
            self.io.begin(began_s := self.kernel.loop.time())
            try:
                return await self._submit(bio)
            finally:
                self.io.end(bio.op, began_s, self.kernel.loop.time())

    async def _submit(self, bio: Bio) -> object:
        if not self.alive:
            raise IoError(f"{self.name}: not connected")
        deadline_s = self.kernel.loop.time() + self._timeout_s
        try:
            return await self._carry(bio)
        except LinkLostError:
            if self._transport is Transport.NVME and not self.connected:
                await asyncio.sleep(_NVME_ABORT_S)
            if self._transport is not Transport.NBD:
                raise
            while self.connected and (left_s := deadline_s - self.kernel.loop.time()) > 0:
                await self._wait(left_s)
            raise

    async def _carry(self, bio: Bio) -> object:
        await self.kernel.latency()
        await self._until_through()
        if self._served.closed:
            raise LinkLostError(f"{self.name}: the export is gone")
        if self._served.takes_time():
            self._at_target += 1
            try:
                result = await self._answer(self._served.take(bio))
            finally:
                self._at_target -= 1
        else:
            result = await self._served.submit(bio)
        await self.kernel.latency()
        await self._until_through()
        return result

    async def _answer(self, taken: "asyncio.Task[object]") -> object:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + self._timeout_s
        taken.add_done_callback(lambda _: self._changed.fire())
        while not taken.done():
            if not self.alive:
                raise LinkLostError(f"{self.name}: connection lost")
            if loop.time() >= deadline_s:
                self._lose()
                raise IoError(f"{self.name}: no answer in time")
            await self._wait(deadline_s - loop.time())
        if self._served.closed and UseName.of_path(self.path_name):
            raise LinkLostError(f"{self.name}: the server no longer answers")
        if taken.cancelled():
            while self._transport is Transport.ISCSI and self.alive:
                await self._wait(math.inf)
            raise IoError(f"{self.name}: the server lost power")
        return taken.result()

    async def _wait(self, most_s: float) -> None:
        self.kernel.slow_requests += 1
        self.kernel.request_waits.fire()
        try:
            await (self._changed.wait() if most_s == math.inf else self._changed.wait_for(most_s))
        finally:
            self.kernel.slow_requests -= 1

    def _lose(self) -> None:
        self.alive = False
        self._changed.fire()
        self.kernel.notify()

    async def _until_through(self) -> None:
        """Waits until the network works, or raises IoError.

        A reply in flight on a dying connection is lost.
        """
        while True:
            if not self.alive:
                raise LinkLostError(f"{self.name}: connection lost")
            if self._reachable() and not self._served.closed:
                return
            await (
                self._changed.wait() if self._transport is Transport.NBD else self._wait(math.inf)
            )

    async def _watch(self) -> None:
        net = self._host.network
        while self.alive:
            if self._reachable():
                if self._served.closed:
                    break
                await net.changed.wait()
                self._changed.fire()
            elif not await self._back_within(self._silent_s()):
                break
        if self.alive:
            self._lose()

    def _silent_s(self) -> float:
        is_blind = self._transport is Transport.ISCSI and self._at_target
        return REQUEST_TIMEOUT_S if is_blind else LINK_DEAD_S

    async def _back_within(self, limit_s: float) -> bool:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + limit_s
        while loop.time() < deadline_s:
            await self._host.network.changed.wait_for(deadline_s - loop.time())
            if self._reachable():
                self._changed.fire()
                return True
        return False

    def disconnect(self) -> None:
        self.connected = False
        self.alive = False
        self.size_bytes = 0
        self._watcher.cancel()
        self._changed.fire()
        self.kernel.notify()
        self.forget_if_unused()

    def close(self, by: str) -> None:
        super().close(by)
        self.forget_if_unused()

    def forget_if_unused(self) -> None:
        if not self.connected and not self.users:
            self.kernel.blocks.pop(self.name, None)


class FakeNbd:
    def __init__(self, host: Machine, door: Door) -> None:
        self._host = host
        self._kernel = host.kernel
        self._door = door

    def transports(self) -> tuple[Transport, ...]:
        return tuple(Transport)

    async def paths(self, owners: Container[str] | None = None) -> tuple[LegPath, ...]:
        async with self._door.step("nbd.devices"):
            blocks = self._kernel.blocks.values()
            found = [block.shown() for block in blocks if isinstance(block, NbdBlock)]
            return tuple([each for each in found if owners is None or each.name.owner in owners])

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
        """Returns the existing device if the path is connected and alive."""
        async with self._door.step("nbd.connect"):
            for block in self._kernel.blocks.values():
                if isinstance(block, NbdBlock) and block.path_name == path and block.alive:
                    return block.path
            await self._kernel.latency()
            served = await self._find(endpoint, export_name, encryption, server, source_address)
            name = self._kernel.free_name("nbd")
            device = NbdBlock(self._host, name, path, served, timeout_s)
            self._kernel.blocks[name] = device
            self._kernel.notify()
            return device.path

    async def _find(
        self,
        endpoint: Endpoint,
        export_name: str,
        encryption: Encryption,
        server: NodeId,
        source_address: str,
    ) -> Served:
        net = self._host.network
        where = f"{endpoint.address}:{endpoint.port}"
        if source_address not in self._host.addresses:
            raise UnreachableError(f"{source_address} is not an address of this host")
        target = net.host_at(endpoint.address)
        network = endpoint.network
        if (
            target is None
            or not target.powered
            or target.addresses.index(endpoint.address) != network
            or not net.data_ok(self._host.name, target.name, network)
            or net.is_closed(target.name, endpoint.port)
        ):
            await asyncio.sleep(CONNECT_TIMEOUT_S)
            raise UnreachableError(f"{where} does not answer")
        if endpoint.transport is not Transport.NBD:
            return _served_by_kernel(target, endpoint, export_name)
        servers = (*target.servers.values(), *target.use_servers.values())
        process = next((s for s in servers if s.port == endpoint.port), None)
        if process is None:
            raise UnreachableError(f"{where} refuses the connection")
        if source_address not in process.addresses or encryption is not process.encryption:
            raise DeniedError(f"{where} does not admit {source_address}")
        if encryption is Encryption.TLS:
            if target.name != server:
                raise DeniedError(f"{where} is {target.name}, not {server}")
            if process.head != self._host.name:
                raise DeniedError(f"{where} serves {process.head}, not {self._host.name}")
        for served in process.exports.values():
            if (served.name, served.export.transport) == (export_name, Transport.NBD):
                return served
        raise NotFoundError(f"{where} has no export {export_name}")

    async def disconnect(self, device: str, *, at_once: bool = False) -> None:
        async with self._door.step("nbd.disconnect"):
            block = self._kernel.blocks.get(device.removeprefix("/dev/"))
            if isinstance(block, NbdBlock) and block.connected:
                block.disconnect()

    def event_fd(self) -> None:
        """Returns nothing to poll: FakeKernel.wait_change notices all changes."""

    def take_events(self) -> None:
        pass


def _served_by_kernel(target: Machine, endpoint: Endpoint, export_name: str) -> Served:
    """Returns the export of a kernel target.

    All targets of a transport share one port, and the export's name is the head's secret.
    """
    if (
        endpoint.port
        != {Transport.ISCSI: ISCSI_PORT, Transport.NVME: NVME_PORT}[endpoint.transport]
    ):
        raise UnreachableError(f"{endpoint.address}:{endpoint.port} refuses the connection")
    for process in target.servers.values():
        for served in process.exports.values():
            if (served.export.name, served.export.transport) == (export_name, endpoint.transport):
                return served
    raise NotFoundError(f"{endpoint.address} has no target for {export_name}")
