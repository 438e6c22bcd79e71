"""The commands right after init and join: real daemons on the loopback, simulated kernels."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path

import pytest

from tests.kernel.calls_here import CallsHere
from tests.node.host_files import complete_host, put
from tests.peers.lab import HOST, soon
from vastskyd.config.settings import Config
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Encryption, Role, Transport
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.node import daemon, preflight
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.node.daemon import Host
from vastskyd.node.prerequisites import find_missing
from vastskyd.simulator.kernel.host import FakeKernel
from vastskyd.simulator.world import World

Start = Callable[[str], Host]
init = partial(requests.InitCluster, name="test", node="a", addresses=(HOST,))


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    root = complete_host(tmp_path / "root")
    monkeypatch.setattr(preflight, "find_missing", partial(find_missing, root=root))
    monkeypatch.setattr(preflight, "_INTERVAL_S", 0.05)
    return root


@pytest.fixture
async def start(root: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Start]:
    """Each host must enter the cluster before the next one is started."""
    world = World(1)
    tasks = []

    def start(name: str) -> Host:
        kernel = FakeKernel(world.add_host(name, Role.STORAGE, disks=1), world.door(name))
        monkeypatch.setattr(kernel, "close", lambda: None, raising=False)
        # Only the real servers of uses have certificates to renew.
        monkeypatch.setattr(kernel.use_servers, "running", kernel.exports.running, raising=False)
        monkeypatch.setattr(daemon, "HostKernel", lambda *_: kernel)
        monkeypatch.setattr(daemon, "make_target", lambda *_: kernel.exports)
        monkeypatch.setattr(daemon, "LinuxDisks", lambda _: kernel.disks)
        monkeypatch.setattr(daemon, "LinuxSmart", lambda: kernel.smart)
        with socket.create_server((HOST, 0)) as free:
            port = free.getsockname()[1]
        config = Config(state_dir=f"{root}/{name}", runtime_dir=f"{root}/run/{name}", port=port)
        host = Host(config, CallsHere())
        tasks.append(asyncio.create_task(host.run()))
        return host

    yield start
    for task in reversed(tasks):
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def status(host: Host) -> views.ClusterStatus:
    answer = await host.forward(requests.ShowStatus())
    assert isinstance(answer, views.ClusterStatus)
    return answer


async def enrol(host: Host, path: str) -> None:
    await host.forward(requests.EnrolDisk(node=NodeId(host.local().node), path=path, dry_run=True))


async def test_disks_can_be_enrolled_right_after_init_and_join(start: Start, root: Path) -> None:
    first = start("a")
    assert (await first.init(init())).problems == ()
    await enrol(first, first.local().disks[0].path)
    token = await first.forward(requests.CreateToken(roles=(Role.STORAGE,), valid_s=3600))
    assert isinstance(token, requests.Token)
    (root / "usr/sbin/qemu-storage-daemon").unlink()
    second = start("b")
    join = partial(requests.JoinCluster, token=token.token, node="b", addresses=("127.0.0.2",))
    (problem,) = (await second.join(join(dry_run=True))).problems
    assert (await second.join(join())).problems == (problem,)
    assert f"node b: {problem}" in (await status(first)).problems
    await enrol(second, second.local().disks[0].path)


async def test_health_is_degraded_until_the_host_is_repaired(start: Start, root: Path) -> None:
    (root / "usr/sbin/mdadm").unlink()
    host = start("a")
    (problem,) = (await host.init(init(dry_run=True))).problems
    assert "apt install mdadm" in problem
    assert (await host.init(init())).problems == host.local().problems == (problem,)
    found = await status(host)
    assert (found.health, found.problems) == ("degraded", (f"node a: {problem}",))

    async def healthy() -> None:
        while (await status(host)).health != "ok":  # noqa: ASYNC110
            await asyncio.sleep(0.02)

    put(root / "usr/sbin/mdadm")
    await soon(healthy())


async def test_an_unused_transport_is_not_required(start: Start, root: Path) -> None:
    (root / "usr/sbin/qemu-storage-daemon").unlink()
    host = start("a")
    made = await host.init(init(transport=Transport.ISCSI, encryption=Encryption.NONE))
    assert (made.problems, (await status(host)).health) == ((), "ok")


async def test_the_wait_is_bounded(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(daemon, "_READY_S", 0.2)
    monkeypatch.setattr(ClusterNode, "has_reported", lambda *_: False)
    (problem,) = (await start("a").init(init())).problems
    assert "has not reported to the manager yet" in problem


async def test_enrolling_a_plain_file_names_the_unit(start: Start) -> None:
    host = start("a")
    await host.init(init())
    with pytest.raises(NotFoundError) as raised:
        await enrol(host, "/srv/my disk.img")
    assert "--template=vastsky-file@.service '/srv/my disk.img'" in raised.value.hint
