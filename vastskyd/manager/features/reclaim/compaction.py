"""Compacts a volume by replacing it with its clone (docs/internals/safety.md)."""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.commands.clones import add_clone
from vastskyd.manager.derived.job_progress import copy_progress, of_volume
from vastskyd.manager.rules.attachment.detached_repair import end_scheduled_scrub
from vastskyd.manager.rules.deletion import defer_deletion, is_needed
from vastskyd.manager.rules.legs.bad_sectors import lost_hint, lost_note
from vastskyd.manager.rules.legs.copy_changes import missing_bytes
from vastskyd.manager.rules.legs.layout_changes import is_recorded
from vastskyd.manager.rules.pools.clones import abandon_clone
from vastskyd.manager.state.clones import check_copied, is_mapped, is_on_source, source_of
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import JobType
from vastskyd.manager.state.groups.luns import with_stored_names
from vastskyd.manager.state.identities import inherited_plans
from vastskyd.manager.state.leg_status import may_be_outdated, recorded_legs, volume_status
from vastskyd.manager.state.pools import allocated, is_thin, pool_report, thin_data_bytes
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.manager.state.space.thin_reserve import free_by_domain, usable_bytes, with_all_legs
from vastskyd.manager.state.split_brains import check_one_history
from vastskyd.manager.state.tables.indexes import GROWN_POOL
from vastskyd.manager.state.volumes import WAIT_HINT, check_detached
from vastskyd.model.api.requests import CloneVolume, CompactVolume
from vastskyd.model.api.views import VolumeView
from vastskyd.model.cluster.backups import BackupPlan
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.lost_ranges import LostPlace
from vastskyd.model.cluster.pools import Replacement
from vastskyd.model.cluster.records import Segment, Volume
from vastskyd.model.cluster.volume_settings import KEPT_BY_COMPACTION, values_of
from vastskyd.model.errors import BusyError, CancelledError, ConflictError, DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB, format_size

_PREFIX = "compacting-"
_SUGGESTED_MIN_BYTES = 128 * MIB
_SUGGESTED_SHARE = 10


def compact_volume(context: PlanningContext, request: CompactVolume) -> Job:
    source = context.records.volume(request.volume)
    check_copied(context, source, "be compacted")
    if source.pool is None:
        outcome = f"volume {source.name} has no space to return"
        return context.instant_job(JobKind.CHANGE, source.id, source.name, outcome)
    _prepare_source(context, source)
    source = context.records.volumes[source.id]
    clone_request = CloneVolume(volume=source.id, name=_PREFIX + source.id, near=source.home or "")
    values = values_of(with_stored_names(context, source), KEPT_BY_COMPACTION)
    values |= {"name": clone_request.name, "backups": (), "identity": source.repository}
    clone = replace(add_clone(context, clone_request, compacts=True), **values)
    context.records.update(clone, replaces=Replacement(source=source.id, name=source.name))
    return context.start_job(JobKind.COMPACT, clone.id, source.name, missing_bytes(context, clone))


def _prepare_source(context: PlanningContext, source: Volume) -> None:
    name = source.name
    if is_needed(source):
        hint = f"delete its snapshots (`vastskyctl snapshot list {name}`), and wait for its clones"
        raise ConflictError(f"volume {name} has snapshots or unfinished clones", hint=hint)
    if any(segment.undecided_bytes for segment in source.segments):
        hint = "resolve that first, as `vastskyctl status` explains: only one of them would remain"
        raise ConflictError(f"the legs of volume {name} differ", hint=hint)
    if any(each.place is not LostPlace.POOL for each in source.lost_ranges):  # which may be unused
        raise ConflictError(lost_note(source), hint=lost_hint(context, source))
    check_one_history(context.records, source)
    check_detached(source)
    # A new attachment begins by writing the pool's record, with the clone, to the disks.
    is_idle = not source.attachment or end_scheduled_scrub(context, source, "ended by a compaction")
    if not is_idle or context.running_jobs(*JobKind, subject=source.id):
        raise BusyError(f"volume {name} is being repaired, changed or read", hint=WAIT_HINT)


