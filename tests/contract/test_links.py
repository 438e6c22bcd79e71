"""Tests the devices of a shared volume's use: a linear device on a link, whose path is a base."""

import asyncio

import pytest

from tests.contract.dm_fixtures import BLOCK, MIB, SIZE, VOLUME, device_of, eventually, held
from tests.contract.world import World
from vastskyd.head.planning.actions import UnmapVolume
from vastskyd.head.planning.use_actions import CreateUse, FailLink, MapUse, ReleaseBase, SetUpLink
from vastskyd.model.device_names import BaseName, UseName, volume_dm_name
from vastskyd.ports.devicemapper import LinearTarget

USE = UseName(VOLUME, 7)
LINK = USE.link()
TOP = volume_dm_name("shared")


async def make_base(world: World, disk: str, epoch: int, size_bytes: int = SIZE) -> str:
    name, parts = BaseName(VOLUME, epoch), (LinearTarget(disk, 0, size_bytes),)
    return await world.kernel.dm.ensure_linear(name.dm_name(), name.dm_uuid(), parts, public=True)


async def path_of(world: World, name: str) -> str:
    found = await device_of(world, name)
    assert found is not None
    return found.device


async def make_use(world: World, disk: str, size_bytes: int = SIZE) -> str:
    await SetUpLink(LINK, await make_base(world, disk, 1, size_bytes), size_bytes).run(world.kernel)
    link = await path_of(world, LINK.dm_name())
    await CreateUse(USE, TOP, link, size_bytes, for_guest=False).run(world.kernel)
    return await path_of(world, TOP)


async def release(world: World) -> None:
    await ReleaseBase(BaseName(VOLUME, 1).dm_name(), LINK).run(world.kernel)


async def test_io_waits_between_two_bases(world: World) -> None:
    old, new = await world.make_legs(2, SIZE)
    top = await make_use(world, old)
    await world.write(top, 0, BLOCK)
    before = await world.flushes(old)
    await release(world)
    assert await world.flushes(old) > before
    base = await device_of(world, BaseName(VOLUME, 1).dm_name())
    assert base is not None
    assert base.slaves == ()
    link = await device_of(world, LINK.dm_name())
    assert link is not None
    assert link.suspended
    write = asyncio.ensure_future(world.write(top, MIB, BLOCK))
    flush = asyncio.ensure_future(world.flush(top))
    assert await held(write)
    assert not flush.done()
    await SetUpLink(LINK, await make_base(world, new, 2), SIZE).run(world.kernel)
    await asyncio.wait_for(asyncio.gather(write, flush), 10)
    assert await world.read(new, MIB, len(BLOCK)) == BLOCK
    assert await world.read(old, MIB, len(BLOCK)) == bytes(len(BLOCK))
    await world.kernel.dm.remove(base.name)


async def test_failed_flush_kills_the_writers_above_the_base(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    top = await make_use(world, disk)
    async with world.opened(top, to_write=True) as writer:
        await world.fail_flushes(disk)
        await release(world)
        await eventually(lambda: not writer.lives())
    with pytest.raises(OSError):
        await asyncio.wait_for(world.write(top, 0, BLOCK), 10)


async def test_open_use_grows(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    top = await make_use(world, disk, MIB)
    async with world.opened(top):
        await SetUpLink(LINK, await make_base(world, disk, 1), SIZE).run(world.kernel)
        link = await path_of(world, LINK.dm_name())
        await MapUse(USE, TOP, link, SIZE, for_guest=False).run(world.kernel)
    await world.write(top, SIZE - len(BLOCK), BLOCK)
    assert await world.read(disk, SIZE - len(BLOCK), len(BLOCK)) == BLOCK


async def test_revoked_use_fails_its_queued_io_and_frees_its_name(world: World) -> None:
    (disk,) = await world.make_legs(1, SIZE)
    top = await make_use(world, disk)
    await release(world)
    async with world.opened(top):
        write = asyncio.ensure_future(world.write(top, 0, BLOCK))
        assert await held(write)
        await FailLink(LINK).run(world.kernel)
        with pytest.raises(OSError):
            await asyncio.wait_for(write, 10)
        await UnmapVolume(TOP, force=True).run(world.kernel)
        assert await device_of(world, TOP) is None
        await world.kernel.dm.remove(LINK.dm_name())
    assert await world.read(disk, 0, len(BLOCK)) == bytes(len(BLOCK))
