"""Runs a cluster of real daemons on the hosts of a simulated world."""

import math

import msgspec

from vastskyd.manager.rules.hosts.managers import AUTO_MANAGERS
from vastskyd.manager.state.cluster_state import ClusterState, Transaction, load
from vastskyd.manager.state.policy import Policy
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.identity import Identity, ManagerHost
from vastskyd.model.cluster.manager_records import Generation
from vastskyd.model.cluster.network import EXPORT_PORT_FIRST
from vastskyd.model.cluster.records import Cluster, Encryption, Node, Role
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.node.cluster_node import ClusterNode, Tuning
from vastskyd.node.host_ports import Ports
from vastskyd.ports.pair import PairPorts
from vastskyd.simulator.loop import EPOCH_S
from vastskyd.simulator.peers import PORT
from vastskyd.simulator.store import MemoryStore
from vastskyd.simulator.world import DaemonPorts, World

CLUSTER = ClusterId("c" * 16)

SEALING_KEY = "5e" * 32

# Host name → roles and number of disks.
Shape = dict[str, tuple[tuple[Role, ...], int]]


def manager_candidates(shape: Shape) -> list[str]:
    """Returns the managers, and then the other heads."""
    trusted = (name for name, (roles, _) in shape.items() if roles != (Role.STORAGE,))
    return sorted(trusted, key=lambda name: Role.MANAGER not in shape[name][0])


def with_default_managers(shape: Shape) -> Shape:
    """Returns the shape after its first manager has added two others, if there are enough heads."""
    chosen = manager_candidates(shape)[:AUTO_MANAGERS]
    if len(chosen) < AUTO_MANAGERS:
        return shape
    roles = {name: tuple(dict.fromkeys((Role.MANAGER, *shape[name][0]))) for name in chosen}
    managers: Shape = {name: (roles[name], shape[name][1]) for name in chosen}
    return managers | {name: host for name, host in shape.items() if name not in managers}


class OpenIssuer:
    """manager.issuer.Issuer without cryptography: the secret is the token."""

    def issue(
        self, csr_pem: str, node: NodeId, addresses: tuple[str, ...], *, is_manager: bool = False
    ) -> str:
        return f"certificate of {node}"

    def key_of(self, csr_pem: str) -> str:
        return csr_pem

    def ca_pem(self) -> str:
        return "certificate of the CA"

    def token(
        self,
        cluster: ClusterId,
        manager: Node,
        secret: str,
        expires_s: float,
        roles: tuple[Role, ...],
        *others: Node,
    ) -> str:
        return secret


