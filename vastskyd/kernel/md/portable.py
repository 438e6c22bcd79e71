"""Keeps superblocks readable by kernels before 6.19, so that a volume can fail over to them.

Newer kernels store the logical block size of an array that starts with an event count of 0
(drivers/md/md.c, mddev_stack_rdev_limits). Older ones require zeros in that field (super_1_load).
It is not needed, because a volume's sector size never changes.

The functions that write may sleep in the kernel, so run them through kernel/call_client.py.
"""

import contextlib
import os
import struct

import msgspec

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import attributes, superblock
from vastskyd.model.errors import DeviceError, NotFoundError

# `events` of struct bitmap_super_s in drivers/md/md-bitmap.h.
_BITMAP_EVENTS = struct.Struct("<Q")
_BITMAP_EVENTS_AT = 24


def would_store_block_size(device: str) -> bool:
    directory = attributes.directory(os.path.basename(device))
    return sysfs.attribute(directory / "logical_block_size") not in (None, "0")


def mark_as_used(legs: tuple[str, ...]) -> None:
    """Increments the event count of a stopped raid1 array, and of its bitmap."""
    for leg in legs:
        block = _read(leg, superblock.OFFSET_BYTES)
        state = superblock.state(block)
        state = msgspec.structs.replace(state, events=state.events + 1)
        bitmap_at = superblock.OFFSET_BYTES + superblock.bitmap_offset_bytes(block)
        bitmap = bytearray(_read(leg, bitmap_at))
        _BITMAP_EVENTS.pack_into(bitmap, _BITMAP_EVENTS_AT, state.events)
        direct_io.write(leg, bitmap_at, bytes(bitmap))
        direct_io.write(leg, superblock.OFFSET_BYTES, superblock.with_state(block, state))


def clear_block_size(devices: tuple[str, ...]) -> None:
    """Clears the field on devices that are in no array. md will leave out one that fails here."""
    for device in devices:
        with contextlib.suppress(DeviceError, NotFoundError):
            block = _read(device, superblock.OFFSET_BYTES)
            if (cleared := superblock.without_block_size(block)) != block:
                direct_io.write(device, superblock.OFFSET_BYTES, cleared)


def _read(leg: str, offset_bytes: int) -> bytes:
    return direct_io.read(leg, offset_bytes, direct_io.BLOCK_BYTES, settled=True)
