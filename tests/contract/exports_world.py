"""Provides targets for the contract of exports, with devices to serve and a head that connects.

A new target gets a world of its own here, and is named in WORLDS. In a guest of the lab
(VASTSKY_CONTRACT_WORLD=lab) the shipped unit runs under the real systemd.
"""

import asyncio
import glob
import importlib
import os
import shutil
import subprocess
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Protocol

from tests.free_port import free_port
from tests.requirements import require_loop_devices, require_program
from tests.transports.authority import Authority
from tests.transports.nbd_client import NbdClient, RefusedError
from tests.transports.systemd import THREADS_MAX, UNIT, ChildSystemd
from vastskyd.kernel.subprocesses import run
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.ids import NodeId
from vastskyd.ports.transport import ExportServer, Target
from vastskyd.ports.use_servers import UseServers
from vastskyd.transports.nbd.target import QemuExports
from vastskyd.transports.nbd.use_servers import QemuUseServers

DEVICE_BYTES = 8 << 20


class Connection(Protocol):
    """A head's open connection to an export."""

    async def alive(self) -> bool:
        """Does a request still get an answer?"""


class ExportsWorld(Protocol):
    exports: Target

    def devices(self) -> tuple[str, ...]:
        """Two block devices of this host, at least."""

    def server(self, head: NodeId) -> ExportServer:
        """A server that this host can run for the head."""

    async def connect(self, server: ExportServer, name: str) -> Connection | None:
        """None: the server does not let the head have an export of that name."""

    def restarted(self) -> Target:
        """The exports as a vastskyd that was just started has them; `exports` from now on."""

    async def crash(self, head: NodeId) -> None:
        """The head's server is killed."""

    def use_servers(self) -> UseServers:
        """The servers of shared volumes, as a vastskyd that was just started has them."""

    async def base(self) -> str:
        """A device that they can export."""


class _Client:
    def __init__(self, client: NbdClient) -> None:
        self._client = client

    async def alive(self) -> bool:
        try:
            await asyncio.to_thread(self._client.read, 0, 4096)
        except (RefusedError, OSError):
            self._client.close()
            return False
        return True

    def close(self) -> None:
        self._client.close()


class QemuWorld:
    """Runs the real qemu-storage-daemon as the shipped unit says, over loop devices."""

    def __init__(self, run: Path, devices: tuple[str, ...], binary: tuple[str, ...]) -> None:
        self._run = run
        self._devices = devices
        self._ports: dict[NodeId, int] = {}
        self._clients: list[_Client] = []
        self.systemd = ChildSystemd(run, binary)
        self.exports: Target = self.restarted()

    def devices(self) -> tuple[str, ...]:
        return self._devices

    def server(self, head: NodeId) -> ExportServer:
        port = self._ports.setdefault(head, free_port())
        return ExportServer(head, port, ("127.0.0.1",), Encryption.NONE)

    async def connect(self, server: ExportServer, name: str) -> Connection | None:
        try:
            client = _Client(await asyncio.to_thread(NbdClient, server.port, name))
        except (RefusedError, OSError):
            return None
        self._clients.append(client)
        return client

    def restarted(self) -> Target:
        self.exports = QemuExports(
            self._run / "vastsky", self._run / "credentials", self.systemd, THREADS_MAX
        )
        return self.exports

    async def crash(self, head: NodeId) -> None:
        await self.systemd.stop(f"vastsky-export@{head}.service", kill=True)

    def use_servers(self) -> UseServers:
        ports = range(first := free_port(), first + 20)
        return QemuUseServers(self._run / "vastsky", self._run / "credentials", self.systemd, ports)

    async def base(self) -> str:
        return self._devices[0]

    async def down(self) -> None:
        for client in self._clients:
            client.close()
        await self.systemd.stop_all()


