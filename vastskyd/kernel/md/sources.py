"""Finds and logs the media errors of a leg from which md is about to resync another one.

`path` is the device below the leg, which holds no failed request. Offsets are in bytes of the leg.
These functions may sleep in the kernel, so run them through kernel/call_client.py.
"""

import errno
import mmap
import os
import time

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.direct_io import BLOCK_BYTES
from vastskyd.kernel.md import attributes, bad_blocks, lost_writes, scrub
from vastskyd.model.errors import DeviceError
from vastskyd.model.ranges import Range, difference, shifted
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB, SECTOR_BYTES
from vastskyd.ports.md import SourceRead

_STEP_S = 0.5
# dm-multipath passes these on (include/linux/blk_types.h, blk_path_error).
_MEDIA_ERRORS = (errno.ENODATA, errno.EILSEQ, errno.EREMOTEIO)


def read(array: str, member: str, path: str, target: str, start: int) -> SourceRead:
    size_bytes = sysfs.size_bytes(sysfs.BLOCK / array)
    dirty = None if bad_blocks.lacks_data(target) else lost_writes.dirty_ranges(path)
    copied = shifted(((0, size_bytes),) if dirty is None else dirty, MD_DATA_OFFSET_BYTES)
    rest = (start, MD_DATA_OFFSET_BYTES + size_bytes)
    until_s = time.monotonic() + _STEP_S
    with direct_io.opened(path, os.O_RDONLY | os.O_DIRECT) as fd:
        for first, end in difference(rest, copied, attributes.logged(array, member)):
            for at in range(first - first % BLOCK_BYTES, end, MIB):
                blocks = range(at, min(at + MIB, end), BLOCK_BYTES)
                if _fails(fd, at, len(blocks) * BLOCK_BYTES):
                    for block in (each for each in blocks if _fails(fd, each)):
                        return SourceRead(block + BLOCK_BYTES, block)
                if time.monotonic() > until_s:
                    return SourceRead(blocks.stop, None)
    return SourceRead(None, None)


def log(array: str, member: str, path: str, at: int) -> None:
    """Reads the block again, because a write may have repaired it before the writes were held."""
    with scrub.locked(f"/dev/{member}"), direct_io.opened(path, os.O_RDONLY | os.O_DIRECT) as fd:
        if not ((found := attributes.array(array)) and found.writes_held):
            raise DeviceError(f"the writes to {array} are not held")
        if found.logs_bad_blocks and _fails(fd, at):
            entry = f"{at // SECTOR_BYTES} {BLOCK_BYTES // SECTOR_BYTES}"
            sysfs.write_attribute(attributes.member_directory(array, member) / "bad_blocks", entry)


def reread(device: str, ranges: tuple[Range, ...]) -> None:
    """md logs only the first lost block of a request (fix_read_error), so single blocks follow."""
    with direct_io.opened(device, os.O_RDONLY | os.O_DIRECT) as fd:
        for size in (MIB, BLOCK_BYTES):
            for start, end in ranges:
                for at in range(start, end, size):
                    _fails(fd, at, min(size, end - at))


def _fails(fd: int, at: int, length_bytes: int = BLOCK_BYTES) -> bool:
    with mmap.mmap(-1, length_bytes) as buffer:
        try:
            os.preadv(fd, [buffer], at)
        except OSError as error:
            return error.errno in _MEDIA_ERRORS
    return False
