"""Adds a leg to a running array for a full resync.

`mdadm --add` fails once a bad block log has entries, and gives a log to parity legs, so this module
does its work. The leg gets a superblock and a bitmap like those of an in-sync leg, but with its own
device number and no slot (Manage.c, Manage_add; super1.c, write_init_super1). Then it is added to
the array. A parity array has no bitmap.
"""

import fcntl
import os
import struct

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import attributes, bad_blocks, superblock
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, SECTOR_BYTES
from vastskyd.ports.md import MemberState

# include/uapi/linux/raid/md_u.h: GET_DISK_INFO, ADD_NEW_DISK, and their mdu_disk_info_t.
_GET_DISK_INFO = 0x80140912
_ADD_NEW_DISK = 0x40140921
_DISK_INFO = struct.Struct("<5i")  # number, major, minor, slot, state
_WRITE_MOSTLY = 1 << 9

# struct bitmap_super_s in drivers/md/md-bitmap.h
_BITMAP_HEAD_BYTES = 256
_BITMAP_SIZES = struct.Struct("<Q4xI")  # sectors that it covers, bytes for each bit
_BITMAP_SIZES_AT = 40
_BITMAP_PAGE_BYTES = 4096


def add_new(array: str, leg: str, *, write_mostly: bool = False) -> None:
    """Adds the leg.

    `array` is a kernel name. May sleep in the kernel, so run it through kernel/call_client.py.
    """
    source = next(
        (
            f"/dev/{member}"
            for member, state in attributes.members_of(array).items()
            if state is MemberState.IN_SYNC
        ),
        None,
    )
    if source is None:
        raise DeviceError(f"no leg of {array} is in sync: there is nothing to rebuild {leg} from")
    block = direct_io.read(source, superblock.OFFSET_BYTES, superblock.READ_BYTES)
    if not superblock.has_journal(block):
        bitmap_at = superblock.OFFSET_BYTES + superblock.bitmap_offset_bytes(block)
        bitmap = direct_io.read(source, bitmap_at, _BITMAP_PAGE_BYTES)
        direct_io.write(leg, bitmap_at, _all_dirty(bitmap))
    places = int((sysfs.attribute(attributes.directory(array) / "raid_disks") or "0").split()[0])
    device = os.open(f"/dev/{array}", os.O_RDONLY | os.O_CLOEXEC)
    try:
        number = _free_number(device, places)
        data_sectors = (size_bytes(leg) - MD_DATA_OFFSET_BYTES) // SECTOR_BYTES
        new = superblock.of_new_leg(block, number, data_sectors, os.urandom(16))
        direct_io.write(leg, superblock.OFFSET_BYTES, new)
        if not superblock.has_journal(block) and not bad_blocks.prepare((leg,)):
            raise DeviceError(f"the bad block log of {leg} cannot be written")
        major, minor = sysfs.device_number(leg).split(":")
        info = _DISK_INFO.pack(number, int(major), int(minor), -1, _WRITE_MOSTLY * write_mostly)
        fcntl.ioctl(device, _ADD_NEW_DISK, info)
    finally:
        os.close(device)


def size_bytes(leg: str) -> int:
    return sysfs.size_bytes(sysfs.BLOCK / sysfs.kernel_name(leg))


def _free_number(device: int, places: int) -> int:
    """Returns a number for which md has no device, as mdadm does."""
    number = places
    while True:
        answer = fcntl.ioctl(device, _GET_DISK_INFO, _DISK_INFO.pack(number, 0, 0, 0, 0))
        _, major, minor, _, _ = _DISK_INFO.unpack(answer)
        if (major, minor) == (0, 0):
            return number
        number += 1


def _all_dirty(bitmap: bytes) -> bytes:
    """Returns a bitmap with all bits set, based on the first page of another leg's bitmap."""
    sectors, chunk_bytes = _BITMAP_SIZES.unpack_from(bitmap, _BITMAP_SIZES_AT)
    bits = -(-sectors * SECTOR_BYTES // chunk_bytes)
    length = _BITMAP_HEAD_BYTES + -(-bits // 8)
    whole = -(-length // _BITMAP_PAGE_BYTES) * _BITMAP_PAGE_BYTES
    return bitmap[:_BITMAP_HEAD_BYTES].ljust(whole, b"\xff")
