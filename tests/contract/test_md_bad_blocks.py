"""Tests md's bad block log, and each of its hazards, on real kernels."""

import asyncio
import os
from pathlib import Path

import pytest

from tests.contract.lab_world import aside
from tests.contract.md_fixtures import (
    BLOCK,
    FAR,
    LEG_SIZE,
    OTHER,
    PAUSE_S,
    SIZE,
    UUID,
    Stack,
)
from tests.contract.world import World
from tests.waiting import until
from vastskyd.kernel.md import bad_blocks, mdadm, superblock
from vastskyd.model.device_names import MASK_PARTS, MaskName, VolumeDeviceName
from vastskyd.model.errors import DeviceError
from vastskyd.model.ondisk.sector_digests import digests_of, overwritten
from vastskyd.model.units import KIB, MD_DATA_OFFSET_BYTES
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.md import LOST_MARKER, MemberState

WHOLE = [MemberState.IN_SYNC] * 2


@pytest.fixture
def stack(world: World) -> Stack:
    return Stack(world)


def at(*offsets: int) -> tuple[tuple[int, int], ...]:
    starts = (MD_DATA_OFFSET_BYTES + offset for offset in offsets)
    return tuple((start, start + len(BLOCK)) for start in starts)


def attribute(stack: Stack, name: str) -> Path:
    return Path("/sys/block", Path(stack.array).name, "md", name)


def log(stack: Stack, leg: int, offset: int) -> None:
    entry = f"{(MD_DATA_OFFSET_BYTES + offset) // 512} 8"
    attribute(stack, f"dev-{Path(stack.legs[leg]).name}/bad_blocks").write_text(entry)


async def logs(stack: Stack) -> list[object]:
    array = await stack.shown()
    assert array is not None
    assert array.logs_bad_blocks
    assert not array.lacks_log
    return [array.bad_blocks.get(Path(leg).name, ()) for leg in stack.legs]


async def read(stack: Stack, offset: int) -> bytes | None:
    try:
        return await stack.world.read(stack.array, offset, len(BLOCK))
    except OSError:
        return None


async def start(stack: Stack, legs: int, slots: int) -> None:
    await stack.create(legs, slots)
    await stack.world.kernel.md.make_writable(stack.array)
    await stack.world.write(stack.array, FAR, BLOCK * 4)


async def add(stack: Stack) -> None:
    await stack.add_legs(1)
    await stack.world.kernel.md.add(stack.array, stack.legs[-1], fresh=True)


async def again(stack: Stack, *legs: int) -> None:
    await stack.world.kernel.md.stop(stack.array)
    await stack.assemble(*legs)
    await stack.world.kernel.md.make_writable(stack.array)


async def make_old(stack: Stack, source: str) -> None:
    """Creates an array of one leg without a log, as release 0.6.0 does."""
    await aside(
        f"mdadm --create /dev/md511 {mdadm.config()} --metadata=1.2 --level=1 --raid-devices=2"
        f" --uuid={mdadm.uuid(UUID)} --name=v-5 --homehost=any --size={SIZE // KIB}K"
        f" --data-offset={MD_DATA_OFFSET_BYTES // KIB}K --bitmap=internal --bitmap-chunk=1M"
        f" --assume-clean --run --quiet {source} missing"
    )
    stack.array = "/dev/md511"


async def with_bad_source(stack: Stack) -> str:
    """Creates an old array whose leg fails at FAR. It is linear, so that md gets the error."""
    world, name = stack.world, stack.name(0)
    good, bad = await world.make_legs(2, LEG_SIZE)
    ((first, end),) = at(FAR)
    parts = (
        LinearTarget(good, 0, first),
        LinearTarget(bad, 0, len(BLOCK)),
        LinearTarget(good, end, LEG_SIZE - end),
    )
    leg = await world.kernel.dm.ensure_linear(name.dm_name(), name.dm_uuid(), parts, public=False)
    stack.paths, stack.legs = [good], [leg]
    await make_old(stack, leg)
    await world.write(stack.array, FAR, BLOCK * 4)
    await world.fail_path(bad)
    return bad


