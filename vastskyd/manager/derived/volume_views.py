"""Filters, sorts and counts volumes, and builds their views."""

import heapq
from collections import Counter
from collections.abc import Callable, Collection, Iterator

from vastskyd.manager.derived.fault_tolerance import needed_legs, tolerated_failures
from vastskyd.manager.derived.health import Health, healths
from vastskyd.manager.derived.placement_views import local_copy_note
from vastskyd.manager.derived.uses import user_views
from vastskyd.manager.derived.volume_errors import assess, faulty_volumes
from vastskyd.manager.rules.attachment.failback import failback_note
from vastskyd.manager.rules.attachment.homes import away_volumes, home_of, return_obstacle
from vastskyd.manager.rules.legs.copy_changes import change_note
from vastskyd.manager.state.absences import awaits_start
from vastskyd.manager.state.caches import (
    leg_obstacle,
    scrub_obstacle,
    use_obstacle,
    volume_obstacle,
)
from vastskyd.manager.state.clones import is_on_source, is_tentative, pending_obstacle
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.kept_legs import kept_extents
from vastskyd.manager.state.leg_status import leg_statuses, reachable, volume_status
from vastskyd.manager.state.pools import is_thin, pool_report
from vastskyd.manager.state.services import service_report, service_state
from vastskyd.manager.state.space.geometry import full_copies
from vastskyd.manager.state.space.sector_sizes import sector_bytes
from vastskyd.manager.state.uses import live_uses
from vastskyd.model.api.paging import later_keys, page_in_order
from vastskyd.model.api.requests import (
    PAGE_MAX,
    CountVolumes,
    ListVolumeNames,
    ListVolumes,
    VolumeOrder,
)
from vastskyd.model.api.views import (
    KeptLegView,
    LegView,
    SegmentView,
    ServiceView,
    SnapshotView,
    VolumeCounts,
    VolumeList,
    VolumeName,
    VolumeNames,
    VolumeView,
)
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT, check_labels
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.pools import Snapshot
from vastskyd.model.cluster.records import AttachmentState, CacheMode, Leg, Segment, Volume
from vastskyd.model.cluster.volume_settings import SHOWN, values_of
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.segment_layout import leg_data_length
from vastskyd.model.state.reported_state import LegCondition, LegStatus
from vastskyd.model.state.restarts import RestartReport
from vastskyd.model.state.service_report import ServiceReport


def list_volumes(context: PlanningContext, request: ListVolumes) -> VolumeList:
    records = context.records
    if request.volume:
        found = iter([(request.volume, records.volume(request.volume).id)])
    elif request.sort is not VolumeOrder.NAME or request.descending:
        found = iter(_sorted_page(context, request, _filter(context, request)))
    else:
        found = _in_order(context, request, _filter(context, request))

    def nested(volume_id: VolumeId) -> int:
        volume = records.volumes[volume_id]
        return count_legs(volume) + (0 if request.brief else len(_snapshots(volume)))

    shown, next_page = page_in_order(found, request, nested)
    return VolumeList(
        volumes=tuple(
            _volume_view(context, records.volumes[volume], brief=request.brief) for volume in shown
        ),
        next=next_page,
    )


def list_volume_names(context: PlanningContext, request: ListVolumeNames) -> VolumeNames:
    def view(volume: Volume) -> VolumeName:
        names = tuple(each.name for each in _snapshots(volume)) if request.with_snapshots else ()
        return VolumeName(
            id=volume.id,
            name=volume.name,
            size_bytes=volume.usable_bytes,
            snapshots=names,
            last_backups=tuple(each.last_backup for each in volume.backups if each.last_backup),
        )

    wanted = ListVolumes(after=request.after, labels=request.labels)
    found = (
        (name, view(context.records.volumes[volume]))
        for name, volume in _in_order(context, wanted, _filter(context, wanted))
        if name.startswith(request.prefix)
    )
    shown, next_page = page_in_order(found, request, lambda each: len(each.snapshots))
    return VolumeNames(volumes=tuple(shown), next=next_page)


