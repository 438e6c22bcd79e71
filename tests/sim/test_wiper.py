"""Nobody reads what another volume wrote, however long its wipe takes."""

import msgspec
import pytest

from tests.manager.reconcile_fixtures import ACTIVE, IN, VOLUME, cluster, head_statuses, new_context
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.storage_host import RECOVERY, START_GRAIN, Store, sim, spec
from tests.sim.shapes import simulated
from vastskyd.manager.state.space.placement import PlacedExtent
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import DiskId
from vastskyd.model.state.desired_state import ExtentPresence
from vastskyd.model.state.reported_state import DiskCondition, DiskStatus, ExtentCondition
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB

LONG = 100 * MIB  # more than one call to the disk wipes


def test_a_long_extent_is_wiped_to_its_end() -> None:
    async def body(store: Store) -> None:
        grains = range(START_GRAIN, START_GRAIN + LONG // MIB)
        store.media.data |= dict.fromkeys(grains, 99)
        status = await store.converged(msgspec.structs.replace(spec(), length_bytes=LONG))
        assert status.condition is ExtentCondition.READY
        assert [grain for grain in grains if store.media.data.get(grain)] == []

    sim(body)


@pytest.mark.parametrize("state", [LegState.REBUILDING, LegState.IN_SYNC, LegState.BEHIND])
def test_rebuilt_copy_is_wiped_only_where_metadata_is(state: LegState) -> None:
    async def body(store: Store) -> None:
        grains = range(START_GRAIN, START_GRAIN + LONG // MIB)
        store.media.data |= dict.fromkeys(grains, 99)
        recovery = msgspec.structs.replace(RECOVERY, leg_state=state)
        wanted = msgspec.structs.replace(spec(), length_bytes=LONG, recovery=recovery)
        status = await store.converged(wanted)
        assert status.condition is ExtentCondition.READY
        left = [grain for grain in grains if store.media.data.get(grain)]
        own = MD_DATA_OFFSET_BYTES // MIB
        assert left == (list(grains)[own:] if state is LegState.REBUILDING else [])

    sim(body)


def test_incomplete_copy_is_fully_wiped_when_released() -> None:
    async def body(store: Store) -> None:
        grains = range(START_GRAIN, START_GRAIN + LONG // MIB)
        store.media.data |= dict.fromkeys(grains, 99)
        recovery = msgspec.structs.replace(RECOVERY, leg_state=LegState.REBUILDING)
        wanted = msgspec.structs.replace(spec(), length_bytes=LONG, recovery=recovery)
        await store.converged(wanted)
        assert any(store.media.data.get(grain) for grain in grains)
        freed = msgspec.structs.replace(wanted, presence=ExtentPresence.ABSENT, head=None, epoch=0)
        status = await store.converged(freed)
        assert status.condition is ExtentCondition.GONE
        assert [grain for grain in grains if store.media.data.get(grain)] == []

    sim(body)


@simulated(lambda: SimCluster(71))
async def test_a_new_volume_reads_as_zeros_whatever_was_on_the_disk(cluster: SimCluster) -> None:
    for host in cluster.world.hosts.values():
        for media in host.media:
            media.data |= dict.fromkeys(range(2, 120), 99)
    await cluster.create()
    await cluster.attach()
    for grain in range(40):
        assert await cluster.checker.read("h1", "v", grain)


def test_allocated_range_is_no_longer_clean() -> None:
    context = new_context(cluster((IN, IN)), head_statuses((ACTIVE, ACTIVE)))
    disk = context.records.disks[DiskId("d0")]
    context.records.put(msgspec.structs.replace(disk, clean=((30 * MIB, 50 * MIB),)))
    volume = context.records.volumes[VOLUME]
    context.new_extent(volume, 0, PlacedExtent(disk.id, 32 * MIB, 8 * MIB, False))
    assert context.records.disks[disk.id].clean == ((30 * MIB, 32 * MIB), (40 * MIB, 50 * MIB))


def test_placement_prefers_reported_zeros_but_still_asks_for_a_wipe() -> None:
    context = new_context(cluster((IN, IN)), head_statuses((ACTIVE, ACTIVE)))
    disk, volume = context.records.disks[DiskId("d0")], context.records.volumes[VOLUME]
    context.new_extent(volume, 0, PlacedExtent(disk.id, 50 * MIB, MIB, True))

    def placed(zeroed_end_mib: int) -> tuple[int, bool]:
        context.node_status[disk.node].disks[disk.id] = DiskStatus(
            id=disk.id,
            path=disk.path,
            condition=DiskCondition.PRESENT,
            zeroed_end_bytes=zeroed_end_mib * MIB,
        )
        extent = context.space_on(disk).copy().take(8 * MIB)
        return extent.offset_bytes // MIB, extent.wipe_first

    # The free ranges begin at 26 MiB and at 51 MiB. The second is smaller.
    assert [placed(end) for end in (0, 30, 40, 63)] == [(at, True) for at in (51, 26, 26, 51)]
