"""Stopping the whole cluster, and starting its hosts in any order without a resync."""

import asyncio
from functools import partial

import pytest

from tests.sim import backups, served, sharing, stores
from tests.sim.cluster import REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.hosts import declare_lost, maintain, shut_down, skip, still_running
from tests.sim.health import faults
from tests.sim.parity import create_parity
from tests.sim.shapes import INSTANT, PLAIN_HARDWARE, converged, simulate, simulated
from tests.sim.shares import new_share, share_view
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB, TIB

STOP = requests.StopCluster()
HOSTS = ("n1", "n2", "n3")
RESYNCS = {"leg-lost", "leg-replaced", "leg-in-sync", "volume-mending", "head-fenced"}


def three(managers: int = 1, **options: object) -> SimCluster:
    return converged(1, 3, disks=1, managers=managers, **{"hardware": PLAIN_HARDWARE} | options)


async def written(cluster: SimCluster, name: str, head: str) -> None:
    await cluster.attach(name, head)
    for grain in range(3):
        assert await cluster.checker.write(head, name, grain)


async def verify(cluster: SimCluster, heads: dict[str, str]) -> None:
    """Waits until the volumes are back on these heads, and reads them."""
    for name, head in heads.items():
        await cluster.until(
            f"{name} is on {head}", 60, partial(cluster.world.hosts[head].has_volume, name)
        )
        await cluster.checker.read_all(head, name)

    async def is_healthy() -> bool:
        jobs = cluster.state().jobs.values()
        return all(j.state is not JobState.RUNNING for j in jobs) and not faults(
            await cluster.status()
        )

    await cluster.until("the cluster is healthy", 120, is_healthy)


CASES = [
    (managers, "".join(off), "".join(on))
    for managers in (1, 3)
    for off, on in (("123", "123"), ("321", "321"), ("213", "132"), ("132", "231"))
]


@pytest.mark.parametrize(("managers", "off", "on"), long_except(CASES, (1, "123", "123")))
def test_hosts_start_in_any_order_without_a_resync(managers: int, off: str, on: str) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, standby=HOSTS))
        await create_parity(cluster, "parity")
        await cluster.do(requests.CreateVolume(name="both", size_bytes=8 * MIB, shared=True))
        await cluster.do(new_share(head="n3"))
        heads = {"v": "n1", "parity": "n2", "both": "n2"}
        for name, head in heads.items():
            await written(cluster, name, head)
        await cluster.do(sharing.attach("n3", "both", also=True))
        extents = set(cluster.state().extents)

        assert "is stopped" in (await cluster.do(STOP)).message
        await shut_down(cluster, (f"n{number}" for number in off))
        for number in on:
            assert not any(cluster.world.hosts[host].has_volume("v") for host in HOSTS)
            cluster.power_on(f"n{number}")
            await skip(cluster, 5 * 3600)

        await verify(cluster, heads)
        await cluster.checker.read_all("n3", "both")
        assert (await share_view(cluster)).head == "n3"
        assert served.served_on(cluster, "n3", "docs")
        assert set(cluster.state().extents) == extents
        assert not RESYNCS.intersection(await cluster.events())

    simulate(body, partial(three, managers))


async def refused_stop(cluster: SimCluster) -> str:
    failed = await cluster.job(await cluster.start_job(STOP))
    assert failed.error_code == "Busy"
    assert "cluster-stopped" not in await served.problem_kinds(cluster)
    return failed.message


@pytest.mark.parametrize("user", long_except(["n2", "n3"], "n3"))
@simulated(three)
async def test_open_shared_volume_undoes_the_stop(cluster: SimCluster, user: str) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, shared=True))
    await written(cluster, "v", "n2")
    for host in ("n1", "n3"):
        await cluster.do(sharing.attach(host, "v", also=True))
    cluster.world.hosts[user].mount("v")
    assert f"on {user}" in await refused_stop(cluster)
    assert await cluster.checker.write(user, "v", 0)
    for host in HOSTS:
        await verify(cluster, {"v": host})
    cluster.world.hosts[user].unmount("v")
    await cluster.do(STOP)
    assert not any(map(cluster.stacks, HOSTS))


@pytest.mark.long
@simulated(partial(three, 3))
async def test_undone_stop_restores_a_maintenance(cluster: SimCluster) -> None:
    await cluster.create("v", 8 * MIB)
    await written(cluster, "v", "n2")
    await cluster.do(maintain("n3"))
    until_s = cluster.state().node("n3").maintenance.until_s
    cluster.world.hosts["n2"].mount("v")
    await refused_stop(cluster)
    plans = [cluster.state().node(host).maintenance for host in HOSTS]
    assert [plan and plan.until_s for plan in plans] == [None, None, until_s]


