"""Tests copying lost blocks from kept replicas."""

import asyncio

import pytest

from tests.sim.cluster import APART, SimCluster, data_grain
from tests.sim.fixtures.replicas import GRAINS, Replica, apart, replaced, replicas, unreadable
from tests.sim.shapes import simulate, simulated
from vastskyd.head.bad_blocks.block_recovery import BlockRecovery
from vastskyd.head.planning.actions import FillMirror
from vastskyd.manager.state.context import disk_name
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.records import Layout
from vastskyd.model.device_names import extent_dm_uuid
from vastskyd.model.errors import BusyError, ConflictError, DeniedError
from vastskyd.model.protocol.peer_requests import RewriteExtent
from vastskyd.model.times import shown_time
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel import raid1

BAD = 2
LONG = pytest.mark.long
SALVAGE = requests.SalvageVolume(volume="v")
COPIED = "volume v: copied 1.0 MiB, which may be stale; no block is known to be lost"


async def salvage(cluster: SimCluster, source: Replica | None = None) -> Job:
    request = requests.SalvageVolume(volume="v", source=disk_name(source.disk) if source else "")
    return await asyncio.wait_for(cluster.job(await cluster.start_job(request)), 200)


async def warnings(cluster: SimCluster) -> str:
    answer = await cluster.ask(requests.SalvageVolume(volume="v", dry_run=True))
    return "\n".join(answer.warnings)


async def bring_back(cluster: SimCluster, node: str) -> None:
    cluster.power_on(node)
    status = cluster.members["h1"].manager._current._node_status
    await cluster.until("it is back", 60, lambda: status[node].online and status[node].fresh)
    await asyncio.sleep(2)


async def keep_a_leg(cluster: SimCluster, *bad: int, **fields: object) -> list[Replica]:
    """Replaces a leg while the other has bad sectors. Returns the other, and the kept one."""
    last, kept = await replicas(cluster, **fields)
    cluster.world.power_cut(kept.disk.node)
    assert await cluster.checker.write("h1", "v", 7)
    for grain in bad:
        last.damage(grain)
    await replaced(cluster, kept)
    await bring_back(cluster, kept.disk.node)
    return [last, kept]


async def rebuilt_with_loss(cluster: SimCluster) -> None:
    await cluster.until("it is lost", 90, lambda: cluster.state_of("v").lost_ranges)
    await cluster.until("it is rebuilt", 120, cluster.redundant)


async def assert_whole(cluster: SimCluster) -> None:
    await cluster.until("it is rebuilt", 180, cluster.redundant)
    assert not await unreadable(cluster)
    await cluster.until("no leg is kept", 60, lambda: not cluster.state().indexes.kept)


@pytest.mark.parametrize("is_attached", [True, pytest.param(False, marks=LONG)])
@simulated(apart)
async def test_a_lost_block_is_copied(cluster: SimCluster, is_attached: bool) -> None:
    last, kept = await keep_a_leg(cluster, BAD)
    await rebuilt_with_loss(cluster)
    if not is_attached:
        await cluster.detach()
    lost = next(each for each in cluster.state().events.values() if each.kind == "leg-lost")
    age = f"may be stale: it lacks the writes since about {shown_time(lost.time_s)}"
    assert f"{disk_name(kept.disk)}, which {age}" in await warnings(cluster)
    assert f"{disk_name(last.disk)} may still have" in await warnings(cluster)
    assert (await salvage(cluster)).message == COPIED
    if not is_attached:
        await cluster.until("the repair ends", 30, lambda: not cluster.state_of("v").attachment)
        await cluster.attach("v", "h1")
    await assert_whole(cluster)
    assert not (await cluster.ask(SALVAGE)).changed
    assert (await cluster.events()).count("data-salvaged") == 1


