"""Chooses the valid one of a disk's two metadata slots, and the slot to write next.

The slots are written alternately, so the valid one is never overwritten and an interrupted write
leaves the previous metadata intact.
"""

import msgspec

from vastskyd.model.errors import DamagedError
from vastskyd.model.ondisk.disk_metadata import SLOT_OFFSETS_BYTES, DiskDescription
from vastskyd.model.ondisk.disk_metadata_codec import MAGIC, NewerVersionError, decode


class Current(msgspec.Struct, frozen=True):
    """The valid metadata.

    `other_damaged` describes any damage to the other slot, which the next write repairs.
    `is_alone`: the other slot is damaged or blank.
    """

    description: DiskDescription
    generation: int
    slot: int
    other_damaged: str = ""
    is_alone: bool = False


class Empty(msgspec.Struct, frozen=True):
    """The disk has no vastskyd metadata."""


class Damaged(msgspec.Struct, frozen=True):
    """The metadata cannot be used. `generation` is the highest of an intact slot, or 0."""

    message: str
    generation: int = 0


class NeedsUpgrade(msgspec.Struct, frozen=True):
    """A later release wrote the newest metadata. This release must not change it."""

    message: str
    generation: int


class NextWrite(msgspec.Struct, frozen=True):
    slot: int
    generation: int


Found = Current | Empty | Damaged | NeedsUpgrade


def choose(slots: tuple[bytes, ...]) -> Found:
    """Returns the newest intact metadata.

    If one slot has a later format, the other slot is not used: its epochs may be outdated.
    """
    whole: list[Current] = []
    damaged: list[str] = []
    for index, content in enumerate(slots):
        if not content.startswith(MAGIC):
            continue
        try:
            description, generation = decode(content)
        except NewerVersionError as error:
            return NeedsUpgrade(error.message, error.generation)
        except DamagedError as error:
            damaged.append(f"slot {index}: {error.message}")
        else:
            whole.append(Current(description, generation, index))
    if not whole:
        return Damaged("; ".join(damaged)) if damaged else Empty()
    newest = max(whole, key=lambda current: current.generation)
    for current in whole:
        if current.generation == newest.generation and current.description != newest.description:
            return Damaged(
                f"both slots have generation {newest.generation} but differ", newest.generation
            )
    return msgspec.structs.replace(newest, other_damaged="; ".join(damaged), is_alone=not whole[1:])


def next_slot(found: Found) -> NextWrite:
    """Returns the slot and the generation for the next write.

    When a disk with old metadata is enrolled, both slots must be written, so that none of the old
    metadata remains.
    """
    match found:
        case Current():
            return NextWrite((found.slot + 1) % len(SLOT_OFFSETS_BYTES), found.generation + 1)
        case Damaged() | NeedsUpgrade():
            return NextWrite(0, found.generation + 1)
        case Empty():
            return NextWrite(0, 1)
