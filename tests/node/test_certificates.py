"""Renews certificates over real connections, with a clock that is moved by years."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509

from tests.node.cluster_managers import known_managers
from tests.node.daemon_fixtures import YEAR_S, MovedClock
from tests.peers.lab import (
    BOUND_S,
    CLUSTER,
    HOST,
    M1,
    NOW_S,
    S1,
    S2,
    Lab,
    Node,
    hello,
    quick,
    until,
)
from vastskyd.manager.certificates import Certifier
from vastskyd.manager.cluster_ca import CaFiles
from vastskyd.manager.issuer import Issuer
from vastskyd.manager.service import Manager
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.api.views import EventList
from vastskyd.model.ca_change import CaChange, CaStep
from vastskyd.model.cluster.manager_records import Generation
from vastskyd.model.cluster.records import Cluster, Role
from vastskyd.model.cluster.records import Node as NodeRecord
from vastskyd.model.errors import (
    BusyError,
    DamagedError,
    DeniedError,
    InvalidError,
    UnreachableError,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.certificates import ShownCertificate, Validity
from vastskyd.model.protocol.manager_requests import NoteManagers
from vastskyd.model.record import Record
from vastskyd.node.bootstrap import Authority
from vastskyd.node.certificate_renewal import Certificates
from vastskyd.node.managers import Managers
from vastskyd.node.own_certificate import MEMBERS, CertificateFiles
from vastskyd.peers.authorities import Authorities
from vastskyd.peers.ca import (
    CA_CERT,
    CertificateAuthority,
    NodeKey,
    check_issued,
    fingerprint,
    life_of,
    names_manager,
    parse_authorities,
    parse_certificate,
    shown_by,
)
from vastskyd.peers.join_token import parse_token
from vastskyd.ports.host import Clock
from vastskyd.ports.tasks import cancel_all
from vastskyd.simulator.store import MemoryStore


def records() -> MemoryStore:
    store = MemoryStore()
    transaction = Transaction(ClusterState())
    transaction.put(Cluster(id=CLUSTER, name="test", manager=M1, created_s=NOW_S))
    transaction.put(Generation(number=0))
    for number, name in enumerate((M1, S1, S2)):
        roles = (Role.MANAGER,) if name == M1 else (Role.STORAGE,)
        transaction.put(
            NodeRecord(
                id=name, roles=roles, addresses=(HOST,), port=8884, export_port=9000 + number
            )
        )
    store.commit(transaction.puts(), transaction.deletes())
    return store


@dataclass
class Host:
    """A host that runs nothing but the services for certificates."""

    node: Node
    certificates: Certificates
    tls: Path
    manager: Manager | None = None

    @property
    def life(self) -> Validity:
        return life_of(self.certificate)

    @property
    def names_manager(self) -> bool:
        return names_manager(self.certificate)

    @property
    def certificate(self) -> x509.Certificate:
        return parse_certificate((self.tls / "server-cert.pem").read_text())


@dataclass
class Hosts:
    """Creates hosts whose certificates are `aged` years old, and the manager's clock."""

    lab: Lab
    clock: Clock = field(default_factory=MovedClock)
    running: list[asyncio.Task[None]] = field(default_factory=list)
    managers: Managers = field(default_factory=known_managers)

    def ca_files(self) -> CaFiles:
        directory = self.lab.directory / "ca"
        if not directory.exists():
            self.lab.ca.save(directory)

        clock = self.clock  # a test may give later hosts another one

        def issuer() -> Issuer:
            return Authority(CertificateAuthority.load(directory), clock)

        return CaFiles(directory, clock, issuer)

    async def add(self, name: NodeId, aged: float = 0.0, to: Host | None = None) -> Host:
        def met(shown: ShownCertificate) -> None:
            certificates.met(shown)

        def dialed(shown: ShownCertificate) -> None:
            certificates.check_current(shown)

        tls = self.lab.enrol(name, now_s=NOW_S - aged * YEAR_S)
        node = await self.lab.node(name, directory=tls, limits=quick(), met=met, dialed=dialed)
        hub = node.hub
        manager = certifier = None
        if name == M1:
            ca = self.ca_files()
            manager = Manager(M1, records(), node.hub, self.clock, Policy(), ca)
            certifier = Certifier(M1, (HOST,), ca, ca, manager, node.hub, self.clock)
        files = CertificateFiles(
            name, tls, "", self.clock, node.hub.reload_tls, node.hub.disconnect
        )
        certificates = Certificates(name, self.managers, files, hub, self.clock, certifier)
        hub.listen(*certificates.around(node.handle, node.changed))
        if to is not None:
            node.hub.keep(M1, (HOST,), to.node.hub.port)
        self.running.append(asyncio.create_task(certificates.run(), name=f"certificates of {name}"))
        return Host(node, certificates, tls, manager)


