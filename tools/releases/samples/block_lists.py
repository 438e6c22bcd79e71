"""Records a raid1 leg with the digests of its logged sectors."""

from typing import Any

from vastskyd.kernel.md import bad_blocks, block_lists, superblock
from vastskyd.model.ondisk.sector_digests import digests_of

from .bad_blocks import BLOCK, SECTOR, _leg, _log_as_md
from .text import pack
from .volume_formats import in_memory


def export() -> dict[str, Any]:
    """`returned` lacks BLOCK and SECTOR, and has listed its old content there."""
    leg = _leg(3)
    with in_memory({"returned": leg}):
        assert bad_blocks.prepare(("returned",))
        _log_as_md(leg)
        block = bytes(leg[superblock.OFFSET_BYTES :][: superblock.READ_BYTES])
        listed = tuple((start, digests_of(leg[start:end])) for start, end in (BLOCK, SECTOR))
        block_lists.write("returned", block, listed)
    return {"legs": {"returned": pack(leg)}}
