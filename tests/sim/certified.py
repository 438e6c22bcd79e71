"""A simulated cluster whose hosts mind certificates, without cryptography: a certificate is who
made it, and from when to when it counts."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Any

import msgspec

from tests.sim.cluster import OpenIssuer, SimCluster
from vastskyd.manager.certificates import Certifier
from vastskyd.manager.service import Manager
from vastskyd.model.errors import DamagedError, NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.certificates import (
    CA_LIFE_S,
    DAY_S,
    NODE_LIFE_S,
    CaCertificate,
    ClusterCas,
    HostCertificates,
    Validity,
)
from vastskyd.node.certificate_renewal import Certificates
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.ports.host import Clock
from vastskyd.simulator.faults import Door
from vastskyd.simulator.loop import EPOCH_S
from vastskyd.simulator.world import DaemonPorts

YEAR_S = 365 * DAY_S


class Issued(msgspec.Struct, frozen=True):
    """A certificate. `ca` is the fingerprint of the CA that made it, `key` that one's key."""

    node: NodeId
    ca: str
    key: str
    life: Validity


def new_ca(number: int, now_s: float, key: str) -> CaCertificate:
    life = Validity(begins_s=now_s, ends_s=now_s + CA_LIFE_S)
    return CaCertificate(fingerprint=f"ca{number}", key=key, pem=f"ca{number}:{key}", life=life)


FIRST_CA = new_ca(1, EPOCH_S, "key1")


@cache
def _keys_of(trusted: tuple[str, ...]) -> frozenset[str]:
    return frozenset(pem.partition(":")[2] for pem in trusted)


@dataclass
class HostFiles:
    """What outlives a host's daemons, and its power. `servers`: what its export servers read when
    they started: by whose key their certificate is, and the keys that they trust."""

    issued: Issued
    trusted: tuple[str, ...]
    members: tuple[peer_requests.Belonging, ...] = ()
    servers: dict[NodeId, tuple[str, frozenset[str]]] = field(default_factory=dict)

    @property
    def keys(self) -> frozenset[str]:
        """What is signed with one of these counts here."""
        return _keys_of(self.trusted)

    def serve(self, head: NodeId) -> None:
        """An export server starts."""
        self.servers[head] = (self.issued.key, self.keys)


class FakeOwn:
    """node.certificate_renewal.OwnCertificate of one daemon."""

    def __init__(
        self, files: HostFiles, door: Door, clock: Clock, changed: Callable[[], None]
    ) -> None:
        self._files = files
        self._clock = clock
        self._door = door
        self._changed = changed

    async def read(self) -> HostCertificates:
        self._door.check()
        return HostCertificates(
            life=self._files.issued.life,
            issuer=self._files.issued.ca,
            authorities=tuple(pem.partition(":")[0] for pem in self._files.trusted),
        )

    async def csr_pem(self) -> str:
        return "csr"

    async def renew(self, renewed: peer_requests.Renewed) -> None:
        async with self._door.step("certificate.renew"):
            issued = msgspec.json.decode(renewed.certificate_pem, type=Issued)
            if not issued.life.includes(self._clock.now_s()):
                raise DamagedError("the new certificate is not valid by this host's clock")
            others = tuple(pem for pem in self._files.trusted if pem != renewed.ca_pem)
            self._files.issued, self._files.trusted = issued, (renewed.ca_pem, *others)
            self._changed()

    async def trust(self, authorities: tuple[str, ...]) -> None:
        if authorities == self._files.trusted:
            return
        async with self._door.step("certificate.trust"):
            assert self._files.issued.key in {pem.partition(":")[2] for pem in authorities}
            self._files.trusted = authorities
            self._changed()

    async def old_servers(self) -> tuple[NodeId, ...]:
        self._door.check()
        signs = self._files.trusted[0].partition(":")[2]
        return tuple(
            head
            for head, (by, keys) in self._files.servers.items()
            if not self._files.keys <= keys or (by != signs and self._files.issued.key == signs)
        )

    async def renew_server(self, head: NodeId) -> None:
        async with self._door.step("certificate.server"):
            self._files.serve(head)

    def members(self) -> tuple[peer_requests.Belonging, ...]:
        return self._files.members

    async def keep_members(self, members: tuple[peer_requests.Belonging, ...]) -> None:
        async with self._door.step("certificate.members"):
            self._files.members = members

    def cut(self, node: NodeId, why: str) -> None:
        self._door.check()


