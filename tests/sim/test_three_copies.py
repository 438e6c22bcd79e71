"""New clusters keep three copies on three hosts, and provision volumes while one host is down."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import pytest

from tests.sim import backups
from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures import recovery
from tests.sim.fixtures.csi import Driver, run_drivers
from tests.sim.fixtures.disks import media_of, says
from tests.sim.fixtures.hosts import declare_lost, maintain, still_running
from tests.sim.fixtures.managers import default_cluster
from tests.sim.shapes import all_roles, converged, simulate, simulated
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.records import JOINING_ROLES, Role
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator.kernel.disks import FAILING, FakeMedia
from vastskyd.simulator.reinstallation import init_from_disks, join, reinstall

N1, N3 = NodeId("n1"), NodeId("n3")
DISK_BYTES = 512 * MIB
Step = Callable[[SimCluster], Awaitable[None]]


def hosts(count: int = 3, *, auto_copies: bool = True) -> SimCluster:
    shape = all_roles(count, disks=1)
    return default_cluster(shape, disk_bytes=DISK_BYTES, auto_copies=auto_copies)


def one_manager(*, auto_copies: bool = True, **more: object) -> SimCluster:
    return SimCluster(0, all_roles(3, disks=1), auto_copies=auto_copies, **more)


def create(name: str = "v", mib: int = 24, **more: object) -> requests.CreateVolume:
    return requests.CreateVolume(name=name, size_bytes=mib * MIB, **{"copies": 0, **more})


def legs(cluster: SimCluster, name: str = "v") -> set[int]:
    return {len(segment.legs) for segment in cluster.state_of(name).segments}


def disk_on(cluster: SimCluster, host: str):
    return next(disk for disk in cluster.state().disks.values() if disk.node == host)


async def power_off(cluster: SimCluster) -> None:
    cluster.world.power_cut("n3")
    await asyncio.sleep(30)


async def power_on(cluster: SimCluster) -> None:
    cluster.power_on("n3")


async def begin_maintenance(cluster: SimCluster) -> None:
    await cluster.do(maintain("n3"))


async def end_maintenance(cluster: SimCluster) -> None:
    await cluster.ask(requests.ResumeNode(node=N3))


async def pull_disk(cluster: SimCluster) -> None:
    cluster.world.hosts["n3"].pull(media_of(cluster, "n3").serial)
    await cluster.until("it is missed", 30, lambda: disk_on(cluster, "n3").state != "online")


async def add_disk(cluster: SimCluster) -> None:
    media = FakeMedia("n3-new", DISK_BYTES)
    cluster.world.hosts["n3"].insert(media)
    await cluster._enrol(requests.EnrolDisk(node=N3, path=f"/dev/disk/by-id/{media.serial}"))


async def write(cluster: SimCluster, name: str, grains: range = range(0, 24, 5)) -> None:
    if not cluster.attached_on(name):
        await cluster.attach(name, "n1")
    for grain in grains:
        assert await cluster.checker.write("n1", name, grain)


async def complete(cluster: SimCluster, *names: str) -> None:
    """Waits for the third copies, and reads the volumes without the second."""
    for name in names:
        await cluster.until(f"{name} is redundant", 300, partial(cluster.redundant, name))
        assert legs(cluster, name) == {3}
    cluster.world.power_cut("n2")
    await asyncio.sleep(30)
    for name in filter(cluster.attached_on, names):
        await cluster.checker.read_all(cluster.attached_on(name), name)


# --- the default ---------------------------------------------------------------------------


@simulated(partial(hosts, 2))
async def test_default_rises_with_the_third_storage_host(cluster: SimCluster) -> None:
    await cluster.join("head", Role.HEAD, disk_bytes=DISK_BYTES)
    await cluster.do(create("early"))
    assert (await cluster.status()).default_copies == 2
    await cluster.join("n3", Role.STORAGE, disks=1, disk_bytes=DISK_BYTES)
    await cluster.do(create())
    assert (await cluster.status()).default_copies == 3
    assert (legs(cluster, "early"), legs(cluster)) == ({2}, {3})


@simulated(lambda: converged(0, 1, disks=3, auto_copies=True))
async def test_single_host_keeps_two_copies(cluster: SimCluster) -> None:
    await cluster.do(create())
    assert legs(cluster) == {2}


@simulated(hosts)
async def test_only_hosts_with_the_disk_class_count(cluster: SimCluster) -> None:
    for host in ("n1", "n2"):
        await cluster.ask(requests.SetDiskClass(disk=disk_on(cluster, host).id, disk_class="fast"))
    await cluster.do(create(disk_class="fast"))
    assert cluster.state_of("v").copies == 2
    assert await cluster.redundant()


@simulated(partial(hosts, 2))
async def test_chosen_default_is_kept_when_hosts_are_added(cluster: SimCluster) -> None:
    await cluster.ask(requests.SetClusterCopies(copies=2))
    await cluster.join("n3", Role.STORAGE, disks=1, disk_bytes=DISK_BYTES)
    await cluster.do(create())
    assert legs(cluster) == {2}


async def lose_database(cluster: SimCluster) -> None:
    await recovery.lose(cluster)


async def reinstall_all(cluster: SimCluster) -> None:
    for host in cluster.world.hosts:
        reinstall(cluster, host)
    await init_from_disks(cluster, "n1")
    for host in ("n2", "n3"):
        made = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
        await join(cluster, host, made.token)


@pytest.mark.default_cases("True-0-3-reinstall_all", "False-0-2-reinstall_all")
@pytest.mark.parametrize("loss", [lose_database, reinstall_all])
@pytest.mark.parametrize(
    ("is_new", "chosen", "expected"), [(True, 0, 3), (False, 0, 2), (True, 2, 2), (False, 1, 1)]
)
def test_recovery_keeps_the_default(loss: Step, is_new: bool, chosen: int, expected: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create(copies=3)
        if chosen:
            await cluster.ask(requests.SetClusterCopies(copies=chosen))
            await asyncio.sleep(5)
        before = cluster.state().the_cluster().chosen_copies
        await loss(cluster)
        await recovery.recover(cluster)
        assert (await cluster.status()).default_copies == expected
        assert cluster.state().the_cluster().chosen_copies == before

    simulate(body, partial(one_manager, auto_copies=is_new))


# --- while a host is down ------------------------------------------------------------------

OUTAGES = {
    "power cut": (power_off, power_on),
    "maintenance": (begin_maintenance, end_maintenance),
    "declared lost": (partial(declare_lost, name="n3"), power_on),
    "dead disk": (pull_disk, add_disk),
}


@pytest.mark.default_cases("thin-power cut", "thick-dead disk")
@pytest.mark.parametrize(("begin", "end"), OUTAGES.values(), ids=OUTAGES)
@pytest.mark.parametrize("thin", [False, True], ids=["thick", "thin"])
def test_provisioning_continues(begin: Step, end: Step, thin: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(create("old", thin=thin))
        await cluster.do(create("unused", thin=thin))
        await write(cluster, "old")
        await begin(cluster)

        job = await cluster.do(create(thin=thin))
        assert "only 2 of 3 copies" in job.message
        await cluster.do(create("idle", thin=thin))
        await write(cluster, "v")
        await write(cluster, "unused")
        shown = await cluster.volume("v")
        assert (shown.copies, shown.health, legs(cluster)) == (3, "degraded", {2})
        assert "2 of 3 copies" in shown.message

        await cluster.do(requests.GrowVolume(volume="old", size_bytes=48 * MIB))
        await write(cluster, "old", range(24, 48, 5))
        await cluster.do(requests.CreateSnapshot(volume="old", name="s"))
        job = await cluster.do(requests.CloneVolume(volume="old", name="clone"))
        assert "only 2 of 3 copies" in job.message
        await write(cluster, "clone")

        await end(cluster)
        await complete(cluster, "v", "idle", "old", "unused", "clone")

    simulate(body, hosts)


@simulated(hosts)
async def test_provisioning_continues_after_the_leader_is_lost(cluster: SimCluster) -> None:
    await cluster.do(create("old", thin=True))
    await cluster.attach("old", "n2")
    cluster.world.power_cut("n1")
    await cluster.insist(create())
    await cluster.do(requests.CloneVolume(volume="old", name="clone"))
    assert legs(cluster) == legs(cluster, "clone") == {2}


@simulated(hosts)
async def test_shares_and_stores_are_created(cluster: SimCluster) -> None:
    await power_off(cluster)
    share = requests.CreateShare(
        name="docs", size_bytes=24 * MIB, copies=0, address="10.0.0.200/24", smb=True, head=N1
    )
    await cluster.do(share)
    store = requests.CreateStore(
        name="s3", size_bytes=128 * MIB, index_size_bytes=128 * MIB, copies=0,
        address="10.0.0.201/24",
    )  # fmt: skip
    await cluster.do(store, 300)
    names = [volume.name for volume in cluster.state().volumes.values()]
    assert [legs(cluster, name) for name in names] == [{2}] * 3
    await power_on(cluster)
    await complete(cluster, *names)


@simulated(hosts)
async def test_backup_is_restored(cluster: SimCluster) -> None:
    await backups.prepare(cluster, "n1", copies=0)
    await cluster.do(requests.CreateBackup(volume="v"))
    await power_off(cluster)
    await backups.assert_restores(cluster, backups.contents(cluster))
    assert (cluster.state_of("r").copies, legs(cluster, "r")) == (3, {2})
    await power_on(cluster)
    await complete(cluster, "r")


@simulated(one_manager)
async def test_backup_is_restored_on_two_hosts(cluster: SimCluster) -> None:
    await backups.prepare(cluster, "n1", copies=0)
    await cluster.do(requests.CreateBackup(volume="v"))
    await cluster.do(requests.SetCopies(volume="v", copies=2))
    (segment,) = (await cluster.volume("v")).segments[:1]
    (spare,) = {"n1", "n2", "n3"} - {leg.node for leg in segment.legs}
    await cluster.do(requests.RetireDisk(disk=disk_on(cluster, spare).id))
    job = await cluster.do(requests.RestoreBackup(backup="v", name="r"), 900)
    assert "had 3 legs of layout raid1 and now has 2 copies" in job.message
    assert await cluster.redundant("r")


def test_claims_are_scheduled_and_created(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("early")
        cluster.world.power_cut("s3")
        await asyncio.sleep(30)
        assert (await driver("GetCapacity"))["available_capacity"] > GIB
        await driver.create("v")
        await driver.stage()
        assert (legs(cluster, "early"), legs(cluster), cluster.state_of("v").copies) == (
            {3},
            {2},
            3,
        )

    run_drivers(tmp_path, body, APART, auto_copies=True)


REQUESTS = {
    "creation": create("new"),
    "growth": requests.GrowVolume(volume="v", size_bytes=48 * MIB),
    "clone": requests.CloneVolume(volume="v", name="new"),
}


@pytest.mark.default_cases("creation-0.0", "growth-0.0", "clone-0.3")
@pytest.mark.parametrize("delay_s", [0.0, 0.3, 2.0])
@pytest.mark.parametrize("request_", REQUESTS.values(), ids=REQUESTS)
def test_job_ends_if_a_host_fails_meanwhile(request_: requests.JobRequest, delay_s: float) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(create())
        await write(cluster, "v")
        if not delay_s:
            cluster.world.power_cut("n3")  # the manager has not noticed yet
        job = cluster.spawn(cluster.do(request_, within_s=35))
        await asyncio.sleep(delay_s)
        cluster.world.power_cut("n3")
        await job
        names = [volume.name for volume in cluster.state().volumes.values()]
        for name in names:
            await write(cluster, name)
        await power_on(cluster)
        await complete(cluster, *names)

    simulate(body, hosts)


@pytest.mark.default_cases("thin-0.3")
@pytest.mark.parametrize("delay_s", [None, 0.0, 0.3, 2.0])
@pytest.mark.parametrize("thin", [False, True], ids=["thick", "thin"])
def test_volume_is_compacted(thin: bool, delay_s: float | None) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(create(thin=thin))
        await write(cluster, "v")
        await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
        await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="s"))
        await cluster.detach("v")
        before = cluster.state_of("v").id
        await asyncio.sleep(10)
        if delay_s is None:
            await power_off(cluster)
        job = await cluster.start_job(requests.CompactVolume(volume="v"))
        await asyncio.sleep(delay_s or 0)
        cluster.world.power_cut("n3")
        assert "is compacted" in (await cluster.job(job)).message
        assert cluster.state_of("v").id != before
        await cluster.attach("v", "n1")
        await power_on(cluster)
        await complete(cluster, "v")

    simulate(body, hosts)


@simulated(hosts)
async def test_stream_is_imported(cluster: SimCluster) -> None:
    """Sends the requests of `volume import`."""
    await power_off(cluster)
    await cluster.do(create())
    mark = (INCOMPLETE_IMPORT,)
    await cluster.ask(requests.SetLabels(volume="v", add=mark, remove=()))
    await write(cluster, "v")
    await cluster.ask(requests.SetLabels(volume="v", add=(), remove=mark))
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    await cluster.detach("v")
    await power_on(cluster)
    await cluster.until("it is repaired while detached", 300, cluster.redundant)
    await cluster.attach("v", "n1")
    await complete(cluster, "v")


async def remove_host(cluster: SimCluster) -> None:
    await power_off(cluster)
    await asyncio.sleep(10)
    await cluster.ask(requests.RemoveNode(node=N3))


@pytest.mark.default_cases("thick")
@pytest.mark.parametrize("thin", [False, True], ids=["thick", "thin"])
def test_volume_grows_and_is_cloned_after_a_host_is_removed(thin: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(create(thin=thin))
        await write(cluster, "v")
        await remove_host(cluster)
        await cluster.do(requests.GrowVolume(volume="v", size_bytes=48 * MIB))
        await write(cluster, "v", range(24, 48, 5))
        job = await cluster.do(requests.CloneVolume(volume="v", name="clone"))
        assert "only 2 of 3 copies" in job.message
        assert "volume set clone --copies 2" in (await cluster.volume("clone")).message
        with pytest.raises(NoSpaceError, match="3 copies need 3 storage hosts"):
            await cluster.ask(requests.CloneVolume(volume="v", name="other", copies=3))
        await cluster.do(requests.SetCopies(volume="v", copies=2))
        assert await cluster.redundant()
        await cluster.join("n4", Role.STORAGE, disks=1, disk_bytes=DISK_BYTES)
        await write(cluster, "clone")
        await cluster.until("it is redundant", 300, partial(cluster.redundant, "clone"))
        assert legs(cluster, "clone") == {3}
        await cluster.checker.read_all("n1", "clone")

    simulate(body, partial(one_manager, disk_bytes=DISK_BYTES))


@simulated(hosts)
async def test_restart_of_a_daemon_costs_no_copy(cluster: SimCluster) -> None:
    cluster.world.kill_daemon("n3", down_s=3)
    await asyncio.sleep(1)
    await cluster.do(create())
    assert legs(cluster) == {3}
    assert "leg-added" not in await cluster.events()


@simulated(one_manager)
async def test_missing_copy_is_added_after_a_recovery(cluster: SimCluster) -> None:
    await power_off(cluster)
    await cluster.do(create(mib=16))
    await write(cluster, "v", range(16))
    await asyncio.sleep(10)
    await recovery.lose(cluster)
    await power_on(cluster)
    await recovery.recover(cluster)
    await complete(cluster, "v")


@simulated(lambda: converged(0, 3, disks=1, disk_bytes=80 * GIB, auto_copies=True))
async def test_large_volume_is_usable_while_its_third_copy_is_prepared(cluster: SimCluster) -> None:
    await power_off(cluster)
    await cluster.do(create(mib=64 * 1024), 3600)
    await power_on(cluster)
    await cluster.until("legs are added", 60, lambda: legs(cluster) == {3})
    await write(cluster, "v")
    assert not await cluster.redundant()
    await cluster.until("it is redundant", 3600, cluster.redundant)


# --- refusals ------------------------------------------------------------------------------


@simulated(hosts)
async def test_no_volume_starts_with_one_copy(cluster: SimCluster) -> None:
    await begin_maintenance(cluster)
    await cluster.do(maintain("n2", force=True))
    for copies in (0, 2):
        with pytest.raises(NoSpaceError, match="n2 and n3 are in maintenance"):
            await cluster.ask(create(copies=copies))


@simulated(hosts)
async def test_more_copies_than_hosts_are_refused(cluster: SimCluster) -> None:
    with pytest.raises(NoSpaceError, match="4 copies need 4 storage hosts"):
        await cluster.ask(create(copies=4))
    await cluster.do(create())
    for request in (create("new", copies=5), requests.CloneVolume(volume="v", name="c", copies=5)):
        with pytest.raises(NoSpaceError) as refused:
            await cluster.ask(request)
        assert "(--copies 3)" in refused.value.hint


@pytest.mark.parametrize("is_down", [False, True])
def test_lack_of_space_is_no_reason_for_fewer_copies(is_down: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.join("n3", Role.STORAGE, disks=1, disk_bytes=128 * MIB)
        if is_down:
            await power_off(cluster)
        await cluster.do(create("first", 64))
        with pytest.raises(NoSpaceError, match="not enough space") as refused:
            await cluster.ask(create(mib=64))
        assert "--copies 2" in refused.value.hint
        with pytest.raises(NoSpaceError, match="not enough space") as refused:
            await cluster.ask(requests.GrowVolume(volume="first", size_bytes=128 * MIB))
        assert "`vastskyctl volume set first --copies 2`" in refused.value.hint
        await cluster.do(create(mib=64, copies=2))

    simulate(body, partial(hosts, 2))


@simulated(hosts)
async def test_explanation_agrees_with_the_creation(cluster: SimCluster) -> None:
    async def explain(size_bytes: int) -> views.Placement:
        return await cluster.ask(requests.ExplainPlacement(size_bytes=size_bytes, copies=0))

    before = await explain(24 * MIB)
    await power_off(cluster)
    small, large = await explain(24 * MIB), await explain(GIB)
    assert (small.fits, large.fits) == (True, False)
    assert "3 copies (2 for now)" in small.reason
    assert "not enough space" in large.reason
    assert small.largest_bytes == large.largest_bytes == before.largest_bytes
    await cluster.do(create(mib=small.largest_bytes // MIB))


# --- one disk per host ---------------------------------------------------------------------

NEW_DISK = "which continue to use it until you enrol a new disk, for example on n3"


@simulated(hosts)
async def test_retirement_waits_for_a_new_disk(cluster: SimCluster) -> None:
    await cluster.do(create())
    await write(cluster, "v")
    job = await cluster.start_job(requests.RetireDisk(disk=disk_on(cluster, "n3").id))
    assert NEW_DISK in await still_running(cluster, job)
    assert {len(each.in_sync()) for each in cluster.state_of("v").segments} == {3}
    await cluster.do(create("new"))
    assert "enrol a disk" in (await cluster.volume("new")).message
    await add_disk(cluster)
    assert (await cluster.job(job)).state == "done"
    await complete(cluster, "v", "new")


@simulated(hosts)
async def test_failing_disk_keeps_its_legs_until_a_new_one_is_enrolled(cluster: SimCluster) -> None:
    await cluster.do(create())
    await write(cluster, "v")
    disk = disk_on(cluster, "n3")
    media_of(cluster, "n3").smart = FAILING
    await cluster.until("status asks for a disk", 120, lambda: says(cluster, NEW_DISK))
    assert cluster.state().disks[disk.id].state is DiskState.FAILING
    assert {len(each.in_sync()) for each in cluster.state_of("v").segments} == {3}
    await add_disk(cluster)
    await cluster.until("it is empty", 120, lambda: not list(cluster.state().legs_on(disk.id)))
    await complete(cluster, "v")
