"""Rebalancing after disks were added: what moves, and what happens when something dies."""

import asyncio
from functools import partial

import msgspec
import pytest

from tests.sim.cluster import APART, POLICY, SimCluster, data_grain
from tests.sim.fixtures.rebalancing import (
    KINDS,
    REBALANCE,
    SLOW,
    copying,
    hosts,
    second_run_moves_nothing,
    settled,
    used_volume,
)
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.moves import add_disk, all_extents, legs_by_disk, plan, redundancy_kept
from tests.sim.parity import hosts_of
from tests.sim.shapes import INSTANT, converged, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import CancelledError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB, TIB

VERY_SLOW = msgspec.structs.replace(POLICY, sync_rate_min_kib_s=1024, sync_rate_max_kib_s=1024)


async def ends_well(cluster: SimCluster, job: Job) -> Job:
    async with asyncio.timeout(1800):
        job = await cluster.job(job)
    assert job.state is JobState.DONE, job.message
    return job


@pytest.mark.default_cases("raid1-attached", "mirror-detached")
@pytest.mark.parametrize("use", ["attached", "detached"])
@pytest.mark.parametrize("kind", KINDS)
@simulated(hosts)
async def test_new_disks_get_data_without_a_loss_of_redundancy(
    cluster: SimCluster, kind: str, use: str
) -> None:
    await used_volume(cluster, kind)
    if use == "detached":
        await cluster.detach()
    else:
        cluster.spawn(cluster.checker.keep_writing("n1", "v", 64, 0.5))
    for host in ("n1", "n2", "n3"):
        await add_disk(cluster, host)
    assert any("cluster rebalance" in note for note in (await cluster.status()).notes)
    planned, events = await plan(cluster), len(await cluster.events())
    with redundancy_kept():
        job = await ends_well(cluster, await cluster.start_job(REBALANCE))
    assert job.message == "no more legs need to move"
    assert job.total_bytes >= planned.copied_bytes > 0
    assert all(legs_by_disk(cluster)[f"{host}-1"] for host in ("n1", "n2", "n3"))
    assert not {"leg-lost", "volume-mended"} & set((await cluster.events())[events:])
    await second_run_moves_nothing(cluster)
    if use == "detached":
        await cluster.attach(head="n1")
    await cluster.checker.read_all("n1", "v")


@simulated(partial(hosts, 2))
async def test_dry_run_predicts_the_moves_and_changes_nothing(cluster: SimCluster) -> None:
    await used_volume(cluster)
    assert (await plan(cluster)).message == "no legs would move"
    await cluster.join("n3", Role.STORAGE, disks=1, disk_bytes=256 * MIB)
    before = all_extents(cluster)
    assert (await plan(cluster)).message == "2 legs would move, copying 32.0 MiB"
    await cluster.ask(requests.Rebalance(dry_run=True))
    await asyncio.sleep(60)
    assert all_extents(cluster) == before
    rebalancing = cluster.spawn(cluster.do(REBALANCE))
    await cluster.until("the rebalancing ends", 60, rebalancing.done)
    assert legs_by_disk(cluster) == {"n1-0": 3, "n2-0": 3, "n3-0": 2}
    assert len(before - all_extents(cluster)) == 2


@simulated(partial(hosts, 2))
async def test_unwritten_volume_moves_without_a_head_and_reads_as_zeros(
    cluster: SimCluster,
) -> None:
    await cluster.create(size_bytes=64 * MIB)
    await add_disk(cluster, "n1")
    cluster.world.hosts["n1"].media[1].data |= dict.fromkeys(range(4, 255), 99)
    await cluster.do(REBALANCE)
    assert legs_by_disk(cluster)["n1-1"] == 2
    assert cluster.state_of("v").epoch == 0
    await cluster.attach()
    for grain in range(64):
        assert await cluster.checker.read("n1", "v", grain)


