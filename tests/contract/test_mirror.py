"""Tests what the port for device-mapper promises of mirrors."""

import asyncio

import pytest

from tests.contract.mirror_fixtures import BLOCK, OTHER, VOLUME, held, leg_name
from tests.contract.world import World
from vastskyd.model.device_names import LegName, MirrorName
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB
from vastskyd.ports.devicemapper import MirrorStatus, MirrorTable

SIZE = 8 * MIB
LEG_SIZE = MD_DATA_OFFSET_BYTES + SIZE
NAME = MirrorName(VOLUME, 0, 1)


class Legs:
    """Legs over a disk each, and a mirror of some of them."""

    def __init__(self, world: World, disks: tuple[str, ...], devices: tuple[str, ...]) -> None:
        self._world = world
        self._dm = world.kernel.dm
        self.disks = disks
        self.devices = devices

    async def mirror(
        self, *legs: int, filled: int | None = None, new: bool = False, writable: bool = True
    ) -> str:
        """Gives the mirror the legs with these numbers, and returns its device."""
        devices = tuple(self.devices[leg] for leg in legs)
        more = "" if filled is None else self.devices[filled]
        log = self.devices[min(legs)]
        await self._dm.ensure_mirror(NAME, MirrorTable(devices, log, SIZE, more, new, writable))
        return (await self.status()).device

    async def status(self) -> MirrorStatus:
        return await self._dm.mirror_status(NAME)

    async def until_equal(self) -> None:
        async with asyncio.timeout(20):
            while (await self.status()).equal_bytes < SIZE:  # noqa: ASYNC110 - polled for a test
                await asyncio.sleep(0.05)

    def names(self, *legs: int) -> tuple[str, ...]:
        return tuple(self.devices[leg].removeprefix("/dev/") for leg in legs)

    async def read(self, leg: int, offset_bytes: int) -> bytes:
        """Returns a block of the mirror's data as it is on the leg's disk."""
        at = MD_DATA_OFFSET_BYTES + offset_bytes
        return await self._world.read(self.disks[leg], at, len(BLOCK))

    async def write(self, leg: int, offset_bytes: int, content: bytes) -> None:
        await self._world.write(self.disks[leg], MD_DATA_OFFSET_BYTES + offset_bytes, content)

    async def refuse(self, device: str, leg: int, offset_bytes: int) -> "asyncio.Future[None]":
        """Returns a write that waits, because the leg answers with errors."""
        await self._world.fail_path(self.disks[leg])
        write = asyncio.ensure_future(self._world.write(device, offset_bytes, BLOCK))
        assert await held(write)
        await self._dm.stop_queueing(leg_name(leg))
        assert await held(write)
        assert (await self.status()).failed == set(self.names(leg))
        return write

    async def mend(self, leg: int) -> None:
        await self._world.mend_path(self.disks[leg])
        await self._dm.ensure_leg(leg_name(leg), (self.disks[leg],), LEG_SIZE)


async def make_legs(world: World, count: int = 2) -> Legs:
    disks = await world.make_legs(count, LEG_SIZE)
    ensure = world.kernel.dm.ensure_leg
    devices = [await ensure(leg_name(n), (disk,), LEG_SIZE) for n, disk in enumerate(disks)]
    return Legs(world, disks, tuple(devices))


async def test_all_legs_have_what_was_acknowledged(world: World) -> None:
    legs = await make_legs(world, 3)
    device = await legs.mirror(0, 1, 2, new=True)
    await world.write(device, MIB, BLOCK)
    assert [await legs.read(leg, MIB) for leg in range(3)] == [BLOCK] * 3
    names = legs.names(0, 1, 2)
    assert await legs.status() == MirrorStatus(device, names, "", frozenset(), SIZE, SIZE)
    await world.kernel.dm.remove_mirror(NAME)
    with pytest.raises(NotFoundError):
        await legs.status()
    assert {LegName.parse(d.uuid) for d in await world.kernel.dm.devices()} == {
        leg_name(number) for number in range(3)
    }


async def test_a_write_that_a_leg_refuses_waits_for_other_legs(world: World) -> None:
    legs = await make_legs(world, 3)
    device = await legs.mirror(0, 1, 2, new=True)
    write = await legs.refuse(device, 0, MIB)
    assert await legs.mirror(0, 1, 2) == device  # the same legs: nothing changes
    assert await held(write)
    assert await legs.mirror(1, 2) == device
    await asyncio.wait_for(write, 10)
    assert [await legs.read(leg, MIB) for leg in (1, 2)] == [BLOCK] * 2
    status = await legs.status()
    assert (status.legs, status.failed, status.unfinished) == (legs.names(1, 2), frozenset(), False)
    write = await legs.refuse(device, 2, 2 * MIB)
    await legs.mirror(1)
    await asyncio.wait_for(write, 10)
    assert await world.read(device, 2 * MIB, len(BLOCK)) == BLOCK
    assert (await legs.status()).legs == legs.names(1)


