"""Executes commands for nodes and for cluster-wide settings."""

import msgspec

from vastskyd.manager.rules.hosts.nodes import remove
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.support import all_managers, check_cluster
from vastskyd.model.api.requests import RemoveNode, SetCopiesApart, SetStorageTrust
from vastskyd.model.cluster.keys import SECRET_DIGITS
from vastskyd.model.cluster.records import Role, Severity
from vastskyd.model.errors import ConflictError
from vastskyd.model.state.capabilities import Capability

HEAD_ROLE_HINT = "`vastskyctl node list` shows the roles, which are assigned when a host joins"


def set_copies_apart(context: PlanningContext, request: SetCopiesApart) -> None:
    cluster = context.records.the_cluster()
    if cluster.copies_apart is request.copies_apart:
        return
    context.records.put(msgspec.structs.replace(cluster, copies_apart=request.copies_apart))
    message = f"copies of a volume are kept on different {request.copies_apart}s from now on"
    context.event(Severity.INFO, "copies-apart-set", cluster.id, message)


def set_storage_trust(context: PlanningContext, request: SetStorageTrust) -> None:
    cluster = context.records.the_cluster()
    if request.trusted == (not cluster.sealing_key):
        return
    if not request.trusted:
        check_cluster(context, Capability.SEALING, also=all_managers(context))
    key = "" if request.trusted else context.new_token(SECRET_DIGITS)
    context.records.put(msgspec.structs.replace(cluster, sealing_key=key))
    message = f"storage hosts may {'now' if request.trusted else 'no longer'} change the cluster"
    context.event(Severity.INFO, "trust-set", cluster.id, message)


def remove_node(context: PlanningContext, request: RemoveNode) -> None:
    node = context.records.node(request.node)
    if context.records.the_cluster().managers and Role.MANAGER in node.roles:
        raise ConflictError(
            f"{node.id} is one of the managers",
            hint="choose other managers first: `vastskyctl cluster set --manager NODE`",
        )
    if Role.MANAGER in node.roles:
        others = "remove the other nodes, then " if len(context.records.nodes) > 1 else ""
        raise ConflictError(
            f"{node.id} is the manager; it cannot be removed",
            hint="choose three managers with `vastskyctl cluster set --manager NODE`, then"
            f" repeat that without {node.id}; or,"
            f" to dissolve the cluster: {others}on {node.id} `systemctl stop vastskyd &&"
            " mv /var/lib/vastsky /var/lib/vastsky.old && systemctl start vastskyd`",
        )
    remove(context, node)
