"""Builds the extent and volume specs of desired states."""

from typing import NamedTuple

import msgspec

from vastskyd.manager.derived.extent_sources import sources_of
from vastskyd.manager.derived.uses import user_specs
from vastskyd.manager.rules.attachment.states import is_omitted
from vastskyd.manager.rules.legs.migration import leg_to_drop
from vastskyd.manager.rules.legs.redundancy import is_condemned
from vastskyd.manager.state.access import seal
from vastskyd.manager.state.caches import (
    is_cached,
    is_looped_back,
    is_write_back,
    needs_uncached_disk,
)
from vastskyd.manager.state.clones import has_readers
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.encryption import crypt_spec
from vastskyd.manager.state.first_reports import first_report_left_s
from vastskyd.manager.state.groups.heads import with_followers
from vastskyd.manager.state.leg_status import (
    fork_revision,
    has_rebooted,
    may_have_suspects,
    reachable_spare_legs,
    volume_status,
)
from vastskyd.manager.state.node_status import was_exported
from vastskyd.manager.state.pools import holds_pool, pool_segments, previous_versions
from vastskyd.manager.state.upgrade import minimum_level
from vastskyd.model.clone_sources import source_disk, source_volume
from vastskyd.model.cluster.backups import RESTORE_PREFIX, SNAPSHOT_PREFIX
from vastskyd.model.cluster.disks import Disk, DiskState, Extent, ExtentState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.maintenance import gives_up_legs, keeps_parity
from vastskyd.model.cluster.network import data_port
from vastskyd.model.cluster.pools import CloneSource, Snapshot
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Layout,
    LayoutChange,
    Leg,
    LegState,
    Node,
    Segment,
    Transport,
    Volume,
)
from vastskyd.model.cluster.volume_settings import settings_of
from vastskyd.model.errors import ConflictError
from vastskyd.model.export_names import export_name
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.protocol.previous_release import may_list_blocks
from vastskyd.model.segment_layout import GUARD_BYTES
from vastskyd.model.state.desired_state import (
    CloneExtentSpec,
    CloneSourceSpec,
    Endpoint,
    ExportServerSpec,
    ExtentPresence,
    ExtentSpec,
    LayoutChangeSpec,
    LegLocation,
    LegSpec,
    PoolSpec,
    RecoveryMetadata,
    SegmentSpec,
    SnapshotSpec,
    VolumeSpec,
)
from vastskyd.model.state.reported_state import ExtentCondition, ExtentStatus
from vastskyd.model.units import SECTOR_BYTES, align_up

_NO_DISK, _NO_NODE = DiskId(""), NodeId("")


def extent_spec(context: PlanningContext, disk: Disk, extent: Extent) -> ExtentSpec:
    volume, segment, leg = context.records.leg_of(extent) or (None, None, None)
    released = extent.state is ExtentState.RELEASED or volume is None
    attachment = None if volume is None or released else volume.attachment
    in_pool = source_volume(extent.disk) is not None
    failed = leg is not None and leg.state is LegState.FAILED
    is_stale = failed or (leg is not None and leg.state is LegState.BEHIND)
    to, transport = None, Transport.NBD if leg is None else leg.transport
    uncached = False
    if attachment and attachment.state is not AttachmentState.UNFENCED and not failed:
        to = attachment.head
        if to == disk.node and not in_pool:
            if volume and segment and leg and is_looped_back(volume, segment, leg, disk):
                transport = Transport.NBD
            else:
                to = None
                if volume and segment and leg:
                    uncached = needs_uncached_disk(volume, segment, leg, disk)
    return ExtentSpec(
        id=extent.id,
        disk=extent.disk,
        offset_bytes=extent.offset_bytes,
        length_bytes=extent.length_bytes,
        volume=extent.volume,
        segment=extent.segment,
        presence=ExtentPresence.ABSENT if released else ExtentPresence.PRESENT,
        wipe_first=extent.wipe_first,
        epoch=0 if volume is None else volume.epoch,
        head=to,
        export_key=attachment.export_key if attachment and to else "",
        transport=transport,
        sector_bytes=0 if volume is None else _target_sector_bytes(volume, transport),
        in_pool=in_pool,
        uncached=uncached,
        accepted=extent.accepted,
        inspect=is_stale and attachment is not None and attachment.is_forcing,
        unwiped=_unwiped(extent, volume, segment, leg) if extent.wipe_first else (0, 0),
        recovery=_recovery_metadata(
            context,
            volume,
            segment,
            leg,
            deleted=volume is None and extent.volume not in context.records.volumes,
        ),
    )