@LONG
@pytest.mark.parametrize("encrypt", [False, True])
def test_it_works_below_a_pool_and_encryption(
    monkeypatch: pytest.MonkeyPatch, encrypt: bool
) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(requests.CreateVolume(name="v", size_bytes=GRAINS * MIB, thin=True))
        await cluster.attach("v", "h1")
        for grain in range(GRAINS):
            assert await cluster.checker.write("h1", "v", grain)
        disks = [(n, m, dict(m.data)) for n, h in cluster.world.hosts.items() for m in h.media]
        assert await cluster.checker.write("h1", "v", BAD)
        (_, last, before), (away, _, _) = (each for each in disks if each[1].data != each[2])
        (grain,) = (n for n, tag in last.data.items() if before.get(n) != tag)
        await cluster.do(requests.CreateSnapshot(volume="v", name="old"))
        cluster.world.power_cut(away)
        last.unreadable[grain] = None
        await rebuilt_with_loss(cluster)
        with pytest.raises(ConflictError, match=away):
            await cluster.ask(SALVAGE)
        await bring_back(cluster, away)
        assert await unreadable(cluster) == {BAD}
        assert "thin pool" in await warnings(cluster)
        assert (await salvage(cluster)).message == COPIED
        await assert_whole(cluster)

    monkeypatch.setattr(SimCluster, "encrypted", encrypt)
    simulate(body, lambda: SimCluster(1, APART, disk_bytes=256 * MIB))


@LONG
@simulated(apart)
async def test_the_job_names_what_is_still_lost(cluster: SimCluster) -> None:
    _, kept = await keep_a_leg(cluster, 0, BAD)
    kept.damage(BAD)
    await rebuilt_with_loss(cluster)
    job = await salvage(cluster)
    assert job.state == "failed"
    assert job.message.endswith("1.0 MiB, which may be stale; still lost: 1.0 MiB at byte 2097152")
    assert await unreadable(cluster) == {BAD}


@LONG
@simulated(apart)
async def test_a_block_that_an_offline_leg_has_is_spared(cluster: SimCluster) -> None:
    """Block 7 is newer than the kept leg, and the resync would not copy it."""
    last, _ = await keep_a_leg(cluster, BAD)
    await rebuilt_with_loss(cluster)
    (extent,) = set(cluster.state_of("v").segments[0].in_sync()) - {last.extent.id}
    away = cluster.state().disk_of(extent)
    await cluster.do(requests.MaintainNode(node=away.node))
    cluster.world.power_cut(away.node)
    assert await cluster.checker.write("h1", "v", 0)
    last.damage(7)
    warned, job = await warnings(cluster), await salvage(cluster)
    last.media.unreadable.clear()
    await bring_back(cluster, away.node)
    await assert_whole(cluster)
    assert f"{disk_name(away)} is out of sync, but may be more recent" in warned
    assert job.message.endswith("still lost: 1.0 MiB of the only in-sync replica")


async def move_away(cluster: SimCluster, leg: Replica) -> None:
    await cluster.start_job(requests.RetireDisk(disk=leg.disk.id))
    await replaced(cluster, leg)


