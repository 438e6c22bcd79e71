"""Volumes that get another layout, while programs use them or nobody does."""

import asyncio

import pytest

from tests.sim.cluster import APART, TOGETHER, Shape, SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.legs import made_of, released
from tests.sim.fixtures.volumes import SMALL, Recorder, at_the_end, attached
from tests.sim.shapes import simulate, simulated
from tests.tiers import Select, long_except, sweep
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind, FaultPlan, NoFaults

RAID1, MIRROR, LINEAR = Layout.RAID1, Layout.MIRROR, Layout.LINEAR
SOME = 6
# The layout and the number of copies, before and after.
CHANGES = [
    ((RAID1, 2), (MIRROR, 2)),
    ((MIRROR, 2), (RAID1, 2)),
    ((LINEAR, 1), (RAID1, 2)),
    ((LINEAR, 1), (MIRROR, 1)),
    ((RAID1, 2), (LINEAR, 1)),
    ((MIRROR, 2), (LINEAR, 1)),
    ((MIRROR, 3), (RAID1, 2)),
]


async def change(cluster: SimCluster, after: tuple[Layout, int]) -> None:
    layout, copies = after
    await cluster.do(requests.SetLayout(volume="v", layout=layout, copies=copies), 300)
    volume = cluster.state_of("v")
    assert (volume.layout, volume.copies) == after
    assert all(segment.layout is segment.change is None for segment in volume.segments)
    assert {len(segment.legs) for segment in volume.segments} == {copies}


@pytest.mark.parametrize("shape", long_except([APART, TOGETHER], APART), ids=["apart", "together"])
@pytest.mark.parametrize(("before", "after"), long_except(CHANGES, CHANGES[0], CHANGES[4]))
def test_a_volume_in_use_gets_another_layout(
    before: tuple[Layout, int], after: tuple[Layout, int], shape: Shape
) -> None:
    async def body(cluster: SimCluster) -> None:
        head = cluster.heads[0]
        await attached(cluster, before[1], head)
        assert cluster.state_of("v").layout is before[0]
        acknowledged = cluster.checker.acknowledged
        await change(cluster, after)
        assert await cluster.redundant()
        await cluster.until("its space is free", 60, lambda: released(cluster))
        await cluster.until(
            "writes go on", 5, lambda: cluster.checker.acknowledged > acknowledged + 5
        )
        assert "leg-lost" not in await cluster.events()
        await at_the_end(cluster, head)

    simulate(body, lambda: made_of(before[0], 31, shape))


@pytest.mark.parametrize(("before", "after"), long_except(CHANGES, CHANGES[1], CHANGES[2]))
def test_a_detached_volume_gets_another_layout(
    before: tuple[Layout, int], after: tuple[Layout, int]
) -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster, before[1])
        await put_away(cluster)
        await change(cluster, after)
        await cluster.until("no head has it", 30, lambda: not cluster.mended_on("v"))
        await cluster.until("its space is free", 60, lambda: released(cluster))
        for head in cluster.heads:
            await cluster.attach(head=head)
            await cluster.checker.read_all(head, "v")
            await cluster.detach()
        await cluster.delete()
        await cluster.nothing_left()

    simulate(body, lambda: made_of(before[0], 32))


async def put_away(cluster: SimCluster) -> None:
    for task in cluster.checker.tasks:
        task.cancel()
    await asyncio.sleep(1)
    await cluster.detach()


@pytest.mark.parametrize("after", [(RAID1, 2), (MIRROR, 3), (LINEAR, 1)])
@simulated(lambda: SimCluster(33))
async def test_a_volume_that_nobody_wrote_to_gets_another_layout_at_once(
    cluster: SimCluster, after: tuple[Layout, int]
) -> None:
    await cluster.create(copies=2 if after[0] is LINEAR else 1)
    async with asyncio.timeout(5):
        await change(cluster, after)
    await cluster.attach()
    await at_the_end(cluster)


@simulated(lambda: SimCluster(34))
async def test_change_can_be_reverted_half_way(cluster: SimCluster) -> None:
    """By then some of its segments have the new layout."""
    await attached(cluster)
    job = await cluster.start_job(requests.SetLayout(volume="v", layout=MIRROR))
    await cluster.until("it has begun", 60, lambda: "layout-changed" in kinds(cluster))
    await change(cluster, (RAID1, 2))
    assert (await cluster.job(job)).state is JobState.FAILED
    await at_the_end(cluster)