class SystemdWorld(QemuWorld):
    """Lets the systemd of a lab's guest start the shipped unit, over device-mapper devices."""

    def __init__(self, devices: tuple[str, ...]) -> None:
        super().__init__(Path("/run"), devices, ())
        shutil.rmtree("/run/vastsky/tls", ignore_errors=True)
        self.authority = Authority(Path("/run/vastsky/tls"))
        self.authority.issue("store1", "server")

    def restarted(self) -> Target:
        self.exports = QemuExports(Path("/run/vastsky"), Path("/run/credentials"), run)
        return self.exports

    async def crash(self, head: NodeId) -> None:
        await run(("systemctl", "kill", "--signal=KILL", f"vastsky-export@{head}.service"), 10)
        state = ("systemctl", "is-active", f"vastsky-export@{head}.service")
        for _ in range(100):
            if (await run(state, 10, ok=(0, 3))).output.strip() in ("inactive", "failed"):
                return
            await asyncio.sleep(0.1)
        raise AssertionError("systemd did not notice")

    def use_servers(self) -> UseServers:
        return QemuUseServers(Path("/run/vastsky"), Path("/run/credentials"), run)

    async def down(self) -> None:
        await super().down()
        for head in await self.exports.servers():
            await self.exports.stop_server(head)
        for name in await self.use_servers().names():
            await self.use_servers().stop(name)


@asynccontextmanager
async def systemd_world() -> AsyncIterator[SystemdWorld]:
    """Needs a guest with a spare disk. Installs the unit until the next boot."""
    if not (installed := Path("/run/systemd/system", UNIT.name)).exists():
        shutil.copy(UNIT, installed)
        await run(("systemctl", "daemon-reload"), 30)
    disk = sorted(glob.glob("/dev/disk/by-id/*store?-d?"))[0]
    names = [f"vastsky-contract-{number}" for number in range(2)]
    for number, name in enumerate(names):
        table = f"0 {DEVICE_BYTES // 512} linear {disk} {number * DEVICE_BYTES // 512}"
        uuid = f"VASTSKY-EXTENT-{number:016x}"
        await run(("dmsetup", "create", name, "--uuid", uuid, "--table", table), 10)
    world = SystemdWorld(tuple(f"/dev/mapper/{name}" for name in names))
    try:
        yield world
    finally:
        await world.down()
        for name in names:
            await run(("dmsetup", "remove", "--retry", name), 30)


def _loop_device(directory: Path, number: int) -> str:
    image = directory / f"disk{number}"
    image.write_bytes(b"")
    os.truncate(image, DEVICE_BYTES)
    # The lock of tests/kernel/loops.py, which a guest has not got.
    lock = f"{tempfile.gettempdir()}/vastsky-tests-losetup.lock"
    find = ["flock", lock, "losetup", "--find", "--show", str(image)]
    return subprocess.run(find, check=True, capture_output=True, text=True).stdout.strip()


def _detach(loops: list[str]) -> None:
    for loop in loops:
        subprocess.run(["losetup", "--detach", loop], check=True)


@asynccontextmanager
async def qemu_world() -> AsyncIterator[QemuWorld]:
    # VASTSKY_QSD: another qemu-storage-daemon's command line, to try several versions.
    binary = tuple(os.environ.get("VASTSKY_QSD", "qemu-storage-daemon").split())
    require_program(binary[0], "qemu-system-common")
    require_loop_devices()
    loops: list[str] = []
    # pytest's own directories are longer than a socket's name may be.
    with tempfile.TemporaryDirectory(prefix="vastsky") as name:
        try:
            loops += [_loop_device(Path(name), number) for number in range(2)]
            world = QemuWorld(Path(name), tuple(loops), binary)
            try:
                yield world
            finally:
                await world.down()
        finally:
            _detach(loops)


def fake_world() -> AbstractAsyncContextManager[ExportsWorld]:
    """The simulation's."""
    # By name: a guest has no tests.sim.
    simulated = importlib.import_module("tests.sim.contract_world")
    made: AbstractAsyncContextManager[ExportsWorld] = simulated.make_exports_world()
    return made


IN_LAB = os.environ.get("VASTSKY_CONTRACT_WORLD") == "lab"
WORLDS: dict[str, Callable[[], AbstractAsyncContextManager[ExportsWorld]]] = (
    {"systemd": systemd_world} if IN_LAB else {"qemu": qemu_world, "fake": fake_world}
)
