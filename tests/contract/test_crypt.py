"""Tests what the port for encrypted volumes promises."""

import msgspec
import pytest

from tests.contract.mirror_fixtures import BLOCK, OTHER
from tests.contract.pool_fixtures import (
    CIPHER,
    DATA,
    NAME,
    OTHER_KEY,
    SIZE,
    UUID,
    VOLUME,
    make_cipher,
    pooled,
    shown,
    unlocked,
)
from tests.contract.world import World
from vastskyd.model.cluster.keys import HEADER_BYTES, id_of_key
from vastskyd.model.device_names import CipherName, SnapshotDeviceName, snapshot_dm_name
from vastskyd.model.errors import DamagedError, DeniedError
from vastskyd.model.units import MIB


@pytest.mark.parametrize("sector_bytes", [512, 4096])
async def test_data_is_encrypted_and_survives_another_format(
    world: World, sector_bytes: int
) -> None:
    legs, table = await make_cipher(world)
    device = await unlocked(world, table, sector_bytes)
    assert not any(await world.read(device, 0, MIB))
    assert any(await legs.read(device, 1)), "unwritten blocks read as noise"
    await legs.write(device, 2, BLOCK)
    stored = await legs.read(legs.disks[0], 3)
    assert any(stored)
    assert stored != BLOCK
    await world.kernel.dm.remove(DATA)
    assert await legs.read(await unlocked(world, table), 2) == BLOCK


async def test_refusals_leave_no_device_and_change_nothing(world: World) -> None:
    _, table = await make_cipher(world)
    crypt = world.kernel.crypt
    other = msgspec.structs.replace(table, key_id=id_of_key(OTHER_KEY))
    with pytest.raises(DamagedError, match="missing or damaged"):
        await crypt.ensure(DATA, UUID, table)
    with pytest.raises(DeniedError, match="is not loaded"):
        await crypt.format(other.below, other.key_id, 512)
    assert not any(await world.read(table.below, 0, HEADER_BYTES))
    await crypt.format(table.below, table.key_id, 512)
    header = await world.read(table.below, 0, HEADER_BYTES)
    await crypt.store_key(OTHER_KEY)
    assert set(crypt.key_ids()) == {table.key_id, other.key_id}
    with pytest.raises(DeniedError, match="does not open"):
        await unlocked(world, other)
    assert await world.read(table.below, 0, HEADER_BYTES) == header
    assert DATA not in {each.name for each in await world.kernel.dm.devices()}


async def test_device_in_use_grows_and_resumes_without_its_key(world: World) -> None:
    legs, table = await make_cipher(world)
    device = await unlocked(world, msgspec.structs.replace(table, size_bytes=4 * MIB), 4096)
    await legs.write(device, 1, BLOCK)
    grown = msgspec.structs.replace(table, key_id="0" * 16)
    async with world.opened(device):
        await world.kernel.crypt.ensure(DATA, UUID, grown)
        await world.leave_suspended(device)
        await world.kernel.crypt.ensure(DATA, UUID, grown)
    assert (await shown(world, DATA)).size_bytes == table.size_bytes
    await legs.write(device, 6, OTHER)
    assert await legs.read(device, 1) == BLOCK


async def test_snapshot_is_taken_through_the_crypt_device(world: World) -> None:
    legs, table = await make_cipher(world)
    device = await unlocked(world, table)
    await pooled(world, legs, table)
    await legs.write(device, 1, BLOCK)
    await legs.copy(1)
    assert (await legs.pools.pool_status(NAME)).snapshot_times, "the volume was not suspended"
    await legs.write(device, 1, OTHER)
    assert await legs.pools.usage(NAME, DATA) is not None
    cipher, name = CipherName(VOLUME, 1, 1), snapshot_dm_name("pooled@s1")
    ensure = legs.pools.ensure_thin
    below = await ensure(cipher.dm_name(), cipher.dm_uuid(), NAME, 1, SIZE, writable=False)
    read_only = msgspec.structs.replace(table, below=below, writable=False)
    await world.kernel.crypt.ensure(name, SnapshotDeviceName(VOLUME, 1, 1).dm_uuid(), read_only)
    assert await legs.read((await shown(world, name)).device, 1) == BLOCK
    assert await legs.read(device, 1) == OTHER


async def test_abandoned_device_releases_the_cipher_device(world: World) -> None:
    legs, table = await make_cipher(world)
    device = await unlocked(world, table)
    async with world.opened(device):
        await world.kernel.dm.abandon(DATA)
        await world.kernel.dm.remove(CIPHER.dm_name())
        with pytest.raises(OSError, match=r"Input/output error|error table"):
            await legs.read(device, 1)
