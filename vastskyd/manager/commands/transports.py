"""Sets the cluster's default and permitted transports, and checks the transport of a volume."""

from vastskyd.manager.commands.nodes import set_cluster
from vastskyd.manager.rules.legs.transport_changes import transports_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.encryption import allows_transport
from vastskyd.manager.state.space.sector_sizes import differing_disks, sector_bytes
from vastskyd.manager.state.space.shortage import list_names
from vastskyd.manager.state.support import (
    TRANSPORT_HINTS,
)
from vastskyd.model.api.requests import SetClusterTransport, SetUnencryptedTransports
from vastskyd.model.cluster.layouts import UNSAFE_TRANSPORT, has_unsafe_transport
from vastskyd.model.cluster.records import Encryption, Transport, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId


def set_cluster_transport(context: PlanningContext, request: SetClusterTransport) -> None:
    """Sets the transport of new volumes."""
    if context.records.the_cluster().transport is not request.transport:
        check_transport(context, request.transport)
    message = f"new volumes use {request.transport} from now on"
    set_cluster(context, "default-transport-set", message, transport=request.transport)


def set_unencrypted_transports(context: PlanningContext, request: SetUnencryptedTransports) -> None:
    if not request.allowed:
        _check_all_encrypted(context)  # a recovery can leave such volumes without the permission
    if request.allowed == allows_transport(context.records.the_cluster(), Transport.ISCSI):
        return
    message = f"volumes may {'now' if request.allowed else 'no longer'} use unencrypted transports"
    set_cluster(context, "unencrypted-transports-set", message, allow_unencrypted=request.allowed)


def _check_all_encrypted(context: PlanningContext) -> None:
    cluster = context.records.the_cluster()
    if cluster.encryption is Encryption.NONE:
        raise ConflictError(
            "no transport is encrypted in this cluster",
            hint="it was created with `--data-encryption none`, which cannot be changed",
        )
    if not cluster.transport.encrypts:
        raise ConflictError(
            f"the default transport is {cluster.transport.label}, which does not encrypt",
            hint="change it too: `vastskyctl cluster set --transport nbd`",
        )
    names = sorted(
        volume.name
        for volume in context.records.volumes.values()
        if not all(each.encrypts for each in transports_of(context, volume))
    )
    if names:
        raise ConflictError(
            f"an unencrypted transport is still used by volume {list_names(names, 5)}",
            hint="run `vastskyctl volume set NAME --transport nbd`, and wait until `vastskyctl"
            " status` lists no exception under Data path",
        )


def check_transport(context: PlanningContext, transport: Transport) -> None:
    """Raises ConflictError if the cluster's volumes cannot use the transport: any of its storage
    hosts may get a leg."""
    if not allows_transport(context.records.the_cluster(), transport):
        raise ConflictError(
            f"{transport.label} does not encrypt, and this cluster encrypts the data between its"
            " hosts",
            hint=(
                "use nbd; or, if the network is isolated or already encrypted, run"
                " `vastskyctl cluster set --allow-unencrypted-transports`"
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
                hint=f"on {head}: {TRANSPORT_HINTS[volume.transport]}",
            )
