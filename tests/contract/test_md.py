"""Tests what the port for md promises."""

import asyncio
import os
from collections.abc import Awaitable

import pytest

from tests.contract.md_fixtures import (
    ALL_S,
    BLOCK,
    FAR,
    MIB,
    NAME,
    OTHER,
    PAUSE_S,
    SIZE,
    UUID,
    VOLUME,
    Stack,
)
from tests.contract.world import World
from vastskyd.model import device_names
from vastskyd.model.errors import BusyError, ConflictError, DeviceError, VastskyError
from vastskyd.model.units import MD_DATA_OFFSET_BYTES
from vastskyd.ports.md import FEW_WRITES, CheckStatus, MemberState


@pytest.fixture
def stack(world: World) -> Stack:
    return Stack(world)


async def test_a_frozen_array_copies_nothing_until_it_is_thawed(stack: Stack) -> None:
    await stack.create(1, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, MIB, BLOCK)
    await stack.world.leave_frozen(stack.array)
    await stack.add_legs(1)
    await md.add(stack.array, stack.legs[1], fresh=True)
    array = await stack.shown()
    assert array is not None
    assert array.sync_action == "frozen"
    assert (await stack.states())[1] in (MemberState.SPARE, MemberState.RECOVERING)
    await md.thaw(stack.array)
    await stack.whole()
    await md.thaw(stack.array)
    one, other = await stack.data_of_legs()
    assert one == other


async def test_only_incomplete_arrays_are_discarded(stack: Stack) -> None:
    await stack.create(1, 2)
    left = await stack.world.leave_unmade()
    assert await stack.world.is_array(left)
    await stack.world.kernel.md.discard_incomplete()
    assert not await stack.world.is_array(left)
    assert await stack.world.is_array(stack.array)


async def test_a_new_array(stack: Stack) -> None:
    await stack.create(3, 3)
    array = await stack.shown()
    assert array is not None
    assert array.uuid == UUID
    assert array.raid_devices == 3
    assert array.read_only
    assert array.sync_action == "idle"
    assert await stack.states() == [MemberState.IN_SYNC] * 3
    with pytest.raises(OSError):
        await stack.world.write(stack.array, 0, BLOCK)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, SIZE - 4096, BLOCK)
    with pytest.raises(OSError):
        await stack.world.write(stack.array, SIZE, BLOCK)
    data = await stack.data_of_legs()
    assert data[0][-4096:] == BLOCK
    assert data[0] == data[1] == data[2]
    array = await stack.shown()
    assert array is not None
    assert not array.read_only
    assert array.sync_action == "idle", "assumed clean"