def count_legs(volume: Volume) -> int:
    """Returns the number of legs. A view examines them even if it does not include them."""
    return sum(len(segment.legs) for segment in volume.stored_segments())


def _snapshots(volume: Volume) -> tuple[Snapshot, ...]:
    return () if volume.pool is None else volume.pool.snapshots


_IsWanted = Callable[[str, VolumeId], bool]


def _filter(context: PlanningContext, request: ListVolumes) -> _IsWanted:
    """Returns a predicate for the request's filters. It avoids reading volume records, because a
    large cluster has 100,000."""
    if request.detached and (request.attached or request.head):
        raise InvalidError("no volume is both attached and detached", hint="ask for one of them")
    if request.head:
        context.records.node(request.head)
    check_labels(request.labels)
    tagged, volumes = _tagged(context, request), context.records.volumes
    part = request.match.casefold()
    unwell = _unwell(context) if request.unwell else None
    scheduled = context.records.indexes.scheduled
    backed_up = (
        {v for v in scheduled if volumes[v].backups or volumes[v].origin}
        if request.with_backups
        else None
    )
    away = {volume.id for volume, _ in away_volumes(context)} if request.away else None
    by_attachment = request.attached or request.detached or request.head
    attached = _attached(context, request.head) if by_attachment else set[VolumeId]()

    def is_wanted(name: str, volume: VolumeId) -> bool:
        return (
            part in name.casefold()
            and (backed_up is None or volume in backed_up)
            and (not request.served or volume in context.records.indexes.served)
            and (away is None or volume in away)
            and (unwell is None or volume in unwell)
            and (not by_attachment or (volume in attached) != request.detached)
            and (not tagged or all(volume in each for each in tagged))
        )

    return is_wanted


def _tagged(context: PlanningContext, request: ListVolumes) -> list[frozenset[VolumeId]]:
    """Returns the volumes with each requested label or snapshot, the smallest set first."""
    tags = {*request.labels, f"@{request.snapshot}"} - {"@"}
    return sorted((context.records.indexes.tagged.get(tag, frozenset()) for tag in tags), key=len)


def _in_order(
    context: PlanningContext, request: ListVolumes, is_wanted: _IsWanted
) -> Iterator[tuple[str, VolumeId]]:
    """Yields the volumes that follow the request's token, each with its own token."""
    records = context.records
    named = records.indexes.named
    start, after, first = "", request.after, set[VolumeId]()
    if request.unwell_first:
        first = _unwell(context)
        group, _, after = request.after.partition(" ")
        if group != _OTHERS:
            names = sorted(records.volumes[volume].name for volume in first)
            for name in later_keys(names, after):
                if is_wanted(name, volume := named[name]):
                    yield f"{_FIRST} {name}", volume
            after = ""
        start = f"{_OTHERS} "
    if (tagged := _tagged(context, request)) and len(tagged[0]) <= PAGE_MAX:
        names = sorted(records.volumes[volume].name for volume in tagged[0])
    else:
        names = records.indexes.names()
    for name in later_keys(names, after):
        volume = named[name]
        if volume not in first and is_wanted(name, volume):
            yield start + name, volume


_FIRST, _OTHERS = "0", "1"


def _sorted_page(
    context: PlanningContext, request: ListVolumes, is_wanted: _IsWanted
) -> list[tuple[str, VolumeId]]:
    """Returns the requested page and one more volume, each with its token."""
    if request.unwell_first:
        raise InvalidError("`unwell_first` cannot be combined with another order")
    key = _sort_key(context, request.sort)
    tokens = (
        (f"{key(volume)} {volume.name}", volume.id)
        for volume in context.records.volumes.values()
        if is_wanted(volume.name, volume.id)
    )
    after, count = request.after, request.limit + 1
    if request.descending:
        return heapq.nlargest(count, (each for each in tokens if not after or each[0] < after))
    return heapq.nsmallest(count, (each for each in tokens if each[0] > after))