def _unwiped(
    extent: Extent, volume: Volume | None, segment: Segment | None, leg: Leg | None
) -> tuple[int, int]:
    """Returns the part of a new extent that is data space of an unzeroed pool. Segments from before
    the pool are mapped as they are, and parity is valid only for zeros."""
    if volume is None or segment is None or volume.pool is None or not volume.pool.unzeroed:
        return 0, 0
    if segment.parity or leg not in segment.legs:
        return 0, 0
    if segment not in pool_segments(volume.all_segments()):
        return 0, 0
    # A database rebuild creates the missing segments of a volume that was never attached again.
    # Without the one that has the pool's record, the volume would be mapped onto the others.
    if volume.epoch == 0 and not holds_pool(volume, segment):
        return 0, 0
    end_bytes = extent.length_bytes - GUARD_BYTES
    return end_bytes - (segment.length_bytes - segment.map_bytes), end_bytes


def _target_sector_bytes(volume: Volume, transport: Transport) -> int:
    """Returns the sector size that the storage host has to set. With NBD the head does, and with
    NVMe it is the disk's."""
    return volume.sector_bytes or SECTOR_BYTES if transport is Transport.ISCSI else 0


def _recovery_metadata(
    context: PlanningContext,
    volume: Volume | None,
    segment: Segment | None,
    leg: Leg | None,
    *,
    deleted: bool,
) -> RecoveryMetadata:
    encryption = context.records.the_cluster().encryption
    if volume is None or segment is None or leg is None:
        return RecoveryMetadata(encryption=encryption, deleted=deleted)
    settings, sealed = None if segment.index else settings_of(volume), b""
    if settings and settings.grants_access and (key := context.records.the_cluster().sealing_key):
        # A full disk must see which settings it may not omit.
        sealed, settings = seal(key, volume.id, segment.revision, settings), settings.marks()
    has_parity = volume.journals or LAYOUTS[volume.layout].parity_legs
    return RecoveryMetadata(
        volume_name=volume.name,
        volume_size_bytes=_size_bytes(volume, segment),
        copies=volume.copies,
        layout=volume.layout_of(segment),
        segment_length_bytes=segment.length_bytes,
        initialised=segment.initialised,
        undecided_bytes=segment.undecided_bytes,
        leg_state=leg.state,
        encryption=encryption,
        segments=_count(volume, segment),
        set_revision=segment.revision,
        legs=_leg_locations(context, segment),
        deleted=deleted,
        mending=volume.attachment is not None and volume.attachment.mending,
        map_bytes=segment.map_bytes,
        pool=volume.pool if holds_pool(volume, segment) else None,
        sector_bytes=volume.sector_bytes,
        settings=settings,
        sealed=sealed,
        key_id=volume.key_id,
        unformatted=volume.unformatted,
        parity=segment.parity,
        segment_copies=segment.copies,
        volume_layout=volume.layout if has_parity else None,
        fork=fork_revision(context.records, volume, segment),
    )


def _size_bytes(volume: Volume, segment: Segment) -> int:
    """Returns the volume size to record on the segment's disks.

    New segments already record the new size, so that nothing is truncated if the manager's database
    is lost just after they come into use.
    """
    if segment not in volume.growing:
        return volume.size_bytes
    grown_bytes = sum(each.length_bytes for each in volume.growing)
    return volume.growing_to_bytes or volume.size_bytes + grown_bytes


def _count(volume: Volume, segment: Segment) -> int:
    return len(volume.all_segments() if segment in volume.growing else volume.segments)


def _leg_locations(context: PlanningContext, segment: Segment) -> tuple[LegLocation, ...]:
    extents, disks = context.records.extents, context.records.disks
    locations = []
    for leg in segment.legs:
        extent = extents.get(leg.extent)
        disk = None if extent is None else disks.get(extent.disk)
        locations.append(
            LegLocation(
                extent=leg.extent,
                disk=_NO_DISK if extent is None else extent.disk,
                node=_NO_NODE if disk is None else disk.node,
                offset_bytes=0 if extent is None else extent.offset_bytes,
                state=leg.state,
            )
        )
    return tuple(locations)


def export_servers(context: PlanningContext, heads: set[NodeId]) -> tuple[ExportServerSpec, ...]:
    encryption = context.records.the_cluster().encryption if heads else None
    return tuple(
        ExportServerSpec(
            head=head,
            port=context.records.nodes[head].export_port,
            addresses=context.records.nodes[head].addresses,
            encryption=encryption,
            head_port=context.records.nodes[head].port,
        )
        for head in sorted(heads)
        if encryption is not None and head in context.records.nodes
    )


