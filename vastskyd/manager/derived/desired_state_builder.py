"""Computes desired states, and finds the nodes that need a new one.

States are not kept, because they would take more memory than the records. The nodes affected by a
record change are derived from the records (dependents.py). Reports affect only small parts of a
state; each such part is compared with a digest of what was last sent.
"""

from collections.abc import Iterator

import msgspec

from vastskyd.manager.derived.dependents import Dependents
from vastskyd.manager.derived.desired_state import (
    candidate_messages,
    disk_spec,
    export_servers,
    extent_spec,
    volume_spec,
)
from vastskyd.manager.derived.uses import use_specs
from vastskyd.manager.rules.legs.redundancy import admitted_rebuilds
from vastskyd.manager.rules.legs.scrub import admitted_scrubs
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pending_volumes import Unsent
from vastskyd.model.cluster.records import HEAD_HAS_VOLUME, DiskState, Node
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.backup_state import BackupsDesiredState
from vastskyd.model.state.desired_state import (
    HeadDesiredState,
    StorageDesiredState,
    VolumeSpec,
)


class DesiredStates(msgspec.Struct, frozen=True):
    """The desired state of one node, without a revision."""

    storage: StorageDesiredState
    head: HeadDesiredState
    backups: BackupsDesiredState = BackupsDesiredState()


class _SentDigests(msgspec.Struct, frozen=True):
    """Digests of the disk specs and of each volume spec that were last sent to a node."""

    disks: int
    volumes: dict[VolumeId, int]


class DesiredStateBuilder:
    def __init__(self) -> None:
        self._sent: dict[NodeId, _SentDigests] = {}
        self._rebuilds: frozenset[ExtentId] = frozenset()
        self._scrubs: frozenset[VolumeId] = frozenset()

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
        if found.everything:
            return set(context.records.nodes)
        nodes = set(found.nodes)
        nodes |= {
            head
            for head, volume in found.volumes
            if head not in nodes
            and (told := self._sent.get(head)) is not None
            and told.volumes.get(volume) != self._digest_of(context, head, volume)
        }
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

    def build(self, context: PlanningContext, node: Node) -> DesiredStates:
        """Returns the node's desired state, and remembers digests of it."""
        records = context.records
        storage = self._storage_without_extents(context, node)
        extents = tuple(
            extent_spec(context, disk, extent)
            for disk in (*records.disks_of(node.id), *records.pools_on(node.id))
            if disk.state is not DiskState.UNSEEN
            for extent in records.extents_on(disk.id)
        )
        heads = {spec.head for spec in extents if spec.head is not None}
        attached = (
            self._volume_spec(context, node, volume)
            for volume in sorted(records.indexes.attached_on.get(node.id, ()))
        )
        volumes = tuple(spec for spec in attached if spec is not None)
        self._sent[node.id] = _SentDigests(
            _digest(storage), {each.id: _digest(each) for each in volumes}
        )
        runs = [t.run for t in records.backup_tasks.values() if t.run and t.head == node.id]
        return DesiredStates(
            msgspec.structs.replace(
                storage, extents=extents, servers=export_servers(context, heads)
            ),
            HeadDesiredState(
                volumes=volumes,
                sync_rate_min_kib_s=context.policy.sync_rate_min_kib_s,
                sync_rate_max_kib_s=context.policy.sync_rate_max_kib_s,
                uses=use_specs(context, node.id),
            ),
            BackupsDesiredState(runs=tuple(sorted(runs, key=lambda run: run.id))),
        )

    def _storage_without_extents(self, context: PlanningContext, node: Node) -> StorageDesiredState:
        disks = context.records.disks_of(node.id)
        return StorageDesiredState(
            disks=tuple(
                disk_spec(context, disk) for disk in disks if disk.state is not DiskState.UNSEEN
            ),
            candidates=candidate_messages(context, node.id),
        )

    def _volume_spec(
        self, context: PlanningContext, head: Node, volume_id: VolumeId
    ) -> VolumeSpec | None:
        """Returns the volume's spec for its head, or None while the head may not use it."""
        volume = context.records.volumes[volume_id]
        attachment = volume.attachment
        if attachment is None or attachment.state not in HEAD_HAS_VOLUME:
            return None
        return volume_spec(context, head, volume, attachment, self._rebuilds, self._scrubs)

    def _digest_of(
        self, context: PlanningContext, head_id: NodeId, volume_id: VolumeId
    ) -> int | None:
        """Returns the digest of the volume's current spec for the head."""
        head = context.records.nodes.get(head_id)
        volume = context.records.volumes.get(volume_id)
        on = None if volume is None else volume.attachment
        if head is None or on is None or on.head != head_id:
            return None
        spec = self._volume_spec(context, head, volume_id)
        return None if spec is None else _digest(spec)


def _digest(value: msgspec.Struct) -> int:
    return hash(msgspec.msgpack.encode(value))