_FAULTY = "faulty"
_WORST_FIRST = (
    Health.UNAVAILABLE, Health.STALLED, Health.UNKNOWN, _FAULTY, Health.DEGRADED,
    Health.REBUILDING, Health.REDUNDANT,
)  # fmt: skip


def _sort_key(context: PlanningContext, order: VolumeOrder) -> Callable[[Volume], str]:
    """Returns the key function. Keys are text, because they are part of the page token."""
    match order:
        case VolumeOrder.NAME:
            return lambda _: ""
        case VolumeOrder.HEALTH:
            found = healths(context)
            ranks = {v: _WORST_FIRST.index(health) for v, (health, _) in found.items()}
            ranks |= dict.fromkeys(faulty_volumes(context, found), _WORST_FIRST.index(_FAULTY))
            return lambda volume: str(ranks.get(volume.id, len(_WORST_FIRST) - 1))
        case VolumeOrder.SIZE:
            return lambda volume: f"{volume.usable_bytes:020}"
        case VolumeOrder.COPIES:
            return lambda volume: f"{full_copies(volume.layout, volume.copies):03}"
        case VolumeOrder.HEAD:
            return lambda volume: "" if (on := volume.user_attachment()) is None else on.head
        case VolumeOrder.CREATED:
            return lambda volume: f"{volume.created_s:020.6f}"


def count_volumes(context: PlanningContext, request: CountVolumes) -> VolumeCounts:
    attached, unwell = _attached(context, request.head), _unwell(context)
    found: Collection[VolumeId] = context.records.volumes.keys()
    if request.head:
        context.records.node(request.head)
        found = attached
    if part := request.match.casefold():
        named = context.records.indexes.named.items()
        found = {each for name, each in named if part in name.casefold() and each in found}
        attached &= found
        unwell &= found
    elif request.head:
        unwell &= attached
    return VolumeCounts(
        all=len(found),
        unwell=len(unwell),
        attached=len(attached),
        detached=len(found) - len(attached),
        served=sum(each in found for each in context.records.indexes.served),
    )


def _unwell(context: PlanningContext) -> set[VolumeId]:
    found = healths(context)
    lacking = {volume for volume, (health, _) in found.items() if health is not Health.REDUNDANT}
    return lacking | faulty_volumes(context, found)


def _attached(context: PlanningContext, head: str = "") -> set[VolumeId]:
    """Returns the attached volumes, optionally of one head. Attachments that only repair a volume
    are excluded; such volumes are always among `volumes_to_show`."""
    there = context.records.indexes.attached_on
    found: set[VolumeId] = set()
    found.update(*(volumes for node, volumes in there.items() if head in ("", node)))
    found.update(context.records.indexes.used_on.get(NodeId(head), ()))
    for volume in context.volumes_to_show():
        on = volume.user_attachment()
        if on is not None and head in ("", on.head, *(use.node for use in live_uses(volume))):
            found.add(volume.id)
        else:
            found.discard(volume.id)
    return found


def count_attached(context: PlanningContext) -> Counter[NodeId]:
    """Returns the number of volumes attached to each head, excluding repair attachments."""
    there = context.records.indexes.attached_on
    found = Counter({head: len(volumes) for head, volumes in there.items()})
    for volume in context.volumes_to_show():
        on = volume.user_attachment()
        if volume.attachment is not None:
            found[volume.attachment.head] -= 1
        if on is not None:
            found[on.head] += 1
    return found


