"""A default cluster with certificates, on whose hosts vastskyctl can be run."""

import asyncio
from functools import partial

from msgspec.structs import replace

from tests.sim.certified import CertifiedCluster, HostFiles, Issued, new_ca
from tests.sim.disaster.terminal import Result, vastskyctl
from tests.sim.shapes import all_roles
from vastskyd import __version__
from vastskyd.manager.state.cluster_state import Transaction, load
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import JOINING_ROLES
from vastskyd.model.errors import DeniedError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.certificates import NODE_LIFE_S, CaCertificate, ClusterCas, Validity
from vastskyd.model.record import Record
from vastskyd.model.units import MIB
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.node.manager_client import across_restarts, with_key
from vastskyd.simulator import reinstallation
from vastskyd.simulator.faults import DaemonCrash
from vastskyd.simulator.loop import Signal, SimClock
from vastskyd.simulator.world import DaemonPorts

DISK_BYTES = 2048 * MIB


class Site(CertifiedCluster):
    """`destroyed` hosts never return. `changed_s` is the time of the last fault or repair.
    `recovering` fires when a host learns of other managers, as in each step of a recovery."""

    def __init__(self, seed: int, hosts: int) -> None:
        super().__init__(seed, all_roles(hosts, disks=1), disk_bytes=DISK_BYTES, auto_managers=True)
        records = Transaction(load(self.records.load()))
        for node in list(records.nodes.values()):  # as if it had used `reinstallation.join`
            records.update(node, key=f"key 0 of {node.id}")
        self.records.commit(records.puts(), records.deletes())
        self.destroyed: set[str] = set()
        self.changed_s = 0.0
        self.recovering = Signal()
        self._restarted_s = 0.0
        self._clock = SimClock(self.world.rng("idempotency keys"))

    def running(self) -> list[str]:
        return [name for name, host in self.world.hosts.items() if host.powered]

    def near(self, host: str) -> list[str]:
        """Returns the running hosts on this host's side of a partition."""
        return [name for name in self.running() if self.world.network.reaches(host, name)]

    def has_used_disk(self, name: str) -> bool:
        return name in self.world.hosts and any(self.world.hosts[name].media[0].slots)

    def boot(self, host: str) -> None:
        self.world.power_on(host, self.member if host in self.members else None)

    def reinstall(self, host: str) -> None:
        reinstallation.reinstall(self, host)
        self.ca_files.pop(host, None)

    def add_spare(self, beside: str) -> str:
        name, network = f"n{len(self.world.hosts) + 1}", self.world.network
        beyond = [other for other in self.world.hosts if not network.reaches(beside, other)]
        self.world.add_host(name, *JOINING_ROLES, disks=1, disk_bytes=DISK_BYTES)
        for other, member in self.members.items():
            if member.manager is not None:
                self.world.connect(other)
        if beyond:
            self.world.partition(*beyond)
        return name

    async def run(self, host: str, arguments: str) -> Result:
        self.world.log(f"{host}# vastskyctl {arguments}")
        result = await vastskyctl(partial(self.answer, host), arguments)
        for line in filter(None, result.output.splitlines()):
            self.world.log(f"{host}> {line}")
        return result

    # --- certificates -----------------------------------------------------------------------------

    def member(self, ports: DaemonPorts) -> ClusterNode:
        """Adds the checks of a TLS handshake, and of the list of members."""
        member, peers, me = super().member(ports), ports.peers, ports.node
        dials, admits, reaches, find = peers.dials, peers.admits, peers.reaches, peers.by_address
        peers.dials = lambda peer: dials(peer) and self.share_ca(me, peer)
        peers.reaches = lambda peer: reaches(peer) and self.share_ca(me, peer)
        peers.by_address = lambda peer, at: find(peer, at) if self.share_ca(me, peer) else None
        peers.admits = lambda peer: admits(peer) and _is_listed(member, peer)
        if (
            member.manager is None and not member.pair
        ):  # as delete_unneeded_secrets does, only sooner
            self.ca_files.pop(me, None)
            self.world.stores[me].copy = {}
        return member

    def share_ca(self, one: NodeId, two: NodeId) -> bool:
        ours, theirs = self.files_of(one), self.files_of(two)
        return ours.issued.key in theirs.keys and theirs.issued.key in ours.keys

    def _restart_etcd(self, node: NodeId) -> None:
        """Leaves the membership alone, since a recovery may change it meanwhile."""
        dead, rng = self.world.shared.dead, self.world.rng(f"etcd {node} {self.world.now_s()}")
        dead.add(node)
        asyncio.get_running_loop().call_later(rng.uniform(0.5, 5), dead.discard, node)

    # --- in place of node.daemon.Host -------------------------------------------------------------

    async def answer(self, host: str, request: Record) -> Record:
        if not self.world.hosts[host].powered:
            raise UnreachableError(f"{host} has lost its power")
        match request:
            case requests.ShowLocal():
                return self.local_view(host)
            case requests.InitCluster():
                return await self._init(host, request)
            case requests.JoinCluster():
                return await self._join(host, request)
            case requests.TakeOver():
                return await self._in_daemon(host, lambda m: m.in_pair().take_over(request))
            case requests.FenceNode():
                return await self._in_daemon(host, lambda m: m.in_pair().test_fence(request))
        if host not in self.members:
            raise await reinstallation.no_cluster_error(self, host)
        attempt = partial(self._forward, host, with_key(request, self._clock))
        return await across_restarts(attempt, lambda: self._restarted_s)

    def _change_identity(self, identity: Identity) -> None:
        self._restarted_s = self.world.now_s()
        self.recovering.fire()
        super()._change_identity(identity)

    async def _forward(self, host: str, request: Record) -> Record:
        return await self._in_daemon(host, lambda member: member.forward(request))

    async def _in_daemon(self, host, call):
        if (daemon := self.world.daemons.get(host)) and host in self.members:
            task = daemon.door.spawn(call(self.members[host]))
            await asyncio.wait((task,))
            if not (task.cancelled() or isinstance(task.exception(), DaemonCrash)):
                return task.result()
        raise UnreachableError("vastskyd exited before it answered")

    def local_view(self, host: str) -> views.LocalView:
        view = views.LocalView(
            version=__version__, node="", cluster_name="", roles=(), connected=False
        )
        if member := self.members.get(host):
            view = replace(view, node=host, cluster_name=self.name, roles=member.identity.roles)
        if member and host in self.world.daemons:
            volumes, problems = member.local_volumes(), member.problems()
            view = replace(view, connected=member.connected, volumes=volumes, problems=problems)
        return view

    async def _init(self, host: str, request: requests.InitCluster) -> views.Initialised:
        identity = await reinstallation.init_from_disks(self, host, request)
        self.made += 1
        ca = new_ca(self.made, self._clock.now_s(), f"key{self.made}")
        self.ca_files[host] = ClusterCas(signing=ca)
        return await self._enter(identity, ca)

    async def _join(self, host: str, request: requests.JoinCluster) -> views.Initialised:
        identity = await reinstallation.join(self, host, request.token, replace=request.replace)
        return await self._enter(identity, self.ca_files[identity.manager].signing)

    async def _enter(self, identity: Identity, ca: CaCertificate) -> views.Initialised:
        now_s = self._clock.now_s()
        life = Validity(begins_s=now_s, ends_s=now_s + NODE_LIFE_S)
        issued = Issued(node=identity.node, ca=ca.fingerprint, key=ca.key, life=life)
        self.files[identity.node] = HostFiles(issued, (ca.pem,))
        await asyncio.sleep(3)  # the real command waits for the host's first report
        return views.Initialised(
            cluster=identity.cluster,
            cluster_name=identity.cluster_name,
            node=identity.node,
            roles=identity.roles,
            addresses=identity.addresses,
        )


def _is_listed(member: ClusterNode, peer: NodeId) -> bool:
    try:
        member.certificates._check_member(peer)
    except DeniedError:
        return False
    return True