async def test_a_rebuild_loses_only_the_unreadable_block(stack: Stack) -> None:
    await with_bad_source(stack)
    assert not (await stack.shown()).logs_bad_blocks
    await again(stack, 0)
    await add(stack)
    await stack.whole()
    assert await logs(stack) == [at(FAR)] * 2
    await again(stack, 1)
    assert [await read(stack, FAR + n) for n in (0, 4096)] == [None, BLOCK]
    await stack.world.write(stack.array, FAR, OTHER)
    await again(stack, 1)
    assert await read(stack, FAR) == OTHER


@pytest.mark.parametrize("is_held", [False, True])
async def test_a_fenced_source_looks_bad_unless_the_target_is_held(
    stack: Stack, is_held: bool
) -> None:
    world, dm = stack.world, stack.world.kernel.dm
    await start(stack, 1, 2)
    attribute(stack, "sync_max").write_text("2048")
    await add(stack)
    await until(lambda: attribute(stack, "sync_completed").read_text().startswith("2048"))
    if is_held:
        await dm.hold_leg(stack.name(1))
    await dm.replace_with_error(stack.name(0).dm_name())
    attribute(stack, "sync_max").write_text("max")
    if is_held:
        in_flight = Path("/sys/block", Path(stack.legs[1]).name, "inflight")
        await until(lambda: in_flight.read_text().split() != ["0", "0"])
    else:
        await until(lambda: bad_blocks.lacks_data(stack.paths[1]))
    await dm.replace_with_error(stack.name(1).dm_name())
    await world.kernel.md.stop(stack.array)
    assert [bad_blocks.lacks_data(path) for path in stack.paths] == [False, not is_held]


async def list_blocks(stack: Stack, leg: int, *offsets: int) -> None:
    md, device = stack.world.kernel.md, stack.legs[leg]
    contents = [await md.read_leg(device, each, len(BLOCK)) for each in offsets]
    listed = tuple(
        zip((start for start, _ in at(*offsets)), map(digests_of, contents), strict=True)
    )
    await md.list_bad_blocks(stack.array, device, listed)
    assert await md.listed_bad_blocks(device) == listed


async def test_a_list_shows_an_overwrite_that_a_full_log_hides(stack: Stack) -> None:
    md, member = stack.world.kernel.md, 0
    await start(stack, 1, 2)
    for offset in (FAR, FAR + 4096, FAR + 8192):
        log(stack, member, offset)
    await md.store_bad_blocks(stack.array)  # md does not store entries from sysfs by itself
    await list_blocks(stack, member, FAR, FAR + 4096, FAR + 8192)
    for number in range(511):
        log(stack, member, number * 8192)
    await stack.world.write(stack.array, FAR + 4096, OTHER)
    assert await read(stack, FAR + 4096) is None
    listed = await md.listed_bad_blocks(stack.legs[member])
    content = await md.read_leg(stack.legs[member], FAR, 3 * len(BLOCK))
    assert overwritten(listed, MD_DATA_OFFSET_BYTES + FAR, content, LOST_MARKER) == at(FAR + 4096)


@pytest.mark.parametrize("guard", ["none", "marker", "list", "store"])
async def test_an_overwrite_survives_a_crash_only_with_a_guard(stack: Stack, guard: str) -> None:
    md = stack.world.kernel.md
    await start(stack, 1, 2)
    log(stack, 0, FAR)
    log(stack, 0, FAR + 8192)
    await add(stack)
    await stack.whole()
    if guard == "marker":
        await md.hold_writes(stack.array, 0, SIZE)
        assert await md.mark_bad_blocks(stack.array, stack.legs[1], 0) is None
        await md.release_writes(stack.array)
    if guard == "list":
        await list_blocks(stack, 1, FAR, FAR + 8192)
    attribute(stack, "safe_mode_delay").write_text("600")  # like a busy volume
    await md.store_bad_blocks(stack.array)
    await stack.world.write(stack.array, FAR, OTHER)
    if guard == "store":
        await md.store_bad_blocks(stack.array)
    await stack.end_without_stop()
    await stack.assemble(0, 1)
    await md.make_writable(stack.array)
    await asyncio.wait_for(stack.whole(), 20)
    expected = [None if guard == "none" else OTHER, BLOCK, None]
    assert [await read(stack, FAR + n) for n in (0, 4096, 8192)] == expected
    protected = (await stack.shown()).protected
    assert len(protected) == 2
    await md.store_bad_blocks(stack.array, tuple(protected))
    await stack.world.write(stack.array, FAR + 8192, OTHER)
    assert await read(stack, FAR + 8192) == OTHER


