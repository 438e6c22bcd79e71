"""Reads the bad block log of a leg from its disk. Run it through kernel/call_client.py."""

from vastskyd.kernel import direct_io
from vastskyd.kernel.md import superblock
from vastskyd.kernel.md.bad_blocks import MARKED_AT, area_of
from vastskyd.kernel.md.log_entries import decoded
from vastskyd.model.protocol.peer_requests import StoredLog
from vastskyd.ports.md import LOST_MARKER


def read(disk: str, leg_offset_bytes: int) -> StoredLog:
    def block_at(offset_bytes: int, size: int = direct_io.BLOCK_BYTES) -> bytes:
        at = leg_offset_bytes + offset_bytes
        return direct_io.try_read(disk, at, size) or b""

    # The list's header remains when the list is empty. Its UUID does not matter, because a later
    # full resync changes the leg's, but leaves the logged blocks as they are.
    block, header = block_at(superblock.OFFSET_BYTES), block_at(MARKED_AT)
    marked = not header or header.startswith(LOST_MARKER)
    found = superblock.details(block)
    if found is None or not superblock.is_intact(block):
        return StoredLog(ranges=None, marked=marked)
    if found.log is None:
        return StoredLog(ranges=(), marked=marked)
    content = block_at(*area_of(found.log))
    return StoredLog(ranges=decoded(content, found.log.shift) if content else None, marked=marked)
