"""Reads a raid1 array's state from the disk of one leg. Run it through kernel/call_client.py."""

from vastskyd.kernel import direct_io
from vastskyd.kernel.md import lost_writes, superblock
from vastskyd.model.state.reported_state import StoredArray


def read(disk: str, leg_offset_bytes: int) -> StoredArray:
    block = direct_io.read(disk, leg_offset_bytes + superblock.OFFSET_BYTES, superblock.READ_BYTES)
    if superblock.details(block) is None or not superblock.is_intact(block):
        return StoredArray()
    state = superblock.state(block)
    return StoredArray(
        has_all_legs=len(state.placed) == superblock.slots(block),
        is_unwritten=state.resync_from is None
        and lost_writes.has_empty_bitmap(disk, leg_offset_bytes, block),
    )
