"""Makes md resync the regions in which a leg may have lost cached writes.

Each leg's own bitmap covers those regions: md sets a bit with FUA before the write, and stores a
cleared bit only behind a flush of that leg (drivers/md/md.c, md_super_write). But md never consults
it. It assembles an array from one leg's bitmap (md-bitmap.c, read_sb_page), and copies to a
returning leg only what was written while the array was degraded (bitmap_endwrite).

These functions may sleep in the kernel, so run them through kernel/call_client.py.
"""

import re
import struct
from itertools import batched

import msgspec

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import attributes, superblock
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, SECTOR_BYTES, align_up

# struct bitmap_super_s in drivers/md/md-bitmap.h: magic, sectors covered, bytes for each bit.
_HEADER = struct.Struct("<4s36xQ4xI")
_HEADER_BYTES = 256
_MAGIC = b"bitm"
# A write to sysfs is limited to a page.
_RANGES_AT_ONCE = 200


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


def merge_bitmaps(uuid: str, legs: tuple[str, ...]) -> tuple[str, ...]:
    """Gives the legs of a stopped array the union of their bitmaps, and marks all as dirty if one
    is. Returns the legs that have a readable superblock of the array.

    It must precede the assembly, which overwrites all bitmaps with one (md-bitmap.c, bitmap_load).
    """
    found = {leg: read for leg in legs if (read := _read_member(uuid, leg)) is not None}
    states = {superblock.state(block).resync_from for block, _ in found.values()}
    bitmaps = [bitmap for _, bitmap in found.values()]
    contents = {None if each is None else (each.chunk_bytes, each.dirty) for each in bitmaps}
    if states <= {None} or len(states) == len(contents) == 1:
        return tuple(found)
    # The superblocks come first, so that the legs still disagree after an interruption.
    for leg, (block, _) in found.items():
        if (state := superblock.state(block)).resync_from != 0:
            dirty = superblock.with_state(block, msgspec.structs.replace(state, resync_from=0))
            direct_io.write(leg, superblock.OFFSET_BYTES, dirty)
    for leg, (_, bitmap) in found.items():
        if bitmap is not None and (union := _union(bitmap, bitmaps)) != bitmap.dirty:
            direct_io.write(leg, bitmap.offset_bytes, bitmap.with_dirty(union))
    return tuple(found)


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
    return True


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
    content = direct_io.read(leg, offset_bytes, length_bytes, settled=True)
    return _Bitmap(offset_bytes, content, chunk_bytes, chunks)
