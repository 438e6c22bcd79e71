"""Rebuilds the records of the cluster, its nodes and their disks."""

from collections.abc import Callable, Mapping

import msgspec

from vastskyd.manager.rebuild.ages import known_generations
from vastskyd.manager.rebuild.inventory_index import InventoryIndex
from vastskyd.manager.rebuild.moved_disks import possible_copies
from vastskyd.manager.rules.attachment.forced_attaches import note_examined
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.extension import Extension
from vastskyd.manager.state.managers.former import former_managers
from vastskyd.model.ages import outdating
from vastskyd.model.cluster.disks import Disk, DiskState, ExtentState
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.manager_records import Access, Generation
from vastskyd.model.cluster.network import free_export_port
from vastskyd.model.cluster.records import AUTO_COPIES, COPIES_MAX, Cluster, Encryption, Node, Role
from vastskyd.model.ids import ClusterId, DiskId, NodeId, VolumeId
from vastskyd.model.manager_role import with_manager_role
from vastskyd.model.protocol.host_inventory import InventoriedHost
from vastskyd.model.revisions import first_revision, generation_after_rebuild
from vastskyd.model.state.desired_state import LegLocation

NOT_SEEN = "not seen since the manager's database was rebuilt"


class RebuildInput(msgspec.Struct, frozen=True):
    """The input of a rebuild: the cluster's identity and the hosts' inventories.

    `before` holds the old records that can be read; they supply only the values that no disk
    stores. If they `are_recent`, unlike a backup's, they also name what is missing. They
    `are_live` if a running manager has them. `access` is up to date. `managers` lists the managers
    if several remain. Another history has newer settings of the `overtaken` volumes, whatever the
    revisions say.
    """

    cluster: ClusterId
    cluster_name: str
    manager: NodeId
    encryption: Encryption
    hosts: Mapping[NodeId, InventoriedHost]
    now_s: float
    new_token: Callable[[int], str]
    before: ClusterState = msgspec.field(default_factory=ClusterState)
    access: Access | None = None
    extensions: tuple[Extension[PlanningContext], ...] = ()
    are_recent: bool = False
    are_live: bool = False
    managers: tuple[NodeId, ...] = ()
    overtaken: frozenset[VolumeId] = frozenset()

    @property
    def may_be_behind(self) -> bool:
        """Whether the missing hosts may have had managers of their own."""
        before = self.before.cluster.get(self.cluster)
        return bool(before and (before.history.number or before.managers != self.managers))


