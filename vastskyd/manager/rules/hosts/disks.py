"""Updates the records of enrolled disks and of extents from their hosts' reports."""

import msgspec

from vastskyd.manager.rules.hosts.ages import follow_age, is_copy, may_be_original, outdate_copy
from vastskyd.manager.rules.hosts.disk_discovery import MATCHES, forget_retired, refused_automatic
from vastskyd.manager.rules.hosts.disk_health import follow_report, follow_smart
from vastskyd.manager.state.caches import volume_obstacle
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.node_status import host_error
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState, Extent, ExtentState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import CacheMode
from vastskyd.model.ranges import with_range
from vastskyd.model.state.reported_state import DiskCondition, DiskStatus, ExtentCondition
from vastskyd.model.units import format_size

_LONG_RETRIES = (
    "it may retry a bad sector for so long that its leg is dropped. If it supports SCT error"
    " recovery control, run this at each boot"
)
_ADVICE = (
    "`vastskyctl volume set NAME --cache write-back` makes small writes much faster, but a power"
    " failure can then lose writes that the application has not flushed; never use it for swap"
)


def follow_disks(context: PlanningContext) -> None:
    """Records what the hosts report about their disks: state, path, latency and SMART."""
    for disk in _disks_with_news(context):
        node_status = context.node_status[disk.node]
        status = node_status.disks.get(disk.id)
        if status is None or not node_status.online:
            continue
        if disk.state is DiskState.ENROLLING:
            if status.condition is DiskCondition.PRESENT:
                online = context.records.update(
                    _with_path(disk, status),
                    path=disk.path,
                    state=DiskState.ONLINE,
                    size_bytes=status.size_bytes,
                    area_start_bytes=status.area_start_bytes,
                    area_end_bytes=status.area_end_bytes,
                    wipe=False,
                    overwrites=None,
                    automatic=False,
                    generation=status.generation,
                )
                forget_retired(context, online)
                how = f" automatically: {MATCHES}" if disk.automatic else ""
                if _gains_from_write_back(context, online):
                    how += f"; a flush takes {online.flush.latency_us / 1000:.1f} ms, so {_ADVICE}"
                if status.smart is not None and status.smart.long_retries:
                    how += f"; {_LONG_RETRIES}: `smartctl -l scterc,70,70 {disk.path}`"
                for job in context.running_jobs(JobKind.ENROL, subject=disk.id):
                    context.end_job(job, f"{disk_name(disk)} enrolled{how}")
                message = f"{disk_name(disk)} is enrolled{how}"
                context.event(Severity.INFO, "disk-enrolled", disk.id, message)
            else:
                error = host_error(disk.node, status, status.message)
                if disk.automatic:
                    refused_automatic(context, disk, error)
                context.records.delete(disk)
                context.fail_jobs(disk.id, error, JobKind.ENROL)
        else:
            _follow_disk(context, disk, status.condition, status.message)
            if disk.reported:  # a disk that returns is online at first
                follow_report(context, context.records.disks[disk.id])
            if status.generation > disk.generation:
                follow_age(context, context.records.disks[disk.id], status)
            _follow_latency(context, context.records.disks[disk.id], status.slow_ms)
            _follow_hang(context, context.records.disks[disk.id], status.stalled_s)
            _follow_path(context, context.records.disks[disk.id], status)
            _follow_size(context, context.records.disks[disk.id], status)
            if status.smart is not None and status.condition is DiskCondition.PRESENT:
                follow_smart(context, context.records.disks[disk.id], status.smart)


def _gains_from_write_back(context: PlanningContext, disk: Disk) -> bool:
    """A single host keeps its caches in either mode."""
    return disk.flush.slow and context.records.the_cluster().copies_apart is FailureDomain.HOST


def flush_notes(context: PlanningContext) -> tuple[str, ...]:
    """Names one volume that write-back would speed up."""
    records = context.records
    for disk in (records.disks[each] for each in sorted(records.indexes.slow_flush)):
        for extent in records.extents_on(disk.id) if _gains_from_write_back(context, disk) else ():
            volume = records.volumes.get(extent.volume)
            if volume and volume.cache is CacheMode.WRITE_THROUGH and not volume_obstacle(volume):
                example = f"{volume.name} on {disk_name(disk)}"
                return (f"slow flushes limit write-through volumes, such as {example}: {_ADVICE}",)
    return ()


def _disks_with_news(context: PlanningContext) -> list[Disk]:
    """Returns the disks of nodes that reported something new since the last pass."""
    news = context.pending.news
    if news.everything:
        return list(context.records.disks.values())
    return [disk for node in sorted(news.nodes) for disk in context.records.disks_of(node)]


def _follow_disk(
    context: PlanningContext, disk: Disk, condition: DiskCondition, message: str
) -> None:
    there = disk.state in SERVING or disk.state is DiskState.MISSING
    if there and condition is DiskCondition.FAILED:
        context.records.update(disk, state=DiskState.FAILED, reason=message)
        context.event(
            Severity.ERROR, "disk-failed", disk.id, f"{disk_name(disk)} failed: {message}"
        )
    elif disk.state in SERVING and condition is DiskCondition.MISSING:
        context.records.update(disk, state=DiskState.MISSING, reason=message)
        text = f"{disk_name(disk)} is missing: {message}"
        context.event(Severity.ERROR, "disk-missing", disk.id, text)
    elif condition is DiskCondition.PRESENT and _may_return(context, disk):
        context.records.update(disk, state=DiskState.ONLINE, reason="")
        context.event(Severity.INFO, "disk-returned", disk.id, f"{disk_name(disk)} is back")


