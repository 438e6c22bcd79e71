"""Calculates how much space thin pools need, and looks up what their heads report.

The thin metadata takes the start of some of the segments that came with the pool. The rest of the
volume's segments, in order, is the pool's data space (model/cluster/pools.py).
"""

import re
from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import dropwhile

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.pools import (
    METADATA_MAX_BYTES,
    POOL_BLOCK_BYTES,
    SMALL_BLOCK_BYTES,
    SMALL_BLOCKS_UP_TO_BYTES,
    Pool,
    PoolCondition,
    Snapshot,
    freeze_reserve_bytes,
    tree_bytes,
)
from vastskyd.model.cluster.records import Segment, Volume
from vastskyd.model.errors import ConflictError, NoSpaceError
from vastskyd.model.state.reported_state import PoolReport
from vastskyd.model.units import GIB, MIB, TIB, align_down, align_up, format_size

# Beside its own mappings, data space gets metadata for this many copies of them.
_METADATA_COPIES = 3
_METADATA_BASE_BYTES = 16 * MIB
METADATA_MIN_BYTES = 4 * MIB
_METADATA_FREE_SHARE = 4

# Space that is not zeroed costs no writes, so such a pool starts with a share of its volume.
_FIRST_SHARE = 8
_THIN_FIRST_MAX_BYTES = GIB
_SNAPSHOT_FIRST_MAX_BYTES = 20 * GIB  # more than is kept free for later snapshots
# The threshold is larger than a step, so that what is free lasts while a step is zeroed.
_THRESHOLD_SHARE = 10
_STEP_SHARE = 12
STEP_MIN_BYTES = 32 * MIB
# Smaller extensions would use up the volume's segments.
DATA_MIN_BYTES = 8 * MIB
# Fits one segment of the default size together with its metadata, and is zeroed in seven minutes
# at 150 MB/s.
_STEP_MAX_BYTES = 60 * GIB
# Pools on larger segments take larger steps, because the number of segments is limited.
_STEPS_TO_DOUBLE_MAX = 512

# A pool starts small. Until it is as large as its volume, it grows as if it were this much larger.
_CATCH_UP_FACTOR = 5
# The free space lasts for this many times RECENT_S at the measured rate.
_LEAD_FACTOR = 2
_REWRITE_SHARE = 4
# Writes may wait while a step is zeroed, so a small pool takes small steps.
_ZEROED_STEP_FACTOR = 2

SMALL_BLOCKS_MAX_BYTES = 16 * TIB
"""The largest volume in a pool with small blocks. Its mappings can fill half the metadata."""

VERSIONS_MAX = 24
_TIME_NAME = re.compile(r"\d{8}-\d{6}")


class PoolSpace(msgspec.Struct, frozen=True):
    metadata_bytes: int
    data_bytes: int

    @property
    def total_bytes(self) -> int:
        return self.metadata_bytes + self.data_bytes


def is_thin(volume: Volume) -> bool:
    """Returns whether the volume has had its pool from the beginning."""
    return bool(volume.segments) and volume.segments[0].map_bytes > 0


def allocated(segments: tuple[Segment, ...]) -> PoolSpace:
    """Returns the space that the segments give a pool."""
    metadata_bytes = sum(segment.map_bytes for segment in segments)
    return PoolSpace(metadata_bytes, sum(each.length_bytes for each in segments) - metadata_bytes)


def pool_segments(segments: tuple[Segment, ...]) -> tuple[Segment, ...]:
    """Returns the segments without those that the volume had before its pool."""
    return tuple(dropwhile(lambda segment: not segment.map_bytes, segments))


def has_metadata(volume: Volume) -> bool:
    """Returns whether the first segments of the volume's pool are ready."""
    return any(segment.map_bytes for segment in volume.segments)


def is_zeroed(volume: Volume) -> bool:
    """Returns whether new data space of the volume's pool is zeroed before it is used. With parity
    it is, because md updates a row's parity from its old contents."""
    is_unzeroed = volume.pool is not None and volume.pool.unzeroed
    return not is_unzeroed or bool(LAYOUTS[volume.layout].parity_legs)


def thin_data_bytes(size_bytes: int, *, zeroed: bool) -> int:
    """Returns the data space that a new thin volume gets if the disks allow it.

    >>> [thin_data_bytes(size, zeroed=False) // MIB for size in (8 * MIB, 4 * GIB, 10_000 * GIB)]
    [8, 512, 1024]
    """
    most_bytes = 0 if zeroed else _THIN_FIRST_MAX_BYTES
    return min(align_up(size_bytes), _first_data_bytes(size_bytes, most_bytes))


def thin_space(data_bytes: int, pool: Pool) -> PoolSpace:
    return PoolSpace(_initial_metadata_bytes(data_bytes, pool), data_bytes)