class HostRecords:
    """Adds the cluster, its nodes and disks to the records, including nodes and disks that are
    known only by reference.
    """

    def __init__(
        self, source: RebuildInput, inventories: InventoryIndex, transaction: Transaction
    ) -> None:
        self._source = source
        self._inventories = inventories
        self._transaction = transaction
        self._generations = known_generations(source.before, source.hosts)
        self._doubted = {
            disk: former
            for disk, former in sorted(possible_copies(inventories).items())
            if not self._is_age_known(disk)
        }

    def _is_age_known(self, disk: DiskId) -> bool:
        """Returns whether the old records would show that a copy of the disk is older."""
        source, known = self._source, self._source.before.disks.get(disk)
        if known is None or known.age_unknown or not known.generation:
            return False
        return source.are_recent or source.are_live

    def put(self) -> list[str]:
        """Adds all that was reported. Returns notes about unreadable and doubted disks."""
        self._put_cluster()
        self._put_nodes()
        self._put_disks()
        if self._source.are_recent:
            self._put_absent_nodes()
        unreadable = [
            f"{name}: {what}"
            for name, host in sorted(self._source.hosts.items())
            for what in host.inventory.unreadable
        ]
        return unreadable + [
            f"{disk_name(self._transaction.disks[disk])} was last used in {former}, and may be an"
            " older copy of that disk. Its volumes need their other replicas, or a forced attach"
            for disk, former in self._doubted.items()
        ]

    def _put_cluster(self) -> None:
        source = self._source
        for record in (
            *source.before.events.values(),
            *source.before.secrets.values(),
            *source.before.retired.values(),
            *source.before.backup_targets.values(),
            *source.before.minimum_level.values(),
            *(source.before.authority.values() if source.managers else ()),
        ):
            self._transaction.put(record)
        encryptions = [found.record.encryption for found in self._inventories.extents.values()]
        found = Cluster(
            id=source.cluster,
            name=source.cluster_name,
            manager=source.manager,
            created_s=source.now_s,
            encryption=encryptions[0] if encryptions else source.encryption,
            copies_apart=self._copies_apart(),
            auto_managers=source.access is not None and source.access.auto_managers,
        )
        before = source.before.cluster.get(source.cluster)
        if before is not None:
            found = msgspec.structs.replace(
                before,
                name=found.name,
                manager=found.manager,
                former_managers=former_managers(
                    before, source.before.nodes, (source.manager, *source.managers)
                ),
                managers=source.managers,
                new_managers=(),
                abandoned_managers=(),
                auto_managers=before.auto_managers or before.managers != source.managers,
                managers_error="",
                managers_failures=0,
                suspect_managers=(),
                encryption=found.encryption,
                standby_manager=before.standby_manager if self._keeps_pair(before) else "",
            )
            if found.standby_manager:
                self._transaction.put(source.before.the_pair())
        if before is None or not source.before.generation:  # founding records have none
            found = self._with_default_copies(found)
        self._transaction.put(found)
        note_examined(self._transaction, self._inventories.disks)
        newest = max((w.inventory.revision for w in source.hosts.values()), default=0)
        for last in source.before.generation.values():  # hosts forget it when they restart
            newest = max(newest, first_revision(last.number))
        stamps = (each.description.stamp for each in self._inventories.disks.values())
        newest = max((newest, *(each.number for each in stamps if each)))
        self._transaction.put(Generation(number=generation_after_rebuild(newest)))

    def _with_default_copies(self, cluster: Cluster) -> Cluster:
        """Takes the highest default that a disk stores: others may be outdated or forged."""
        stored = {each.description.default_copies for each in self._inventories.disks.values()}
        valid = stored.intersection(range(COPIES_MAX + 1))
        chosen = max(valid, key=lambda n: (n or AUTO_COPIES, n), default=cluster.chosen_copies)
        copies = chosen or cluster.copies
        return msgspec.structs.replace(cluster, copies=copies, auto_copies=not chosen)

    def _keeps_pair(self, before: Cluster) -> bool:
        """A backup may name a machine that has left the pair since, or its fence device."""
        source = self._source
        is_same = before.manager == source.manager and not source.managers
        return is_same and source.are_recent and before.standby_manager in source.before.nodes

    def _copies_apart(self) -> FailureDomain:
        """Returns the failure domain. No disk stores it, but a single host allows only one."""
        hosts = {n for n, w in self._source.hosts.items() if Role.STORAGE in w.inventory.roles}
        for found in self._inventories.extents.values():
            hosts |= {location.node for location in found.record.legs if location.node}
        return FailureDomain.DISK if len(hosts) == 1 else FailureDomain.HOST

    def _put_nodes(self) -> None:
        for name, host in sorted(self._source.hosts.items()):
            inventory = host.inventory
            before = self._source.before.nodes.get(name)
            self._transaction.put(
                Node(
                    id=name,
                    roles=self._roles(name, inventory.roles),
                    addresses=inventory.addresses,
                    port=inventory.port,
                    export_port=self._export_port(name),
                    rack=inventory.rack,
                    joined_s=self._source.now_s if before is None else before.joined_s,
                    certified_from_s=0.0 if before is None else before.certified_from_s,
                    certified_until_s=0.0 if before is None else before.certified_until_s,
                    key="" if before is None else before.key,
                    host="" if before is None else before.host,
                )
            )

    def _roles(self, node: NodeId, roles: tuple[Role, ...]) -> tuple[Role, ...]:
        is_manager = node in (self._source.manager, *self._source.managers)
        return with_manager_role(roles, is_manager)

    def _put_absent_nodes(self) -> None:
        before = self._source.before
        for name in sorted(before.nodes.keys() - self._source.hosts.keys()):
            node = before.nodes[name]
            self._transaction.update(
                node,
                roles=self._roles(name, node.roles),
                export_port=self._export_port(name),
                unseen=True,
                lost=False,
                powered_off=False,
                maintenance=None,
            )
            for disk in before.disks_of(name):
                if disk.state not in (DiskState.FAILED, DiskState.ENROLLING):
                    self._put_absent_disk(disk.id, name)

    def _put_disks(self) -> None:
        for disk, located in sorted(self._inventories.disks.items()):
            inventory, stamp = located.inventory, located.description.stamp
            before = self._source.before.disks.get(disk)
            former_class = "" if before is None else before.disk_class
            generation = self._generations.get(disk, 0)
            doubted = 0 if before is None else before.doubted_generation
            if disk in self._doubted:
                doubted = inventory.generation
                generation = max(generation, outdating(doubted))
            self._transaction.put(
                Disk(
                    id=disk,
                    node=located.node,
                    path=inventory.path,
                    serial=inventory.serial,
                    size_bytes=inventory.size_bytes,
                    area_start_bytes=located.description.area_start_bytes,
                    area_end_bytes=located.description.area_end_bytes,
                    state=DiskState.FAILED if inventory.failed else DiskState.ONLINE,
                    reason=inventory.failed,
                    smart=None if before is None else before.smart,
                    smart_ignored=before is not None and before.smart_ignored,
                    disk_class=located.description.disk_class or former_class,
                    history=located.description.history,
                    generation=generation,
                    doubted_generation=doubted,
                    stamp=stamp.number if stamp else 0,
                )
            )

    def _export_port(self, head: NodeId) -> int:
        """Returns the head's export port. A running server keeps its port, and its connections."""
        server = self._inventories.servers.get(head)
        if server is not None:
            return server.port
        taken = {server.port for server in self._inventories.servers.values()}
        taken |= {host.inventory.port for host in self._source.hosts.values()}
        former = {node.id: node.export_port for node in self._source.before.nodes.values()}
        if self._source.are_recent and head in former and former[head] not in taken:
            return former[head]
        return free_export_port(self._transaction.nodes.values(), taken.union(former.values()))

    def put_unseen_disk(self, location: LegLocation) -> None:
        """Adds a disk that was not found, but holds a leg according to other disks."""
        if location.disk in self._transaction.disks:
            return
        node = location.node or self._inventories.host_of(location.disk)
        self.put_unseen(node, Role.STORAGE)
        self._put_absent_disk(location.disk, node)

    def _put_absent_disk(self, disk_id: DiskId, node: NodeId) -> None:
        if disk_id in self._transaction.disks:
            return
        before = self._source.before
        known = before.disks.get(disk_id)
        if known is not None and known.state is DiskState.UNSEEN:
            self._transaction.update(known, node=node)
            return
        extents = before.extents_on(disk_id)
        disk = Disk(
            id=disk_id,
            node=node,
            path=disk_id if known is None else known.path,
            serial="",
            size_bytes=0,
            area_start_bytes=0,
            area_end_bytes=0,
            state=DiskState.UNSEEN,
            reason=NOT_SEEN,
            generation=self._generations.get(disk_id, 0),
            age_unknown=not self._is_age_known(disk_id),
            history=0 if known is None else self._transaction.the_cluster().history.number,
            obsolete=tuple(each.id for each in extents if each.state is ExtentState.RELEASED),
        )
        self._transaction.put(disk)

    def put_unseen(self, name: NodeId, role: Role) -> None:
        """Adds a node that was not found, or adds the role to it."""
        known = self._transaction.nodes.get(name)
        if known is not None:
            if known.unseen and not known.is_expected and role not in known.roles:
                self._transaction.put(msgspec.structs.replace(known, roles=(*known.roles, role)))
            return
        server, before = self._inventories.servers.get(name), self._source.before.nodes.get(name)
        access = self._source.access
        is_unlisted = access is not None and name not in access.roles
        self._transaction.put(
            Node(
                id=name,
                roles=(role,),
                addresses=() if server is None else server.addresses,
                port=0,
                export_port=self._export_port(name),
                unseen=True,
                key="" if before is None else before.key,  # so that a replacement revokes it
                outsider=is_unlisted if before is None else before.outsider,
            )
        )
