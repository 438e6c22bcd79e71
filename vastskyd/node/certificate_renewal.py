"""Renews a host's certificate before it expires, and rejects peers with revoked certificates.

A renewal is repeated until it succeeds, even if the manager is unreachable or the disk is full.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Protocol

import msgspec

from vastskyd.manager.certificates import Certifier
from vastskyd.manager.rules.hosts.revocation import is_replaced
from vastskyd.model.errors import (
    DeniedError,
    InvalidError,
    NotLeadingError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.certificates import (
    DAY_S,
    NODE_LIFE_S,
    HostCertificates,
    ShownCertificate,
    Validity,
    day,
    rejoin_hint,
)
from vastskyd.model.record import Record
from vastskyd.node.managers import Managers
from vastskyd.peers.hello import removal_message
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Handler, Peers
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# Checked often, because clocks jump and hosts may be suspended.
_CHECK_INTERVAL_S = 3600.0
# A manager needs a valid certificate soon after its clock was corrected.
_CLOCK_CHECK_S = 10.0
_RETRY_FIRST_S = 60.0
_RETRY_MAX_S = 6 * 3600.0
# A change of managers waits for the certificates of the new ones.
_RETRY_NEW_MANAGER_S = 5.0
_ASK_TIMEOUT_S = 20.0
_RELAY_TIMEOUT_S = 8.0  # a joining host waits for 10 s
_LOG_INTERVAL_S = DAY_S
_SERVERS_TIMEOUT_S = 5.0
# Gives the head time to reconnect before the next export server is restarted.
_SERVER_S = 5.0

# After startup, connecting to the manager takes a moment.
_FAILURES_SILENT = 3
_FAILURES_SILENT_NEW_MANAGER = 12  # the leader restarts too, and then loads the CA

Changed = Callable[[NodeId, bool], None]
_REQUESTS = (peer_requests.RenewCertificate, peer_requests.TellTrust)


class OwnCertificate(Protocol):
    """Stores a host's certificate and the CAs that it trusts."""

    async def read(self) -> HostCertificates: ...

    async def csr_pem(self) -> str:
        """Returns a certificate request for the host's current key."""

    async def renew(self, renewed: peer_requests.Renewed) -> None:
        """Replaces the certificate durably. New connections use it, existing ones are kept. On an
        error nothing changes. Raises DamagedError if it is for another host."""

    async def trust(self, authorities: tuple[str, ...]) -> None:
        """Replaces the trusted CAs, given as PEM, in the same way."""

    def members(self) -> tuple[peer_requests.Belonging, ...]:
        """Returns the stored member list; empty if there is none."""

    async def keep_members(self, members: tuple[peer_requests.Belonging, ...]) -> None: ...

    async def old_servers(self) -> tuple[NodeId, ...]:
        """Returns the heads whose export servers still use old certificates, and so would soon
        refuse connections or be refused."""

    async def renew_server(self, head: NodeId) -> None:
        """Stops the head's export server. The storage role restarts it with all its exports."""

    def cut(self, node: NodeId, why: str) -> None:
        """Ends the session with the node, if there is one."""


