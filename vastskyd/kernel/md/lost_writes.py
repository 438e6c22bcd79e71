"""Makes md resync the regions in which a leg may have lost writes.

A leg's own bitmap covers its cached writes: md sets a bit with FUA before the write, and stores a
cleared bit only behind a flush of that leg (drivers/md/md.c, md_super_write). The other legs'
bitmaps cover the recent writes that it has lost by a reversion. But md consults neither.
It assembles an array from one leg's bitmap (md-bitmap.c, read_sb_page), and copies to a
returning leg only what was written while the array was degraded (bitmap_endwrite).

These functions may sleep in the kernel, so run them through kernel/call_client.py.
"""

import re
import struct
import time
from collections.abc import Mapping
from contextlib import suppress
from itertools import batched

import msgspec

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import attributes, bad_blocks, resync_sources, superblock
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, SECTOR_BYTES, align_up

# struct bitmap_super_s in drivers/md/md-bitmap.h: magic, sectors covered, bytes for each bit.
_HEADER = struct.Struct("<4s36xQ4xI")
_HEADER_BYTES = 256
_EVENTS_CLEARED = slice(32, 40)
_MAGIC = b"bitm"
# A write to sysfs is limited to a page.
_RANGES_AT_ONCE = 200
# md clears and stores a bit in three sweeps.
_SWEEP_S, _SWEEPS_MAX = 0.01, 100


class _Bitmap(msgspec.Struct, frozen=True):
    """A leg's bitmap. `content` is the whole of its blocks, and bit N of `dirty` is chunk N."""

    offset_bytes: int
    content: bytes
    chunk_bytes: int
    chunks: int

    @property
    def all_chunks(self) -> int:
        return (1 << self.chunks) - 1

    @property
    def dirty(self) -> int:
        return int.from_bytes(self.content[_HEADER_BYTES:], "little") & self.all_chunks

    def with_dirty(self, chunks: int) -> bytes:
        bits = self.content[_HEADER_BYTES:]
        merged = int.from_bytes(bits, "little") | chunks
        return self.content[:_HEADER_BYTES] + merged.to_bytes(len(bits), "little")


def merge_bitmaps(
    uuid: str, legs: tuple[str, ...], doubtful: tuple[str, ...] = (), *, crashed: bool = False
) -> tuple[str, ...]:
    """Implements ports.md.Md.merge_bitmaps for a stopped array.

    It must precede the assembly, which overwrites all bitmaps with one (md-bitmap.c, bitmap_load).
    """
    found = {leg: read for leg in legs if (read := _read_member(uuid, leg)) is not None}
    views = {leg: _view(block, bitmap) for leg, (block, bitmap) in found.items()}
    if not resync_sources.is_unclean(views.values(), crashed=crashed):
        return tuple(found)
    # The superblocks come first, so that the array is still unclean after an interruption.
    blocks = {leg: block for leg, (block, _) in found.items()}
    refusing = _make_dirty(blocks, resync_sources.new_slots(views, doubtful))
    if refusing:  # md will drop such a leg, but mdadm assembles nothing if two legs claim a slot
        _make_dirty(blocks, views[refusing[0]].slots)
    bitmaps = [bitmap for _, bitmap in found.values()]
    events = max(view.events for view in views.values())
    for leg, (_, bitmap) in found.items():
        if bitmap is not None:
            merged = _with_needed_bits(bitmap.with_dirty(_union(bitmap, bitmaps)), events)
            if merged != bitmap.content:
                with suppress(DeviceError):  # md drops that leg too
                    direct_io.write(leg, bitmap.offset_bytes, merged)
    return tuple(found)


def _with_needed_bits(bitmap: bytes, events: int) -> bytes:
    """Makes md copy the dirty chunks to an absent leg when that returns.

    An array that starts with one leg counts as clean (drivers/md/raid1.c, raid1_run), and md then
    discards its bits if `events_cleared` equals the event count. It lowers a higher value to that
    count only afterwards (md-bitmap.c: bitmap_load, bitmap_update_sb).
    """
    changed = bytearray(bitmap)
    if bitmap[_EVENTS_CLEARED] == events.to_bytes(8, "little"):
        changed[_EVENTS_CLEARED] = (events + 1).to_bytes(8, "little")
    return bytes(changed)


def _view(block: bytes, bitmap: _Bitmap | None) -> resync_sources.LegView:
    state = superblock.state(block)
    return resync_sources.LegView(
        number=superblock.device_number(block),
        events=state.events,
        slots={number: state.roles[number] for number in state.placed},
        is_clean=state.resync_from is None,
        is_degraded=len(state.placed) < superblock.slot_count(block),
        has_bits=bitmap is not None and bool(bitmap.dirty),
    )


