"""Nothing wipes or forgets a leg that may have the last copy of a lost block."""

import asyncio

import pytest

from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures.losses import (
    BAD,
    lose_on_all_legs,
    unplug_last_copy,
    until_job_says,
    until_lost,
)
from tests.sim.fixtures.majorities import (
    HOSTS,
    power_cut,
    recover_on,
    rejoined,
    remove,
    three_hosts,
)
from tests.sim.fixtures.managers import settle_on
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.fixtures.replicas import Replica, apart, replaced, replicas, unreadable
from tests.sim.fixtures.services import problems
from tests.sim.shapes import simulated
from vastskyd.manager.rules.legs.copy_budget import CopyBudget
from vastskyd.manager.state.context import DEAD_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import BusyError, ConflictError

DISCARD = requests.DiscardKeptLegs(volume="v")


async def plug_in(cluster: SimCluster, leg: Replica) -> None:
    cluster.world.hosts[leg.disk.node].insert(leg.media)
    await cluster.until(
        "it is back", 30, lambda: cluster.state().disks[leg.disk.id].state == "online"
    )


def is_kept(cluster: SimCluster, leg: Replica) -> bool:
    extent = cluster.state().extents.get(leg.extent.id)
    return bool(extent and extent.kept_at) and leg.is_intact()


@simulated(apart)
async def test_its_disk_is_in_use_until_it_is_discarded(cluster: SimCluster) -> None:
    kept = await unplug_last_copy(cluster)
    hints = {each.kind: each.hint for each in (await cluster.status()).worst_problems}
    assert "last copy" in hints["disk-missing"]
    steps = ("automatically", "volume salvage v", kept.disk.path, "overwrite")
    assert tuple(sorted(steps, key=hints["data-lost"].index)) == steps
    retire = requests.RetireDisk(disk=kept.disk.id)
    with pytest.raises(BusyError, match="last copy"):
        await cluster.ask(retire)
    await plug_in(cluster, kept)
    assert (await cluster.ask(requests.ListDisks(disk=kept.disk.id))).disks[0].volumes == ("v",)
    await cluster.ask(requests.FailDisk(disk=kept.disk.id, reason="noise"))
    assert "last copy" in (await problems(cluster))["disk-failing"]
    job = await cluster.start_job(retire)
    cluster.world.hosts[kept.disk.node].pull(kept.media.serial)
    await until_job_says(cluster, job, "bring the disk online")
    assert is_kept(cluster, kept)
    await cluster.ask(DISCARD)
    assert (await cluster.job(job)).state == "done"


@simulated(apart)
async def test_it_is_salvaged_from_a_disk_that_refuses_writes(cluster: SimCluster) -> None:
    source, kept = await replicas(cluster)
    source.damage(BAD)
    kept.media.fails_writes = True
    await cluster.ask(requests.SetProtected(volume="v", protected=True))
    await until_lost(cluster)
    assert cluster.state().disks[kept.disk.id].state == "failed"
    await cluster.ask(requests.SetProtected(volume="v", protected=False))
    assert "bring the disk online" not in "".join((await cluster.status()).problems)
    await cluster.do(requests.SalvageVolume(volume="v"))
    assert not await unreadable(cluster)


@simulated(apart)
async def test_its_dead_host_is_neither_removed_nor_replaced(cluster: SimCluster) -> None:
    kept = await unplug_last_copy(cluster)
    cluster.world.power_cut(kept.disk.node)
    await asyncio.sleep(DEAD_S)
    with pytest.raises(ConflictError, match="last copy"):
        await remove(cluster, kept.disk.node)
    job = await cluster.start_job(requests.ReplaceNode(node=kept.disk.node))
    await until_job_says(cluster, job, "last copy")
    await cluster.ask(DISCARD)
    assert (await cluster.job(job)).state == "done"


async def pull_during_a_rebuild(cluster: SimCluster, monkeypatch) -> tuple[Replica, Replica]:
    """Returns the source of a rebuild that waits for its turn, and the kept leg."""
    source, kept = await replicas(cluster)
    monkeypatch.setattr(CopyBudget, "take", lambda *_, **__: False)
    cluster.world.hosts[kept.disk.node].pull(kept.media.serial)
    await replaced(cluster, kept)
    return source, kept


@simulated(apart)
async def test_it_is_not_forgotten_before_the_rebuild_has_found_the_loss(cluster, monkeypatch):
    source, kept = await pull_during_a_rebuild(cluster, monkeypatch)
    source.damage(BAD)
    with pytest.raises(BusyError, match="until a rebuild has read"):
        await cluster.ask(requests.RetireDisk(disk=kept.disk.id))
    cluster.world.power_cut(kept.disk.node)
    await asyncio.sleep(2 * DEAD_S)
    with pytest.raises(ConflictError, match="until a rebuild has read"):
        await remove(cluster, kept.disk.node)
    job = await cluster.start_job(requests.ReplaceNode(node=kept.disk.node))
    await until_job_says(cluster, job, "until a rebuild has read")
    await cluster.ask(requests.CancelJob(job=job.id))
    monkeypatch.undo()
    await until_lost(cluster)
    cluster.power_on(kept.disk.node)
    await plug_in(cluster, kept)
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    await cluster.do(requests.SalvageVolume(volume="v"))
    assert not await unreadable(cluster)


@simulated(apart)
async def test_status_neither_suspects_the_source_nor_advises_a_wipe(cluster, monkeypatch) -> None:
    await pull_during_a_rebuild(cluster, monkeypatch)
    hints = {each.kind: each.hint for each in (await cluster.status()).worst_problems}
    assert hints["disk-missing"] == "do not erase it before the rebuild of v has ended"
    monkeypatch.undo()