def _may_return(context: PlanningContext, disk: Disk) -> bool:
    """A disk that has failed is trusted again only if one of its legs was not replaced."""
    if disk.state is not DiskState.FAILED:
        return disk.state is DiskState.MISSING
    found = filter(None, map(context.records.leg_of, context.records.extents_on(disk.id)))
    return any(segment.initialised for _, segment, _ in found)


def _follow_latency(context: PlanningContext, disk: Disk, slow_ms: int) -> None:
    if disk.slow == (slow_ms > 0):
        return
    context.records.update(disk, slow=slow_ms > 0)
    if slow_ms:
        message = f"{disk_name(disk)} is slow: a request takes {slow_ms / 1000:.1f} s"
        context.event(Severity.WARNING, "disk-slow", disk.id, message)
    else:
        context.event(Severity.INFO, "disk-quick", disk.id, f"{disk_name(disk)} is no longer slow")


def _follow_hang(context: PlanningContext, disk: Disk, stalled_s: float) -> None:
    if disk.hung != (stalled_s > 0):
        context.records.update(disk, hung=stalled_s > 0)
    if stalled_s and not disk.hung:
        message = f"{disk_name(disk)} has completed no request for {stalled_s:.0f} s"
        context.event(Severity.ERROR, "disk-hung", disk.id, message)


def _follow_size(context: PlanningContext, disk: Disk, status: DiskStatus) -> None:
    # A disk that was absent during a database rebuild has no area until the rebuild examines it.
    if 0 < disk.area_end_bytes < status.area_end_bytes:
        context.records.update(
            disk, size_bytes=status.size_bytes, area_end_bytes=status.area_end_bytes
        )
        message = f"{disk_name(disk)} has grown to {format_size(status.size_bytes)}"
        context.event(Severity.INFO, "disk-grown", disk.id, message)


def _follow_path(context: PlanningContext, disk: Disk, status: DiskStatus) -> None:
    """Records the disk's path and drive. udev may name them a moment after it appears."""
    if status.condition is DiskCondition.PRESENT:
        context.records.put(_with_path(disk, status))


def _with_path(disk: Disk, status: DiskStatus) -> Disk:
    return msgspec.structs.replace(
        disk,
        path=status.path,
        drive=status.drive,
        file=status.file,
        integrity=status.integrity,
        flush=status.flush,
        sector_bytes=status.sector_bytes or disk.sector_bytes,
        disk_class=disk.disk_class or status.disk_class,
    )


def follow_moved_disks(context: PlanningContext) -> None:
    """Assigns a disk to the host that now has it, once its former host has lost it."""
    for node, node_status in list(context.node_status.items()):
        its_own = context.records.indexes.disks_of.get(node, frozenset())
        if its_own.issuperset(node_status.disks) or not node_status.online or not node_status.fresh:
            continue
        for status in node_status.disks.values():
            disk = context.records.disks.get(status.id)
            if (
                disk is None
                or disk.node == node
                or not (disk.state in SERVING or _may_return(context, disk))
                or status.condition is not DiskCondition.PRESENT
                or is_copy(context, disk, status)
                # A forced attach may have written to the other one, whose host may only reboot.
                or (may_be_original(disk, status) and not context.node_status[disk.node].online)
            ):
                continue
            if not _has_left_host(context, disk):
                outdate_copy(context, disk, status)
                continue
            before = disk_name(disk)
            moved = context.records.update(
                _with_path(disk, status),
                node=node,
                state=DiskState.ONLINE,
                reason="",
                doubted_generation=0,
            )
            message = f"disk {before} was moved: it is {disk_name(moved)} now"
            context.event(Severity.INFO, "disk-moved", disk.id, message)


def _has_left_host(context: PlanningContext, disk: Disk) -> bool:
    old = context.node_status[disk.node]
    if not old.online:
        return old.unreachable_s(context.monotonic_s) > 0
    status = old.disks.get(disk.id)
    return old.fresh and status is not None and status.condition is DiskCondition.MISSING


def follow_extents(context: PlanningContext) -> None:
    """Records the extents that are ready, and deletes those that were released and are wiped."""
    for extent_id in sorted(context.records.indexes.in_work):
        extent = context.records.extents[extent_id]
        disk = context.records.disks.get(extent.disk)
        if disk is None:
            if extent.state is ExtentState.RELEASED:
                context.records.delete(extent)
            continue
        node_status = context.node_status[disk.node]
        status = node_status.extents.get(extent.id)
        if status is None or not node_status.online:
            continue
        if extent.state is ExtentState.PREPARING and status.condition is ExtentCondition.READY:
            context.records.update(extent, state=ExtentState.READY, wipe_first=False)
        elif extent.state is ExtentState.RELEASED and status.condition is ExtentCondition.GONE:
            _delete_extent(context, disk, extent)


def _delete_extent(context: PlanningContext, disk: Disk, extent: Extent) -> None:
    # If it was released before its host had wiped it, the range may still hold old data.
    if not extent.wipe_first:
        span = (extent.offset_bytes, extent.offset_bytes + extent.length_bytes)
        context.records.update(disk, clean=with_range(disk.clean, span))
    context.records.delete(extent)