@pytest.fixture
async def hosts(lab: Lab) -> AsyncIterator[Hosts]:
    built = Hosts(lab)
    yield built
    for task in built.running:
        task.cancel()
    await asyncio.gather(*built.running, return_exceptions=True)


@pytest.fixture
def quickly(monkeypatch: pytest.MonkeyPatch) -> None:
    """Has the manager check certificates without pauses."""
    monkeypatch.setattr("vastskyd.manager.certificates._INTERVAL_S", 0.05)
    monkeypatch.setattr("vastskyd.manager.certificates._STEP_S", 0.05)


async def asked(manager: Host, request: Record) -> Record:
    assert manager.manager is not None
    return await manager.manager.execute(request)


def ends_s(manager: Host, node: NodeId) -> float:
    assert manager.manager is not None
    return manager.manager.records.nodes[node].certified_until_s


async def test_renewal_keeps_sessions_open(hosts: Hosts, quickly: None) -> None:
    manager = await hosts.add(M1, aged=3.5)
    old, young = await hosts.add(S1, 4, manager), await hosts.add(S2, 1, manager)
    before = young.life
    await until(lambda: min(manager.life.ends_s, old.life.ends_s) > NOW_S + 4.9 * YEAR_S)
    # The manager knows the certificates by which the hosts connected.
    shown_s = {M1: manager.life.ends_s, S1: old.life.ends_s, S2: young.life.ends_s}
    await until(lambda: {name: ends_s(manager, name) for name in shown_s} == shown_s)
    assert young.life == before
    assert old.node.changes == young.node.changes == [(M1, True)]
    # New connections use and trust the new certificates.
    assert await old.node.hub.probe(M1, (HOST,), manager.node.hub.port)
    raw = await hosts.lab.raw(manager.node, directory=hosts.lab.enrol(S2))
    shown = raw.writer.get_extra_info("ssl_object").getpeercert(binary_form=False)
    serial = parse_certificate((manager.tls / "server-cert.pem").read_text()).serial_number
    assert int(shown["serialNumber"], 16) == serial


async def test_managers_get_certificates_with_the_manager_name(hosts: Hosts, quickly: None) -> None:
    hosts.managers = known_managers(S1)
    manager = await hosts.add(M1)
    assert manager.manager is not None
    await manager.manager.execute(NoteManagers(managers=(M1, S1)))
    second, other = await hosts.add(S1, to=manager), await hosts.add(S2, to=manager)
    before = other.life
    await until(lambda: manager.names_manager and second.names_manager)
    assert other.life == before
    assert not other.names_manager


async def test_expired_certificate_is_reported_with_a_remedy(
    hosts: Hosts, caplog: pytest.LogCaptureFixture
) -> None:
    manager = await hosts.add(M1)
    gone = await hosts.add(S1, 5.5, manager)
    await until(lambda: "this host's certificate expired on" in caplog.text)
    assert "`vastskyctl join TOKEN` on this host to get a new certificate" in caplog.text
    assert gone.certificates.expiry_message()
    assert not manager.node.hub.connected()
    assert manager.manager is not None


