"""Finds space for thin pools, and explains why there is none.

Writes wait while a pool is full. So while a host is unreachable or in maintenance, a pool gets
segments with fewer copies, and the missing legs are added later (rules/legs/copy_changes.py). Full
disks alone never make a volume less redundant than it is.

An array with parity is created with all its legs. So with too few hosts, a volume with parity gets
narrower or mirrored segments, which are converted later (rules/legs/layout_changes.py).
"""

from collections.abc import Iterator
from itertools import product

import msgspec

from vastskyd.manager.state.absences import (
    absence_hint,
    absent_nodes,
    absent_spaces,
    describe_absences,
    is_released,
    is_restarting,
    wiping_note,
    with_absences,
)
from vastskyd.manager.state.context import PlanningContext, placement_policy
from vastskyd.manager.state.first_reports import awaited_hosts
from vastskyd.manager.state.pools import (
    DATA_MIN_BYTES,
    METADATA_MIN_BYTES,
    PoolSpace,
    awaits_extension,
    first_snapshot_spaces,
    metadata_for,
    metadata_left_bytes,
    missing_space,
    pool_report,
)
from vastskyd.manager.state.space.geometry import full_copies, substitutes
from vastskyd.manager.state.space.leg_placement import class_choices, host_shortage
from vastskyd.manager.state.space.new_segments import Placed, segments_max, suitable
from vastskyd.manager.state.space.placement import FreeSpace, find_places
from vastskyd.manager.state.space.sector_sizes import sector_size_note
from vastskyd.manager.state.space.shortage import class_note, list_names
from vastskyd.manager.state.space.thin_reserve import deprived_volumes
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.maintenance import is_departing
from vastskyd.model.cluster.pools import (
    METADATA_MAX_BYTES,
    PoolCondition,
    StepKind,
    freeze_reserve_bytes,
    is_out_of_metadata,
    snapshot_obstacle,
    tree_bytes,
)
from vastskyd.model.cluster.records import Layout, Leg, Volume
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.reported_state import PoolReport
from vastskyd.model.units import align_down, align_up, format_size

# A pool never shrinks, so it takes a reserve in advance only if that would fit this many times.
_RESERVE_FACTOR = 4


class Extension(msgspec.Struct, frozen=True):
    """Further segments for a pool, each with `copies` legs."""

    space: PoolSpace
    copies: int
    layout: Layout
    placed: Placed

    def is_complete(self, volume: Volume) -> bool:
        return (self.copies, self.layout) == (volume.copies, volume.layout)


def usable_copies(context: PlanningContext, volume: Volume) -> int:
    """Returns how many copies the volume's weakest segment has on disks that take new extents; at
    least 1. New segments with that many copies do not make the volume less redundant. With
    parity, the data legs count as one copy."""
    counts = [
        sum(_is_usable(context, leg) for leg in segment.legs)
        - (segment.parity.data_legs - 1 if segment.parity else 0)
        for segment in volume.segments
        if segment.layout is None
    ]
    return max(1, min([full_copies(volume.layout, volume.copies), *counts]))


def _is_usable(context: PlanningContext, leg: Leg) -> bool:
    disk = context.records.disk_of(leg.extent)
    return disk is not None and disk.state is DiskState.ONLINE and context.takes_extents(disk.node)


def restarting_hosts(context: PlanningContext, volume: Volume) -> list[NodeId]:
    """Returns the restarting hosts that would give the pool's new segments fewer copies. A full
    host does so too, since its legs lower `usable_copies`."""
    holders = (context.node_of(leg.extent) for each in volume.segments for leg in each.legs)
    nodes = {*absent_nodes(context), *filter(None, holders)}
    return sorted(node for node in nodes if is_restarting(context, node))