class _Attached(NamedTuple):
    context: PlanningContext
    head: Node
    volume: Volume
    attachment: Attachment


def volume_spec(
    context: PlanningContext,
    head: Node,
    volume: Volume,
    attachment: Attachment,
    admitted: frozenset[ExtentId],
    scrubs: frozenset[VolumeId],
) -> VolumeSpec:
    on, is_scrubbed = _Attached(context, head, volume, attachment), volume.id in scrubs
    specs = tuple(_segment_spec(on, s, admitted, is_scrubbed) for s in volume.active_segments())
    spec = VolumeSpec(
        id=volume.id,
        name=RESTORE_PREFIX + volume.id if volume.restoring else volume.name,
        size_bytes=volume.size_bytes,
        copies=volume.copies,
        layout=volume.layout,
        epoch=attachment.epoch,
        attached=attachment.state is not AttachmentState.DETACHING,
        encryption=context.records.the_cluster().encryption,
        segments=specs[: len(volume.segments)],
        journals=specs[len(volume.segments) :],
        exposed=not attachment.mending,
        moving=attachment.move_target is not None,
        serving=volume.serving,
        followers=_needed_followers(context, volume),
        may_fail_over=_may_fail_over(context, volume, head.id),
        pool=_pool_spec(context, volume),
        for_guest=volume.for_guest or volume.has_initiator_data,
        crypt=crypt_spec(volume),
        shared=volume.shared,
        split=bool(volume.split_from),
        holders=volume.holders or (None if volume.lacks_blocks else ()),
        users=user_specs(context, volume, head.id) if volume.uses else (),
    )
    for extension in context.extensions:
        spec = extension.volume_spec(context, volume, spec)
    return spec


def _may_fail_over(context: PlanningContext, volume: Volume, head: NodeId) -> bool:
    """No volume fails over without the only manager's vastskyd. A standby manager takes over only
    from a host that is off."""
    if volume.serving is None or not volume.serving.address or {*volume.standby} <= {head}:
        return False
    cluster = context.records.the_cluster()
    return bool(cluster.managers) or cluster.manager != head


def _needed_followers(context: PlanningContext, volume: Volume) -> tuple[VolumeId, ...]:
    """The order is that of the ids, so that a rename changes nothing. A follower that is still
    being created has no data that the units could need."""
    if (serving := volume.serving) is None or not (serving.units or serving.share):
        return ()
    followers = with_followers(context.records, volume)[1:]
    present = (e.id for e in followers if serving.units or (e.serving and e.serving.export))
    return tuple(sorted({*present, *volume.missing_followers}))


def _snapshot_spec(snapshot: Snapshot) -> SnapshotSpec:
    return SnapshotSpec(device=snapshot.device, name=snapshot.name, size_bytes=snapshot.size_bytes)


def _pool_spec(context: PlanningContext, volume: Volume) -> PoolSpec | None:
    """Returns the head's spec of the thin pool, once the pool's segments are part of the volume."""
    pool = volume.pool
    if pool is None or not any(segment.map_bytes for segment in volume.segments):
        return None
    shown = (each for each in pool.snapshots if each.attached)
    return PoolSpec(
        device=pool.device,
        mapped=pool.mapped,
        block_bytes=pool.block_bytes,
        steps=pool.steps,
        group=tuple(each for each in pool.group if each.epoch),
        snapshots=tuple(map(_snapshot_spec, shown)),
        versions=tuple(map(_snapshot_spec, previous_versions(volume))),
        backup=_backup_spec(volume),
        clones=tuple(_clone_source_spec(context, volume, each) for each in pool.clones),
    )


def _backup_spec(volume: Volume) -> SnapshotSpec | None:
    source, on = volume.backup_source, volume.attachment
    if source is None or on is None or on.head != source.head:
        return None
    name = f"{SNAPSHOT_PREFIX}{source.device}"
    return SnapshotSpec(device=source.device, name=name, size_bytes=source.size_bytes)


def _clone_source_spec(
    context: PlanningContext, volume: Volume, source: CloneSource
) -> CloneSourceSpec:
    extents = context.records.extents_on(source_disk(volume.id, source.device))
    clone = context.records.volumes.get(source.clone)
    thin_clones = () if volume.pool is None else volume.pool.thin_clones
    thin = next((each for each in thin_clones if each.device == source.device), None)
    return CloneSourceSpec(
        device=source.device,
        size_bytes=0 if clone is None else align_up(clone.size_bytes),
        metadata_bytes=0 if thin is None else thin.metadata_bytes,
        data_bytes=0 if thin is None else thin.data_bytes,
        extents=tuple(
            CloneExtentSpec(
                extent=each.id, offset_bytes=each.offset_bytes, length_bytes=each.length_bytes
            )
            for each in extents
        ),
    )


