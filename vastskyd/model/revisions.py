"""Chooses epochs and revisions that are higher than any issued before the database was lost.

The upper half of a segment's revision counts database rebuilds, and the lower half counts changes
since then. Metadata on a disk that was offline during a rebuild is therefore always older than any
later decision.
"""

_CHANGES_BITS = 32

# Hosts that were unreachable may have seen later manager generations and later epochs.
_GENERATIONS_MARGIN = 1 << 16
_EPOCHS_MARGIN = 1000


def generation_of(revision: int) -> int:
    return revision >> _CHANGES_BITS


def first_revision(generation: int) -> int:
    """Returns the revision that precedes the first one of a manager generation."""
    return generation << _CHANGES_BITS


def revision_after_rebuild(revision: int) -> int:
    """Returns the first revision after the next rebuild.

    >>> revision_after_rebuild(7) == revision_after_rebuild(0) == 1 << 32
    True
    """
    return ((revision >> _CHANGES_BITS) + 1) << _CHANGES_BITS


def generation_after_rebuild(document_revision: int) -> int:
    """Returns a manager generation that is higher than any earlier one."""
    return generation_of(document_revision) + _GENERATIONS_MARGIN


def epoch_after_rebuild(epoch: int) -> int:
    """Returns an epoch higher than any earlier one, unless the rebuild missed very many."""
    return epoch + _EPOCHS_MARGIN