def first_extension(context: PlanningContext, volume: Volume) -> Extension:
    """Returns the segments that a volume gets for its first snapshot. Raises NoSpaceError."""
    assert volume.pool is not None  # noqa: S101 - it is recorded with its first segments
    sizes = first_snapshot_spaces(volume, volume.pool)
    space = sizes[-1]
    if space.metadata_bytes < 2 * tree_bytes(volume.size_bytes, volume.pool.block_bytes):
        raise NoSpaceError(
            f"volume {volume.name} is too large for snapshots: thin metadata is limited to"
            f" {format_size(METADATA_MAX_BYTES)}"
        )
    spaces = suitable(context, volume, context.free_spaces())
    copies, ample = (
        usable_copies(context, volume),
        PoolSpace(0, _RESERVE_FACTOR * sizes[0].data_bytes),
    )
    if sizes[1:] and not _find(context, volume, [ample], spaces, copies):
        del sizes[0]
    if found := _find(context, volume, sizes, spaces, copies):
        # A restart of a daemon or of the manager is no reason to start with fewer copies.
        restarting = restarting_hosts(context, volume)
        if restarting and not found.is_complete(volume):
            raise NoSpaceError(
                f"the first snapshot of volume {volume.name} cannot get all its legs:"
                f" {describe_absences(context, restarting)}, and may only be restarting",
                hint="try again in half a minute",
            )
        return found
    where = "a disk" if volume.copies == 1 else f"each of {volume.copies} separate disks"
    if (policy := placement_policy(context, volume.copies, volume.layout)).parity_legs:
        where = f"{policy.described} with a journal"
    needs = f"the first snapshot of volume {volume.name} needs {format_size(space.total_bytes)}"
    if _fits_with_absent(context, volume, [space], spaces):
        nodes = absent_nodes(context)
        message = f"{needs} on {where}, and {describe_absences(context, nodes)}"
        raise NoSpaceError(message, hint=absence_hint(context, nodes))
    hint = "enrol disks (`vastskyctl disk list --all` shows candidates), or delete volumes"
    cause = host_shortage(context, volume, _fewest_legs(context, volume)) or "not enough free space"
    only = sector_size_note(context, volume) + class_note(volume.disk_class)
    raise with_absences(context, NoSpaceError(f"{cause}: {needs} on {where}{only}", hint=hint))


def affordable_space(
    context: PlanningContext, volume: Volume, report: PoolReport, missing: PoolSpace
) -> PoolSpace | None:
    """Returns what the pool takes of its missing space. On nearly full disks that is only what its
    writes need, and what lets a waiting snapshot proceed."""
    needed = missing_space(volume, report, reserve=False)
    if needed == missing or _fits(context, volume, report, _RESERVE_FACTOR * missing.data_bytes):
        return missing
    steps = volume.pool.steps if volume.pool and volume.user_attachment() else ()
    is_waiting = any(step.kind is StepKind.SNAPSHOT for step in steps)
    short_bytes = _snapshot_shortfall_bytes(volume, report) if is_waiting and not needed else 0
    if short_bytes and _fits(context, volume, report, short_bytes):
        return PoolSpace(0, short_bytes)
    return needed


def _snapshot_shortfall_bytes(volume: Volume, report: PoolReport) -> int:
    """Returns the data space that a snapshot lacks. The reserve grows with the extension."""
    short_bytes = freeze_reserve_bytes(report.size_bytes) - (report.size_bytes - report.used_bytes)
    if short_bytes <= 0 or not snapshot_obstacle(report, volume.size_bytes):
        return 0
    return align_up(max(DATA_MIN_BYTES, short_bytes + 2 * freeze_reserve_bytes(short_bytes)))


def _fits(context: PlanningContext, volume: Volume, report: PoolReport, data_bytes: int) -> bool:
    found = find_extension(context, volume, report, PoolSpace(0, data_bytes))
    return found is not None and found.space.data_bytes == data_bytes


def find_extension(
    context: PlanningContext, volume: Volume, report: PoolReport, missing: PoolSpace
) -> Extension | None:
    """Returns the extension with the most copies, and of these the largest, or None. It is in
    another class only if the volume's own is full."""
    found = (_extension_in_class(context, each, report, missing) for each in class_choices(volume))
    return next(filter(None, found), None)


def _extension_in_class(
    context: PlanningContext, volume: Volume, report: PoolReport, missing: PoolSpace
) -> Extension | None:
    """The reserve for thin volumes only reduces the data space: never the number of copies, nor
    the metadata, without which writes would fail."""
    sizes = [*_sizes(volume, report, missing)]
    while found := _largest(context, volume, sizes):
        if not (found.space.data_bytes and deprived_volumes(context, volume, found.placed)):
            break
        sizes = sizes[sizes.index(found.space) + 1 :]
    return found


def _largest(context: PlanningContext, volume: Volume, sizes: list[PoolSpace]) -> Extension | None:
    spaces = suitable(context, volume, context.free_spaces())
    found = _find(context, volume, sizes, spaces, usable_copies(context, volume))
    if found is None and _fits_with_absent(context, volume, sizes, spaces):
        waiting = suitable(context, volume, _spaces_in_maintenance(context, volume))
        return _find(context, volume, sizes, spaces, 1) or _find(
            context, volume, sizes, spaces + waiting, 1
        )
    return found