class Certificates:
    """Renews this host's certificate and checks those of peers. Only the manager has a
    `certifier`. `ca_kept_by` is told of a leader that has a usable CA, or None if it has none."""

    def __init__(
        self,
        node: NodeId,
        managers: Managers,
        own: OwnCertificate,
        peers: Peers,
        clock: Clock,
        certifier: Certifier | None = None,
        ca_kept_by: Callable[[NodeId | None], None] = lambda _: None,
    ) -> None:
        self._node = node
        self._managers = managers
        self._own = own
        self._peers = peers
        self._clock = clock
        self._certifier = certifier
        self._ca_kept_by = ca_kept_by
        self._members = {each.node: each for each in own.members()}
        # The latest certificate of each machine, to end its session if it is replaced.
        self._accepted: dict[NodeId, dict[str, ShownCertificate]] = {}
        self._life: Validity | None = None
        self._due = asyncio.Event()
        self._servers_due = asyncio.Event()
        self._old_servers: tuple[NodeId, ...] = ()
        self._failures = 0
        self._is_awaited = False
        self._logged = ("", 0.0)

    def around(self, handler: Handler, changed: Changed) -> tuple[Handler, Changed]:
        """Wraps the arguments of ports.Peers.listen. Requests about certificates are answered here,
        and only the others reach `handler`."""

        async def answer(peer: NodeId, request: Record) -> Record:
            if self._cut_if_replaced(peer):  # it may have connected before this manager led
                raise UnreachableError(f"the session with {peer} has ended")
            if isinstance(request, _REQUESTS):
                return await self.answer(peer, request)
            if isinstance(request, peer_requests.RelayJoin) and peer in self._managers.hosts:
                return await self._admit(request.join)
            return await handler(peer, request)

        def tell(node: NodeId, up: bool) -> None:
            if up and node in self._managers.hosts and self._failures:
                self._due.set()
            changed(node, up)

        return answer, tell

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._renewal_loop(), name="renewal")
            group.create_task(self._renew_servers(), name="certificates of export servers")
            if self._certifier is not None:
                group.create_task(self._certifier.run(self._apply_trust), name="certifier")
                group.create_task(self._follow_clock(), name="validity of the certificate")

    # --- renewal ----------------------------------------------------------------------------

    async def _renewal_loop(self) -> None:
        while True:
            try:
                await self._renew_if_due()
                self._failures = 0
            except Exception as raised:  # noqa: BLE001 - logged by as_vastsky_error
                self._failures += 1
                self._log_failure(as_vastsky_error("renewal of the certificate", raised))
            try:
                async with asyncio.timeout(self._rest_s()):
                    await self._due.wait()
            except TimeoutError:
                pass
            self._due.clear()

    async def _follow_clock(self) -> None:
        while True:
            await self._clock.sleep(_CLOCK_CHECK_S)
            if self.expiry_message():
                self._due.set()

    def _rest_s(self) -> float:
        if not self._failures:
            return _CHECK_INTERVAL_S
        if self._is_awaited:
            return _RETRY_NEW_MANAGER_S
        doublings = min(self._failures - 1, 16)
        return min(_RETRY_MAX_S, _RETRY_FIRST_S * 2.0**doublings)

    async def _renew_if_due(self) -> None:
        own = await self._own.read()
        self._life = own.life
        is_due = own.life.is_due(NODE_LIFE_S, self._clock.now_s())
        self._is_awaited = self._is_new_manager(own)
        # etcd accepts every certificate with the manager name.
        was_manager = own.is_manager and self._node not in self._managers.hosts
        if not (is_due or _has_old_issuer(own) or self._is_awaited or was_manager):
            return
        request = peer_requests.RenewCertificate(csr_pem=await self._own.csr_pem())
        try:
            renewed = await self._ask_leader(request)
        except (UnreachableError, NotLeadingError):
            if not (self._certifier and self._certifier.follows and self.expiry_message()):
                raise
            renewed = await self._certifier.issue_without_leader(request)
        await self._own.renew(renewed)
        self._life = (await self._own.read()).life
        log.info(
            "this host's certificate was renewed and now expires on %s", day(self._life.ends_s)
        )

    async def _ask_leader(self, request: peer_requests.RenewCertificate) -> peer_requests.Renewed:
        if self._certifier is not None and self._managers.leader == self._node:
            if self._certifier.follows:  # its CA may have been replaced
                raise UnreachableError("no manager leads the cluster yet")
            return await self._certifier.issue(self._node, request)
        answer = await self._peers.call(self._managers.leader, request, _ASK_TIMEOUT_S)
        if not isinstance(answer, peer_requests.Renewed):
            raise TypeError(f"renew_certificate is answered by {type(answer).__name__}")
        return answer

    def _is_new_manager(self, own: HostCertificates) -> bool:
        """Returns whether this host is a manager whose certificate lacks the manager name, which
        the other managers require."""
        several = self._managers.are_several and self._node in self._managers.hosts
        return several and not own.is_manager

    def _log_failure(self, error: VastskyError) -> None:
        """Logs an error once a day, and whenever it changes."""
        now_s = self._clock.now_s()
        silent = isinstance(error, UnreachableError) and self._failures < _FAILURES_SILENT
        silent |= self._is_awaited and self._failures < _FAILURES_SILENT_NEW_MANAGER
        if silent and not self.expiry_message():
            return
        if self._logged[0] == error.message and abs(now_s - self._logged[1]) < _LOG_INTERVAL_S:
            return
        self._logged = (error.message, now_s)
        if self._life is None:
            log.error("this host's certificate cannot be used: %s", error)
        elif expired := self.expiry_message():
            log.error("%s (%s): %s", expired, error, self.expiry_hint())
        else:
            log.warning(
                "this host's certificate expires on %s and could not be renewed; will retry: %s",
                day(self._life.ends_s),
                error,
            )

    def expiry_message(self) -> str:
        """Returns a message if the certificate has expired or is not valid yet, otherwise an empty
        string. Without a valid certificate the host cannot connect to others."""
        now_s = self._clock.now_s()
        if self._life is None or self._life.includes(now_s):
            return ""
        if self._life.is_over(now_s):
            return f"this host's certificate expired on {day(self._life.ends_s)}"
        return f"this host's certificate is not valid before {day(self._life.begins_s)}"

    def expiry_hint(self) -> str:
        remedy = rejoin_hint("this host")
        if self._certifier is not None:
            remedy = "`journalctl -u vastskyd` says why this manager has not renewed it"
        return f"its clock shows {day(self._clock.now_s())}; if that is right, {remedy}"

    def renewed(self) -> None:
        """Rereads the certificate and the members, after something else has replaced them."""
        self._members = {each.node: each for each in self._own.members()} or self._members
        self._due.set()

    # --- which certificates are accepted ----------------------------------------------------

    def met(self, shown: ShownCertificate) -> None:
        """Raises DeniedError if the certificate of a connecting host is no longer accepted."""
        self._check_member(shown.node)
        self.check_current(shown)
        if self._certifier is not None:
            self._certifier.met(shown)

    async def join(self, request: peer_requests.Join) -> peer_requests.Joined:
        """Admits a host that has a token. That names one manager, which may no longer lead."""
        try:
            return await self._admit(request)
        except NotLeadingError:
            if (leader := self._managers.leader) == self._node:
                raise  # the host tries again
        relayed = peer_requests.RelayJoin(join=request)
        answer = await self._peers.call(leader, relayed, _RELAY_TIMEOUT_S)
        return msgspec.convert(answer, peer_requests.Joined)

    async def _admit(self, request: peer_requests.Join) -> peer_requests.Joined:
        if self._certifier is None:
            raise DeniedError(f"{self._node} is not a manager")
        return await self._certifier.admit(request)

    def _check_member(self, node: NodeId) -> None:
        # The list of managers and a leader's records may be newer than the list of members.
        decides = self._certifier is not None and not self._certifier.follows
        is_known = node in self._members or node in self._managers.hosts
        if self._members and not (is_known or decides):
            raise DeniedError(removal_message(node))

    def _is_replaced(self, shown: ShownCertificate) -> bool:
        recorded = None if self._certifier is None else self._certifier.member(shown.node)
        member = self._members.get(shown.node) if recorded is None else self._latest(recorded)
        return member is not None and is_replaced(member, shown)

    def _latest(self, told: peer_requests.Belonging) -> peer_requests.Belonging:
        """After a database rebuild the manager does not know when the node has joined."""
        return told if told.from_s else self._members.get(told.node, told)

    def _cut_if_replaced(self, node: NodeId) -> bool:
        machines = self._accepted.get(node, {})
        replaced = [key for key, shown in machines.items() if self._is_replaced(shown)]
        for key in replaced:
            del machines[key]
            self._own.cut(node, "its certificate is revoked")
        return bool(replaced)

    def check_current(self, shown: ShownCertificate) -> None:
        """Raises DeniedError if another host has joined under the peer's name. That suffices for a
        peer that this host dials: a manager has named it, perhaps before it sent the members."""
        if self._is_replaced(shown):
            raise DeniedError(
                f"the certificate of node {shown.node} was replaced by a newer one",
                hint="another host has joined under that name; join this one under a new name:"
                " `vastskyctl join TOKEN --node NAME`",
            )
        self._accepted.setdefault(shown.node, {})[shown.key] = shown

    async def answer(self, peer: NodeId, request: Record) -> Record:
        """Answers a request of _REQUESTS from an authenticated peer."""
        match request:
            case peer_requests.RenewCertificate() if self._certifier is not None:
                return await self._certifier.issue(peer, request)
            case peer_requests.TellTrust() if peer in self._managers.hosts:
                trusting = await self._apply_trust(request)
                self._ca_kept_by(peer if request.authorities else None)
                return trusting
        raise InvalidError(
            f"{self._node} does not accept {peer_requests.method_of(type(request))} from {peer}"
        )

    async def _apply_members(self, told: tuple[peer_requests.Belonging, ...]) -> None:
        members = {each.node: self._latest(each) for each in told}
        if members == self._members:
            return
        await self._own.keep_members(tuple(members.values()))
        self._members = members
        known = members.keys() | self._managers.hosts.keys() | {self._node}
        for node in self._peers.connected() - known:
            self._own.cut(node, "it is no longer in the cluster")
        self._accepted = {node: each for node, each in self._accepted.items() if node in known}
        for node in list(self._accepted):
            self._cut_if_replaced(node)

    async def _apply_trust(self, wanted: peer_requests.TellTrust) -> peer_requests.Trusting:
        await self._apply_members(wanted.members)
        if wanted.authorities:
            await self._own.trust(wanted.authorities)
        own = await self._own.read()
        if _has_old_issuer(own):
            self._due.set()
        old = await self._find_old_servers()
        if wanted.renew_servers and old:
            self._servers_due.set()
        return peer_requests.Trusting(
            begins_s=own.life.begins_s,
            ends_s=own.life.ends_s,
            issuer=own.issuer,
            authorities=own.authorities,
            old_servers=old,
        )

    async def _find_old_servers(self) -> tuple[NodeId, ...]:
        """Returns the export servers with outdated certificates. If the search is slow, returns the
        previous result, because the manager is waiting."""
        try:
            async with asyncio.timeout(_SERVERS_TIMEOUT_S):
                self._old_servers = await self._own.old_servers()
        except (TimeoutError, VastskyError) as error:
            log.debug("export servers: %s", error)
        return self._old_servers

    async def _renew_servers(self) -> None:
        """Restarts export servers with old certificates one by one, when the manager allows it."""
        while True:
            await self._servers_due.wait()
            self._servers_due.clear()
            try:
                for head in await self._own.old_servers():
                    log.info("restarting the export server for %s with new certificates", head)
                    await self._own.renew_server(head)
                    await self._clock.sleep(_SERVER_S)
            except Exception as raised:  # noqa: BLE001 - logged by as_vastsky_error
                error = as_vastsky_error("certificates of export servers", raised)
                log.warning("export servers keep their certificates for now: %s", error)


def _has_old_issuer(own: HostCertificates) -> bool:
    """Returns whether the certificate was issued by a CA older than the signing one."""
    return own.issuer != own.authorities[0]
