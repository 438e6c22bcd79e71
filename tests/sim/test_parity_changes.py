"""Tests conversions from, to and between layouts with parity, while the volume is in use."""

import asyncio

import pytest

from tests.sim.cluster import REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.layout_changes import (
    HEAD,
    RAID1,
    RAID5,
    RAID6,
    as_soon_as,
    check_geometry,
    converted,
    in_use,
    numbers,
    to,
)
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.volumes import Recorder, at_the_end
from tests.sim.parity import create_parity, fill, hosts_of, parity_cluster
from tests.sim.shapes import INSTANT, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import Layout, LegState, Role
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB, MIB, TIB
from vastskyd.simulator.faults import Fault, FaultKind, FaultPlan, NoFaults

Geometry = tuple[Layout, int]
CHANGES = [
    ((RAID5, 3), (RAID5, 4)),
    ((RAID5, 4), (RAID5, 3)),
    ((RAID5, 3), (RAID6, 5)),
    ((RAID6, 5), (RAID5, 5)),
    ((RAID1, 2), (RAID5, 3)),
    ((RAID5, 3), (RAID1, 2)),
    ((RAID6, 5), (Layout.MIRROR, 2)),
    ((Layout.MIRROR, 2), (RAID6, 5)),
    ((Layout.LINEAR, 1), (RAID5, 3)),
    ((RAID5, 3), (Layout.LINEAR, 1)),
]
STATES = [LegState.REBUILDING, LegState.JOINING, LegState.BEHIND]


async def reaches(cluster: SimCluster, state: LegState, index: int = 0) -> None:
    """Returns as soon as the second set of legs of the segment has this state."""

    def has_state() -> bool:
        change = cluster.state_of("v").segments[index].change
        return change is not None and change.legs[0].state is state

    await as_soon_as(has_state)


def changes(cluster: SimCluster) -> list[Job]:
    return [job for job in cluster.state().jobs.values() if job.kind is JobKind.CHANGE]