def _spaces_in_maintenance(context: PlanningContext, volume: Volume) -> Iterator[FreeSpace]:
    """Yields, as a last resort, the free space of online hosts in maintenance. Either the job is
    still waiting, and then also waits for the new segments' other copies, or the volume is
    unavailable without the host in any case. Hosts that are shutting down wait for a head that
    needs them."""
    hosts = [{context.node_of(leg.extent) for leg in each.all_legs()} for each in volume.segments]
    departing = {n.id for n in context.records.nodes.values() if is_departing(n.maintenance)}
    head = volume.attachment.head if volume.attachment else None
    staying = {node for each in (*hosts, {head}) if each <= departing for node in each}
    for space in absent_spaces(context):
        node = context.records.nodes[space.node]
        if node.maintenance is None or not context.node_status[node.id].online:
            continue
        if {node.id} in hosts or node.id in staying or not is_released(context, node):
            yield space


def _sizes(volume: Volume, report: PoolReport, missing: PoolSpace) -> Iterator[PoolSpace]:
    """Yields ever smaller extensions. Metadata has priority, and data space is added only if there
    is metadata for it: writes fail when the metadata is full, but only wait for data space."""
    left_bytes = metadata_left_bytes(volume.segments)
    available_bytes = left_bytes + report.map_size_bytes - report.map_used_bytes
    data_bytes = missing.data_bytes
    while data_bytes >= DATA_MIN_BYTES:
        needed_bytes = metadata_for(data_bytes, report.block_bytes)
        if needed_bytes <= available_bytes:
            wanted_bytes = max(missing.metadata_bytes, needed_bytes)
            yield PoolSpace(min(wanted_bytes, left_bytes), data_bytes)
        data_bytes = align_down(data_bytes // 2)
    metadata_bytes = min(missing.metadata_bytes, left_bytes)
    while metadata_bytes >= METADATA_MIN_BYTES:
        yield PoolSpace(metadata_bytes, 0)
        metadata_bytes = align_down(metadata_bytes // 2)


def _find(
    context: PlanningContext,
    volume: Volume,
    sizes: list[PoolSpace],
    spaces: list[FreeSpace],
    copies_min: int,
) -> Extension | None:
    segments_left = segments_max(volume) - len(volume.segments)
    for copies, layout in substitutes(volume.layout, volume.copies, copies_min):
        policy = placement_policy(context, copies, layout, near=volume.home)
        for disks, space in product(_choices(context, volume, spaces, copies), sizes):
            placed = find_places(space.total_bytes, disks, policy)
            if placed and len(placed) <= segments_left:
                return Extension(space, copies, layout, placed)
    return None


def _choices(
    context: PlanningContext, volume: Volume, spaces: list[FreeSpace], copies: int
) -> list[list[FreeSpace]]:
    """A single copy prefers the volume's hosts: on another, one more failure would stop it."""
    if copies > 1:
        return [spaces]
    hosts = {context.node_of(leg.extent) for each in volume.segments for leg in each.legs}
    return [[each for each in spaces if each.location.node in hosts], spaces]


def _fewest_legs(context: PlanningContext, volume: Volume) -> int:
    found = substitutes(volume.layout, volume.copies, usable_copies(context, volume))
    return min(legs for legs, _ in found)


def _fits_with_absent(
    context: PlanningContext, volume: Volume, sizes: list[PoolSpace], spaces: list[FreeSpace]
) -> bool:
    """Returns whether all copies would fit if no host were unreachable or in maintenance."""
    absent = suitable(context, volume, absent_spaces(context))
    copies = full_copies(volume.layout, volume.copies)
    return bool(absent and _find(context, volume, sizes[-1:], spaces + absent, copies))


# --- explanations -------------------------------------------------------------------------


def growth_error(
    context: PlanningContext, volume: Volume, report: PoolReport
) -> NoSpaceError | None:
    """Returns why the volume's pool cannot grow although it should, or None."""
    missing = None if volume.growing else missing_space(volume, report)
    if missing is None:
        return None
    needed = missing_space(volume, report, reserve=False)
    if find_extension(context, volume, report, needed or missing) is not None:
        short_bytes = 0 if needed else _snapshot_shortfall_bytes(volume, report)
        if not short_bytes or _fits(context, volume, report, short_bytes):
            return None
        sizes = [*_sizes(volume, report, PoolSpace(0, short_bytes))]
        if error := _reserve_error(context, volume, sizes[:1]):
            return error
        message = f"the disks lack the {format_size(short_bytes)} that its next snapshot needs"
        return with_absences(context, NoSpaceError(message, hint="enrol disks or delete volumes"))
    sizes = [*_sizes(volume, report, missing)]
    delete = "delete snapshots, or " if volume.pool and volume.pool.snapshots else ""
    trim = f"{delete}discard unused blocks with `fstrim`"
    if not sizes:
        limit = format_size(METADATA_MAX_BYTES)
        return NoSpaceError(f"thin metadata is limited to {limit}", hint=trim)
    if len(volume.segments) >= segments_max(volume):
        return NoSpaceError(f"a volume has at most {segments_max(volume)} segments", hint=trim)
    if error := _reserve_error(context, volume, sizes):
        return error
    if _fits_with_absent(context, volume, sizes, suitable(context, volume, context.free_spaces())):
        nodes = absent_nodes(context)
        return NoSpaceError(describe_absences(context, nodes), hint=absence_hint(context, nodes))
    cause = host_shortage(context, class_choices(volume)[-1], _fewest_legs(context, volume))
    cause = cause or f"the disks have no free space{sector_size_note(context, volume)}"
    error = NoSpaceError(cause, hint=f"{delete}enrol disks")
    return with_absences(context, error)


def _reserve_error(
    context: PlanningContext, volume: Volume, sizes: list[PoolSpace]
) -> NoSpaceError | None:
    """Returns an error if only the reserve keeps one of the sizes from the pool."""
    found = _largest(context, class_choices(volume)[-1], sizes)
    if not (names := found and deprived_volumes(context, volume, found.placed)):
        return None
    noun = "volumes" if names[1:] else "volume"
    delete = "delete snapshots, or " if volume.pool and volume.pool.snapshots else ""
    return NoSpaceError(
        f"the remaining space is kept for thin {noun} {list_names(names)}{wiping_note(context)}",
        hint=f"{delete}enrol disks",
    )


def snapshot_error(context: PlanningContext, volume: Volume) -> NoSpaceError | None:
    """Returns why the volume's head will not create a snapshot unless somebody intervenes, or
    None."""
    report = None if volume.user_attachment() is None else pool_report(context, volume)
    obstacle = "" if report is None else snapshot_obstacle(report, volume.size_bytes)
    error = growth_error(context, volume, report) if report and obstacle else None
    if error is None:
        return None
    return NoSpaceError(f"{obstacle}, and cannot grow: {error.message}", hint=error.hint)


def lasting_snapshot_error(context: PlanningContext, volume: Volume) -> NoSpaceError | None:
    """Like `snapshot_error`, for rules that give up a snapshot. The pool may still grow on a host
    that has not reported to this manager yet."""
    error = snapshot_error(context, volume)
    return None if error is None or awaited_hosts(context) else error


def stall_note(context: PlanningContext, volume: Volume, report: PoolReport) -> str:
    """Returns a sentence about a pool that is full."""
    effect = "writes wait, because its pool is full"
    if is_out_of_metadata(report):
        effect = "writes to new blocks fail, because its thin metadata is full"
    if error := growth_error(context, volume, report):
        return f"{effect} and cannot grow: {error.message}; {error.hint}"
    if awaits_extension(volume, report):
        remedy = "delete an older snapshot, or " if volume.pool and volume.pool.snapshots else ""
        return (
            f"{effect}; more space is ready, but its head has not added it yet. If this lasts for"
            f" minutes, {remedy}see the known issues in the manual"
        )
    return f"{effect}; more space is being prepared"


def space_warnings(context: PlanningContext, volume: Volume) -> Iterator[str]:
    """Yields sentences if the volume's pool cannot grow, or its schedule cannot be kept."""
    if volume.schedule is not None and volume.schedule.failure:
        yield f"volume {volume.name} gets no snapshots by its schedule: {volume.schedule.failure}"
    report = pool_report(context, volume)
    if report is None or report.condition is PoolCondition.DAMAGED:
        return
    if error := growth_error(context, volume, report):
        data = format_size(report.size_bytes - report.used_bytes)
        metadata = format_size(report.map_size_bytes - report.map_used_bytes)
        yield (
            f"volume {volume.name}: its pool has {data} of data space and {metadata} of metadata"
            f" space left, and cannot grow: {error.message}; {error.hint}"
        )
