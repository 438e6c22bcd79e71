"""Chooses the chunk size of an array's write-intent bitmap.

Before the first write to a chunk, md writes the bitmap to every leg, and the write waits for it.
With the 1 MiB chunks of release 0.2.0, nearly every random write waits. With large chunks, a leg
that was briefly offline is resynced more than necessary. So an array has at least 16 chunks (unless
they would be smaller than 1 MiB), and none is larger than 64 MiB.
"""

from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.model.units import KIB, MIB

_CHUNK_MIN_BYTES = MIB
# Smaller chunks would shorten a resync, but slow down random writes, because the first write to a
# clean chunk waits for the bitmap.
_CHUNK_MAX_BYTES = 64 * MIB
_CHUNKS_MIN = 16


def chunk_bytes(array_bytes: int) -> int:
    """Returns the size of a chunk, a power of two.

    >>> chunk_bytes(200 * MIB) // MIB
    8
    """
    share = max(_CHUNK_MIN_BYTES, array_bytes // _CHUNKS_MIN)
    return min(_CHUNK_MAX_BYTES, 1 << (share.bit_length() - 1))


def options(array_bytes: int) -> tuple[str, str]:
    """Returns mdadm's options for an internal bitmap."""
    return "--bitmap=internal", f"--bitmap-chunk={chunk_bytes(array_bytes) // KIB}K"


def exists(array: Path) -> bool:
    """Returns whether the array has a bitmap. `array` is its directory in sysfs."""
    return sysfs.attribute(array / "bitmap/location") not in (None, "none")


def array_bytes(array: Path) -> int:
    size = sysfs.attribute(array / "component_size") or ""
    return int(size) * KIB if size.isdigit() else 0


def is_coarse(array: Path) -> bool:
    """Returns whether the array's bitmap has chunks as large as a new array's."""
    chunk = sysfs.attribute(array / "bitmap/chunksize") or ""
    return exists(array) and chunk.isdigit() and int(chunk) >= chunk_bytes(array_bytes(array))