def _segment_spec(
    on: _Attached, segment: Segment, admitted: frozenset[ExtentId], is_scrubbed: bool
) -> SegmentSpec:
    context, _, volume, attachment = on
    scrub, has_parity = volume.scrub if is_scrubbed else None, segment.parity is not None
    own = scrub if scrub and scrub.segment == segment.index else None
    is_forced = attachment.forced and attachment.state is AttachmentState.ATTACHING
    legs = _leg_specs(on, segment, segment.legs, admitted)
    return SegmentSpec(
        index=segment.index,
        length_bytes=segment.length_bytes,
        initialised=segment.initialised,
        in_doubt=segment.in_doubt,
        legs=tuple(map(_write_through, legs)) if own else legs,
        scrub=volume.scrub_order if own else 0,
        layout=segment.layout,
        map_bytes=segment.map_bytes,
        change=_change_spec(on, segment, segment.change) if segment.change else None,
        parity=segment.parity,
        copies=segment.copies,
        cached=is_cached(volume, segment),
        forced=is_forced and has_parity and not has_rebooted(context, attachment),
        keep=next((each for each in segment.in_sync() if each in own.keep), None) if own else None,
        undecided=scrub is not None and segment.undecided_bytes > 0,
        rewrite_parity=scrub is not None and scrub.rewrite_parity and has_parity,
        sources=sources_of(context.records, volume, segment) if volume.needs_sources else (),
        lists_blocks=volume.needs_sources
        and may_list_blocks(minimum_level(context.records) == LEVEL),
    )


def _write_through(leg: LegSpec) -> LegSpec:
    """With write-back, a bad sector that a scrub meets would cost the whole leg."""
    return msgspec.structs.replace(leg, write_back=False, shared_write_back=False)


def _change_spec(on: _Attached, segment: Segment, change: LayoutChange) -> LayoutChangeSpec:
    legs = _leg_specs(on, segment, change.legs, frozenset(leg.extent for leg in change.legs))
    return LayoutChangeSpec(layout=change.layout, legs=legs, parity=change.parity)


def _leg_specs(
    on: _Attached, segment: Segment, legs: tuple[Leg, ...], admitted: frozenset[ExtentId]
) -> tuple[LegSpec, ...]:
    leaving = leg_to_drop(on.context, on.volume, segment)
    specs = [_leg_spec(on, segment, leg, leg.extent in admitted, leaving) for leg in legs]
    return tuple([spec for spec in specs if spec is not None])


def _leg_spec(
    on: _Attached, segment: Segment, leg: Leg, is_admitted: bool, leaving: ExtentId | None
) -> LegSpec | None:
    """Returns what the head needs to use the leg, or None if it must not use it."""
    context, head, volume, attachment = on
    extent = context.records.extents.get(leg.extent)
    disk = context.records.disk_of(leg.extent)
    if leg.state is LegState.FAILED or extent is None or disk is None:
        return None
    node = context.records.nodes[disk.node]
    node_status = context.node_status[node.id]
    status = node_status.extents.get(leg.extent)
    # A head reaches even its own pool through its export server. A program that writes to a volume
    # can be killed before the volume is removed, but another volume stacked on it cannot.
    own = node.id == head.id and source_volume(extent.disk) is None
    local = own and not is_looped_back(volume, segment, leg, disk)
    transport = Transport.NBD if own else leg.transport
    # Even a head that shuts down too must know it, because its programs may outlast that host.
    departing = _should_leave(node, segment, leg) and node.id != head.id
    ready = _is_ready(status, attachment, None if local else (head.id, transport))
    returned = leg.state is LegState.BEHIND and ready and node_status.online and not departing
    ready = ready and ((is_admitted and not departing) or _is_needed(context, volume, segment, leg))
    if not node_status.seen and not local:
        ready = was_exported(attachment, leg)
    has_started = ready and segment.initialised and node_status.fresh
    is_assumed = ready and segment.initialised and not node_status.seen
    is_starting = leg.state is LegState.IN_SYNC and not has_started
    omitted = (
        is_starting and segment.initialised and is_omitted(context, volume, segment, leg.extent)
    )
    write_back = volume.cached and is_write_back(context, volume, segment, leg)
    reads_directly = own and not local and _is_readable_directly(volume, segment, leg, disk)
    return LegSpec(
        extent=leg.extent,
        node=node.id,
        state=leg.state,
        local=local and ready,
        endpoints=_endpoints(node, head, volume, transport) if ready and not local else (),
        export_name=export_name(leg.extent, attachment.export_key),
        length_bytes=extent.length_bytes,
        condemned=is_condemned(context.records, leg.extent, status.condition if status else None),
        failed=disk.state is DiskState.FAILED,
        leaving=leg.extent == leaving,
        port=node.port,
        in_maintenance=node.maintenance is not None,
        # Direct writes could overtake those in an export that is being removed.
        looped_back=own and (not local or (status is not None and status.exported_to == head.id)),
        preferred=(reads_directly or (own and disk.flush.keeps_cache)) and disk.disk_class == "ssd",
        # After its restart, the manager may not have heard of the head's own disks yet.
        expected=is_starting and not omitted and (own or (node_status.online and not is_assumed)),
        omitted=omitted,
        departing=departing,
        suspect=_is_suspect(on, segment, node.id),
        write_back=write_back and not volume.shared,
        shared_write_back=write_back and volume.shared,
        reads_directly=reads_directly,
        disk=extent.disk,
        returned=returned and not disk.hung,
        offline=not (own or node_status.online or first_report_left_s(context, node.id)),
        booted_s=node.booted_s if volume.unclean_heads or _may_have_rebooted(on) else 0.0,
        uncached=local and needs_uncached_disk(volume, segment, leg, disk),
    )