@pytest.mark.long
@simulated(partial(three, policy=sharing.SLOW_COPIES))
async def test_open_unfinished_clone_undoes_the_stop(cluster: SimCluster) -> None:
    await cluster.create("v", 32 * MIB)
    await written(cluster, "v", "n2")
    copy = await cluster.start_job(requests.CloneVolume(volume="v", name="clone"))
    await cluster.attach("clone", "n3")
    cluster.world.hosts["n3"].mount("clone")
    assert "clone on n3" in await refused_stop(cluster)
    assert cluster.state().jobs[copy.id].state is JobState.RUNNING


@pytest.mark.long
@simulated(partial(three, 3))
async def test_stop_ends_without_the_host_that_began_it(cluster: SimCluster) -> None:
    await cluster.create("v", 8 * MIB, copies=3)
    leader = cluster.state().the_cluster().manager
    await written(cluster, "v", head := next(host for host in HOSTS if host != leader))
    cluster.world.hosts[head].mount("v")
    job = await cluster.start_job(STOP)
    cluster.world.power_cut(leader)
    assert (await cluster.job(job)).error_code == "Busy"
    assert await cluster.checker.write(head, "v", 0)
    cluster.power_on(leader)
    await verify(cluster, {"v": head})


@simulated(three)
async def test_incomplete_start_becomes_an_error(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("vastskyd.manager.derived.problems.SHUTDOWN_S", 30)
    await cluster.do(STOP)
    await asyncio.sleep(40)
    await shut_down(cluster, HOSTS[1:])
    cluster.power_on("n2")
    await asyncio.sleep(20)
    assert "start-incomplete" not in await served.problem_kinds(cluster)
    await asyncio.sleep(20)
    assert "start-incomplete" in await served.problem_kinds(cluster)
    assert "waits for n1, n3" in " ".join((await cluster.status()).problems)


@simulated(three)
async def test_volume_in_use_undoes_the_stop(cluster: SimCluster) -> None:
    for name in ("idle", "v"):
        await cluster.create(name, 8 * MIB)
        await written(cluster, name, "n2")
    await cluster.do(new_share(head="n3"))
    share = cluster.state().volume("docs").attachment
    cluster.world.hosts["n2"].mount("v")
    assert "in use: v on n2 (mounted" in await refused_stop(cluster)
    assert await cluster.checker.write("n2", "v", 0)
    await verify(cluster, {"idle": "n2", "v": "n2"})
    assert cluster.state().volume("docs").attachment == share

    cluster.world.hosts["n2"].unmount("v")
    await cluster.do(STOP)
    assert not cluster.stacks("n2")
    assert "cluster-stopped" in await served.problem_kinds(cluster)
    assert (await share_view(cluster)).state == "stopped"
    assert all(each.stopped for each in (await cluster.ask(requests.ListVolumes())).volumes)
    for refused in (maintain("n2"), requests.ReplaceNode(node=NodeId("n2"))):
        with pytest.raises(ConflictError, match="the cluster is stopped"):
            await cluster.ask(refused)
    await cluster.ask(requests.ResumeNode(node=NodeId("n3")))
    await verify(cluster, {"idle": "n2", "v": "n2"})


@pytest.mark.long
@simulated(three)
async def test_cluster_starts_without_a_host_when_it_is_resumed(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, standby=HOSTS))
    await written(cluster, "v", "n3")
    await cluster.create("later", 8 * MIB)
    await cluster.do(STOP)
    await shut_down(cluster, HOSTS)
    cluster.power_on("n1", "n2")
    attach = await cluster.start_job(requests.AttachVolume(volume="later", head=NodeId("n1")))
    await asyncio.sleep(3 * REBUILD_DELAY_S)
    assert "stopped" in await still_running(cluster, attach)
    assert "vastskyctl node resume n3" in " ".join((await cluster.status()).problems)

    await cluster.ask(requests.ResumeNode(node=NodeId("n3")))
    assert (await cluster.job(attach)).state is JobState.DONE
    await cluster.until("v fails over", 60, lambda: cluster.attached_on("v") == "n1")
    await cluster.checker.read_all("n1", "v")
    await cluster.until("v is rebuilt", 300, cluster.redundant)


