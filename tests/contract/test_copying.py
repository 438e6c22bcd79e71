"""Tests what the port for device-mapper promises of copying a device that is in use."""

import asyncio

import pytest

from tests.contract.mirror_fixtures import BLOCK, OTHER, held, leg_name
from tests.contract.world import World
from vastskyd.model.device_names import ChangeName, VolumeDeviceName
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import CopyStatus, LinearTarget

SIZE = 8 * MIB
VOLUME = VolumeId("0123456789abcdef01234567")
NAME = ChangeName(VOLUME, 0, 1)


class Pair:
    """Two legs over a disk each, and the device that copies between them."""

    def __init__(self, world: World, disks: tuple[str, ...], devices: tuple[str, ...]) -> None:
        self._world = world
        self._dm = world.kernel.dm
        self.disks = disks
        self.devices = devices

    async def copy(self, source: int, target: int | None = None) -> str:
        to = "" if target is None else self.devices[target]
        await self._dm.ensure_copy(NAME, self.devices[source], to, SIZE)
        return (await self.status()).device

    async def status(self) -> CopyStatus:
        return await self._dm.copy_status(NAME)

    async def until_equal(self) -> None:
        async with asyncio.timeout(20):
            while not (await self.status()).is_equal:  # noqa: ASYNC110 - polled for a test
                await asyncio.sleep(0.05)

    async def read(self, leg: int, offset_bytes: int) -> bytes:
        return await self._world.read(self.disks[leg], offset_bytes, len(BLOCK))

    def name(self, leg: int) -> str:
        return self.devices[leg].removeprefix("/dev/")


@pytest.fixture
async def pair(world: World) -> Pair:
    disks = await world.make_legs(2, SIZE)
    ensure = world.kernel.dm.ensure_leg
    devices = [await ensure(leg_name(n), (disk,), SIZE) for n, disk in enumerate(disks)]
    return Pair(world, disks, tuple(devices))


async def test_a_device_in_use_is_copied_and_replaced(world: World, pair: Pair) -> None:
    dm = world.kernel.dm
    await world.write(pair.disks[0], MIB, BLOCK)
    await world.write(pair.disks[1], 2 * MIB, OTHER)  # whatever it had before
    volume = VolumeDeviceName(VOLUME, 1)

    async def stand_on(device: str) -> str:
        parts = (LinearTarget(device, 0, SIZE),)
        return await dm.ensure_linear("vastsky-volume-c", volume.dm_uuid(), parts, public=False)

    device = await stand_on(pair.devices[0])
    assert await stand_on(await pair.copy(0)) == device
    assert await pair.status() == CopyStatus(
        (await pair.status()).device, pair.name(0), size_bytes=SIZE
    )
    await pair.copy(0, 1)
    await world.write(device, 5 * MIB, BLOCK)
    await pair.until_equal()
    await world.write(device, 6 * MIB, BLOCK)
    for at in (1, 5, 6):
        assert [await pair.read(leg, at * MIB) for leg in (0, 1)] == [BLOCK] * 2
    assert await pair.read(1, 2 * MIB) == bytes(len(BLOCK))
    await pair.copy(1)
    assert await stand_on(pair.devices[1]) == device
    await dm.remove(NAME.dm_name())
    with pytest.raises(NotFoundError):
        await pair.status()
    await world.write(device, 7 * MIB, BLOCK)
    assert [await pair.read(leg, 7 * MIB) for leg in (0, 1)] == [bytes(len(BLOCK)), BLOCK]
    await dm.remove("vastsky-volume-c")


async def test_write_refused_by_the_target_waits_until_the_copy_is_dropped(
    world: World, pair: Pair
) -> None:
    device = await pair.copy(0, 1)
    await pair.until_equal()
    await world.fail_path(pair.disks[1])
    write = asyncio.ensure_future(world.write(device, MIB, BLOCK))
    assert await held(write)
    await world.kernel.dm.stop_queueing(leg_name(1))
    assert await held(write)
    assert (await pair.status()).failed == {pair.name(1)}
    assert not (await pair.status()).is_equal
    await pair.copy(0)
    await asyncio.wait_for(write, 10)
    assert await pair.read(0, MIB) == BLOCK


async def test_write_refused_by_the_source_succeeds_on_the_target(world: World, pair: Pair) -> None:
    device = await pair.copy(0, 1)
    await pair.until_equal()
    await world.fail_path(pair.disks[0])
    await world.kernel.dm.stop_queueing(leg_name(0))
    write = asyncio.ensure_future(world.write(device, MIB, BLOCK))
    assert await held(write)
    await pair.copy(1)
    await asyncio.wait_for(write, 10)
    assert await pair.read(1, MIB) == BLOCK
    await world.kernel.dm.replace_with_error(NAME.dm_name())
    with pytest.raises(OSError):
        await world.write(device, MIB, BLOCK)
    assert (await pair.status()).source == ""
