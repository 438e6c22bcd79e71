"""Tests suspending a volume with a file system while its legs hold writes. Only a real kernel
freezes file systems."""

import asyncio
import os
from functools import partial
from unittest.mock import AsyncMock

import pytest

from tests.contract.lab_world import aside
from tests.contract.mirror_fixtures import held, leg_name
from tests.contract.pool_fixtures import DATA, NAME, make_pooled, shown
from tests.contract.world import World
from vastskyd.kernel.call_client import CallClient
from vastskyd.kernel.call_worker import start
from vastskyd.kernel.devicemapper import pool_steps, thin_pools
from vastskyd.model.cluster.pools import PoolCondition, PoolStep, StepKind
from vastskyd.model.errors import BusyError

PLACE = "/run/contract-frozen"


async def test_suspend_does_not_wait_for_the_file_system(world: World) -> None:
    """No signal would end the wait of a freeze, so the second attempt would be refused."""
    pooled = await make_pooled(world)
    device = await pooled.pooled(8 << 20)
    await aside(f"mke2fs -q -t ext4 {device} && mkdir -p {PLACE} && mount {device} {PLACE}")
    try:
        await aside(f"dd if=/dev/zero of={PLACE}/file bs=64k count=20 status=none")
        for disk in pooled.disks:
            await world.fail_path(disk)
        write = asyncio.ensure_future(aside(f"sync {PLACE}/file"))
        assert await held(write)
        async with CallClient(start()) as calls:
            for _ in range(2):
                with pytest.raises(BusyError, match="have not completed"):
                    await calls.call(partial(pool_steps.suspend_in_time, DATA), 30, "suspend")
        assert not (await shown(world, DATA)).suspended
        for number, disk in enumerate(pooled.disks):
            await world.mend_path(disk)
            await world.kernel.dm.retry_leg(leg_name(number))
        await asyncio.wait_for(write, 60)
        await pooled.copy(1)
    finally:
        await aside(f"umount {PLACE}")


async def test_snapshot_of_a_full_file_system_does_not_block_growth(world: World) -> None:
    """A freeze would keep the volume's suspend lock, which an extension of the pool needs."""
    pooled = await make_pooled(world)
    device = await pooled.plain()
    await aside(f"mke2fs -q -t ext4 -O ^has_journal {device}")
    await pooled.pooled()
    await pooled.copy(1)
    await aside(f"mkdir -p {PLACE} && mount {device} {PLACE}")
    try:
        await aside(f"dd if=/dev/zero of={PLACE}/file bs=1M count=4 status=none")
        for _ in range(3):
            with pytest.raises(BusyError):
                await pooled.take(PoolStep(2, StepKind.SNAPSHOT, 0))
        async with asyncio.timeout(20):
            await pooled.pools.ensure_pool(NAME, pooled.table(8 << 20), new=False)
        await pooled.copy(2)
    finally:
        await aside(f"umount {PLACE}")


@pytest.mark.parametrize("is_mounted", [True, False])
async def test_pool_that_fills_during_the_freeze_can_be_extended(
    world: World, monkeypatch: pytest.MonkeyPatch, is_mounted: bool
) -> None:
    """The sync is skipped, as if the data had been written just after it."""
    pooled = await make_pooled(world)
    device = await pooled.plain()
    await aside(f"mke2fs -q -t ext4 -O ^has_journal {device}")
    await pooled.pooled()
    await pooled.copy(1)
    monkeypatch.setattr(thin_pools.freeze, "sync", AsyncMock())
    if is_mounted:
        await aside(f"mkdir -p {PLACE} && mount {device} {PLACE}")
    descriptor = os.open(f"{PLACE}/file" if is_mounted else device, os.O_WRONLY | os.O_CREAT)
    try:
        os.write(descriptor, b"x" * (4 << 20))
        while (await pooled.pools.pool_status(NAME)).condition is not PoolCondition.FULL:
            with pytest.raises(BusyError):
                await pooled.take(PoolStep(2, StepKind.SNAPSHOT, 0))
        async with asyncio.timeout(20):
            await pooled.pools.ensure_pool(NAME, pooled.table(8 << 20), new=False)
        await pooled.copy(2)
    finally:
        os.close(descriptor)
        if is_mounted:
            await aside(f"timeout 20 touch {PLACE}/thawed && umount {PLACE}")