@pytest.mark.parametrize("end", ["rebuilt", "discarded"])
@simulated(apart)
async def test_a_needless_one_only_delays_a_retirement(cluster, monkeypatch, end: str) -> None:
    _, kept = await pull_during_a_rebuild(cluster, monkeypatch)
    if end == "rebuilt":
        monkeypatch.undo()
        await cluster.until("it is rebuilt", 600, cluster.redundant)
    else:
        await cluster.ask(DISCARD)
    await cluster.do(requests.RetireDisk(disk=kept.disk.id))
    assert kept.disk.id not in cluster.state().disks
    monkeypatch.undo()


@simulated(lambda: SimCluster(1, {name: APART[name] for name in ("h1", "s1", "s2")}))
async def test_a_leg_without_a_replacement_is_not_forgotten(cluster: SimCluster) -> None:
    source, away = await replicas(cluster)
    cluster.world.power_cut(away.disk.node)
    assert await cluster.checker.write("h1", "v", 7)
    source.damage(BAD)
    assert not await cluster.checker.read("h1", "v", BAD)
    await until_lost(cluster)
    await cluster.ask(DISCARD)  # its host may still return
    with pytest.raises(ConflictError, match="last copy"):
        await remove(cluster, away.disk.node)
    await cluster.ask(requests.FailNode(node=away.disk.node))
    await cluster.ask(DISCARD)
    await remove(cluster, away.disk.node)
    assert await unreadable(cluster) == {BAD}


@pytest.mark.parametrize("copies", [2, pytest.param(3, marks=pytest.mark.long)])
@simulated(apart)
async def test_fewer_copies_keep_the_removed_legs(cluster: SimCluster, copies: int) -> None:
    legs = await replicas(cluster, copies=copies)
    await lose_on_all_legs(cluster)
    await cluster.do(requests.SetCopies(volume="v", copies=1))
    assert sum(is_kept(cluster, leg) for leg in legs) == copies - 1
    assert await cluster.checker.write("h1", "v", BAD)
    await cluster.until("they are wiped", 60, lambda: len(cluster.state().extents) == 1)


@pytest.mark.long
@pytest.mark.parametrize("layout", [Layout.MIRROR, Layout.RAID1])
@simulated(apart)
async def test_a_stopped_rebuild_needs_it(cluster: SimCluster, layout: Layout) -> None:
    cluster.world.hosts["h1"].kernel.logs_bad_blocks = False
    source, kept = await replicas(cluster, layout=layout)
    source.damage(BAD)
    cluster.world.hosts[kept.disk.node].pull(kept.media.serial)
    await replaced(cluster, kept)
    plan = await cluster.ask(requests.SetCopies(volume="v", copies=1, dry_run=True))
    await asyncio.sleep(30)
    one_copy = requests.SetCopies(volume="v", copies=1)
    for request in (requests.RetireDisk(disk=kept.disk.id), one_copy) * 10:
        with pytest.raises((BusyError, ConflictError), match="last copy"):
            await cluster.ask(request)
        await asyncio.sleep(1.3)  # the head retries the source meanwhile
    assert "kept legs are wiped" in plan.important_warnings[0]
    await plug_in(cluster, kept)
    assert is_kept(cluster, kept)
    assert "volume salvage v" in "".join((await cluster.status()).problems)
    await cluster.ask(DISCARD)
    await cluster.ask(one_copy)


@pytest.mark.long
@simulated(apart)
async def test_it_outlasts_changes_of_the_head(cluster: SimCluster) -> None:
    kept = await unplug_last_copy(cluster)
    await plug_in(cluster, kept)
    await cluster.do(requests.FailoverVolume(volume="v", head="h2"))
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    cluster.world.kill_daemon("h2")
    await asyncio.sleep(10)
    cluster.world.power_cut("h2")
    cluster.power_on("h2")
    await cluster.until("it is assembled", 60, lambda: cluster.world.hosts["h2"].has_volume("v"))
    await cluster.detach()
    await cluster.attach("v", "h1")
    assert is_kept(cluster, kept)


@pytest.mark.long
@pytest.mark.parametrize("is_found_first", [False, True])
@simulated(apart)
async def test_it_outlasts_a_partial_recovery(cluster: SimCluster, is_found_first: bool) -> None:
    kept = await unplug_last_copy(cluster)
    await plug_in(cluster, kept)
    await cluster.detach()
    await asyncio.sleep(RECORDED_S)
    absent = tuple(n for n in ("s1", "s2", "s3") if (n != kept.disk.node) is is_found_first)
    for host in absent:
        cluster.world.power_cut(host)
    await lose(cluster)
    await recover(cluster, without=absent)
    cluster.power_on(*absent)
    await cluster.ask(requests.BeginRecovery())
    await recover(cluster)
    await cluster.attach("v", "h1")
    await until_lost(cluster)
    assert is_kept(cluster, kept)


@pytest.mark.long
@simulated(three_hosts)
async def test_it_outlasts_a_readmission(cluster: SimCluster) -> None:
    """The kept leg's host misses the loss, and then recovers alone with that leg as current."""
    await settle_on(cluster, *HOSTS)
    source, kept = sorted(await replicas(cluster), key=lambda leg: leg.disk.node)
    source.damage(BAD)
    power_cut(cluster, kept.disk.node)
    await until_lost(cluster)
    await cluster.until("it is rebuilt", 120, cluster.redundant)
    await asyncio.sleep(RECORDED_S)
    others = [each for each in HOSTS if each != kept.disk.node]
    power_cut(cluster, *others)
    cluster.power_on(kept.disk.node)
    await recover_on(cluster, kept.disk.node)
    cluster.power_on(*others)
    for host in others:
        await rejoined(cluster, host)
    await replaced(cluster, kept)
    assert is_kept(cluster, kept)
