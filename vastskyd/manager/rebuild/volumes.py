"""Rebuilds the manager's records from the inventories of the hosts.

Why this is safe: each commit that changes a segment's legs gives the segment a higher revision, and
each extent's metadata describes the whole segment as of some revision. The rebuild uses the highest
revision found. Later commits may be unknown, because disks are updated after the commit. But a leg
only enters the in-sync set after a disk of the set has recorded it as joining
(rules/legs/redundancy.py). So if all legs that this revision calls in-sync or joining are found,
every later set consists of these legs. One of them holds every acknowledged write, and md's event
counts show which. A rebuilt segment is therefore *in doubt*: until its array has been complete
once, it is assembled from all of these legs (or, by force, from fewer).

A volume whose device exists on a head stays attached there. Its in-sync set is the set of legs that
the head's md writes to.

The epoch is on the disks before the first export, so a segment without an epoch was never written
to. If it has an epoch but is not recorded as initialised, it may or may not have an array; its legs
show which, if all of them are found.

A segment with parity needs only as many legs as it has data legs, even in doubt: they include one
that has recorded the loss of any other. Its journal is rebuilt like any mirrored segment. A journal
that no segment names belonged to an unfinished layout change, and is released with its legs.
"""

from collections.abc import Callable, Mapping

import msgspec

from vastskyd.manager.rebuild import access
from vastskyd.manager.rebuild.attached_segments import (
    CURRENT,
    attached_legs,
    is_wiping,
    location_of,
    newest_record,
    reported_segment,
)
from vastskyd.manager.rebuild.extents import ExtentRecords
from vastskyd.manager.rebuild.groups import settle_groups
from vastskyd.manager.rebuild.growth import without_unfinished_growth
from vastskyd.manager.rebuild.histories import fork_of, separate_histories
from vastskyd.manager.rebuild.hosts import HostRecords, RebuildInput
from vastskyd.manager.rebuild.inventory_index import InventoryIndex, LocatedExtent, deletions_on
from vastskyd.manager.rebuild.lost_volumes import (
    missing_segment,
    vanished_volumes,
    with_lengths,
    without_attachments,
)
from vastskyd.manager.rebuild.parity import (
    as_journal,
    journal_indexes,
    leg_count,
    volume_layout,
    with_parity,
)
from vastskyd.manager.rebuild.pools import keep_unproven, newest_pool
from vastskyd.manager.rebuild.settings import (
    newest_name,
    settle_identities,
    settle_services,
    with_settings,
)
from vastskyd.manager.rebuild.split_clones import move_clones
from vastskyd.manager.rebuild.unfinished import completed, was_never_assembled
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import segment_name
from vastskyd.manager.state.groups.combinations import missing_main_volumes
from vastskyd.manager.state.space.geometry import with_own_layout
from vastskyd.manager.state.split_brains import split_brain
from vastskyd.model.cluster.disks import DiskState, ExtentState
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Leg,
    Role,
    Segment,
    Transport,
    Volume,
    VolumeState,
)
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord
from vastskyd.model.protocol.host_inventory import SegmentInventory, StackInventory
from vastskyd.model.revisions import epoch_after_rebuild, revision_after_rebuild
from vastskyd.model.state.desired_state import LegLocation

NO_SEALING_KEY = "the sealing key for the settings of volume "
_EXPORT_KEY_DIGITS = 32
_SHORT_ID = 8


class Rebuilt(msgspec.Struct, frozen=True):
    """The result of a rebuild.

    `missing` lists the hosts, disks and legs that are referenced but were not found. `blocked`
    lists reasons why the new records must not be used, and `in_use` names the volumes whose use is
    such a reason. `notes` are shown to the user.
    """

    records: Transaction
    missing: tuple[str, ...]
    blocked: tuple[str, ...]
    notes: tuple[str, ...]
    in_use: Mapping[VolumeId, str]


