"""Computes desired states, and finds the nodes that need a new one.

States are not kept, because they would take more memory than the records. The nodes affected by a
record change are derived from the records (dependents.py). Reports affect only small parts of a
state; each such part is compared with a digest of what was last sent.
"""

from collections.abc import Iterable, Iterator

import msgspec

from vastskyd.manager.derived.dependents import Dependents
from vastskyd.manager.derived.desired_state import (
    export_servers,
    extent_spec,
    volume_spec,
)
from vastskyd.manager.derived.disk_specs import VolumeNames, candidate_messages, disk_spec
from vastskyd.manager.derived.extent_sources import read_grants
from vastskyd.manager.derived.standby_servers import standby_heads
from vastskyd.manager.derived.uses import use_specs
from vastskyd.manager.rules.attachment.forced_attaches import withheld_volumes
from vastskyd.manager.rules.hosts.ages import lineage_of, witnesses
from vastskyd.manager.rules.hosts.managers import managers_of
from vastskyd.manager.rules.legs.redundancy import admitted_rebuilds
from vastskyd.manager.rules.legs.scrub import admitted_scrubs
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pending_volumes import Unsent
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.identity import ManagerHost
from vastskyd.model.cluster.maintenance import is_maintained, joint_stage
from vastskyd.model.cluster.records import Node
from vastskyd.model.cluster.transitions import HEAD_HAS_VOLUME
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.protocol.peer_requests import ApplyDesiredState, PatchDesiredState
from vastskyd.model.state.backup_state import BackupsDesiredState
from vastskyd.model.state.desired_state import (
    HeadDesiredState,
    NodeDesiredState,
    NodeSettings,
    StorageDesiredState,
    VolumeSpec,
)

# With fewer extents and volumes than this, a patch would save little.
_PATCHES_FROM = 20


class _Sent(msgspec.Struct):
    """Digests of the disk specs and of each volume spec that were last sent to a node, and what
    may have changed since."""

    revision: int = 0
    can_patch: bool = True
    disks: int = 0
    volumes: dict[VolumeId, int] = {}
    names: VolumeNames = {}
    changed_extents: set[ExtentId] = set()
    changed_volumes: set[VolumeId] = set()


def _are_managers_off(context: PlanningContext) -> bool:
    managers = map(context.records.nodes.get, managers_of(context.records.the_cluster()))
    return all(each is not None and each.maintenance is not None for each in managers)