@pytest.mark.parametrize(("before", "after"), long_except(CHANGES, CHANGES[4]))
def test_a_volume_in_use_is_converted(before: Geometry, after: Geometry) -> None:
    async def body(cluster: SimCluster) -> None:
        await in_use(cluster, *before)
        job = await cluster.start_job(to(after[0], **numbers(*after)))
        await reaches(cluster, LegState.REBUILDING, 1)
        (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
        assert 0.45 < shown.done_bytes / shown.total_bytes < 0.55
        assert (await cluster.job(job)).state is JobState.DONE
        check_geometry(cluster, *after)
        assert "leg-lost" not in await cluster.events()
        await at_the_end(cluster, HEAD)

    simulate(body, lambda: parity_cluster(10, max(before[1], after[1])))


@pytest.mark.long
@simulated(lambda: parity_cluster(11, 4))
async def test_a_detached_volume_is_widened(cluster: SimCluster) -> None:
    await create_parity(cluster, size_bytes=32 * MIB, legs=3)
    await cluster.attach(head=HEAD)
    await fill(cluster, step=2)
    await cluster.detach()
    await cluster.do(to(RAID5, legs=4), 300)
    check_geometry(cluster, RAID5, 4)
    await cluster.attach(head="n1")
    await at_the_end(cluster, "n1")


@pytest.mark.long
@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("last", [(RAID5, 3), (RAID5, 5), (RAID1, 2)])
@simulated(lambda: parity_cluster(12, 5))
async def test_a_later_request_supersedes_a_change(
    cluster: SimCluster, last: Geometry, state: LegState
) -> None:
    await in_use(cluster, segments=3)
    job = await cluster.start_job(to(RAID5, legs=4))
    await reaches(cluster, state, 1)
    await cluster.do(to(last[0], **numbers(*last)), 300)
    assert "superseded" in (await cluster.job(job)).message
    check_geometry(cluster, *last)
    await at_the_end(cluster, HEAD)


@pytest.mark.long
@simulated(lambda: parity_cluster(13, 4))
async def test_deleting_a_volume_during_a_change_frees_all_journals(cluster: SimCluster) -> None:
    await in_use(cluster)
    await cluster.start_job(to(RAID5, legs=4))
    await reaches(cluster, LegState.REBUILDING)
    cluster.checker.tasks.pop().cancel()
    await cluster.detach()
    await cluster.delete()
    await cluster.nothing_left()


@simulated(lambda: parity_cluster(14))
async def test_auto_legs_widens_when_a_host_is_added(cluster: SimCluster) -> None:
    await create_parity(cluster, "fixed")
    await in_use(cluster, legs=0, segments=1, auto_legs=True)
    await cluster.join("n4", Role.STORAGE, disks=1, disk_bytes=512 * MIB)
    await converted(cluster, RAID5, 4, 60)
    check_geometry(cluster, RAID5, 3, "fixed")
    await cluster.checker.read_all(HEAD, "v")
    assert [job.about for job in changes(cluster)] == ["v"]


@pytest.mark.long
def test_auto_legs_follows_hosts_that_return_and_never_narrows() -> None:
    async def body(cluster: SimCluster) -> None:
        cluster.world.power_cut("n4")
        await asyncio.sleep(15)
        await in_use(cluster, legs=0, auto_legs=True)
        check_geometry(cluster, RAID5, 3)
        cluster.power_on("n4")
        await converted(cluster, RAID5, 4)
        cluster.world.power_cut("n4")
        await asyncio.sleep(3 * REBUILD_DELAY_S)
        assert "3+1 legs" in (await cluster.do(to(RAID5, auto_legs=True))).message
        cluster.power_on("n4")
        await converted(cluster, RAID5, 4)
        await cluster.do(to(RAID5, legs=3), 300)
        await asyncio.sleep(30)
        check_geometry(cluster, RAID5, 3)
        await at_the_end(cluster, HEAD)

    simulate(body, lambda: parity_cluster(15, 4))


@pytest.mark.long
@simulated(lambda: parity_cluster(16))
async def test_volumes_do_not_count_on_the_same_space_of_a_new_host(cluster: SimCluster) -> None:
    for name in ("v", "w"):
        await create_parity(cluster, name, 96 * MIB, auto_legs=True)
        await cluster.attach(name, HEAD)
    await cluster.join("n4", Role.STORAGE, disks=1, disk_bytes=128 * MIB)
    await asyncio.sleep(120)
    assert [job.state for job in changes(cluster)] == [JobState.DONE]
    assert sorted(cluster.state_of(name).copies for name in ("v", "w")) == [3, 4]


@pytest.mark.long
@simulated(lambda: parity_cluster(17, disks=2))
async def test_a_leg_is_moved_although_every_host_has_one(cluster: SimCluster) -> None:
    await in_use(cluster)
    disk = cluster.state().disk_of(cluster.state_of("v").segments[0].legs[0].extent)
    await cluster.do(requests.RetireDisk(disk=disk.id), 300)
    await converted(cluster, RAID5, 3)
    assert "leg-lost" not in await cluster.events()
    await at_the_end(cluster, HEAD)


# --- faults during a change ---------------------------------------------------------------


@pytest.mark.long
@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("returns", [True, False], ids=["returns", "replaced"])
@pytest.mark.parametrize("holds", ["old", "new", "journal"])
@simulated(lambda: parity_cluster(18, 5))
async def test_a_host_loses_power_during_widening(
    cluster: SimCluster, holds: str, returns: bool, state: LegState
) -> None:
    await in_use(cluster)
    old = set(hosts_of(cluster, cluster.state_of("v").segments[0]))
    job = await cluster.start_job(to(RAID5, legs=4))
    await reaches(cluster, state)
    records, volume = cluster.state(), cluster.state_of("v")
    both = {records.disk_of(leg.extent).node for leg in volume.segments[0].all_legs()}
    journal = set(hosts_of(cluster, volume.journals[-1]))
    victim = max({"old": old, "new": both - old, "journal": journal}[holds] - {"n1", HEAD} or both)
    cluster.world.power_cut(victim)
    await asyncio.sleep(25)
    await cluster.checker.read_all(HEAD, "v")
    if returns:
        cluster.power_on(victim)
    async with asyncio.timeout(400):
        assert (await cluster.job(job)).state is JobState.DONE
    if not returns:
        cluster.power_on(victim)
    await converted(cluster, RAID5, 4)
    await at_the_end(cluster, HEAD)


@pytest.mark.long
@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("after_s", [0, 0.3])
@simulated(lambda: parity_cluster(19, 5))
async def test_the_head_is_lost_during_widening(
    cluster: SimCluster, after_s: float, state: LegState
) -> None:
    """It holds an old and a new leg, and the standby head continues without them."""
    await in_use(cluster, legs=4)
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("n3"),)))
    await cluster.start_job(to(RAID5, legs=5))
    await reaches(cluster, state)
    await asyncio.sleep(after_s)
    cluster.world.power_cut(HEAD)
    await cluster.until("it has failed over", 60, lambda: cluster.attached_on("v") == "n3")
    await cluster.checker.read_all("n3", "v")
    cluster.power_on(HEAD)
    await converted(cluster, RAID5, 5)
    await cluster.do(requests.ScrubVolume(volume="v"), 300)
    assert not cluster.state_of("v").scrubbed.undecided_bytes
    await at_the_end(cluster, "n3")


