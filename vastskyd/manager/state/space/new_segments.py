"""Places new segments and their journals, and creates their records."""

from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from itertools import chain

import msgspec

from vastskyd.manager.state.absences import (
    absence_hint,
    absent_nodes,
    absent_spaces,
    awaits_storage_host,
    describe_absences,
    wiping_note,
    with_absences,
    with_wipes,
)
from vastskyd.manager.state.context import NotYetError, PlanningContext, placement_policy
from vastskyd.manager.state.pools import STEP_MIN_BYTES, thin_data_bytes, thin_space, with_metadata
from vastskyd.manager.state.space.capacity import place_on_emptiest, place_volume
from vastskyd.manager.state.space.fewer_copies import Reduction, find_reduction
from vastskyd.manager.state.space.geometry import full_copies, with_own_layout
from vastskyd.manager.state.space.leg_placement import can_hold
from vastskyd.manager.state.space.placement import (
    POOL_SEGMENTS_MAX,
    SEGMENTS_MAX,
    FreeSpace,
    PlacedSegment,
    PlacementPolicy,
    count_separate,
    find_places,
)
from vastskyd.manager.state.space.sector_sizes import sector_bytes, sector_size_note
from vastskyd.manager.state.space.shortage import fewer_legs_hint, join_names
from vastskyd.manager.state.support import check_reported
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.parity import Parity, next_journal
from vastskyd.model.cluster.pools import Pool
from vastskyd.model.cluster.records import Layout, Leg, LegState, Role, Segment, Volume
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.units import align_down, align_up, format_above, format_size

Placed = tuple[PlacedSegment, ...]

# How much larger than the largest other volume a thin volume may be.
_THIN_FACTOR = 8


def _new_legs(
    context: PlanningContext, volume: Volume, index: int, placed: PlacedSegment
) -> tuple[Leg, ...]:
    return tuple(
        Leg(
            extent=context.new_extent(volume, index, each).id,
            state=LegState.IN_SYNC,
            since_s=context.wall_s,
            transport=volume.transport,
        )
        for each in placed.extents
    )


def new_segment(
    context: PlanningContext, volume: Volume, index: int, placed: PlacedSegment
) -> tuple[Volume, Segment]:
    """Returns a segment with new extents, which their hosts have yet to prepare, and the volume
    with its journal. Neither is stored. Without a journal, it is mirrored for the time being if the
    volume has parity."""
    legs, layout, parity = _new_legs(context, volume, index, placed), volume.layout, None
    count, parity_legs = len(legs), LAYOUTS[layout].parity_legs
    if placed.journal is not None:
        volume = _with_journal(context, volume, placed.journal)
        parity = Parity(
            data_legs=count - parity_legs, parity_legs=parity_legs, journal=volume.last_journal
        )
    elif parity_legs:
        count, layout = full_copies(layout, count), Layout.RAID1
    segment = Segment(
        index=index,
        length_bytes=placed.length_bytes,
        legs=legs,
        # Without an array there is nothing to create: the extent already reads as zeros.
        initialised=not LAYOUTS[layout].has_array,
        parity=parity,
    )
    return volume, with_own_layout(volume, segment, layout, count)


def new_segments(
    context: PlanningContext, volume: Volume, placed: Placed, metadata_bytes: int
) -> tuple[Volume, tuple[Segment, ...]]:
    """Returns the segments that follow the volume's present ones and start with this much thin
    metadata, and the volume with their journals."""
    segments = []
    for index, each in enumerate(placed, start=len(volume.all_segments())):
        volume, segment = new_segment(context, volume, index, each)
        segments.append(segment)
    return volume, with_metadata(tuple(segments), metadata_bytes)


def _with_journal(context: PlanningContext, volume: Volume, placed: PlacedSegment) -> Volume:
    index = next_journal(volume.last_journal, {journal.index for journal in volume.journals})
    journal = Segment(
        index=index,
        length_bytes=placed.length_bytes,
        legs=_new_legs(context, volume, index, placed),
        layout=Layout.RAID1,
        copies=len(placed.extents),
    )
    return msgspec.structs.replace(volume, journals=(*volume.journals, journal), last_journal=index)


def with_journals(volume: Volume, segments: Iterable[Segment]) -> tuple[Segment, ...]:
    """Returns the segments, and then the journals of their present arrays."""
    segments = tuple(segments)
    wanted = {each.parity.journal for each in segments if each.parity is not None}
    return (*segments, *(each for each in volume.journals if each.index in wanted))


def release_legs(
    context: PlanningContext, volume: Volume, legs: Iterable[Leg], parity: Parity | None
) -> Volume:
    """Releases the legs of an array and its journal. Returns the volume without that journal."""
    gone = [each for each in volume.journals if parity and each.index == parity.journal]
    for leg in chain(legs, *(journal.all_legs() for journal in gone)):
        context.release_extent(leg.extent)
    journals = tuple(each for each in volume.journals if each not in gone)
    return msgspec.structs.replace(volume, journals=journals)


