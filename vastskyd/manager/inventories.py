"""Reads a host's inventory and the metadata of its disks."""

from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.host_inventory import HostInventory, InventoriedHost
from vastskyd.ports.peers import Peers

_INTRODUCE_TIMEOUT_S = 10.0
_DESCRIBE_TIMEOUT_S = 20.0


async def read_inventory(
    peers: Peers, node: NodeId, before: InventoriedHost | None = None
) -> InventoriedHost:
    """Asks the host. Metadata that has not changed since `before` is not transferred again."""
    inventory = await peers.call(node, peer_requests.Introduce(), _INTRODUCE_TIMEOUT_S)
    if not isinstance(inventory, HostInventory) or inventory.node != node:
        raise ConflictError(f"{node} sent the inventory of another node")
    known: dict[DiskId, DiskDescription] = {}
    for disk in inventory.disks:
        if before is not None and disk in before.inventory.disks:
            known[disk.id] = before.descriptions[disk.id]
        else:
            request = peer_requests.DescribeDisk(disk=disk.id)
            answer = await peers.call(node, request, _DESCRIBE_TIMEOUT_S)
            if isinstance(answer, peer_requests.DiskDescribed):
                known[disk.id] = answer.description
    return InventoriedHost(inventory, known)
