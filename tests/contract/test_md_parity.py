"""Tests what the port for md promises about parity arrays."""

import asyncio
import os

import pytest

from tests.contract.md_fixtures import ALL_S, VOLUME
from tests.contract.md_fixtures import PAUSE_S as CLEAN_S
from tests.contract.parity_fixtures import assert_stays_paused, started
from tests.contract.parity_stack import (
    IN_SYNC,
    JOURNAL_UUID,
    RAID5,
    RAID6,
    SEGMENT,
    UUID,
    ParityStack,
    devices,
    is_settled,
)
from tests.contract.world import World
from vastskyd.model.device_names import array_uuid
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.units import MIB
from vastskyd.ports.md import MemberState, ParityGeometry

both_levels = pytest.mark.parametrize("geometry", [RAID5, RAID6], ids=["raid5", "raid6"])


@both_levels
async def test_a_new_array(world: World, geometry: ParityGeometry) -> None:
    assert world.kernel.md.supports_parity()
    stack = ParityStack(world, geometry)
    await stack.new_legs(geometry.slots)
    await stack.create()
    array = await stack.shown()
    assert {one.uuid for one in await stack.md.arrays()} == {UUID, JOURNAL_UUID}
    assert (array.uuid, array.level, array.raid_devices) == (UUID, geometry.level, geometry.slots)
    assert array.journal == os.path.basename(stack.journal)
    assert list(array.members.values()) == [IN_SYNC] * geometry.slots
    assert array.read_only
    assert not (array.broken)
    assert not (array.paused)
    assert not (array.slow_bitmap)
    assert not (array.quick)
    with pytest.raises(OSError):
        await stack.write(0)
    await stack.create()
    await stack.assemble(stack.legs)
    assert stack.array == array.device
    await stack.md.make_writable(stack.array)
    await stack.write(len(stack.content) - 4096)
    with pytest.raises(OSError):
        await stack.write(len(stack.content))
    assert await stack.is_intact()
    assert (await stack.shown()).sync_action == "idle"
    superblock = await stack.md.superblock(stack.legs[0].device)
    assert superblock is not None
    assert (superblock.array_uuid, superblock.in_array) == (UUID, True)
    with pytest.raises(BusyError):
        await stack.md.stop(stack.journal)


async def test_an_array_is_created_without_a_leg(world: World) -> None:
    stack = ParityStack(world)
    await stack.new_legs(2)
    with pytest.raises(ConflictError):
        await stack.create(zeroed=False)
    await stack.create()
    await stack.md.make_writable(stack.array)
    await stack.write(0, 2 * MIB)
    (new,) = await stack.new_legs(1)
    await stack.md.add(stack.array, new.device, fresh=True)
    await stack.finish_sync()
    await stack.drop(stack.legs[0])
    assert await stack.is_intact()


async def test_used_legs_get_their_parity_by_a_paused_resync(world: World) -> None:
    stack = ParityStack(world)
    legs = await stack.new_legs(3)
    await legs[0].put(b"x" * MIB)
    await stack.create(zeroed=False)
    await stack.md.make_writable(stack.array)
    await assert_stays_paused(stack, "resync")
    await stack.finish_sync()
    assert (await stack.check()).mismatch_bytes == 0


@both_levels
async def test_one_leg_too_many_is_not_failed(world: World, geometry: ParityGeometry) -> None:
    stack = await started(world, geometry)
    failing = (stack.md.fail(stack.array, leg.device) for leg in stack.legs)
    results = await asyncio.gather(*failing, return_exceptions=True)
    assert results.count(None) == stack.parity_legs
    assert all(isinstance(each, ConflictError | None) for each in results)
    assert not (await stack.shown()).broken
    await stack.write(4096)
    assert await stack.is_intact()
    with pytest.raises(ConflictError):
        await stack.md.start_check(stack.array)


@both_levels
async def test_returning_legs_are_rebuilt_whole(world: World, geometry: ParityGeometry) -> None:
    stack = await started(world, geometry)
    lost, others = stack.legs[: stack.parity_legs], stack.legs[-stack.parity_legs :]
    for leg in lost:
        await stack.drop(leg)
        await leg.put(b"x" * geometry.leg_bytes)
    await stack.write(0, MIB)
    for leg in lost:
        await stack.md.add(stack.array, leg.device, fresh=False)
    await assert_stays_paused(stack, "recover")
    await stack.write(MIB)
    await stack.finish_sync()
    assert await stack.states() == [IN_SYNC] * geometry.slots
    for leg in others:
        await stack.drop(leg)
    assert await stack.is_intact()


