"""Defines the members of a simulated md array, and the metadata that md stores on each."""

from dataclasses import dataclass

from vastskyd.ports.md import MemberState
from vastskyd.simulator.kernel.blocks import Block


@dataclass(frozen=True)
class LegSuper:
    """md's superblock on a leg.

    `size_bytes` is the used length of each leg. `roles` holds the number and slot of each working
    member. `recovering` and `by_bitmap` describe this leg.
    """

    array_uuid: str
    size_bytes: int
    copies: int
    events: int
    clean: bool
    member: int
    roles: tuple[tuple[int, int], ...]
    recovering: bool
    by_bitmap: bool
    write_mostly: bool = False
    level: int = 1
    journal_failed: bool = False
    bad: frozenset[int] = frozenset()
    marked: frozenset[int] = frozenset()
    listed: tuple[tuple[int, bytes], ...] = ()


@dataclass(frozen=True)
class LegBitmap:
    """A write-intent bitmap with one bit per grain.

    A leg whose event count is below `events_cleared` needs a full resync.
    """

    bits: int
    events_cleared: int


@dataclass
class Member:
    """A leg of the array.

    `todo` holds the grains that it still lacks while RECOVERING, and `repairs` the writes to it
    that bypass md. `bad` are the grains in its bad block log, and `marked` those with a marker.
    `listed` has the digests of grains that were logged when it joined.
    Writes leave out the bad grains of a `protected` member, as with md's flag write_error.
    A member that has `refused` a write also has its flag want_replacement.
    """

    block: Block
    number: int
    slot: int | None
    state: MemberState
    todo: int = 0
    by_bitmap: bool = False
    pending: int = 0
    repairs: int = 0
    corrected: int = 0
    protected: bool = False
    refused: bool = False
    write_mostly: bool = False
    bad: frozenset[int] = frozenset()
    marked: frozenset[int] = frozenset()
    listed: tuple[tuple[int, bytes], ...] = ()

    def still_listed(self) -> tuple[tuple[int, bytes], ...]:
        return tuple(each for each in self.listed if each[0] in self.bad)