def _volume_view(context: PlanningContext, volume: Volume, *, brief: bool) -> VolumeView:
    health, why, errors = assess(context, volume)
    statuses = leg_statuses(context, volume)
    status, pool = volume_status(context, volume), pool_report(context, volume)
    attachment = None if volume.restoring else volume.user_attachment()
    nowhere = attachment is None or attachment.state is AttachmentState.UNFENCED
    parity_legs = LAYOUTS[volume.layout].parity_legs
    importing = "its import is incomplete" if INCOMPLETE_IMPORT in volume.labels else ""
    move = attachment.history.last_move if attachment else None
    view = VolumeView(
        **values_of(volume, SHOWN),
        size_bytes=volume.usable_bytes,
        state=volume.state,
        health=health.value,
        errors=errors,
        head="" if attachment is None else attachment.head,
        attachment=None if attachment is None else attachment.state,
        device="" if nowhere else volume_device((status and status.name) or volume.name),
        message="; ".join(filter(None, (why, change_note(context, volume), importing))),
        segments=() if brief else _segment_views(context, volume, volume.segments, statuses),
        sector_bytes=sector_bytes(context, volume),
        cache_note=cache_note(context, volume, statuses),
        users=user_views(context, volume),
        initiators=() if volume.serving is None else volume.serving.initiators,
        thin=is_thin(volume),
        snapshots=() if brief else _snapshot_views(volume),
        space_bytes=0 if pool is None else pool.size_bytes,
        space_used_bytes=0 if pool is None else pool.used_bytes,
        snapshot_every_s=0.0 if volume.schedule is None else volume.schedule.every_s,
        snapshot_keep=0 if volume.schedule is None else volume.schedule.keep,
        served_address="" if volume.serving is None else volume.serving.address,
        service=service_view(context, volume),
        data_legs=volume.copies - parity_legs if parity_legs else 0,
        parity_legs=parity_legs,
        local_copy_note=local_copy_note(context, volume),
        journals=() if brief else _segment_views(context, volume, volume.journals, statuses),
        raw_bytes=_raw_bytes(context, volume),
        tolerated_failures=tolerated_failures(context, volume),
        stopped=attachment is not None and awaits_start(context, volume),
        clone_pending=is_tentative(context, volume),
        clone_obstacle=pending_obstacle(context, volume),
        home=home_of(context, volume) or "",
        home_obstacle=return_obstacle(context, volume),
        failback_note=failback_note(context, volume),
        moved_s=move.time_s if move else 0.0,
        move_cause=move.cause if move else "",
    )
    for extension in context.extensions:
        view = extension.volume_view(context, volume, view)
    return view


def _raw_bytes(context: PlanningContext, volume: Volume) -> int:
    legs = (leg for segment in volume.stored_segments() for leg in segment.all_legs())
    own = (
        context.records.extents.get(leg.extent) for leg in legs if not is_on_source(context, leg)
    )
    return sum(extent.length_bytes for extent in own if extent is not None)


def _segment_views(
    context: PlanningContext,
    volume: Volume,
    segments: tuple[Segment, ...],
    statuses: dict[ExtentId, LegStatus],
) -> tuple[SegmentView, ...]:
    kept: dict[int, list[KeptLegView]] = {}
    for extent in kept_extents(context.records, volume.id):
        if disk := context.records.disks.get(extent.disk):
            view = KeptLegView(
                node=disk.node,
                disk_path=disk.path,
                offset_bytes=extent.offset_bytes,
                length_bytes=extent.length_bytes,
            )
            kept.setdefault(extent.segment, []).append(view)
    return tuple(
        SegmentView(
            index=segment.index,
            length_bytes=segment.length_bytes,
            legs=tuple(_leg_view(context, segment, leg, statuses) for leg in segment.all_legs()),
            data_legs=segment.parity.data_legs if segment.parity else 0,
            parity_legs=segment.parity.parity_legs if segment.parity else 0,
            journal=segment.parity.journal if segment.parity else 0,
            kept=tuple(kept.get(segment.index, ())),
        )
        for segment in segments
    )


