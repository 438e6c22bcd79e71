"""Founds a cluster again from its disks: vastskyctl, D-Bus, daemons and certificates are real, on
the loopback. Kernels, etcd and the resolver are simulated."""

import asyncio
import re
import shutil
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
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
from vastskyd.node import daemon
from vastskyd.node.export_certificates import ServerCertificates
from vastskyd.peers.authorities import read_files, write_files
from vastskyd.peers.hub import HubOptions
from vastskyd.peers.limits import WireLimits
from vastskyd.ports.tasks import cancel_all
from vastskyd.simulator.kernel.host import FakeKernel
from vastskyd.simulator.world import World

GUIDE = Path(__file__).parents[2] / "docs/guide/reinstallation.md"
_KERNEL: ContextVar[FakeKernel] = ContextVar("kernel")


def address(host: str) -> str:
    return f"127.0.0.{host[-1]}"


class Site:
    """Hosts host1, host2 and so on. They use the same port, each on its own address."""

    def __init__(self, root: Path, world: World) -> None:
        self.root, self.world = root, world
        self.hosts: dict[str, daemon.Host] = {}
        self.resolves = False
        self.typing_on = ""
        self._running: dict[str, tuple[AsyncExitStack, str]] = {}
        with socket.create_server(("127.0.0.1", 0)) as free:
            self._port = free.getsockname()[1]

    async def boot(self, name: str) -> None:
        if name not in self.world.hosts:
            self.world.add_host(name, Role.STORAGE, Role.HEAD, disks=1).addresses = (address(name),)
        kernel: Any = FakeKernel(self.world.hosts[name], self.world.door(name))
        kernel.close, kernel.use_servers.running = lambda: None, kernel.exports.running
        _KERNEL.set(kernel)
        top = self.root / name
        top.mkdir()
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
        command = f"join {token} --address {address(host)} {options}"
        return await self.run(host, command, fails=fails)

    async def found(self, host: str, options: str = "", *, fails: bool = False) -> str:
        command = f"cluster init --from-disks --address {address(host)} {options}"
        return await self.run(host, command, fails=fails)

    async def status(self, host: str) -> views.ClusterStatus:
        answer = await self.hosts[host].forward(requests.ShowStatus())
        assert isinstance(answer, views.ClusterStatus)
        return answer

    async def until(self, host: str, holds: Callable[[views.ClusterStatus], object]) -> None:
        async with asyncio.timeout(HANG_LIMIT_S):
            while not holds(await self.status(host)):  # noqa: ASYNC110
                await asyncio.sleep(0.1)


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
        return resolve(address(host), *more)

    def options(**given: Any) -> HubOptions:
        return HubOptions(**given, host=address(given["identity"].node))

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


async def test_the_guide_works_as_printed(site: Site) -> None:
    await site.create("host1", "host2", "host3", options="")
    await site.run("host1", "volume attach data host2")
    cluster, token = (await site.status("host1")).cluster, "vsky1-..."
    await site.reinstall(*site.hosts)
    page = GUIDE.read_text().replace("10.0.1.", "127.0.0.").replace("c0ffee0123456789", cluster)
    steps = re.findall(r"(host\d)# vastskyctl (.*?)\n(.*?)(?=host\d#|```)", page, re.S)
    assert len(steps) == page.count("# vastskyctl") > 0
    for host, command, printed in steps:
        typed = command.replace("vsky1-...", token)
        output = await site.run(host, typed, fails="hint:" in printed)
        token = output if output.startswith("vsky1-") else token
        assert output.replace(token, "vsky1-...").split() == printed.split(), output
    await site.until("host3", lambda now: has_three_managers(now) and now.health == "ok")
    assert (await site.status("host3")).cluster == cluster


