"""Defines what a host stores about itself and its cluster (node.json)."""

from collections.abc import Sequence

from vastskyd.model.cluster.histories import History
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.record import Record

_NAMED_MAX = 3


class ManagerHost(Record, array_like=True):
    node: NodeId
    addresses: tuple[str, ...]
    port: int


class Identity(Record):
    """A host's identity. `addresses` has one address for each data network. If the cluster has
    several managers, they are all in `managers`, and `manager` is one of them. A host follows
    the `standby_manager` when that takes over."""

    cluster: ClusterId
    cluster_name: str
    node: NodeId
    roles: tuple[Role, ...]
    addresses: tuple[str, ...]
    port: int
    rack: str
    manager: NodeId
    manager_addresses: tuple[str, ...]
    manager_port: int
    managers: tuple[ManagerHost, ...] = ()
    history: History = History()
    standby_manager: NodeId = NodeId("")

    @property
    def is_in_pair(self) -> bool:
        return bool(self.standby_manager) and self.node in (self.manager, self.standby_manager)


def start_caution(outsiders: Sequence[str]) -> str:
    """Returns the remark that must follow any advice to start missing hosts; it may be empty.

    >>> start_caution(["a", "b"])
    ' (if a or b was a manager, move its /var/lib/vastsky away before it starts)'
    """
    if not outsiders:
        return ""
    who = " or ".join(outsiders) if len(outsiders) <= _NAMED_MAX else "one of them"
    return f" (if {who} was a manager, move its /var/lib/vastsky away before it starts)"


def leave_command(state: str = "/var/lib/vastsky") -> str:
    """Returns the command that makes a host forget its cluster."""
    stop = "systemctl stop vastskyd vastsky-etcd"
    return f"`{stop} && mv {state} {state}.old && systemctl start vastskyd`"