def _snapshot_views(volume: Volume) -> tuple[SnapshotView, ...]:
    is_attached = volume.user_attachment() is not None
    return tuple(
        SnapshotView(
            name=each.name,
            size_bytes=each.size_bytes - volume.header_bytes,
            made_s=each.made_s,
            automatic=each.automatic,
            device=volume_device(f"{volume.name}@{each.name}")
            if each.attached and is_attached
            else "",
            number=each.device,
            pending=volume.pool is not None and each.device in volume.pool.pending,
            content=each.content or f"{volume.id}.{each.device}",
        )
        for each in _snapshots(volume)
    )


def _leg_view(
    context: PlanningContext, segment: Segment, leg: Leg, statuses: dict[ExtentId, LegStatus]
) -> LegView:
    extent, disk = context.records.extents.get(leg.extent), context.records.disk_of(leg.extent)
    status = statuses.get(leg.extent)
    filling = status is not None and status.condition is LegCondition.RECOVERING
    # A layout change reports its progress through the whole segment, a rebuild through one leg.
    data_legs = needed_legs(segment) if leg in segment.legs else 1
    return LegView(
        node=NodeId("") if disk is None else disk.node,
        disk_path=disk.path if disk is not None else "",
        state=leg.state,
        condition="" if status is None else status.condition.value,
        reachable=reachable(context, leg.extent),
        done_bytes=0 if status is None else status.done_bytes,
        total_bytes=leg_data_length(segment.length_bytes, data_legs) if filling else 0,
        offset_bytes=0 if extent is None else extent.offset_bytes,
        write_back=status is not None and status.write_back,
    )


def cache_note(
    context: PlanningContext, volume: Volume, statuses: dict[ExtentId, LegStatus]
) -> str:
    """Explains where the volume's legs do not use its cache mode."""
    is_wanted = volume.cache is CacheMode.WRITE_BACK
    why = volume_obstacle(volume) or use_obstacle(volume) if is_wanted else ""
    if why or not is_wanted:
        is_tentative = any(status.write_back for status in statuses.values())
        notes = (
            why and f"not used, because {why}",
            is_tentative and "some legs still use write-back",
        )
        return "; ".join(note for note in notes if note)
    on = volume.attachment
    if on is None or on.mending:
        return ""
    kinds = (
        leg_obstacle(context, segment, leg)
        or scrub_obstacle(volume, segment)
        or _connection_obstacle(context.node_of(leg.extent), on.head)
        for segment in volume.segments
        for leg in segment.legs
        if (status := statuses.get(leg.extent)) is not None
        and status.condition in (LegCondition.ACTIVE, LegCondition.RECOVERING)
        and not status.write_back
    )
    listed = "; ".join(dict.fromkeys(kinds))
    return listed and f"not used for {listed}"


def _connection_obstacle(node: NodeId | None, head: NodeId) -> str:
    if node == head:
        return "legs on the head's own disks, until the volume is attached again"
    return f"legs on {node}, which does not offer it"


def service_view(context: PlanningContext, volume: Volume) -> ServiceView | None:
    serving = volume.serving
    if serving is None:
        return None
    report = service_report(context, volume) or ServiceReport()
    restarts = report.restarts or RestartReport()
    return ServiceView(
        kind=serving.kind,
        state=service_state(context, volume),
        address=serving.address,
        further_addresses=serving.further_addresses,
        gateway=serving.gateway,
        mount_point=serving.mount_point(volume.name),
        owner="" if serving.mount is None else serving.mount.owner,
        units=serving.units,
        clients=report.clients,
        problem=report.problem,
        host_network=serving.host_network,
        mount_options=serving.mount_options,
        undone=volume.remount.failure if volume.remount else "",
        restarts=None if report.restarts is None else restarts.count,
        restarted_s=restarts.time_s,
        restart_cause=restarts.cause,
        pending_unit=report.pending,
        paused=serving.paused,
    )
