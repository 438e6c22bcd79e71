"""Issues host certificates, distributes the trust settings, and rotates the cluster's CA.

The CA is rotated online in three steps. First, all hosts trust the next CA. Then it starts to sign,
and hosts renew their certificates. Finally, the old CA is removed from the trusted CAs.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Protocol

import msgspec

from vastskyd.manager.change_queue import EndedError
from vastskyd.manager.issuer import Issuer
from vastskyd.manager.rules.hosts.revocation import membership
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api import requests, views
from vastskyd.model.ca_change import CaChange, CaStep
from vastskyd.model.errors import (
    ConflictError,
    DamagedError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.manager_role import shares_ca
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.certificates import (
    CA_LIFE_S,
    DAY_S,
    ClusterCas,
    IssueCertificate,
    NoteCertificates,
    ShownCertificate,
    Validity,
    day,
)
from vastskyd.model.protocol.manager_requests import KeepCa
from vastskyd.model.record import Record
from vastskyd.peers.ca import parse_certificate, shown_by
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# Other hosts may still accept a removed host for this long.
_INTERVAL_S = 2.0
_SEND_TIMEOUT_S = 10.0
_SENT_AT_ONCE = 16
# How often hosts are asked for their certificates again, and expiring ones are reported.
_REPORT_S = 3600.0
# The polling interval for hosts that a CA rotation waits for, or that have a new certificate.
_STEP_S = 10.0
_NEW_CERTIFICATE_S = 60.0
# The time for heads to reconnect to one host's exports before the next host restarts its servers.
_RESTART_INTERVAL_S = 60.0
# A restart waits at most this long for volumes that are not redundant.
_REDUNDANT_WAIT_MAX_S = DAY_S
# With less lifetime left, the CA is rotated even if unexpired join tokens refer to it.
_CA_LIFE_MIN_S = 2 * 365 * DAY_S

ApplyTrust = Callable[[peer_requests.TellTrust], Awaitable[peer_requests.Trusting]]


class Records(Protocol):
    """The manager, as `ManagerSupervisor` provides it. `records` is None in recovery mode."""

    @property
    def records(self) -> ClusterState | None: ...

    @property
    def shares_records(self) -> bool: ...

    async def last_known(self) -> ClusterState:
        """Returns this host's copy of the shared records."""

    async def execute(self, request: Record) -> Record: ...

    async def admit(self, request: peer_requests.Join) -> peer_requests.Joined: ...


class ClusterCa(Protocol):
    """The CA's files. Each change is durable when the method returns."""

    async def read(self) -> ClusterCas:
        """Returns the CA certificates, or raises NotFoundError or DamagedError."""

    async def begin(self, *, new_key: bool) -> None:
        """Creates the next CA."""

    async def promote(self) -> None:
        """Makes the next CA the signing CA."""

    async def forget(self) -> None:
        """Removes the old CA."""

    async def texts(self) -> Mapping[str, str]:
        """Returns the content of all files, by name; nothing if the CA cannot be loaded."""

    async def adopt(self, texts: Mapping[str, str]) -> None:
        """Replaces all files with another manager's."""


