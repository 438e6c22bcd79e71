"""Indexes the hosts' inventories by disk, extent and volume."""

from collections.abc import Iterable, Mapping

import msgspec

from vastskyd.model.cluster.records import Transport
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecord
from vastskyd.model.protocol.host_inventory import (
    DiskInventory,
    ExportInventory,
    ExportServerInventory,
    InventoriedHost,
    StackInventory,
)


class LocatedDisk(msgspec.Struct, frozen=True):
    node: NodeId
    inventory: DiskInventory
    description: DiskDescription


class LocatedExtent(msgspec.Struct, frozen=True):
    node: NodeId
    disk: DiskId
    record: ExtentRecord


class InventoryIndex(msgspec.Struct, frozen=True):
    """An index of all inventories.

    `volumes` holds the extents of each volume, and `deleted` the volumes that at least one disk
    records as deleted.
    """

    disks: Mapping[DiskId, LocatedDisk]
    extents: Mapping[ExtentId, LocatedExtent]
    volumes: Mapping[VolumeId, tuple[LocatedExtent, ...]]
    deleted: frozenset[VolumeId]
    servers: Mapping[NodeId, ExportServerInventory]
    exports: tuple[ExportInventory, ...]
    stacks: Mapping[VolumeId, tuple[tuple[NodeId, StackInventory], ...]]

    @staticmethod
    def of(hosts: Mapping[NodeId, InventoriedHost]) -> "InventoryIndex":
        disks = _disks(hosts)
        extents = {
            record.id: LocatedExtent(located.node, disk, record)
            for disk, located in sorted(disks.items())
            for record in located.description.extents
        }
        volumes: dict[VolumeId, tuple[LocatedExtent, ...]] = {}
        for each in extents.values():
            volumes[each.record.volume] = (*volumes.get(each.record.volume, ()), each)
        deleted = {v for located in disks.values() for v in deletions_on(located.description)}
        inventories = [host.inventory for _, host in sorted(hosts.items())]
        stacks: dict[VolumeId, tuple[tuple[NodeId, StackInventory], ...]] = {}
        for inventory in inventories:
            for stack in inventory.stacks:
                stacks[stack.volume] = (*stacks.get(stack.volume, ()), (inventory.node, stack))
        return InventoryIndex(
            disks=disks,
            extents=extents,
            volumes=volumes,
            deleted=frozenset(deleted),
            servers={
                server.head: server for inventory in inventories for server in inventory.servers
            },
            exports=tuple(export for inventory in inventories for export in inventory.exports),
            stacks=stacks,
        )

    def segment(self, volume: VolumeId, index: int) -> tuple[LocatedExtent, ...]:
        return tuple(f for f in self.volumes.get(volume, ()) if f.record.segment == index)

    def host_of(self, disk: DiskId) -> NodeId:
        """Returns the host of a missing disk. Full disks omit names (disk_metadata_codec.py)."""
        legs = (leg for found in self.extents.values() for leg in found.record.legs)
        named = (leg.node for leg in legs if leg.disk == disk and leg.node)
        return next(named, NodeId(f"host-of-{disk}"))

    def exports_of(self, volume: VolumeId) -> list[ExportInventory]:
        extents = {f.record.id for f in self.volumes.get(volume, ())}
        return [export for export in self.exports if export.extent in extents]

    def transports(self, volume: VolumeId) -> dict[ExtentId, Transport]:
        """Returns how the volume's extents are exported now."""
        return {export.extent: export.transport for export in self.exports_of(volume)}

    def is_repair(self, volume: VolumeId, epoch: int) -> bool:
        """Returns whether all disks describe the attachment of this epoch as a repair."""
        mending = [
            f.record.mending for f in self.volumes.get(volume, ()) if f.record.epoch == epoch
        ]
        return bool(mending) and all(mending)

    def epoch(self, volume: VolumeId) -> int:
        """Returns the highest epoch that any host reports for the volume."""
        epochs: Iterable[int] = (
            *(f.record.epoch for f in self.volumes.get(volume, ())),
            *(export.epoch for export in self.exports_of(volume)),
            *(stack.epoch for _, stack in self.stacks.get(volume, ())),
        )
        return max(epochs, default=0)


def deletions_on(disk: DiskDescription) -> set[VolumeId]:
    return {*disk.deleted, *(each.volume for each in disk.extents if each.deleted)}


def _disks(hosts: Mapping[NodeId, InventoriedHost]) -> dict[DiskId, LocatedDisk]:
    """Returns each disk once. If two hosts report it, the newer metadata wins."""
    located_disks: dict[DiskId, LocatedDisk] = {}
    for node, host in sorted(hosts.items()):
        for inventory in host.inventory.disks:
            description = host.descriptions.get(inventory.id)
            before = located_disks.get(inventory.id)
            if description is not None and (
                before is None or before.inventory.generation < inventory.generation
            ):
                located_disks[inventory.id] = LocatedDisk(node, inventory, description)
    return located_disks