@LONG
@simulated(apart)
async def test_the_target_of_the_rebuild_is_no_source(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(raid1, "_MARKER", b"g" * 512)  # md's garbage, where marking has failed
    last, _ = await keep_a_leg(cluster, BAD)
    await rebuilt_with_loss(cluster)
    await cluster.ask(requests.DiscardKeptLegs(volume="v"))
    (extent,) = set(cluster.state_of("v").segments[0].in_sync()) - {last.extent.id}
    target = Replica(cluster, cluster.state().extents[extent])
    assert "was rebuilt without" in (await salvage(cluster, target)).hint
    await move_away(cluster, target)
    for source in (None, target):
        assert "was rebuilt without" in (await salvage(cluster, source)).hint
    assert await unreadable(cluster) == {BAD}


@LONG
@pytest.mark.parametrize("is_moved", [False, True])
@simulated(apart)
async def test_a_loss_without_holders_is_copied_from_a_chosen_leg(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, is_moved: bool
) -> None:
    with monkeypatch.context() as patch:  # as in 0.7.0
        patch.setattr(BlockRecovery, "with_holders", lambda _, status: status)
        last, _ = await keep_a_leg(cluster, BAD)
        await rebuilt_with_loss(cluster)
        await cluster.detach()
    await cluster.ask(requests.DiscardKeptLegs(volume="v"))
    await cluster.attach("v", "h1")
    last.media.unreadable.clear()
    with pytest.raises(ConflictError, match="no kept replica") as refusal:
        await cluster.ask(SALVAGE)
    assert disk_name(last.disk) in refusal.value.hint
    plan = await cluster.ask(
        requests.SalvageVolume(volume="v", source=last.disk.node, dry_run=True)
    )
    assert disk_name(last.disk) in plan.warnings[0]
    if is_moved:
        await move_away(cluster, last)
        assert f"--from {disk_name(last.disk)}" in (await salvage(cluster)).hint
    assert await unreadable(cluster) == {BAD}
    assert (await salvage(cluster, last)).message == COPIED
    await assert_whole(cluster)


@pytest.mark.parametrize("layout", [Layout.MIRROR, pytest.param(Layout.RAID1, marks=LONG)])
@simulated(apart)
async def test_a_stopped_rebuild_continues(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, layout: Layout
) -> None:
    fills, run = [], FillMirror.run
    monkeypatch.setattr(FillMirror, "run", lambda *args: fills.append(args) or run(*args))
    cluster.world.hosts["h1"].kernel.logs_bad_blocks = False
    last, kept = await keep_a_leg(cluster, BAD, 7, layout=layout)
    job = await cluster.start_job(SALVAGE)
    with pytest.raises(BusyError):
        await cluster.ask(SALVAGE)
    await asyncio.sleep(8)  # both are found, but this one has a newer write, and recovers
    assert len(last.media.unreadable) == 2
    del last.media.unreadable[data_grain(last.extent) + 7]
    with pytest.raises(DeniedError, match="may not rewrite"):
        await cluster.members[kept.disk.node]._route(
            "h1", RewriteExtent(kept.extent.id, cluster.state_of("v").epoch, 0, bytes(4096))
        )
    last.media.data[data_grain(last.extent) + BAD] = 999
    assert (await cluster.job(job)).message == COPIED
    await assert_whole(cluster)
    assert len(fills) < 5, "the former source is added and dropped in a loop"


@LONG
@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.MIRROR])
@simulated(
    lambda: SimCluster(1, {"h1": ((*APART["h1"][0], *APART["s1"][0]), 1), "s1": APART["s1"]})
)
async def test_a_rebuild_from_the_heads_own_disk_resumes(
    cluster: SimCluster, layout: Layout
) -> None:
    kernel = cluster.world.hosts["h1"].kernel
    kernel.logs_bad_blocks = False
    last, kept = sorted(await replicas(cluster, layout=layout), key=lambda leg: leg.disk.node)
    await cluster.join("s2", *APART["s1"][0], disks=1, disk_bytes=last.media.size_bytes)
    cluster.world.power_cut("s1")
    last.damage(BAD)
    await replaced(cluster, kept)

    async def is_blocked() -> bool:
        return "I/O waits for the unreadable" in (await cluster.volume("v")).message

    await cluster.until("the rebuild waits", 90, is_blocked)
    await bring_back(cluster, "s1")
    assert (await salvage(cluster)).message == COPIED
    await assert_whole(cluster)


@LONG
@pytest.mark.parametrize("fault", ["cancel", "restart", "failover", "detach"])
@simulated(apart)
async def test_an_interruption(cluster: SimCluster, fault: str) -> None:
    last, _ = await keep_a_leg(cluster, BAD, layout=Layout.MIRROR)
    job = await cluster.start_job(SALVAGE)
    await asyncio.sleep(5)
    if fault == "cancel":
        await cluster.ask(requests.CancelJob(job=job.id))
        await asyncio.sleep(30)
        assert last.media.unreadable
        job = await cluster.start_job(SALVAGE)
    elif fault == "restart":
        cluster.world.kill_daemon("h1", 1)
        await asyncio.sleep(10)
    elif fault == "detach":
        await cluster.start_job(requests.DetachVolume(volume="v"))
    else:
        await cluster.start_job(requests.FailoverVolume(volume="v", head="h2"))
    assert (await asyncio.wait_for(cluster.job(job), 200)).message == COPIED
    await cluster.until("it is rebuilt", 120, cluster.redundant)
    if fault == "detach":
        await cluster.attach("v", "h1")
    assert not await unreadable(cluster, cluster.attached_on("v"))


@simulated(apart)
async def test_a_restart_resumes_a_suspended_extent(cluster: SimCluster) -> None:
    (leg,) = await replicas(cluster, copies=1)
    cluster.world.kill_daemon(leg.disk.node, 1)
    blocks = cluster.world.hosts[leg.disk.node].kernel.blocks.values()
    await next(
        b for b in blocks if getattr(b, "uuid", "") == extent_dm_uuid(leg.extent.id)
    ).suspend()
    await cluster.until("a write completes", 20, lambda: cluster.checker.write("h1", "v", 0))


@LONG
@simulated(apart)
async def test_refusals(cluster: SimCluster) -> None:
    await replicas(cluster, layout=Layout.RAID5)
    with pytest.raises(ConflictError, match="has parity"):
        await cluster.ask(SALVAGE)
