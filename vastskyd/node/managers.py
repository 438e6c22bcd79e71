"""Tracks the cluster's managers and their leader."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

import msgspec

from vastskyd.model.cluster.identity import Identity, ManagerHost
from vastskyd.model.cluster.pairs import TAKE_OVER
from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.disk_selection import FROM_DISKS
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.manager_role import with_manager_role
from vastskyd.model.revisions import generation_of
from vastskyd.model.state.route_faults import Symptom
from vastskyd.ports.host import Clock, GenerationMemory
from vastskyd.ports.peers import Peers
from vastskyd.ports.route_monitor import Route, RouteMonitor

_OTHER_FIRST_S = 10.0

_ROUTE_CHECK_S = 20.0


class Managers:
    """`leader` is the sender of the last accepted desired state."""

    def __init__(self, identity: Identity, memory: GenerationMemory | None = None) -> None:
        alone = ManagerHost(
            node=identity.manager,
            addresses=identity.manager_addresses,
            port=identity.manager_port,
        )
        self.hosts: Mapping[NodeId, ManagerHost] = {
            each.node: each for each in identity.managers or (alone,)
        }
        self.here, self.leader = identity.node, identity.manager
        self.standby = identity.standby_manager
        self.history = identity.history.number
        self._memory = memory
        self._generation = 0 if memory is None or not self.are_several else memory.read()
        if not self.are_several:  # the host may have joined another history
            self.forget_generation()

    @property
    def are_several(self) -> bool:
        return len(self.hosts) > 1

    @property
    def generation(self) -> int:
        return self._generation

    def follow(self, peer: NodeId, revision: int) -> None:
        """Records the leader. Raises ConflictError if a later generation has been seen: the peer
        does not know yet that it was replaced, and its desired state is stale."""
        generation = generation_of(revision)
        if self.are_several and generation < self._generation:
            raise ConflictError(f"{self.leader} has replaced {peer} as the leader")
        if self.are_several and generation > self._generation and self._memory is not None:
            self._memory.write(generation)
        self._generation = generation
        self.leader = peer

    def forget_generation(self) -> None:
        """Accepts any leader from now on. Generations of different histories are not ordered."""
        if self._memory is not None and self._memory.read():
            self._memory.write(0)


def with_managers(
    identity: Identity, leader: NodeId, managers: tuple[ManagerHost, ...]
) -> Identity:
    """Returns the host's identity for this set of managers; an empty set means that the leader is
    the only one. A change of leader alone does not change the identity."""
    known = {each.node: each for each in (*identity.managers, *managers)}
    if {*managers} == {*identity.managers} or leader not in known:
        return identity
    is_manager = identity.node in {leader, *(each.node for each in managers)}
    return msgspec.structs.replace(
        identity,
        roles=with_manager_role(identity.roles, is_manager),
        manager=leader,
        manager_addresses=known[leader].addresses,
        manager_port=known[leader].port,
        managers=managers,
    )


def connection_delay_s(identity: Identity, manager: NodeId) -> float:
    """Returns how long to wait for the manager to connect first. Only one of two managers dials
    immediately, or their sessions would replace each other. The other dials later, because the
    first may not know that it is a manager."""
    is_first = Role.MANAGER not in identity.roles or identity.node < manager
    return 0.0 if is_first else _OTHER_FIRST_S


def _absence_hint(managers: Managers, cluster: ClusterId, *, is_planned: bool) -> str:
    names = ", ".join(managers.hosts)
    if managers.standby not in ("", managers.here):
        return (
            f"check vastskyd on {names}; if that host is off, and {managers.standby} has not taken"
            f" over, run {TAKE_OVER} on {managers.standby}; if this host was removed, run"
            " `vastskyctl join TOKEN` here"
        )
    hint = (
        f"check vastskyd on {names}; if this host was removed, or the managers were replaced or"
        f" renumbered, run `vastskyctl join TOKEN` here; if all managers of cluster {cluster} are"
        f" lost and it has no backup, run {FROM_DISKS} on one host, then `vastskyctl join TOKEN` on"
        " the others"
    )
    if not is_planned:
        return hint
    subject, pronoun = ("they are", "them") if managers.are_several else ("it is", "it")
    return (
        f"{names} last reported that {subject} shut down or in maintenance: if {subject} off, start"
        f" {pronoun}, and this host reconnects automatically. Otherwise {hint}"
    )


@dataclass(eq=False)
class ControlRoutes:
    """Has the routes between managers and hosts tested, and explains an unreachable manager.
    `nodes` returns the cluster's nodes while this host, `node`, is the leader."""

    node: NodeId
    monitor: RouteMonitor
    managers: Managers
    nodes: Callable[[], Mapping[NodeId, Node]]
    peers: Peers
    clock: Clock
    slowdown: float

    async def run(self) -> None:
        try:
            while True:
                await self.clock.sleep(_ROUTE_CHECK_S * self.slowdown)
                managers = self.managers.hosts.keys()
                suspects = (managers | self.nodes().keys()) - self.peers.connected()
                if self.node in managers:  # etcd needs large packets, but idle sessions do not
                    suspects |= managers
                for node in sorted(suspects):
                    self.suspect(node)
        finally:
            await self.monitor.stop()

    def suspect(self, node: NodeId) -> None:
        if host := self.nodes().get(node) or self.managers.hosts.get(node):
            self.monitor.suspect(Route(node, host.addresses, host.port))

    def explain(self, error: UnreachableError, cluster: ClusterId, *, is_planned: bool) -> None:
        """Says in the hint why no manager may have answered. `is_planned`: they last announced a
        shutdown or a maintenance, which may have ended while this host was cut off."""
        is_alone = self.peers.connected().isdisjoint(self.managers.hosts)
        if is_alone:
            error.hint = _absence_hint(self.managers, cluster, is_planned=is_planned)
        for fault in self.monitor.faults():
            host = self.managers.hosts.get(fault.target)
            if host is None or host.port != fault.port:
                continue
            if fault.is_conclusive:
                error.hint = str(fault)  # advice about lost managers would mislead
                return
            if is_alone and fault.symptom is Symptom.SILENT:
                error.hint += f". {fault.message}; if that host is running, {fault.hint}"
                return