class Certifier:
    """Issues certificates and keeps all hosts' trust settings up to date.

    `addresses` are the manager's own, so that it can renew its certificate without records.
    """

    def __init__(
        self,
        node: NodeId,
        addresses: tuple[str, ...],
        issuer: Issuer,
        ca: ClusterCa,
        manager: Records,
        peers: Peers,
        clock: Clock,
    ) -> None:
        self._node = node
        self._addresses = addresses
        self._issuer = issuer
        self._ca = ca
        self._manager = manager
        self._peers = peers
        self._clock = clock
        # The message that each node was sent last (None if that failed), and when.
        self._sent: dict[NodeId, tuple[peer_requests.TellTrust | None, float]] = {}
        self._answers: dict[NodeId, peer_requests.Trusting] = {}
        self._shown: dict[NodeId, ShownCertificate] = {}
        self._issued_s: dict[NodeId, float] = {}
        self._reported_s = float("-inf")
        self._restarted_s = float("-inf")
        self._due = asyncio.Event()
        self._generation: int | None = None
        self._changing_ca = asyncio.Lock()

    @property
    def leads(self) -> bool:
        return self._manager.records is not None

    @property
    def follows(self) -> bool:
        """Whether this manager is a standby: it neither leads nor rebuilds the records."""
        return not self.leads and self._manager.shares_records

    async def issue(
        self, node: NodeId, request: peer_requests.RenewCertificate
    ) -> peer_requests.Renewed:
        """Issues a new certificate for a node, which its session has authenticated."""
        records = self._manager.records
        if records is not None and self._unloaded_ca(records) is not None:
            raise ConflictError("the new leader has not loaded the CA yet")
        self._issued_s[node] = self._clock.monotonic_s()
        if node == self._node:
            return await self._issue_own(request)
        answer = await self._manager.execute(IssueCertificate(node=node, csr_pem=request.csr_pem))
        if not isinstance(answer, peer_requests.Renewed):
            raise TypeError(f"issue_certificate is answered by {type(answer).__name__}")
        log.info("node %s gets a new certificate", node)
        return answer

    async def issue_without_leader(
        self, request: peer_requests.RenewCertificate
    ) -> peer_requests.Renewed:
        """Issues a standby's own certificate, without which it cannot take part in an election.
        Its CA files are missing or outdated, unlike its copy of the records."""
        async with self._changing_ca:
            kept = (await self._manager.last_known()).authority.get("ca")
            if not self.follows:
                raise ConflictError("this manager has become the leader")
            if kept is not None:
                await self._ca.adopt(kept.texts)
            if (await self._ca.read()).signing.life.is_over(self._clock.now_s()):
                # With the same key, so the managers trust each other without having to agree.
                await self._ca.begin(new_key=False)
                await self._ca.promote()
            return await self._issue_own(request)

    async def _issue_own(self, request: peer_requests.RenewCertificate) -> peer_requests.Renewed:
        begins_s = (await self._ca.read()).signing.life.begins_s
        if self._clock.now_s() < begins_s:  # a clock that was reset must not cost a certificate
            raise ConflictError(
                f"the cluster's CA is not valid before {day(begins_s)}",
                hint="check the clock with `timedatectl`; if it is right, run `vastskyctl cluster"
                " renew-ca`",
            )
        issued = self._issuer.issue(request.csr_pem, self._node, self._addresses, is_manager=True)
        return peer_requests.Renewed(certificate_pem=issued, ca_pem=self._issuer.ca_pem())

    def met(self, shown: ShownCertificate) -> None:
        """Records the certificate of a host that connected, and updates the host's trust."""
        self._sent.pop(shown.node, None)
        self._shown[shown.node] = shown

    async def admit(self, request: peer_requests.Join) -> peer_requests.Joined:
        joined = await self._manager.admit(request)
        self._answers.pop(joined.node, None)
        self._shown[joined.node] = shown_by(parse_certificate(joined.certificate_pem), joined.node)
        self._due.set()
        return joined

    def member(self, node: NodeId) -> peer_requests.Belonging | None:
        """Returns the node's entry in the next list of members, if this manager leads."""
        records = self._manager.records
        if records is None or node not in records.nodes:
            return None
        return membership(records, records.nodes[node])

    async def run(self, apply: ApplyTrust) -> None:
        """Runs until cancelled. `apply` applies the trust settings on this host."""
        while True:
            try:
                await self._update(apply)
            except (ConflictError, EndedError) as error:  # no records, a new term, or no lead
                log.debug("certificates: %s", error.message)
            except Exception as raised:  # noqa: BLE001 - as_vastsky_error logs it
                log.warning("certificates: %s", as_vastsky_error("certificates", raised))
            try:
                async with asyncio.timeout(_INTERVAL_S):
                    await self._due.wait()
            except TimeoutError:
                pass
            self._due.clear()

    async def _update(self, apply: ApplyTrust) -> None:
        records = self._manager.records
        if records is None:
            return
        async with self._changing_ca:
            await self._load_shared_ca(records)
        cas = await self._replace_ca(records)
        # Before any host learns of a step: new certificates restart etcd, which may end this term.
        if shares_ca(records.the_cluster()):
            await self._share_ca()
        trust = _current_trust(records, cas)
        limit = asyncio.Semaphore(_SENT_AT_ONCE)
        due = self._nodes_to_update(records, cas, trust)
        await asyncio.gather(*(self._send_trust(node, trust, apply, limit) for node in due))
        await self._renew_servers(trust, apply)
        await self._report(records, cas)

    async def _load_shared_ca(self, records: ClusterState) -> None:
        """Loads the CA from the records, because a new leader's own files may be outdated."""
        generation = records.term
        if (texts := self._unloaded_ca(records)) is not None:
            await self._ca.adopt(texts)
        if generation != self._generation:
            self._sent.clear()  # another leader may have sent other settings since
        self._generation = generation

    def _unloaded_ca(self, records: ClusterState) -> Mapping[str, str] | None:
        """Returns the shared CA if this term has not loaded it yet."""
        generation, kept = records.term, records.authority.get("ca")
        if generation != self._generation and kept is not None and shares_ca(records.the_cluster()):
            return kept.texts
        return None

    async def _share_ca(self) -> None:
        """Stores the CA in the records, for the other managers. Raises ConflictError if the term
        has ended, because another leader may have changed the CA since it was loaded."""
        texts = await self._ca.texts()
        records = self._manager.records
        if records is None or records.term != self._generation:
            raise ConflictError("the leader's term has ended")
        cluster, kept = records.the_cluster(), records.authority.get("ca")
        is_stored = kept is not None and (kept.texts, kept.holder) == (texts, cluster.manager)
        if texts and shares_ca(cluster) and not is_stored:
            await self._manager.execute(KeepCa(texts=texts))
        elif not texts and kept is not None:
            log.warning("the CA's files are missing or damaged; restoring them from the records")
            await self._ca.adopt(kept.texts)

    # --- distributing trust -------------------------------------------------------------------

    def _nodes_to_update(
        self, records: ClusterState, cas: ClusterCas | None, trust: peer_requests.TellTrust
    ) -> list[NodeId]:
        late = () if cas is None or cas.step is CaStep.NONE else self._waits_for(records, cas)
        now_s = self._clock.monotonic_s()
        due = []
        for node in records.nodes.keys() & (self._peers.connected() | {self._node}):
            sent, at_s = self._sent.get(node, (None, float("-inf")))
            is_new = now_s - self._issued_s.get(node, float("-inf")) < _NEW_CERTIFICATE_S
            again_s = _STEP_S if node in late or is_new or sent is None else _REPORT_S
            if sent not in (trust, None) or now_s - at_s >= again_s:
                due.append(node)
        return sorted(due)

    async def _send_trust(
        self,
        node: NodeId,
        trust: peer_requests.TellTrust,
        apply: ApplyTrust,
        limit: asyncio.Semaphore,
    ) -> None:
        self._sent[node] = (trust, self._clock.monotonic_s())
        try:
            async with limit:
                if node == self._node:
                    answer: Record = await apply(trust)
                else:
                    answer = await self._peers.call(node, trust, _SEND_TIMEOUT_S)
        except VastskyError as error:
            log.info("cannot send the trusted certificates to node %s: %s", node, error.message)
            self._sent[node] = (None, self._clock.monotonic_s())
        else:
            if isinstance(answer, peer_requests.Trusting):
                self._answers[node] = answer
                life = Validity(begins_s=answer.begins_s, ends_s=answer.ends_s)
                key = self._shown[node].key if node in self._shown else ""
                self._shown[node] = ShownCertificate(node=node, life=life, key=key)

    async def _renew_servers(self, trust: peer_requests.TellTrust, apply: ApplyTrust) -> None:
        """Restarts outdated export servers, one host at a time, so that copies stay available."""
        now_s = self._clock.monotonic_s()
        old = [
            node
            for node, answer in sorted(self._answers.items())
            if answer.old_servers and node in self._peers.connected() | {self._node}
        ]
        if not old:
            self._restarted_s = now_s
            return
        if now_s - self._restarted_s < _RESTART_INTERVAL_S:
            return
        status = await self._manager.execute(requests.ShowStatus())
        if (
            isinstance(status, views.ClusterStatus)
            and status.volumes_redundant < status.volumes
            and now_s - self._restarted_s < _REDUNDANT_WAIT_MAX_S
        ):
            return
        self._restarted_s = now_s
        log.info("restarting the export servers on %s with its new certificate", old[0])
        sent = msgspec.structs.replace(trust, renew_servers=True)
        await self._send_trust(old[0], sent, apply, asyncio.Semaphore())
        self._sent.pop(old[0], None)

    async def _report(self, records: ClusterState, cas: ClusterCas | None) -> None:
        before = records.the_cluster().ca
        now, has_new_key = before, False
        if cas is not None:
            has_new_key = cas.next is not None and cas.next.key != cas.signing.key
            now = CaChange(
                wanted=before.wanted and not has_new_key,
                ends_s=cas.signing.life.ends_s,
                step=cas.step,
                since_s=before.since_s,
                waits_for=() if cas.step is CaStep.NONE else self._waits_for(records, cas),
            )
        now_s = self._clock.monotonic_s()
        if self._shown or now != before or now_s - self._reported_s >= _REPORT_S:
            shown, self._shown = self._shown, {}
            sent = tuple(shown.values())
            try:
                await self._manager.execute(
                    NoteCertificates(shown=sent, ca=now, has_new_key=has_new_key)
                )
            except VastskyError:
                self._shown = shown | self._shown
                raise
            self._reported_s = now_s

    # --- the CA -------------------------------------------------------------------------------

    async def _replace_ca(self, records: ClusterState) -> ClusterCas | None:
        """Performs the next step of the CA rotation if it is due.

        Returns the CAs, or None if there is no usable CA.
        """
        try:
            cas = await self._ca.read()
        except (NotFoundError, DamagedError) as error:
            log.debug("no CA: %s", error.message)
            return None
        trust = records.the_cluster().ca.wanted
        now_s = self._clock.now_s()
        if cas.before is not None:
            if cas.before.life.is_over(now_s) or not self._waits_for(records, cas):
                await self._ca.forget()
        elif trust and (cas.next is None or cas.next.key == cas.signing.key):
            await self._ca.begin(new_key=True)
        elif cas.next is None and cas.signing.life.ends_soon(CA_LIFE_S, now_s):
            await self._ca.begin(new_key=False)
        elif cas.next is not None and not trust and self._may_sign(records, cas, now_s):
            await self._ca.promote()
        else:
            return cas
        return await self._ca.read()

    def _may_sign(self, records: ClusterState, cas: ClusterCas, now_s: float) -> bool:
        """Returns whether the next CA can start to sign.

        If it has the same key, every host already trusts it, but unexpired join tokens still refer
        to the old CA.
        """
        if cas.next is None or cas.next.key != cas.signing.key:
            return not self._waits_for(records, cas)
        is_open = any(secret.expires_s > now_s for secret in records.secrets.values())
        return not is_open or cas.signing.life.ends_s - now_s < _CA_LIFE_MIN_S

    def _waits_for(self, records: ClusterState, cas: ClusterCas) -> tuple[NodeId, ...]:
        return tuple(
            node
            for node in sorted(records.nodes)
            if not _has_completed_step(self._answers.get(node), cas)
        )


def _has_completed_step(answer: peer_requests.Trusting | None, cas: ClusterCas) -> bool:
    if answer is None or answer.old_servers:
        return False
    if cas.next is not None:
        return cas.next.fingerprint in answer.authorities
    return answer.issuer == cas.signing.fingerprint


def _current_trust(records: ClusterState, cas: ClusterCas | None) -> peer_requests.TellTrust:
    members = tuple(membership(records, node) for _, node in sorted(records.nodes.items()))
    return peer_requests.TellTrust(members=members, authorities=() if cas is None else cas.trusted)