def _should_leave(node: Node, segment: Segment, leg: Leg) -> bool:
    """A parity leg would need a full rebuild, which a shutdown of all hosts cannot wait for."""
    plan = node.maintenance
    is_kept = keeps_parity(plan) and segment.parity and leg.state is LegState.IN_SYNC
    return gives_up_legs(plan) and not is_kept


def _is_readable_directly(volume: Volume, segment: Segment, leg: Leg, disk: Disk) -> bool:
    """Returns whether md could use the disk itself, but for its cache (see is_looped_back)."""
    fits = not disk.integrity and disk.sector_bytes <= (volume.sector_bytes or SECTOR_BYTES)
    return fits and volume.layout_of(segment) is Layout.RAID1 and leg in segment.legs


def _is_ready(
    status: ExtentStatus | None, attachment: Attachment, export: tuple[NodeId, Transport] | None
) -> bool:
    """`export` is None for a leg that the head uses directly."""
    return (
        status is not None
        and status.condition is ExtentCondition.READY
        and status.epoch == attachment.epoch
        and (export is None or (status.exported_to, status.transport) == export)
    )


def _is_needed(context: PlanningContext, volume: Volume, segment: Segment, leg: Leg) -> bool:
    """Returns whether the leg is complete, or a parity array can start only with further legs."""
    if (is_complete := leg.state in (LegState.IN_SYNC, LegState.JOINING)) or segment.parity is None:
        return is_complete
    status = volume_status(context, volume)
    refused = status.segments if status and status.error_code == ConflictError.code else ()
    if any(each.index == segment.index and not each.created for each in refused):
        return True
    # Heads get new states at a host's first report, not when it connects.
    return reachable_spare_legs(context, segment, reported_only=True) < 0


def _endpoints(
    node: Node, head: Node, volume: Volume, transport: Transport
) -> tuple[Endpoint, ...]:
    """Returns the storage host's endpoint in each data network that the head is in too."""
    endpoints = [
        Endpoint(
            network=n,
            address=node.addresses[n],
            port=data_port(head, transport),
            sector_bytes=volume.sector_bytes,
            transport=transport,
        )
        for n in range(min(len(node.addresses), len(head.addresses)))
    ]
    return tuple(endpoints)


def _is_suspect(on: _Attached, segment: Segment, node: NodeId) -> bool:
    """Returns whether a head may have dropped a leg on this node unnoticed."""
    _, _, volume, attachment = on
    was_unclean = node in volume.unclean_heads and not attachment.forced
    if node == attachment.head and (not attachment.mending or has_readers(volume)):
        was_unclean |= _may_have_rebooted(on)
    return was_unclean and may_have_suspects(volume, segment)


def _may_have_rebooted(on: _Attached) -> bool:
    """A head that assembles a volume that is already attached has rebooted."""
    context, _, _, attachment = on
    is_unknown = (
        attachment.state is AttachmentState.ATTACHED
        or not context.node_status[attachment.head].fresh
    )
    return is_unknown or has_rebooted(context, attachment)