async def test_survivors_get_new_certificates(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.create("host1", "host2", "host3")
    await site.run("host1", "volume attach data host2")
    await site.reinstall("host1")
    assert "cluster init --from-disks" in await site.run("host2", "cluster recover", fails=True)
    restarted = set()

    async def stop_foreign(_: ServerCertificates, tls: Path) -> None:
        restarted.add(tls.parents[1].name)

    monkeypatch.setattr(ServerCertificates, "stop_foreign", stop_foreign)
    site.resolves = True
    await site.found("host1", "--one-manager")
    assert "warning" not in await site.join("host2", "host1")
    assert "node host3" in await site.run("host2", "cluster recover --yes", fails=True)
    assert not restarted
    await site.run("host2", "cluster recover --yes --allow-missing")
    assert "warning" not in await site.join("host3", "host1")
    await site.until("host1", lambda now: now.nodes_online == len(restarted) == 3)
    assert [each.name for each in site.hosts["host2"].local().volumes] == ["data"]


async def test_a_survivor_succeeds_its_manager_only_once_that_is_lost(site: Site) -> None:
    await site.create("host1", "host2")
    assert "is a manager" in await site.found("host1", fails=True)
    assert "answers at 127.0.0.1" in await site.found("host2", fails=True)
    await site.reinstall("host1")
    assert "stays node host2" in await site.found("host2", "--node other2", fails=True)
    await site.run("host2", "cluster init --from-disks")
    await site.boot("host3")  # a simulated kernel cannot change its name
    site.move_disk("host1", "host3")
    assert "were in node host1" in await site.join("host3", "host2")
    assert "2 of 2" in await site.run("host2", "cluster recover --yes")
    await site.run("host3", "volume attach data host3")
    await site.until("host3", lambda now: now.volumes_redundant)


async def test_an_old_manager_is_found_by_name_or_address(site: Site) -> None:
    await site.create("host1", "host2", "host3")
    await site.reinstall("host2")
    assert "answers at 127.0.0.1" in await site.found("host2", "--peer 127.0.0.1", fails=True)
    site.resolves = True
    assert "answers at host1" in await site.found("host2", fails=True)
    site.resolves = False
    await site.found("host2")
    assert "manager host1 answers" in await site.join("host3", "host2", fails=True)
    assert "also founded again" in await site.join("host2", "host1", fails=True)


async def test_a_surviving_manager_keeps_the_last_records(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An old manager is found when it dials. One that is missed refuses to join."""
    await site.create("host1", "host2", "host3", options="")
    await site.reinstall("host2")
    with monkeypatch.context() as patch:
        patch.setattr("vastskyd.peers.old_managers._LISTEN_S", WireLimits().reconnect_max_s + 1)
        assert "answers at 127.0.0.1" in await site.found("host2", fails=True)
    await site.reinstall("host1")
    await site.found("host1")
    refusal = await site.join("host3", "host1", fails=True)
    assert "`vastskyctl cluster recover --again --dry-run` on host3" in refusal
    assert Role.MANAGER in site.hosts["host3"].local().roles


async def test_disks_that_disable_tls_are_reported(site: Site) -> None:
    await site.create("host1", options="--data-encryption none")
    await site.reinstall("host1")
    await site.found("host1", "--data-encryption tls")
    assert "data encryption stays none" in await site.run("host1", "cluster recover --yes")


async def test_a_new_cluster_points_to_the_old_one(site: Site) -> None:
    await site.create("host1")
    old = (await site.status("host1")).cluster
    await site.reinstall("host1")
    pointer, enrol = "`vastskyctl cluster init --from-disks`", "disk enrol /dev/disk/by-id/host1-0"
    assert pointer in await site.run("host1", "disk list --all", fails=True)
    assert pointer in await site.run("host1", "cluster init --address 127.0.0.1")
    assert pointer in await site.run("host1", "disk list --all")
    assert pointer in await site.run("host1", "cluster recover", fails=True)
    assert f"to keep its volumes: {pointer}" in await site.run("host1", enrol, fails=True)
    leave = f"systemctl stop vastskyd vastsky-etcd && mv {site.root}/host1/state "
    assert leave in await site.found("host1", "--if-not-exists", fails=True)
    await site.reinstall("host1")
    await site.found("host1", "--dry-run")
    assert not site.hosts["host1"].local().node
    await site.found("host1")
    await site.found("host1", fails=True)
    await site.found("host1", "--if-not-exists")
    assert (await site.status("host1")).cluster == old


async def test_disks_of_two_clusters_need_a_choice(site: Site) -> None:
    await site.create("host1")
    await site.create("host2")
    second = (await site.status("host2")).cluster
    await site.reinstall("host1", "host2")
    site.move_disk("host2", "host1")
    assert "no readable disk of a cluster" in await site.found("host2", fails=True)
    await site.run("host2", "cluster init --address 127.0.0.2")
    for options in ("", "--cluster demo"):
        assert f"`--cluster {second}`" in await site.found("host1", options, fails=True)
    assert "its disks belong to" in await site.found("host1", f"--cluster {'0' * 16}", fails=True)
    assert "need --from-disks" in await site.run("host1", "cluster init --cluster x", fails=True)
    await site.found("host1", f"--cluster {second} --peer 127.0.0.2")
    await site.run("host1", "cluster recover --yes")
    status = await site.status("host1")
    assert (status.cluster, status.disks, status.volumes) == (second, 1, 1)


async def test_the_new_ca_replaces_an_unfinished_rotation(site: Site) -> None:
    """Earlier releases leave the CA's files on a former manager."""
    await site.create("host1")
    directory = site.root / "host1/state/ca"
    old = {f"next/{name}": text for name, text in read_files(directory).items()}
    await site.reinstall("host1")
    write_files(directory, old)
    await site.found("host1")
    assert old.keys().isdisjoint(read_files(directory))
