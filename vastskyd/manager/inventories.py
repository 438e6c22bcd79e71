"""Reads a host's inventory and the metadata of its disks."""

from vastskyd.manager.rebuild.ages import without_copies
from vastskyd.manager.rules.attachment.forced_attaches import forced_attaches
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import DiskId, ExtentId, NodeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.host_inventory import ArrayMember, HostInventory, InventoriedHost
from vastskyd.ports.peers import Peers

_INTRODUCE_TIMEOUT_S = 10.0
_DESCRIBE_TIMEOUT_S = 20.0


async def read_inventory(
    peers: Peers, node: NodeId, records: ClusterState, before: InventoriedHost | None = None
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
    members: dict[ExtentId, ArrayMember] = {}
    for forced in forced_attaches(records):
        for each in sorted(known.keys() & forced.disks):
            read = peer_requests.ReadSuperblocks(disk=each, volume=forced.volume)
            members |= await _superblocks(peers, node, read)
    return without_copies(records, InventoriedHost(inventory, known, members))


async def _superblocks(
    peers: Peers, node: NodeId, request: peer_requests.ReadSuperblocks
) -> dict[ExtentId, ArrayMember]:
    answer = await peers.call(node, request, _DESCRIBE_TIMEOUT_S)
    return answer.members if isinstance(answer, peer_requests.Superblocks) else {}