def being_replaced(context: PlanningContext, source: Volume) -> ConflictError | None:
    """Finds the clone by its name, which does not depend on the source's record being current."""
    clone = context.records.volume_named(_PREFIX + source.id)
    return None if clone is None else being_prepared(context, clone)


def being_prepared(_context: PlanningContext, clone: Volume) -> ConflictError | None:
    if clone.replaces is None:
        return None
    return ConflictError(
        f"the compaction of volume {clone.replaces.name} is being prepared",
        hint=f"try again shortly, or cancel it with `vastskyctl volume delete {clone.name}`",
    )


def replace_sources(context: PlanningContext) -> None:
    for clone in context.volumes():
        if clone.replaces is None:
            continue
        source, name = context.records.volumes.get(clone.replaces.source), clone.replaces.name
        if source is None or source.deleting:
            is_final = source is None or is_recorded(context, source.segments[0])
            renamed = _with_final_name(context.records, clone, name)
            context.records.put(replace(renamed, replaces=None) if is_final else renamed)
        elif not context.running_jobs(JobKind.COMPACT, subject=clone.id):
            continue  # a database rebuild could not tell which of the two is current
        elif is_mapped(context, clone) and all(_is_stored(context, s) for s in clone.segments):
            status = volume_status(context, source)
            if status and status.lost and source.lost_ranges:
                why = f"{lost_note(source)}, so it is not compacted"
                abandon_clone(context, clone, DeviceError(why, hint=lost_hint(context, source)))
            elif status and status.lost is not None:
                _succeed(context, source, replace(clone, name=name))


def _succeed(context: PlanningContext, source: Volume, clone: Volume) -> None:
    """Without the source's identity, the clone takes only the schedules, and no results."""
    if clone.repository == source.repository:
        plans = inherited_plans(source) or clone.backups
        source = replace(source, backups=())
    else:
        plans = tuple(
            BackupPlan(target=p.target, schedule=p.schedule) for p in source.backups if p.schedule
        )
    defer_deletion(context, source)
    # A follower may have received other standby heads from its main volume meanwhile.
    heads = {"standby": source.standby, "lost_standby": source.lost_standby}
    context.records.update(clone, backups=plans, **heads)


def _with_final_name(records: Transaction, clone: Volume, name: str) -> Volume:
    return clone if records.volume_named(name) else replace(clone, name=name)


def _is_stored(context: PlanningContext, segment: Segment) -> bool:
    own = {leg.extent for leg in segment.all_legs() if not is_on_source(context, leg)}
    return bool(own) and own <= recorded_legs(context, segment)


def undo_prepared(records: Transaction) -> Iterator[str]:
    """Drops the rebuilt clones that cannot have been used, because their source is not deleted."""
    for clone in list(records.volumes.values()):
        by_name = "" if clone.segments[0].legs else clone.name.removeprefix(_PREFIX)
        source = records.volumes.get(clone.replaces.source if clone.replaces else VolumeId(by_name))
        if source is None or source.deleting or clone.user_attachment():
            continue
        if may_be_outdated(records, source):
            yield (
                f"volume {clone.name} may have replaced volume {source.name}, so both are kept:"
                " add the missing hosts, or delete it"
            )
            continue
        for each in (clone, *(e for e in records.extents.values() if e.volume == clone.id)):
            records.delete(each)
        if clone.replaces and clone.name == clone.replaces.name:
            records.update(source, name=clone.name)
        yield f"the compaction of volume {records.volumes[source.id].name} is undone; repeat it"


