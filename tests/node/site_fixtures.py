"""Hosts on the loopback with real vastskyctl, D-Bus, daemons and certificates. Kernels, etcd and
the resolver are simulated."""

import asyncio
import shutil
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from tests.cli.conftest import runner
from tests.dbus.private_bus import private_bus
from tests.kernel.calls_here import CallsHere
from tests.waiting import HANG_LIMIT_S
from vastskyd.cli.main import main
from vastskyd.config.settings import Config
from vastskyd.dbus.server import serve
from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import NotLeadingError, UnreachableError
from vastskyd.node import daemon
from vastskyd.peers.hub import HubOptions
from vastskyd.ports.tasks import cancel_all
from vastskyd.simulator.kernel.host import FakeKernel
from vastskyd.simulator.world import World

_KERNEL: ContextVar[FakeKernel] = ContextVar("kernel")


def address(host: str) -> str:
    return f"127.0.0.{host[-1]}"


class Site:
    """Hosts host1, host2 and so on. They use the same port, each on its own address."""

    def __init__(self, root: Path, world: World) -> None:
        self.root, self.world = root, world
        self.hosts: dict[str, daemon.Host] = {}
        self.resolves = False
        self.moved: dict[str, str] = {}
        """The hosts that have another address than their first."""
        self.typing_on = ""
        self._running: dict[str, tuple[AsyncExitStack, str]] = {}
        with socket.create_server(("127.0.0.1", 0)) as free:
            self._port = free.getsockname()[1]

    def address(self, host: str) -> str:
        return self.moved.get(host, address(host))

    def state(self, host: str) -> Path:
        return self.root / host / "state"

    async def boot(self, name: str) -> None:
        if name not in self.world.hosts:
            self.world.add_host(name, Role.STORAGE, Role.HEAD, disks=1)
        if not self.world.hosts[name].powered:
            self.world.hosts[name].power_on()
        self.world.hosts[name].addresses = (self.address(name),)
        kernel: Any = FakeKernel(self.world.hosts[name], self.world.door(name))
        kernel.close, kernel.use_servers.running = lambda: None, kernel.exports.running
        kernel.trace_errors = asyncio.Event().wait
        _KERNEL.set(kernel)
        top = self.root / name
        top.mkdir(exist_ok=True)
        config = Config(state_dir=f"{top}/state", runtime_dir=f"{top}/run", port=self._port)
        host = self.hosts[name] = daemon.Host(config, CallsHere())
        stack = AsyncExitStack()
        bus = stack.enter_context(private_bus(top))
        self._running[name] = stack, bus
        stack.push_async_callback(cancel_all, asyncio.create_task(host.run()))
        stack.push_async_callback((await serve(host, bus)).close)

    async def stop(self, *names: str) -> None:
        for name in names:
            del self.hosts[name]
            await self._running.pop(name)[0].aclose()

    async def start(self, *names: str) -> None:
        for name in names:
            await self.boot(name)

    async def power_off(self, *names: str) -> None:
        await self.stop(*names)
        for name in names:
            self.world.hosts[name].power_cut()
            shutil.rmtree(self.root / name / "run")

    async def reinstall(self, *names: str) -> None:
        await self.stop(*names)
        for name in names:
            shutil.rmtree(self.root / name)
            self.world.reinstall(name)
            await self.boot(name)

    def move_disk(self, source: str, target: str) -> None:
        (media,) = self.world.hosts[source].media
        self.world.hosts[source].pull(media.serial)
        self.world.move_disk(media, target)

    async def run(self, host: str, command: str, *, fails: bool = False) -> str:
        self.typing_on = host
        env = {"DBUS_SYSTEM_BUS_ADDRESS": self._running[host][1]}
        with patch("vastskyd.cli.notices.is_attended", return_value=True):
            done = await asyncio.to_thread(runner().invoke, main, command.split(), env=env)
        output = (done.stdout + done.stderr).strip()
        assert bool(done.exit_code) == fails, output
        return output

    async def create(self, *names: str, options: str = "--one-manager") -> None:
        """Creates a cluster whose volume `data` has a copy on each host."""
        first = names[0]
        for name in names:
            await self.boot(name)
        await self.run(first, f"cluster init --name demo --address {address(first)} {options}")
        for name in names:
            if name != first:
                await self.join(name, first)
        if not options:
            await self.until(first, has_three_managers)
        for name in names:
            await self.run(name, f"disk enrol /dev/disk/by-id/{name}-0")
        await self.run(first, f"volume create data 64M --copies {len(names)}")

    async def join(self, host: str, to: str, options: str = "", *, fails: bool = False) -> str:
        token = await self.run(to, "cluster token")
        command = f"join {token} --address {self.address(host)} {options}"
        return await self.run(host, command, fails=fails)

    async def found(self, host: str, options: str = "", *, fails: bool = False) -> str:
        command = f"cluster init --from-disks --address {address(host)} {options}"
        return await self.run(host, command, fails=fails)

    async def status(self, host: str) -> views.ClusterStatus:
        answer = await self.hosts[host].forward(requests.ShowStatus())
        assert isinstance(answer, views.ClusterStatus)
        return answer

    async def until(self, host: str, holds: Callable[[views.ClusterStatus], object]) -> None:
        now_s, seen = asyncio.get_running_loop().time, None
        deadline_s = now_s() + HANG_LIMIT_S
        while now_s() < deadline_s:
            with suppress(UnreachableError, NotLeadingError):
                if holds(seen := await self.status(host)):
                    return
            await asyncio.sleep(0.1)
        pytest.fail(f"the condition never held; last status: {seen}")


def has_three_managers(status: views.ClusterStatus) -> bool:
    return len(status.managers) == 3 and not status.jobs_running


@pytest.fixture
async def site(
    root: Path, world: World, fake_etcd: None, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Site]:
    site, resolve = Site(root, world), socket.getaddrinfo

    def on_loopback(host: str, *more: Any) -> Any:
        if not (host.startswith("127.") or site.resolves):
            raise socket.gaierror(socket.EAI_NONAME, "unknown name")
        return resolve(host if host.startswith("127.") else address(host), *more)

    def options(**given: Any) -> HubOptions:
        return HubOptions(**given, host=site.address(given["identity"].node))

    async def systemctl(argv: tuple[str, ...], timeout_s: float) -> Outcome:
        return Outcome(argv, 0, "0\n", "")

    monkeypatch.setattr(socket, "getaddrinfo", on_loopback)
    monkeypatch.setattr(socket, "gethostname", lambda: site.typing_on)
    monkeypatch.setattr("signal.signal", lambda *_: None)  # vastskyctl runs in a thread
    monkeypatch.setattr(daemon, "HubOptions", options)
    monkeypatch.setattr(daemon, "_run", systemctl)
    monkeypatch.setattr(daemon, "HostKernel", lambda *_: _KERNEL.get())
    monkeypatch.setattr(daemon, "make_target", lambda *_: _KERNEL.get().exports)
    monkeypatch.setattr(daemon, "LinuxDisks", lambda _: _KERNEL.get().disks)
    monkeypatch.setattr(daemon, "LinuxSmart", lambda: _KERNEL.get().smart)
    monkeypatch.setattr("vastskyd.peers.old_managers._LISTEN_S", 0.0)
    monkeypatch.setattr("vastskyd.manager.recovery_mode._CONNECT_TIME_S", 0.0)
    monkeypatch.setattr("vastskyd.manager.returning_hosts._SETTLE_S", 0.5)
    yield site
    await site.stop(*site.hosts)
    for name in world.hosts:
        world.power_cut(name)