@simulated(partial(hosts, 1))
async def test_single_copies_are_named_and_stay(cluster: SimCluster) -> None:
    await cluster.create("alone", 64 * MIB, copies=1)
    await add_disk(cluster, "n1")
    note = "alone was left out: a single copy cannot be moved"
    assert (await plan(cluster)).notes == (note,)
    assert (await cluster.do(REBALANCE)).message == f"no legs need to move; {note}"
    await second_run_moves_nothing(cluster)


@simulated(partial(hosts, 2))
async def test_copies_that_differ_without_a_majority_stay(cluster: SimCluster) -> None:
    await used_volume(cluster)
    state = cluster.state()
    for extent in state.extents_on(state.disks_of(NodeId("n2"))[0].id):
        cluster.world.hosts["n2"].media[0].data[data_grain(extent) + 1] = 999
    await cluster.job(await cluster.start_job(requests.ScrubVolume(volume="v")))
    await add_disk(cluster, "n1")
    assert "v was left out: the last scrub" in (await cluster.do(REBALANCE)).message
    assert "n1-1" not in legs_by_disk(cluster)


@pytest.mark.default_cases("mirror")
@pytest.mark.parametrize("kind", ["raid1", "mirror", "raid5"])
@simulated(hosts)
async def test_cancelling_keeps_the_old_legs(cluster: SimCluster, kind: str) -> None:
    await used_volume(cluster, kind)
    await add_disk(cluster, "n2")
    before = all_extents(cluster)
    with redundancy_kept():
        job = await cluster.start_job(REBALANCE)
        await copying(cluster)
        assert (await cluster.start_job(REBALANCE)).id == job.id
        await cluster.ask(requests.CancelJob(job=job.id))
        assert (await cluster.job(job)).error_code == CancelledError.code
        await settled(cluster)
    assert all_extents(cluster) == before == set(cluster.state().extents)
    await cluster.checker.read_all("n1", "v")


VICTIMS = ("source", "target", "other-leg", "manager", "head")
CASES = [(k, v, how) for k in KINDS for v in VICTIMS for how in ("reboots", "is-lost")]


@pytest.mark.default_cases(
    "raid1-source-reboots", "raid5-target-is-lost", "write-back-other-leg-is-lost"
)
@pytest.mark.parametrize(
    ("kind", "victim", "how"),
    long_except(
        CASES,
        *(("raid1", victim, "reboots") for victim in VICTIMS),
        ("mirror", "source", "is-lost"),
        ("raid5", "target", "is-lost"),
        ("write-back", "other-leg", "is-lost"),
    ),
)
@simulated(lambda: SimCluster(2, policy=SLOW, disk_bytes=256 * MIB))
async def test_host_dies_during_a_move(
    cluster: SimCluster, kind: str, victim: str, how: str
) -> None:
    """A lost host returns only after its legs have been rebuilt elsewhere."""
    await used_volume(cluster, kind, "h2")
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h1"), NodeId("h2"))))
    await cluster.join("s4", Role.STORAGE, disks=1, disk_bytes=256 * MIB)
    writer = cluster.spawn(cluster.checker.keep_writing("h2", "v", 64, 0.5))
    job = await cluster.start_job(REBALANCE)
    segment, leg = await copying(cluster)
    source = cluster.state().disk_of(leg.extent).node
    other = next(host for host in hosts_of(cluster, segment) if host != source)
    host = dict(zip(VICTIMS, (source, "s4", other, "h1", "h2"), strict=True))[victim]
    cluster.world.power_cut(host)
    await asyncio.sleep(15 if how == "reboots" else 150)
    cluster.power_on(host)
    await ends_well(cluster, job)
    writer.cancel()
    await settled(cluster)
    await cluster.do(REBALANCE, 600)  # the job may have ended without the lost host
    assert legs_by_disk(cluster)["s4-0"]
    await second_run_moves_nothing(cluster)
    await cluster.checker.read_all(cluster.attached_on("v"), "v")


