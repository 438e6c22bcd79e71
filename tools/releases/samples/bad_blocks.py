"""Records raid1 legs with bad block logs. They start from a superblock that mdadm has written."""

from typing import Any

from tests.kernel.device_fixtures import CAPTURED
from vastskyd.kernel.md import bad_blocks, superblock
from vastskyd.model.device_names import MaskName
from vastskyd.model.units import MIB, SECTOR_BYTES

from .text import pack
from .volume_formats import in_memory

BLOCK = (5 * MIB, 5 * MIB + 4096)
SECTOR = (6 * MIB + 512, 6 * MIB + 1024)
_LEG_BYTES = 7 * MIB


def export() -> dict[str, Any]:
    """`healthy` has an empty log. `source` and `rebuilt` lack BLOCK and SECTOR, and `rebuilt` has
    markers there."""
    legs = {name: _leg(number) for number, name in enumerate(("source", "rebuilt", "healthy"))}
    with in_memory(legs):
        assert bad_blocks.prepare(tuple(legs))
        _log_as_md(legs["source"])
        _log_as_md(legs["rebuilt"])
        bad_blocks.write_markers("rebuilt", (BLOCK, SECTOR))
        assert bad_blocks.prepare(("source", "rebuilt"))
    return {"legs": {name: pack(leg) for name, leg in legs.items()}, "names": mask_names()}


def _leg(number: int) -> bytearray:
    block = bytearray(CAPTURED)
    block[superblock._DEVICE_UUID] = bytes([number + 1]) * 16
    metadata = bytes(superblock.OFFSET_BYTES) + superblock.with_number(bytes(block), number)
    return bytearray(metadata.ljust(BLOCK[0], b"\0").ljust(_LEG_BYTES, b"d"))


def _log_as_md(leg: bytearray) -> None:
    """Follows super_1_sync in drivers/md/md.c."""
    block = slice(superblock.OFFSET_BYTES, superblock.OFFSET_BYTES + len(CAPTURED))
    at = superblock.log_place(leg[block])
    leg[block] = superblock.with_log(leg[block], at, has_entries=True)
    for start, end in (BLOCK, SECTOR):
        entry = start // SECTOR_BYTES << 10 | (end - start) // SECTOR_BYTES
        leg[at : at + 8] = entry.to_bytes(8, "little")
        at += 8


def mask_names() -> dict[str, str]:
    """Returns the name and UUID by which an upgraded daemon adopts a mask."""
    mask = MaskName("e" * 16, 3)
    return {mask.dm_name(): mask.dm_uuid()}