@pytest.mark.long
@pytest.mark.parametrize("dead", ["n1", "n3"])
@simulated(partial(three, 3))
async def test_dead_host_delays_neither_stop_nor_start(cluster: SimCluster, dead: str) -> None:
    await cluster.create("v", 8 * MIB)
    await written(cluster, "v", "n2")
    cluster.world.power_cut(dead)
    await asyncio.sleep(2 * REBUILD_DELAY_S)
    await cluster.do(STOP)
    alive = [host for host in HOSTS if host != dead]
    await shut_down(cluster, alive)
    cluster.power_on(*alive)
    await cluster.until("v is back", 120, lambda: cluster.attached_on("v") == "n2")
    await cluster.checker.read_all("n2", "v")


@simulated(partial(three, 1))
async def test_start_awaits_no_host_that_a_new_manager_has_not_seen(cluster: SimCluster) -> None:
    cluster.world.power_cut("n3")
    cluster.world.kill_daemon("n1", down_s=1)
    await asyncio.sleep(5)
    await cluster.do(STOP)
    assert [node.id for node in cluster.state().nodes.values() if not node.is_stopped] == ["n3"]


@simulated(partial(three, 1))
async def test_repeated_stop_still_awaits_the_hosts_that_are_off(cluster: SimCluster) -> None:
    await cluster.do(STOP)
    await shut_down(cluster, HOSTS)
    cluster.power_on("n1")
    await asyncio.sleep(5)
    await cluster.do(STOP)
    assert all(node.is_stopped for node in cluster.state().nodes.values())


@pytest.mark.long
@pytest.mark.parametrize("managers", [1, 3])
def test_stop_survives_the_manager(managers: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create("v", 8 * MIB)
        await written(cluster, "v", "n2")
        job = await cluster.start_job(STOP)
        cluster.world.kill_daemon(cluster.state().the_cluster().manager, down_s=20)
        assert (await cluster.job(job)).state is JobState.DONE
        await asyncio.sleep(60)
        assert not cluster.stacks("n2")

    simulate(body, partial(three, managers))


@pytest.mark.long
@simulated(partial(three, policy=sharing.SLOW_COPIES))
async def test_clones_backups_and_stores_continue_after_the_start(cluster: SimCluster) -> None:
    await cluster.do(stores.new_store())
    stores.put(cluster, "a")
    for name in ("v", "detached"):
        await cluster.create(name, 32 * MIB)
        await written(cluster, name, "n2")
    await cluster.detach("detached")
    (await backups.add_target(cluster, "nas", "/nas")).grain_s = 10
    jobs = [await cluster.start_job(requests.CreateBackup(volume="detached"))]
    jobs.append(await cluster.start_job(requests.CloneVolume(volume="v", name="clone")))
    await cluster.attach("clone", "n3")
    await cluster.do(STOP)
    assert not any(map(cluster.stacks, HOSTS))
    assert all(cluster.state().jobs[job.id].state is JobState.RUNNING for job in jobs)
    await shut_down(cluster, HOSTS)
    cluster.power_on(*HOSTS)
    for job in jobs:
        assert (ended := await cluster.job(job)).state is JobState.DONE, ended.message
    await verify(cluster, {"v": "n2", "clone": "n3"})
    assert await stores.sets_of(cluster, "a") == [1]


@pytest.mark.long
@pytest.mark.parametrize(("count", "size_bytes"), [(1, 16 * TIB), (12, 8 * MIB)])
def test_two_hosts_with_large_or_many_volumes(count: int, size_bytes: int) -> None:
    async def body(cluster: SimCluster) -> None:
        for number in range(count):
            await cluster.do(requests.CreateVolume(name=f"v{number}", size_bytes=size_bytes), 1e5)
            await cluster.attach(f"v{number}", "n2")
        cluster.world.hosts["n2"].mount("v0")
        await refused_stop(cluster)
        cluster.world.hosts["n2"].unmount("v0")
        await cluster.do(STOP)
        await shut_down(cluster, HOSTS[:2])
        cluster.power_on(*HOSTS[:2])
        await verify(cluster, {f"v{number}": "n2" for number in range(count)})
        assert not RESYNCS.intersection(await cluster.events())

    hardware, disk_bytes = INSTANT, max(2 * size_bytes, 2048 * MIB)
    simulate(body, lambda: converged(1, 2, disks=1, disk_bytes=disk_bytes, hardware=hardware))


@simulated(three)
async def test_neither_stop_nor_start_waits_for_a_lost_host(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach(head="n3")
    await declare_lost(cluster, "n3")
    await cluster.do(STOP, 10)
    assert {each.id for each in cluster.state().nodes.values() if each.is_stopped} == {"n1", "n2"}
