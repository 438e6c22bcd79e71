"""Tests the reserved block of a thin pool. Only a real kernel has the deadlock that it ends."""

import asyncio

from tests.contract.lab_world import aside
from tests.contract.mirror_fixtures import BLOCK, held, leg_name
from tests.contract.pool_fixtures import DATA, METADATA, NAME, WHOLE, Pooled
from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import ioctl, pool_tables, thin_pools
from vastskyd.kernel.devicemapper.ioctl import Command
from vastskyd.model.cluster.pools import POOL_BLOCK_BYTES, PoolCondition, PoolStep, StepKind
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.thin_pools import PoolTable, PoolUsage

FIRST_MIB, LAST_MIB = 32, 64


def table(pooled, mib):
    space, metadata = pooled.legs
    return PoolTable((LinearTarget(metadata, 0, METADATA),), (LinearTarget(space, 0, mib * MIB),))


async def make_volume(world):
    sizes = (LAST_MIB * MIB, METADATA)
    disks = [(await world.make_legs(1, size))[0] for size in sizes]
    ensure = world.kernel.dm.ensure_leg
    legs = [await ensure(leg_name(n), (disks[n],), size) for n, size in enumerate(sizes)]
    pooled = Pooled(world, tuple(disks), tuple(legs))
    await pooled.pools.ensure_pool(NAME, table(pooled, FIRST_MIB), new=True)
    await pooled.pools.take_step(NAME, PoolStep(1, StepKind.CREATE), "")
    return pooled, await pooled.thin(1, 2 * LAST_MIB * MIB)


async def has_reserve(pooled):
    return bool(await pooled.pools.changed_ranges(NAME, pool_tables.RESERVE_DEVICE))


def load_table(wanted):
    """Does what `ensure_pool` does before the swap. Loading a table would wait for a commit."""
    parts = thin_pools._ensure_parts(NAME, wanted, filters=False)
    numbers = [sysfs.device_number(parts[part]) for part in ("map", "space")]
    lines = pool_tables.pool(*numbers, wanted.space[0].length_bytes)
    ioctl.call(Command.TABLE_LOAD, NAME.dm_name(), table=lines)


async def swap_while_filling(world, pooled, device, mib):
    """Grows the pool by 1 MiB during the commit with which it becomes full. Returns a future for
    the swap and for the writes that arrived during that commit."""
    await pooled.write(device, mib - 1, WHOLE[:-POOL_BLOCK_BYTES])
    await world.flush(device)
    await asyncio.to_thread(load_table, table(pooled, mib + 1))
    await world.kernel.dm.hold_leg(leg_name(1))
    calls = []
    late = f"dd if=/dev/zero of={device} bs=256k count=1 seek={4 * mib + 1} oflag=direct"
    for call in (
        world.write(device, mib * MIB - POOL_BLOCK_BYTES, BLOCK),
        world.write(device, mib * MIB, BLOCK),
        aside(f"chrt --idle 0 {late}"),  # so that it does not preempt the pool's worker
        aside(f"dmsetup resume --noflush --nolockfs --noudevsync {NAME.dm_name()}"),
    ):
        calls.append(asyncio.ensure_future(call))
        assert await held(calls[-1])
    await world.kernel.dm.retry_leg(leg_name(1))
    return asyncio.gather(*calls)


async def test_pool_that_fills_during_its_table_swap_grows(world):
    pooled, device = await make_volume(world)
    for at in range(FIRST_MIB - 1):
        await pooled.write(device, at, WHOLE)
    deadlocks = 0
    for mib in range(FIRST_MIB, FIRST_MIB + 8):  # the scheduler decides who wins the race
        if deadlocks:  # as after a crash
            await world.send_to_pool(NAME.dm_name(), "reserve_metadata_snap")
        calls = await swap_while_filling(world, pooled, device, mib)
        _, blocked = await asyncio.wait([calls], timeout=5)
        deadlocks += len(blocked)
        assert not blocked or await pooled.condition() is PoolCondition.FULL
        await pooled.pools.ensure_pool(NAME, table(pooled, mib + 1), new=False)
        await asyncio.wait_for(calls, 30)
        assert await pooled.read(device, mib) == BLOCK
        assert await has_reserve(pooled)
        if deadlocks == 2:
            break
    assert deadlocks == 2, "this kernel may no longer need the reserve"


async def test_reserve_is_not_reported_as_contents(world):
    pooled, device = await make_volume(world)
    assert (await pooled.pools.pool_status(NAME)).used_bytes == 0
    await pooled.write(device, 0, WHOLE)
    await pooled.remove()
    await pooled.pools.ensure_pool(NAME, table(pooled, FIRST_MIB), new=False)
    await pooled.thin(1)
    assert await has_reserve(pooled)
    assert await pooled.pools.usage(NAME, DATA) == PoolUsage(MIB, 0)
    assert {each[0] for each in await pooled.pools.locate(NAME, ((0, FIRST_MIB * MIB),))} == {1}
    assert NAME.dm_name("reserve") not in [each.name for each in await world.kernel.dm.devices()]


async def test_full_pool_of_an_earlier_release_gets_its_reserve_when_it_grows(world):
    pooled, device = await make_volume(world)
    await world.send_to_pool(NAME.dm_name(), f"delete {pool_tables.RESERVE_DEVICE}")
    for at in range(FIRST_MIB):
        await pooled.write(device, at, WHOLE)
    await pooled.remove()
    await pooled.pools.ensure_pool(NAME, table(pooled, FIRST_MIB), new=False)
    device = await pooled.thin(1, LAST_MIB * MIB)
    write = asyncio.ensure_future(pooled.write(device, FIRST_MIB, 2 * WHOLE))
    assert await held(write)
    for mib in (FIRST_MIB + 1, LAST_MIB):  # the waiting write competes for the first extension
        await pooled.pools.ensure_pool(NAME, table(pooled, mib), new=False)
    await asyncio.wait_for(write, 30)
    assert await has_reserve(pooled)
    for at in range(FIRST_MIB + 2):
        assert await pooled.read(device, at) == BLOCK


async def test_pool_gets_its_reserve_when_a_deletion_frees_space(world):
    pooled, device = await make_volume(world)
    await world.send_to_pool(NAME.dm_name(), f"delete {pool_tables.RESERVE_DEVICE}")
    for at in range(FIRST_MIB):
        await pooled.write(device, at, WHOLE)
    await pooled.remove()
    await pooled.pools.ensure_pool(NAME, table(pooled, FIRST_MIB), new=False)
    await pooled.pools.take_step(NAME, PoolStep(2, StepKind.DELETE, 1), "")
    assert await has_reserve(pooled)
