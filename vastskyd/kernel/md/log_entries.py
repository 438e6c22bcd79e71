"""Converts between ranges, in bytes of a leg, and the stored entries of md's bad block log."""

import struct
from collections.abc import Iterable
from itertools import takewhile

from vastskyd.kernel.md import attributes
from vastskyd.model.ranges import Range
from vastskyd.model.units import SECTOR_BYTES

# super_1_load in drivers/md/md.c, and BB_MAX_LEN
ENTRY = struct.Struct("<Q")
_END = 2**64 - 1
_LENGTH_BITS = 10
_ENTRY_MAX_BYTES = 512 * SECTOR_BYTES


def decoded(content: bytes, shift: int = 0) -> tuple[Range, ...]:
    words = takewhile(lambda word: word != _END, (word for (word,) in ENTRY.iter_unpack(content)))
    entries = (divmod(word, 1 << _LENGTH_BITS) for word in words)
    return attributes.data_ranges((first << shift, count << shift) for first, count in entries)


def encoded(ranges: Iterable[Range]) -> bytes:
    return b"".join(
        ENTRY.pack(((at << _LENGTH_BITS) + min(end - at, _ENTRY_MAX_BYTES)) // SECTOR_BYTES)
        for start, end in ranges
        for at in range(start, end, _ENTRY_MAX_BYTES)
    )
