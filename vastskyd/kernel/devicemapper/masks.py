"""Sets up the mask of a leg: a device that turns reads of known bad sectors into media errors.

NBD and adapters report a bad sector as EIO, which dm-multipath retries for ever. It passes on the
EILSEQ of dm-integrity (include/linux/blk_types.h, blk_path_error). A write to a masked range gets
EIO, so it is held until the mask is gone: a mask never hides newer data.

These functions run in the threads of the call worker.
"""

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import active_table, adapters, ioctl, loops, tables
from vastskyd.kernel.devicemapper.ioctl import Target
from vastskyd.model.device_names import MASK_FILE, MaskName
from vastskyd.model.ranges import Range, free_ranges, merged
from vastskyd.model.units import MIB, SECTOR_BYTES

_ROW_MAX_BYTES = 4 * MIB


def ensure(name: MaskName, path: str, ranges: tuple[Range, ...], size_bytes: int) -> str:
    def part(which: str, rows: tuple[Target, ...]) -> str:
        return active_table.ensure(name.dm_name(which), name.dm_uuid(which), rows, ioctl.INTERNAL)

    # No sector has a valid checksum. dm-zero will not do below it: it fails read-ahead with EIO.
    with loops.zeros(MASK_FILE, 2 * _ROW_MAX_BYTES) as loop:
        checked = f"{loop} 0 4 D 1 internal_hash:crc32c"
        reads = part("reads", (Target(0, tables.sectors(_ROW_MAX_BYTES), "integrity", checked),))
    writes = part("writes", tables.error(_ROW_MAX_BYTES))
    path, reads, writes = map(sysfs.device_number, (path, reads, writes))
    table = _table(path, f"{reads} 0 0 {writes} 0 0 {path} 0 0", ranges, size_bytes)
    with adapters.lock(name.dm_name()):
        return adapters.ensure_user(name.dm_name(), name.dm_uuid(), table)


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
