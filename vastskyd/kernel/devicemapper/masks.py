"""Sets up the mask of a leg: a device that turns reads of known bad sectors into media errors.

NBD and many disks report a bad sector as EIO, which dm-multipath retries for ever. It passes on the
EILSEQ of dm-integrity (include/linux/blk_types.h, blk_path_error). A write to a masked range gets
EIO, so it is held until the mask is gone: a mask never hides newer data.

These functions run in the threads of the call worker.
"""

import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.devicemapper import active_table, ioctl, tables
from vastskyd.kernel.devicemapper.ioctl import Target
from vastskyd.model.device_names import MASK_FILE, MaskName
from vastskyd.model.ranges import Range, free_ranges, merged
from vastskyd.model.units import MIB, SECTOR_BYTES

_ROW_MAX_BYTES = 4 * MIB
# include/uapi/linux/loop.h; of struct loop_config, `fd` and `info.lo_flags`
_LOOP_CTL_GET_FREE, _LOOP_CONFIGURE, _AUTOCLEAR = 0x4C82, 0x4C0A, 4
_LOOP_CONFIG = struct.Struct("=I56xI240x")


def ensure(name: MaskName, path: str, ranges: tuple[Range, ...], size_bytes: int) -> str:
    def part(which: str, rows: tuple[Target, ...]) -> str:
        return active_table.ensure(name.dm_name(which), name.dm_uuid(which), rows, ioctl.INTERNAL)

    # No sector has a valid checksum. dm-zero will not do below it: it fails read-ahead with EIO.
    with _zeros(2 * _ROW_MAX_BYTES) as loop:
        checked = f"{loop} 0 4 D 1 internal_hash:crc32c"
        reads = part("reads", (Target(0, tables.sectors(_ROW_MAX_BYTES), "integrity", checked),))
    writes = part("writes", tables.error(_ROW_MAX_BYTES))
    path, reads, writes = map(sysfs.device_number, (path, reads, writes))
    return part("top", _table(path, f"{reads} 0 0 {writes} 0 0 {path} 0 0", ranges, size_bytes))


def _table(path: str, delay: str, ranges: tuple[Range, ...], size_bytes: int) -> tuple[Target, ...]:
    """`delay` has dm-delay's devices for reads, writes and flushes."""
    rows = [
        (start, end - start, "linear", f"{path} {tables.sectors(start)}")
        for start, end in free_ranges((0, size_bytes), ranges)
    ]
    rows += [
        (at, min(end - at, _ROW_MAX_BYTES), "delay", delay)
        for start, end in ranges
        for at in range(start, end, _ROW_MAX_BYTES)
    ]
    return tuple(
        Target(tables.sectors(at), tables.sectors(length), kind, words)
        for at, length, kind, words in sorted(rows)
    )


def masked_ranges(name: MaskName) -> tuple[Range, ...]:
    rows = active_table.read_own(name.dm_name(), name.dm_uuid())
    return merged(
        (row.start_sectors * SECTOR_BYTES, (row.start_sectors + row.length_sectors) * SECTOR_BYTES)
        for row in rows
        if row.kind == "delay"
    )


@contextmanager
def _zeros(size_bytes: int) -> Iterator[str]:
    """Yields the number of a loop device in memory, which disappears with its last user."""
    with direct_io.opened("/dev/loop-control", os.O_RDWR) as control:
        device = f"/dev/loop{fcntl.ioctl(control, _LOOP_CTL_GET_FREE)}"
    with open(os.memfd_create(MASK_FILE), "wb") as file, direct_io.opened(device, os.O_RDWR) as fd:
        file.truncate(size_bytes)
        fcntl.ioctl(fd, _LOOP_CONFIGURE, _LOOP_CONFIG.pack(file.fileno(), _AUTOCLEAR))
        yield sysfs.device_number(device)
