"""Simulates the servers that export a head's shared volumes."""

import asyncio

from vastskyd.model.cluster.network import USE_PORTS
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import ExtentId
from vastskyd.ports.transport import Export, ExportServer
from vastskyd.ports.use_servers import UseExport
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.devicemapper.device import DmBlock
from vastskyd.simulator.kernel.export_server import Machine, Served, ServerProcess

STOP_TIMEOUT_S = 45.0
_NODE = ExtentId("0" * 16)


class FakeUseServers:
    def __init__(self, host: Machine, door: Door) -> None:
        self._host = host
        self._kernel = host.kernel
        self._door = door

    async def names(self) -> tuple[str, ...]:
        async with self._door.step("uses.names"):
            return tuple(self._host.use_servers)

    async def start(self, name: str, export: UseExport, device: str) -> int:
        async with self._door.step("uses.start"):
            await self._stop(name)
            servers = self._host.use_servers
            taken = {each.port for each in servers.values()}
            port = next(port for port in USE_PORTS if port not in taken)
            spec = ExportServer(export.user, port, export.addresses, export.encryption)
            process = servers[name] = ServerProcess(spec)
            await self._door.point("uses.start.export")
            await self._kernel.latency()
            block = self._kernel.find(device) if self._kernel.has(device) else None
            if not isinstance(block, DmBlock) or servers.get(name) is not process:
                raise DeviceError(f"could not open {device}")
            served = Export(export.user, _NODE, 0, export.name)
            process.exports[_NODE] = Served(self._host, served, block, lambda _: True)
            block.programs[_program(name)] = lambda: self._end(name, process)
            return port

    async def stop(self, name: str) -> None:
        async with self._door.step("uses.stop"):
            await self._stop(name)

    async def terminate(self, name: str) -> None:
        async with self._door.step("uses.terminate"):
            if (process := self._host.use_servers.get(name)) is not None:
                self._end(name, process)

    async def _stop(self, name: str) -> None:
        await self._kernel.latency()
        if (process := self._host.use_servers.get(name)) is None:
            return
        _, left = await asyncio.wait((self._end(name, process),), timeout=STOP_TIMEOUT_S)
        self._door.check()
        if left:
            raise DeviceError(f"the export server {name} is still running")

    def _end(self, name: str, process: ServerProcess) -> "asyncio.Task[None]":
        """Stops the process, which keeps the device open until its I/O has returned."""
        for served in process.exports.values():
            served.closed = True
        self._host.network.changed.fire()
        return self._kernel.spawn(self._exit(name, process))

    async def _exit(self, name: str, process: ServerProcess) -> None:
        for served in list(process.exports.values()):
            if served.taken:
                await asyncio.wait(served.taken)
        if self._host.use_servers.get(name) is not process:
            return
        del self._host.use_servers[name]
        for served in process.exports.values():
            served.closed = False
            served.close()
            assert isinstance(served.block, DmBlock)
            served.block.programs.pop(_program(name), None)


def _program(name: str) -> str:
    return f"qemu-storage-daemon ({name})"