async def test_create_is_idempotent(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    assert await md.create(UUID, NAME, tuple(stack.legs), 2, SIZE) == stack.array
    assert await md.assemble(UUID, NAME, tuple(stack.legs)) == stack.array
    assert len(await md.arrays()) == 1


async def test_create_overwrites_an_older_array(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    await md.stop(stack.array)
    other = device_names.array_uuid(VOLUME, 6)
    await md.create(other, "v-6", tuple(stack.legs), 2, SIZE)
    superblock = await md.superblock(stack.legs[0])
    assert superblock is not None
    assert superblock.array_uuid == other


async def test_superblocks(stack: Stack) -> None:
    await stack.add_legs(2)
    md = stack.world.kernel.md
    assert await md.superblock(stack.legs[0]) is None
    stack.array = await md.create(UUID, NAME, tuple(stack.legs), 2, SIZE)
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await md.stop(stack.array)
    first, second = [await md.superblock(leg) for leg in stack.legs]
    assert first is not None
    assert first == second
    assert first.array_uuid == UUID
    assert first.in_array


async def test_fewer_legs_than_copies(stack: Stack) -> None:
    await stack.create(1, 2)
    array = await stack.shown()
    assert array is not None
    assert array.raid_devices == 2
    assert await stack.states() == [MemberState.IN_SYNC]
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, MIB, BLOCK)
    await stack.add_legs(1)
    await md.add(stack.array, stack.legs[1], fresh=True)
    await stack.whole()
    data = await stack.data_of_legs()
    assert data[1] == data[0]
    assert data[1][MIB : MIB + 4096] == BLOCK


async def test_stopped_and_assembled_again(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await md.stop(stack.array)
    assert await md.arrays() == ()
    await md.stop(stack.array)
    await stack.assemble(0, 1)
    array = await stack.shown()
    assert array is not None
    assert array.read_only
    assert await stack.states() == [MemberState.IN_SYNC] * 2
    assert await stack.world.read(stack.array, 0, 4096) == BLOCK
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)


async def test_assembled_from_some_legs_only(stack: Stack) -> None:
    await stack.create(3, 3)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await md.stop(stack.array)
    await stack.assemble(0, 2)
    array = await stack.shown()
    assert array is not None
    assert array.raid_devices == 3
    assert await stack.states() == [MemberState.IN_SYNC, None, MemberState.IN_SYNC]


async def test_a_stale_leg_is_left_out(stack: Stack) -> None:
    await stack.create(3, 3)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await md.fail(stack.array, stack.legs[1])
    await md.remove(stack.array, stack.legs[1])
    await stack.world.write(stack.array, 0, BLOCK)
    await md.stop(stack.array)
    stale = await md.superblock(stack.legs[1])
    good = await md.superblock(stack.legs[0])
    assert stale is not None
    assert good is not None
    assert stale.events < good.events
    members = [await stack.world.disks.read_member(path, 0) for path in stack.paths]
    assert [(each.number, each.working) for each in members if each] == [
        (0, (0, 2)),
        (1, (0, 1, 2)),
        (2, (0, 2)),
    ]
    assert await stack.world.disks.read_member(stack.paths[0], MIB) is None
    await stack.assemble(0, 1, 2)
    assert await stack.states() == [MemberState.IN_SYNC, None, MemberState.IN_SYNC]
    assert await stack.world.read(stack.array, 0, 4096) == BLOCK


async def test_only_a_leg_whose_resync_has_not_begun_starts_alone(stack: Stack) -> None:
    await stack.create(2, 2)
    md, disks = stack.world.kernel.md, stack.world.disks
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await md.fail(stack.array, stack.legs[1])
    await md.remove(stack.array, stack.legs[1])
    for offset_bytes in range(0, SIZE, MIB):
        await stack.world.write(stack.array, offset_bytes, OTHER)
    await md.stop(stack.array)
    assert not await disks.is_partial_leg(stack.paths[1], 0)
    await stack.assemble(1)
    assert await stack.world.read(stack.array, 0, 4096) == BLOCK
    await md.stop(stack.array)

    await stack.assemble(0)
    await md.make_writable(stack.array)
    assert await md.superblock(stack.legs[0])  # as a head reads its source
    await md.set_sync_rate(stack.array, 1_000, 100)
    await md.add(stack.array, stack.legs[1], fresh=False)
    async with asyncio.timeout(15):
        while (array := await stack.shown()) is None or not array.sync_total_bytes:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    await md.stop(stack.array)
    assert [await disks.is_partial_leg(path, 0) for path in stack.paths] == [False, True]
    with pytest.raises(DeviceError):
        await stack.assemble(1)


async def test_failed_assembly_leaves_nothing_behind(stack: Stack) -> None:
    await stack.add_legs(2)
    with pytest.raises(DeviceError):
        await stack.assemble(0, 1)
    assert await stack.world.kernel.md.arrays() == ()
    for index in range(2):
        await stack.world.kernel.dm.remove(stack.name(index).dm_name())


async def test_unclean_array_is_resynced_once_writable(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await stack.end_without_stop()
    # What was in flight reached one leg only.
    await stack.world.write(stack.legs[0], MD_DATA_OFFSET_BYTES + 4096, BLOCK)
    await stack.assemble(0, 1)
    array = await stack.shown()
    assert array is not None
    assert array.read_only
    await md.make_writable(stack.array)
    await stack.whole()
    data = await stack.data_of_legs()
    assert data[0] == data[1]
    assert data[0][:4096] == BLOCK


async def test_a_held_leg_stops_writes_until_released_and_failed(stack: Stack) -> None:
    await stack.create(3, 3)
    kernel = stack.world.kernel
    await kernel.md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await stack.world.fail_path(stack.paths[1])
    write = asyncio.ensure_future(stack.world.write(stack.array, MIB, BLOCK))
    done, _ = await asyncio.wait([write], timeout=1.5)
    assert not done
    # Looking never waits, whatever is held.
    async with asyncio.timeout(3):
        assert await stack.states() == [MemberState.IN_SYNC] * 3
    await kernel.dm.stop_queueing(stack.name(1))
    await asyncio.wait_for(write, 10)
    assert (await stack.states())[1] in (None, MemberState.FAULTY)
    await kernel.md.fail(stack.array, stack.legs[1])
    await kernel.md.remove(stack.array, stack.legs[1])
    await kernel.md.remove(stack.array, stack.legs[1])
    assert await stack.states() == [MemberState.IN_SYNC, None, MemberState.IN_SYNC]
    await kernel.dm.remove(stack.name(1).dm_name())


async def test_while_a_superblock_is_held_no_leg_is_failed(stack: Stack) -> None:
    """With its lock md waits for the superblocks of all legs (drivers/md/md.c, md_update_sb): here
    of the first write after a pause."""
    await stack.create(3, 3)
    kernel = stack.world.kernel
    await kernel.md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await asyncio.sleep(PAUSE_S)
    await stack.world.fail_path(stack.paths[1])
    write = asyncio.ensure_future(stack.world.write(stack.array, MIB, BLOCK))
    await asyncio.wait([write], timeout=0.5)
    failing = asyncio.ensure_future(kernel.md.fail(stack.array, stack.legs[0]))
    done, _ = await asyncio.wait([write, failing], timeout=1.5)
    assert not done
    assert await stack.states() == [MemberState.IN_SYNC] * 3
    await kernel.dm.stop_queueing(stack.name(1))
    await asyncio.wait_for(asyncio.gather(write, failing), 10)
    faulty = (None, MemberState.FAULTY)
    states = await stack.states()
    assert states[0] in faulty, states
    assert states[1] in faulty, states
    assert states[2] is MemberState.IN_SYNC


@pytest.mark.parametrize(("legs", "stale"), [(2, True), (2, False), (1, True)])
async def test_only_a_stale_leg_that_is_not_the_last_fails_early(
    stack: Stack, legs: int, stale: bool
) -> None:
    await stack.create(legs, 2)
    kernel = stack.world.kernel
    await kernel.md.make_writable(stack.array)
    offsets = [number * MIB for number in range(FEW_WRITES + 1)]
    for offset in offsets:
        await stack.world.write(stack.array, offset, BLOCK)
    await stack.world.fail_path(stack.paths[0])
    write = asyncio.gather(*(stack.world.write(stack.array, at, OTHER) for at in offsets))
    await asyncio.wait([write], timeout=1.5)
    await kernel.md.prepare_release(stack.array, stack.legs[0], stale=stale)
    await asyncio.wait([write], timeout=1.5)
    assert not write.done()
    assert ((await stack.states())[0] is MemberState.FAULTY) == (stale and legs > 1)
    await stack.world.mend_path(stack.paths[0])
    await kernel.dm.retry_leg(stack.name(0))
    await write
    await stack.world.write(stack.array, 0, BLOCK)


async def test_returning_leg_is_added_back(stack: Stack) -> None:
    await stack.create(2, 2)
    kernel = stack.world.kernel
    await kernel.md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    # A new bitmap is all dirty for seconds; the end of the array cleans it at once.
    await kernel.md.stop(stack.array)
    await stack.assemble(0, 1)
    await kernel.md.make_writable(stack.array)
    await stack.world.fail_path(stack.paths[1])
    write = asyncio.ensure_future(stack.world.write(stack.array, MIB, BLOCK))
    await asyncio.sleep(0.2)
    await kernel.dm.stop_queueing(stack.name(1))
    await asyncio.wait_for(write, 10)
    await stack.world.mend_path(stack.paths[1])
    await stack.map_leg(1)
    # Behind md's back, where nobody wrote meanwhile: a copy of the whole leg would mend it.
    await stack.world.write(stack.legs[1], MD_DATA_OFFSET_BYTES + FAR, OTHER)
    await kernel.md.add(stack.array, stack.legs[1], fresh=False)
    await kernel.md.add(stack.array, stack.legs[1], fresh=False)
    await stack.whole()
    first, second = await stack.data_of_legs()
    assert second[MIB : MIB + 4096] == BLOCK
    assert second[FAR : FAR + 4096] == OTHER != first[FAR : FAR + 4096]
    assert first[:FAR] == second[:FAR]


@pytest.mark.parametrize("copies", [2, 3])
@pytest.mark.parametrize("adopts", [False, True])
async def test_lost_write_is_restored_only_from_the_legs_own_bitmap(
    stack: Stack, copies: int, adopts: bool
) -> None:
    await stack.create(copies, copies)
    md, world = stack.world.kernel.md, stack.world
    await md.make_writable(stack.array)
    await world.write(stack.array, 0, BLOCK)
    await md.stop(stack.array)  # clears the new bitmap
    await stack.assemble(*range(copies))
    await md.make_writable(stack.array)
    await world.write(stack.array, MIB, BLOCK)
    await md.fail(stack.array, stack.legs[1])
    await md.remove(stack.array, stack.legs[1])
    for offset_bytes in (MIB, FAR):
        await world.write(stack.legs[1], MD_DATA_OFFSET_BYTES + offset_bytes, OTHER)
    if adopts:
        assert await md.adopt_bitmap(stack.array, stack.legs[1])
    await md.add(stack.array, stack.legs[1], fresh=False)
    await stack.whole()
    second = (await stack.data_of_legs())[1]
    assert second[MIB : MIB + 4096] == (BLOCK if adopts else OTHER)
    assert second[FAR : FAR + 4096] == OTHER


async def test_a_bitmap_is_renewed_while_the_array_is_used(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    array = await stack.shown()
    assert array is not None
    assert not array.slow_bitmap
    await stack.world.leave_without_bitmap(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    array = await stack.shown()
    assert array is not None
    assert array.slow_bitmap
    await md.renew_bitmap(stack.array)
    await md.renew_bitmap(stack.array)
    array = await stack.shown()
    assert array is not None
    assert not array.slow_bitmap
    # It is there for the next head, too, and has what was written before.
    await stack.world.write(stack.array, MIB, BLOCK)
    await stack.end_without_stop()
    await stack.world.write(stack.legs[0], MD_DATA_OFFSET_BYTES + 4096, BLOCK)
    await stack.assemble(0, 1)
    await md.make_writable(stack.array)
    array = await stack.whole()
    assert not array.slow_bitmap
    first, second = await stack.data_of_legs()
    assert first == second


async def test_a_leg_that_is_write_mostly_is_read_when_no_other_is_left(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    array = await stack.shown()
    assert array is not None
    assert array.write_mostly == frozenset()
    assert array.quick == array.members.keys()
    await md.set_write_mostly(stack.array, stack.legs[0], on=True)
    array = await stack.shown()
    assert array is not None
    assert array.write_mostly == {os.path.basename(stack.legs[0])}
    # Behind md's back, to tell which leg is read.
    await stack.world.write(stack.legs[0], MD_DATA_OFFSET_BYTES, OTHER)
    for _ in range(4):
        assert await stack.world.read(stack.array, 0, len(BLOCK)) == BLOCK
    # The next head finds it so, and may change it.
    await md.stop(stack.array)
    await stack.assemble(0, 1)
    await md.make_writable(stack.array)
    array = await stack.shown()
    assert array is not None
    assert array.write_mostly == {os.path.basename(stack.legs[0])}
    await md.fail(stack.array, stack.legs[1])
    assert await stack.world.read(stack.array, 0, len(BLOCK)) == OTHER
    await md.set_write_mostly(stack.array, stack.legs[0], on=False)
    array = await stack.shown()
    assert array is not None
    assert array.write_mostly == frozenset()


async def test_a_fresh_leg_is_copied_whole(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await md.fail(stack.array, stack.legs[1])
    await md.remove(stack.array, stack.legs[1])
    # Behind md's back: a copy by the bitmap would not mend it.
    await stack.world.write(stack.legs[1], MD_DATA_OFFSET_BYTES + 8 * MIB, BLOCK)
    await md.add(stack.array, stack.legs[1], fresh=True)
    await stack.whole()
    data = await stack.data_of_legs()
    assert data[0] == data[1]


async def test_unknown_leg_gets_a_full_resync(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await md.fail(stack.array, stack.legs[1])
    await md.remove(stack.array, stack.legs[1])
    await stack.add_legs(1)
    await md.add(stack.array, stack.legs[2], fresh=False)
    await stack.whole()
    assert await stack.states() == [MemberState.IN_SYNC, None, MemberState.IN_SYNC]


async def test_rebuild_rate_and_progress(stack: Stack) -> None:
    await stack.create(1, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await md.set_sync_rate(stack.array, 1_000, 100)
    await stack.add_legs(1)
    await md.add(stack.array, stack.legs[1], fresh=True)
    async with asyncio.timeout(15):
        while (array := await stack.shown()) is None or not array.sync_total_bytes:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    assert array.sync_action == "recover"
    assert await stack.states() == [MemberState.IN_SYNC, MemberState.RECOVERING]
    assert array.sync_total_bytes == SIZE
    assert 0 <= array.sync_done_bytes < SIZE
    await md.set_sync_rate(stack.array, 0, 1_000_000)
    await stack.whole()


async def test_the_last_leg_is_kept(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await md.fail(stack.array, stack.legs[0])
    await md.fail(stack.array, stack.legs[0])
    with pytest.raises(ConflictError):
        await md.fail(stack.array, stack.legs[1])
    await stack.world.write(stack.array, MIB, BLOCK)


async def test_leg_that_becomes_the_last_during_a_fail_is_kept(
    stack: Stack,
) -> None:
    """md has its lock for as long as a superblock is held, and then the other leg fails."""
    await stack.create(2, 2)
    kernel = stack.world.kernel
    await kernel.md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    await asyncio.sleep(PAUSE_S)
    await stack.world.fail_path(stack.paths[1])
    write = asyncio.ensure_future(stack.world.write(stack.array, MIB, BLOCK))
    await asyncio.wait([write], timeout=0.5)
    failing = asyncio.ensure_future(kernel.md.fail(stack.array, stack.legs[0]))
    done, _ = await asyncio.wait([write, failing], timeout=1.5)
    assert not done
    await kernel.dm.stop_queueing(stack.name(1))
    await asyncio.wait_for(write, 10)
    with pytest.raises(ConflictError):
        await asyncio.wait_for(failing, 10)
    await stack.world.write(stack.array, 2 * MIB, BLOCK)


async def test_an_array_in_use_is_not_stopped(stack: Stack) -> None:
    await stack.create(2, 2)
    md = stack.world.kernel.md
    async with stack.world.opened(stack.array):
        with pytest.raises(BusyError):
            await md.stop(stack.array)
    await md.stop(stack.array)
    assert await md.arrays() == ()


async def test_no_member_is_missing_from_an_array_that_runs(stack: Stack) -> None:
    md = stack.world.kernel.md

    async def watched(change: Awaitable[object]) -> None:
        task = asyncio.ensure_future(change)
        while not task.done():
            for array in await md.arrays():
                assert len(array.members) == 3 or not array.running
            await asyncio.sleep(0.001)
        await task

    await watched(stack.create(3, 3))
    for _ in range(3):
        await watched(md.stop(stack.array))
        assert await md.arrays() == ()
        await watched(stack.assemble(0, 1, 2))
    array = await stack.shown()
    assert array is not None
    assert array.running


async def test_leg_failure_signals_a_change(stack: Stack) -> None:
    await stack.create(2, 2)
    kernel = stack.world.kernel
    await kernel.md.make_writable(stack.array)
    loop = asyncio.get_running_loop()
    quiet = False
    while not quiet:
        start_s = loop.time()
        await kernel.wait_change(1.0)
        quiet = loop.time() - start_s > 0.9
    await kernel.md.fail(stack.array, stack.legs[1])
    start_s = loop.time()
    await kernel.wait_change(10.0)
    assert loop.time() - start_s < 5


# --- scrubs ------------------------------------------------------------------------------


async def checked(stack: Stack) -> CheckStatus:
    """What a check found that came to its end."""
    await stack.world.kernel.md.start_check(stack.array)
    status = await ended_check(stack)
    assert status.complete
    return status


async def ended_check(stack: Stack) -> CheckStatus:
    async with asyncio.timeout(ALL_S):
        while True:
            status = await stack.world.kernel.md.check_status(stack.array)
            if not status.running:
                return status
            await asyncio.sleep(0.05)


async def in_use(stack: Stack, copies: int) -> None:
    await stack.create(copies, copies)
    await stack.world.kernel.md.make_writable(stack.array)
    await stack.world.write(stack.array, MIB, BLOCK)


async def waits(writing: "asyncio.Future[None]") -> bool:
    done, _ = await asyncio.wait([writing], timeout=1.0)
    return not done


async def test_a_check_of_equal_legs_finds_nothing(stack: Stack) -> None:
    await in_use(stack, 3)
    before = await stack.data_of_legs()
    assert (await checked(stack)).mismatch_bytes == 0
    assert (await checked(stack)).mismatch_bytes == 0
    assert await stack.data_of_legs() == before
    array = await stack.shown()
    assert array is not None
    assert array.sync_action == "idle"


async def test_a_check_finds_what_was_changed_behind_mds_back(stack: Stack) -> None:
    await in_use(stack, 2)
    await stack.world.write(stack.legs[1], MD_DATA_OFFSET_BYTES + SIZE - 4096, BLOCK)
    before = await stack.data_of_legs()
    assert (await checked(stack)).mismatch_bytes >= 4096
    assert await stack.data_of_legs() == before, "it only looks"
    await stack.world.write(stack.array, SIZE - 4096, BLOCK)
    assert (await checked(stack)).mismatch_bytes == 0


async def test_a_check_that_is_stopped_is_not_complete(stack: Stack) -> None:
    await in_use(stack, 2)
    md = stack.world.kernel.md
    assert (await checked(stack)).complete
    await md.set_sync_rate(stack.array, 1, 1_000)
    await md.start_check(stack.array)
    await asyncio.sleep(0.5)
    await md.start_check(stack.array)
    status = await md.check_status(stack.array)
    assert status.running
    assert not status.complete
    assert status.done_bytes < SIZE
    array = await stack.shown()
    assert array is not None
    assert array.sync_action == "check"
    assert await stack.states() == [MemberState.IN_SYNC] * 2
    await md.stop_check(stack.array)
    await md.stop_check(stack.array)
    assert not (await ended_check(stack)).complete
    await md.set_sync_rate(stack.array, 1_000, 1_000_000)
    assert (await checked(stack)).complete


async def test_no_check_during_a_rebuild(stack: Stack) -> None:
    await stack.create(1, 2)
    md = stack.world.kernel.md
    await md.make_writable(stack.array)
    await md.set_sync_rate(stack.array, 1, 100)
    await stack.add_legs(1)
    await md.add(stack.array, stack.legs[1], fresh=True)
    with pytest.raises(BusyError):
        await md.start_check(stack.array)
    await md.set_sync_rate(stack.array, 1_000, 1_000_000)
    await stack.whole()
    assert (await checked(stack)).mismatch_bytes == 0


async def test_holding_writes_blocks_no_other_io(stack: Stack) -> None:
    await in_use(stack, 2)
    md = stack.world.kernel.md
    await md.hold_writes(stack.array, 8 * MIB, MIB)
    await md.hold_writes(stack.array, 8 * MIB, MIB)
    array = await stack.shown()
    assert array is not None
    assert array.writes_held
    within = asyncio.ensure_future(stack.world.write(stack.array, 8 * MIB + 4096, BLOCK))
    assert await waits(within)
    async with asyncio.timeout(10):
        await stack.world.write(stack.array, 10 * MIB, BLOCK)
        await stack.world.write(stack.array, 0, BLOCK)
        assert await stack.world.read(stack.array, 8 * MIB, 4096) == bytes(4096)
    await md.release_writes(stack.array)
    async with asyncio.timeout(10):
        await within
    await md.release_writes(stack.array)
    array = await stack.shown()
    assert array is not None
    assert not array.writes_held
    await stack.world.write(stack.array, 8 * MIB, BLOCK)
    assert (await checked(stack)).mismatch_bytes == 0


async def test_no_write_is_in_flight_while_writes_are_held(stack: Stack) -> None:
    await in_use(stack, 3)
    md = stack.world.kernel.md
    ended = asyncio.Event()
    written = 0

    async def write(at: int) -> None:
        nonlocal written
        number = 0
        while not ended.is_set():
            number = (number + 1) % 250
            await stack.world.write(stack.array, 4 * MIB + at, bytes([number]) * 4096)
            written += 1

    writers = [asyncio.ensure_future(write(at * 4096)) for at in range(3)]
    for _ in range(20):
        written = 0
        async with asyncio.timeout(ALL_S):
            # Polls, because an event would start each hold exactly at the end of a write.
            while written < 3 * len(writers):  # noqa: ASYNC110
                await asyncio.sleep(0.001)
        await md.hold_writes(stack.array, 4 * MIB, 3 * 4096)
        found = [await md.read_leg(leg, 4 * MIB, 3 * 4096) for leg in stack.legs]
        await md.release_writes(stack.array)
        assert found[0] == found[1] == found[2]
    ended.set()
    await asyncio.gather(*writers)


async def test_direct_io_to_a_leg(stack: Stack) -> None:
    await in_use(stack, 2)
    md = stack.world.kernel.md
    await md.hold_writes(stack.array, 2 * MIB, 2 * MIB)
    other = BLOCK[::-1]
    await md.write_leg(stack.legs[1], 3 * MIB - 4096, other + BLOCK)
    await md.release_writes(stack.array)
    assert await md.read_leg(stack.legs[1], MIB, 4096) == BLOCK
    assert await md.read_leg(stack.legs[1], 3 * MIB - 4096, 8192) == other + BLOCK
    assert await md.read_leg(stack.legs[0], 3 * MIB - 4096, 8192) == bytes(8192)
    assert await md.read_leg(stack.legs[0], SIZE - MIB, MIB) == bytes(MIB)
    raw = await stack.world.read(stack.legs[1], MD_DATA_OFFSET_BYTES + 3 * MIB, 4096)
    assert raw == BLOCK


async def test_held_writes_wait_for_a_repair_in_flight(stack: Stack) -> None:
    await in_use(stack, 3)
    kernel = stack.world.kernel
    await kernel.md.hold_writes(stack.array, 8 * MIB, MIB)
    await stack.world.fail_path(stack.paths[1])
    repair = asyncio.ensure_future(kernel.md.write_leg(stack.legs[1], 8 * MIB, BLOCK))
    assert await waits(repair)
    repair.cancel()  # nobody waits for it any more, but it is not undone
    with pytest.raises(BusyError):
        await kernel.md.release_writes(stack.array)
    array = await stack.shown()
    assert array is not None
    assert array.writes_held
    await stack.world.mend_path(stack.paths[1])
    await kernel.dm.retry_leg(stack.name(1))
    async with asyncio.timeout(10):
        while True:
            try:
                await kernel.md.release_writes(stack.array)
                break
            except BusyError:
                await asyncio.sleep(0.05)
    assert await kernel.md.read_leg(stack.legs[1], 8 * MIB, 4096) == BLOCK


async def test_array_can_be_stopped_during_a_check(stack: Stack) -> None:
    await in_use(stack, 2)
    md = stack.world.kernel.md
    await md.set_sync_rate(stack.array, 1, 100)
    await md.start_check(stack.array)
    assert (await md.check_status(stack.array)).running
    await md.stop(stack.array)
    assert await md.arrays() == ()
    await md.stop_check(stack.array)
    await md.release_writes(stack.array)
    with pytest.raises(VastskyError):
        await md.check_status(stack.array)
    with pytest.raises(VastskyError):
        await md.start_check(stack.array)


@pytest.mark.parametrize("cleared", [False, True])
async def test_a_resync_copies_from_the_first_leg_that_is_not_write_mostly(
    stack: Stack, cleared: bool
) -> None:
    """Reads ahead of the resync come from the first leg either way."""
    await stack.create(2, 2)
    world, md = stack.world, stack.world.kernel.md
    await md.make_writable(stack.array)
    await md.set_write_mostly(stack.array, stack.legs[0], on=True)
    await world.write(stack.array, 0, BLOCK)
    await stack.end_without_stop()
    await world.write(stack.legs[0], MD_DATA_OFFSET_BYTES, OTHER)
    await stack.assemble(0, 1)
    if cleared:
        await md.set_write_mostly(stack.array, stack.legs[0], on=False)
    assert await world.read(stack.array, 0, len(BLOCK)) == OTHER
    await md.make_writable(stack.array)
    await stack.whole()
    assert await world.read(stack.array, 0, len(BLOCK)) == (OTHER if cleared else BLOCK)


async def test_legs_form_another_array_after_an_interrupted_change_of_uuid(stack: Stack) -> None:
    md, other = stack.world.kernel.md, UUID[::-1]
    await stack.create(2, 2)
    await md.make_writable(stack.array)
    await stack.world.write(stack.array, MIB, BLOCK)
    await md.stop(stack.array)
    await md.set_uuid(other, (stack.legs[0],))
    await md.set_uuid(other, tuple(stack.legs))
    stack.array = await md.assemble(other, NAME, tuple(stack.legs))
    await md.make_writable(stack.array)
    assert await stack.states() == [MemberState.IN_SYNC] * 2
    assert await stack.world.read(stack.array, MIB, len(BLOCK)) == BLOCK
