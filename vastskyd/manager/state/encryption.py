"""Answers questions about encrypted volumes, and about the hosts that can have them."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.records import Cluster, Encryption, Transport, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.crypt_state import CryptSpec
from vastskyd.model.units import SECTOR_BYTES


def crypt_spec(volume: Volume) -> CryptSpec | None:
    """Returns the dm-crypt settings; None during a restore, which writes header and ciphertext."""
    if not volume.key_id or volume.restoring:
        return None
    sector_bytes = volume.sector_bytes or SECTOR_BYTES
    return CryptSpec(key_id=volume.key_id, format=volume.unformatted, sector_bytes=sector_bytes)


def check_formatted(volume: Volume, what: str) -> None:
    """Raises ConflictError if a snapshot of the volume would have no LUKS header."""
    if volume.unformatted:
        raise ConflictError(
            f"volume {volume.name} is encrypted and was never attached, so it cannot {what} yet",
            hint=f"attach it once: `vastskyctl volume attach {volume.name} HEAD`",
        )


def locked_volumes(context: PlanningContext, head: NodeId) -> list[Volume]:
    """Returns the volumes that the head has or stands by for, and whose keys it lacks."""
    status, records = context.node_status[head], context.records
    cluster = records.the_cluster()
    if not ((cluster.key_id or cluster.key_choices) and status.online and status.fresh):
        return []
    indexes = records.indexes
    named = {*indexes.standby_for.get(head, ()), *indexes.attached_on.get(head, ())}
    named.update(indexes.used_on.get(head, ()))
    locked = (each for id_ in named if not status.has_key_of(each := records.volumes[id_]))
    return [each for each in locked if head in each.standby or _is_used_on(each, head)]


def _is_used_on(volume: Volume, head: NodeId) -> bool:
    if any(use.node == head and use.has_access for use in volume.uses):
        return True
    attachment = volume.user_attachment()
    return attachment is not None and attachment.head == head and not volume.restoring


def allows_transport(cluster: Cluster, transport: Transport) -> bool:
    return transport.encrypts or cluster.allow_unencrypted or cluster.encryption is Encryption.NONE
