"""Reads, compares and rewrites the superblocks and bitmaps on simulated legs."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from vastskyd.kernel.md.resync_sources import LegView, is_unclean, new_slots
from vastskyd.simulator.kernel.array import SUPER_GRAIN
from vastskyd.simulator.kernel.array_members import LegBitmap, LegSuper
from vastskyd.simulator.kernel.blocks import (
    Bio,
    Block,
    IoError,
    Op,
)
from vastskyd.simulator.kernel.journal import JournalSuper, read_journal_super
from vastskyd.simulator.kernel.raid1 import (
    BITMAP_GRAIN,
    Raid1Array,
)


@dataclass(frozen=True)
class FoundLeg:
    block: Block
    super: LegSuper


async def set_uuid(uuid: str, blocks: list[Block]) -> None:
    for block in blocks:
        if isinstance(block, Raid1Array):
            log = await read_journal_super(block)
            if log is not None and log.array.array_uuid != uuid:
                emptied = JournalSuper(replace(log.array, array_uuid=uuid), log.tail + (1 << 32))
                await block.submit(emptied.write())
            continue
        found = await read_super_or_fail(block)
        if found is not None and found.array_uuid != uuid:
            await block.submit(Bio(Op.WRITE_META, SUPER_GRAIN, replace(found, array_uuid=uuid)))


async def merge_bitmaps(
    uuid: str, blocks: list[Block], doubtful: tuple[str, ...], *, crashed: bool
) -> tuple[str, ...]:
    """Does what kernel/md/lost_writes.py does."""
    found, bitmaps, union = [], {}, 0
    for leg in await find_legs(uuid, blocks):
        with suppress(IoError):
            bitmap = await leg.block.submit(Bio(Op.READ_META, BITMAP_GRAIN))
            found.append(leg)
            if isinstance(bitmap, LegBitmap):
                bitmaps[leg.block], union = bitmap, union | bitmap.bits
    views = {leg.block.path: _view(leg.super, bitmaps.get(leg.block)) for leg in found}
    if is_unclean(views.values(), crashed=crashed):
        supers = {leg.block: leg.super for leg in found}
        if refusing := await _make_dirty(supers, new_slots(views, doubtful)):
            await _make_dirty(supers, views[refusing[0].path].slots)
        for block, bitmap in bitmaps.items():
            if bitmap.bits != union:
                with suppress(IoError):
                    await block.submit(
                        Bio(Op.WRITE_META, BITMAP_GRAIN, replace(bitmap, bits=union))
                    )
    return tuple(views)


def _view(leg: LegSuper, bitmap: LegBitmap | None) -> LegView:
    is_degraded, has_bits = len(leg.roles) < leg.copies, bool(bitmap and bitmap.bits)
    return LegView(leg.member, leg.events, dict(leg.roles), leg.clean, is_degraded, has_bits)


async def _make_dirty(supers: dict[Block, LegSuper], slots: Mapping[int, int]) -> list[Block]:
    refusing = []
    for block, old in supers.items():
        roles = tuple((number, slots.get(number, slot)) for number, slot in old.roles)
        if (dirty := replace(old, roles=roles, clean=False)) != old:
            try:
                await block.submit(Bio(Op.WRITE_META, SUPER_GRAIN, dirty))
            except IoError:
                refusing.append(block)
            else:
                supers[block] = dirty
    return refusing


async def adopt_bitmap(array: Raid1Array, block: Block) -> bool:
    bitmap = await block.submit(Bio(Op.READ_META, BITMAP_GRAIN))
    if isinstance(bitmap, LegBitmap) and bitmap.bits:
        await array.set_bits(bitmap.bits)
    return isinstance(bitmap, LegBitmap)


def is_fresh(leg: LegSuper, freshest: LegSuper) -> bool:
    """Returns whether a leg is assembled. Its superblock may be one event behind, since the power
    may fail between two writes. A leg is left out if it and the newest leg do not both count each
    other as working."""
    return (
        leg.events + 1 >= freshest.events
        and leg.member in dict(freshest.roles)
        and freshest.member in dict(leg.roles)
    )


async def plain_legs(uuid: str, blocks: list[Block]) -> list[FoundLeg]:
    """Returns the legs by slot, or nothing unless kernel/md/plain_start.py would start them."""
    by_slot, contents = {}, set()
    for block in blocks:
        found = await read_super(block)
        if found is None or found.array_uuid != uuid or found.recovering or found.bad:
            return []
        by_slot[dict(found.roles).get(found.member, -1)] = FoundLeg(block, found)
        contents.add((found.size_bytes, found.copies, found.events, found.clean, found.roles))
    if len(contents) != 1 or len(by_slot) != len(blocks) or -1 in by_slot:
        return []
    return [by_slot[slot] for slot in sorted(by_slot)]


def knows(array: Raid1Array, leg: LegSuper) -> bool:
    """Returns whether the bitmap has all grains that the leg lacks."""
    slot = dict(leg.roles).get(leg.member)
    return (
        leg.array_uuid == array.uuid
        and slot is not None
        and not leg.bad
        and slot < array.copies
        and leg.events >= array.events_cleared
        and (not leg.recovering or leg.by_bitmap)
        and all(m.slot != slot and m.number != leg.member for m in array.members)
    )


async def read_super_or_fail(block: Block) -> LegSuper | None:
    found = await block.submit(Bio(Op.READ_META, SUPER_GRAIN))
    return found if isinstance(found, LegSuper) else None


async def read_super(block: Block) -> LegSuper | None:
    """Returns the leg's superblock. mdadm treats an unreadable leg as having none."""
    try:
        return await read_super_or_fail(block)
    except IoError:
        return None


async def find_legs(uuid: str, blocks: list[Block]) -> list[FoundLeg]:
    """Returns the unused devices that have a superblock of the array."""
    found = []
    for block in blocks:
        if block.users:
            continue  # mdadm: "is busy - skipping"
        on_leg = await read_super(block)
        if on_leg is not None and on_leg.array_uuid == uuid:
            found.append(FoundLeg(block, on_leg))
    return found
