"""Exports shared volumes to other hosts, with one instance of vastsky-export@.service per use."""

import errno
import socket
from pathlib import Path

from vastskyd.model.cluster.network import USE_PORTS
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.export_names import export_unit, is_use_server
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export, ExportServer, Runner
from vastskyd.ports.use_servers import UseExport
from vastskyd.transports.nbd import qmp_commands
from vastskyd.transports.nbd.qmp import listens
from vastskyd.transports.nbd.target import QMP_TIMEOUT_S, START_TIMEOUT_S, QemuExports, open_device

# A server has a single export, so its node needs no distinct name.
_NODE = ExtentId("0" * 16)


class QemuUseServers(QemuExports):
    """Implements ports.UseServers. The methods of QemuExports take a server's name as its head."""

    def __init__(
        self, runtime_dir: Path, credentials_dir: Path, run: Runner, ports: range = USE_PORTS
    ) -> None:
        super().__init__(runtime_dir, credentials_dir, run)
        self._ports = ports
        self._starting: set[int] = set()

    def _running(self) -> list[NodeId]:
        return [NodeId(path.parent.name) for path in self._sockets() if _is_ours(path)]

    async def names(self) -> tuple[str, ...]:
        return tuple(self._running())

    async def start(self, name: str, export: UseExport, device: str) -> int:
        await self.stop(name)
        port = self._free_port()
        server = ExportServer(NodeId(name), port, export.addresses, export.encryption, export.user)
        self._starting.add(port)
        try:
            await self._admit(server)
            await self._start(server)
        finally:
            self._starting.discard(port)
        served = Export(server.head, _NODE, 0, export.name)
        try:
            async with self._server(server.head) as qmp:
                await open_device(qmp, qmp_commands.add_volume_node(served, device))
                command, arguments = qmp_commands.add_export(served)
                await qmp.execute(command, QMP_TIMEOUT_S, **arguments)
        except NotFoundError as error:
            raise DeviceError(f"the export server for {export.user} has exited") from error
        return port

    async def stop(self, name: str) -> None:
        """Stops the server if its socket is open. QEMU closes its monitor's socket after its last
        request has completed (main in storage-daemon/qemu-storage-daemon.c). If it is killed, the
        kernel closes the socket after the last thread has returned from its I/O."""
        self._deaths.forget(NodeId(name))
        if listens(self._socket(NodeId(name))):
            await self.stop_server(NodeId(name))

    async def terminate(self, name: str) -> None:
        await self._run(("systemctl", "kill", export_unit(NodeId(name))), START_TIMEOUT_S)

    def _free_port(self) -> int:
        for port in self._ports:
            if port not in self._starting and _is_free(port):
                return port
        raise DeviceError(
            f"the ports {self._ports[0]} to {self._ports[-1]} for shared volumes are all in use",
            hint="move some volumes to the hosts that use them: `vastskyctl volume move NAME HEAD`",
        )


def _is_ours(path: Path) -> bool:
    return is_use_server(path.parent.name)


def _is_free(port: int) -> bool:
    """Checks both families, because QEMU starts if it can bind either."""
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            with socket.socket(family) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind(("", port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return False
    return True
