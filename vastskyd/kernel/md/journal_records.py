"""Finds the records before a parity journal's tail that md can still replay.

md also releases the record of a row whose write has failed the array (drivers/md/raid5-cache.c,
r5l_stripe_write_finished). Without redundancy, only that record can repair the torn row. It is
still on the journal, because a failed array appends nothing, unless a leg has discarded it.

A replay that skipped a record would undo writes, so each is checked as md will check it. The format
is in include/uapi/linux/raid/md_p.h. Positions are in blocks.
"""

import struct
from collections.abc import Callable
from functools import cache
from typing import NamedTuple

from vastskyd.model.units import SECTOR_BYTES

BLOCK_BYTES = 4096
BLOCK_SECTORS = BLOCK_BYTES // SECTOR_BYTES

# Magic, checksum, version, used bytes, sequence number and sector.
_HEADER = struct.Struct("<IIB3xIQQ")
# Type and number of sectors. A checksum for each block follows.
_PAYLOAD = struct.Struct("<H2xI8x")
_MAGIC, _VERSION = 0x6433C509, 1
_DATA_OR_PARITY = (0, 1)
_CHECKSUM_BYTES = 4
_RECORD_BLOCKS_MAX = BLOCK_BYTES // _CHECKSUM_BYTES
_CASTAGNOLI = 0x82F63B78


class _Record(NamedTuple):
    """A header, and the checksums of the blocks that follow it."""

    number: int
    checksums: tuple[int, ...]


class Ring:
    """The `count` blocks of the journal of the array `uuid`. `read` returns one of them."""

    def __init__(self, uuid: bytes, count: int, read: Callable[[int], bytes]) -> None:
        self._seed = _crc32c(0xFFFFFFFF, uuid)
        self._count = count
        self._read = read

    def earliest(self, tail: int) -> int:
        """Returns the first of the intact records that lead up to `tail`. It is never at the head,
        which md overwrites before it stores that the replay is complete."""
        if (record := self._record(tail)) is None:
            return tail
        head, following = self._head(tail, record.number)
        first, number = tail, record.number
        while (at := self._before(first, number)) is not None and at != head:
            first, number = at, number - 1
        # If md cannot reach a later record, an earlier one must not overwrite its blocks.
        gap = range(head, head + max(1, (first - head) % self._count))
        others = filter(None, (self._record(at % self._count) for at in gap))
        return tail if any(0 <= each.number - following < self._count for each in others) else first

    def _head(self, at: int, number: int) -> tuple[int, int]:
        """Returns where the intact records end, and the number that the next one would have."""
        while (found := self._record(at)) and found.number == number and self._is_intact(at, found):
            at, number = (at + 1 + len(found.checksums)) % self._count, number + 1
        return at, number

    def _before(self, end: int, number: int) -> int | None:
        for length in range(min(_RECORD_BLOCKS_MAX, self._count)):
            at = (end - 1 - length) % self._count
            record = self._record(at)
            if record and (record.number, len(record.checksums)) == (number - 1, length):
                return at if self._is_intact(at, record) else None
        return None

    def _is_intact(self, at: int, record: _Record) -> bool:
        return all(
            _crc32c(self._seed, self._read(block % self._count)) == checksum
            for block, checksum in enumerate(record.checksums, start=at + 1)
        )

    def _record(self, at: int) -> _Record | None:
        block = self._read(at % self._count)
        magic, checksum, version, used, number, sector = _HEADER.unpack_from(block)
        if (magic, version, sector) != (_MAGIC, _VERSION, at * BLOCK_SECTORS) or used > BLOCK_BYTES:
            return None
        if checksum != _crc32c(self._seed, block[:4] + bytes(_CHECKSUM_BYTES) + block[8:]):
            return None
        checksums, offset = list[int](), _HEADER.size
        while offset + _PAYLOAD.size <= used:
            kind, sectors = _PAYLOAD.unpack_from(block, offset)
            count, first = sectors // BLOCK_SECTORS, offset + _PAYLOAD.size
            offset = first + count * _CHECKSUM_BYTES
            if kind not in _DATA_OR_PARITY or offset > used:
                return None
            checksums += struct.unpack_from(f"<{count}I", block, first)
        return _Record(number, tuple(checksums))


def _crc32c(seed: int, content: bytes) -> int:
    """Computes the kernel's crc32c, which the standard library lacks. Each bit of a CRC is the
    parity of some input bits, and counting those is several times faster than a table."""
    bits = int.from_bytes(content, "little") ^ seed
    return sum(((bits & mask).bit_count() & 1) << n for n, mask in enumerate(_masks(len(content))))


@cache
def _masks(length: int) -> tuple[int, ...]:
    """Returns the input bits on which each bit of the CRC depends."""
    effects, crc = [], 1  # of each input bit, from the last to the first
    for _ in range(8 * length):
        crc = (crc >> 1) ^ (_CASTAGNOLI if crc & 1 else 0)
        effects.append(crc)
    return tuple(int("".join("01"[each >> n & 1] for each in effects), 2) for n in range(32))
