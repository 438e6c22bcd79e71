"""Digests of the sectors that a raid1 leg had logged as bad when it joined its array.

md's log cannot show that such a sector was overwritten, but a different digest does. An equal one
proves nothing, so a collision only loses evidence. Offsets are in bytes of the leg.
"""

import zlib
from collections.abc import Iterable

from vastskyd.model.ranges import Range, merged
from vastskyd.model.units import SECTOR_BYTES

DIGEST_BYTES = 4

Digests = tuple[tuple[int, bytes], ...]
"""Runs of sectors: the offset of each run, and one digest for each of its sectors."""


def digests_of(content: bytes) -> bytes:
    sectors = (content[at : at + SECTOR_BYTES] for at in range(0, len(content), SECTOR_BYTES))
    return b"".join(zlib.crc32(each).to_bytes(DIGEST_BYTES, "little") for each in sectors)


def listed_ranges(listed: Digests) -> tuple[Range, ...]:
    return merged((at, at + len(run) // DIGEST_BYTES * SECTOR_BYTES) for at, run in listed)


def within(listed: Digests, ranges: Iterable[Range]) -> Digests:
    """Returns the digests of the sectors in these ranges.

    >>> within(((512, b"aaaabbbbcccc"),), [(0, 1024), (1536, 4096)])
    ((512, b'aaaa'), (1536, b'cccc'))
    """
    found, ranges = [], merged(ranges)
    for at, run in listed:
        stop = at + len(run) // DIGEST_BYTES * SECTOR_BYTES
        for start, end in ranges:
            if start < stop and at < end:
                first = max(start, at)
                found.append((first, run[_length(first - at) : _length(end - at)]))
    return tuple(found)


def overwritten(listed: Digests, at: int, content: bytes, marker: bytes) -> tuple[Range, ...]:
    """Returns the listed sectors that have other digests in `content`, which begins at `at`.

    A sector that begins with the `marker` does not count: a slow leg may get it after its list.

    >>> overwritten(((512, digests_of(bytes(1024))),), 0, b"x" * 1024 + bytes(512), b"m")
    ((512, 1024),)
    """
    found = []
    for start, run in within(listed, [(at, at + len(content))]):
        for position in range(0, len(run), DIGEST_BYTES):
            sector = start + position // DIGEST_BYTES * SECTOR_BYTES
            now = digests_of(content[sector - at : sector - at + SECTOR_BYTES])
            if not (run.startswith(now, position) or content.startswith(marker, sector - at)):
                found.append((sector, sector + SECTOR_BYTES))
    return merged(found)


def _length(data_bytes: int) -> int:
    return data_bytes // SECTOR_BYTES * DIGEST_BYTES