async def test_two_damaged_legs_yield_a_complete_third(stack: Stack) -> None:
    await start(stack, 2, 3)
    log(stack, 0, FAR)
    log(stack, 1, FAR + 8192)
    await stack.world.kernel.md.store_bad_blocks(stack.array)
    await again(stack, 0, 1)
    assert await stack.states() == WHOLE
    await add(stack)
    await stack.whole()
    assert await logs(stack) == [at(FAR), at(FAR + 8192), ()]
    assert await stack.world.kernel.md.read_leg(stack.legs[2], FAR, 16384) == BLOCK * 4


async def test_a_target_keeps_its_entries_if_the_logs_of_its_sources_differ(stack: Stack) -> None:
    md = stack.world.kernel.md
    await start(stack, 2, 3)
    for leg, offset in ((0, FAR), (1, FAR), (0, FAR + 8192)):
        log(stack, leg, offset)
    await md.set_write_mostly(stack.array, stack.legs[1], on=True)
    await add(stack)
    shown, target = await stack.whole(), Path(stack.legs[2]).name
    assert shown.protected == shown.write_mostly == {target}
    for release, left in (((), at(FAR)), ((target,), ())):
        await md.store_bad_blocks(stack.array, release)
        await stack.world.write(stack.array, FAR, OTHER)
        assert await logs(stack) == [at(FAR + 8192), (), left]
        assert await read(stack, FAR) == OTHER


async def test_a_rebuilt_leg_has_wrong_data_in_a_logged_block(stack: Stack) -> None:
    await start(stack, 1, 2)
    log(stack, 0, FAR)
    await add(stack)
    await stack.whole()
    assert await stack.world.kernel.md.read_leg(stack.legs[1], FAR, len(BLOCK)) != BLOCK
    assert await logs(stack) == [at(FAR)] * 2


async def test_a_log_that_an_older_release_has_filled_is_emptied(stack: Stack) -> None:
    await start(stack, 1, 2)
    for sector in range(1, 1024, 2):
        attribute(stack, f"dev-{Path(stack.legs[0]).name}/bad_blocks").write_text(f"{sector} 1")
    await stack.world.kernel.md.store_bad_blocks(stack.array)
    assert not (await stack.shown()).logs_bad_blocks
    await again(stack, 0)
    assert await logs(stack) == [()]


async def test_without_a_log_the_target_shows_the_unreadable_block(stack: Stack) -> None:
    """Since Linux 7.0, the rebuild also breaks the array."""
    await with_bad_source(stack)
    count = "dmesg | grep -c 'unrecoverable I/O read error' || true"
    before = await aside(count)
    await add(stack)
    async with asyncio.timeout(60):
        while await aside(count) == before:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        try:
            await stack.world.write(stack.array, 0, BLOCK)
        except OSError:
            is_broken = True
        else:
            is_broken = False
        while not (shown := await stack.shown()) or shown.refuses_writes != is_broken:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    target = Path(stack.legs[1]).name
    assert (shown.bad_blocks, shown.write_mostly) == ({target: at(FAR)}, {target})
    assert shown.members[target] is not MemberState.FAULTY
    assert "write_error" in attribute(stack, f"dev-{target}/state").read_text()
    assert is_broken or not os.uname().release.startswith("7.3.")


async def test_a_pause_in_the_writes_is_an_event_only_if_the_array_is_broken(stack: Stack) -> None:
    kernel = stack.world.kernel

    async def pause_is_an_event(state: str) -> bool:
        await aside("udevadm settle")
        before = (await kernel.device_events()).get(stack.array)
        assert attribute(stack, "array_state").read_text().strip() != state
        async with asyncio.timeout(2 * PAUSE_S):
            while attribute(stack, "array_state").read_text().strip() != state:
                await kernel.wait_change(0.2)
        return (await kernel.device_events()).get(stack.array) != before

    await kernel.wait_change(0)
    await stack.create(1, 2)
    await kernel.md.make_writable(stack.array)
    await stack.world.write(stack.array, 0, BLOCK)
    assert not await pause_is_an_event("clean")
    await stack.world.write(stack.array, 0, BLOCK)
    with pytest.raises(OSError, match="busy"):  # md keeps its last leg
        attribute(stack, f"dev-{Path(stack.legs[0]).name}/state").write_text("faulty")
    assert await pause_is_an_event("broken")


