"""Detects images that end within a cluster. `qemu-img check` accepts them, and QEMU reads zeros
beyond the end of a file. `qemu-img map` would show neither tables nor compressed clusters.

The layouts are those of docs/interop/qcow2.txt and block/vmdk.c in QEMU. The image must have passed
`qemu-img check`, which bounds the sizes in its header.
"""

import os
import struct
import zlib

from vastskyd.model.units import SECTOR_BYTES

_OFFSET = (1 << 56) - SECTOR_BYTES
_ZEROED, _COMPRESSED = 1, 1 << 62
_ZSTD, _EXTENDED = 1 << 3, 1 << 4
_SUBCLUSTERS = 32
_VMDK_COMPRESSED = 1 << 16
_VMDK_IN_FOOTER = (1 << 64) - 1


def is_truncated(fd: int, format_: str) -> bool:
    lacks_data = _qcow2_lacks_data if format_ == "qcow2" else _vmdk_lacks_data
    try:
        return lacks_data(fd, os.lseek(fd, 0, os.SEEK_END))
    except (struct.error, zlib.error, OverflowError):  # a table or a cluster is incomplete
        return True


def _read(fd: int, layout: str, offset: int = 0) -> tuple[int, ...]:
    return struct.unpack(layout, os.pread(fd, struct.calcsize(layout), offset))


def _tables(directory: tuple[int, ...], mask: int = -1) -> dict[int, int]:
    """Maps each table's position to its index, so that a repeated table is read only once."""
    return {entry & mask: index for index, entry in enumerate(directory) if entry & mask}


def _qcow2_lacks_data(fd: int, file_bytes: int) -> bool:
    version, bits, disk_bytes, count, directory, features = _read(fd, ">4xI12xIQ4xIQ24xQ")
    cluster, features = 1 << bits, features if version > 2 else 0
    width = 2 if features & _EXTENDED else 1
    for position, number in _tables(_read(fd, f">{count}Q", directory), _OFFSET).items():
        table = _read(fd, f">{cluster // 8}Q", position)
        for index, entry in enumerate(entries := table[::width]):
            if entry & _COMPRESSED:
                if _is_cut(fd, file_bytes, entry, bits, is_zstd=bool(features & _ZSTD)):
                    return True
            elif (offset := entry & _OFFSET) + cluster > file_bytes and not entry & _ZEROED:
                used = min(cluster, disk_bytes - (number * len(entries) + index) * cluster)
                if features & _EXTENDED:
                    allocated = table[2 * index + 1] % (1 << _SUBCLUSTERS)
                    used = min(used, allocated.bit_length() * cluster // _SUBCLUSTERS)
                if used > 0 and offset + used > file_bytes:
                    return True
    return False


def _is_cut(fd: int, file_bytes: int, entry: int, cluster_bits: int, *, is_zstd: bool) -> bool:
    """The length of a compressed cluster is rounded up to sectors, but the file's need not be."""
    sectors, offset = divmod(entry % _COMPRESSED, 1 << (70 - cluster_bits))
    missing = (offset // SECTOR_BYTES + sectors + 1) * SECTOR_BYTES - file_bytes
    if missing <= 0 or is_zstd:  # Python cannot decompress zstd
        return missing >= SECTOR_BYTES
    rest, cluster = os.pread(fd, max(0, file_bytes - offset), offset), 1 << cluster_bits
    return len(zlib.decompressobj(-zlib.MAX_WBITS).decompress(rest, cluster)) < cluster


def _vmdk_lacks_data(fd: int, file_bytes: int) -> bool:
    flags, capacity, grain, length, directory = _read(fd, "<8xIQQ16xI8xQ")
    # Streams, whose directory may be named only in a footer, have a checksum in each grain.
    if flags & _VMDK_COMPRESSED or directory == _VMDK_IN_FOOTER:
        return False
    count = -(-capacity // (grain * length))
    for position, number in _tables(_read(fd, f"<{count}I", directory * SECTOR_BYTES)).items():
        last = max(table := _read(fd, f"<{length}I", position * SECTOR_BYTES))
        used = min(grain, capacity - (number * length + table.index(last)) * grain)
        if last > _ZEROED and (last + used) * SECTOR_BYTES > file_bytes:
            return True
    return False