def first_snapshot_spaces(volume: Volume, pool: Pool) -> list[PoolSpace]:
    """Returns the space that a volume should get for its first snapshot, and the least."""
    limits = (0 if is_zeroed(volume) else _SNAPSHOT_FIRST_MAX_BYTES, 0)
    sizes = dict.fromkeys(_first_data_bytes(volume.size_bytes, each) for each in limits)
    return [
        PoolSpace(_initial_metadata_bytes(volume.size_bytes + each, pool), each) for each in sizes
    ]


def _first_data_bytes(size_bytes: int, most_bytes: int) -> int:
    return align_up(max(STEP_MIN_BYTES, min(size_bytes // _FIRST_SHARE, most_bytes)))


def _initial_metadata_bytes(data_bytes: int, pool: Pool) -> int:
    return min(
        _METADATA_BASE_BYTES + metadata_for(data_bytes, pool.block_bytes), metadata_left_bytes(())
    )


def metadata_for(data_bytes: int, block_bytes: int) -> int:
    """Returns the thin metadata size that goes with `data_bytes` of data space."""
    return align_up((1 + _METADATA_COPIES) * tree_bytes(data_bytes, block_bytes))


def metadata_left_bytes(segments: tuple[Segment, ...]) -> int:
    """Returns by how much the thin metadata in these segments can still grow."""
    return max(0, align_down(METADATA_MAX_BYTES) - allocated(segments).metadata_bytes)


def awaits_extension(volume: Volume, report: PoolReport) -> bool:
    """Returns whether the volume has space that its head has yet to add to the pool."""
    have = allocated(volume.segments)
    metadata_bytes = min(have.metadata_bytes, METADATA_MAX_BYTES)
    return report.size_bytes < have.data_bytes or report.map_size_bytes < metadata_bytes


def missing_space(volume: Volume, report: PoolReport, *, reserve: bool = True) -> PoolSpace | None:
    """Returns how much more the volume's pool should get now, not counting the metadata that goes
    with new data space. None if it has enough, or if its head has yet to use the last extension.
    `reserve` includes the free space that later snapshots need."""
    if awaits_extension(volume, report):
        return None
    data_bytes = _missing_data(volume, report, freeze_reserve_bytes(report.size_bytes) * reserve)
    missing = PoolSpace(_missing_metadata(volume, report), data_bytes)
    return missing if missing.total_bytes else None


def _missing_data(volume: Volume, report: PoolReport, reserve_bytes: int) -> int:
    """Keeps enough space free for the pool's size, for the measured writes and for a snapshot."""
    own_bytes = allocated(pool_segments(volume.segments)).data_bytes
    base_bytes = max(own_bytes, min(volume.size_bytes, _CATCH_UP_FACTOR * own_bytes))
    most_bytes = max(_STEP_MAX_BYTES, base_bytes // _STEPS_TO_DOUBLE_MAX)
    lead_bytes = _lead_bytes(volume, report)
    wanted_bytes = max(base_bytes // _THRESHOLD_SHARE, lead_bytes, 2 * reserve_bytes)
    if report.size_bytes - report.used_bytes >= min(wanted_bytes, 2 * most_bytes):
        return 0
    step_bytes = min(max(base_bytes // _STEP_SHARE, lead_bytes, reserve_bytes), most_bytes)
    if is_zeroed(volume):
        step_bytes = min(step_bytes, _ZEROED_STEP_FACTOR * own_bytes)
    return align_up(max(STEP_MIN_BYTES, step_bytes))


def _lead_bytes(volume: Volume, report: PoolReport) -> int:
    """Returns the space that the present writes will need soon. A pool never shrinks, so this is
    limited to the unwritten part of the volume, or with snapshots to a share of the volume."""
    has_snapshots = volume.pool is not None and bool(volume.pool.snapshots)
    rewritten_bytes = volume.size_bytes // _REWRITE_SHARE if has_snapshots else 0
    most_bytes = max(volume.size_bytes - report.used_bytes, rewritten_bytes)
    return min(_LEAD_FACTOR * report.recent_bytes, most_bytes)


def _missing_metadata(volume: Volume, report: PoolReport) -> int:
    """Keeps space for two copies of the volume's mappings, so that a snapshot, which needs one,
    rarely has to wait."""
    wanted_bytes = max(
        report.map_size_bytes // _METADATA_FREE_SHARE,
        2 * tree_bytes(min(report.used_bytes, volume.size_bytes), report.block_bytes),
    )
    short_bytes = wanted_bytes - (report.map_size_bytes - report.map_used_bytes)
    step_bytes = max(short_bytes, report.map_size_bytes // 2, METADATA_MIN_BYTES)
    return align_up(step_bytes) if short_bytes > 0 else 0


def with_metadata(segments: tuple[Segment, ...], metadata_bytes: int) -> tuple[Segment, ...]:
    """Returns the new segments with their first `metadata_bytes` assigned to the thin metadata."""
    found = []
    for segment in segments:
        part_bytes = min(metadata_bytes, segment.length_bytes)
        metadata_bytes -= part_bytes
        found.append(msgspec.structs.replace(segment, map_bytes=part_bytes))
    return tuple(found)


def holds_pool(volume: Volume, segment: Segment) -> bool:
    """Returns whether the thin metadata starts in this segment. Its disks store the pool's record
    for a rebuild of the manager's database."""
    if not segment.map_bytes:
        return False
    return segment.index == next(s.index for s in volume.all_segments() if s.map_bytes)


def is_being_mapped(volume: Volume) -> bool:
    """Returns whether a head may be writing the initial metadata. The volume must not grow
    meanwhile."""
    pool = volume.pool
    return pool is not None and not pool.mapped and volume.attachment is not None


def is_growing(volume: Volume) -> bool:
    """Returns whether new segments are being prepared for the volume, and not just for its pool."""
    return bool(volume.growing) and volume.growing_to_bytes != volume.size_bytes


def check_pool_created(volume: Volume) -> None:
    """Raises ConflictError while the first segments of the volume's pool are being prepared."""
    if volume.pool is not None and not has_metadata(volume):
        raise ConflictError(
            f"the thin pool of volume {volume.name} is being created",
            hint="wait for its first snapshot or clone: see `vastskyctl job list --running`",
        )


def empty_pool(size_bytes: int) -> Pool:
    """Returns the record of a new pool for a volume of this size."""
    is_small = size_bytes <= SMALL_BLOCKS_UP_TO_BYTES
    block_bytes = SMALL_BLOCK_BYTES if is_small else POOL_BLOCK_BYTES
    return Pool(device=0, last=0, unzeroed=True, block_bytes=block_bytes)


def check_pool_size(volume: Volume, size_bytes: int) -> None:
    """Raises NoSpaceError if the volume's pool has small blocks, and would need too many."""
    if volume.pool is None or volume.pool.block_bytes == POOL_BLOCK_BYTES:
        return
    if size_bytes > SMALL_BLOCKS_MAX_BYTES:
        raise NoSpaceError(
            f"volume {volume.name} cannot grow beyond {format_size(SMALL_BLOCKS_MAX_BYTES)},"
            f" because its thin pool has blocks of {format_size(volume.pool.block_bytes)}",
            hint="create a volume of the new size, and copy the data to it",
        )


def pool_report(context: PlanningContext, volume: Volume) -> PoolReport | None:
    """Returns what the volume's head reports of its pool for the current attachment."""
    status = volume_status(context, volume)
    return None if status is None else status.pool


def is_settled(volume: Volume, pool: Pool, report: PoolReport | None) -> bool:
    """Returns whether the pool of an attached volume matches its record and has enough space."""
    shown = {snapshot.device for snapshot in pool.snapshots if snapshot.attached}
    shown |= {snapshot.device for snapshot in previous_versions(volume)}
    return (
        report is not None
        and pool.mapped
        and not pool.steps
        and shown == set(report.snapshots)
        and report.condition is PoolCondition.WRITABLE
        and missing_space(volume, report) is None
    )


def previous_versions(volume: Volume) -> tuple[Snapshot, ...]:
    """Returns the newest scheduled snapshots of a share with SMB, oldest first. Samba derives a
    version's time from its name."""
    pool, share = volume.pool, None if volume.serving is None else volume.serving.share
    if pool is None or share is None or not share.smb:
        return ()
    found = [
        each
        for each in pool.snapshots
        if each.automatic and each.device not in pool.pending and _TIME_NAME.fullmatch(each.name)
    ]
    return tuple(sorted(found, key=lambda each: each.device)[-VERSIONS_MAX:])


# --- names of snapshots -------------------------------------------------------------------


def find_snapshot(volume: Volume, name: str) -> Snapshot | None:
    snapshots = () if volume.pool is None else volume.pool.snapshots
    return next((each for each in snapshots if each.name == name), None)


def free_name(volumes: Sequence[Volume], wanted: str) -> str:
    """Returns the name, with a number appended if a volume has a snapshot of this name."""
    taken = {each.name for volume in volumes if volume.pool for each in volume.pool.snapshots}
    names = (wanted, *(f"{wanted}-{number}" for number in range(2, len(taken) + 2)))
    return next(name for name in names if name not in taken)


def time_name(volumes: Sequence[Volume], wall_s: float) -> str:
    """Returns the default name of a snapshot: the time of the request."""
    return free_name(volumes, datetime.fromtimestamp(wall_s, UTC).strftime("%Y%m%d-%H%M%S"))
