"""Chooses the replicas from which lost blocks are copied, and warns of their age."""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.state.context import PlanningContext, disk_name, find_disk
from vastskyd.manager.state.kept_legs import kept_extents
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.api.requests import SalvageVolume
from vastskyd.model.cluster.disks import Extent
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.lost_ranges import Salvage, SalvageOrder
from vastskyd.model.cluster.records import Segment, Volume
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.state.reported_state import DiskCondition, VolumeCondition
from vastskyd.model.times import shown_time

BACKUP_HINT = "overwrite the lost blocks from a backup"
_NAMED_MAX = 16


def salvage_volume(context: PlanningContext, request: SalvageVolume) -> Job:
    volume = context.records.volume(request.volume)
    disks = _source_disks(context, request.source)
    for job in context.running_jobs(JobKind.SALVAGE, subject=volume.id):
        hint = f"`vastskyctl job wait {job.id}` waits for it"
        raise BusyError(f"volume {volume.name} is being salvaged", hint=hint)
    segments = [each for each in volume.segments if _may_lack_blocks(context, volume, each)]
    if not segments and any(each.parity for each in volume.segments):
        raise ConflictError(
            f"volume {volume.name} has parity, so no leg holds a copy of another leg's blocks",
            hint="if blocks are unreadable, restore a backup to a new volume",
        )
    if not segments:
        message = f"volume {volume.name} has no lost blocks"
        return context.instant_job(JobKind.SALVAGE, volume.id, volume.name, message)
    replicas = [each for segment in segments for each in _replicas(context, volume, segment)]
    wanted = [each for each in replicas if (each.disk in disks if request.source else each.kept_at)]
    if not wanted:
        raise _no_source(context, volume, replicas, request.source)
    sources = _present(context, wanted)
    for warning in _warnings(context, volume, sources, is_chosen=bool(disks)):
        context.warn_always(warning)
    total_bytes = sum(volume.segments[n].length_bytes for n in {each.segment for each in sources})
    job = context.start_job(JobKind.SALVAGE, volume.id, volume.name, total_bytes)
    order = SalvageOrder(job=job.id, sources=tuple(each.id for each in sources), chosen=bool(disks))
    context.put_with_changed_data(replace(volume, salvage=Salvage(order=order)))
    return job


