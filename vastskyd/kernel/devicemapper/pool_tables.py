"""Writes and reads device-mapper's tables and status lines of thin pools and thin devices.

See Documentation/admin-guide/device-mapper/thin-provisioning.rst.

A pool starts with a guard, which reads as zeros, and the data space follows it. Otherwise the
data device and the pool would start like the volume, and programs that scan all devices, such as
LVM, would find its signatures there as well. The guard belongs to a thin device that is never used.
"""

import struct
from collections.abc import Iterable

import msgspec

from vastskyd.kernel.devicemapper import tables
from vastskyd.kernel.devicemapper.ioctl import Target
from vastskyd.model.cluster.pools import METADATA_MAX_BYTES, POOL_BLOCK_BYTES, PoolCondition
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import GIB, MIB, SECTOR_BYTES

_POOL = "thin-pool"
_THIN = "thin"
_STATUS_WORDS = 5
_CONDITIONS = {"rw": PoolCondition.WRITABLE, "out_of_data_space": PoolCondition.FULL}
METADATA_BLOCK_BYTES = 4096  # THIN_METADATA_BLOCK_SIZE in drivers/md/dm-thin-metadata.h
_SUPERBLOCK = struct.Struct("<QIIQ")
_FLAGS_OFFSET_BYTES = 4
_NEEDS_CHECK = 1
_MAGIC_OFFSET_BYTES = 32
_MAGIC = 27022010
GUARD_BYTES = POOL_BLOCK_BYTES
_GUARD_DEVICE = (1 << 24) - 1  # the highest device id (MAX_DEV_ID)
RESERVE_DEVICE = _GUARD_DEVICE - 1  # see pool_reserve.py
_RESERVE_FROM_BYTES = 32 * MIB
_LOW_SHARE = 10
_LOW_MAX_BYTES = 4 * GIB


