"""The commands right after init and join: real daemons on the loopback, simulated kernels."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextvars import ContextVar
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from tests.kernel.calls_here import CallsHere
from tests.node.host_files import put
from tests.peers.lab import HOST, soon, until
from tests.tiers import long_except
from vastskyd.config.settings import Config
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import JOINING_ROLES, Encryption, Role, Transport
from vastskyd.model.errors import DeniedError, InvalidError, NotFoundError, RemovedError
from vastskyd.model.ids import NodeId
from vastskyd.node import daemon, manager_client
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.node.daemon import Host
from vastskyd.peers.ca import NODE_CERT, names_manager, parse_certificate
from vastskyd.peers.join_token import parse_token
from vastskyd.simulator.kernel.host import FakeKernel
from vastskyd.simulator.world import World

Start = Callable[[str], Host]
_HOST: ContextVar[str] = ContextVar("host")
init = partial(requests.InitCluster, name="test", node="a", addresses=(HOST,))


@pytest.fixture
async def start(root: Path, world: World, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Start]:
    tasks, kernels = [], {}
    monkeypatch.setattr(daemon, "HostKernel", lambda *_: kernels[_HOST.get()])
    monkeypatch.setattr(daemon, "make_target", lambda *_: kernels[_HOST.get()].exports)
    monkeypatch.setattr(daemon, "LinuxDisks", lambda _: kernels[_HOST.get()].disks)
    monkeypatch.setattr(daemon, "LinuxSmart", lambda: kernels[_HOST.get()].smart)

    def start(name: str) -> Host:
        hardware = world.add_host(name, Role.STORAGE, disks=1)
        hardware.addresses = (f"127.0.0.{len(world.hosts)}",)
        kernel = FakeKernel(hardware, world.door(name))
        monkeypatch.setattr(kernel, "close", lambda: None, raising=False)
        monkeypatch.setattr(kernel, "trace_errors", asyncio.Event().wait, raising=False)
        # Only the real servers of uses have certificates to renew.
        monkeypatch.setattr(kernel.use_servers, "running", kernel.exports.running, raising=False)
        kernels[name] = kernel
        _HOST.set(name)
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


@pytest.mark.usefixtures("fake_etcd")
@pytest.mark.parametrize("joins_s", long_except([0.0, 0.3, 1.0, 5.0, 6.0, 7.0], 0.0))
async def test_commands_succeed_while_the_cluster_gets_three_managers(
    start: Start, joins_s: float, caplog: pytest.LogCaptureFixture
) -> None:
    first = start("a")
    await first.init(init())

    async def join(name: str, address: str) -> Host:
        token = await first.forward(requests.CreateToken(roles=JOINING_ROLES, valid_s=3600))
        assert isinstance(token, requests.Token)
        host = start(name)
        request = requests.JoinCluster(token=token.token, node=name, addresses=(address,))
        assert (await host.join(request)).problems == ()
        return host

    async def work(host: Host) -> None:
        while len((seen := await status(host)).managers) != 3 or seen.jobs_running:
            assert seen.nodes_online >= min(3, seen.nodes - 1), seen.problems
            await host.forward(requests.SetClusterCopies(copies=seen.default_copies % 3 + 1))
            await host.forward(requests.CreateToken(roles=JOINING_ROLES, valid_s=1))
            await asyncio.sleep(0.05)

    second = await join("b", "127.0.0.2")
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        for host in (first, second):
            group.create_task(work(host))
        await join("c", "127.0.0.3")
        await asyncio.sleep(joins_s)
        await join("d", "127.0.0.4")
    seen = await status(second)
    assert (seen.manager, seen.managers) == ("a", ("a", "b", "c"))
    assert "could not be renewed" not in caplog.text


@pytest.mark.usefixtures("fake_etcd")
@pytest.mark.long
@pytest.mark.parametrize("command", ["remove", "join again"])
async def test_one_command_displaces_a_manager(start: Start, command: str) -> None:
    first = start("a")
    await first.init(init())
    token = await first.forward(requests.CreateToken(roles=JOINING_ROLES, valid_s=3600))
    assert isinstance(token, requests.Token)
    join = partial(requests.JoinCluster, token=token.token)
    await start("b").join(join(node="b", addresses=("127.0.0.2",)))
    third = start("c")
    await third.join(join(node="c", addresses=("127.0.0.3",)))
    async with asyncio.timeout(60):
        while not (seen := await status(first)).managers or seen.jobs_running:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    async with asyncio.timeout(9):
        if command == "remove":
            await first.forward(requests.RemoveNode(node=NodeId("c")))
        else:
            joined = await third.join(join())
            assert not joined.problems
            (warning,) = joined.warnings
            assert "leaves a as the only manager" in warning
    seen = await status(first)
    assert (seen.manager, seen.managers, seen.nodes) == ("a", (), 2 if command == "remove" else 3)


@pytest.mark.usefixtures("fake_etcd")
@pytest.mark.long
async def test_token_is_valid_after_a_change_of_leader(start: Start) -> None:
    first = start("a")
    await first.init(init())
    token = await first.forward(requests.CreateToken(roles=JOINING_ROLES, valid_s=3600))
    assert isinstance(token, requests.Token)
    join = partial(requests.JoinCluster, token=token.token)
    await start("b").join(join(node="b", addresses=("127.0.0.2",)))
    await start("c").join(join(node="c", addresses=("127.0.0.3",)))
    async with asyncio.timeout(60):
        while not (seen := await status(first)).managers or seen.jobs_running:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await first._node().manager.hand_over()
        while (await status(first)).manager == "a":  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    later = parse_token((await first.forward(requests.CreateToken(roles=JOINING_ROLES))).token)
    assert sorted((later.manager, *(node for node, _, _ in later.others))) == ["a", "b", "c"]
    forged = replace(parse_token(token.token), secret="0" * 32).encode()
    fourth = start("d")
    with pytest.raises(DeniedError, match="no longer knows the token"):
        await fourth.join(join(token=forged, node="d", addresses=("127.0.0.4",)))
    assert (await fourth.join(join(node="d", addresses=("127.0.0.4",)))).problems == ()
    assert (await status(fourth)).nodes == 4


@pytest.mark.parametrize("one_manager", [False, True])
async def test_init_records_the_choice_of_managers(start: Start, one_manager: bool) -> None:
    host = start("a")
    await host.init(init(one_manager=one_manager))
    manager = host._node().manager
    assert manager is not None
    assert manager.records is not None
    assert manager.records.the_cluster().auto_managers is not one_manager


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


@pytest.mark.parametrize("revoke", [requests.RevokeTokens, requests.RenewCa])
async def test_revoked_token_admits_no_host(start: Start, revoke: type) -> None:
    first = start("a")
    await first.init(init())
    token = await first.forward(requests.CreateToken(roles=JOINING_ROLES))
    join = partial(requests.JoinCluster, token=token.token)
    await start("b").join(join(node="b", addresses=("127.0.0.2",)))
    removal = requests.RemoveNode(node=NodeId("b"), dry_run=True)
    (warning,) = (await first.forward(removal)).warnings
    assert "`vastskyctl cluster token --revoke`" in warning
    await first.forward(revoke())
    with pytest.raises(DeniedError, match="no longer knows the token"):
        await start("c").join(join(node="c", addresses=("127.0.0.3",)))
    assert not (await first.forward(removal)).warnings
    events = (await first.forward(requests.ListEvents())).events
    assert {"token-created", "tokens-revoked"} <= {each.kind for each in events}


@pytest.mark.usefixtures("fake_etcd")
async def test_former_manager_gives_up_its_secrets(start: Start, root: Path) -> None:
    first, second = start("a"), start("b")
    await first.init(init())
    token = await first.forward(requests.CreateToken(roles=JOINING_ROLES))
    join = partial(requests.JoinCluster, token=token.token)
    await second.join(join(node="b", addresses=("127.0.0.2",)))
    await start("c").join(join(node="c", addresses=("127.0.0.3",)))

    def secrets() -> list[Path]:
        found = [
            p for name in ("ca/*.pem", "manager.db*", "access*") for p in root.glob(f"a/{name}")
        ]
        own = root / "a/tls" / NODE_CERT
        return [*found, own] if names_manager(parse_certificate(own.read_text())) else found

    async with asyncio.timeout(120):
        while not (seen := await status(first)).managers or seen.jobs_running:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        assert len(secrets()) >= 5
        key = (root / "a/ca/ca-key.pem").read_text()
        await second.forward(requests.SetManagers(managers=(NodeId("b"),)))
        while secrets():  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    assert (root / "b/ca/ca-key.pem").read_text() == key


async def test_replaced_host_learns_of_its_removal(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = start("a")
    await first.init(init())
    token = await first.forward(requests.CreateToken(roles=JOINING_ROLES, valid_s=3600))
    second = start("b")
    await second.join(requests.JoinCluster(token=token.token, node="b", addresses=("127.0.0.2",)))
    started = await second.forward(requests.ReplaceNode(node="b"))
    await until(lambda: "no longer in the cluster" in "".join(second.local().problems))
    monkeypatch.setattr(manager_client, "_RESTART_S", 0)
    with pytest.raises(RemovedError):
        await second.forward(requests.ShowJob(job=started.job.id))


async def test_an_invalid_rack_is_refused(start: Start) -> None:
    host = start("a")
    with pytest.raises(InvalidError, match="rack's name"):
        await host.init(init(rack="a\nb"))
    with pytest.raises(InvalidError, match="rack's name"):
        await host.join(requests.JoinCluster(token="", rack="a b"))


@pytest.mark.usefixtures("fake_etcd")
@pytest.mark.long
async def test_leader_departs_only_in_a_shutdown(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(daemon, "shorten_timeouts", AsyncMock())
    monkeypatch.setattr(daemon, "attached_by_units", AsyncMock(return_value=[]))
    first = start("a")
    await first.init(init())
    token = await first.forward(requests.CreateToken(roles=JOINING_ROLES))
    join = partial(requests.JoinCluster, token=token.token)
    await start("b").join(join(node="b", addresses=("127.0.0.2",)))
    await start("c").join(join(node="c", addresses=("127.0.0.3",)))
    async with asyncio.timeout(120):
        while not (seen := await status(first)).managers or seen.jobs_running:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    for is_shutdown in (False, True):
        monkeypatch.setattr(daemon, "is_shutting_down", AsyncMock(return_value=is_shutdown))
        await first.prepare_stop()
        (node,) = (await first.forward(requests.ListNodes(node="a"))).nodes
        assert bool(node.maintenance) == is_shutdown
        assert (await status(first)).manager in (("b", "c") if is_shutdown else (seen.manager,))
