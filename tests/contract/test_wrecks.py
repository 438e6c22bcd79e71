"""Tests the tables of abandoned devices. Only real kernels have their loop devices."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from tests.contract.dm_fixtures import BLOCK, MIB, device_of, eventually
from tests.contract.lab_world import aside
from tests.contract.world import World
from vastskyd.kernel.devicemapper import active_table, ioctl, loops, tables, wrecks
from vastskyd.model.device_names import (
    WRECK_FILE,
    VolumeDeviceName,
    stale_device_name,
    volume_dm_name,
)
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import TIB


def volume(number: int) -> VolumeId:
    return VolumeId(f"{number:024x}")


async def create(number: int, size_bytes: int) -> str:
    name, uuid = volume_dm_name(f"v{number}"), VolumeDeviceName(volume(number), 1).dm_uuid()
    table = (ioctl.Target(0, tables.sectors(size_bytes), "zero", ""),)
    return await asyncio.to_thread(active_table.ensure, name, uuid, table, ioctl.INTERNAL)


def wreck_loops() -> list[str]:
    names = (each.name for each in Path("/sys/block").iterdir())
    return [name for name in names if loops.has_file(name, WRECK_FILE)]


async def test_large_volumes_that_are_abandoned_together_fail_flushes(world: World) -> None:
    dm, numbers = world.kernel.dm, range(1, 9)
    devices = [await create(number, 16 * TIB) for number in numbers]
    await asyncio.gather(*(dm.abandon(volume_dm_name(f"v{number}")) for number in numbers))
    for number, device in zip(numbers, devices, strict=True):
        with pytest.raises(OSError):
            await world.flush(device)
        with pytest.raises(OSError):
            await world.read(device, 16 * TIB - MIB, len(BLOCK))
        await dm.remove(stale_device_name(volume(number), 1))
    await eventually(lambda: not wreck_loops())


async def test_an_interrupted_abandonment_is_repeated(world: World) -> None:
    dm, name = world.kernel.dm, volume_dm_name("v1")
    device = await create(1, MIB)
    await asyncio.to_thread(wrecks.fail, name)
    assert (await device_of(world, name)).slaves == ()
    await dm.abandon(name)
    with pytest.raises(OSError):
        await world.flush(device)
    await dm.remove(stale_device_name(volume(1), 1))
    await eventually(lambda: not wreck_loops())


async def test_without_loop_devices_the_writes_still_fail(world: World) -> None:
    device = await create(1, MIB)
    async with AsyncExitStack() as restore:
        await aside("mv /dev/loop-control /dev/loop-control.hidden")
        restore.push_async_callback(aside, "mv /dev/loop-control.hidden /dev/loop-control")
        await world.kernel.dm.abandon(volume_dm_name("v1"))
    with pytest.raises(OSError):
        await world.write(device, 0, BLOCK)
    await world.flush(device)  # the reason for not using an error table otherwise
