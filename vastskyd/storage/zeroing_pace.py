"""Decides when a disk is idle enough for background zeroing, and how much to zero at once."""

from vastskyd.model.units import MIB, align_down
from vastskyd.ports.disks import Activity

FIRST_CHUNK_BYTES = 4 * MIB
# The time that a chunk should take, and so the longest that other requests wait behind it.
CHUNK_S = 0.25
# The shortest pause after a chunk, in which the requests of others are counted.
PAUSE_S = 0.1
# A disk that was busy has to be idle for this long.
IDLE_S = 2.0

_GROWTH_MAX = 4
_BUSY_SHARE = 0.05
_BUSY_REQUESTS_S = 100


def is_busy(before: Activity, after: Activity, elapsed_s: float) -> bool:
    """Returns whether a disk had more than occasional requests between two samples."""
    return (
        after.waiting > 0
        or after.took_s - before.took_s > _BUSY_SHARE * elapsed_s
        or after.done - before.done > _BUSY_REQUESTS_S * elapsed_s
    )


def next_chunk_bytes(chunk_bytes: int, took_s: float) -> int:
    """Returns the size of the chunk that follows one that took `took_s`.

    >>> [next_chunk_bytes(8 * MIB, took_s) // MIB for took_s in (0, 0.125, 1, 60)]
    [32, 16, 2, 1]
    """
    factor = CHUNK_S / max(took_s, CHUNK_S / _GROWTH_MAX)
    return max(MIB, align_down(int(chunk_bytes * factor)))