def _has_gaps(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    status = volume_status(context, volume)
    if status is None or status.condition is not VolumeCondition.ACTIVE:
        return volume.lacks_blocks
    if not LAYOUTS[volume.layout_of(segment)].has_array:
        return bool(volume.lost_ranges)
    return any(each.has_gaps for each in status.segments if each.index == segment.index)


def _source_disks(context: PlanningContext, name: str) -> set[DiskId]:
    if name in context.records.nodes:
        return {disk.id for disk in context.records.disks_of(NodeId(name))}
    return {find_disk(context, name).id} if name else set()


def _may_lack_blocks(context: PlanningContext, volume: Volume, segment: Segment) -> bool:
    """Only a search finds the bad sectors at which a rebuild stops."""
    if segment.parity or not segment.initialised:
        return False
    return len(segment.in_sync()) == 1 < len(segment.legs) or _has_gaps(context, volume, segment)


def _replicas(context: PlanningContext, volume: Volume, segment: Segment) -> Iterator[Extent]:
    """Yields the extents that have once had all of the segment's data, the most recent first."""
    records, useless = context.records, segment.in_sync()
    if _has_gaps(context, volume, segment):
        useless = ()
    legs = (leg.extent for leg in segment.legs if not leg.is_new and leg.extent not in useless)
    kept = kept_extents(records, volume.id)[::-1]
    if all(each.left_s for each in kept):  # legs are not always replaced in the order of their loss
        kept.sort(key=lambda each: -each.left_s)
    shape = segment.index, extent_length(segment.length_bytes, with_array=True)
    for extent in filter(None, (*map(records.extents.get, legs), *kept)):
        if (extent.segment, extent.length_bytes) == shape and extent.disk in records.disks:
            yield extent


def _by_disk(context: PlanningContext, extents: list[Extent]) -> dict[str, list[Extent]]:
    found: dict[str, list[Extent]] = {}
    for extent in extents:
        found.setdefault(disk_name(context.records.disks[extent.disk]), []).append(extent)
    return found


def _no_source(
    context: PlanningContext, volume: Volume, replicas: list[Extent], asked: str
) -> ConflictError:
    what, hint = f"replica on {asked}" if asked else "kept replica", BACKUP_HINT
    if replicas:
        disks = join_names(list(_by_disk(context, replicas)))
        hint = f"`--from NODE:DISK` selects a replica on {disks}; or {hint}"
    return ConflictError(f"volume {volume.name} has no {what} to copy lost blocks from", hint=hint)


def _present(context: PlanningContext, wanted: list[Extent]) -> list[Extent]:
    """Includes disks that are recorded as failed, which may still be readable."""

    def is_present(extent: Extent) -> bool:
        host = context.node_status[context.records.disks[extent.disk].node]
        status = host.disks.get(extent.disk)
        there = (DiskCondition.PRESENT, DiskCondition.FAILED)
        return host.online and status is not None and status.condition in there

    if absent := [each for each in wanted if not is_present(each)]:
        message = f"the replica on {join_names(list(_by_disk(context, absent)))} is unavailable"
        if absent == wanted:
            raise ConflictError(message, hint="bring its host or its disk back, and try again")
        context.warn_always(f"{message}, and is left out although it may be more recent")
    return list(filter(is_present, wanted))


def _warnings(
    context: PlanningContext, volume: Volume, sources: list[Extent], *, is_chosen: bool
) -> Iterator[str]:
    disks = list(_by_disk(context, sources).items())
    if rest := [each for _, extents in disks[_NAMED_MAX:] for each in extents]:
        disks[_NAMED_MAX:] = [(f"{len(disks) - _NAMED_MAX} more disks", rest)]
    for name, extents in disks:
        kind = "kept replica" if all(each.kept_at for each in extents) else "replica"
        yield f"lost blocks are copied from the {kind} on {name}, which {_age(volume, extents)}"
    if holders := _by_disk(context, _other_holders(context, volume, sources)):
        yield (
            f"{join_names(list(holders))} may still have the current data, which returns"
            " automatically if the read errors end; a copied block replaces it for good"
        )
    if not is_chosen and (behind := _by_disk(context, _stale_legs(context, volume, sources))):
        yield (
            f"the replica on {join_names(list(behind))} is out of sync, but may be more recent;"
            " wait for its resync, or select it with `--from NODE:DISK`"
        )
    if is_chosen and volume.lacks_blocks:
        yield (
            "if a rebuild or a resync was writing to that replica when a block was lost, it may"
            " hold arbitrary data there, which cannot always be detected"
        )
    if volume.pool is not None:
        yield (
            "in a thin pool, a stale block may hold other data of the volume or its snapshots, and"
            " stale pool metadata can damage all of them; copy what is readable elsewhere first"
        )


def _stale_legs(context: PlanningContext, volume: Volume, sources: list[Extent]) -> list[Extent]:
    segments = (volume.segments[index] for index in sorted({each.segment for each in sources}))
    return [
        each
        for segment in segments
        for each in _replicas(context, volume, segment)
        if not each.kept_at and each.id not in segment.in_sync()
    ]


def _other_holders(context: PlanningContext, volume: Volume, sources: list[Extent]) -> list[Extent]:
    records, indexes = context.records, {each.segment for each in sources}
    holdings = (each for of in volume.holders if of.index in indexes for each in of.holdings)
    found = map(records.extents.get, sorted({leg for each in holdings for leg in each.extents}))
    return [each for each in found if each and each not in sources and each.disk in records.disks]


def _age(volume: Volume, extents: list[Extent]) -> str:
    left_s = min(each.left_s for each in extents)
    if all(each.id in volume.segments[each.segment].in_sync() for each in extents):
        last = f"; it last fell behind at about {shown_time(left_s)}" if left_s else ""
        return f"may be stale unless it was in sync when they were lost{last}"
    since = f"about {shown_time(left_s)}" if left_s else "its event `leg-lost`"
    return f"may be stale: it lacks the writes since {since}"
