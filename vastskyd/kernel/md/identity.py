"""Gives the members of a stopped array another UUID.

This is what `mdadm --assemble --update=uuid` does (super1.c, update_super1). Unlike that, it can be
repeated after an interruption has left the legs with different UUIDs.
"""

from vastskyd.kernel import direct_io
from vastskyd.kernel.md import superblock

# `uuid` of struct bitmap_super_s in drivers/md/md-bitmap.h.
_BITMAP_UUID = slice(8, 24)


def set_uuid(uuid: str, legs: tuple[str, ...]) -> None:
    """Changes the legs that have an intact superblock. It may sleep in the kernel."""
    for leg in legs:
        block = direct_io.read(leg, superblock.OFFSET_BYTES, direct_io.BLOCK_BYTES, settled=True)
        found = superblock.parse(block)
        if found is None or found.array_uuid == uuid or not superblock.is_intact(block):
            continue
        if superblock.has_bitmap(block):
            at = superblock.OFFSET_BYTES + superblock.bitmap_offset_bytes(block)
            bitmap = bytearray(direct_io.read(leg, at, direct_io.BLOCK_BYTES, settled=True))
            bitmap[_BITMAP_UUID] = bytes.fromhex(uuid)
            direct_io.write(leg, at, bytes(bitmap))
        direct_io.write(leg, superblock.OFFSET_BYTES, superblock.with_uuid(block, uuid))