class FakeCa(OpenIssuer):
    """manager.certificates.ClusterCa and manager.issuer.Issuer, with one host's files."""

    def __init__(self, cluster: "CertifiedCluster", door: Door, clock: Clock) -> None:
        self._cluster = cluster
        self._door = door
        self._clock = clock

    @property
    def _cas(self) -> ClusterCas:
        if self._door.host not in self._cluster.ca_files:
            raise NotFoundError("this host has no CA")
        return self._cluster.ca_files[self._door.host]

    @_cas.setter
    def _cas(self, cas: ClusterCas) -> None:
        self._cluster.ca_files[self._door.host] = cas

    def issue(
        self, csr_pem: str, node: NodeId, addresses: tuple[str, ...], *, is_manager: bool = False
    ) -> str:
        now_s, by = self._clock.now_s(), self._cas.signing
        life = Validity(begins_s=now_s, ends_s=min(now_s + NODE_LIFE_S, by.life.ends_s))
        issued = Issued(node=node, ca=by.fingerprint, key=by.key, life=life)
        return msgspec.json.encode(issued).decode()

    def ca_pem(self) -> str:
        return self._cas.signing.pem

    async def read(self) -> ClusterCas:
        self._door.check()
        return self._cas

    async def begin(self, *, new_key: bool) -> None:
        async with self._door.step("ca.begin"):
            cas = self._cas
            self._cluster.made += 1
            key = f"key{self._cluster.made}" if new_key else cas.signing.key
            following = new_ca(self._cluster.made, self._clock.now_s(), key)
            if not new_key:
                life = Validity(begins_s=cas.signing.life.begins_s, ends_s=following.life.ends_s)
                following = msgspec.structs.replace(following, life=life)
            self._cas = msgspec.structs.replace(cas, next=following)

    async def promote(self) -> None:
        async with self._door.step("ca.promote"):
            cas = self._cas
            assert cas.next is not None
            self._cas = ClusterCas(signing=cas.next, before=cas.signing)

    async def forget(self) -> None:
        async with self._door.step("ca.forget"):
            self._cas = msgspec.structs.replace(self._cas, before=None)

    async def texts(self) -> Mapping[str, str]:
        self._door.check()
        cas = self._cluster.ca_files.get(self._door.host)
        return {} if cas is None else {"cas": msgspec.json.encode(cas).decode()}

    async def adopt(self, texts: Mapping[str, str]) -> None:
        async with self._door.step("ca.adopt"):
            self._cas = msgspec.json.decode(texts["cas"], type=ClusterCas)


class _Program(ClusterNode):
    """A member, and the certificates beside it."""

    certificates: Certificates

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(super().run(self.certificates.around), name="member")
            group.create_task(self.certificates.run(), name="certificates")


class CertifiedCluster(SimCluster):
    """All began with certificates of one CA, made at the simulation's beginning."""

    def __init__(self, *given: Any, **named: Any) -> None:
        self.made = 1
        self.files: dict[str, HostFiles] = {}
        self.ca_files: dict[str, ClusterCas] = {}
        super().__init__(*given, **named)

    @property
    def cas(self) -> ClusterCas:
        """The CA files of the leader."""
        return self.ca_files[self.world.shared.leader or self.manager]

    def member(self, ports: DaemonPorts) -> ClusterNode:
        member, door = super().member(ports), ports.peers.door
        member.__class__ = _Program
        assert isinstance(member, _Program)
        certifier = None
        ports.pair_files.write_ca = partial(self._install_ca, ports.node)
        if ports.node in self.managers and ports.node not in self.files:
            self.ca_files[ports.node] = ClusterCas(signing=FIRST_CA)
        if member.manager is not None:
            ca = FakeCa(self, door, ports.clock)
            certifier = Certifier(
                ports.node, ports.addresses, ca, ca, member.manager, ports.peers, ports.clock
            )
            member.manager._issuer = member.manager._ca = ca
            if isinstance(member.manager._current, Manager):
                member.manager._current._issuer = ca
        own = FakeOwn(
            self.files_of(ports.node), door, ports.clock, partial(self._restart_etcd, ports.node)
        )
        member.certificates = Certificates(
            ports.node, member.managers, own, ports.peers, ports.clock, certifier
        )
        return member

    def _install_ca(self, node: NodeId, texts: Mapping[str, str]) -> None:
        self.ca_files[node] = msgspec.json.decode(texts["cas"], type=ClusterCas)

    def _restart_etcd(self, node: NodeId) -> None:
        """Does what EtcdMembers.use_certificates does after each change of the certificates."""
        running = self.world.shared.running
        if node in running:
            del running[node]
            down_s = self.world.rng(f"etcd on {node} at {self.world.now_s()}").uniform(0.5, 15)
            asyncio.get_running_loop().call_later(down_s, running.setdefault, node)

    def files_of(self, node: NodeId) -> HostFiles:
        if node not in self.files:
            life = Validity(begins_s=EPOCH_S, ends_s=EPOCH_S + NODE_LIFE_S)
            issued = Issued(node=node, ca=FIRST_CA.fingerprint, key=FIRST_CA.key, life=life)
            self.files[node] = HostFiles(issued, (FIRST_CA.pem,))
        return self.files[node]

    def strangers(self) -> list[str]:
        """Hosts that the manager could not talk to over TLS, or they to it; likewise heads and the
        export servers that run for them."""
        manager = self.files[self.manager]
        strange = [
            name
            for name, files in self.files.items()
            if files.issued.key not in manager.keys or manager.issued.key not in files.keys
        ]
        for name, files in self.files.items():
            for head, (by, keys) in files.servers.items():
                if by not in self.files[head].keys or self.files[head].issued.key not in keys:
                    strange.append(f"the export server for {head} on {name}")
        return strange

    def move_calendar(self, years: float) -> None:
        """On all hosts."""
        for host in self.world.hosts.values():
            host.skew_s += years * YEAR_S
