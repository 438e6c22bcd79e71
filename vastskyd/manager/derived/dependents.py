"""Finds the nodes whose desired states depend on records that have changed."""

from collections.abc import Iterable

import msgspec

from vastskyd.manager.derived.extent_sources import readable_extents
from vastskyd.manager.state.cluster_state import Change, ClusterState
from vastskyd.manager.state.groups.members import main_of
from vastskyd.manager.state.tables.indexes import standby_legs
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.cluster.backups import BackupTask
from vastskyd.model.cluster.disks import Disk, Extent, ExtentState
from vastskyd.model.cluster.maintenance import JointStage, gives_up_legs, is_maintained, joint_stage
from vastskyd.model.cluster.manager_records import Candidate, MinimumLevel, Retired
from vastskyd.model.cluster.records import AttachmentState, Cluster, Node, Volume
from vastskyd.model.cluster.uses import UseState
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.record import Record


class Dependents:
    """The dependents of changed records.

    `everything`: all nodes are affected. `nodes` have changed extents or export servers. `volumes`
    holds (head, volume) pairs whose volume spec may have changed, and `parts` the nodes whose disk
    specs or read grants may have changed. `extents` holds those whose specs may have changed,
    unless a node or a disk has: then `hardware` is set.
    """

    def __init__(self, records: ClusterState) -> None:
        self.everything = self.hardware = False
        self.extents: set[tuple[NodeId, DiskId, ExtentId]] = set()
        self.nodes: set[NodeId] = set()
        self.volumes: dict[tuple[NodeId, VolumeId], None] = {}
        self.parts: dict[NodeId, None] = {}
        self._records = records

    def add_volumes(self, volumes: Iterable[VolumeId]) -> None:
        for each in volumes:
            volume = self._records.volumes.get(each)
            if volume is not None and volume.attachment is not None:
                self.volumes[volume.attachment.head, each] = None

    def follow(self, change: Change) -> None:
        """Adds what depends on the record before and after the change."""
        old, new = change
        match old or new:
            case Cluster():
                self.everything = self.everything or _of_cluster(old) != _of_cluster(new)
            case Node(id=node):
                self._follow_node(node, old, new)
            case Disk():
                self._follow_disk(old, new)
            case Extent() as extent:
                if _of_extent(old) != _of_extent(new):
                    self._add_extents([extent.id], extent)
                    source = source_volume(extent.disk)
                    self.add_volumes([extent.volume, *([source] if source else [])])
                if new is None:
                    self._follow_lost_leg(extent)
            case Volume():
                self._follow_volume(old, new)
            case BackupTask():
                if (before := _of_task(old)) != (after := _of_task(new)):
                    self.nodes |= {each[0] for each in (before, after) if each is not None}
            case Candidate(node=node):
                self.parts[node] = None
            case MinimumLevel():
                self.add_volumes(sorted(self._records.indexes.needs_sources))
            case Retired():  # any host may have a path to the disk
                self.parts |= dict.fromkeys(self._records.nodes)

    def _follow_lost_leg(self, extent: Extent) -> None:
        """Marks the segment's hosts as outdated: their disks record where a failed leg is."""
        volume = self._records.volumes.get(extent.volume)
        for segment in () if volume is None else volume.stored_segments():
            if segment.index == extent.segment:
                legs = [leg.extent for leg in segment.all_legs()]
                self._add_extents(legs if extent.id in legs else ())

    def _follow_node(self, node: NodeId, old: Record | None, new: Record | None) -> None:
        self.parts[node] = None
        self.hardware |= _of_node(old) != _of_node(new)
        if _of_head(old) != _of_head(new):
            self._add_extents(self._records.indexes.standby_legs)
        if _of_shutdown(old) != _of_shutdown(new):
            self.nodes.add(node)
        if old is None or new is None:
            self.nodes.add(node)
        elif _of_node(old) != _of_node(new):
            self.nodes.add(node)
            for volume in self._records.indexes.attached_on.get(node, ()):
                self._add_storage_hosts(self._records.volumes[volume])
                self.nodes |= {use.node for use in self._records.volumes[volume].uses}
            self.add_volumes(self._records.indexes.used_on.get(node, ()))
            for disk in self._records.disks_of(node):
                self._add_volumes_on(disk)
        elif _of_maintenance(old) != _of_maintenance(new):
            if self._records.indexes.used_on.get(node):
                self.nodes.add(node)
            self.add_volumes(self._records.indexes.attached_on.get(node, ()))
            for disk in self._records.disks_of(node):
                self._add_volumes_on(disk)
        elif isinstance(old, Node) and isinstance(new, Node) and old.booted_s != new.booted_s:
            for disk in self._records.disks_of(node):
                self._add_volumes_on(disk)

    def _follow_disk(self, old: Record | None, new: Record | None) -> None:
        nodes = {disk.node for disk in (old, new) if isinstance(disk, Disk)}
        self.parts |= dict.fromkeys(nodes)
        if isinstance(old, Disk) and isinstance(new, Disk) and old.hung != new.hung:
            self._add_volumes_on(new)
        if _of_disk(old) == _of_disk(new):
            return
        self.nodes |= nodes
        self.hardware = True
        disk = new or old
        if not isinstance(disk, Disk):
            return
        self._add_volumes_on(disk)
        if len(nodes) > 1 or new is None:
            for extent in self._records.extents_on(disk.id):
                if (volume := self._records.volumes.get(extent.volume)) is not None:
                    self._add_storage_hosts(volume)

    def _add_volumes_on(self, disk: Disk) -> None:
        self.add_volumes(extent.volume for extent in self._records.extents_on(disk.id))

    def _follow_volume(self, old: Record | None, new: Record | None) -> None:
        for volume in (old, new):
            if isinstance(volume, Volume) and volume.attachment is not None:
                self.volumes[volume.attachment.head, volume.id] = None
            if isinstance(volume, Volume) and (main := main_of(self._records, volume)):
                self.add_volumes([main.id])
            if isinstance(volume, Volume) and volume.pool is not None:
                self.add_volumes(each.clone for each in volume.pool.clones)
            if isinstance(volume, Volume) and volume.needs_sources:
                found = readable_extents(self._records, volume, *volume.active_segments())
                self.parts |= dict.fromkeys(disk.node for _, disk in found)
        before, after = _of_uses(old), _of_uses(new)
        self.nodes |= {node for node in {*before, *after} if before.get(node) != after.get(node)}
        for volume in (old, new):
            if isinstance(volume, Volume):
                self._add_storage_hosts(volume, is_due=_of_volume(old) != _of_volume(new))
        if isinstance(old, Volume) and not (isinstance(new, Volume) and new.name == old.name):
            self._add_extents(self._records.indexes.kept.get(old.id, ()))  # disks list its name
        if new is None and isinstance(old, Volume):
            extents = self._records.extents
            in_work = self._records.indexes.in_work
            self._add_extents(e for e in in_work if extents[e].volume == old.id)

    def _add_storage_hosts(self, volume: Volume, *, is_due: bool = True) -> None:
        legs = (leg.extent for segment in volume.stored_segments() for leg in segment.all_legs())
        self._add_extents(legs, is_due=is_due)

    def _add_extents(
        self, extents: Iterable[ExtentId], gone: Extent | None = None, *, is_due: bool = True
    ) -> None:
        """Unless `is_due`, the extents are sent with their hosts' next change."""
        found = (self._records.extents.get(extent, gone) for extent in extents)
        disks = ((e.id, self._records.disk_or_pool(e.disk)) for e in found if e is not None)
        places = {(disk.node, disk.id, extent) for extent, disk in disks if disk is not None}
        self.extents |= places
        self.nodes.update(node for node, _, _ in places if is_due)