def kinds(cluster: SimCluster) -> set[str]:
    return {event.kind for event in cluster.state().events.values()}


@simulated(lambda: SimCluster(35))
async def test_more_copies_convert_a_linear_volume(cluster: SimCluster) -> None:
    await attached(cluster, 1)
    await cluster.do(requests.SetCopies(volume="v", copies=2), 300)
    assert cluster.state_of("v").layout is RAID1
    with pytest.raises(ConflictError, match="layout linear keeps a single copy"):
        await cluster.ask(requests.SetLayout(volume="v", layout=LINEAR))
    await at_the_end(cluster)


@pytest.mark.parametrize("which", ["old", "new"])
@pytest.mark.parametrize("after_s", long_except([0.1, 0.4, 0.8], 0.4))
@simulated(lambda: SimCluster(36, TOGETHER))
async def test_disk_failure_during_a_change_loses_no_data(
    cluster: SimCluster, which: str, after_s: float
) -> None:
    await attached(cluster, 2, "n1")
    before = {leg.extent for segment in cluster.state_of("v").segments for leg in segment.legs}
    await cluster.start_job(requests.SetLayout(volume="v", layout=MIRROR))
    await asyncio.sleep(after_s)
    state, volume = cluster.state(), cluster.state_of("v")
    legs = [leg.extent for segment in volume.segments for leg in segment.all_legs()]
    victims = [extent for extent in legs if (extent in before) is (which == "old")]
    disk = state.disk_of(victims[0])
    assert disk is not None
    media = cluster.world.hosts[disk.node].pull(disk.serial)
    await cluster.until("it is changed", 200, lambda: is_changed(cluster))
    cluster.world.hosts[disk.node].insert(media)
    await at_the_end(cluster, "n1")


def is_changed(cluster: SimCluster) -> bool:
    volume = cluster.state_of("v")
    return all(segment.layout is segment.change is None for segment in volume.segments)


async def life(cluster: SimCluster, before: Layout, after: Layout, plan: FaultPlan) -> None:
    """A volume that gets another layout while `plan` is in force."""
    cluster.layout = before
    await cluster.create(size_bytes=SMALL, copies=1 if before is LINEAR else 2)
    await cluster.attach(head="h2")
    for number in range(SMALL // MIB):
        assert await cluster.checker.write("h2", "v", number)
    cluster.world.plan = plan
    copies = 1 if after is LINEAR else 2
    await cluster.insist(requests.SetLayout(volume="v", layout=after, copies=copies))
    await asyncio.sleep(5)
    cluster.world.plan = NoFaults()
    await cluster.until("it is changed", 60, lambda: is_changed(cluster))
    assert cluster.state_of("v").layout is after
    await cluster.until("redundant", 60, cluster.redundant)
    await cluster.checker.read_all("h2", "v")
    await cluster.detach()
    await cluster.attach(head="h1")
    await cluster.checker.read_all("h1", "v")
    await cluster.detach()
    await cluster.delete()
    await cluster.nothing_left()


@pytest.mark.parametrize(
    ("before", "after"),
    long_except(
        [(RAID1, MIRROR), (MIRROR, RAID1), (LINEAR, RAID1), (RAID1, LINEAR)], (RAID1, MIRROR)
    ),
)
@pytest.mark.parametrize(
    "kind", long_except([FaultKind.CRASH, FaultKind.POWER_CUT], FaultKind.POWER_CUT)
)
@sweep
def test_a_head_that_dies_at_any_step_leaves_a_whole_volume(
    select: Select, before: Layout, after: Layout, kind: FaultKind
) -> None:
    """Of the steps some are tried each time, since all take minutes."""
    recorder = Recorder()
    simulate(lambda cluster: life(cluster, before, after, recorder), lambda: SimCluster(37))
    places = recorder.places("h2", ("dm.", "md."))
    assert any("ensure_copy" in point for _, point, _ in places)
    for place in select(places[::SOME]):
        plan = ScriptedFaults({place: Fault(kind)})
        try:
            simulate(
                lambda cluster, plan=plan: life(cluster, before, after, plan),  # type: ignore[misc]
                lambda: SimCluster(37, reboot_s=5.0),
            )
        except Exception as error:
            raise AssertionError(f"{kind} at {place}: {error}") from error
