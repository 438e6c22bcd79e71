"""Sets the cluster's default transport, and checks the transport of a volume."""

from vastskyd.manager.commands.nodes import set_cluster
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.sector_sizes import differing_disks, sector_bytes
from vastskyd.model.api.requests import SetClusterTransport
from vastskyd.model.cluster.layouts import UNSAFE_TRANSPORT, has_unsafe_transport
from vastskyd.model.cluster.records import Encryption, Transport, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId

# How to add each transport to a head that lacks it.
_MISSING = {
    Transport.NBD: "`modprobe nbd` says why",
    Transport.ISCSI: "`apt install open-iscsi`, or `dnf install iscsi-initiator-utils`",
    Transport.NVME: "`modprobe nvme-tcp`; this needs a kernel with NVME_HOST_AUTH, as in Debian 13",
}


def set_cluster_transport(context: PlanningContext, request: SetClusterTransport) -> None:
    """Sets the transport of new volumes."""
    if context.records.the_cluster().transport is not request.transport:
        check_transport(context, request.transport)
    message = f"new volumes use {request.transport} from now on"
    set_cluster(context, "default-transport-set", message, transport=request.transport)


def check_transport(context: PlanningContext, transport: Transport) -> None:
    """Raises ConflictError if the cluster's volumes cannot use the transport: any of its storage
    hosts may get a leg."""
    if not transport.encrypts and context.records.the_cluster().encryption is not Encryption.NONE:
        raise ConflictError(
            f"{transport.label} does not encrypt, and this cluster encrypts the data between its"
            " hosts",
            hint=(
                "keep using nbd; other transports require a cluster created with `vastskyctl "
                "cluster init --data-encryption none`, on a network that is isolated or already "
                "encrypted, for example by WireGuard"
            ),
        )


def check_volume_transport(context: PlanningContext, volume: Volume) -> None:
    check_transport(context, volume.transport)
    check_safe_transport(volume)
    _check_sectors(context, volume)
    heads = () if volume.attachment is None else (volume.attachment.head,)
    check_initiators(context, volume, *heads, *volume.standby)


def check_safe_transport(volume: Volume) -> None:
    if has_unsafe_transport(volume):
        raise ConflictError(
            f"volume {volume.name} would not be safe: {UNSAFE_TRANSPORT}",
            hint="use `--transport nbd`, or `--layout raid1` and wait for its conversion",
        )


def _check_sectors(context: PlanningContext, volume: Volume) -> None:
    """Raises ConflictError if the volume's sector size would change: over NVMe a head sees the
    sector size of the disk itself.
    """
    differing = differing_disks(context, volume) if volume.transport is Transport.NVME else []
    if differing:
        names = ", ".join(sorted({disk.id for disk in differing}))
        raise ConflictError(
            f"volume {volume.name} has sectors of {sector_bytes(context, volume)} bytes, but some "
            f"of its disks have a different sector size: {names}",
            hint=(
                "use another transport, or retire these disks so that the legs move to matching "
                "ones"
            ),
        )


def check_initiators(context: PlanningContext, volume: Volume, *heads: NodeId) -> None:
    """Raises ConflictError if one of the heads cannot use the volume's transport."""
    for head in heads:
        if volume.transport in context.node_status[head].unsupported():
            raise ConflictError(
                f"{head} cannot connect over {volume.transport.label}, the transport of volume "
                f"{volume.name}",
                hint=f"on {head}: {_MISSING[volume.transport]}",
            )
