"""Adds hosts and disks that a recovery has missed to the records of a running manager.

Their metadata and the manager's own records go through a rebuild. Its result is used only for the
volumes that were waiting for these disks. Volumes that have continued without them keep their
records and stay online, and their stale legs are resynchronized or replaced.
"""

import re
from collections.abc import Iterator, Mapping

from msgspec.structs import asdict, replace

from vastskyd.manager.derived.desired_state import extent_spec
from vastskyd.manager.rebuild.ages import is_copy_on
from vastskyd.manager.rebuild.attached_segments import CURRENT, is_wiping
from vastskyd.manager.rebuild.groups import settle_groups
from vastskyd.manager.rebuild.growth import has_more
from vastskyd.manager.rebuild.histories import vacancy
from vastskyd.manager.rebuild.hosts import RebuildInput
from vastskyd.manager.rebuild.inventory_index import InventoryIndex
from vastskyd.manager.rebuild.settings import settle_services
from vastskyd.manager.rebuild.split_clones import move_clones
from vastskyd.manager.rebuild.volumes import free_name, rebuild
from vastskyd.manager.rules.attachment.attach import begin_attachment
from vastskyd.manager.rules.attachment.forced_attaches import (
    can_be_examined,
    forced_attaches,
    note_examined,
    unexamined_disks,
)
from vastskyd.manager.rules.deletion import delete_detached
from vastskyd.manager.rules.legs.layout_changes import drop_change
from vastskyd.manager.state.access import access_of
from vastskyd.manager.state.clones import is_on_source
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.kept_legs import keep_last_copies, recovered_kept_at
from vastskyd.manager.state.lost_legs import has_device, is_waiting
from vastskyd.manager.state.split_brains import split_brain
from vastskyd.model.cluster.disks import Disk, DiskState, Extent, ExtentState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.histories import ForcedAttach, has_diverged
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.network import free_export_port
from vastskyd.model.cluster.records import AttachmentState, Leg, LegState, Segment, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import DiskId, NodeId, VolumeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecord, ExtentRecordState
from vastskyd.model.protocol.host_inventory import DiskInventory, HostInventory, InventoriedHost

# The running cluster prevails over every other history.
_RUNNING = 1 << 64
# With its suffix, the name of a returning object store has at most 54 characters.
_STORE_NAME_KEPT = 49
_RECORD_STATES = {
    ExtentState.PREPARING: ExtentRecordState.PREPARING,
    ExtentState.READY: ExtentRecordState.READY,
    ExtentState.RELEASED: ExtentRecordState.WIPING,
}

Hosts = Mapping[NodeId, InventoriedHost]


def hosts_with_returned_disks(context: PlanningContext) -> Iterator[NodeId]:
    for node, status in context.node_status.items():
        for each in status.report.storage.candidates if status.report and status.online else ():
            disk = each.claim and status.disks.get(each.claim.disk)
            if not disk or is_copy_on(context.records, node, disk.id, disk.generation):
                continue
            if _has_returned(context.records, disk.id, disk.history):
                yield node


def _has_returned(records: ClusterState, disk: DiskId, history: int) -> bool:
    known = records.disks.get(disk)
    if known is None or known.state is DiskState.FAILED:
        return False
    expected = (known.history, records.the_cluster().history.number)
    return known.state is DiskState.UNSEEN or has_diverged(history, expected)


def readmit(context: PlanningContext, hosts: Hosts) -> None:
    records = context.records
    hosts = {node: each for node, each in hosts.items() if node in records.nodes}
    returned = {node: _returned_part(records, each) for node, each in hosts.items()}
    _Readmission(context, returned).run()
    note_examined(records, {disk for each in returned.values() for disk in each.descriptions})
    read = {disk for each in hosts.values() for disk in each.descriptions}
    read &= {each.id for each in unexamined_disks(records) if can_be_examined(context, each)}
    for forced in forced_attaches(records):
        if disks := read.intersection(forced.disks):
            parts = {n: _unfenced_part(each, forced.volume, disks) for n, each in hosts.items()}
            _Examination(context, parts, forced).run()
    note_examined(records, read)