@pytest.mark.long
@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("after_s", [0, 0.05])
@pytest.mark.parametrize(("before", "after"), [CHANGES[0], CHANGES[4], CHANGES[5]])
@simulated(lambda: parity_cluster(20, 4))
async def test_the_database_is_lost_during_a_change(
    cluster: SimCluster, before: Geometry, after: Geometry, after_s: float, state: LegState
) -> None:
    """The disks may name either geometry as the goal, so the request is repeated."""
    await in_use(cluster, *before, segments=3)
    request = to(after[0], **numbers(*after))
    await cluster.start_job(request)
    await reaches(cluster, state, 1)
    await asyncio.sleep(after_s)
    await lose(cluster)
    await recover(cluster)
    await cluster.checker.read_all(HEAD, "v")
    volume = cluster.state_of("v")
    assert (volume.layout, volume.copies) in (before, after)
    await cluster.do(request, 300)
    await converted(cluster, *after)
    await at_the_end(cluster, HEAD)


async def widen(cluster: SimCluster, plan: FaultPlan) -> None:
    """Widens a volume while `plan` is in force."""
    await in_use(cluster, segments=1)
    cluster.world.plan = plan
    await cluster.insist(to(RAID5, legs=4), 400)
    await asyncio.sleep(5)
    cluster.world.plan = NoFaults()
    await converted(cluster, RAID5, 4)
    await cluster.until("it is attached", 60, lambda: cluster.checker.read(HEAD, "v", 0))
    await at_the_end(cluster, HEAD)


@pytest.mark.long
@pytest.mark.parametrize("kind", [FaultKind.CRASH, FaultKind.POWER_CUT])
@pytest.mark.parametrize(
    ("host", "points"),
    [
        (HEAD, ("dm.", "md.")),
        ("n1", ("store.",)),
        ("n4", ("disks.write", "disks.wipe", "exports.add")),
    ],
)
def test_widening_resumes_after_a_crash_at_any_step(
    host: str, points: tuple[str, ...], kind: FaultKind
) -> None:
    def build() -> SimCluster:
        return parity_cluster(21, 4, reboot_s=5.0)

    recorder = Recorder()
    simulate(lambda cluster: widen(cluster, recorder), build)
    places = recorder.places(host, points)
    assert len(places) > 3
    for place in places:
        plan = ScriptedFaults({place: Fault(kind)})
        try:
            simulate(lambda cluster, plan=plan: widen(cluster, plan), build)
        except Exception as error:
            raise AssertionError(f"{kind} at {place}: {error}") from error


@pytest.mark.long
@simulated(lambda: parity_cluster(22, 4, disk_bytes=12 * TIB, hardware=INSTANT))
async def test_a_volume_of_16_tib_is_widened_and_frees_space(cluster: SimCluster) -> None:
    def used_bytes() -> int:
        return sum(extent.length_bytes for extent in cluster.state().extents.values())

    await create_parity(cluster, size_bytes=16 * TIB, legs=3)
    assert 24 * TIB < used_bytes() < 24 * TIB + 4 * GIB
    await cluster.attach(head=HEAD)
    last = 16 * TIB // MIB - 1
    for number in (0, 1, last // 3, last // 2, last):
        assert await cluster.checker.write(HEAD, "v", number)
    await cluster.do(to(RAID5, legs=4), 24 * 3600)
    check_geometry(cluster, RAID5, 4)
    await cluster.until("space is free", 600, lambda: used_bytes() < 21.34 * TIB)
    await at_the_end(cluster, HEAD)