@pytest.mark.parametrize("use", ["attached", "detached"])
@simulated(partial(hosts, 2, policy=VERY_SLOW))
async def test_move_within_a_host_gives_way_to_a_repair(cluster: SimCluster, use: str) -> None:
    """Otherwise the new leg would replace the lost one, and leave both copies on one host."""
    await used_volume(cluster)
    if use == "detached":
        await cluster.detach()
    await add_disk(cluster, "n1")
    job = await cluster.start_job(REBALANCE)
    await copying(cluster)
    cluster.world.power_cut("n2")
    await asyncio.sleep(150)
    assert all(sorted(hosts_of(cluster, s)) == ["n1", "n2"] for s in cluster.state_of("v").segments)
    cluster.power_on("n2")
    await cluster.job(job)
    await settled(cluster)


def test_moves_do_not_use_up_the_heads_for_repairs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vastskyd.manager.rules.attachment.detached_repair.REPAIRS_MAX", 1)

    async def body(cluster: SimCluster) -> None:
        for name, size_bytes in (("v", 64 * MIB), ("w", 8 * MIB)):
            await cluster.create(name, size_bytes)
            await cluster.attach(name)
            await cluster.detach(name)
        for host in ("s1", "s2", "s3"):
            await add_disk(cluster, host, rotational=True)
        await cluster.start_job(requests.SetVolumeClass(volume="v", disk_class="hdd"))
        await copying(cluster)
        await cluster.start_job(requests.SetCopies(volume="w", copies=3))
        await cluster.until("w has a head", 5, partial(cluster.mended_on, "w"))
        assert cluster.mended_on("v")

    shape = {name: each for name, each in APART.items() if name != "h2"}
    simulate(body, lambda: SimCluster(1, shape, policy=VERY_SLOW))


@pytest.mark.parametrize("kind", long_except(["raid1", "raid5"], "raid1"))
@simulated(hosts)
async def test_move_that_always_fails_is_given_up(cluster: SimCluster, kind: str) -> None:
    await used_volume(cluster, kind)
    await add_disk(cluster, "n2")
    job = await cluster.start_job(REBALANCE)
    media = cluster.world.hosts["n2"].media[1]

    def has_ended() -> bool:
        state = cluster.state()
        disk = next(each for each in state.disks.values() if each.serial == media.serial)
        ready = [each for each in state.extents_on(disk.id) if each.state == "ready"]
        media.unwritable = {data_grain(each) + 6: None for each in ready}
        return state.jobs[job.id].state is not JobState.RUNNING

    await cluster.until("the job ends", 1800, has_ended)
    assert "v was left out: a move has failed 3 times" in (await cluster.job(job)).message
    await cluster.checker.read_all("n1", "v")


@pytest.mark.default_cases("detached-raid5")
@pytest.mark.parametrize("kind", long_except(KINDS, "raid1", "raid5"))
@pytest.mark.parametrize("use", long_except(["attached", "detached"], "detached"))
@simulated(hosts)
async def test_rebalancing_resumes_after_a_database_rebuild(
    cluster: SimCluster, use: str, kind: str
) -> None:
    await used_volume(cluster, kind, "n2")
    if use == "detached":
        await cluster.detach()
    for host in ("n1", "n2", "n3"):
        await add_disk(cluster, host)
    await cluster.start_job(REBALANCE)
    await copying(cluster)
    await lose(cluster)
    await recover(cluster)
    await cluster.do(REBALANCE, 1800)
    assert all(legs_by_disk(cluster)[f"{host}-1"] for host in ("n1", "n2", "n3"))
    await second_run_moves_nothing(cluster)
    if use == "detached":
        await cluster.attach(head="n2")
    await cluster.checker.read_all("n2", "v")


@simulated(lambda: converged(3, 2, disks=1, disk_bytes=20 * TIB, hardware=INSTANT))
async def test_large_volume_is_spread_over_new_disks(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * TIB), 3600)
    await cluster.attach()
    for number in range(0, 16 * TIB // MIB, TIB // MIB):
        assert await cluster.checker.write("n1", "v", number)
    for host in ("n1", "n2"):
        await add_disk(cluster, host)
    with redundancy_kept():
        await cluster.do(REBALANCE, 3600)
    assert len(legs_by_disk(cluster)) == 4
    await second_run_moves_nothing(cluster)
    await cluster.checker.read_all("n1", "v")
