"""Runs the manager or its substitute: recovery mode when the database is missing or damaged, or a
standby while another host's manager is the leader.
"""

import asyncio
import contextlib
import logging
import math

import msgspec

from vastskyd.manager.commands.join import Issuer
from vastskyd.manager.founding import FoundingMode, are_founding_records
from vastskyd.manager.recovery_mode import RecoveryMode
from vastskyd.manager.service import Manager
from vastskyd.manager.standby import Standby
from vastskyd.manager.state.access import access_of, needs_trust
from vastskyd.manager.state.cluster_state import ClusterState, read
from vastskyd.manager.state.context import Policy
from vastskyd.manager.state.first_reports import FIRST_CONTACT_S
from vastskyd.manager.state.node_status import NodeStatus
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import (
    ConflictError,
    DamagedError,
    DeniedError,
    DeviceError,
    NoSpaceError,
    NotFoundError,
    NotLeadingError,
    VastskyError,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.metrics import Steps
from vastskyd.model.protocol import peer_requests
from vastskyd.model.record import Record
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.shared_records import SharedRecords
from vastskyd.ports.store import DatabaseFile, Store
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.watchdog import Watchdog

log = logging.getLogger(__name__)

_REOPEN_INTERVAL_S = 30.0
_CLAIM_INTERVAL_S = 1.0
_RESIGN_TIMEOUT_S = 1.0
_PROBE_TIMEOUT_S = 12.0
_RECOVERY = (requests.ShowRecovery, requests.BeginRecovery, requests.FinishRecovery)


Service = Manager | RecoveryMode | Standby


class ManagerSupervisor:
    """Forwards requests to the active service. `run` starts the next one when it is replaced."""

    def __init__(
        self,
        identity: Identity,
        database: DatabaseFile,
        peers: Peers,
        clock: Clock,
        policy: Policy,
        issuer: Issuer,
        watchdog: Watchdog | None = None,
        shared: SharedRecords | None = None,
    ) -> None:
        """`shared` is the replicated store, which replaces `database` if there are several
        managers. It is None on a host that cannot become one of several managers.
        """
        self._identity = identity
        self._database = database
        self._shared = shared
        self._shares = bool(shared is not None and identity.managers and shared.are_used)
        self._peers = peers
        self._clock = clock
        self._policy = policy
        self._issuer = issuer
        self._watchdog = watchdog or Watchdog(clock)
        self._replaced = asyncio.Event()
        self._ended = asyncio.Event()
        self._switching = asyncio.Lock()
        self._started_s = clock.monotonic_s()
        self._had_session: set[NodeId] = set()
        self._saved = database.access()
        self._current: Service = self._next_service()

    @property
    def records(self) -> ClusterState | None:
        """The manager's committed records; None in recovery mode."""
        return self._current.records if isinstance(self._current, Manager) else None

    def metrics(self) -> Steps | None:
        """Returns a generator of the manager's metrics; None in recovery mode."""
        return self._current.metrics() if isinstance(self._current, Manager) else None

    def _next_service(self) -> Service:
        """Returns the service to run at startup and after an error.

        With several managers that is a standby, which must be elected again.
        """
        if self._shared is not None and self._shares:
            return Standby(self._identity.node, self._shared, self._clock)
        return self._open_service()

    def _open_service(self) -> Manager | RecoveryMode:
        """Returns a manager, or recovery mode if the database cannot be used.

        Another cluster's database is refused, because the hosts would be told to delete their data.
        """
        try:
            store = self._database.open()
            self._check(store)
            return self._make_manager(store)
        except (NotFoundError, DamagedError, DeviceError, NoSpaceError) as error:
            return self._recovery_mode(error, restored=self._restored())

    def _make_manager(self, store: Store) -> Manager:
        return Manager(
            self._identity.node,
            store,
            self._peers,
            self._clock,
            self._policy,
            self._issuer,
            self._watchdog,
            was_tracked=self._was_tracked,
        )

    def _was_tracked(self, node: NodeId) -> bool:
        """Returns whether the node would be connected if it were running. Hosts keep sessions with
        all managers, but this one may have just started, or been cut off itself."""
        managers = {each.node for each in self._identity.managers}
        if not self._shares or 2 * len(managers & self._peers.connected()) <= len(managers):
            return False
        running_s = self._clock.monotonic_s() - self._started_s
        return node in self._had_session or running_s >= FIRST_CONTACT_S

    def _check(self, store: Store) -> None:
        clusters = read(store.rows("cluster")).cluster
        if not clusters:
            raise NotFoundError("its database holds no cluster")
        if self._identity.cluster not in clusters:
            raise DamagedError(f"its database belongs to cluster {', '.join(clusters)}")

    def _restored(self) -> ClusterState | None:
        try:
            found = read(self._database.restored())
        except (DamagedError, DeviceError) as error:
            log.error("the records of the backup cannot be used: %s", error.message)
            return None
        if self._identity.cluster not in found.cluster:
            return None
        if are_founding_records(found):
            return found
        # Hosts remember which certificates were replaced after the backup; do not override that.
        for node in list(found.nodes.values()):
            found.nodes[node.id] = msgspec.structs.replace(node, certified_from_s=0.0)
        return found

    def _recovery_mode(
        self,
        why: VastskyError,
        before: ClusterState | None = None,
        restored: ClusterState | None = None,
    ) -> RecoveryMode:
        if restored is not None and are_founding_records(restored):
            return FoundingMode(
                self._identity, self._database, self._peers, self._clock, self._issuer, restored
            )
        return RecoveryMode(
            self._identity,
            self._database,
            self._peers,
            self._clock,
            why,
            before=before,
            restored=restored,
        )

    @property
    def shares_records(self) -> bool:
        """Whether the records are shared with other managers."""
        return self._shares

    def status_of(self, node: NodeId) -> NodeStatus:
        """Returns what the manager knows of the node: nothing, unless it is the leader."""
        return self._current.status_of(node) if isinstance(self._current, Manager) else NodeStatus()

    def uninformed_nodes(self) -> list[NodeId]:
        """Returns the connected hosts that have not accepted the current list of managers."""
        current = self._current
        return current.uninformed_nodes() if isinstance(current, Manager) else [self._identity.node]

    async def share_records(self) -> None:
        """Moves the records from the local database to the replicated store.

        The database stays authoritative until it is renamed.
        """
        if self._shared is None:
            raise TypeError("this host has no shared records")
        async with self._switching:
            await self._end_manager()
            try:
                await self._shared.fill(self._database.open().rows())
                self._database.archive(self._clock.now_s())
                self._shares = True
            finally:
                self._restart_service()

    async def keep_records(self) -> None:
        """Moves the records from the replicated store back to a local database."""
        if self._shared is None:
            raise TypeError("this host has no shared records")
        async with self._switching:
            await self._end_manager()
            try:
                store = await self._shared.open()
                self._database.replace(tuple(store.rows()), self._clock.now_s())
                self._shares = False
            finally:
                self._restart_service()

    async def hand_over(self) -> None:
        """Gives up the leadership, so that another manager takes it."""
        if self._shared is None:
            raise TypeError("this host has no shared records")
        async with self._switching:
            await self._end_manager()
            self._replace_current(
                Standby(self._identity.node, self._shared, self._clock, resigns=True)
            )

    def _restart_service(self) -> None:
        self._current = self._next_service()
        self._announce_sessions()
        self._replaced.set()

    async def _end_manager(self) -> None:
        if not isinstance(self._current, Manager):
            raise NotLeadingError(f"{self._identity.node} does not lead the cluster")
        await self._current.end_changes()

    async def run(self) -> None:
        """Runs the active service until cancelled. After an error the records are loaded again,
        because those in memory may not have been stored."""
        try:
            await self._run()
        finally:
            if self._shared is not None and self._shares and isinstance(self._current, Manager):
                with contextlib.suppress(VastskyError, TimeoutError):
                    async with asyncio.timeout(_RESIGN_TIMEOUT_S):
                        await self._shared.resign()

    async def _run(self) -> None:
        while True:
            async with self._watchdog.turn("manager"):
                current = self._current
                try:
                    await self._run_current()
                except NotLeadingError as error:
                    log.warning("%s", error.message)
                    self._current = self._next_service()
                except Exception:
                    if self._current is current:
                        self._current = self._next_service()
                        self._announce_sessions()
                    raise

    async def _run_current(self) -> None:
        """Runs the active service until it is replaced."""
        self._replaced.clear()
        self._ended.clear()
        self._save_access()
        running = asyncio.create_task(self._current.run(), name="manager's place")
        others = [
            asyncio.create_task(self._replaced.wait(), name="manager replaced"),
            asyncio.create_task(self._lead(), name="manager's lead"),
        ]
        reopening = asyncio.create_task(self._reopen(), name="open the database again")
        try:
            await asyncio.wait((running, *others), return_when=asyncio.FIRST_COMPLETED)
            if running.done() and (store := running.result()) is not None:
                self._replace_current(self._make_manager(store))
        finally:
            await cancel_all(running, *others, reopening)
            self._ended.set()

    async def _lead(self) -> None:
        """Returns when this manager has lost the leadership, or may lose it soon."""
        shared = self._shared
        if shared is None or not self._shares or not isinstance(self._current, Manager):
            await asyncio.Event().wait()
        elif not await self._claim_on(shared):
            log.warning("this host's manager is no longer the leader")
            self._current = self._next_service()

    async def _claim_on(self, shared: SharedRecords) -> bool:
        """Keeps renewing the leadership.

        Returns False when another manager is the leader, or when renewals have failed for so long
        that the lease may have expired.
        """
        silent_from_s = math.inf
        while (began_s := self._clock.monotonic_s()) < silent_from_s + shared.limits.lease_s:
            try:
                async with asyncio.timeout(shared.limits.lease_s):
                    if await shared.claim() != self._identity.node:
                        return False
                silent_from_s = math.inf
            except (VastskyError, TimeoutError) as error:
                log.debug("renewing the manager's leadership: %s", error)
                silent_from_s = min(silent_from_s, began_s)
            await self._clock.sleep(_CLAIM_INTERVAL_S)
        return False

    async def _reopen(self) -> None:
        """Opens the database again as soon as its file system has space or is readable."""
        while isinstance(self._current, RecoveryMode) and self._current.is_temporary:
            async with self._watchdog.turn("manager's database"):
                await self._clock.sleep(_REOPEN_INTERVAL_S)
                async with self._switching:
                    self._replace_current(self._open_service())

    def _replace_current(self, service: Service) -> None:
        if isinstance(service, RecoveryMode):
            return
        self._current = service
        self._announce_sessions()
        self._replaced.set()

    def _announce_sessions(self) -> None:
        for node in self._peers.connected():
            self._current.session_changed(node, True)

    def set_policy(self, policy: Policy) -> None:
        self._policy = policy
        if isinstance(self._current, Manager):
            self._current.set_policy(policy)

    def session_changed(self, node: NodeId, up: bool) -> None:
        self._had_session.add(node)
        self._current.session_changed(node, up)

    def is_member(self, node: NodeId) -> bool:
        return self._current.is_member(node)

    async def admit(self, request: peer_requests.Join) -> peer_requests.Joined:
        joined = await self._current.admit(request)
        self._save_access()
        return joined

    async def route(self, peer: NodeId, request: Record) -> Record:
        if isinstance(request, requests.ShowJob):  # a host may wait for the job that removes it
            return await self._current.execute(request)
        is_privileged = needs_trust(peer, request)
        if not (is_privileged or isinstance(request, _RECOVERY)):
            return await self._current.route(peer, request)
        if not self.is_member(peer):
            raise DeniedError(f"{peer} is not a node of this cluster", hint="use another host")
        if is_privileged and peer != self._identity.node and not await self._trusts(peer, request):
            raise DeniedError(
                f"{peer} may not do this, because it is neither a head nor a manager",
                hint=f"run the command on {self._identity.node}; to allow it on all hosts, run"
                " `vastskyctl cluster set --trust-storage-hosts` there",
            )
        return await self.execute(request)

    async def _trusts(self, peer: NodeId, request: Record) -> bool:
        """Returns whether the peer is trusted, or the active service refuses the request anyway."""
        match self._current:
            case Manager(records=records):
                return access_of(records).trusts(peer)
            case FoundingMode():
                return self._current.trusts(peer)
            case RecoveryMode() if isinstance(request, _RECOVERY):
                return self._current.trusts(peer)
            case Standby() if self._shared and isinstance(request, _RECOVERY):
                return access_of(read(await self._shared.last_known())).trusts(peer)
        return True

    def _save_access(self) -> None:
        """Saves changed access settings. After an error, the next request or start tries again."""
        records = self.records
        if records and records.cluster and (access := access_of(records)) != self._saved:
            try:
                self._database.save_access(access)
                self._saved, problem = access, ""
            except DeviceError as error:
                problem = error.message
            self._watchdog.tell("saving the access settings", problem)

    async def execute(self, request: Record) -> Record:
        """Answers any request of ADMIN_REQUESTS."""
        match request:
            case requests.ShowRecovery():
                if isinstance(self._current, RecoveryMode):
                    return await self._current.show()
                return views.RecoveryView(recovering=False, why="")
            case requests.BeginRecovery() if self._shares and self._shared is not None:
                async with self._switching:
                    return await self._continue_alone(self._shared)
            case requests.BeginRecovery():
                async with self._switching:
                    return await self._begin()
            case requests.FinishRecovery():
                async with self._switching:
                    return await self._finish(request)
        answer = await self._current.execute(request)
        self._save_access()
        return answer

    async def _continue_alone(self, shared: SharedRecords) -> views.RecoveryView:
        """Starts recovery mode on the last remaining manager, if the others are lost."""
        if not isinstance(self._current, Standby) or not self._current.lacks_majority:
            raise ConflictError(
                "the managers' records need no recovery",
                hint="replace a lost manager, or keep one: `vastskyctl cluster set --manager NODE`",
            )
        await self._check_others()
        before = read(await shared.last_known())
        why = ConflictError("too few managers are left", hint="start them if they are not lost")
        self._shares = False
        self._current = self._recovery_mode(why, before)
        self._replaced.set()
        await self._ended.wait()
        log.warning("this host's manager continues alone; the records are being rebuilt")
        return await self._current.show()

    async def _check_others(self) -> None:
        """Raises ConflictError if any host reaches another manager: the cluster would have two."""
        others = [each for each in self._identity.managers if each.node != self._identity.node]
        for other in others:
            request = peer_requests.Probe(
                node=other.node, addresses=other.addresses, port=other.port
            )
            calls = (
                self._peers.call(node, request, _PROBE_TIMEOUT_S)
                for node in self._peers.connected()
            )
            answers = await asyncio.gather(*calls, return_exceptions=True)
            if any(isinstance(a, peer_requests.ProbeResult) and a.reached for a in answers):
                raise ConflictError(
                    f"{other.node} is reachable, and its manager may still be running",
                    hint=(
                        f"on {other.node}: `systemctl status vastskyd vastsky-etcd`; or shut it "
                        "down to abandon it"
                    ),
                )

    async def _begin(self) -> views.RecoveryView:
        """Starts recovery mode. Until new records are stored, a restart returns to the old ones."""
        if isinstance(self._current, Manager):
            why = ConflictError(
                "they are being rebuilt",
                hint="`systemctl restart vastskyd` returns to the old ones",
            )
            self._current = self._recovery_mode(why, await self._current.end_changes())
            self._replaced.set()
            await self._ended.wait()
            log.warning("the manager's records are being rebuilt")
        if not isinstance(self._current, RecoveryMode):
            raise TypeError(f"{type(self._current).__name__} has no records to rebuild")
        return await self._current.show()

    async def _finish(self, request: requests.FinishRecovery) -> views.RecoveryView:
        if not isinstance(self._current, RecoveryMode):
            raise ConflictError(
                "the manager's records need no recovery",
                hint=(
                    "to add hosts that were unreachable during an earlier recovery: `vastskyctl "
                    "cluster recover --again`"
                ),
            )
        view = await self._current.finish(request)
        service = self._open_service()
        if isinstance(service, RecoveryMode):
            raise ConflictError(f"the new records cannot be used either: {service.why}")
        self._replace_current(service)
        return view