@pytest.mark.parametrize("count", [1, 2])
async def test_leg_is_rebuilt_during_writes(world: World, count: int) -> None:
    legs = await make_legs(world, count + 1)
    whole = tuple(range(count))
    device = await legs.mirror(*whole, new=True)
    await world.write(device, 2 * MIB, BLOCK)
    await legs.write(count, 3 * MIB, OTHER)  # whatever it had before
    assert await legs.mirror(*whole, filled=count) == device
    assert (await legs.status()).filled == legs.names(count)[0]
    await world.write(device, 5 * MIB, BLOCK)
    await legs.until_equal()
    assert await legs.mirror(*whole, count) == device
    status = await legs.status()
    assert (status.legs, status.filled) == (legs.names(*whole, count), "")
    assert status.equal_bytes == SIZE
    await world.write(device, 6 * MIB, BLOCK)
    for at in (2, 5, 6):
        assert [await legs.read(leg, at * MIB) for leg in (*whole, count)] == [BLOCK] * (count + 1)
    assert await legs.read(count, 3 * MIB) == bytes(len(BLOCK))


async def test_leg_that_cannot_be_rebuilt_is_dropped(world: World) -> None:
    legs = await make_legs(world, 3)
    device = await legs.mirror(0, 1, new=True)
    await legs.mirror(0, 1, filled=2)
    await legs.until_equal()
    write = await legs.refuse(device, 2, MIB)
    await legs.mirror(0, 1)
    await asyncio.wait_for(write, 10)
    assert [await legs.read(leg, MIB) for leg in (0, 1)] == [BLOCK] * 2
    assert (await legs.status()).filled == ""


async def test_leg_whose_rebuild_was_interrupted_does_not_start_alone(world: World) -> None:
    legs = await make_legs(world, 2)
    await legs.mirror(0, new=True)
    await legs.mirror(0, filled=1)
    await world.kernel.dm.remove_mirror(NAME)
    assert [await world.disks.is_partial_leg(disk, 0) for disk in legs.disks] == [False, True]
    with pytest.raises(DeviceError, match="was not completed"):
        await legs.mirror(1)
    await legs.mirror(0)
    await legs.mirror(0, filled=1)
    await legs.until_equal()
    await legs.mirror(0, 1)
    assert not await world.disks.is_partial_leg(legs.disks[1], 0)


async def test_only_dirty_regions_are_copied(world: World) -> None:
    """After writes that not all legs have, as a loss of power leaves them."""
    legs = await make_legs(world)
    device = await legs.mirror(0, 1, new=True)
    await world.write(device, MIB, BLOCK)
    write = await legs.refuse(device, 1, 3 * MIB)
    await world.kernel.dm.fail_mirror(NAME)
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 10)
    assert (await legs.status()).legs == ()
    await world.kernel.dm.remove_mirror(NAME)
    await legs.mend(1)
    await legs.write(1, 6 * MIB, OTHER)  # tells whether this part is copied
    await legs.mirror(0, 1)
    await legs.until_equal()
    assert [await legs.read(leg, 3 * MIB) for leg in (0, 1)] == [BLOCK] * 2
    assert await legs.read(1, 6 * MIB) == OTHER
    await world.kernel.dm.remove_mirror(NAME)
    await legs.mirror(0, 1)
    assert (await legs.status()).equal_bytes == SIZE


async def test_without_its_log_all_is_copied(world: World) -> None:
    legs = await make_legs(world, 3)
    await legs.mirror(0, 1, 2, new=True)
    await world.kernel.dm.remove_mirror(NAME)
    await legs.write(2, 6 * MIB, OTHER)
    await legs.mirror(1, 2)
    await legs.until_equal()
    assert await legs.read(2, 6 * MIB) == bytes(len(BLOCK))


async def test_the_legs_of_the_last_mirror_are_the_newest(world: World) -> None:
    legs = await make_legs(world)
    newest = world.kernel.dm.newest_legs
    await legs.mirror(0, 1, new=True)
    assert await newest(legs.devices) == legs.devices
    await legs.mirror(1)
    assert await newest(legs.devices) == legs.devices[1:]
    await legs.mirror(1, filled=0)
    await legs.until_equal()
    assert await newest(legs.devices) == legs.devices[1:]
    await legs.mirror(0, 1)
    assert await newest(legs.devices) == legs.devices
    await legs.mirror(0)
    assert await newest(legs.devices) == legs.devices[:1]


async def test_there_is_no_device_while_another_leg_may_be_newer(world: World) -> None:
    legs = await make_legs(world)
    await legs.mirror(0, 1, new=True)
    await world.kernel.dm.remove_mirror(NAME)
    assert await legs.mirror(0, writable=False) == ""
    assert await world.kernel.dm.newest_legs(legs.devices) == legs.devices
    await world.write(await legs.mirror(0), 0, BLOCK)
    assert await world.kernel.dm.newest_legs(legs.devices) == legs.devices[:1]


async def test_a_resync_continues_after_a_leg_is_lost(world: World) -> None:
    legs = await make_legs(world, 3)
    await legs.write(0, SIZE - MIB, BLOCK)
    await legs.mirror(0, 1, 2, new=True)
    await world.kernel.dm.remove_mirror(NAME)
    await world.write(legs.disks[0], MIB, bytes(len(BLOCK)))  # the mark that validates the log
    await world.kernel.dm.throttle_copies(1)
    try:
        await legs.mirror(0, 1, 2)
        assert (await legs.status()).equal_bytes < SIZE
        await legs.mirror(0, 1)
    finally:
        await world.kernel.dm.throttle_copies(100)
    await legs.until_equal()
    assert await legs.read(1, SIZE - MIB) == BLOCK