async def test_a_leg_is_not_added_to_a_full_array(world: World) -> None:
    stack = await started(world)
    (spare,) = await stack.new_legs(1)
    with pytest.raises(BusyError):
        await stack.md.add(stack.array, spare.device, fresh=True)
    assert await stack.states() == [IN_SYNC] * 3 + [None]


async def test_a_rebuilding_leg_is_neither_needed_nor_assembled(world: World) -> None:
    stack = await started(world)
    first, _, last = stack.legs
    await stack.drop(last)
    await stack.md.add(stack.array, last.device, fresh=True)
    await stack.until(lambda array: MemberState.RECOVERING in array.members.values())
    await stack.write(0)
    with pytest.raises(ConflictError):
        await stack.md.fail(stack.array, first.device)
    await stack.cut_power()
    for force in (False, True):
        with pytest.raises(ConflictError):
            await stack.assemble([first, last], force=force)
    await stack.assemble(stack.legs)
    assert await stack.states() == [IN_SYNC, IN_SYNC, None]
    await stack.md.make_writable(stack.array)
    await stack.md.add(stack.array, last.device, fresh=True)
    await assert_stays_paused(stack, "recover")
    await stack.drop(last)
    await stack.until(lambda array: is_settled(array) and not array.paused)
    assert await stack.is_intact()


async def test_stale_and_blank_legs_are_left_out_even_by_force(world: World) -> None:
    stack = await started(world)
    stale, good, _ = stack.legs
    (blank,) = await stack.new_legs(1)
    await stack.drop(stale)
    await stack.write(0, MIB)
    await stack.stop(stack.array)
    before = [await stack.md.superblock(leg.device) for leg in stack.legs]
    for force in (False, True):
        with pytest.raises(ConflictError):
            await stack.assemble([stale, good, blank], force=force)
    assert [one.uuid for one in await stack.md.arrays()] == [JOURNAL_UUID]
    assert [await stack.md.superblock(leg.device) for leg in stack.legs] == before
    await stack.assemble(stack.legs, force=True)
    assert await stack.states() == [None, IN_SYNC, IN_SYNC, None]
    assert await stack.is_intact()


async def test_a_check_counts_and_a_repair_rewrites_the_parity(world: World) -> None:
    stack = await started(world)
    assert (await stack.check()).mismatch_bytes == 0
    await stack.stop(stack.array)
    await stack.legs[1].put(b"x" * 4096)
    await stack.assemble(stack.legs)
    await stack.md.make_writable(stack.array)
    assert (await stack.check()).mismatch_bytes > 0
    damaged = await world.read(stack.array, 0, len(stack.content))
    await stack.md.start_repair(stack.array)
    await assert_stays_paused(stack, "repair")
    assert (await stack.md.check_status(stack.array)).running
    await stack.finish_sync()
    status = await stack.md.check_status(stack.array)
    assert status.complete
    assert status.mismatch_bytes > 0
    assert (await stack.check()).mismatch_bytes == 0
    assert await world.read(stack.array, 0, len(stack.content)) == damaged != stack.content


async def test_a_stopped_check_is_not_complete(world: World) -> None:
    stack = await started(world)
    await stack.check()
    await stack.md.start_check(stack.array)
    await stack.md.start_check(stack.array)
    await assert_stays_paused(stack, "check")
    with pytest.raises(BusyError):
        await stack.md.start_repair(stack.array)
    await stack.md.stop_check(stack.array)
    status = await stack.md.check_status(stack.array)
    assert not (status.running)
    assert not (status.complete)
    await stack.md.resume_sync(stack.array)
    await stack.until(lambda array: is_settled(array) and not array.paused)


async def tear_a_row(stack: ParityStack) -> None:
    """Leaves a write on its data leg but not on the parity leg, and loses the row's other leg."""
    await stack.stop(stack.array)  # empties the journal
    await stack.assemble(stack.legs)
    await stack.md.make_writable(stack.array)
    before = [await leg.data() for leg in stack.legs]
    await stack.write(0)
    await stack.cut_power()
    after = [await leg.data() for leg in stack.legs]
    for leg, old, new in zip(list(stack.legs), before, after, strict=True):
        if old == new:
            stack.legs.remove(leg)
        elif new[:4096] != stack.content[:4096]:
            await leg.put(old)
    assert len(stack.legs) == 2


