"""Calculates the sizes of guest disks, and finds the hosts that do not support them.

A guest disk has exactly its requested size, while its segments cover whole MiB. The rest is never
written, so it reads as zeros when the volume grows.
"""

from vastskyd.model.errors import InvalidError
from vastskyd.model.units import KIB, SECTOR_BYTES, align_up, format_size

GUEST_DISK_MIN_BYTES = 64 * KIB


def rounded_size(size_bytes: int, sector_bytes: int = 0, *, for_guest: bool) -> int:
    """Returns the size of the device for a requested size. A guest disk has large sectors only if
    its backup could not be restored to other disks."""
    unit_bytes = sector_bytes or SECTOR_BYTES
    return -(-size_bytes // unit_bytes) * unit_bytes if for_guest else align_up(size_bytes)


def check_guest_size(size_bytes: int) -> None:
    if size_bytes < GUEST_DISK_MIN_BYTES:
        raise InvalidError(
            f"{format_size(size_bytes)} is too small for a guest disk",
            hint=f"ask for {format_size(GUEST_DISK_MIN_BYTES)} or more",
        )