def _make_dirty(blocks: dict[str, bytes], slots: Mapping[int, int]) -> list[str]:
    """Stores the slots in the superblocks, and marks them as dirty. Updates `blocks`, and returns
    the legs that refuse the write."""
    refusing = []
    for leg, block in blocks.items():
        state = superblock.state(block)
        moved = {number: slots[number] for number in state.placed & slots.keys()}
        roles = tuple(moved.get(number, role) for number, role in enumerate(state.roles))
        if (dirty := msgspec.structs.replace(state, roles=roles, resync_from=0)) != state:
            try:
                direct_io.write(leg, superblock.OFFSET_BYTES, superblock.with_state(block, dirty))
            except DeviceError:
                refusing.append(leg)
            else:
                blocks[leg] = superblock.with_state(block, dirty)
    return refusing


def _union(own: _Bitmap, bitmaps: list[_Bitmap | None]) -> int:
    union = 0
    for other in bitmaps:
        if other is None or (other.chunk_bytes, other.chunks) != (own.chunk_bytes, own.chunks):
            return own.all_chunks
        union |= other.dirty
    return union


def adopt_bitmap(array: str, leg: str) -> bool:
    """Adds the dirty chunks of a former member to those that the degraded array will copy to it.
    Returns False if the leg's bitmap does not fit the array's. `array` is a kernel name."""
    directory = attributes.directory(array)
    bitmap = _read_bitmap(leg, _read_superblock(leg))
    if bitmap is None or str(bitmap.chunk_bytes) != sysfs.attribute(directory / "bitmap/chunksize"):
        return False
    for batch in batched(ranges(bitmap.dirty), _RANGES_AT_ONCE):
        sysfs.write_attribute(directory / "bitmap_set_bits", " ".join(batch))
    bad_blocks.skip_in_resync(array)  # the new bits start a resync (md-bitmap.c, bitmap_dirty_bits)
    return True


def clear_new_bitmap(array: str, leg: str) -> None:
    """Has md clear the bits that mdadm sets in a new array. They would look like recent writes, and
    cause a full resync after an early failure."""
    time_base = attributes.directory(array) / "bitmap/time_base"
    if (usual := sysfs.attribute(time_base)) is None:
        return
    block = _read_superblock(leg)
    sysfs.write_attribute(time_base, str(_SWEEP_S))
    try:
        for _ in range(_SWEEPS_MAX):
            if (bitmap := _read_bitmap(leg, block)) is None or not bitmap.dirty:
                return
            time.sleep(_SWEEP_S)
    finally:
        sysfs.write_attribute(time_base, usual)


def ranges(chunks: int) -> list[str]:
    """Returns the set bits as bitmap_store in drivers/md/md.c reads them.

    >>> ranges(0b1110_0101)
    ['0-0', '2-2', '5-7']
    """
    return [f"{run.start()}-{run.end() - 1}" for run in re.finditer("1+", f"{chunks:b}"[::-1])]


def _read_member(uuid: str, leg: str) -> tuple[bytes, _Bitmap | None] | None:
    """Returns the leg's superblock and bitmap. Like mdadm, it skips an unreadable leg."""
    try:
        block = _read_superblock(leg)
        found = superblock.parse(block)
        if found is None or found.array_uuid != uuid or not superblock.is_intact(block):
            return None
        return block, _read_bitmap(leg, block)
    except (DeviceError, NotFoundError):
        return None


def _read_superblock(leg: str) -> bytes:
    return direct_io.read(leg, superblock.OFFSET_BYTES, superblock.READ_BYTES, settled=True)


def _read_bitmap(leg: str, block: bytes) -> _Bitmap | None:
    if not superblock.has_bitmap(block):
        return None
    offset_bytes = superblock.OFFSET_BYTES + superblock.bitmap_offset_bytes(block)
    head = direct_io.read(leg, offset_bytes, direct_io.BLOCK_BYTES, settled=True)
    magic, sectors, chunk_bytes = _HEADER.unpack_from(head)
    if magic != _MAGIC or not chunk_bytes:
        return None
    chunks = -(-sectors * SECTOR_BYTES // chunk_bytes)
    length_bytes = align_up(_HEADER_BYTES + -(-chunks // 8), direct_io.BLOCK_BYTES)
    if offset_bytes + length_bytes > MD_DATA_OFFSET_BYTES:
        return None
    content = head
    if length_bytes > len(head):
        content = direct_io.read(leg, offset_bytes, length_bytes, settled=True)
    return _Bitmap(offset_bytes, content, chunk_bytes, chunks)
