"""Checks the sizes of new volumes, places them, and calculates the largest size that fits."""

from collections.abc import Callable

import msgspec

from vastskyd.manager.state.space.placement import (
    FreeSpace,
    PlacedSegment,
    PlacementPolicy,
    find_places,
    group_by_sector_size,
    place_in_groups,
)
from vastskyd.manager.state.space.shortage import (
    SIZE_DECIMALS,
    class_note,
    no_space_error,
    why_not_taken,
    why_taken,
)
from vastskyd.model.cluster.layouts import LAYOUTS, SINGLE_COPY
from vastskyd.model.cluster.records import COPIES_MAX, Layout
from vastskyd.model.errors import InvalidError, NoSpaceError
from vastskyd.model.ids import DiskId
from vastskyd.model.units import (
    GRAIN_BYTES,
    KIB,
    MIB,
    SECTOR_BYTES,
    align_down,
    align_up,
    exact_size,
    format_size,
    parse_size,
)

GUEST_DISK_MIN_BYTES = 64 * KIB
VOLUME_MIN_BYTES = 8 * MIB

# The largest size is exact up to this many disks, and within 1/256 with more, because the
# calculation blocks the manager.
_EXACT_DISKS_MAX = 100

# New volumes are placed on at least this many of the emptiest nodes.
_NODES_MIN = 32
_NODES_PER_EXTENT = 4


def place_volume(
    size_bytes: int, spaces: list[FreeSpace], policy: PlacementPolicy
) -> tuple[PlacedSegment, ...]:
    """Returns the volume's segments, as few as possible, or raises NoSpaceError."""
    placed = _placed(size_bytes, spaces, policy)
    if placed is None:
        error = no_space_error(size_bytes, largest_size(spaces, policy, size_bytes), spaces, policy)
        asked = exact_size(min(align_up(size_bytes), policy.size_max_bytes))
        explain = f"`vastskyctl volume explain {asked} --copies {policy.copies}`"
        if policy.parity_legs:
            layout = next(k for k, v in LAYOUTS.items() if v.parity_legs == policy.parity_legs)
            explain = (
                f"`vastskyctl volume explain {asked} --layout {layout} --legs {policy.copies}`"
            )
        if policy.disk_class:
            explain = f"{explain[:-1]} --class {policy.disk_class}`"
        hint = f"{error.hint}; {explain} shows the details for each disk"
        raise NoSpaceError(error.message + class_note(policy.disk_class), hint=hint)
    return placed