def name_replacements(records: Transaction) -> None:
    """Renames the rebuilt clones whose disks still had their temporary name. A request can arrive
    before the first reconcile pass."""
    for clone in list(records.volumes.values()):
        if clone.replaces is not None:
            source = records.volumes.get(clone.replaces.source)
            if source is None or source.deleting:
                records.put(_with_final_name(records, clone, clone.replaces.name))


def end_preparation(records: Transaction, source: Volume) -> None:
    """Makes the clone of a deleted source final, so that it stays if the source is kept too."""
    for clone in list(records.volumes.values()):
        if clone.replaces is not None and clone.replaces.source == source.id:
            records.update(clone, replaces=None)


def _follow(context: PlanningContext, job: Job) -> None:
    volume = context.job_volume(job)
    if volume.replaces is None and source_of(context, volume) is None:
        size = format_size(allocated(volume.segments).total_bytes)
        context.end_job(job, f"volume {volume.name} is compacted, and has {size} allocated")


def _cancel(context: PlanningContext, job: Job) -> None:
    clone = context.job_volume(job)
    if clone.replaces is None or clone.name == clone.replaces.name:
        raise ConflictError(f"it is too late: the new copy has replaced volume {job.about}")
    abandon_clone(context, clone, CancelledError(f"compacting volume {job.about} was cancelled"))


JOB_TYPES = {JobKind.COMPACT: JobType(of_volume(copy_progress), _cancel, _follow)}


def _reclaimable_bytes(context: PlanningContext, volume: Volume) -> int:
    """Estimates the space per copy that the volume would not take again soon."""
    is_refused = volume.origin or (volume.serving and volume.serving.store) or is_needed(volume)
    if not volume.pool or is_refused or volume.lost_ranges or source_of(context, volume):
        return 0
    have_bytes, report = allocated(volume.segments).data_bytes, pool_report(context, volume)
    needed_bytes = volume.size_bytes
    if is_thin(volume) or volume.schedule or volume.backups:
        if is_thin(volume):
            needed_bytes = report.used_bytes if report else have_bytes
        # A pool that grows in steps (state/pools.py) has up to this much free space.
        needed_bytes += min(volume.size_bytes // 5, 2 * needed_bytes)
    spare_bytes = have_bytes - max(needed_bytes, thin_data_bytes(volume.size_bytes, zeroed=False))
    return spare_bytes * (spare_bytes >= max(_SUGGESTED_MIN_BYTES, have_bytes // _SUGGESTED_SHARE))


def volume_view(context: PlanningContext, volume: Volume, view: VolumeView) -> VolumeView:
    is_waiting = view.clone_pending or volume.replaces is not None
    spare_bytes = _reclaimable_bytes(context, volume)
    return replace(view, clone_pending=is_waiting, reclaimable_bytes=spare_bytes)


def suggestions(context: PlanningContext) -> Iterator[str]:
    records = context.records
    grown = (records.volumes[each] for each in records.indexes.tagged.get(GROWN_POOL, ()))
    spare = [(v, size_bytes) for v in grown if (size_bytes := _reclaimable_bytes(context, v))]
    spare.sort(key=lambda each: (-each[1], each[0].name))
    free = free_by_domain(context, context.free_spaces()) if spare else []
    fitting = [each for each in spare if _may_fit(context, each[0], free)]
    if named := fitting or spare:
        size = format_size(sum(size_bytes for _, size_bytes in named))
        gain = f"would return about {size} from {join_names([each.name for each, _ in named])}"
        yield (
            f"`vastskyctl volume compact NAME` {gain}"
            if fitting
            else f"compaction {gain}, but the disks lack the space for its copy; enrol disks, or"
            ' see "When a pool or the disks are full" in the manual'
        )


def _may_fit(context: PlanningContext, volume: Volume, free: list[int]) -> bool:
    report = pool_report(context, volume) if is_thin(volume) else None
    data_bytes = report.used_bytes if report else volume.size_bytes
    return with_all_legs(volume, data_bytes) <= usable_bytes(free, volume.copies)
