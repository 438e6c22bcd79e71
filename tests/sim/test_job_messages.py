"""Every running job says what it is doing, or what it waits for."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

import pytest

from tests.sim import stores
from tests.sim.backups import BACK_UP, PASSWORD, URL, start_copying, write
from tests.sim.cluster import REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.hosts import maintain
from tests.sim.fixtures.managers import set_managers
from tests.sim.fixtures.volumes import attached
from tests.sim.moves import add_disk
from tests.sim.shapes import simulate, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.units import MIB

# Starts a job, and returns it with the host that it cannot finish without.
Start = Callable[[SimCluster], Awaitable[tuple[Job, str]]]


def starting(request: Record, needs: str, *, attach: bool = True, copies: int = 3) -> Start:
    async def start(cluster: SimCluster) -> tuple[Job, str]:
        await cluster.create(size_bytes=16 * MIB, copies=copies)
        if attach:
            await cluster.attach(head="h2")
        cluster.world.freeze(needs)
        return await cluster.start_job(request), needs

    return start


async def enrol(cluster: SimCluster) -> tuple[Job, str]:
    (disk,) = (await cluster.ask(requests.ListDisks(node="s1"))).disks
    await cluster.do(requests.RetireDisk(disk=disk.id))
    await asyncio.sleep(10)
    cluster.world.freeze("s1")
    request = requests.EnrolDisk(node=disk.node, path=disk.path, wipe=True)
    return await cluster.start_job(request), "s1"


async def retire(cluster: SimCluster) -> tuple[Job, str]:
    (disk,) = (await cluster.ask(requests.ListDisks(node="s1"))).disks
    return await starting(requests.RetireDisk(disk=disk.id), "s1")(cluster)


async def rebalance(cluster: SimCluster) -> tuple[Job, str]:
    for name in ("w", "x", "y", "z"):
        await cluster.create(name, 16 * MIB, copies=3)
        await cluster.attach(name)
    await add_disk(cluster, "s1")
    return await starting(requests.Rebalance(), "s1")(cluster)


async def relocate(cluster: SimCluster) -> tuple[Job, str]:
    for host in ("s1", "s2", "s3"):
        await add_disk(cluster, host, rotational=True)
    return await starting(requests.SetVolumeClass(volume="v", disk_class="hdd"), "h2")(cluster)


async def rebuild(cluster: SimCluster) -> tuple[Job, str]:
    await cluster.create(size_bytes=16 * MIB)
    await cluster.attach(head="h2")
    cluster.world.power_cut((await cluster.volume("v")).segments[0].legs[0].node)
    async with asyncio.timeout(2 * REBUILD_DELAY_S):
        while not (jobs := (await cluster.ask(requests.ListJobs(running=True))).jobs):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    cluster.world.freeze("h2")
    return jobs[0], "h2"


async def compact(cluster: SimCluster) -> tuple[Job, str]:
    await cluster.do(requests.CreateVolume(name="w", size_bytes=8 * MIB, copies=2, thin=True))
    return await starting(requests.CompactVolume(volume="w"), "s2", attach=False)(cluster)


async def salvage(cluster: SimCluster) -> tuple[Job, str]:
    await cluster.create(size_bytes=16 * MIB)
    await cluster.attach(head="h2")
    leg = (await cluster.volume("v")).segments[0].legs[0]
    cluster.world.power_cut(leg.node)
    assert await cluster.checker.write("h2", "v", 0)
    await asyncio.sleep(1)
    cluster.world.freeze("h2")
    cluster.power_on(leg.node)
    await asyncio.sleep(5)
    request = requests.SalvageVolume(volume="v", source=f"{leg.node}:{leg.disk_path}")
    return await cluster.start_job(request), "h2"


async def delete_share(cluster: SimCluster) -> tuple[Job, str]:
    await cluster.create(size_bytes=16 * MIB)
    await cluster.attach(head="h2")
    await cluster.start_job(SHARE)
    cluster.world.freeze("h2")
    return await cluster.start_job(requests.DeleteShare(volume="v")), "h2"


SHARE = requests.ShareVolume(volume="v", address="192.0.2.10/24", smb=True, standby=())


def on_target(request: Record) -> Start:
    async def start(cluster: SimCluster) -> tuple[Job, str]:
        await cluster.do(ADD_TARGET)
        return await starting(request, "h2")(cluster)

    return start


async def promote(cluster: SimCluster) -> tuple[Job, str]:
    await cluster.create(size_bytes=16 * MIB)
    await cluster.attach(head="h1")
    standby = requests.RestoreBackup(backup="v", name="w", every_s=300.0)
    for request in (ADD_TARGET, BACK_UP, standby):
        await cluster.do(request)
    await write(cluster, 0, 1, 2)
    await cluster.do(BACK_UP)
    await start_copying(cluster, requests.UpdateStandby(volume="w"))
    cluster.world.freeze("h2")
    return await cluster.start_job(requests.PromoteVolume(volume="w", no_update=True)), "h2"


def on_store(request: Record) -> Start:
    async def start(cluster: SimCluster) -> tuple[Job, str]:
        await cluster.do(stores.new_store(head="h2", standby=()))
        await cluster.do(stores.new_key())
        await cluster.do(stores.new_set(head="h2", standby=()))
        cluster.world.freeze("h2")
        return await cluster.start_job(request), "h2"

    return start


OF_STORES = [
    (JobKind.STORE, on_store(stores.new_key("bob"))),
    (JobKind.REVOKE, on_store(requests.RemoveStoreKey(store="media", name="alice"))),
    (JobKind.DRAIN, on_store(stores.removal(1))),
    (JobKind.DELETE, on_store(requests.DeleteStore(store="media"))),
]
ADD_TARGET = requests.AddBackupTarget(name="nas", url=URL, password=PASSWORD, head="h2")
H2 = NodeId("h2")
STARTS: list[tuple[JobKind, Start]] = [
    (JobKind.ENROL, enrol),
    (JobKind.RETIRE, retire),
    (JobKind.REBUILD, rebuild),
    (JobKind.RELOCATE, relocate),
    (JobKind.REBALANCE, rebalance),
    (
        JobKind.CREATE,
        starting(
            requests.CreateVolume(name="w", size_bytes=8 * MIB, layout=Layout.RAID5, legs=3), "s2"
        ),
    ),
    (JobKind.ATTACH, starting(requests.AttachVolume(volume="v", head=H2), "h2", attach=False)),
    (JobKind.DETACH, starting(requests.DetachVolume(volume="v"), "h2")),
    (JobKind.SCRUB, starting(requests.ScrubVolume(volume="v"), "h2")),
    (JobKind.CHANGE, starting(requests.SetCopies(volume="v", copies=2), "h2")),
    (JobKind.CHANGE, starting(requests.SetLayout(volume="v", layout=Layout.MIRROR), "s2")),
    (JobKind.GROW, starting(requests.GrowVolume(volume="v", size_bytes=32 * MIB), "s2", copies=2)),
    (JobKind.GROW, starting(requests.GrowVolume(volume="v", size_bytes=32 * MIB), "h2")),
    (JobKind.SNAPSHOT, starting(requests.CreateSnapshot(volume="v", name="a"), "h2")),
    (JobKind.CLONE, starting(requests.CloneVolume(volume="v", name="w"), "h2")),
    (JobKind.SALVAGE, salvage),
    (JobKind.COMPACT, compact),
    (JobKind.SHARE, starting(SHARE, "h2")),
    (JobKind.DELETE, delete_share),
    (JobKind.TARGET, starting(ADD_TARGET, "h2")),
    (JobKind.BACKUP, on_target(BACK_UP)),
    (JobKind.RESTORE, on_target(requests.RestoreBackup(backup="v", name="w", head="h2"))),
    (JobKind.PROMOTE, promote),
    (JobKind.VERIFY, on_target(requests.VerifyBackups(volume="v"))),
    (JobKind.PRUNE, on_target(requests.DeleteBackup(backup="v@a"))),
    (JobKind.MAINTAIN, starting(maintain("s1", empty=True), "s1")),
    (JobKind.MANAGE, starting(set_managers("h1", "h2", "s1"), "h2")),
    (JobKind.NODE, starting(requests.SetNode(node="h2", rack="b"), "h2")),
]


async def message_of(cluster: SimCluster, job: Job) -> str:
    (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert shown.state is JobState.RUNNING, shown.message
    assert shown.message
    return shown.message


def test_all_job_kinds_are_covered() -> None:
    assert {kind for kind, _ in (*STARTS, *OF_STORES)} == set(JobKind)


async def names_the_host(kind: JobKind, start: Start, cluster: SimCluster) -> None:
    job, host = await start(cluster)
    assert job.kind is kind
    cluster.world.power_cut(host)
    for _ in range(20):
        message = await message_of(cluster, job)
        await asyncio.sleep(1)
    assert host in message
    assert "unreachable" in message


@pytest.mark.parametrize(("kind", "start"), STARTS, ids=[kind for kind, _ in STARTS])
def test_job_names_the_unreachable_host_that_it_waits_for(kind: JobKind, start: Start) -> None:
    simulate(partial(names_the_host, kind, start), lambda: SimCluster(1))


@pytest.mark.long
@pytest.mark.parametrize(("kind", "start"), OF_STORES, ids=[kind for kind, _ in OF_STORES])
def test_job_of_a_store_names_the_unreachable_host(kind: JobKind, start: Start) -> None:
    simulate(partial(names_the_host, kind, start), lambda: SimCluster(1, disk_bytes=512 * MIB))


@simulated(lambda: SimCluster(2))
async def test_attach_names_the_legs_that_it_lacks(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=16 * MIB, copies=3)
    cluster.world.power_cut("s1")
    cluster.world.power_cut("s2")
    await asyncio.sleep(15)
    job = await cluster.start_job(requests.AttachVolume(volume="v", head=H2))
    await asyncio.sleep(5)
    assert await message_of(cluster, job) == "waiting for s1, s2, which are unreachable"


@simulated(lambda: SimCluster(3))
async def test_queued_rebuilds_name_the_limit(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=48 * MIB, copies=3)
    await cluster.attach(head="h2")
    await cluster.join("s4", Role.STORAGE, disks=1, disk_bytes=128 * MIB)
    cluster.world.power_cut("s1")
    await asyncio.sleep(REBUILD_DELAY_S - 1)
    seen = set()
    for _ in range(300):
        jobs = (await cluster.ask(requests.ListJobs(running=True))).jobs
        seen |= {job.message for job in jobs}
        await asyncio.sleep(0.05)
    assert "" not in seen
    assert any("rebuild.per_disk" in message for message in seen), seen
    assert any(message.startswith("copying to s4:") for message in seen), seen


@simulated(lambda: SimCluster(1))
async def test_a_blocked_rebuild_has_no_rate_or_estimate(cluster: SimCluster) -> None:
    await attached(cluster, head="h2")
    started = await cluster.ask(requests.SetCopies(volume="v", copies=3))

    async def job() -> Job:
        return (await cluster.ask(requests.ShowJob(job=started.job.id))).jobs[0]

    for _ in range(10_000):
        if (now := await job()).done_bytes >= now.total_bytes // 2:
            break
        await asyncio.sleep(0.01)
    cluster.world.power_cut("h2")
    await asyncio.sleep(20)
    now = await job()
    assert now.message.startswith("waiting for h2")
    assert (now.done_bytes > 0, now.rate_bytes, now.expected_end_s) == (True, 0, 0)
