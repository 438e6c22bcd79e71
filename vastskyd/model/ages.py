"""Compares the ages of the disks and the database (docs/internals/safety.md).

Each stores a counter of the other: the database a disk's metadata generation, and a disk the stamp
of a commit. A counter is passed on only once it is durable, so a crash never makes its owner look
older than that copy.
"""

import hmac
from functools import lru_cache

from vastskyd.model.ids import DiskId
from vastskyd.model.record import SparseRecord
from vastskyd.model.revisions import first_revision, generation_of, revision_after_rebuild

Terms = tuple[tuple[int, int], ...]
"""The first and the last stamp of each of the latest manager generations."""

Generations = tuple[tuple[DiskId, int], ...]

TERMS_MAX = 16
WITNESSED_MAX = 64
DATA_STEP = 64
"""The increase of a generation after writes to volumes. A disk that was reverted together with its
manager does not regain that by metadata writes."""
_OFFSETS = 1 << 31


class Stamp(SparseRecord):
    """Identifies a commit. `proof` shows that it exists, even if a restricted host reports it."""

    number: int
    proof: str

    def is_authentic(self, sealing_key: str) -> bool:
        expected = signed(self.number, sealing_key).proof
        return hmac.compare_digest(self.proof.encode(), expected.encode())


class Lineage(SparseRecord):
    """The commits of a database. `witnessed` has the generations of the managers' own disks, which
    may be reverted together with it."""

    terms: Terms
    stamp: Stamp
    witnessed: Generations = ()


@lru_cache(maxsize=1)  # each host's desired state has the same stamp
def signed(number: int, sealing_key: str) -> Stamp:
    digest = hmac.digest(sealing_key.encode(), f"stamp {number}".encode(), "sha256")
    return Stamp(number=number, proof=digest[:16].hex())


def with_term(terms: Terms, generation: int, now_s: float) -> Terms:
    """Starts a term at an arbitrary offset. A database that was rolled back repeats generations,
    but must not reach the stamps that it has lost."""
    first = first_revision(generation) + int(now_s * 1_000_000) % _OFFSETS
    return (*terms, (first, first))[-TERMS_MAX:]


def with_commit(terms: Terms) -> Terms:
    *earlier, (first, last) = terms
    return (*earlier, (first, last + 1))


def lacks(terms: Terms, stamp: int) -> bool:
    """Returns whether a database with these terms certainly lacks the commit."""
    if not terms or generation_of(stamp) < generation_of(terms[0][0]):
        return False
    return not any(first <= stamp <= last for first, last in terms)


def have_forked(one: Terms, other: Terms) -> bool:
    """Returns whether neither database is an earlier state of the other."""
    return bool(one and other) and lacks(one, other[-1][1]) and lacks(other, one[-1][1])


def is_older(generation: int, known: int, *, has_lost_slot: bool) -> bool:
    """Returns whether a disk is older than it once was. A damaged slot may have been its newest."""
    return generation + DATA_STEP * has_lost_slot < known


def reversions(generation: int) -> int:
    """Returns how often a disk has returned with older contents."""
    return generation_of(generation)


def outdating(generation: int) -> int:
    """Returns a generation beside which a disk with this one counts as reverted."""
    return after_reversion(generation) - 1


def is_doubted(generation: int, doubted: int) -> bool:
    """Returns whether a disk's latest reversion is only the doubt of a rebuild."""
    return doubted > 0 and reversions(generation) <= reversions(doubted) + 1


def after_reversion(known: int) -> int:
    """Returns a generation above that of every other image of the disk."""
    return revision_after_rebuild(known)