def rebuild(source: RebuildInput, abandon: Callable[[str], bool] = lambda _: False) -> Rebuilt:
    """Returns the records for these inventories. Equal input gives equal records. `abandon`
    selects, by name, the volumes that are detached if their use would block the rebuild."""
    separated = separate_histories(access.without_false_heads(source))
    rebuilt = _Rebuilding(separated).run()
    if abandoned := {volume for volume, name in rebuilt.in_use.items() if abandon(name)}:
        rebuilt = _Rebuilding(without_attachments(separated, abandoned)).run()
    records = rebuilt.records
    for disk, found in InventoryIndex.of(source.hosts).disks.items():
        undeleted = records.volumes.keys() & deletions_on(found.description)
        records.update(records.disks[disk], undeleted=tuple(sorted(undeleted)))
    return rebuilt


def free_name(records: ClusterState, name: str, volume: VolumeId) -> str:
    is_free = records.volume_named(name) is None
    return name if is_free else f"{name[: 63 - _SHORT_ID]}-{volume[:_SHORT_ID]}"


class _Rebuilding:
    def __init__(self, source: RebuildInput) -> None:
        self._source = source
        self._inventories = InventoryIndex.of(source.hosts)
        self._transaction = Transaction(ClusterState())
        self._hosts = HostRecords(source, self._inventories, self._transaction)
        self._extents = ExtentRecords(source, self._inventories, self._transaction, self._hosts)
        self._missing: list[str] = []
        self._blocked: list[str] = []
        self._notes: list[str] = []
        self._new_legs: set[ExtentId] = set()
        self._in_use: dict[VolumeId, str] = {}

    def run(self) -> Rebuilt:
        self._notes += self._hosts.put()
        self._notes += access.restore_trust(self._source, self._inventories, self._transaction)
        for volume, found in sorted(self._inventories.volumes.items()):
            self._put_volume(volume, found)
        move_clones(self._transaction)
        self._check_attached()
        self._put_vanished()
        self._notes += settle_services(self._transaction)
        for extension in self._source.extensions:
            self._notes += extension.finish_recovery(self._transaction)
        self._notes += settle_identities(self._transaction)
        self._notes += settle_groups(self._transaction)
        self._notes += missing_main_volumes(self._transaction)
        self._notes += keep_unproven(self._transaction, self._inventories)
        self._notes += access.restore_key(self._source, self._transaction)
        self._blocked += self._extents.release_unused()
        self._list_missing()
        for each in list(self._transaction.volumes.values()):
            if problem := split_brain(self._transaction, each):
                self._notes.append(problem)
        return Rebuilt(
            self._transaction,
            tuple(self._missing),
            tuple(self._blocked),
            tuple(self._notes),
            self._in_use,
        )

    # --- volumes ----------------------------------------------------------------------------

    def _put_volume(self, volume: VolumeId, found: tuple[LocatedExtent, ...]) -> None:
        """Adds the volume, even if only replaced extents were found.

        Otherwise it would look deleted, and all of its extents would be wiped.
        """
        if volume in self._inventories.deleted or not any(f.record.volume_name for f in found):
            return
        is_overtaken = volume in self._source.overtaken  # our other segments may be obsolete
        recent = self._inventories.segment(volume, 0) if is_overtaken else ()
        newest = max(recent or found, key=lambda f: (f.record.set_revision, f.record.id)).record
        issued = self._inventories.epoch(volume)
        attachment, stack = self._attachment(volume, issued)
        may_run = attachment is not None and attachment.state is AttachmentState.ATTACHED
        is_blank = not may_run and was_never_assembled(self._inventories, volume)
        epoch, attachment = (0, None) if is_blank else (issued, attachment)
        size_bytes, segments, journals = self._geometry(volume, found, newest, epoch, stack)
        parts = (
            *segments,
            *(as_journal(journals[s.parity.journal], s, s.parity) for s in segments if s.parity),
        )
        unseen = any(self._is_unseen(leg.extent) for s in parts for leg in s.legs)
        name = self._free_name(self._name(volume), volume)
        if epoch == 0:
            parts = self._completed(name, parts, newest.copies)
        if is_blank:  # legs that have left their disks are replaced
            self._new_legs |= {leg.extent for each in parts for leg in each.legs}
        segments = parts[: len(segments)]
        before = self._source.before.volumes.get(volume)
        rebuilt = Volume(
            id=volume,
            name=name,
            size_bytes=size_bytes,
            copies=newest.copies,
            layout=volume_layout(newest),
            state=self._volume_state(parts),
            segments=segments,
            epoch=epoch_after_rebuild(issued) if unseen and attachment is None else issued,
            attachment=attachment,
            created_s=self._source.now_s if before is None else before.created_s,
            transport=self._transport(volume) if before is None else before.transport,
            pool=newest_pool(found, segments),
            sector_bytes=newest.sector_bytes,
            key_id=max(f.record.key_id for f in found),
            unformatted={f.record.unformatted for f in found if f.record.key_id} == {True},
            journals=parts[len(segments) :],
            last_journal=max((*journal_indexes(found), *journals), default=0),
            forked=fork_of(self._source, volume, found) if unseen else (),
        )
        self._put_with_settings(_with_own_layouts(rebuilt), found, stack)

    def _put_vanished(self) -> None:
        if self._source.are_recent:
            for volume in vanished_volumes(self._source.before, self._inventories):
                name = self._free_name(volume.name, volume.id)
                self._put_with_settings(msgspec.structs.replace(volume, name=name), (), None)

    def _geometry(
        self,
        volume: VolumeId,
        found: tuple[LocatedExtent, ...],
        newest: ExtentRecord,
        epoch: int,
        stack: StackInventory | None,
    ) -> tuple[int, tuple[Segment, ...], dict[int, Segment]]:
        """Returns the volume's size, its data segments, and the journals by index."""
        layout = volume_layout(newest)
        data = [f.record.segment for f in found if not is_journal(f.record.segment)]
        count = max(newest.segments, max(data, default=0) + 1)
        segments = tuple(self._segment(volume, index, epoch, stack) for index in range(count))
        segments = with_parity(segments, layout, newest.copies, journal_indexes(found))
        journals = {
            index: self._segment(volume, index, epoch, stack)
            for index in sorted(each.parity.journal for each in segments if each.parity)
        }
        segments = without_unfinished_growth(segments, journals, found, stack, self._transaction)
        if stack is not None:
            # An omitted segment or a journal may contain data only if the head has mapped it.
            mapped = {*range(count), *journals}.intersection(_indexes(stack))
            required = mapped.union(range(len(segments)))
            for index in sorted(required):
                if not self._inventories.segment(volume, index):
                    self._block_unseen(volume, index)
        # Volumes only grow, and disks that were offline still record an older size.
        dropped = range(len(segments), count)
        size_bytes = max(
            f.record.volume_size_bytes for f in found if f.record.segment not in dropped
        )
        return size_bytes, with_lengths(segments, size_bytes), journals

    def _put_with_settings(
        self, volume: Volume, found: tuple[LocatedExtent, ...], stack: StackInventory | None
    ) -> None:
        legs = volume.segments[0].legs
        key = self._transaction.the_cluster().sealing_key
        opened = tuple(access.unsealed(key, each) for each in found)
        has_settings = any(f.record.sealed or f.record.settings for f in found)
        if has_settings and not any(f.record.settings for f in opened):
            self._missing.append(NO_SEALING_KEY + volume.name)
        volume, notes = with_settings(
            volume,
            self._source.before.volumes.get(volume.id),
            opened,
            stack,
            self._source.extensions,
            has_missing_disk=not legs or any(self._is_unseen(leg.extent) for leg in legs),
            earlier=self._source.before,
            is_overtaken=volume.id in self._source.overtaken,
        )
        self._notes += notes
        for use in volume.uses:
            self._hosts.put_unseen(use.node, Role.HEAD)
        self._transaction.put(volume)

    def _transport(self, volume: VolumeId) -> Transport:
        """Returns a transport that one of the legs currently uses, preferring any other to NBD."""
        used = self._inventories.transports(volume).values()
        return next((each for each in used if each is not Transport.NBD), Transport.NBD)

    def _completed(
        self, name: str, segments: tuple[Segment, ...], copies: int
    ) -> tuple[Segment, ...]:
        after = completed(segments, copies, self._transaction, self._source.new_token)
        for segment, before in zip(after, segments, strict=True):
            if segment.legs and not before.legs:
                self._new_legs |= {leg.extent for leg in segment.legs}
                self._notes.append(
                    f"volume {name} was being created and was never attached: no leg of its "
                    f"segment {segment.index} was found, so the segment is created again"
                )
        return after

    def _attachment(
        self, volume: VolumeId, epoch: int
    ) -> tuple[Attachment | None, StackInventory | None]:
        """Returns the volume's attachment and its device stack on the head.

        Only the highest epoch counts; heads with an older one were fenced.
        """
        exports = [e for e in self._inventories.exports_of(volume) if e.epoch == epoch]
        for head, stack in self._inventories.stacks.get(volume, ()):
            if stack.exposed and stack.epoch == epoch:
                keys = [e.export_key for e in exports if e.head == head]
                key = keys[0] if keys else self._source.new_token(_EXPORT_KEY_DIGITS)
                return self._attached_on(head, epoch, key, AttachmentState.ATTACHED), stack
        heads = {export.head for export in exports}
        if len(heads) != 1:
            return None, None
        export = exports[0]
        mending = self._inventories.is_repair(volume, epoch)
        built = {(head, each.epoch) for head, each in self._inventories.stacks.get(volume, ())}
        if mending and (export.head, epoch) in built:
            # While fencing, the head would fail these devices, and then keep them for this epoch.
            state = AttachmentState.ATTACHING
        elif export.head in self._source.hosts:
            # It was being attached, or its head has restarted. It waits for all legs.
            state = AttachmentState.FENCING
        else:
            state = AttachmentState.ATTACHED
            self._hosts.put_unseen(export.head, Role.HEAD)
        on = self._attached_on(export.head, epoch, export.export_key, state)
        return msgspec.structs.replace(on, mending=mending), None

    def _attached_on(
        self, head: NodeId, epoch: int, key: str, state: AttachmentState
    ) -> Attachment:
        return Attachment(
            head=head, epoch=epoch, state=state, export_key=key, since_s=self._source.now_s
        )

    def _free_name(self, name: str, volume: VolumeId) -> str:
        other = free_name(self._transaction, name, volume)
        if other != name:
            self._notes.append(f"two volumes are named {name}: one of them was renamed to {other}")
        return other

    def _volume_state(self, segments: tuple[Segment, ...]) -> VolumeState:
        for segment in segments:
            extents = [self._transaction.extents.get(leg.extent) for leg in segment.legs]
            if segment.in_doubt:  # its lost legs are not replaced before an attach
                extents = list(filter(None, extents))
            if not segment.initialised and any(
                extent is None or extent.state is not ExtentState.READY for extent in extents
            ):
                return VolumeState.CREATING
        return VolumeState.AVAILABLE

    # --- segments ---------------------------------------------------------------------------

    def _segment(
        self, volume: VolumeId, index: int, epoch: int, stack: StackInventory | None
    ) -> Segment:
        found = self._inventories.segment(volume, index)
        if not found:
            return missing_segment(self._source.before.volumes.get(volume), index)
        config = newest_record(found)
        # A leg is wiped only after a commit that took it out of the set.
        wiped = {f.record.id for f in found if is_wiping(f)}
        locations = tuple(each for each in config.legs if each.extent not in wiped)
        if not any(each.state in CURRENT for each in locations):
            locations = config.legs or tuple(location_of(f) for f in found if not is_wiping(f))
        # An exported extent may have been written to, even if its metadata does not say so yet.
        # So may a missing one, by managers that have continued without these disks.
        is_partial = any(each.disk not in self._inventories.disks for each in locations)
        in_doubt = config.initialised or epoch > 0 or (is_partial and self._source.may_be_behind)
        revision = config.set_revision
        reported = None if stack is None else reported_segment(stack, index, locations)
        if reported is not None and not reported.in_sync and not _was_used(stack, config):
            reported = None
        if reported is not None and not _is_broken(reported, config):
            locations = self._as_attached(volume, locations, found, reported, config)
            revision = revision_after_rebuild(revision)
        transports = self._inventories.transports(volume)
        for location in locations:
            self._extents.put(volume, config, location, unwritten=not in_doubt)
        return Segment(
            index=index,
            length_bytes=config.segment_length_bytes,
            legs=tuple(
                Leg(
                    extent=location.extent,
                    state=location.state,
                    since_s=self._source.now_s,
                    transport=transports.get(location.extent, Transport.NBD),
                )
                for location in locations
            ),
            initialised=config.initialised,  # a head may have legs that have no array yet
            revision=revision,
            in_doubt=in_doubt,
            undecided_bytes=config.undecided_bytes,
            layout=config.layout,
            map_bytes=config.map_bytes,
            parity=config.parity,
            copies=0 if config.parity else leg_count(config),
        )

    def _as_attached(
        self,
        volume: VolumeId,
        locations: tuple[LegLocation, ...],
        found: tuple[LocatedExtent, ...],
        reported: SegmentInventory,
        config: ExtentRecord,
    ) -> tuple[LegLocation, ...]:
        legs = attached_legs(self._inventories, locations, found, reported, config)
        if not reported.in_sync:
            self._block_unseen(volume, reported.index)
        for extent in legs.unexplained:
            self._block(volume, f", but no disk records the location of its leg {extent}")
        return legs.locations

    def _block_unseen(self, volume: VolumeId, index: int) -> None:
        self._block(volume, f", and no disk describes its segment {index}")

    def _block(self, volume: VolumeId, reason: str) -> None:
        name = self._in_use[volume] = self._name(volume)
        self._blocked.append(f"volume {name} is in use{reason}")

    def _name(self, volume: VolumeId) -> str:
        return newest_name(self._source, volume, self._inventories.volumes.get(volume, ()))

    # --- missing objects --------------------------------------------------------------------

    def _is_unseen(self, extent: ExtentId) -> bool:
        disk = self._transaction.disk_of(extent)
        return disk is None or disk.state is DiskState.UNSEEN

    def _check_attached(self) -> None:
        """Reports volumes in use that a head would tear down because they have no records."""
        for volume, stacks in sorted(self._inventories.stacks.items()):
            for head, stack in stacks:
                if stack.exposed and volume not in self._transaction.volumes:
                    self._block(volume, f" on {head}, but none of its disks was found")
                elif stack.exposed and not self._is_attached_on(volume, head):
                    self._notes.append(
                        f"volume {self._name(volume)} was being moved away from {head} and is"
                        " detached there: attach it to the head that needs it"
                    )

    def _is_attached_on(self, volume: VolumeId, head: NodeId) -> bool:
        attachment = self._transaction.volumes[volume].attachment
        return attachment is not None and attachment.head == head

    def _list_missing(self) -> None:
        self._missing[:0] = [
            f"node {node.id}" for node in self._transaction.nodes.values() if node.unseen
        ]
        for volume in self._transaction.volumes.values():
            lost = (segment_name(volume, s) for s in volume.stored_segments() if not s.legs)
            self._missing += [f"volume {volume.name}: no leg of {name}" for name in lost]
        for disk in self._transaction.disks.values():
            if disk.state is DiskState.UNSEEN:
                names = {
                    self._transaction.volumes[extent.volume].name
                    for extent in self._transaction.extents.values()
                    if extent.disk == disk.id and extent.volume in self._transaction.volumes
                }
                legs = f", with legs of {', '.join(sorted(names))}" if names else ""
                self._missing.append(f"disk {disk.id} of node {disk.node}{legs}")
        for volume, segment, leg in self._transaction.legs():
            known = leg.extent in self._transaction.extents or leg.extent in self._new_legs
            if not known and leg.state in CURRENT:
                self._missing.append(
                    f"volume {volume.name}, segment {segment.index}: leg {leg.extent} is not on its"
                    " disk any more"
                )


def _was_used(stack: StackInventory | None, config: ExtentRecord) -> bool:
    """Returns whether the head may have written to the segment.

    It cannot have if the segment belongs to an unfinished growth.
    """
    known = [] if stack is None else [each for each in _indexes(stack) if not is_journal(each)]
    is_mapped = is_journal(config.segment) or config.segment <= max(known, default=config.segment)
    return is_mapped and config.initialised


def _indexes(stack: StackInventory) -> list[int]:
    return [segment.index for segment in stack.segments]


def _is_broken(reported: SegmentInventory, config: ExtentRecord) -> bool:
    """Returns whether md has failed too many legs. The set that the disks record is needed then."""
    return config.parity is not None and len(reported.in_sync) < config.parity.data_legs


def _with_own_layouts(volume: Volume) -> Volume:
    """Returns the volume in which only the segments that await a conversion have a layout."""
    segments = tuple(
        with_own_layout(volume, each, volume.layout_of(each), volume.copies_of(each))
        for each in volume.segments
    )
    return msgspec.structs.replace(volume, segments=segments)