def suitable(
    context: PlanningContext, volume: Volume, spaces: Iterable[FreeSpace]
) -> list[FreeSpace]:
    """Returns the disks that have the volume's sector size and class, on hosts that support it."""
    sectors_bytes = sector_bytes(context, volume)
    return [
        space
        for space in spaces
        if space.location.sector_bytes == sectors_bytes and can_hold(context, space, volume)
    ]


def segments_max(volume: Volume) -> int:
    return SEGMENTS_MAX if volume.pool is None else POOL_SEGMENTS_MAX


def policy_for(context: PlanningContext, volume: Volume) -> PlacementPolicy:
    policy = placement_policy(
        context, volume.copies, volume.layout, volume.disk_class, volume.home, volume.key_id
    )
    return msgspec.structs.replace(policy, sector_bytes=sector_bytes(context, volume))


def place_for(context: PlanningContext, volume: Volume, size_bytes: int) -> Placed:
    """Returns where more segments of the volume would be stored. Raises NoSpaceError."""
    policy = policy_for(context, volume)
    try:
        return _place(
            context, size_bytes, policy, partial(suitable, context, volume), inherited=True
        )
    except NoSpaceError as error:
        # A host that has not reported seems to lack what the volume needs.
        nodes = sorted({space.node for space in context.free_spaces()})
        unfit = (n for n in nodes if context.node_status[n].lacks_for(volume, Role.STORAGE))
        check_reported(context, unfit, NoSpaceError)
        message = error.message + sector_size_note(context, volume)
        raise NoSpaceError(message, hint=error.hint) from error


def place_more(
    context: PlanningContext, volume: Volume, size_bytes: int, metadata_bytes: int
) -> tuple[Volume, tuple[Segment, ...]]:
    """Returns `new_segments` of this total size. Raises NoSpaceError if they do not fit."""
    placed = place_for(context, volume, size_bytes)
    count = len(volume.all_segments())
    if count + len(placed) > segments_max(volume):
        raise ConflictError(
            f"volume {volume.name} has {count} segments and would get {len(placed)}"
            f" more; the maximum is {segments_max(volume)}",
            hint="copy it to a new volume, which has as few as possible",
        )
    return new_segments(context, volume, placed, metadata_bytes)


