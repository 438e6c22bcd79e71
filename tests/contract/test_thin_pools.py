"""Tests what the port for thin pools promises."""

import asyncio

import msgspec
import pytest

from tests.contract.dm_fixtures import told
from tests.contract.mirror_fixtures import BLOCK, OTHER, held, leg_name
from tests.contract.pool_fixtures import (
    DATA,
    METADATA,
    NAME,
    SIZE,
    SPARE,
    VOLUME,
    WHOLE,
    Pooled,
    make_pooled,
    patiently,
    shown,
)
from tests.contract.world import World
from vastskyd.model.cluster.pools import SMALL_BLOCK_BYTES, PoolStep, StepKind
from vastskyd.model.device_names import (
    PoolName,
)
from vastskyd.model.errors import BusyError, ConflictError, DeviceError, NotFoundError
from vastskyd.model.ranges import merged
from vastskyd.model.units import MIB
from vastskyd.ports.thin_pools import PoolCondition, PoolUsage


@pytest.fixture
async def pooled(world: World) -> Pooled:
    return await make_pooled(world)


class Writer:
    """A program that writes a number to one place after the other, and counts on. `done` has what
    was acknowledged for each place."""

    def __init__(self, pooled: Pooled, device: str) -> None:
        self.done: dict[int, int] = {}
        self._pooled = pooled
        self._device = device
        self._ends = False
        self._task = asyncio.ensure_future(self._run())

    async def _run(self) -> None:
        number = 0
        while not self._ends:
            number += 1
            at = number % (SIZE // MIB)
            await self._pooled.write(self._device, at, block(number))
            self.done[at] = number

    async def goes_on(self) -> None:
        """Waits until each place was written to once more."""
        async with asyncio.timeout(60):
            last = max(self.done.values(), default=0) + SIZE // MIB
            while max(self.done.values(), default=0) < last:
                await asyncio.sleep(0.01)
                if self._task.done():
                    self._task.result()

    async def end(self) -> None:
        self._ends = True
        await asyncio.wait_for(self._task, 60)


def block(number: int) -> bytes:
    return number.to_bytes(8) * (len(BLOCK) // 8)


async def test_a_volume_gets_its_pool_and_a_snapshot_while_it_is_written_to(
    pooled: Pooled,
) -> None:
    device = await pooled.plain()
    writer = Writer(pooled, device)
    await writer.goes_on()
    assert await pooled.pooled(SIZE) == device
    await writer.goes_on()
    before = dict(writer.done)
    await pooled.copy(1)
    after = dict(writer.done)
    await writer.goes_on()
    await writer.end()
    snapshot = await pooled.snapshot(1)
    for at in range(SIZE // MIB):
        found = int.from_bytes((await pooled.read(snapshot, at))[:8])
        # One more write was under way when the call returned.
        assert before[at] <= found <= max(after[at], max(after.values()) + 1)
        assert await pooled.read(device, at) == block(writer.done[at])


async def test_pool_properties(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled()
    status = await pooled.pools.pool_status(NAME)
    assert status.below == {leg.removeprefix("/dev/") for leg in pooled.legs}
    assert (status.condition, status.step) == (PoolCondition.WRITABLE, 0)
    assert (status.size_bytes, status.used_bytes) == (SIZE + SPARE, SIZE)
    assert 0 < status.map_used_bytes < status.map_size_bytes
    shown = {found.device: found for found in await world.kernel.dm.devices()}
    assert shown[device].slaves == (status.device.removeprefix("/dev/"),)
    assert shown[device].size_bytes == SIZE
    assert not shown[device].suspended
    await pooled.remove()
    with pytest.raises(NotFoundError):
        await pooled.pools.pool_status(NAME)
    await pooled.pools.remove_pool(NAME)
    names = [found.name for found in await world.kernel.dm.devices()]
    assert not [name for name in names if not name.startswith("vastsky-leg-")]


async def test_usage_separates_the_volume_from_its_snapshots(pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.copy(1)
    assert await pooled.pools.usage(NAME, DATA) == PoolUsage(SIZE, 0)
    await pooled.write(device, 1, WHOLE)
    assert await pooled.pools.usage(NAME, DATA) == PoolUsage(SIZE, len(WHOLE))


async def test_a_pool_is_found_again_on_its_devices(pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.write(device, 1, BLOCK)
    await pooled.copy(3)
    await pooled.write(device, 1, OTHER)
    await pooled.remove()
    await pooled.pools.ensure_pool(NAME, pooled.table(), new=False)
    assert (await pooled.pools.pool_status(NAME)).step == 3
    assert await pooled.read(await pooled.thin(), 1) == OTHER
    assert await pooled.read(await pooled.snapshot(3), 1) == BLOCK


async def test_step_is_applied_once(pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.write(device, 1, BLOCK)
    await pooled.copy(2)
    await pooled.write(device, 1, OTHER)
    await pooled.copy(2)
    assert await pooled.read(await pooled.snapshot(2), 1) == BLOCK
    await pooled.copy(5)
    await pooled.copy(2)
    assert (await pooled.pools.pool_status(NAME)).step == 5
    assert await pooled.read(await pooled.snapshot(5), 1) == OTHER


async def test_interrupted_step_is_repeated(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.write(device, 1, BLOCK)
    await world.send_to_pool(NAME.dm_name(), "create_snap 1 0")
    await pooled.copy(1)
    await world.send_to_pool(NAME.dm_name(), "delete 1")
    await pooled.delete(2, 1)
    assert (await pooled.pools.pool_status(NAME)).step == 2
    with pytest.raises(DeviceError):
        await pooled.snapshot(1)


async def test_a_snapshot_cannot_be_written_to(pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.copy(1)
    snapshot = await pooled.snapshot(1)
    with pytest.raises(OSError):
        await pooled.write(snapshot, 1, BLOCK)
    await pooled.write(device, 1, BLOCK)
    assert await pooled.read(snapshot, 1) == bytes(len(BLOCK))
    with pytest.raises(BusyError):
        await pooled.take(PoolStep(2, StepKind.DELETE, 1))
    with pytest.raises(BusyError):
        await pooled.pools.remove_pool(NAME)


async def test_volume_rolls_back_to_a_snapshot(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.write(device, 1, BLOCK)
    await pooled.copy(1)
    await pooled.write(device, 1, OTHER)
    await pooled.copy(2, 1)
    assert await pooled.thin(2) == device
    assert await pooled.read(device, 1) == BLOCK
    await pooled.write(device, 2, OTHER)
    assert await pooled.read(await pooled.snapshot(1), 2) == bytes(len(BLOCK))


async def test_thin_volume_starts_empty_and_allocates_on_write(pooled: Pooled) -> None:
    with pytest.raises(DeviceError, match="lost"):
        await pooled.pools.ensure_pool(NAME, pooled.table(), new=False)
    await pooled.pools.ensure_pool(NAME, pooled.table(), new=True)
    await pooled.pools.take_step(NAME, PoolStep(1, StepKind.CREATE), "")
    device = await pooled.thin(1, 2 * SIZE)
    assert (await pooled.pools.pool_status(NAME)).used_bytes == 0
    assert await pooled.read(device, 15) == bytes(len(BLOCK))
    await pooled.write(device, 15, WHOLE)
    assert (await pooled.pools.pool_status(NAME)).used_bytes == MIB
    assert await pooled.read(device, 15) == BLOCK


async def changes(pooled: Pooled, device: int, since: int | None = None) -> list[tuple[int, int]]:
    found = await pooled.pools.changed_ranges(NAME, device, since)
    return [(each.offset_bytes / MIB, each.length_bytes / MIB) for each in found]


async def test_changes_between_snapshots_are_listed(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled(SIZE)
    await pooled.copy(1)
    for at in (1, 2, 5):
        await pooled.write(device, at, WHOLE)
    await pooled.copy(2)
    await pooled.write(device, 7, WHOLE)  # its mapping is not committed yet
    assert await changes(pooled, 2, 1) == [(1, 2), (5, 1)]
    assert await changes(pooled, 0, 2) == [(7, 1)]
    assert await changes(pooled, 0, 1) == [(1, 2), (5, 1), (7, 1)]
    assert await changes(pooled, 2, 2) == []
    assert await changes(pooled, 2) == [(0, 8)]
    with pytest.raises(DeviceError):
        await changes(pooled, 2, 9)


async def test_an_empty_device_has_only_what_was_written(pooled: Pooled) -> None:
    await pooled.pools.ensure_pool(NAME, pooled.table(SIZE), new=True)
    await pooled.pools.take_step(NAME, PoolStep(1, StepKind.CREATE), "")
    device = await pooled.thin(1)
    assert await changes(pooled, 1) == []
    await pooled.write(device, 3, WHOLE)
    assert await changes(pooled, 1) == [(3, 1)]


async def test_changes_are_listed_after_a_crash_and_to_several_callers(
    world: World, pooled: Pooled
) -> None:
    """A pool has at most one metadata snapshot, and a crash may have left one."""
    device = await pooled.pooled()
    await pooled.copy(1)
    await world.send_to_pool(NAME.dm_name(), "reserve_metadata_snap")
    await pooled.write(device, 4, WHOLE)
    found = await asyncio.gather(*(changes(pooled, 0, 1) for _ in range(3)))
    assert found == [[(4, 1)]] * 3
    await pooled.copy(2)
    await pooled.remove()


async def mapped_mib(pooled: Pooled) -> list[int]:
    found = await pooled.pools.mapped_blocks(NAME, 0)
    return [at for at in range(2 * SIZE // MIB) if found.has(at * MIB)]


async def test_mapped_blocks_are_those_of_all_devices(pooled: Pooled) -> None:
    device = await pooled.pooled(SIZE)
    await pooled.copy(1)
    assert await mapped_mib(pooled) == [*range(8)]
    await pooled.write(device, 3, WHOLE)  # its mapping is not committed yet
    assert await mapped_mib(pooled) == [*range(9)]
    users = await pooled.pools.locate(NAME, ((2 * MIB, 4 * MIB), (8 * MIB, 9 * MIB)))
    for thin in (0, 1):
        assert merged(each[1:] for each in users if each[0] == thin) == ((2 * MIB, 4 * MIB),)
    await pooled.delete(2, 1)
    assert await mapped_mib(pooled) == [0, 1, 2, 4, 5, 6, 7, 8]
    assert (await pooled.pools.mapped_blocks(NAME, 3 * MIB)).first(3 * MIB) == 4 * MIB
    await pooled.remove()


async def test_old_contents_of_the_data_space_are_never_read(world: World, pooled: Pooled) -> None:
    await pooled.write(pooled.legs[0], 0, OTHER * 256)
    await pooled.pools.ensure_pool(NAME, pooled.table(), new=True)
    await pooled.pools.take_step(NAME, PoolStep(1, StepKind.CREATE), "")
    device = await pooled.thin(1)
    assert await world.read(device, 0, MIB) == bytes(MIB)
    await world.write(device, len(BLOCK), BLOCK)
    assert await world.read(device, 0, MIB) == (bytes(len(BLOCK)) + BLOCK).ljust(MIB, b"\0")


async def test_pool_with_small_blocks_keeps_them(pooled: Pooled) -> None:
    table = msgspec.structs.replace(pooled.table(SIZE), block_bytes=SMALL_BLOCK_BYTES)
    await pooled.write(await pooled.plain(), 2, OTHER)
    await patiently(lambda: pooled.pools.write_metadata(NAME, table, SIZE))
    await pooled.pools.ensure_pool(NAME, table, new=False)
    device = await pooled.thin()
    await pooled.copy(1)
    await pooled.write(device, 3, WHOLE)
    status = await pooled.pools.pool_status(NAME)
    assert (status.size_bytes, status.used_bytes) == (2 * SIZE, SIZE + MIB)
    assert status.block_bytes == SMALL_BLOCK_BYTES
    assert await pooled.read(device, 2) == OTHER
    assert await changes(pooled, 0, 1) == [(3, 1)]
    assert await mapped_mib(pooled) == [*range(9)]
    await pooled.remove()
    with pytest.raises(DeviceError):
        await pooled.pools.ensure_pool(NAME, pooled.table(SIZE), new=False)
    await pooled.remove()


async def test_lost_metadata_is_reported(world: World, pooled: Pooled) -> None:
    await pooled.pooled()
    await pooled.remove()
    await pooled.write(pooled.legs[1], 0, bytes(len(BLOCK)))
    with pytest.raises(DeviceError, match="lost"):
        await pooled.pools.ensure_pool(NAME, pooled.table(), new=False)
    with pytest.raises(NotFoundError):
        await pooled.pools.pool_status(NAME)


async def test_metadata_is_rewritten_only_before_the_first_step(pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.copy(1)
    await pooled.write(device, 0, BLOCK)
    await pooled.remove()
    device = await pooled.pooled()
    assert (await pooled.pools.pool_status(NAME)).step == 1
    assert await pooled.read(device, 0) == BLOCK
    assert await pooled.read(await pooled.snapshot(1), 0) == bytes(len(BLOCK))


async def test_pool_and_volume_grow_in_use(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled()
    writer = Writer(pooled, device)
    await writer.goes_on()
    await pooled.pools.ensure_pool(NAME, pooled.table(2 * SPARE), new=False)
    assert (await pooled.pools.pool_status(NAME)).size_bytes == SIZE + 2 * SPARE
    await pooled.pools.ensure_pool(NAME, pooled.table(2 * SPARE, more_metadata=METADATA), new=False)
    assert (await pooled.pools.pool_status(NAME)).map_size_bytes == 2 * METADATA
    assert await pooled.thin(size_bytes=SIZE + 2 * SPARE) == device
    await writer.goes_on()
    await writer.end()
    await pooled.write(device, 11, BLOCK)
    assert await pooled.read(device, 11) == BLOCK


async def test_low_free_space_raises_an_event(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled(SIZE)
    await pooled.copy(1)
    async with asyncio.timeout(60):
        while await told(world, 1.0):
            pass  # what setting it up told of
    for at in range(SIZE // MIB):
        await pooled.write(device, at, WHOLE)
    assert await told(world, 10.0)


async def test_writes_to_a_full_pool_wait_until_it_grows(pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.copy(1)
    write = await pooled.fill(device)
    await pooled.write(device, 0, OTHER)  # it has its block already
    assert await pooled.read(device, 0) == OTHER
    with pytest.raises(BusyError):
        await pooled.take(PoolStep(2, StepKind.SNAPSHOT, 0))
    assert await held(write)
    await pooled.pools.ensure_pool(NAME, pooled.table(2 * SPARE), new=False)
    await asyncio.wait_for(write, 10)
    assert await pooled.condition() is PoolCondition.WRITABLE
    assert await pooled.read(await pooled.snapshot(1), 0) == bytes(len(BLOCK))


async def test_writes_to_a_full_pool_resume_when_a_snapshot_is_deleted(pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.copy(1)
    write = await pooled.fill(device)
    await pooled.delete(2, 1)
    await asyncio.wait_for(write, 10)
    assert await pooled.condition() is PoolCondition.WRITABLE


async def test_a_full_pool_fails_and_is_removed(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.copy(1)
    write = await pooled.fill(device)
    await pooled.pools.fail_pool(NAME)
    with pytest.raises(OSError):
        await asyncio.wait_for(write, 10)
    await pooled.remove()


async def test_snapshot_is_aborted_while_a_leg_queues_writes(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled()
    await world.fail_path(pooled.disks[0])
    write = asyncio.ensure_future(pooled.write(device, 1, BLOCK))
    assert await held(write)
    with pytest.raises(BusyError):
        await pooled.take(PoolStep(1, StepKind.SNAPSHOT, 0))
    assert not (await shown(world, DATA)).suspended
    await world.mend_path(pooled.disks[0])
    await world.kernel.dm.retry_leg(leg_name(0))
    await asyncio.wait_for(write, 10)
    assert (await pooled.pools.pool_status(NAME)).step == 0
    await pooled.copy(1)
    assert await pooled.read(await pooled.snapshot(1), 1) == BLOCK


async def test_volume_left_suspended_is_resumed(world: World, pooled: Pooled) -> None:
    device = await pooled.pooled()
    await pooled.copy(1)
    for repair in (pooled.copy, pooled.copy, lambda _: pooled.thin()):
        await world.leave_suspended(device)
        write = asyncio.ensure_future(pooled.write(device, 1, BLOCK))
        assert await held(write)
        await repair(1)
        await asyncio.wait_for(write, 10)


async def test_legs_that_fail_under_a_pool_do_not_hold_up_its_removal(
    world: World, pooled: Pooled
) -> None:
    device = await pooled.pooled(SIZE)
    await pooled.copy(1)
    snapshot = await pooled.snapshot(1)
    writes = [asyncio.ensure_future(pooled.write(device, at, BLOCK)) for at in range(1, 4)]
    await asyncio.gather(*writes)
    for disk in pooled.disks:
        await world.fail_path(disk)
    writes = [asyncio.ensure_future(pooled.write(device, at, OTHER)) for at in range(4, 8)]
    assert await held(writes[0])
    for number in range(2):
        await world.kernel.dm.stop_queueing(leg_name(number))
    results = await asyncio.wait_for(asyncio.gather(*writes, return_exceptions=True), 10)
    assert all(isinstance(result, OSError) for result in results)
    await pooled.pools.fail_pool(NAME)
    assert await pooled.condition() is PoolCondition.DAMAGED
    with pytest.raises(OSError):
        await pooled.read(snapshot, 1)
    async with asyncio.timeout(20):
        await pooled.remove()


async def test_another_attachment_has_another_pool(pooled: Pooled) -> None:
    await pooled.pooled()
    later = PoolName(VOLUME, 2)
    with pytest.raises(ConflictError):
        await pooled.pools.ensure_pool(later, pooled.table(), new=False)
    with pytest.raises(ConflictError):
        await pooled.pools.pool_status(later)