def _unfenced_part(host: InventoriedHost, volume: VolumeId, disks: set[DiskId]) -> InventoriedHost:
    def part(disk: DiskDescription) -> DiskDescription:
        extents = tuple(each for each in disk.extents if each.volume == volume)
        return replace(disk, extents=extents, deleted=(), area_end_bytes=0, history=_RUNNING)

    described = {disk: part(each) for disk, each in host.descriptions.items() if disk in disks}
    inventory = replace(host.inventory, stacks=(), exports=())
    return replace(host, inventory=inventory, descriptions=described)


def _returned_part(records: ClusterState, host: InventoriedHost) -> InventoriedHost:
    """Returns the part of a host's inventory that the records do not describe."""
    is_unseen = records.nodes[host.inventory.node].unseen
    disks = {
        disk: each
        for disk, each in host.descriptions.items()
        if _has_returned(records, disk, each.history)
        or (is_unseen and disk not in records.disks and disk not in records.retired)
        or (is_unseen and disk in records.disks and records.disks[disk].state is DiskState.MISSING)
    }
    inventory = host.inventory if is_unseen else replace(host.inventory, stacks=(), exports=())
    return replace(host, inventory=inventory, descriptions=disks)


class _Readmission:
    def __init__(self, context: PlanningContext, hosts: Hosts) -> None:
        self._context, self._records, self._hosts = context, context.records, hosts
        self._found = InventoryIndex.of(hosts)
        self._is_paired = bool(self._records.pair)
        self._expected = [e for disk in self._found.disks for e in self._records.extents_on(disk)]
        self._affected = {*self._found.volumes, *(each.volume for each in self._expected)}
        self._affected |= self._found.deleted & self._records.volumes.keys()
        self._deleted = {each.volume for each in self._expected} - self._records.volumes.keys()
        rebuilt = rebuild(self._input(), abandon=lambda _: True)
        self._rebuilt, self._notes = rebuilt.records, rebuilt.notes
        self._affected |= {v.id for v in self._rebuilt.volumes.values() if self._has_leg_here(v)}
        # The second volume of an uncopied clone has no leg on a disk.
        extents = filter(None, map(self._rebuilt.extents.get, self._found.extents))
        self._affected |= {each.volume for each in extents}

    def run(self) -> None:
        records = self._records
        rebuilt = filter(None, map(self._rebuilt.volumes.get, sorted(self._affected)))
        taken = {volume.id: volume for volume in rebuilt if self._takes_rebuilt(volume)}
        for each in sorted(self._found.deleted - self._rebuilt.volumes.keys()):
            if each in records.volumes and is_waiting(self._context, records.volumes[each]):
                delete_detached(self._context, records.volumes[each])
        self._put_hardware()
        former = {each: records.volumes[each] for each in taken if each in records.volumes}
        for volume in former.values():  # first all of them, because they may exchange their names
            records.delete(volume)
        for volume in taken.values():
            self._take(volume, former.get(volume.id))
        move_clones(records)
        for each in taken:
            self._report(records.volumes[each], former.get(each))
        self._undelete(taken.keys() - former.keys())
        for each in sorted(self._affected.difference(taken) & records.volumes.keys()):
            for segment in records.volumes[each].active_segments():
                self._check_legs(records.volumes[each], segment)
        # A head may return without any leg of the volume.
        for each in sorted(self._affected.union(self._found.stacks) & records.volumes.keys()):
            kept = records.volumes[each]
            records.update(kept, foreign_epoch=self._foreign_epoch(kept, kept))
        self._release_unused()
        for note in (*settle_services(records, taken), *settle_groups(records, taken)):
            self._context.event(Severity.WARNING, "volume-recovered", "", note)

    # --- the rebuild's input ----------------------------------------------------------------

    def _input(self) -> RebuildInput:
        cluster = self._records.the_cluster()
        return RebuildInput(
            cluster=cluster.id,
            cluster_name=cluster.name,
            manager=cluster.manager,
            encryption=cluster.encryption,
            hosts=dict(self._inventories()),
            now_s=self._context.wall_s,
            new_token=self._context.new_token,
            before=self._records,
            are_live=True,
            access=access_of(self._records),
            extensions=self._context.extensions,
        )

    def _inventories(self) -> Iterator[tuple[NodeId, InventoriedHost]]:
        """Yields the returned hosts' inventories, and derives the others from the records."""
        history, volumes = self._records.the_cluster().history.number, self._related_volumes()
        for node in self._records.nodes.values():
            if node.unseen and node.id not in self._hosts:
                continue
            bare = HostInventory(
                node=node.id, roles=node.roles, addresses=(), port=0, rack=node.rack, revision=0
            )
            host = self._hosts.get(node.id, InventoriedHost(bare))
            disks = [each for each in host.inventory.disks if each.id in host.descriptions]
            described = {
                disk: replace(each, history=_RUNNING) if each.history == history else each
                for disk, each in host.descriptions.items()
            }
            for disk in self._records.disks_of(node.id):
                if self._is_known(disk):
                    disks.append(
                        DiskInventory(id=disk.id, path="", serial="", size_bytes=0, generation=0)
                    )
                    described[disk.id] = self._description(disk, volumes)
            inventory = replace(host.inventory, disks=tuple(disks))
            yield node.id, replace(host, inventory=inventory, descriptions=described)

    def _is_known(self, disk: Disk) -> bool:
        """Returns whether the records say what is on the disk."""
        return disk.state is not DiskState.UNSEEN and disk.id not in self._found.disks

    def _related_volumes(self) -> set[VolumeId]:
        """Returns the affected volumes, and those needed to judge them."""
        related = set(self._affected)
        for volume in self._records.volumes.values():
            clones = [each.clone for each in volume.pool.clones] if volume.pool else []
            if clones or volume.store or volume.identity or volume.replaces or volume.split_from:
                related |= {volume.id, *clones}
            if volume.replaces:
                related.add(volume.replaces.source)
        return related

    def _description(self, disk: Disk, volumes: set[VolumeId]) -> DiskDescription:
        extents = (each for each in self._records.extents_on(disk.id) if each.volume in volumes)
        return DiskDescription(
            cluster=self._records.the_cluster().id,
            disk=disk.id,
            area_start_bytes=0,
            area_end_bytes=0,  # keeps the rebuild from allocating here
            extents=tuple(self._extent_record(disk, each) for each in extents),
            deleted=tuple(sorted(self._deleted)),
            history=_RUNNING,
        )

    def _extent_record(self, disk: Disk, extent: Extent) -> ExtentRecord:
        spec = extent_spec(self._context, disk, extent)
        return ExtentRecord(
            id=extent.id,
            offset_bytes=extent.offset_bytes,
            length_bytes=extent.length_bytes,
            volume=extent.volume,
            segment=extent.segment,
            state=_RECORD_STATES[extent.state],
            epoch=spec.epoch,
            **asdict(spec.recovery),
        )

    # --- choosing each volume's record ------------------------------------------------------

    def _has_leg_here(self, volume: Volume) -> bool:
        return any(leg.extent in self._found.extents for leg in _legs(volume))

    def _takes_rebuilt(self, rebuilt: Volume) -> bool:
        records = self._records
        if any(self._is_foreign(rebuilt, leg) for leg in _legs(rebuilt)):
            return False
        volume = records.volumes.get(rebuilt.id)
        if volume is None:
            return not self._is_obsolete(rebuilt.id)
        if self._was_awaited(volume) or self._was_copied(volume, rebuilt):
            return True
        if self._is_paired and self._was_extended(volume, rebuilt):
            return True
        return any(
            self._is_ahead(volume, segment, leg)
            for segment in volume.active_segments()
            for leg in segment.legs
            if leg.state in CURRENT
        )

    def _was_awaited(self, volume: Volume) -> bool:
        """Returns whether the volume has waited for the returned disks. A head that still runs it
        keeps its programs, unless these disks show that it was fenced."""
        if not is_waiting(self._context, volume):
            return False
        return not has_device(self._context, volume) or self._found.epoch(volume.id) > volume.epoch

    def _was_extended(self, volume: Volume, rebuilt: Volume) -> bool:
        """Returns whether the former manager has added to a volume that still relies on a returned
        leg. The steps of a pool change no revision, and a takeover leaves no doubt."""
        in_sync = (leg for segment in volume.segments for leg in segment.in_sync())
        return any(leg in self._found.extents for leg in in_sync) and has_more(rebuilt, volume)

    def _was_copied(self, clone: Volume, rebuilt: Volume) -> bool:
        """Returns whether the other side has moved a segment from the source to a returned disk."""
        return any(
            any(is_on_source(self._context, leg) for leg in old.legs)
            and any(leg in self._found.extents for leg in new.in_sync())
            for old, new in zip(clone.segments, rebuilt.segments, strict=False)
        )

    def _is_foreign(self, volume: Volume, leg: Leg) -> bool:
        """Returns whether a host claims another volume's extent on a disk that was not missing."""
        extent, disk = self._records.extents.get(leg.extent), self._records.disk_of(leg.extent)
        if extent is None or disk is None or extent.volume == volume.id:
            return False
        return self._is_known(disk)

    def _is_obsolete(self, volume: VolumeId) -> bool:
        """Returns whether the extents of an unknown volume were released before the recovery."""
        for each in self._found.volumes.get(volume, ()):
            known, found = self._records.disks.get(each.disk), self._found.disks[each.disk]
            is_same = known is not None and known.history == found.description.history
            if not (known and is_same and each.record.id in known.obsolete):
                return False
        return volume in self._found.volumes

    def _is_unseen(self, node: NodeId) -> bool:
        return node not in self._records.nodes or self._records.nodes[node].unseen

    def _is_ahead(self, volume: Volume, segment: Segment, leg: Leg) -> bool:
        """Returns whether another manager has changed a returned leg."""
        known, found = self._records.extents.get(leg.extent), self._found.extents.get(leg.extent)
        if known is None or known.disk not in self._found.disks:
            return False
        if found is None or is_wiping(found):
            return True
        return found.record.epoch > volume.epoch or found.record.set_revision > segment.revision

    # --- changing the records ---------------------------------------------------------------

    def _put_hardware(self) -> None:
        context, records = self._context, self._records
        for node in filter(self._is_unseen, sorted(self._hosts)):
            records.update(records.nodes[node], unseen=False)
            context.event(Severity.INFO, "node-joined", node, f"node {node} has rejoined")
        for each, found in sorted(self._found.disks.items()):
            disk = replace(self._rebuilt.disks[each], history=found.description.history)
            self._overwrite(_with_reports(disk, records.disks.get(each)))
            context.event(Severity.INFO, "disk-returned", each, f"{disk_name(disk)} is back")

    def _overwrite(self, record: Disk | Extent | Volume) -> None:
        """Stores a record whose state need not follow from its previous one."""
        self._records.delete(record)
        self._records.put(record)

    def _take(self, rebuilt: Volume, old: Volume | None) -> None:
        context, records = self._context, self._records
        legs = {leg.extent for leg in _legs(rebuilt)}
        for segment in old.stored_segments() if old else ():
            for leg in segment.all_legs():
                extent = records.extents.get(leg.extent)
                if extent and extent.volume == rebuilt.id and extent.id not in legs:
                    context.release_extent(extent.id)
                    keep_last_copies(context, rebuilt, segment, [leg])
        for extent in filter(None, map(self._rebuilt.extents.get, sorted(legs))):
            self._put_extent(extent)
        is_taken = records.volume_named(rebuilt.name) is not None
        name = free_name(records, old.name if old and is_taken else rebuilt.name, rebuilt.id)
        uses = tuple(use for use in rebuilt.uses if use.node in records.nodes)
        store, others = rebuilt.store, records.volumes.values()
        if store and any(each.store and each.store.name == store.name for each in others):
            store = replace(store, name=f"{store.name[:_STORE_NAME_KEPT]}-{rebuilt.id[:4]}")
        volume = replace(rebuilt, name=name, uses=uses, store=store)
        self._attach(replace(volume, foreign_epoch=self._foreign_epoch(volume, old)), old)

    def _foreign_epoch(self, volume: Volume, old: Volume | None) -> int:
        found = self._found.epoch(volume.id)
        epoch = max(found, old.foreign_epoch if old else 0)
        return epoch if epoch > volume.epoch else 0

    def _report(self, volume: Volume, old: Volume | None) -> None:
        is_new = old is None
        context, found = self._context, self._rebuilt.volumes[volume.id]
        if is_new and (problem := split_brain(self._records, volume)):
            context.event(Severity.ERROR, "split-brain", volume.split_from, problem)
            return
        # The notes on other volumes are void, because their heads were not asked.
        names = {volume.name, found.name, (found.store or found).name}
        notes = [note for note in self._notes if names & {*re.split(r"[ ,:;`]", note)}]
        if volume.name != found.name:
            notes.append(f"its name {found.name} is in use")
        elif old and old.name != volume.name:
            notes.append(f"it is no longer named {old.name}")
        if old and volume.serving and not old.serving:
            notes.append("it has the service that these disks record")
        if volume.store and found.store and volume.store.name != found.store.name:
            notes.append(f"its object store is now named {volume.store.name}")
        what = "added" if is_new else "updated"
        message = "; ".join(
            (f"volume {volume.name} is {what} from disks that have returned", *notes)
        )
        severity = Severity.WARNING if notes or is_new else Severity.INFO
        context.event(severity, "volume-recovered", volume.id, message)

    def _undelete(self, added: set[VolumeId]) -> None:
        """Keeps a later rebuild from deleting volumes that only one side has deleted."""
        records = self._records
        for disk in list(records.disks.values()):
            listed = self._found.deleted if disk.id in self._found.disks else added & self._deleted
            undeleted = records.volumes.keys() & {*listed, *disk.undeleted}
            records.update(disk, undeleted=tuple(sorted(undeleted)))

    def _put_extent(self, extent: Extent) -> None:
        """Stores the extent, and its disk and host if only the other history knew them."""
        records, disk = self._records, self._rebuilt.disks.get(extent.disk)
        if extent.disk in records.retired:
            return
        if disk is not None and disk.id not in records.disks:
            if disk.node not in records.nodes:
                port = free_export_port(records.nodes.values(), ())
                records.update(self._rebuilt.nodes[disk.node], export_port=port)
            records.put(disk)
        self._overwrite(extent)

    def _attach(self, volume: Volume, old: Volume | None) -> None:
        """Stores the volume. It stays on a head that may be running it. Any other attachment starts
        again, with an epoch that neither history has used."""
        found, wanted = volume.attachment, old.user_attachment() if old else None
        if found and found.state is AttachmentState.ATTACHED and found.head in self._records.nodes:
            error = ConflictError(f"volume {volume.name} is attached on {found.head}")
            self._context.fail_jobs(volume.id, error, JobKind.ATTACH, JobKind.DETACH)
            self._overwrite(volume)
            return
        is_latest = wanted and wanted.epoch >= self._found.epoch(volume.id)
        if wanted and is_latest and self._is_unseen(wanted.head):
            self._overwrite(replace(volume, epoch=wanted.epoch, attachment=wanted))
            return
        volume = replace(volume, attachment=None, epoch=max(volume.epoch, old.epoch if old else 0))
        self._overwrite(volume)
        for job in self._context.running_jobs(JobKind.DETACH, subject=volume.id):
            self._context.end_job(job, f"volume {volume.name} is not attached")
        ending = (AttachmentState.DETACHING, AttachmentState.UNFENCED)
        heads = [head for head, each in self._found.stacks.get(volume.id, ()) if each.exposed]
        heads = [] if volume.split_from and not old else heads
        heads += [wanted.head] if wanted and wanted.state not in ending else []
        if heads:
            begin_attachment(self._context, volume, heads[0])

    def _check_legs(self, volume: Volume, segment: Segment) -> None:
        """Fails the returned legs that md's bitmap cannot bring up to date."""
        legs = []
        for leg in segment.legs:
            extent = self._records.extents.get(leg.extent)
            if extent is not None and extent.volume != volume.id:
                legs.append(_vacated(leg))
            elif self._is_ahead(volume, segment, leg) or self._has_left(segment, leg):
                legs.append(replace(leg, state=LegState.FAILED))
            else:
                legs.append(leg)
        segment = replace(segment, legs=tuple(legs))
        self._check_change(self._context.put_segment(volume, segment), segment)

    def _check_change(self, volume: Volume, segment: Segment) -> None:
        """Abandons a copy to legs that now belong to a second volume."""
        if (change := segment.change) is None:
            return
        extents = self._records.extents
        known = [leg for leg in change.legs if leg.extent in extents]
        own = [leg for leg in known if extents[leg.extent].volume == volume.id]
        if len(own) < len(known):
            kept = replace(segment, change=replace(change, legs=tuple(own)))
            drop_change(self._context, volume, kept)

    def _has_left(self, segment: Segment, leg: Leg) -> bool:
        """Returns whether a stale leg was last in an array without any of the in-sync legs."""
        found = self._found.extents.get(leg.extent)
        if found is None or leg.state in CURRENT:
            return False
        members = {each.extent for each in found.record.legs if each.state in CURRENT}
        return members.isdisjoint(segment.in_sync())

    def _release_unused(self) -> None:
        """Makes the records list exactly the extents that are on the returned disks."""
        records = self._records
        for extent in self._expected:
            known = records.extents.get(extent.id)
            is_created = known is not None and known == self._rebuilt.extents.get(extent.id)
            if extent.id not in self._found.extents and not is_created:
                records.delete(extent)
        for each, found in sorted(self._found.extents.items()):
            known, actual = records.extents.get(each), self._rebuilt.extents.get(each)
            if known is not None and known.disk != found.disk:
                continue
            if actual and (known is None or is_wiping(found) or not records.leg_of(known)):
                released = replace(actual, state=ExtentState.RELEASED, wipe_first=True)
                self._overwrite(replace(released, kept_at=recovered_kept_at(records, found.record)))


