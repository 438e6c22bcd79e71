"""Tests what the manager does when legs, journals and hosts of a volume with parity are lost."""

import asyncio

import pytest

from tests.sim.cluster import REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.hosts import maintain
from tests.sim.fixtures.legs import flip
from tests.sim.fixtures.parity_faults import (
    RAID5,
    RAID6,
    data,
    disk_of,
    extents,
    failed_attach,
    is_whole,
    journal,
    power_off,
    run,
    simulated,
    verify,
    with_journal_apart,
    written,
)
from tests.sim.parity import fill, hosts_of
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout, LegState, Role
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

# --- replacing legs ---------------------------------------------------------------------------


@pytest.mark.parametrize("attached", long_except([True, False]))
def test_lost_host_is_replaced_in_the_segment_and_its_journal(*, attached: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        await written(cluster, legs=3)
        if not attached:
            await cluster.detach()
        lost = min(set(hosts_of(cluster, data(cluster))) & set(hosts_of(cluster, journal(cluster))))
        await power_off(cluster, lost)

        def is_replaced() -> bool:
            hosts = hosts_of(cluster, data(cluster)) + hosts_of(cluster, journal(cluster))
            return lost not in hosts and is_whole(cluster)

        await cluster.until("the host is replaced", REBUILD_DELAY_S + 200, is_replaced)
        assert any("the journal of segment 0" in e.message for e in cluster.state().events.values())
        cluster.power_on(lost)
        await verify(cluster)

    run(body, hosts=4)


@pytest.mark.long
@simulated(hosts=4)
async def test_stale_leg_is_kept_while_nothing_can_be_rebuilt(cluster: SimCluster) -> None:
    await written(cluster, legs=3)
    before, (first, second, _) = extents(data(cluster)), hosts_of(cluster, data(cluster))
    await power_off(cluster, first)
    await fill(cluster, step=3)
    await cluster.until("it is out", 40, lambda: len(data(cluster).in_sync()) == 2)
    await power_off(cluster, second)
    await asyncio.sleep(2 * REBUILD_DELAY_S)
    assert extents(data(cluster)) == before
    assert len(data(cluster).in_sync()) == 2
    cluster.power_on(first, second)
    await verify(cluster)


# --- attaching --------------------------------------------------------------------------------


@pytest.mark.parametrize("force", long_except([False, True], True))
def test_attach_waits_for_the_data_legs_even_by_force(*, force: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        await written(cluster)
        await cluster.detach()
        before, lost = (
            (data(cluster).legs, journal(cluster).legs),
            hosts_of(cluster, journal(cluster)),
        )
        await power_off(cluster, *lost)
        job = await failed_attach(cluster, force=force)
        assert "segment 0 has 1 of 3 in-sync legs reachable and needs 2" in job.message
        assert "--force" not in job.message
        assert (data(cluster).legs, journal(cluster).legs) == before
        cluster.power_on(lost[0])
        await asyncio.sleep(15)
        await cluster.attach(head="h2")
        await cluster.checker.read_all("h2", "v")
        cluster.power_on(lost[1])
        await verify(cluster)

    run(body)


@pytest.mark.long
@simulated()
async def test_forced_attach_keeps_a_leg_that_turns_out_to_be_needed(cluster: SimCluster) -> None:
    """The head dropped a leg and died before the manager heard of it."""
    await written(cluster, head="h2")
    (stale,) = set(hosts_of(cluster, data(cluster))) - set(hosts_of(cluster, journal(cluster)))
    needed = hosts_of(cluster, journal(cluster))[0]
    cluster.world.kill_daemon("h1", down_s=90)
    await power_off(cluster, stale)
    await fill(cluster, step=3)
    await power_off(cluster, "h2", needed)
    cluster.power_on(stale)
    await asyncio.sleep(90)
    assert len(data(cluster).in_sync()) == 3
    await failed_attach(cluster, "h1", force=True)
    assert not data(cluster).in_state(LegState.FAILED)
    cluster.power_on(needed, "h2")
    await asyncio.sleep(30)
    await verify(cluster)


@pytest.mark.long
@pytest.mark.parametrize("pair", [(0, 1), (1, 3)])
@simulated(hosts=5)
async def test_raid6_fails_over_without_two_hosts_of_its_journal(
    cluster: SimCluster, pair: tuple[int, int]
) -> None:
    await written(cluster, RAID6, head="h2", standby=("h1",))
    lost = [hosts_of(cluster, journal(cluster))[each] for each in pair]
    await power_off(cluster, "h2", *lost)
    await cluster.until("it has failed over", 90, lambda: cluster.attached_on("v") == "h1")
    await cluster.checker.read_all("h1", "v")
    await fill(cluster, step=3)
    cluster.power_on("h2", *lost)
    await verify(cluster)


@simulated(rotating=True)
async def test_lost_journal_needs_force_and_the_parity_is_rewritten(cluster: SimCluster) -> None:
    await with_journal_apart(cluster)
    index = journal(cluster).index
    await power_off(cluster, "h2", "j1", "j2")
    flip(cluster, 0, 1, 0)  # this row's parity, as after a write that reached only one leg
    job = await failed_attach(cluster, "h1")
    assert "the journal of segment 0 has 0 of 2" in job.message
    assert "--force" in job.message
    await cluster.attach(head="h1", force=True)
    assert journal(cluster).index == index
    assert "no difference" in (await cluster.do(requests.ScrubVolume(volume="v"))).message
    cluster.power_on("h2", "j1", "j2")
    await verify(cluster)


@pytest.mark.long
@simulated(rotating=True)
async def test_journal_lost_under_a_running_head(cluster: SimCluster) -> None:
    await with_journal_apart(cluster)
    await power_off(cluster, "j1", "j2")
    await asyncio.sleep(2 * REBUILD_DELAY_S)
    assert len(journal(cluster).in_sync()) == 2
    await cluster.detach()
    await cluster.attach(head="h2", force=True)
    await fill(cluster, step=3)
    cluster.power_on("j1", "j2")
    await verify(cluster)


@pytest.mark.long
@simulated(hosts=5, rotating=True)
async def test_forced_attach_does_not_replay_a_journal_that_may_be_stale(
    cluster: SimCluster,
) -> None:
    hosts = await with_journal_apart(cluster, RAID6)
    before = extents(journal(cluster))
    cluster.world.kill_daemon("h1", down_s=90)
    await power_off(cluster, hosts[0])
    await fill(cluster, step=3)
    await power_off(cluster, "h2", *hosts[1:])
    cluster.power_on(hosts[0])
    await asyncio.sleep(120)
    assert "has 1 of 4" in (await failed_attach(cluster, "h1")).message
    await cluster.attach(head="h1", force=True)
    assert not before & extents(journal(cluster))
    cluster.power_on("h2", *hosts[1:])
    await verify(cluster)


# --- scrubs -----------------------------------------------------------------------------------


@simulated()
async def test_scrub_rewrites_the_parity_only_on_request(cluster: SimCluster) -> None:
    await written(cluster)
    assert "no difference" in (await cluster.do(requests.ScrubVolume(volume="v"))).message
    flip(cluster, 0, 1, 3 * MIB)
    for _ in range(2):
        job = await cluster.do(requests.ScrubVolume(volume="v"))
        assert "`vastskyctl volume scrub v --rewrite-parity`" in job.message
        assert data(cluster).undecided_bytes
    assert any("does not match" in each for each in (await cluster.status()).problems)
    job = await cluster.do(requests.ScrubVolume(volume="v", rewrite_parity=True))
    assert "recomputed" in job.message
    assert not data(cluster).undecided_bytes
    assert "no difference" in (await cluster.do(requests.ScrubVolume(volume="v"))).message


# --- removing disks and hosts -----------------------------------------------------------------


@pytest.mark.parametrize("attached", long_except([True, False]))
def test_retired_disk_loses_its_legs_without_loss_of_redundancy(*, attached: bool) -> None:
    async def body(cluster: SimCluster) -> None:
        await written(cluster, legs=3, size_bytes=32 * MIB)
        if not attached:
            await cluster.detach()
        disk = disk_of(cluster, journal(cluster))
        job = await cluster.start_job(requests.RetireDisk(disk=disk))

        def is_retired() -> bool:
            assert all(len(each.in_sync()) == 3 for each in cluster.state_of("v").segments)
            return cluster.state().jobs[job.id].state is JobState.DONE

        await cluster.until("the disk is retired", 300, is_retired)
        await verify(cluster)

    run(body, hosts=4)


@pytest.mark.long
@simulated()
async def test_failing_disk_is_emptied_once_there_is_space(cluster: SimCluster) -> None:
    await written(cluster)
    disk, before = disk_of(cluster, data(cluster)), data(cluster).legs
    await cluster.ask(requests.FailDisk(disk=disk))
    await asyncio.sleep(30)
    assert cluster.state().disks[disk].state is DiskState.FAILING
    assert data(cluster).legs == before
    assert any("no other storage host" in p for p in (await cluster.status()).problems)
    await cluster.join("s4", Role.STORAGE, disks=1, disk_bytes=256 * MIB)
    await cluster.until("it is empty", 200, lambda: not any(cluster.state().legs_on(disk)))
    await verify(cluster)


@pytest.mark.long
@simulated()
async def test_legs_that_share_a_host_are_moved_apart(cluster: SimCluster) -> None:
    await written(cluster)
    await cluster.detach()
    host = cluster.world.hosts["s3"]
    cluster.world.move_disk(host.pull(host.media[0].serial), "s2")
    await cluster.until("it moved", 60, lambda: hosts_of(cluster, data(cluster)).count("s2") == 2)
    await cluster.attach(head="h1")
    await cluster.join("s4", Role.STORAGE, disks=1, disk_bytes=256 * MIB)
    await cluster.until("apart", 200, lambda: len(set(hosts_of(cluster, data(cluster)))) == 3)
    await verify(cluster)


@pytest.mark.long
@simulated()
async def test_dead_host_is_removed_only_if_the_others_have_the_data(cluster: SimCluster) -> None:
    await written(cluster)
    await cluster.detach()
    (first,) = set(hosts_of(cluster, data(cluster))) - set(hosts_of(cluster, journal(cluster)))
    second = hosts_of(cluster, journal(cluster))[0]
    await power_off(cluster, first, second)
    await asyncio.sleep(40)
    await cluster.ask(requests.RemoveNode(node=NodeId(first)))
    with pytest.raises(ConflictError, match="data of v that the other hosts cannot restore"):
        await cluster.ask(requests.RemoveNode(node=NodeId(second)))
    cluster.power_on(second)
    await cluster.join("s4", Role.STORAGE, disks=1, disk_bytes=256 * MIB)
    await cluster.until("it is repaired", 200, lambda: is_whole(cluster))
    await cluster.attach(head="h2")
    await cluster.checker.read_all("h2", "v")


@pytest.mark.long
@simulated(rotating=True)
async def test_last_host_of_a_journal_is_not_removed(cluster: SimCluster) -> None:
    await with_journal_apart(cluster)
    await cluster.detach()
    await power_off(cluster, "j1", "j2")
    await asyncio.sleep(40)
    await cluster.ask(requests.RemoveNode(node=NodeId("j1")))
    with pytest.raises(ConflictError) as refusal:
        await cluster.ask(requests.RemoveNode(node=NodeId("j2")))
    assert "--force" in refusal.value.hint
    await cluster.attach(head="h1", force=True)
    await cluster.checker.read_all("h1", "v")
    await cluster.until("it is repaired", 200, lambda: is_whole(cluster))
    await cluster.ask(requests.RemoveNode(node=NodeId("j2")))


# --- maintenance ------------------------------------------------------------------------------


@pytest.mark.parametrize(("layout", "hosts"), long_except([(RAID5, 3), (RAID6, 5)], (RAID5, 3)))
def test_next_host_waits_for_the_rebuild(layout: Layout, hosts: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await written(cluster, layout)
        said = (await cluster.do(maintain("s1"))).message
        assert "its legs of v are rebuilt in full, which reads 18.0 MiB and writes" in said
        assert ("v has no redundancy" in said) is (layout is RAID5)
        await power_off(cluster, "s1")
        await fill(cluster, step=3)
        job = await cluster.start_job(maintain("s2"))
        cluster.world.hosts["s1"].media[0].slow_s = 0.5
        cluster.power_on("s1")
        await asyncio.sleep(1)
        await cluster.ask(requests.ResumeNode(node=NodeId("s1")))
        assert (await cluster.job(job)).state is JobState.DONE
        assert len(data(cluster).in_sync()) == hosts
        cluster.world.hosts["s1"].media[0].slow_s = 0.0
        await power_off(cluster, "s2")
        await cluster.checker.read_all("h1", "v")

    run(body, hosts)


@pytest.mark.long
@simulated()
async def test_host_is_not_released_while_another_leg_is_lost(cluster: SimCluster) -> None:
    await written(cluster)
    (other,) = set(hosts_of(cluster, data(cluster))) - set(hosts_of(cluster, journal(cluster)))
    await power_off(cluster, other)
    job = await cluster.start_job(maintain(hosts_of(cluster, journal(cluster))[0]))
    await asyncio.sleep(60)
    (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert shown.state is JobState.RUNNING
    assert "too few other legs of v are in sync and reachable" in shown.message
    assert other in shown.message
    cluster.power_on(other)
    assert (await cluster.job(job)).state is JobState.DONE
    assert is_whole(cluster)


@pytest.mark.long
@simulated(hosts=6)
async def test_two_hosts_of_the_new_legs_are_not_both_released(cluster: SimCluster) -> None:
    await written(cluster, Layout.RAID1)
    for host in cluster.world.hosts.values():
        for media in host.media:
            media.slow_s = 0.3
    await cluster.start_job(requests.SetLayout(volume="v", layout=RAID5, legs=6))
    await cluster.until("it is being copied", 30, lambda: data(cluster).change)
    volume = cluster.state_of("v")
    used = {host for each in volume.stored_segments() for host in hosts_of(cluster, each)}
    first, second, *_ = sorted({f"s{n}" for n in range(1, 7)} - used)
    await cluster.do(maintain(first))
    job = await cluster.start_job(maintain(second))
    assert data(cluster).parity is None
    await cluster.until("they took over", 200, lambda: data(cluster).parity)
    assert cluster.state().jobs[job.id].state is JobState.RUNNING


@pytest.mark.long
@simulated(hosts=4)
async def test_evacuated_host_keeps_no_leg(cluster: SimCluster) -> None:
    await written(cluster, legs=3, size_bytes=32 * MIB)
    host = hosts_of(cluster, journal(cluster))[0]
    job = await cluster.do(maintain(host, empty=True), within_s=400)
    assert "rebuilt in full" not in job.message
    parts = cluster.state_of("v").stored_segments()
    assert not any(host in hosts_of(cluster, each) for each in parts)
    await verify(cluster)