async def test_without_a_log_a_returning_leg_shows_it_too(stack: Stack) -> None:
    world, md = stack.world, stack.world.kernel.md
    bad = await with_bad_source(stack)
    await world.mend_path(bad)
    await add(stack)
    await stack.whole()
    await md.set_write_mostly(stack.array, stack.legs[1], on=False)
    await md.fail(stack.array, stack.legs[1])
    await world.write(stack.array, FAR, OTHER)
    await world.fail_path(bad)
    before = await world.read(stack.paths[1], superblock.OFFSET_BYTES, len(BLOCK))
    await md.add(stack.array, stack.legs[1], fresh=False)
    await until(lambda: bad_blocks.lacks_data(stack.paths[1]))
    assert (await stack.shown()).write_mostly == {Path(stack.legs[1]).name}
    after = await world.read(stack.paths[1], superblock.OFFSET_BYTES, len(BLOCK))
    assert superblock.device_uuid(after) == superblock.device_uuid(before)  # no full rebuild


@pytest.mark.parametrize("is_logged", [False, True])
async def test_a_resync_spares_an_old_copy_only_of_a_logged_block(
    stack: Stack, is_logged: bool
) -> None:
    world, md, dm = stack.world, stack.world.kernel.md, stack.world.kernel.dm
    await start(stack, 2, 2)
    target, old, mask = stack.legs[1], os.urandom(len(BLOCK)), MaskName.of(stack.name(0))
    await world.write(stack.array, FAR, old)
    await md.fail(stack.array, target)
    await world.write(stack.array, FAR + 8192, OTHER)
    path = await dm.ensure_mask(mask, stack.paths[0], at(FAR), LEG_SIZE)
    await dm.ensure_leg(stack.name(0), (path,), LEG_SIZE)
    if is_logged:
        log(stack, 0, FAR)
    await md.add(stack.array, target, fresh=False)
    await stack.whole()
    await dm.ensure_leg(stack.name(0), (stack.paths[0],), LEG_SIZE)
    for part in MASK_PARTS:
        await dm.remove(mask.dm_name(part))
    assert await logs(stack) == [at(FAR)] * 2
    assert await md.read_leg(target, FAR + 8192, len(BLOCK)) == OTHER
    assert (await md.read_leg(target, FAR, len(BLOCK)) == old) is is_logged


async def test_each_assembly_is_identified(stack: Stack) -> None:
    await start(stack, 1, 2)
    first = (await stack.shown()).assembly
    await add(stack)
    assert (await stack.whole()).assembly == first
    await again(stack, 0, 1)
    assert (await stack.shown()).assembly != first


async def user_of(stack: Stack) -> str:
    uuid, table = (
        VolumeDeviceName(stack.name(0).volume, 1).dm_uuid(),
        (LinearTarget(stack.array, 0, SIZE),),
    )
    return await stack.world.kernel.dm.ensure_linear("vastsky-user", uuid, table, public=False)


async def test_a_rewrite_precedes_the_writes_of_suspended_users(stack: Stack) -> None:
    world, md, parts = stack.world, stack.world.kernel.md, ((at(FAR)[0][0], BLOCK),)
    await start(stack, 1, 2)
    log(stack, 0, FAR)
    user = await user_of(stack)
    with pytest.raises(DeviceError, match="not suspended"):
        await md.rewrite(stack.array, parts)
    await md.suspend_users(stack.array)
    write = asyncio.ensure_future(world.write(user, FAR, OTHER))
    await md.rewrite(stack.array, parts)
    found = await read(stack, FAR), write.done(), bad_blocks.lacks_data(stack.paths[0])
    await md.resume_users(stack.array)
    await write
    await world.kernel.dm.remove("vastsky-user")
    assert found == (BLOCK, False, False)
    assert await read(stack, FAR) == OTHER
