"""Defines what a host stores about itself and its cluster (node.json)."""

from collections.abc import Mapping
from typing import ClassVar

from vastskyd.model.cluster.histories import History
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.record import Record


class ManagerHost(Record, array_like=True):
    node: NodeId
    addresses: tuple[str, ...]
    port: int


class Identity(Record):
    """A host's identity. `addresses` has one address for each data network. If the cluster has
    several managers, they are all in `managers`, and `manager` is one of them."""

    ADDED: ClassVar[Mapping[str, int]] = {"history": 5}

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


def leave_command(state: str = "/var/lib/vastsky") -> str:
    """Returns the command that makes a host forget its cluster."""
    stop = "systemctl stop vastskyd vastsky-etcd"
    return f"`{stop} && mv {state} {state}.old && systemctl start vastskyd`"
