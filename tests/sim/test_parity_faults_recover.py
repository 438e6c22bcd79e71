"""Tests that the manager's lost database is rebuilt for volumes with parity."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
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
from tests.sim.fixtures.recovery import lose, recover, writes_go_on
from tests.sim.fixtures.volumes import writing
from tests.sim.parity import create_parity, fill, hosts_of
from tests.tiers import long_except
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout, LegState, Volume
from vastskyd.model.ondisk.disk_metadata import PARITY_FEATURE
from vastskyd.model.ondisk.disk_metadata_slots import Current, choose
from vastskyd.model.units import MIB


def shape_of(volume: Volume) -> object:
    parts = {
        each.index: (each.length_bytes, each.layout, each.parity, each.copies, set(each.in_sync()))
        for each in volume.stored_segments()
    }
    own = volume.layout, volume.copies, volume.size_bytes, volume.auto_legs, volume.last_journal
    return own, parts


def lengths(state: ClusterState) -> dict[str, int]:
    return {extent.id: extent.length_bytes for extent in state.extents.values()}


def features(cluster: SimCluster) -> set[str]:
    found = (choose(tuple(m.slots)) for host in cluster.world.hosts.values() for m in host.media)
    described = (each.description for each in found if isinstance(each, Current))
    return {feature for each in described for feature in each.required_features}


async def stop_writing(cluster: SimCluster) -> None:
    for task in cluster.checker.tasks:
        task.cancel()
    await asyncio.sleep(5)


@pytest.mark.parametrize(("layout", "hosts"), long_except([(RAID5, 3), (RAID6, 5)], (RAID5, 3)))
def test_records_lost_under_writes_are_rebuilt(layout: Layout, hosts: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await written(cluster, layout, head="h2", size_bytes=32 * MIB, auto_legs=True)
        await create_parity(cluster, "idle", layout=layout)
        writing(cluster, "h2", grains=32, pause_s=1.0)
        before = await lose(cluster)
        found = await recover(cluster)
        assert not found.missing
        assert {each.parity_legs for each in found.volumes} == {hosts // 2}
        await writes_go_on(cluster)
        after = cluster.state()
        for name in ("v", "idle"):
            assert shape_of(after.volume(name)) == shape_of(before.volume(name))
        assert lengths(after) == lengths(before)
        assert not any(each.in_doubt for each in after.volume("v").stored_segments())
        await cluster.attach("idle", "h1")
        await cluster.detach("idle")
        await cluster.delete("idle")
        await stop_writing(cluster)
        await verify(cluster)

    run(body, hosts)


@pytest.mark.long
@pytest.mark.parametrize("has_journal", [False, True])
@pytest.mark.parametrize("attached", [False, True])
def test_recovery_with_a_host_down(*, attached: bool, has_journal: bool) -> None:
    """Only a mirrored segment in doubt, here the journal, needs all of its legs."""

    async def body(cluster: SimCluster) -> None:
        await written(cluster, head="h2")
        journals = hosts_of(cluster, journal(cluster))
        down = min(h for h in hosts_of(cluster, data(cluster)) if (h in journals) is has_journal)
        if not attached:
            await cluster.detach()
        cluster.world.power_cut(down)
        before = await lose(cluster)
        await recover(cluster, without=(down,))
        assert lengths(cluster.state()) == lengths(before)
        if not attached and has_journal:
            assert "the journal of segment 0" in (await failed_attach(cluster)).message
        await cluster.attach(head="h2", force=has_journal and not attached)
        await cluster.checker.read_all("h2", "v")
        await fill(cluster, step=3)
        assert extents(journal(cluster)) & before.extents.keys(), "the journal is kept"
        await cluster.detach()
        cluster.power_on(down)
        await lose(cluster)
        await recover(cluster)
        await verify(cluster)

    run(body)


@pytest.mark.long
@simulated(rotating=True)
async def test_recovery_without_any_leg_of_a_journal(cluster: SimCluster) -> None:
    await with_journal_apart(cluster)
    await cluster.detach()
    await power_off(cluster, "j1", "j2")
    await lose(cluster)
    found = await recover(cluster, without=("j1", "j2"))
    assert "volume v: no leg of the journal of segment 0" in found.missing
    await cluster.attach(head="h2", force=True)
    await cluster.checker.read_all("h2", "v")
    await cluster.until("it is repaired", 200, lambda: is_whole(cluster))


@pytest.mark.long
@simulated(hosts=4)
async def test_disk_of_a_recovered_idle_volume_is_retired(cluster: SimCluster) -> None:
    await written(cluster, legs=3)
    await cluster.detach()
    await lose(cluster)
    await recover(cluster)
    journals = hosts_of(cluster, journal(cluster))
    leg = next(n for n, h in enumerate(hosts_of(cluster, data(cluster))) if h not in journals)
    await cluster.do(requests.RetireDisk(disk=disk_of(cluster, data(cluster), leg)), 300)
    await verify(cluster)


@pytest.mark.long
@simulated()
async def test_records_lost_with_a_snapshot_and_an_unfinished_clone(cluster: SimCluster) -> None:
    await written(cluster, head="h2")
    await cluster.do(requests.CreateSnapshot(volume="v", name="before"))
    await cluster.start_job(requests.CloneVolume(volume="v", name="clone"))

    def is_copying() -> bool:
        has_legs = any(each.change for each in cluster.state_of("clone").segments)
        return has_legs and not cluster.state().indexes.in_work

    await cluster.until("the clone is being copied", 60, is_copying)
    before = await lose(cluster)
    assert not (await recover(cluster)).missing
    assert shape_of(cluster.state_of("v")) == shape_of(before.volume("v"))
    await cluster.until("the clone is complete", 300, lambda: cluster.redundant("clone"))
    await cluster.attach("clone", "h1")
    for number, grain in cluster.checker.grains["v"].items():
        assert await cluster.world.hosts["h1"].read("clone", number) == grain.acked


CHANGES = {
    "wider": ((RAID5, 3), (RAID5, 4)),
    "to-raid6": ((RAID5, 4), (RAID6, 5)),
    "from-mirror": ((Layout.RAID1, 0), (RAID5, 4)),
    "to-mirror": ((RAID5, 4), (Layout.RAID1, 0)),
}
STEPS = [LegState.REBUILDING, LegState.JOINING, LegState.BEHIND]


async def reach(cluster: SimCluster, step: LegState) -> None:
    """Waits until the second set of segment 0 is on its disks and has this state."""
    for _ in range(20_000):
        change = data(cluster).change
        state = None if change is None else change.legs[0].state
        if state is step and (step is LegState.BEHIND or not cluster.state().indexes.in_work):
            return
        await asyncio.sleep(0.001 if state is LegState.JOINING else 0.01)
    raise AssertionError(f"the layout change was never {step}")


@pytest.mark.parametrize(
    ("change", "step"),
    long_except([(each, step) for each in CHANGES for step in STEPS]),
)
def test_records_lost_during_a_layout_change(change: str, step: LegState) -> None:
    (old, old_legs), (new, legs) = CHANGES[change]

    async def body(cluster: SimCluster) -> None:
        await written(cluster, old, old_legs, head="h2", size_bytes=32 * MIB)
        writing(cluster, "h2", grains=32, pause_s=1.0)
        await cluster.start_job(requests.SetLayout(volume="v", layout=new, legs=legs))
        await reach(cluster, step)
        await lose(cluster)
        assert not (await recover(cluster)).missing
        volume = cluster.state_of("v")
        assert (volume.layout, volume.copies) == (new, legs or 2)

        def is_converted() -> bool:
            return is_whole(cluster) and not any(s.layout for s in cluster.state_of("v").segments)

        await cluster.until("it is converted", 300, is_converted)
        assert len(cluster.state_of("v").journals) == (2 if legs else 0)
        await asyncio.sleep(10)
        assert features(cluster) == ({PARITY_FEATURE} if legs else set())
        await stop_writing(cluster)
        await verify(cluster)

    run(body, hosts=5 if new is RAID6 else 4)


@pytest.mark.long
@pytest.mark.parametrize("delay_s", [0.0, 0.01, 0.03, 0.1, 0.3])
@pytest.mark.parametrize("grows", [False, True])
def test_records_lost_while_segments_are_created(*, grows: bool, delay_s: float) -> None:
    async def body(cluster: SimCluster) -> None:
        if grows:
            await written(cluster, head="h2")
            await cluster.start_job(requests.GrowVolume(volume="v", size_bytes=48 * MIB))
        else:
            await cluster.start_job(
                requests.CreateVolume(name="v", size_bytes=48 * MIB, layout=RAID5)
            )
        await asyncio.sleep(delay_s)
        await lose(cluster)
        if not (await recover(cluster)).volumes and not grows:
            return
        await cluster.until("it is available", 60, lambda: cluster.available("v"))
        await cluster.attach(head="h2")
        await asyncio.sleep(10)
        await fill(cluster, step=5)
        await verify(cluster)

    run(body)