class _Examination(_Readmission):
    """Adds only the second volume of a forced attach. The disks stay in service meanwhile."""

    def __init__(self, context: PlanningContext, hosts: Hosts, forced: ForcedAttach) -> None:
        self._forced = forced
        super().__init__(context, hosts)

    def run(self) -> None:
        records, second = self._records, self._rebuilt.volumes.get(self._forced.second_volume)
        if second is None or any(self._is_foreign(second, leg) for leg in _legs(second)):
            return
        if old := records.volumes.get(second.id):
            if not is_waiting(self._context, old):
                return
            records.delete(old)
        self._take(second, old)
        self._report(records.volumes[second.id], old)
        first, taken = records.volumes.get(self._forced.volume), {e.extent for e in _legs(second)}
        for segment in first.active_segments() if first else ():
            legs = (_vacated(leg) if leg.extent in taken else leg for leg in segment.legs)
            current = records.volumes[self._forced.volume]
            self._context.put_segment(current, replace(segment, legs=tuple(legs)))

    def _related_volumes(self) -> set[VolumeId]:
        return {self._forced.volume, self._forced.second_volume}

    def _is_known(self, disk: Disk) -> bool:
        return disk.id not in self._forced.disks and super()._is_known(disk)

    def _is_foreign(self, volume: Volume, leg: Leg) -> bool:
        extent = self._records.extents.get(leg.extent)
        is_unrelated = extent is not None and extent.volume not in self._related_volumes()
        return is_unrelated or super()._is_foreign(volume, leg)


def _with_reports(disk: Disk, known: Disk | None) -> Disk:
    """Keeps the faults that only the records know. A takeover leaves them there."""
    if known is None:
        return disk
    disk = replace(disk, reported=known.reported, bad_sectors=known.bad_sectors)
    is_failing = known.reported and disk.state is DiskState.ONLINE
    return replace(disk, state=DiskState.FAILING, reason=known.reported) if is_failing else disk


def _vacated(leg: Leg) -> Leg:
    return replace(leg, extent=vacancy(leg.extent), state=LegState.FAILED)


def _legs(volume: Volume) -> Iterator[Leg]:
    return (leg for segment in volume.stored_segments() for leg in segment.all_legs())
