"""Builds thin pools and encrypted devices for contract tests."""

import asyncio
from collections.abc import Awaitable, Callable

import msgspec

from tests.contract.mirror_fixtures import BLOCK, held, leg_name
from tests.contract.world import World
from vastskyd.model.cluster.keys import HEADER_BYTES, id_of_key, make_key
from vastskyd.model.cluster.pools import PoolStep, StepKind
from vastskyd.model.device_names import (
    CipherName,
    PoolName,
    SnapshotDeviceName,
    VolumeDeviceName,
    snapshot_dm_name,
    volume_dm_name,
)
from vastskyd.model.errors import BusyError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB
from vastskyd.ports.crypt import CryptTable
from vastskyd.ports.devicemapper import DmDevice, LinearTarget
from vastskyd.ports.thin_pools import PoolCondition, PoolTable

SIZE = 8 * MIB
METADATA = 4 * MIB
SPARE = 2 * MIB  # the pool's initial free space
VOLUME = VolumeId("0123456789abcdef01234567")
NAME = PoolName(VOLUME, 1)
UUID = VolumeDeviceName(VOLUME, 1).dm_uuid()
DATA = volume_dm_name("pooled")
WHOLE = BLOCK * 256  # 1 MiB: whole blocks of the pool
KEY, OTHER_KEY = make_key("1" * 64), make_key("2" * 64)
CIPHER = CipherName(VOLUME, None, 1)


class Pooled:
    """A volume on one leg, and another leg with its pool's metadata and spare space."""

    def __init__(self, world: World, disks: tuple[str, ...], legs: tuple[str, ...]) -> None:
        self._world = world
        self._dm = world.kernel.dm
        self.pools = world.kernel.pools
        self.disks = disks
        self.legs = legs

    def table(self, spare: int = SPARE, *, more_metadata: int = 0) -> PoolTable:
        first, second = self.legs
        space = (LinearTarget(first, 0, SIZE), LinearTarget(second, METADATA, spare))
        more = (LinearTarget(second, METADATA + SIZE, more_metadata),) if more_metadata else ()
        return PoolTable((LinearTarget(second, 0, METADATA), *more), space)

    async def plain(self) -> str:
        parts = (LinearTarget(self.legs[0], 0, SIZE),)
        return await self._dm.ensure_linear(DATA, UUID, parts, public=True)

    async def thin(self, number: int = 0, size_bytes: int = SIZE) -> str:
        ensure = self.pools.ensure_thin
        return await ensure(DATA, UUID, NAME, number, size_bytes, writable=True)

    async def pooled(self, spare: int = SPARE) -> str:
        """Makes the pool under the plain volume, and returns the volume's device."""
        await self.plain()
        await patiently(lambda: self.pools.write_metadata(NAME, self.table(spare), SIZE))
        await self.pools.ensure_pool(NAME, self.table(spare), new=False)
        return await self.thin()

    async def take(self, step: PoolStep) -> None:
        await self.pools.take_step(NAME, step, DATA)

    async def copy(self, number: int, device: int = 0) -> None:
        await patiently(lambda: self.take(PoolStep(number, StepKind.SNAPSHOT, device)))

    async def delete(self, number: int, device: int) -> None:
        await patiently(lambda: self.take(PoolStep(number, StepKind.DELETE, device)))

    async def snapshot(self, number: int) -> str:
        name, uuid = snapshot_name(number), SnapshotDeviceName(VOLUME, number, 1).dm_uuid()
        return await self.pools.ensure_thin(name, uuid, NAME, number, SIZE, writable=False)

    async def read(self, device: str, at_mib: int) -> bytes:
        return await self._world.read(device, at_mib * MIB, len(BLOCK))

    async def write(self, device: str, at_mib: int, content: bytes) -> None:
        await self._world.write(device, at_mib * MIB, content)

    async def condition(self) -> PoolCondition:
        return (await self.pools.pool_status(NAME)).condition

    async def fill(self, device: str) -> "asyncio.Future[None]":
        """Returns a write that waits, because the pool is full. There must be a snapshot."""
        for at in range(SPARE // MIB):
            await self.write(device, at, WHOLE)
        write = asyncio.ensure_future(self.write(device, SPARE // MIB, WHOLE))
        assert await held(write)
        assert await self.condition() is PoolCondition.FULL
        return write

    async def remove(self) -> None:
        for device in await self._dm.devices():
            if device.name.startswith(("vastsky-volume-", "vastsky-snapshot-")):
                await self._dm.remove(device.name)
        await self.pools.remove_pool(NAME)


async def patiently(act: Callable[[], Awaitable[None]]) -> None:
    """Asks again while it takes long, as a head does: a host may be slow."""
    async with asyncio.timeout(60):
        while True:
            try:
                return await act()
            except BusyError:
                await asyncio.sleep(0.05)


def snapshot_name(number: int) -> str:
    return snapshot_dm_name(f"pooled@s{number}")


async def make_pooled(world: World) -> Pooled:
    sizes = (SIZE, METADATA + SIZE + METADATA)
    disks = tuple([(await world.make_legs(1, size))[0] for size in sizes])
    ensure = world.kernel.dm.ensure_leg
    legs = [
        await ensure(leg_name(number), (disk,), size)
        for number, (disk, size) in enumerate(zip(disks, sizes, strict=True))
    ]
    return Pooled(world, disks, tuple(legs))


async def shown(world: World, name: str) -> DmDevice:
    return next(device for device in await world.kernel.dm.devices() if device.name == name)


async def make_cipher(world: World) -> tuple[Pooled, CryptTable]:
    """Returns the legs, and the table for a cipher device without a header."""
    legs = await make_pooled(world)
    await world.kernel.crypt.store_key(KEY)
    parts, ensure = (LinearTarget(legs.legs[0], 0, SIZE),), world.kernel.dm.ensure_linear
    below = await ensure(CIPHER.dm_name(), CIPHER.dm_uuid(), parts, public=False)
    return legs, CryptTable(below, SIZE - HEADER_BYTES, id_of_key(KEY))


async def unlocked(world: World, table: CryptTable, sector_bytes: int = 512) -> str:
    await world.kernel.crypt.format(table.below, table.key_id, sector_bytes)
    await world.kernel.crypt.ensure(DATA, UUID, table)
    return (await shown(world, DATA)).device


async def pooled(world: World, legs: Pooled, table: CryptTable) -> None:
    """Moves the cipher device onto a pool."""
    await patiently(lambda: legs.pools.write_metadata(NAME, legs.table(SIZE), SIZE))
    await legs.pools.ensure_pool(NAME, legs.table(SIZE), new=False)
    await legs.pools.ensure_thin(CIPHER.dm_name(), CIPHER.dm_uuid(), NAME, 0, SIZE, writable=True)
    await world.kernel.crypt.ensure(DATA, UUID, msgspec.structs.replace(table, discards=True))
