"""Defines the record of a host's planned downtime."""

from collections.abc import Mapping
from enum import StrEnum

from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.record import Duration, PointInTime, SparseRecord

SHUTDOWN_S = 1800.0  # a server with a lot of memory takes minutes to reboot
DEPARTURE_S = 30.0  # the host repeats its notice well within this time
MAINTENANCE_MAX_S = 30 * 86_400.0
NEVER_S = 1e10  # in the year 2286


class JointStage(StrEnum):
    """The progress of a shutdown that includes other hosts, as it concerns one host."""

    NONE = "none"
    EXPECTED = "expected"  # another host shuts down too, and the remaining ones may follow
    CLOSING = "closing"  # all hosts shut down, and programs are still running
    STOPPING = "stopping"  # the volumes are being detached
    STOPPED = "stopped"  # the host may go

    @property
    def keeps_hosts(self) -> bool:
        return self in (JointStage.CLOSING, JointStage.STOPPING)

    @property
    def stops_volumes(self) -> bool:
        return self in (JointStage.STOPPING, JointStage.STOPPED)


class KeptLegs(StrEnum):
    """The legs of a departing host that heads do not drop yet, because all hosts may follow."""

    NONE = "none"
    PARITY = "parity"  # it reboots; these would need a full rebuild, and the others only a resync
    ALL = "all"  # it powers off, and waits for the signals of the other hosts


class Maintenance(SparseRecord):
    """While a node has this record, its copies are not rebuilt elsewhere."""

    until_s: PointInTime
    """When the maintenance expires."""
    empty: bool = False
    """The node's data moves to other nodes first."""
    forced: bool = False
    """An administrator accepted that volumes with their only copy on this node become unavailable.
    """
    until_back: bool = False
    """The maintenance ends when the host has gone offline and returned."""
    boot_id: str = ""
    """The host's boot id before the maintenance."""
    left: bool = False
    """The host has been offline since the maintenance began."""
    stays: Mapping[VolumeId, str] = {}
    """The volumes that cannot move to a standby head because they are in use, with their users."""
    released: bool = False
    """The node was declared safe to switch off before this maintenance was changed or extended."""
    shutting_down: bool = False
    """The node's vastskyd is about to stop, and could not complete a hand-over."""
    life: str = ""
    """With `until_back`, the id of the run of the node's vastskyd when the maintenance began."""
    began_offline: bool = False
    """The node had yet to connect to a new manager when the maintenance began."""
    departs_until_s: PointInTime = 0.0
    """While this is set, the host is shutting down, and heads drop its legs."""
    stopped: bool = False
    """The cluster is stopped until all nodes with this flag have rebooted."""
    replacing: bool = False
    """The node is emptied and removed. Its duties go to `successor` if that is set."""
    successor: NodeId | None = None
    manager: NodeId | None = None
    """The node that becomes the only manager in its place."""
    for_s: Duration = MAINTENANCE_MAX_S
    """Its whole duration, which limits it if `until_s` was taken from a wrong clock."""
    joint: JointStage = JointStage.NONE
    kept_legs: KeptLegs = KeptLegs.NONE
    began_s: PointInTime = 0.0
    """When `node maintain` was first run; 0 if unknown."""


def is_departing(plan: Maintenance | None) -> bool:
    return plan is not None and plan.departs_until_s > 0


def is_maintained(plan: Maintenance | None) -> bool:
    """Returns whether an administrator has planned the host's downtime."""
    return plan is not None and not plan.shutting_down


def joint_stage(plan: Maintenance | None) -> JointStage:
    return JointStage.NONE if plan is None else plan.joint


def gives_up_legs(plan: Maintenance | None) -> bool:
    """Returns whether heads should do without the host, because it leaves before they stop."""
    if plan is None or plan.kept_legs is KeptLegs.ALL:
        return False
    return is_departing(plan) and not plan.joint.keeps_hosts


def keeps_parity(plan: Maintenance | None) -> bool:
    return plan is not None and plan.kept_legs is KeptLegs.PARITY