def low_water_bytes(space_bytes: int) -> int:
    """Returns the pool's low water mark. Its event wakes the head at once, which matters for pools
    that can fill up between two polls.

    >>> low_water_bytes(20 * GIB) // GIB, low_water_bytes(1 << 50) // GIB
    (2, 4)
    """
    return min(space_bytes // _LOW_SHARE, _LOW_MAX_BYTES)


def has_reserve(space_bytes: int) -> bool:
    """Returns whether a pool of this size keeps a block in reserve. A smaller one was created with
    exactly the size of its contents, and needs every block."""
    return space_bytes >= _RESERVE_FROM_BYTES


class PoolState(msgspec.Struct, frozen=True):
    """A pool's status. All numbers are 0 if the pool has failed."""

    condition: PoolCondition
    step: int = 0
    size_bytes: int = 0
    used_bytes: int = 0
    map_size_bytes: int = 0
    map_used_bytes: int = 0
    has_metadata_snapshot: bool = False
    block_bytes: int = POOL_BLOCK_BYTES


def space(ranges: tuple[tuple[str, int, int], ...]) -> tuple[Target, ...]:
    """Returns the table of the data device. The ranges are as for tables.linear."""
    guard = tables.sectors(GUARD_BYTES)
    behind = [
        Target(guard + part.start_sectors, part.length_sectors, part.kind, part.parameters)
        for part in tables.linear(ranges)
    ]
    return (Target(0, guard, "zero", ""), *behind)


def pool(
    metadata_number: str, space_number: str, space_bytes: int, block_bytes: int = POOL_BLOCK_BYTES
) -> tuple[Target, ...]:
    """Returns the table of a pool that zeroes new blocks. Discards are not passed down, because
    the legs would then differ.

    The data space may hold old disk contents. In drivers/md/dm-thin.c, a new block is mapped only
    after all of it was zeroed, copied or overwritten (schedule_zero, schedule_copy), and mappings
    are committed only after a flush of the data (metadata_pre_commit_callback). Unmapped blocks
    read as zeros (provision_block).
    """
    low = low_water_bytes(space_bytes) // block_bytes
    block = tables.sectors(block_bytes)
    parameters = f"{metadata_number} {space_number} {block} {low} 1 no_discard_passdown"
    return (Target(0, tables.sectors(GUARD_BYTES + space_bytes), _POOL, parameters),)


def read_block_bytes(table: tuple[Target, ...]) -> int:
    """Returns the block size in a pool's table; the default if it has none yet."""
    if not table or table[0].kind != _POOL:
        return POOL_BLOCK_BYTES
    return int(table[0].parameters.split()[2]) * SECTOR_BYTES


def thin(pool_number: str, device: int, size_bytes: int) -> tuple[Target, ...]:
    return (Target(0, tables.sectors(size_bytes), _THIN, f"{pool_number} {device}"),)


def thin_device(table: tuple[Target, ...]) -> tuple[str, int] | None:
    """Returns the pool's device number and the thin device id, or None for other tables."""
    words = table[0].parameters.split() if len(table) == 1 and table[0].kind == _THIN else []
    return (words[0], int(words[1])) if len(words) == 2 else None  # one word if the pool has failed


def read_mapped_bytes(status: tuple[Target, ...]) -> int | None:
    """Parses a thin device's status, "<mapped sectors> <highest mapped sector>" (thin_status in
    drivers/md/dm-thin.c). Returns None for other targets, and for "Fail", "Error" and "-"."""
    words = status[0].parameters.split() if len(status) == 1 and status[0].kind == _THIN else []
    return int(words[0]) * SECTOR_BYTES if words and words[0].isdigit() else None


def read_pool_status(status: tuple[Target, ...], block_bytes: int) -> PoolState:
    """Parses the output of pool_status in drivers/md/dm-thin.c."""
    words = status[0].parameters.split() if status and status[0].kind == _POOL else []
    if len(words) < _STATUS_WORDS:  # "Fail" or "Error"
        return PoolState(PoolCondition.DAMAGED)
    map_used, map_size = map(int, words[1].split("/"))
    used, size = map(int, words[2].split("/"))
    condition = _CONDITIONS.get(words[4], PoolCondition.DAMAGED)
    if "needs_check" in words:
        condition = PoolCondition.DAMAGED
    elif words[4] == "ro":  # any other cause sets needs_check (abort_transaction)
        condition, map_used = PoolCondition.FULL, map_size
    size_bytes, used_bytes = size * block_bytes - GUARD_BYTES, used * block_bytes - GUARD_BYTES
    if has_reserve(size_bytes) and 0 < used_bytes < size_bytes:
        used_bytes -= block_bytes  # or an empty volume would seem to have contents
    return PoolState(
        condition,
        int(words[0]),
        size_bytes,
        used_bytes,
        map_size * METADATA_BLOCK_BYTES,
        map_used * METADATA_BLOCK_BYTES,
        words[3] != "-",
        block_bytes,
    )


def last_step(superblock: bytes) -> int:
    """Returns the number of the last step from the metadata's superblock; 0 if there is none. See
    struct thin_disk_superblock in drivers/md/dm-thin-metadata.c."""
    magic, _version, _time, step = _SUPERBLOCK.unpack_from(superblock, _MAGIC_OFFSET_BYTES)
    return int(step) if magic == _MAGIC else 0


def uses_all_metadata(state: PoolState, device_bytes: int) -> bool:
    """Returns whether the pool uses its whole metadata device, as far as the kernel can. It reads
    the device's length only when it is resumed."""
    whole_bytes = device_bytes // METADATA_BLOCK_BYTES * METADATA_BLOCK_BYTES
    return state.map_size_bytes >= min(whole_bytes, METADATA_MAX_BYTES)


def needs_check(superblock: bytes) -> bool:
    """Returns whether the kernel once failed to write the metadata. It then keeps the pool
    read-only until thin_check clears the flag."""
    return bool(superblock[_FLAGS_OFFSET_BYTES] & _NEEDS_CHECK)


def initial_metadata(size_bytes: int, space_bytes: int, block_bytes: int = POOL_BLOCK_BYTES) -> str:
    """Returns the input of thin_restore that maps device 0 to the first `size_bytes` of the data
    space. With a size of 0 there is no such device, and all space is free."""
    volume = _device(0, [(0, size_bytes)], GUARD_BYTES, block_bytes) if size_bytes else ""
    return _document(volume, space_bytes, block_bytes)


def packed_metadata(ranges: Iterable[tuple[int, int]], space_bytes: int, block_bytes: int) -> str:
    """Returns the input of thin_restore that maps the ranges of device 0, as offset and length, one
    after the other to the start of the data space."""
    return _document(_device(0, ranges, GUARD_BYTES, block_bytes), space_bytes, block_bytes)


def _document(volume: str, space_bytes: int, block_bytes: int) -> str:
    return (
        f'<superblock uuid="" time="0" transaction="0" version="2"'
        f' data_block_size="{tables.sectors(block_bytes)}"'
        f' nr_data_blocks="{(GUARD_BYTES + space_bytes) // block_bytes}">\n'
        f"{volume}{_device(_GUARD_DEVICE, [(0, GUARD_BYTES)], 0, block_bytes)}</superblock>\n"
    )


def _device(
    number: int, ranges: Iterable[tuple[int, int]], start_bytes: int, block_bytes: int
) -> str:
    lines, first = [], _blocks(start_bytes, block_bytes)
    block = first
    for offset_bytes, length_bytes in ranges:
        begin, count = _blocks(offset_bytes, block_bytes), _blocks(length_bytes, block_bytes)
        lines.append(
            f'<range_mapping origin_begin="{begin}" data_begin="{block}"'
            f' length="{count}" time="0"/>\n'
        )
        block += count
    return (
        f'<device dev_id="{number}" mapped_blocks="{block - first}" transaction="0"'
        f' creation_time="0" snap_time="0">\n{"".join(lines)}</device>\n'
    )


def _blocks(size_bytes: int, block_bytes: int) -> int:
    blocks, rest = divmod(size_bytes, block_bytes)
    if rest:
        raise DeviceError(f"{size_bytes} bytes is not a whole number of pool blocks")
    return blocks
