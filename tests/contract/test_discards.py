"""Volumes without a pool refuse discards. Only a real kernel shows this.

A head would discard on its own disks alone, since other hosts ignore it. So the copies would differ
wherever a file system has freed space, and every scrub would report that. A pool keeps discards to
itself.
"""

from pathlib import Path

import pytest

from tests.contract.lab_world import aside
from tests.contract.pool_fixtures import NAME as POOL
from tests.contract.pool_fixtures import SIZE, WHOLE, make_cipher, make_pooled, unlocked
from tests.contract.pool_fixtures import pooled as move_onto_pool
from tests.contract.world import World
from vastskyd.model.device_names import VolumeDeviceName, volume_dm_name
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import LinearTarget

NAME = volume_dm_name("trimmed")
UUID = VolumeDeviceName(VolumeId("7" * 24), 1).dm_uuid()


def largest_discard(device: str) -> int:
    queue = Path("/sys/block") / Path(device).resolve().name / "queue"
    return int((queue / "discard_max_bytes").read_text())


async def test_a_volume_refuses_discards(world: World) -> None:
    (disk,) = await world.make_legs(1, 16 * MIB)
    assert largest_discard(disk)
    dm = world.kernel.dm
    for length_bytes in (8 * MIB, 16 * MIB):  # a new table brings back what the disk can do
        whole = (LinearTarget(disk, 0, length_bytes),)
        device = await dm.ensure_linear(NAME, UUID, whole, public=True)
        assert largest_discard(device) == 0
        with pytest.raises(AssertionError, match="not supported"):
            await aside(f"blkdiscard {device}")
    await dm.remove(NAME)


async def test_discards_free_space_in_the_thin_pool(world: World) -> None:
    pooled = await make_pooled(world)
    assert largest_discard(await pooled.plain()) == 0
    device = await pooled.pooled()
    await pooled.write(device, 1, WHOLE)
    await aside(f"blkdiscard --offset {MIB} --length {2 * MIB} {device}")
    status = await pooled.pools.pool_status(POOL)
    assert status.used_bytes == SIZE - 2 * MIB
    assert not any(await pooled.read(device, 1))
    assert any(await world.read(pooled.disks[0], MIB, len(WHOLE)))  # it stays on the legs


async def test_encrypted_volume_passes_discards_only_to_a_pool(world: World) -> None:
    legs, table = await make_cipher(world)
    device = await unlocked(world, table)
    assert largest_discard(device) == 0
    await move_onto_pool(world, legs, table)
    await aside(f"blkdiscard --offset {MIB} --length {2 * MIB} {device}")
    assert (await legs.pools.pool_status(POOL)).used_bytes == SIZE - 2 * MIB
