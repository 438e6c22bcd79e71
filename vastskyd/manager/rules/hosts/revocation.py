"""Decides which machine may use a node's name.

The list of members names the keys that are revoked, not the only valid one: a host that was off
during a replacement must accept the successor, which may be its manager.
"""

from typing import Final

from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.model.cluster.records import Node
from vastskyd.model.protocol.certificates import BACKDATED_S, ShownCertificate
from vastskyd.model.protocol.peer_requests import Belonging

# Earlier machines are still rejected by the dates of their certificates.
REVOKED_MAX: Final = 64


def revoke_key(records: Transaction, machine: Node) -> None:
    if machine.key:
        cluster, entry = records.the_cluster(), (machine.id, machine.key)
        others = (each for each in cluster.revoked_keys if each != entry)
        records.update(cluster, revoked_keys=(*others, entry)[-REVOKED_MAX:])


def membership(records: ClusterState, node: Node) -> Belonging:
    """A revoked key is valid again if its machine has joined again."""
    keys = records.the_cluster().revoked_keys
    revoked = tuple(key for name, key in keys if name == node.id and key != node.key)
    return Belonging(node=node.id, from_s=node.certified_from_s, key=node.key, revoked=revoked)


def is_replaced(member: Belonging, shown: ShownCertificate) -> bool:
    if member.key and member.key == shown.key:
        return False
    is_revoked = shown.key in member.revoked and not shown.restored
    return is_revoked or shown.life.begins_s < member.from_s


def is_successor(records: ClusterState, node: Node, shown: ShownCertificate) -> bool:
    """Returns whether an accepted certificate shows a replacement that the records lack, because
    they were recovered from an older copy. A departed manager can give its certificate any date."""
    cluster = records.the_cluster()
    is_other = bool(node.key and shown.key) and shown.key != node.key
    is_later = shown.life.begins_s + BACKDATED_S > node.joined_s
    return is_other and is_later and node.id not in (cluster.manager, *cluster.departed_managers)