class DesiredStateBuilder:
    def __init__(self) -> None:
        self._sent: dict[NodeId, _Sent] = {}
        self._rebuilds: frozenset[ExtentId] = frozenset()
        self._scrubs: frozenset[VolumeId] = frozenset()
        self._managers_off = False

    def forget(self, node: NodeId) -> None:
        """Drops the node's digests, because its whole desired state must be sent again."""
        self._sent.pop(node, None)

    def outdated(self, context: PlanningContext, changes: Unsent) -> set[NodeId]:
        """Returns the nodes whose desired states have changed since they were last built."""
        found = Dependents(context.records)
        found.everything = changes.everything
        for change in changes.records:
            found.follow(change)
            for extension in context.extensions:
                found.add_volumes(extension.dependents(context.records, change))
        found.add_volumes((*changes.volumes, *self._admit(context)))
        for sent in self._sent.values() if found.everything or found.hardware else ():
            sent.can_patch = False
        if self._managers_off != _are_managers_off(context):
            self._managers_off = not self._managers_off
            found.nodes.update(context.records.nodes)
        if found.everything:
            return set(context.records.nodes)
        nodes = found.nodes.union(witnesses(context, changes.records))
        for node, disk, extent in found.extents:
            if told := self._sent.get(node):
                told.changed_extents.add(extent)
                told.names.pop(disk, None)
        for head, volume in found.volumes:
            if (told := self._sent.get(head)) and (
                head in nodes or told.volumes.get(volume) != self._digest_of(context, head, volume)
            ):
                told.changed_volumes.add(volume)
                nodes.add(head)
        for node in (*found.parts, *changes.nodes):
            told, known = self._sent.get(node), context.records.nodes.get(node)
            if node not in nodes and told is not None and known is not None:
                storage = self._storage_without_extents(context, known)
                if told.disks != _digest(storage):
                    nodes.add(node)
        return nodes

    def _admit(self, context: PlanningContext) -> Iterator[VolumeId]:
        """Chooses the legs to rebuild and the volumes to scrub now.

        Yields the volumes for which the choice has changed.
        """
        rebuilds = admitted_rebuilds(context)
        scrubs = admitted_scrubs(context, rebuilds)
        extents = context.records.extents
        changed = [extents.get(extent) for extent in sorted(rebuilds.keys() ^ self._rebuilds)]
        yield from (extent.volume for extent in changed if extent is not None)
        yield from sorted(self._scrubs ^ scrubs)
        self._rebuilds, self._scrubs = frozenset(rebuilds), scrubs

    def request(
        self, context: PlanningContext, node_id: NodeId, managers: tuple[ManagerHost, ...] = ()
    ) -> ApplyDesiredState:
        """Returns the node's desired state or a patch of it, and remembers digests of it."""
        records, status = context.records, context.node_status[node_id]
        node, sent = records.nodes[node_id], self._sent.get(node_id) or _Sent(can_patch=False)
        # A failed request is repeated in full. The node may then have either version.
        base, is_new = sent.revision, sent.revision != status.sent_revision
        is_large = len(status.extents) + len(status.volumes) >= _PATCHES_FROM
        if is_new and is_large and sent.can_patch:
            # Volumes that are not at rest depend on much more than their records.
            busy = sent.volumes.keys() & context.pending.in_progress()
            volumes = tuple(sorted(sent.changed_volumes | busy))
            extents = tuple(sorted(sent.changed_extents))
            desired = self._build(context, node, managers, extents, volumes)
            return PatchDesiredState(desired=desired, base=base, extents=extents, volumes=volumes)
        self._sent[node_id], indexes = _Sent(can_patch=is_new), records.indexes
        stored = (e for disk in records.disks_of(node_id) for e in indexes.on_disk.get(disk.id, ()))
        attached = sorted(indexes.attached_on.get(node_id, ()))
        return ApplyDesiredState(desired=self._build(context, node, managers, stored, attached))

    def _build(
        self,
        context: PlanningContext,
        node: Node,
        managers: tuple[ManagerHost, ...],
        extent_ids: Iterable[ExtentId],
        volume_ids: Iterable[VolumeId],
    ) -> NodeDesiredState:
        """Returns the desired state with only these extents and volumes. Extents in pools are
        always included, because they move with their source's attachment."""
        records, sent = context.records, self._sent[node.id]
        storage = self._storage_without_extents(context, node)
        disks = {spec.id: records.disks[spec.id] for spec in storage.disks}
        found = (each for each in map(records.extents.get, extent_ids) if each and not each.kept_at)
        withheld = {disk: withheld_volumes(records, disk) for disk in disks}
        on_disks = [
            (disks[each.disk], each)
            for each in found
            if each.disk in disks and each.volume not in withheld[each.disk]
        ]
        in_pools = [(d, e) for d in records.pools_on(node.id) for e in records.extents_on(d.id)]
        extents = tuple(extent_spec(context, *each) for each in on_disks + in_pools)
        heads = {spec.head for spec in extents if spec.head is not None}
        servers = export_servers(context, heads | standby_heads(records, disks))
        volumes = []
        for volume in volume_ids:
            sent.volumes.pop(volume, None)
            if spec := self._volume_spec(context, node.id, volume):
                volumes.append(spec)
                sent.volumes[volume] = _digest(spec)
        sent.revision, sent.disks = context.node_status[node.id].sent_revision, _digest(storage)
        sent.changed_extents, sent.changed_volumes = {extent.id for _, extent in in_pools}, set()
        runs = [t.run for t in records.backup_tasks.values() if t.run and t.head == node.id]
        history = records.the_cluster().history
        return NodeDesiredState(
            revision=sent.revision,
            storage=msgspec.structs.replace(storage, extents=extents, servers=servers),
            head=HeadDesiredState(
                volumes=tuple(volumes),
                sync_rate_min_kib_s=context.policy.sync_rate_min_kib_s,
                sync_rate_max_kib_s=context.policy.sync_rate_max_kib_s,
                uses=use_specs(context, node.id),
            ),
            backups=BackupsDesiredState(runs=tuple(sorted(runs, key=lambda run: run.id))),
            managers=managers,
            settings=NodeSettings(rack=node.rack, roles=node.roles) if node.edited else None,
            history=history if history.number else None,
            lineage=lineage_of(records, node.id),
            managers_off=_are_managers_off(context),
            joint=joint_stage(node.maintenance),
            is_maintained=is_maintained(node.maintenance),
            standby_manager=records.the_cluster().standby_manager,
        )

    def _storage_without_extents(self, context: PlanningContext, node: Node) -> StorageDesiredState:
        disks = (d for d in context.records.disks_of(node.id) if d.state is not DiskState.UNSEEN)
        return StorageDesiredState(
            disks=tuple(disk_spec(context, disk, self._sent[node.id].names) for disk in disks),
            candidates=candidate_messages(context, node.id),
            readers=read_grants(context.records, node.id),
        )

    def _volume_spec(
        self, context: PlanningContext, head_id: NodeId, volume_id: VolumeId
    ) -> VolumeSpec | None:
        """Returns the volume's spec for its head, or None while the head may not use it."""
        head = context.records.nodes.get(head_id)
        if head is None or volume_id not in context.records.indexes.attached_on.get(head_id, ()):
            return None
        volume = context.records.volumes[volume_id]
        attachment = volume.attachment
        if attachment is None or attachment.state not in HEAD_HAS_VOLUME:
            return None
        return volume_spec(context, head, volume, attachment, self._rebuilds, self._scrubs)

    def _digest_of(self, context: PlanningContext, head: NodeId, volume: VolumeId) -> int | None:
        spec = self._volume_spec(context, head, volume)
        return None if spec is None else _digest(spec)


def _digest(value: msgspec.Struct) -> int:
    return hash(msgspec.msgpack.encode(value))