def place_new(
    context: PlanningContext, size_bytes: int, policy: PlacementPolicy, pool: Pool | None
) -> tuple[Placed, int]:
    """Returns the segments of a new volume, and how much of them is thin metadata. A thin volume,
    which has a `pool`, starts smaller if the disks are short of space. Raises NoSpaceError."""
    if pool is None:
        return _place_anywhere(context, size_bytes, policy), 0
    check_thin_size(size_bytes, policy)
    zeroed = not pool.unzeroed or bool(policy.parity_legs)
    space, spaces = (
        thin_space(thin_data_bytes(size_bytes, zeroed=zeroed), pool),
        policy.eligible(context.free_spaces()),
    )
    while space.data_bytes > STEP_MIN_BYTES and not find_places(space.total_bytes, spaces, policy):
        if (fewer := find_reduction(context, policy, spaces)) and fewer.place(space.total_bytes):
            break
        space = thin_space(max(STEP_MIN_BYTES, align_down(space.data_bytes // 2)), pool)
    try:
        return _place_anywhere(context, space.total_bytes, policy), space.metadata_bytes
    except NoSpaceError as error:
        raise NoSpaceError(
            f"a thin volume starts with {format_size(space.total_bytes)}: {error.message}",
            hint=error.hint,
        ) from error


def place_widest(
    context: PlanningContext, size_bytes: int, policy: PlacementPolicy, pool: Pool | None
) -> tuple[Placed, int]:
    """Like `place_new`, but a volume with parity gets fewer legs if some hosts lack the space."""
    try:
        return place_new(context, size_bytes, policy, pool)
    except NoSpaceError:
        for narrower in policy.narrower():
            with suppress(NoSpaceError):
                return place_new(context, size_bytes, narrower, pool)
        raise


def check_thin_size(size_bytes: int, policy: PlacementPolicy) -> None:
    most_bytes = _THIN_FACTOR * policy.size_max_bytes
    if size_bytes > most_bytes:
        raise NoSpaceError(
            f"{format_above(size_bytes, most_bytes)} is too large for a thin volume",
            hint=f"ask for {format_size(most_bytes)} or less",
        )


def _place_anywhere(context: PlanningContext, size_bytes: int, policy: PlacementPolicy) -> Placed:
    def emptiest(nodes_min: int) -> list[FreeSpace]:
        return policy.eligible(context.emptiest_spaces(policy, nodes_min))

    if placed := place_on_emptiest(size_bytes, emptiest, policy):
        return placed
    if not policy.sector_bytes:
        return _place(context, size_bytes, policy, policy.in_class)
    try:
        return _place(context, size_bytes, policy, policy.eligible)
    except NoSpaceError as error:
        spaces = context.free_spaces()
        if policy.eligible(spaces) == policy.in_class(spaces):
            raise
        only = f"a guest disk can use only disks with sectors of {policy.sector_bytes} bytes"
        hint = "enrol such disks, or create the volume without --for-guest"
        raise NoSpaceError(f"{only}: {error.message}", hint=hint) from error


def _place(
    context: PlanningContext,
    size_bytes: int,
    policy: PlacementPolicy,
    choose: Callable[[Iterable[FreeSpace]], list[FreeSpace]],
    *,
    inherited: bool = False,
) -> Placed:
    """Places segments on the disks that `choose` returns, with fewer copies if hosts are missing.
    Raises NoSpaceError, which blames the disks only if the absent hosts would not help."""
    spaces = choose(context.free_spaces())
    try:
        return place_volume(size_bytes, spaces, policy)
    except NoSpaceError as error:
        absent = choose(absent_spaces(context))
        if size_bytes > policy.size_max_bytes:
            raise
        fewer = find_reduction(context, policy, spaces, inherited=inherited)
        if fewer and (placed := _place_fewer(context, size_bytes, fewer)):
            return placed
        if not absent or not find_places(align_up(size_bytes), spaces + absent, policy):
            raise with_absences(context, error) from error
        nodes = absent_nodes(context)
        hint = absence_hint(context, nodes)
        if policy.parity_legs and choose == policy.in_class:
            hint += fewer_legs_hint(policy, min(policy.copies - 1, len({s.node for s in spaces})))
        raise NoSpaceError(
            f"cannot allocate {format_size(size_bytes)} in {policy.described} while"
            f" {describe_absences(context, nodes)}{wiping_note(context)}",
            hint=hint,
        ) from error


def _place_fewer(context: PlanningContext, size_bytes: int, fewer: Reduction) -> Placed | None:
    """Raises NoSpaceError if the size is to blame, and the usual error would blame the hosts."""
    placed = fewer.place(size_bytes)
    if placed and context.may_wait and awaits_storage_host(context):
        raise NotYetError  # a short wait saves a rebuild
    locations = (space.location for space in fewer.spaces)
    if not placed and count_separate(locations, fewer.policy.failure_domain) == fewer.policy.copies:
        try:
            place_volume(size_bytes, fewer.later_spaces, fewer.later_policy)
        except NoSpaceError as error:
            raise with_wipes(context, error) from error
    return placed


def extent_bytes(context: PlanningContext, segments: tuple[Segment, ...]) -> int:
    extents = (context.records.extents.get(leg.extent) for each in segments for leg in each.legs)
    return sum(extent.length_bytes for extent in extents if extent is not None)


def conversion_shortage(context: PlanningContext, volume: Volume) -> str:
    """Describes what is missing to convert the waiting segments, or returns an empty string.

    This only counts bytes, so a conversion may still have to wait for space. The segments' present
    legs count as free, since they are released one after another.
    """
    waiting = [segment for segment in volume.all_segments() if segment.layout is not None]
    if not waiting:
        return ""
    policy, domain = placement_policy(context, volume.copies, volume.layout), context.failure_domain
    spaces = suitable(context, volume, context.free_spaces())
    domain_of = {space.disk: space.location.domain(domain) for space in spaces}
    free: Counter[str] = Counter()
    for space in spaces:
        free[domain_of[space.disk]] += space.free_bytes
    what = "storage hosts" if domain is FailureDomain.HOST else "drives"
    if len(free) < volume.copies:
        have = f"{len(free)} {'has' if len(free) == 1 else 'have'}"
        return f"{policy.described} need {volume.copies} {what}, and {have} a usable disk"
    for leg in (leg for segment in waiting for leg in segment.all_legs()):
        extent = context.records.extents.get(leg.extent)
        if extent is not None and extent.disk in domain_of:
            free[domain_of[extent.disk]] += extent.length_bytes
    need_bytes = sum(policy.leg_bytes(segment.length_bytes) for segment in waiting)
    if sum(min(each, need_bytes) for each in free.values()) >= volume.copies * need_bytes:
        return ""
    short = sorted((each, name) for name, each in free.items() if each < need_bytes)
    some = [f"{format_size(each)} on {name}" for each, name in short]
    return (
        f"it needs {format_size(need_bytes)} on each of {volume.copies} {what}, and can use only"
        f" {join_names(some, 'too little on ')}"
    )
