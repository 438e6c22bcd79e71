"""Defines the geometry of segments with parity, and the numbers of their journals and arrays."""

from collections.abc import Container
from itertools import chain
from typing import Final

from vastskyd.model.record import SparseRecord
from vastskyd.model.units import KIB, MIB, align_up

CHUNK_BYTES: Final = 64 * KIB
"""How much of each leg belongs to one stripe."""

JOURNAL_INDEXES: Final = range(5000, 10_000)
"""The segment indexes of journals. Data segments stay below, and device names allow four digits."""

_JOURNAL_SHIFT: Final = 16
_JOURNAL_MIN_BYTES: Final = 8 * MIB
_JOURNAL_MAX_BYTES: Final = 64 * MIB
_JOURNAL_SHARE: Final = 16


class Parity(SparseRecord):
    """The geometry of an md raid5 or raid6 array. It never changes: other geometries are copies."""

    data_legs: int
    """How many legs are needed to read or write."""
    parity_legs: int
    """How many legs may be lost: 1 for raid5, 2 for raid6."""
    journal: int
    """The index of the mirrored segment that holds the array's journal."""

    @property
    def legs(self) -> int:
        return self.data_legs + self.parity_legs


def is_journal(index: int) -> bool:
    return index in JOURNAL_INDEXES


def journal_length(data_bytes: int) -> int:
    share_bytes = align_up(data_bytes // _JOURNAL_SHARE)
    return max(_JOURNAL_MIN_BYTES, min(share_bytes, _JOURNAL_MAX_BYTES))


def journal_copies(parity_legs: int) -> int:
    """Returns the fewest copies that leave a recovery quorum after `parity_legs` failures."""
    return 2 * parity_legs


def next_journal(last: int, used: Container[int]) -> int:
    """Returns the index of a new journal. Indexes are used in turn, because a head may still have
    the arrays of a released one.

    >>> next_journal(0, ()), next_journal(5003, ()), next_journal(9999, (5000,))
    (5000, 5004, 5001)
    """
    later = range(max(last + 1, JOURNAL_INDEXES.start), JOURNAL_INDEXES.stop)
    return next(each for each in chain(later, JOURNAL_INDEXES) if each not in used)


def array_number(index: int, parity: Parity | None) -> int:
    """Returns the number in the md UUID of a segment's array.

    A segment has two arrays while it is copied to another geometry. Their journals differ.

    >>> hex(array_number(3, Parity(data_legs=2, parity_legs=1, journal=5000)))
    '0x13880003'
    """
    return index if parity is None else parity.journal << _JOURNAL_SHIFT | index


def split_array_number(number: int) -> tuple[int, int]:
    """Returns an array's segment index, and its journal's index or 0."""
    journal, index = divmod(number, 1 << _JOURNAL_SHIFT)
    return index, journal
