"""A journal's tail is moved back only over records that md would accept."""

import random
import struct

import pytest
from awscrt.checksums import crc32c

from vastskyd.kernel.md.journal_records import Ring

UUID = bytes(range(16))


def checksum(block: bytes) -> bytes:
    return struct.pack("<I", crc32c(UUID + block) ^ 0xFFFFFFFF)


def journal(count: int, numbers: list[int]) -> list[bytes]:
    """Each record has a header, a block of data and two of parity."""
    ring, rng = [bytes(4096)] * count, random.Random(1)
    for index, number in enumerate(numbers):
        at, blocks = 4 * index % count, [rng.randbytes(4096) for _ in range(3)]
        payloads = struct.pack("<HHIQ", 0, 0, 8, 0) + checksum(blocks[0])
        payloads += struct.pack("<HHIQ", 1, 0, 16, 0) + checksum(blocks[1]) + checksum(blocks[2])
        header = struct.pack("<IIIIQQ", 0x6433C509, 0, 1, 32 + len(payloads), number, 8 * at)
        header = (header + payloads).ljust(4096, b"\0")
        for offset, block in enumerate((header[:4] + checksum(header) + header[8:], *blocks)):
            ring[(at + offset) % count] = block
    return ring


def earliest(ring: list[bytes], tail: int) -> int:
    return Ring(UUID, len(ring), ring.__getitem__).earliest(tail)


@pytest.mark.parametrize(
    ("count", "numbers", "tail", "expected"),
    [
        pytest.param(30, [5, 6, 7, 8], 8, 0, id="all"),
        pytest.param(30, [5, 10006, 10007], 8, 4, id="since the last replay"),
        pytest.param(14, [1, 2, 3, 4, 5], 2, 8, id="around the end"),
        pytest.param(16, [1, 2, 3, 4], 8, 4, id="not the head"),
        pytest.param(30, [5, 6], 8, 8, id="no record at the tail"),
    ],
)
def test_earliest_record(count: int, numbers: list[int], tail: int, expected: int) -> None:
    assert earliest(journal(count, numbers), tail) == expected


@pytest.mark.parametrize("damaged", range(4, 8))
def test_it_does_not_pass_a_damaged_block(damaged: int) -> None:
    ring = journal(30, [5, 6, 7, 8])
    ring[damaged] = ring[damaged][:-1] + bytes([ring[damaged][-1] ^ 1])
    assert earliest(ring, 12) == 8


@pytest.mark.parametrize("damaged", [5, 8, 9, 15])
def test_the_tail_stays_if_md_would_not_reach_a_later_record(damaged: int) -> None:
    ring = journal(30, [5, 6, 7, 8])
    ring[damaged] = bytes(4096)
    assert earliest(ring, 4) == 4