# These functions return the parts of a record that desired states depend on, for comparison.


def _of_cluster(record: Record | None) -> object:
    if not isinstance(record, Cluster):
        return None
    return (
        record.encryption,
        record.sealing_key,
        record.forced_attaches,
        record.copies_apart,
        record.chosen_copies,
        record.manager,
        record.managers,
        record.new_managers,
        record.standby_manager,
    )


def _of_node(record: Record | None) -> object:
    if not isinstance(record, Node):
        return None
    roles = record.edited and record.roles
    return record.addresses, record.port, record.export_port, record.rack, record.unseen, roles


def _of_head(record: Record | None) -> object:
    return (_of_node(record), record.roles) if isinstance(record, Node) else None


def _of_maintenance(record: Record | None) -> object:
    plan = record.maintenance if isinstance(record, Node) else None
    if plan is None:
        return None
    return gives_up_legs(plan), plan.kept_legs, plan.stopped or plan.joint.stops_volumes


def _of_shutdown(record: Record | None) -> tuple[JointStage, bool]:
    plan = record.maintenance if isinstance(record, Node) else None
    return joint_stage(plan), is_maintained(plan)


def _of_disk(record: Record | None) -> object:
    if not isinstance(record, Disk):
        return None
    cache = record.flush.keeps_cache, record.flush.is_fixed, record.file
    own_legs = record.integrity, record.sector_bytes, cache, record.disk_class
    return record.node, record.state, record.drive, record.file, own_legs, record.flush.is_fast


def _of_task(record: Record | None) -> tuple[NodeId, str] | None:
    if not isinstance(record, BackupTask) or record.head is None or record.run is None:
        return None
    return record.head, record.run.id


def _of_extent(record: Record | None) -> object:
    if not isinstance(record, Extent):
        return None
    state = ExtentState.RELEASED if record.state is ExtentState.RELEASED else None
    return msgspec.structs.replace(record, state=state or ExtentState.READY)


def _of_uses(record: Record | None) -> dict[NodeId, object]:
    """Returns what each user of a shared volume knows of it."""
    if not isinstance(record, Volume) or not record.uses:
        return {}
    on = record.attachment
    head = on and (on.head, on.mending, on.state is AttachmentState.ATTACHED)
    layout = (record.size_bytes, record.sector_bytes, record.unformatted)
    common = (record.name, record.epoch, layout, head)
    return {
        use.node: (use.number, use.state is UseState.DETACHING, common)
        for use in record.uses
        if use.has_access
    }


def _of_volume(record: Record | None) -> object:
    """Returns the volume's fields that its disks record, or that select export servers."""
    if not isinstance(record, Volume):
        return None
    on = record.attachment
    return (
        record.name,
        record.size_bytes,
        record.copies,
        record.layout,
        record.segments,
        record.growing,
        record.journals,
        record.growing_to_bytes,
        record.pool,
        record.epoch,
        record.sector_bytes,
        record.unformatted,
        record.standby if standby_legs(record) else (),
        None
        if on is None
        else (on.head, on.export_key, on.mending, on.state is AttachmentState.UNFENCED),
        on is not None and on.is_forcing,
    )
