"""Defines the layout of a segment's legs: md's own data, the volume's data, and guards around it.

    leg, under md   | md's own | guard | data | guard |
    array, or leg   |          | guard | data | guard |
    volume                             | data | data of the next segment ...

LVM, the kernel and blkid recognise a PV, a partition table or a file system by signatures at the
start of a device, and some formats (a GPT's second header, old md superblocks, vendors' RAIDs) by
signatures at its end. With the guards they find the volume's signatures only on the volume, not on
a device below it, where they would bypass the volume.
"""

from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB, align_up

# Guards read as zeros: they are never written, and an extent is either wiped before use or copied
# from one that was. They keep the data aligned to the extent grid.
GUARD_BYTES = MIB


def guarded_length(data_bytes: int) -> int:
    """Returns the length of the array, or of a leg without an array."""
    return GUARD_BYTES + data_bytes + GUARD_BYTES


def leg_data_length(data_bytes: int, data_legs: int = 1) -> int:
    """Returns how much of each leg the array uses. A parity array may exceed `guarded_length`."""
    return align_up(-(-guarded_length(data_bytes) // data_legs))


def extent_length(data_bytes: int, *, with_array: bool, data_legs: int = 1) -> int:
    """Returns the length of the segment's extents, with md's own data if there is an array."""
    return leg_data_length(data_bytes, data_legs) + (MD_DATA_OFFSET_BYTES if with_array else 0)
