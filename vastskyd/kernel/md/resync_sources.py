"""Decides whether a stopped raid1 array needs a resync, and from which leg md should copy.

md copies from the leg in the lowest slot, and reads that leg ahead of the resync
(drivers/md/raid1.c: raid1_sync_request, choose_first_rdev). A doubtful leg therefore gets a later
slot. It stays in the array, because md may need it for a sector that the others cannot read.
"""

from collections.abc import Collection, Mapping
from typing import NamedTuple


class LegView(NamedTuple):
    """What a leg's superblock and bitmap say. `slots` has the slot of each working member, by its
    device number."""

    number: int
    events: int
    slots: Mapping[int, int]
    is_clean: bool
    is_degraded: bool
    has_bits: bool


def is_unclean(legs: Collection[LegView], *, crashed: bool) -> bool:
    """An array is marked as clean after a few idle seconds, but only a stop clears its bitmap at
    once. A degraded array keeps bits even then."""
    return any(
        not leg.is_clean or (leg.has_bits and (crashed or not leg.is_degraded)) for leg in legs
    )


def new_slots(legs: Mapping[str, LegView], doubtful: tuple[str, ...]) -> dict[int, int]:
    """Returns one table of slots for all legs, which may have different ones after an interruption.
    Absent members keep their slots. It is empty if the newest legs disagree about the members."""
    events = max(leg.events for leg in legs.values())
    newest, *others = (leg.slots for leg in legs.values() if leg.events == events)
    if any(each.keys() != newest.keys() for each in others):
        return {}
    ranks = {name: rank for rank, name in enumerate(doubtful)}
    order = sorted(
        (ranks.get(name, -1), newest[leg.number], leg.number)
        for name, leg in legs.items()
        if leg.number in newest
    )
    slots = sorted(slot for _, slot, _ in order)
    return {**newest, **{number: slot for (_, _, number), slot in zip(order, slots, strict=True)}}