def place_on_emptiest(
    size_bytes: int, spaces: Callable[[int], list[FreeSpace]], policy: PlacementPolicy
) -> tuple[PlacedSegment, ...] | None:
    """Places the volume on the disks of some of the emptiest nodes, or returns None if it
    does not fit there. `spaces` returns the free space of that many nodes."""
    extents = policy.copies * -(-size_bytes // policy.segment_max_bytes)
    return _placed(size_bytes, spaces(max(_NODES_MIN, _NODES_PER_EXTENT * extents)), policy)


def _placed(
    size_bytes: int, spaces: list[FreeSpace], policy: PlacementPolicy
) -> tuple[PlacedSegment, ...] | None:
    if size_bytes > policy.size_max_bytes:
        return None
    return find_places(align_up(size_bytes), spaces, policy)


def largest_size(
    spaces: list[FreeSpace], policy: PlacementPolicy, refused_bytes: int | None = None
) -> int:
    """Returns the largest size of a volume that fits now, rounded down to a few digits; 0 if none
    fits. `refused_bytes` is a size that is known not to fit."""
    groups = group_by_sector_size(spaces, policy)
    free_bytes = max((group.free_bytes for group in groups), default=0)
    most_bytes = free_bytes * policy.data_legs // policy.copies
    end_bytes = min(most_bytes, policy.size_max_bytes) // GRAIN_BYTES * GRAIN_BYTES + GRAIN_BYTES
    if refused_bytes is not None:
        end_bytes = min(end_bytes, align_up(refused_bytes))
    if end_bytes <= VOLUME_MIN_BYTES or place_in_groups(VOLUME_MIN_BYTES, groups) is None:
        return 0
    if (
        end_bytes > policy.size_max_bytes
        and place_in_groups(policy.size_max_bytes, groups) is not None
    ):
        return policy.size_max_bytes
    fits_bytes = VOLUME_MIN_BYTES
    while tried_bytes := _between(fits_bytes, end_bytes, exact=len(spaces) <= _EXACT_DISKS_MAX):
        if place_in_groups(align_up(tried_bytes), groups) is None:
            end_bytes = align_up(tried_bytes)
        else:
            fits_bytes = tried_bytes
    return fits_bytes


def _between(fits_bytes: int, end_bytes: int, *, exact: bool) -> int:
    """Returns the next size to try in the bisection, or 0 if the bounds are close enough."""
    if not exact and end_bytes - fits_bytes <= fits_bytes // 256:
        return 0
    for size_bytes in (align_down((fits_bytes + end_bytes) // 2), end_bytes - GRAIN_BYTES):
        tried_bytes = parse_size(format_size(size_bytes, SIZE_DECIMALS))
        if align_up(tried_bytes) > align_up(fits_bytes):
            return tried_bytes
    return 0


class DiskShare(msgspec.Struct, frozen=True):
    """How many bytes of a volume a disk would take, and the reason."""

    disk: DiskId
    takes_bytes: int
    reason: str


class Explanation(msgspec.Struct, frozen=True):
    """The result of a trial placement.

    `error` says why the volume does not fit, and `largest_bytes` is the largest size that does.
    """

    error: NoSpaceError | None
    largest_bytes: int
    disks: tuple[DiskShare, ...]
    placed: tuple[PlacedSegment, ...] = ()


def explain_volume(
    size_bytes: int, spaces: list[FreeSpace], policy: PlacementPolicy
) -> Explanation:
    """Returns whether the volume would fit, and a reason for each disk."""
    placed = _placed(size_bytes, spaces, policy)
    if placed is None:
        largest_bytes = largest_size(spaces, policy, size_bytes)
        error = no_space_error(size_bytes, largest_bytes, spaces, policy)
        disks = [
            DiskShare(space.disk, 0, why_not_taken(size_bytes, space, policy)) for space in spaces
        ]
        return Explanation(error, largest_bytes, tuple(disks))
    extents = [extent for segment in placed for extent in segment.all_extents()]
    taken = dict.fromkeys((space.disk for space in spaces), 0)
    for extent in extents:
        taken[extent.disk] += extent.length_bytes
    sizes = {space.location.sector_bytes for space in spaces if taken[space.disk]}
    return Explanation(
        None,
        max(largest_size(spaces, policy), size_bytes),
        tuple(
            DiskShare(space.disk, taken[space.disk], why_taken(space, extents, max(sizes)))
            for space in spaces
        ),
        placed,
    )


def rounded_size(size_bytes: int, sector_bytes: int = 0, *, for_guest: bool) -> int:
    """Returns the size of the device for a requested size.

    A guest disk has exactly that size, while its segments cover whole MiB. The rest is never
    written, so it reads as zeros when the volume grows. It has large sectors only if its backup
    could not be restored to other disks.
    """
    unit_bytes = sector_bytes or SECTOR_BYTES
    return -(-size_bytes // unit_bytes) * unit_bytes if for_guest else align_up(size_bytes)


def check_guest_size(size_bytes: int) -> None:
    if size_bytes < GUEST_DISK_MIN_BYTES:
        raise InvalidError(
            f"{format_size(size_bytes)} is too small for a guest disk",
            hint=f"ask for {format_size(GUEST_DISK_MIN_BYTES)} or more",
        )


def check_size(size_bytes: int) -> None:
    if size_bytes < VOLUME_MIN_BYTES:
        raise InvalidError(
            f"{format_size(size_bytes)} is too small for a volume",
            hint=f"ask for {format_size(VOLUME_MIN_BYTES)} or more; a guest disk may be smaller",
        )


def wanted_copies(size_bytes: int, copies: int, layout: Layout) -> tuple[int, Layout]:
    """Returns the number of copies and the layout of a new volume without parity. One copy means
    the linear layout, and the other way round."""
    check_size(size_bytes)
    wanted = copies if LAYOUTS[layout].redundant else 1
    if not 1 <= wanted <= COPIES_MAX:
        raise InvalidError(
            f"a volume cannot have {copies} copies", hint=f"ask for 1 to {COPIES_MAX}"
        )
    return wanted, SINGLE_COPY if wanted == 1 else layout