async def test_the_journal_closes_the_write_hole(world: World) -> None:
    stack = await started(world)
    await tear_a_row(stack)
    await stack.assemble(stack.legs)
    assert await stack.is_intact()
    await stack.md.make_writable(stack.array)
    await stack.write(MIB)
    await stack.cut_power()
    await stack.assemble(stack.legs)
    assert await stack.is_intact()


async def test_without_the_journal_a_torn_row_damages_its_other_blocks(world: World) -> None:
    stack = await started(world)
    await tear_a_row(stack)
    await stack.stop(stack.journal)
    await stack.new_journal()
    await stack.assemble(stack.legs)
    assert await world.read(stack.array, 0, 4096) == stack.content[:4096]
    assert not await stack.is_intact()
    await stack.md.make_writable(stack.array)
    await stack.write(0, 2 * MIB)
    assert await stack.is_intact()


async def test_a_blank_journal_is_adopted_and_the_parity_recomputed(world: World) -> None:
    stack = await started(world)
    await stack.cut_power()
    await stack.stop(stack.journal)
    await stack.legs[0].put(b"x" * 4096)
    await stack.new_journal()
    await stack.assemble(stack.legs)
    await stack.md.make_writable(stack.array)
    await assert_stays_paused(stack, "resync")
    await stack.finish_sync()
    assert (await stack.check()).mismatch_bytes == 0
    await stack.write(0, 2 * MIB)
    await stack.cut_power()
    await stack.assemble(stack.legs[1:])
    assert await stack.is_intact()


async def test_a_failover_during_a_superblock_write_needs_no_force(world: World) -> None:
    """The journal gets the new superblock, and the fenced legs do not."""
    stack = await started(world)
    for _ in range(2):
        await stack.stop(stack.array)
        await stack.assemble(stack.legs)
        for leg in stack.legs:
            await leg.hold()
        await stack.md.make_writable(stack.array)
        write = asyncio.ensure_future(stack.write(0))
        await asyncio.wait([write], timeout=1)
        for leg in stack.journal_legs:
            await leg.hold()
        for leg in (*stack.legs, *stack.journal_legs):
            await world.kernel.dm.stop_queueing(leg.name)
        with pytest.raises(OSError):
            await write
        await stack.cut_power()
        await stack.assemble(stack.legs)
    await stack.stop(stack.array)
    await stack.assemble(stack.legs[1:])
    assert await stack.is_intact()


async def test_read_error_without_redundancy_ends_the_read(world: World) -> None:
    """Linux 7 repeats the read, unless it has the fix that the known issues name."""
    stack = await started(world)
    stale, own, _ = stack.legs
    await stack.drop(stale)
    await world.settle_udev()
    await own.refuse()
    # The stripe cache may still hold all that was written.
    read = asyncio.ensure_future(world.read(stack.array, 2 * MIB, 2 * MIB))
    ended, _ = await asyncio.wait([read], timeout=10)
    await stack.md.fail_all(stack.array)
    with pytest.raises(OSError):
        await read
    if not ended and os.uname().release.startswith("7."):
        pytest.xfail("this kernel lacks the fix")
    assert ended


@pytest.mark.parametrize("rebuilds", [False, True], ids=["degraded", "rebuilding"])
async def test_force_restores_a_broken_array(world: World, rebuilds: bool) -> None:
    stack = await started(world)
    stale, own, _ = stack.legs
    await stack.drop(stale)
    await stack.write(0, MIB)
    if rebuilds:
        await stack.md.add(stack.array, stale.device, fresh=True)
    await world.settle_udev()  # on Linux 7, its failed read would block the write
    await own.refuse()
    with pytest.raises(OSError):
        await world.write(stack.array, 0, bytes(stack.content[: 2 * MIB]))
    await stack.until(lambda array: array.broken)
    await stack.stop(stack.array)
    await own.map()
    with pytest.raises(ConflictError):
        await stack.assemble(stack.legs)
    await stack.assemble(stack.legs, force=True)
    assert await stack.states() == [None, IN_SYNC, IN_SYNC]
    assert await stack.is_intact()
    await stack.md.make_writable(stack.array)
    await stack.write(0)
    await stack.cut_power()
    await stack.assemble(stack.legs)
    assert await stack.is_intact()


