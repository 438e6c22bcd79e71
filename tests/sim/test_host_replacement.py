"""`node replace`: everything leaves a host, and the host leaves the cluster."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import pytest

from tests.sim import backups, served, sharing, stores
from tests.sim.cluster import REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.hosts import maintain, still_running
from tests.sim.fixtures.managers import managers
from tests.sim.health import faults
from tests.sim.parity import create_parity, hosts_of
from tests.sim.shapes import INSTANT, PLAIN_HARDWARE, converged, simulate, simulated
from tests.sim.shares import new_share
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB, TIB

LIMIT_S = 600


def hosts(count: int, managers: int = 1, **options: object) -> SimCluster:
    options = {"disks": 1, "hardware": PLAIN_HARDWARE} | options
    return converged(1, count, managers=managers, **options)


def replace(old: str, new: str = "", *, dry_run: bool = False) -> requests.ReplaceNode:
    return requests.ReplaceNode(node=NodeId(old), successor=new, dry_run=dry_run)


@asynccontextmanager
async def without(cluster: SimCluster, *spare: str) -> AsyncIterator[None]:
    """Keeps new volumes off these hosts."""
    for host in spare:
        await cluster.do(maintain(host))
    yield
    for host in spare:
        await cluster.ask(requests.ResumeNode(node=NodeId(host)))


async def written(cluster: SimCluster, name: str, head: str, **settings: object) -> None:
    await cluster.do(requests.CreateVolume(name=name, **{"size_bytes": 8 * MIB} | settings), 1e5)
    await cluster.attach(name, head)
    assert await cluster.checker.write(head, name, 0)


def leg_hosts(cluster: SimCluster, name: str = "v") -> set[str]:
    return {host for each in cluster.state_of(name).segments for host in hosts_of(cluster, each)}


async def is_gone(cluster: SimCluster, host: str) -> None:
    """Checks that nothing refers to the host, and that all data is intact without it."""
    assert host not in cluster.state().nodes
    if cluster.world.hosts[host].powered:
        assert not cluster.stacks(host)
        cluster.world.power_cut(host)

    async def is_healthy() -> bool:
        return not faults(await cluster.status())

    await cluster.until("the cluster is healthy", LIMIT_S, is_healthy)
    for volume in cluster.state().volumes.values():
        assert host not in volume.standby
        if head := cluster.attached_on(volume.name):
            await cluster.checker.read_all(head, volume.name)


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
def test_all_hosts_are_replaced_under_a_writer(count: int) -> None:
    async def body(cluster: SimCluster) -> None:
        rig = sharing.Rig(cluster)
        async with without(cluster, "n4", "n5", "n6"):
            await rig.start("n1", copies=3)
        await rig.use("n4")
        await rig.programs.pop("n1").stop()
        rig.programs["n4"].pause_s = 1
        for old, new in (("n1", "n4"), ("n2", "n5"), ("n3", "n6")):
            job = await cluster.start_job(replace(old, new))
            shown = requests.ShowJob(job=job.id)
            await cluster.job(job)
            assert (await cluster.ask(shown, by=old)).jobs[0].state is JobState.DONE
            await is_gone(cluster, old)
            await rig.all_proceed()
        assert leg_hosts(cluster) == {"n4", "n5", "n6"}
        assert await managers(cluster) == set(["n4", "n5", "n6"][:count])
        assert await rig.users() == {"n4": "attached"}
        await rig.leave("n4")

    simulate(body, partial(hosts, 6, count))


@pytest.mark.parametrize(
    ("new", "is_dead"),
    long_except([("n4", False), ("", False), ("n4", True), ("", True)], ("n4", True)),
)
def test_everything_moves(new: str, is_dead: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        async with without(cluster, "n4"):
            await written(cluster, "v", "n3", copies=3)
            await written(cluster, "waiting", "n2", standby=("n3",))
            await written(cluster, "shared", "n3", shared=True)
            await written(cluster, "detached", "n3", copies=3)
            await cluster.detach("detached")
            await create_parity(cluster, "parity", legs=3)
            await cluster.do(new_share(head="n3", standby=("n2",)))
        if is_dead:
            cluster.world.power_cut("n3")
            await asyncio.sleep(REBUILD_DELAY_S - 5)
        await cluster.do(replace("n3", new), LIMIT_S)
        await is_gone(cluster, "n3")
        assert leg_hosts(cluster) == {"n1", "n2", "n4"}
        for name in ("v", "shared"):
            assert cluster.attached_on(name) in ([new] if new else ["n1", "n2", "n4"])
        await served.until_state(cluster, "serving", "docs")
        assert len(cluster.state_of("docs").standby) == 2
        assert cluster.state_of("waiting").standby in ([(new,)] if new else [("n1",), ("n4",)])

    simulate(body, partial(hosts, 4))


@pytest.mark.long
@simulated(partial(hosts, 5, tuning=served.WITH_UNITS))
async def test_services_and_single_copies_move(cluster: SimCluster) -> None:
    async with without(cluster, "n4", "n5"):
        await written(cluster, "v", "n3", near="n3")
        await written(cluster, "single", "n2", near="n3", copies=1)
        await written(cluster, "lun", "n3")
        await cluster.ask(requests.ServeVolume(volume="lun", initiators=("iqn.2020-01.org.x:a",)))
        await served.mounted(cluster, "n3", "mount")
        await cluster.do(stores.new_store(head="n3"))
    stores.put(cluster, "a")
    assert leg_hosts(cluster, "single") == {"n3"}
    await cluster.do(replace("n3", "n5"), LIMIT_S)
    await is_gone(cluster, "n3")
    assert "n5" in leg_hosts(cluster)
    assert all(served.served_on(cluster, "n5", name) for name in ("lun", "mount", "media-index"))
    assert await stores.sets_of(cluster, "a") == [1]


@pytest.mark.parametrize("shared", long_except([False, True], False))
@simulated(partial(hosts, 3))
async def test_volume_in_use_is_named_and_stays(cluster: SimCluster, shared: bool) -> None:
    await written(cluster, "v", "n3", near="n3", shared=shared)
    cluster.world.hosts["n3"].mount("v")
    dry_run = await cluster.ask(replace("n3", dry_run=True))
    assert dry_run.important_warnings == ("programs on n3 must close v",)
    failed = await cluster.job(await cluster.start_job(replace("n3")))
    assert "in use: v (mounted" in failed.message
    assert leg_hosts(cluster) == {"n1", "n2"}
    assert await cluster.checker.write("n3", "v", 1)

    cluster.world.hosts["n3"].unmount("v")
    await cluster.do(replace("n3"))
    assert cluster.attached_on("v")
    await is_gone(cluster, "n3")


@pytest.mark.long
@simulated(partial(hosts, 3, 3))
async def test_two_remaining_hosts_get_one_manager(cluster: SimCluster) -> None:
    started = await cluster.ask(replace("n1", "n3"))
    assert started.important_warnings == ("too few heads remain: the managers will be n2",)
    assert (await cluster.job(started.job)).state is JobState.DONE
    await is_gone(cluster, "n1")
    assert await managers(cluster) == {"n2"}


@simulated(partial(hosts, 3))
async def test_refusals_name_what_cannot_move(cluster: SimCluster) -> None:
    async with without(cluster, "n3"):
        with pytest.raises(ConflictError, match="manager role of n1: n3 must be online"):
            await cluster.ask(replace("n1"))
    with pytest.raises(ConflictError, match="n3 is unreachable, in maintenance, or the node"):
        await cluster.ask(replace("n3", "n3"))
    await cluster.create("wide", 8 * MIB, copies=3)
    with pytest.raises(ConflictError, match="no other host can take the legs of wide"):
        await cluster.ask(replace("n3"))
    await cluster.delete("wide")
    await written(cluster, "single", "n3", near="n3", copies=1)
    cluster.world.power_cut("n3")
    await asyncio.sleep(40)
    with pytest.raises(BusyError, match="holds the only copy of single"):
        await cluster.ask(replace("n3"))
    assert not any(node.maintenance or node.lost for node in cluster.state().nodes.values())


@pytest.mark.long
@simulated(partial(hosts, 3))
async def test_dry_run_names_heads_and_folders(cluster: SimCluster) -> None:
    await backups.add_target(cluster, "nas", "/nas")
    head = cluster.state().backup_targets["nas"].head
    assert (
        "backup target nas"
        in (await cluster.ask(replace(head, dry_run=True))).important_warnings[0]
    )
    await cluster.ask(requests.RemoveBackupTarget(name="nas"))
    await written(cluster, "v", "n2", standby=("n3",))
    await cluster.do(requests.SetNode(node=NodeId("n1"), roles=("storage",)))
    (warning,) = (await cluster.ask(replace("n3", dry_run=True))).important_warnings
    assert warning == "no head can replace n3 as a standby of v"
    await cluster.do(maintain("n3"))
    with pytest.raises(ConflictError, match="no other head can take over v"):
        await cluster.ask(replace("n2"))


@pytest.mark.long
@simulated(partial(hosts, 3, policy=sharing.SLOW_COPIES))
async def test_replacement_is_repeated_and_cancelled(cluster: SimCluster) -> None:
    await written(cluster, "v", "n2", near="n3", size_bytes=64 * MIB)
    job = await cluster.start_job(replace("n3"))
    assert "moving the legs of v" in await still_running(cluster, job)
    assert 0 < (await backups.shown(cluster, job)).done_bytes < job.total_bytes
    again = await cluster.ask(replace("n3"))
    assert (again.job.id, again.changed) == (job.id, False)
    with pytest.raises(ConflictError, match="n3 is being replaced"):
        await cluster.ask(maintain("n3"))

    await cluster.ask(requests.CancelJob(job=job.id))
    assert (await cluster.job(job)).error_code == "Cancelled"
    await asyncio.sleep(120)
    assert cluster.state().nodes[NodeId("n3")].maintenance is None
    assert "n3" in leg_hosts(cluster)
    await cluster.do(replace("n3"), LIMIT_S)
    await is_gone(cluster, "n3")


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("after_s", [0, 1, 3, 6, 10, 15])
def test_leader_restarts_while_it_is_replaced(count: int, after_s: float) -> None:
    async def body(cluster: SimCluster) -> None:
        old = cluster.state().the_cluster().manager
        await written(cluster, "v", old, near=old)
        job = await cluster.start_job(replace(old, "n4"))
        await asyncio.sleep(after_s)
        cluster.world.kill_daemon(cluster.state().the_cluster().manager, down_s=8)
        async with asyncio.timeout(LIMIT_S):
            assert (ended := await cluster.job(job)).state is JobState.DONE, ended.message
        await is_gone(cluster, old)
        assert len(await managers(cluster)) == count

    simulate(body, partial(hosts, 4, count))


@pytest.mark.long
@pytest.mark.parametrize("dies_first", [True, False])
@simulated(partial(hosts, 4, 3, policy=sharing.SLOW_COPIES))
async def test_dead_leader_is_replaced(cluster: SimCluster, dies_first: bool) -> None:
    old = cluster.state().the_cluster().manager
    await written(cluster, "v", old, near=old)
    if not dies_first:
        await cluster.start_job(replace(old, "n4"))
    cluster.world.power_cut(old)
    await asyncio.sleep(5)
    await cluster.do(replace(old, "n4"), LIMIT_S)
    await is_gone(cluster, old)
    assert cluster.attached_on("v") == "n4"
    assert await managers(cluster) == {"n1", "n2", "n3", "n4"} - {old}


@pytest.mark.long
@simulated(partial(hosts, 4, 3))
async def test_manager_is_replaced_while_another_is_down(cluster: SimCluster) -> None:
    async with without(cluster, "n3", "n4"):
        await written(cluster, "v", "n2")
    cluster.world.power_cut("n3")
    job = await cluster.start_job(replace("n2", "n4"))
    await asyncio.sleep(200)  # etcd adds no member while a voter is down
    assert "waiting for n3, which is unreachable" in await still_running(cluster, job)
    assert cluster.attached_on("v") == "n4"
    cluster.power_on("n3")
    assert (await cluster.job(job)).state is JobState.DONE
    await is_gone(cluster, "n2")
    assert await managers(cluster) == {"n1", "n3", "n4"}


@pytest.mark.long
@simulated(partial(hosts, 4))
async def test_only_manager_stays_until_all_hosts_know_its_successor(cluster: SimCluster) -> None:
    cluster.world.power_cut("n3")
    await asyncio.sleep(10)
    job = await cluster.start_job(replace("n1", "n4"))
    await asyncio.sleep(200)
    assert "waiting for n3" in await still_running(cluster, job)
    cluster.power_on("n3")
    assert (await cluster.job(job)).state is JobState.DONE
    await is_gone(cluster, "n1")


@pytest.mark.long
@simulated(partial(hosts, 3))
async def test_short_outage_does_not_take_a_volume_from_its_programs(cluster: SimCluster) -> None:
    await written(cluster, "v", "n3")
    cluster.world.hosts["n3"].mount("v")
    await cluster.job(await cluster.start_job(replace("n3")))
    cluster.world.kill_daemon("n3", down_s=20)
    await asyncio.sleep(30)
    assert cluster.attached_on("v") == "n3"
    # Unlike a restart of vastskyd, this looks like the failure of the host.
    cluster.world.partition("n3")
    await asyncio.sleep(20)
    cluster.world.heal()
    await asyncio.sleep(30)
    assert cluster.attached_on("v") == "n3"
    assert await cluster.checker.write("n3", "v", 1)


@pytest.mark.long
@pytest.mark.parametrize(("count", "size_bytes"), [(1, 16 * TIB), (12, 8 * MIB)])
def test_manager_of_two_hosts_with_large_or_many_volumes(count: int, size_bytes: int) -> None:
    async def body(cluster: SimCluster) -> None:
        async with without(cluster, "n3"):
            for number in range(count):
                await written(cluster, f"v{number}", "n1", size_bytes=size_bytes)
        await cluster.do(replace("n1", "n3"), 1e4)
        await is_gone(cluster, "n1")
        assert await managers(cluster) == {"n3"}

    disk_bytes = max(2 * size_bytes, 2048 * MIB)
    simulate(body, partial(hosts, 3, disk_bytes=disk_bytes, hardware=INSTANT))
