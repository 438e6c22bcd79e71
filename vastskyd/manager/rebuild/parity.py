"""Rebuilds the geometry of segments with parity, and stands in for journals that were not found."""

from collections.abc import Iterable
from itertools import chain

import msgspec

from vastskyd.manager.rebuild.inventory_index import LocatedExtent
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.parity import (
    JOURNAL_INDEXES,
    Parity,
    is_journal,
    journal_copies,
    journal_length,
)
from vastskyd.model.cluster.records import DEFAULT_LAYOUT, Layout, Segment
from vastskyd.model.ondisk.disk_metadata import ExtentRecord


def volume_layout(record: ExtentRecord) -> Layout:
    """Returns the layout that the record's volume has, or is being converted to."""
    if record.volume_layout is not None:
        return record.volume_layout
    if record.copies > 1 and not LAYOUTS[record.layout].redundant:
        return DEFAULT_LAYOUT
    return record.layout


def leg_count(record: ExtentRecord) -> int:
    return record.parity.legs if record.parity else record.segment_copies or record.copies


def journal_indexes(found: Iterable[LocatedExtent]) -> list[int]:
    return sorted({each.record.segment for each in found if is_journal(each.record.segment)})


def with_parity(
    segments: tuple[Segment, ...], layout: Layout, legs: int, journals: list[int]
) -> tuple[Segment, ...]:
    """Gives the volume's geometry to the segments of which no leg was found.

    They first take the `journals` that no other segment names. These may be theirs, and must not be
    wiped while their hosts are missing.
    """
    parity_legs = LAYOUTS[layout].parity_legs
    named = {each.parity.journal for each in segments if each.parity is not None}
    unused = (index for index in JOURNAL_INDEXES if index not in journals)
    free = (index for index in chain(journals, unused) if index not in named)
    return tuple(
        msgspec.structs.replace(
            segment,
            parity=Parity(
                data_legs=legs - parity_legs, parity_legs=parity_legs, journal=next(free)
            ),
        )
        if parity_legs and not segment.legs
        else segment
        for segment in segments
    )


def as_journal(journal: Segment, owner: Segment, parity: Parity) -> Segment:
    """Returns the journal with the properties that it has even if none of its legs was found."""
    return msgspec.structs.replace(
        journal,
        layout=Layout.RAID1,
        length_bytes=journal.length_bytes or journal_length(owner.length_bytes),
        copies=journal.copies or journal_copies(parity.parity_legs),
    )