async def test_renewal_and_ca_rotation_can_overlap(lab: Lab) -> None:
    tls, clock = lab.enrol(S1, now_s=NOW_S - YEAR_S), MovedClock()
    files = CertificateFiles(S1, tls, "", clock, lambda: None, lambda _node, _why: None)
    new = lab.ca.issue(await files.csr_pem(), S1, (HOST,), NOW_S)
    other = CertificateAuthority.create(CLUSTER, NOW_S).certificate_pem
    await asyncio.gather(
        files.renew(peer_requests.Renewed(certificate_pem=new, ca_pem=lab.ca.certificate_pem)),
        files.trust((lab.ca.certificate_pem, other)),
    )
    assert (await files.read()).life == life_of(parse_certificate(new))
    assert len((await files.read()).authorities) == 2


async def test_failed_renewal_is_retried_and_logged_once(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("vastskyd.node.certificate_renewal._RETRY_FIRST_S", 0.02)
    caplog.set_level(logging.INFO)
    manager = await hosts.add(M1)
    late = await hosts.add(S1, 4.5)  # not connected to the manager yet
    await until(lambda: "could not be renewed" in caplog.text)
    await until(lambda: late.certificates._failures > 3)
    assert caplog.text.count("could not be renewed") == 1
    late.node.hub.keep(M1, (HOST,), manager.node.hub.port)
    await until(lambda: late.life.ends_s > NOW_S + 4.9 * YEAR_S)


async def test_certificate_is_issued_only_to_the_requesting_node(hosts: Hosts) -> None:
    manager = await hosts.add(M1)
    storage = await hosts.add(S1, 0, manager)
    await until(lambda: storage.node.hub.connected() == {M1})
    key = NodeKey.create()
    request = peer_requests.RenewCertificate(csr_pem=key.csr_pem())
    renewed = await storage.node.hub.call(M1, request, BOUND_S)
    assert isinstance(renewed, peer_requests.Renewed)
    issued = parse_certificate(renewed.certificate_pem)
    assert shown_by(issued, S1).key == shown_by(issued, S2).key
    assert issued.subject.rfc4514_string() == "CN=s1"
    with pytest.raises(InvalidError, match="cannot be read"):
        await storage.node.hub.call(M1, peer_requests.RenewCertificate(csr_pem="junk"), BOUND_S)
    # Only the manager signs certificates and sends the list of members.
    with pytest.raises(InvalidError, match="s1 does not accept renew_certificate from m1"):
        await manager.node.hub.call(S1, request, BOUND_S)
    with pytest.raises(InvalidError, match="s1 does not accept tell_trust from s2"):
        await storage.certificates.answer(S2, peer_requests.TellTrust(members=(), authorities=()))


async def test_removed_host_is_rejected_by_all_nodes(hosts: Hosts) -> None:
    manager = await hosts.add(M1)
    gone, other = await hosts.add(S1, 0, manager), await hosts.add(S2, 0, manager)
    port = other.node.hub.port
    await until(lambda: {S1, S2} <= manager.node.hub.connected())
    gone.node.hub.keep(S2, (HOST,), port)
    await until(lambda: S1 in other.node.hub.connected())
    assert await gone.node.hub.probe(S2, (HOST,), port)
    assert manager.manager is not None
    assert not gone.node.hub.was_removed([S2])
    await manager.manager.execute(requests.RemoveNode(node=S1))
    await until(lambda: S1 not in other.node.hub.connected())
    await until(lambda: gone.node.hub.was_removed([S2]))
    # The manager accepts a new session at once, and checks each request against its records.
    await until(lambda: (S1, False) in manager.node.changes)
    with pytest.raises(DeniedError, match="not a node of this cluster"):
        await manager.manager.route(S1, requests.ShowStatus())
    assert not await gone.node.hub.probe(S2, (HOST,), port)
    raw = await hosts.lab.raw(other.node, directory=gone.tls, server=S2)
    refused = await raw.ask("hello", hello(S1))
    assert refused[2][:2] == ["Denied", "node s1 is no longer in the cluster"]
    # The hosts remember the list after a restart without the manager.
    kept = CertificateFiles(S2, other.tls, "", hosts.clock, lambda: None, lambda _node, _why: None)
    again = Certificates(S2, hosts.managers, kept, other.node.hub, hosts.clock)
    with pytest.raises(DeniedError, match="no longer in the cluster"):
        again.met(ShownCertificate(node=S1, life=gone.life))
    again.met(ShownCertificate(node=M1, life=gone.life))


async def rejoin(manager: Host, tls: Path) -> None:
    """Commits the join of this machine as S1, and nothing else."""
    token = await asked(manager, requests.CreateToken(roles=(Role.STORAGE,)))
    request = peer_requests.Join(
        secret=parse_token(token.token).secret, node=S1, roles=(), addresses=("127.0.0.9",),
        port=8884, rack="", csr_pem=NodeKey.load(tls).csr_pem(), replace=True,
    )  # fmt: skip
    await manager.manager.admit(request)


async def test_leader_checks_its_records_for_replacements(hosts: Hosts, quickly: None) -> None:
    manager = await hosts.add(M1)
    old = await hosts.add(S1, -0.001, manager)  # its certificate is dated after the replacement
    await until(lambda: manager.manager.records.nodes[S1].key)
    await cancel_all(*hosts.running)
    await rejoin(manager, hosts.lab.enrol(S1))
    renewal = peer_requests.RenewCertificate(csr_pem=NodeKey.load(old.tls).csr_pem())
    with pytest.raises(UnreachableError):
        await old.node.hub.call(M1, renewal, BOUND_S)
    assert not await old.node.hub.probe(M1, (HOST,), manager.node.hub.port)
    await rejoin(manager, old.tls)
    assert await old.node.hub.probe(M1, (HOST,), manager.node.hub.port)


async def test_rejoining_revokes_the_nodes_older_certificates(hosts: Hosts) -> None:
    manager = await hosts.add(M1)
    old, other = await hosts.add(S1, 1, manager), await hosts.add(S2, 0, manager)
    await until(lambda: {S1, S2} <= manager.node.hub.connected())
    new = hosts.lab.enrol(S1)
    await rejoin(manager, new)
    from_s = manager.manager.records.nodes[S1].certified_from_s
    for host, name in ((other, S2), (manager, M1)):
        await until(lambda host=host: host.certificates._is_replaced(shown_by(old.certificate, S1)))
        assert str(from_s) in (host.tls / MEMBERS).read_text()
        raw = await hosts.lab.raw(host.node, directory=old.tls, server=name)
        refused = await raw.ask("hello", hello(S1, purpose="probe"))
        assert "was replaced by a newer one" in refused[2][1]
        raw = await hosts.lab.raw(host.node, directory=new, server=name)
        assert (await raw.ask("hello", hello(S1, purpose="probe")))[2] is None
    # After a rebuild of its records the manager does not know the times, but the hosts do.
    told = peer_requests.TellTrust(
        members=(peer_requests.Belonging(node=S1), peer_requests.Belonging(node=S2)), authorities=()
    )
    await other.certificates.answer(M1, told)
    with pytest.raises(DeniedError, match="was replaced"):
        other.certificates.met(ShownCertificate(node=S1, life=old.life))


@pytest.mark.parametrize("dials", [False, True])
async def test_replaced_manager_is_rejected_in_both_directions(hosts: Hosts, dials: bool) -> None:
    hosts.managers = known_managers(S1)
    old, other = await hosts.add(S1, 1), await hosts.add(S2)
    caller, called, name = (old, other, S2) if dials else (other, old, S1)
    caller.node.hub.keep(name, (HOST,), called.node.hub.port)
    await until(lambda: S1 in other.node.hub.connected())

    async def joins(key: str) -> None:
        member = peer_requests.Belonging(node=S1, from_s=NOW_S, key=key)
        await other.certificates.answer(
            M1, peer_requests.TellTrust(members=(member,), authorities=())
        )

    await joins(shown_by(old.certificate, S1).key)  # as if renewed by an earlier clock
    assert await caller.node.hub.probe(name, (HOST,), called.node.hub.port)
    assert other.node.changes == [(S1, True)]
    await joins("another key")
    await until(lambda: S1 not in other.node.hub.connected())
    assert not await caller.node.hub.probe(name, (HOST,), called.node.hub.port)


async def test_standby_rejects_a_removed_host_until_a_recovery(hosts: Hosts) -> None:
    host, supervisor = await hosts.add(M1), SimpleNamespace(records=None, shares_records=True)
    host.certificates._certifier._manager = supervisor
    told = peer_requests.TellTrust(members=(peer_requests.Belonging(node=M1),), authorities=())
    await host.certificates.answer(M1, told)
    gone = await hosts.add(S1)
    assert not await gone.node.hub.probe(M1, (HOST,), host.node.hub.port)
    supervisor.shares_records = False
    assert await gone.node.hub.probe(M1, (HOST,), host.node.hub.port)


def ca_change(manager: Host) -> CaChange:
    assert manager.manager is not None
    return manager.manager.records.the_cluster().ca


def authorities(host: Host) -> list[str]:
    return [fingerprint(each) for each in parse_authorities((host.tls / CA_CERT).read_text())]


async def test_ca_rotation_keeps_sessions_open(hosts: Hosts, quickly: None) -> None:
    manager = await hosts.add(M1)
    all_hosts = [manager, await hosts.add(S1, 0, manager), await hosts.add(S2, 0, manager)]
    await until(lambda: {S1, S2} <= manager.node.hub.connected())
    old = hosts.lab.ca.fingerprint
    assert await asked(manager, requests.RenewCa()) == requests.Done()
    with pytest.raises(BusyError, match="is being replaced already"):
        await asked(manager, requests.RenewCa())
    await until(lambda: all(authorities(host)[0] != old for host in all_hosts))
    await until(lambda: all(len(authorities(host)) == 1 for host in all_hosts))
    await until(lambda: ca_change(manager).step is CaStep.NONE)
    ca = Authorities.load(hosts.lab.directory / "ca")
    assert ca.certificates().trusted == (ca.signing.certificate_pem,)
    for host in all_hosts:
        check_issued(
            parse_certificate((host.tls / "server-cert.pem").read_text()), ca.signing.certificate
        )
    assert all(host.node.changes == [(M1, True)] for host in all_hosts[1:])
    assert await all_hosts[1].node.hub.probe(S2, (HOST,), all_hosts[2].node.hub.port)
    # Certificates of the old CA are refused now.
    with pytest.raises(ssl.SSLError):
        await hosts.lab.raw(manager.node, directory=hosts.lab.enrol(S1))
    events = await asked(manager, requests.ListEvents())
    assert isinstance(events, EventList)
    assert [event.kind for event in events.events].count("ca-changes") == 3


async def test_ca_rotation_waits_for_an_offline_host(hosts: Hosts, quickly: None) -> None:
    manager = await hosts.add(M1)
    await hosts.add(S1, 0, manager)
    await until(lambda: S1 in manager.node.hub.connected())
    await asked(manager, requests.RenewCa())
    await until(lambda: ca_change(manager).waits_for == (S2,))
    assert (ca_change(manager).step, ca_change(manager).wanted) == (CaStep.MADE, False)
    late = await hosts.add(S2, 0, manager)
    await until(lambda: ca_change(manager).step is not CaStep.MADE)
    await until(lambda: ca_change(manager).step is CaStep.NONE and len(authorities(late)) == 1)


async def test_ca_is_extended_before_it_expires(hosts: Hosts, quickly: None) -> None:
    """Join tokens stay valid, and so do the certificates of hosts that are off: the key does not
    change."""
    hosts.lab.ca = CertificateAuthority.create(CLUSTER, NOW_S - 7 * YEAR_S)
    manager = await hosts.add(M1)
    host = await hosts.add(S1, 1, manager)
    away = hosts.lab.enrol(S2, now_s=NOW_S - YEAR_S)
    await until(lambda: authorities(host)[0] != hosts.lab.ca.fingerprint)
    await until(lambda: ca_change(manager).ends_s > NOW_S + 9.9 * YEAR_S)
    back = await hosts.lab.node(S2, directory=away)
    assert await back.hub.probe(M1, (HOST,), manager.node.hub.port)
    assert await back.hub.probe(S1, (HOST,), host.node.hub.port)


async def test_cluster_survives_a_manager_clock_years_ahead(
    hosts: Hosts, quickly: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The manager renewed certificates too early; the new ones are not valid yet."""
    monkeypatch.setattr("vastskyd.node.certificate_renewal._CHECK_INTERVAL_S", 0.05)
    monkeypatch.setattr("vastskyd.node.certificate_renewal._RETRY_FIRST_S", 0.05)
    host_clock = MovedClock()
    manager = await hosts.add(M1)
    hosts.clock, ahead = host_clock, hosts.clock
    host = await hosts.add(S1, 4, manager)
    assert isinstance(ahead, MovedClock)
    await until(lambda: host.life.ends_s > NOW_S + 4.9 * YEAR_S)
    ahead.ahead_s = 8 * YEAR_S
    await until(lambda: manager.life.begins_s > NOW_S + 7 * YEAR_S)
    await until(lambda: ca_change(manager).ends_s > NOW_S + 17 * YEAR_S)
    ahead.ahead_s = 0.0
    await until(lambda: manager.life.begins_s < NOW_S)
    back = await hosts.add(S2, 4, manager)
    await until(lambda: back.life.ends_s > NOW_S + 4.9 * YEAR_S)
    assert host.node.changes == back.node.changes == [(M1, True)]


async def test_only_a_leader_with_a_ca_counts_as_its_keeper(hosts: Hosts) -> None:
    host, keepers = await hosts.add(S1), []
    host.certificates._ca_kept_by = keepers.append
    for cas in ((hosts.lab.ca.certificate_pem,), ()):
        await host.certificates.answer(M1, peer_requests.TellTrust(members=(), authorities=cas))
    assert keepers == [M1, None]


@pytest.mark.parametrize("content", [None, b"", b"\xff"], ids=["deleted", "empty", "binary"])
async def test_damaged_ca_files_are_not_shared(hosts: Hosts, content: bytes | None) -> None:
    files = hosts.ca_files()
    intact = await files.texts()
    assert intact
    for name in intact:
        (path := hosts.lab.directory / "ca" / name).unlink()
        if content is not None:
            path.write_bytes(content)
        assert await files.texts() == {}
        await files.adopt(intact)
        assert await files.texts() == intact


async def test_clock_that_was_reset_changes_no_certificate(hosts: Hosts, quickly: None) -> None:
    hosts.clock = MovedClock(-20)
    manager = await hosts.add(M1)
    await until(lambda: manager.certificates._failures and ca_change(manager).ends_s)
    assert "is not valid before" in manager.certificates.expiry_message()
    assert manager.life.includes(NOW_S)
    assert authorities(manager) == [hosts.lab.ca.fingerprint]


async def test_manager_renews_soon_after_its_clock_was_corrected(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("vastskyd.node.certificate_renewal._CLOCK_CHECK_S", 0.05)
    hosts.clock = clock = MovedClock(4)
    manager = await hosts.add(M1)
    await until(lambda: manager.life.begins_s > NOW_S)
    clock.ahead_s = 0.0
    await until(lambda: manager.life.includes(NOW_S))


async def test_expired_renewal_is_refused(lab: Lab) -> None:
    files = CertificateFiles(S1, lab.enrol(S1), "", MovedClock(), lambda: None, lambda *_: None)
    ca = lab.ca.extended(NOW_S)
    issued = ca.issue(await files.csr_pem(), S1, (HOST,), NOW_S - 6 * YEAR_S)
    with pytest.raises(DamagedError, match="expired on"):
        await files.renew(peer_requests.Renewed(certificate_pem=issued, ca_pem=ca.certificate_pem))


@pytest.mark.parametrize("years", [-9.5, 3])
@pytest.mark.parametrize("new_key", [False, True])
def test_next_ca_is_valid_whenever_the_last_one_is(years: float, new_key: bool) -> None:
    ca, then_s = CertificateAuthority.create(CLUSTER, NOW_S), NOW_S + years * YEAR_S
    life = life_of(ca.extended(then_s, new_key=new_key).certificate)
    assert all(map(life.includes, (NOW_S, then_s, NOW_S + 9.9 * YEAR_S)))
