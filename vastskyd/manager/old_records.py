"""Checks the stored records, and reads what a recovery can use of them or of a backup."""

import contextlib
import logging

import msgspec

from vastskyd.manager.founding import are_founding_records
from vastskyd.manager.issuer import Issuer
from vastskyd.manager.state.cluster_state import ClusterState, read, salvage
from vastskyd.model.cluster.identity import leave_command
from vastskyd.model.errors import (
    ConflictError,
    DamagedError,
    DeviceError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.ports.store import DatabaseFile, Store

log = logging.getLogger(__name__)


def check_cluster(store: Store, cluster: ClusterId) -> None:
    """Refuses another cluster's records, because the hosts would be told to delete their data."""
    clusters = read(store.rows("cluster")).cluster
    if not clusters:
        raise NotFoundError("its database holds no cluster")
    if cluster not in clusters:
        raise DamagedError(f"its database belongs to cluster {', '.join(clusters)}")


def salvaged(database: DatabaseFile, cluster: ClusterId) -> ClusterState | None:
    """Returns the other records of a database that has a damaged one."""
    with contextlib.suppress(VastskyError):
        store = database.open()
        if [key for _, key, _ in store.rows("cluster")] == [cluster]:
            return salvage(store.rows())
    return None


def restored(database: DatabaseFile, cluster: ClusterId, manager: NodeId) -> ClusterState | None:
    try:
        found = read(database.restored())
    except (DamagedError, DeviceError) as error:
        log.error("the records of the backup cannot be used: %s", error.message)
        return None
    if cluster not in found.cluster:
        return None
    if are_founding_records(found):
        return found
    # Hosts remember which certificates were replaced after the backup; do not override that,
    # except for this manager's own.
    for node in list(found.nodes.values()):
        from_s = max(node.certified_from_s, 1.0) if node.id == manager else 0.0
        found.nodes[node.id] = msgspec.structs.replace(node, certified_from_s=from_s)
    return found


def missing_ca(records: ClusterState | None, issuer: Issuer) -> str:
    """Returns why a manager with these records cannot issue certificates; empty if it can."""
    if records is not None and not records.authority:
        try:
            issuer.ca_pem()
        except VastskyError as error:
            return f"{error.message} ({error.hint})"
    return ""


def check_ca(known: ClusterState, issuer: Issuer, node: NodeId) -> None:
    """Refuses to continue alone without the CA. No host could join, and returning managers that
    have it would give up their role."""
    if known.authority:
        return
    try:
        issuer.ca_pem()
    except VastskyError as error:
        raise ConflictError(
            f"manager {node} has no copy of the cluster's CA, and cannot recover the cluster",
            hint="start another manager, and run this command there. If none has the CA,"
            f" on {node} run {leave_command()};"
            " `vastskyctl status` there then shows how to continue with its disks",
        ) from error
