"""Finds the rows for a range of a multipart object without reading those of all its parts.

The map has the offset and the number of every STEP-th part. It is stored in the version's `data`
column, which is otherwise unused if the version has files.
"""

import itertools
import struct
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Mapping
from typing import Final, NamedTuple

from vastskyd.objects.index.database import Session
from vastskyd.objects.values import PART_NUMBER_MAX, ObjectInfo

STEP: Final = 8
_ENTRY: Final = struct.Struct("<QH")


class Window(NamedTuple):
    """The parts numbered `first` to `last` hold the bytes [start, end)."""

    start: int
    first: int
    end: int
    last: int


def build(sizes: Mapping[int, int]) -> bytes:
    """Encodes the map of `sizes`, which is by ascending part number. Few parts need no map."""
    entries = list(zip(itertools.accumulate(sizes.values(), initial=0), sizes, strict=False))
    return b"".join(_ENTRY.pack(*each) for each in entries[::STEP]) if len(sizes) > STEP else b""


def entry(encoded: bytes, position: int) -> tuple[int, int]:
    """Returns the offset and the number of the part that has `position * STEP` predecessors."""
    return _ENTRY.unpack_from(encoded, position * _ENTRY.size) if encoded else (0, 1)


def window(encoded: bytes, size: int, start: int, end: int) -> Window:
    """Returns parts that cover the bytes [start, end) of an object of `size`.

    >>> window(build(dict.fromkeys(range(1, 21), 10)), 200, 85, 160)
    Window(start=80, first=9, end=160, last=16)
    """

    def offset(position: int) -> int:
        return entry(encoded, position)[0]

    positions = range(len(encoded) // _ENTRY.size)
    low = bisect_right(positions, start, key=offset) - 1
    high = bisect_left(positions, end, low, key=offset)
    stop, following = entry(encoded, high) if high in positions else (size, PART_NUMBER_MAX + 1)
    return Window(*entry(encoded, low), stop, following - 1)


async def save(session: Session, bucket: str, info: ObjectInfo, encoded: bytes) -> None:
    sql = """UPDATE versions SET data_crc = $5, data = $6
        WHERE bucket = $1 AND key = $2 AND sequence = $3 AND content = $4"""
    version = (bucket, info.key, info.sequence, info.content)
    await session.run(sql, *version, zlib.crc32(encoded), encoded)