@both_levels
async def test_a_broken_array_replays_released_records(
    world: World, geometry: ParityGeometry
) -> None:
    stack = await started(world, geometry)
    *_, own = stack.legs
    for leg in stack.legs[: stack.parity_legs]:
        await stack.drop(leg)
    for _ in range(2):  # the ring wraps around
        await stack.write(0, 2 * MIB)
    before = await own.data()
    await stack.write(0, MIB)
    assert await own.data() != before
    await world.settle_udev()
    await own.refuse()
    with pytest.raises(OSError):
        await world.write(stack.array, 0, bytes(stack.content[: 3 * MIB // 2]))
    await stack.until(lambda array: array.broken)
    await stack.stop(stack.array)  # releases the records
    await own.put(before)
    await own.map()
    await stack.assemble(stack.legs, force=True)
    assert await stack.is_intact()
    await stack.md.make_writable(stack.array)
    await stack.write(0)
    await stack.cut_power()
    await stack.assemble(stack.legs)
    assert await stack.is_intact()


async def test_a_failed_journal_breaks_the_array_until_it_is_assembled_again(world: World) -> None:
    stack = await started(world)
    for step in ("hold", "refuse"):
        for leg in stack.journal_legs:
            await getattr(leg, step)()
    # The write that meets the error is acknowledged. A replay would undo it.
    await stack.write(stack.geometry.leg_bytes - 4096)
    await stack.until(lambda array: array.broken)
    with pytest.raises(OSError):
        await stack.write(0)
    await stack.stop(stack.array)
    await stack.cut_power()
    with pytest.raises(ConflictError):
        await stack.assemble(stack.legs[1:])
    await stack.assemble(stack.legs)
    assert await stack.is_intact()
    await stack.md.make_writable(stack.array)
    await stack.finish_sync()
    await stack.write(0)
    assert await stack.is_intact()


@pytest.mark.parametrize("mode", ["writable", "read-only"])
async def test_failing_all_legs_ends_a_read_of_a_degraded_array(world: World, mode: str) -> None:
    stack = await started(world)
    await stack.drop(stack.legs[0])
    if mode == "read-only":
        await stack.stop(stack.array)
        await stack.assemble(stack.legs[1:])
        assert (await stack.shown()).read_only
    await asyncio.sleep(CLEAN_S)  # a superblock write would end the read too
    legs = (*stack.legs, *stack.journal_legs)
    for leg in legs:
        await leg.hold()
    read = asyncio.ensure_future(stack.is_intact())  # more than the stripe cache holds
    for leg in legs:
        await leg.refuse()
    await stack.md.fail_all(stack.array)
    assert (await asyncio.wait([read], timeout=ALL_S))[0]
    assert isinstance(read.exception(), OSError)
    assert (await stack.shown()).broken
    await stack.restart_journal()
    await stack.assemble(stack.legs[1:])
    assert await stack.is_intact()


async def test_a_stopped_mirror_is_assembled_beside_a_later_parity_array(world: World) -> None:
    """mdadm remembers the mirror's device number, which must not be that of the parity array."""
    stack, uuid = ParityStack(world), array_uuid(VOLUME, SEGMENT)
    await stack.new_journal()
    legs = devices(await stack.new_legs(2))
    await stack.md.stop(await stack.md.create(uuid, "v-5", legs, 2, RAID5.leg_bytes))
    stack.legs.clear()
    await stack.start()
    await stack.md.assemble(uuid, "v-5", legs)
    assert {one.uuid for one in await stack.md.arrays()} == {uuid, UUID, JOURNAL_UUID}


async def test_members_form_another_array_after_a_change_of_uuid(world: World) -> None:
    stack, other = ParityStack(world), UUID[::-1]
    legs = tuple(leg.device for leg in await stack.new_legs(3))
    await stack.create()
    await stack.md.make_writable(stack.array)
    await stack.write(0, MIB)
    await stack.md.stop(stack.array)
    await stack.md.set_uuid(other, (*legs, stack.journal))
    stack.array = await stack.md.assemble_parity(other, "other", legs, stack.journal)
    await stack.md.make_writable(stack.array)
    await stack.write(MIB)
    assert await stack.is_intact()
