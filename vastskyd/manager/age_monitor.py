"""Decides when the manager records the disks' generations, and when its database is outdated."""

from collections.abc import Iterable

from vastskyd.manager.rules.hosts import ages
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.ages import Stamp
from vastskyd.model.cluster.identity import Identity, leave_command
from vastskyd.model.errors import ConflictError, DamagedError
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.protocol.host_inventory import InventoriedHost


class OutdatedError(DamagedError):
    """The database was rolled back, or is a standby manager's outdated copy."""


class OutdatedCopyError(OutdatedError):
    """The standby manager has taken over with an outdated copy."""


def check_age(records: ClusterState) -> None:
    for each in records.generation.values():
        if each.outdated_by and each.former_terms and not each.terms:  # it has never led
            raise OutdatedCopyError(
                "it has taken over with an outdated copy of them: the former manager had continued"
                f" alone, and {each.outdated_by} has followed its later changes"
            )
        if each.outdated_by:
            raise OutdatedError(
                f"its database is older than what {each.outdated_by} has recorded, as after a"
                " rollback of a system disk"
            )


def rejoin_error(identity: Identity, hosts: Iterable[InventoriedHost]) -> ConflictError | None:
    """Returns the next step for a host that was rolled back to before the present leader became a
    manager. A recovery there would discard the current records."""
    known = {identity.node, *(each.node for each in identity.managers)}
    for leader in sorted({each.inventory.leader or identity.node for each in hosts} - known):
        return ConflictError(
            f"{identity.node} was rolled back, and {leader} leads the cluster now",
            hint=f"on {identity.node} run {leave_command()}, and then `vastskyctl join TOKEN"
            f" --replace`, with a token from `vastskyctl cluster token` on {leader}",
        )
    return None


class AgeMonitor:
    """`witness` is a host that has seen a commit which the database lacks. `unrecorded` has
    the generations that desired states need even if the database is full."""

    def __init__(self) -> None:
        self.witness: NodeId | None = None
        self.unrecorded: dict[DiskId, int] = {}
        self._interrupted: set[NodeId] = set()
        self._booted: set[NodeId] = set()
        self._batch_s = 0.0

    def session_changed(self, node: NodeId) -> None:
        """The host may be reverted now, so its last report must reach its next desired state."""
        self._interrupted.add(node)

    def take_boot(self, records: ClusterState, node: NodeId, boot_id: str) -> None:
        if node in records.nodes and records.nodes[node].boot_id != boot_id:
            self._booted.add(node)

    def take_stamp(self, records: ClusterState, node: NodeId, stamp: Stamp | None) -> None:
        if stamp is not None and ages.proves_rollback(records, node, stamp):
            self.witness = node

    def prepare(self, context: PlanningContext) -> None:
        """Completes a transaction before its commit."""
        records = context.records
        for node in sorted(self._interrupted):
            ages.record_generations(context, records.disks_of(node))
            self.unrecorded |= {disk.id: disk.generation for disk in records.disks_of(node)}
        for node in sorted(self._booted):
            ages.record_boot(context, node)
        if context.monotonic_s >= self._batch_s:
            self._batch_s = context.monotonic_s + ages.BATCH_S
            ages.record_batch(context)
        if self.witness:
            records.update(records.generation["manager"], outdated_by=self.witness)
        if records.changed:
            ages.stamp_commit(records)

    def committed(self) -> None:
        self._interrupted.clear()
        self._booted.clear()
        self.unrecorded.clear()