class DaemonCluster:
    """Adds the hosts of `shape` to the world as members of one cluster, and starts their daemons.
    No disk is enrolled. Create it inside a running SimLoop.

    With `auto_managers`, the cluster chooses its managers from now on, as after `cluster init`.
    Likewise with `auto_copies` for the default number of copies, which is otherwise two."""

    def __init__(
        self,
        world: World,
        shape: Shape,
        *,
        policy: Policy,
        tuning: Tuning,
        disk_bytes: int,
        auto_managers: bool,
        auto_copies: bool = True,
        name: str = "sim",
        racks: dict[str, str] | None = None,
        copies_apart: FailureDomain = FailureDomain.HOST,
        encryption: Encryption = Encryption.TLS,
    ) -> None:
        self.world = world
        self.name = name
        self.policy = policy
        self.tuning = tuning
        self.disk_bytes = disk_bytes
        self.auto_managers = auto_managers
        self.auto_copies = auto_copies
        self.racks = racks or {}
        self.members: dict[str, ClusterNode] = {}
        self.identities: dict[str, Identity] = {}
        self._seen: tuple[object, ClusterState] | None = None
        for host, (roles, disks) in shape.items():
            world.add_host(host, *roles, disks=disks, disk_bytes=disk_bytes)
        self.managers = [host for host, (roles, _) in shape.items() if Role.MANAGER in roles]
        self.manager = self.managers[0]
        self.heads = tuple(host for host, (roles, _) in shape.items() if Role.HEAD in roles)
        self._write_records(copies_apart, encryption)
        for host in shape:
            self.start(host)

    def _write_records(self, copies_apart: FailureDomain, encryption: Encryption) -> None:
        store = self.records
        transaction = Transaction(load(store.load()))
        manager = NodeId(self.manager)
        cluster = Cluster(
            id=CLUSTER,
            name=self.name,
            manager=manager,
            created_s=EPOCH_S,
            sealing_key=SEALING_KEY,
            auto_managers=self.auto_managers,
            auto_copies=self.auto_copies,
        )
        if len(self.managers) > 1:
            cluster = msgspec.structs.replace(cluster, managers=tuple(map(NodeId, self.managers)))
            self.world.shared.votes = dict.fromkeys(self.managers, True)
            self.world.shared.running = dict.fromkeys(self.managers)
            if self.auto_managers:  # the first host has added the others, and still leads
                self.world.shared.leader, self.world.shared.leads_until_s = manager, math.inf
        transaction.put(
            msgspec.structs.replace(cluster, copies_apart=copies_apart, encryption=encryption)
        )
        for number, host in enumerate(self.world.hosts.values()):
            transaction.put(
                Node(
                    id=host.node,
                    roles=host.roles,
                    addresses=host.addresses,
                    port=PORT,
                    export_port=EXPORT_PORT_FIRST + number,
                    rack=self.racks.get(host.name, ""),
                    joined_s=float(self.auto_managers and host.name != self.manager),
                    level=LEVEL,
                )
            )
        transaction.put(Generation(number=0))
        store.commit(transaction.puts(), transaction.deletes())

    @property
    def records(self) -> MemoryStore:
        """The manager's store, or the replicated store of several managers."""
        stores, shared = self.world.stores, self.world.shared
        if self.identities.get(self.manager) and self.identities[self.manager].is_in_pair:
            return stores[self.manager]  # the other host may not know of the takeover yet
        if local := next((store for store in stores.values() if store.records), None):
            return local
        return shared.records if shared.votes or len(self.managers) > 1 else stores[self.manager]

    def start(self, name: str) -> None:
        self.world.start_daemon(name, self.member)

    def state(self) -> ClusterState:
        store = self.records
        version = (id(store), store.commits)
        if self._seen is None or self._seen[0] != version:
            self._seen = (version, load(store.records))
        return self._seen[1]

    def member(self, ports: DaemonPorts) -> ClusterNode:
        """Builds a host's daemon, as node.daemon does."""
        identity = self.identities.get(ports.node) or self._identity(ports)
        manages = Role.MANAGER in identity.roles
        if identity.is_in_pair and not manages:  # a takeover may have been interrupted
            ports.pair_files.retire_database()
        node_ports = Ports(
            kernel=ports.kernel,
            exports=ports.exports,
            disks=ports.disks,
            smart=ports.smart,
            backups=ports.backups,
            peers=ports.peers,
            clock=ports.clock,
            database=ports.database if manages else None,
            issuer=OpenIssuer() if manages else None,
            shared=ports.shared if manages else None,
            members=ports.members,
            generation=ports.generation,
            head_memory=ports.head_memory,
            leg_starts=ports.leg_starts,
            pair=PairPorts(ports.pair_files, ports.database, lambda: ports.fence_agents),
        )
        member = self.members[ports.node] = ClusterNode(
            identity, node_ports, self.policy, self.tuning
        )
        member.identity_changed = self._change_identity
        ports.peers.history = identity.history.number
        ports.peers.dials = member.managers.hosts.__contains__
        if member.manager is not None:
            ports.peers.admits = member.manager.admits
        return member

    def _change_identity(self, identity: Identity) -> None:
        """Stores the host's new identity and restarts its daemon."""
        self.identities[identity.node] = identity
        self.world.log(f"{identity.node} has the roles {identity.roles}")
        if Role.MANAGER in identity.roles:
            self.world.connect(identity.node)
            if identity.is_in_pair and self._has_latest_history(identity):
                self.manager = identity.node
        else:  # as ManagerStorage does
            self.world.shared.stop(identity.node)
            store, pair_disk = (
                self.world.stores[identity.node],
                self.world.pair_disks[identity.node],
            )
            if identity.is_in_pair or pair_disk.lead is not None:
                pair_disk.retire(store)
            elif store.records:
                store.archive()
        self.world.spawn(self._restart(identity.node))

    def _has_latest_history(self, identity: Identity) -> bool:
        numbers = (each.history.number for each in self.identities.values())
        return identity.history.number == max(numbers)

    async def _restart(self, name: str) -> None:
        self.world.kill_daemon(name)

    def _identity(self, ports: DaemonPorts) -> Identity:
        manager = self.world.hosts[self.manager]
        return Identity(
            cluster=CLUSTER,
            cluster_name=self.name,
            node=ports.node,
            roles=ports.roles,
            addresses=ports.addresses,
            port=PORT,
            rack="",
            manager=manager.node,
            manager_addresses=manager.addresses,
            manager_port=PORT,
            managers=self._manager_hosts(),
        )

    def _manager_hosts(self) -> tuple[ManagerHost, ...]:
        if len(self.managers) == 1:
            return ()
        hosts = (self.world.hosts[name] for name in self.managers)
        return tuple(
            ManagerHost(node=host.node, addresses=host.addresses, port=PORT) for host in hosts
        )

    def power_on(self, *names: str) -> None:
        for name in names:
            self.world.power_on(name, self.member)
