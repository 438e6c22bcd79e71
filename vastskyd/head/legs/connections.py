"""Connects a head to its legs in the background, and retries failed connections.

Before each new connection, the storage host closes the earlier ones and drains their writes, so
none can overtake a write on the new connection. This needs no manager. After a write-back
connection, it also flushes them, and proves that the disk's cache has survived.
"""

import asyncio
import logging
import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from dataclasses import dataclass

from vastskyd.head.legs.restarts import Restarts
from vastskyd.head.planning.actions import Action, Connect
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.changes import without
from vastskyd.model.cluster.records import Transport
from vastskyd.model.device_names import NO_CACHE, PathName
from vastskyd.model.errors import LateError, UnreachableError
from vastskyd.model.export_names import write_back_name
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.protocol.peer_requests import Drained, EndPaths, Flushed, FlushPaths
from vastskyd.model.state.desired_state import Endpoint, LegSpec
from vastskyd.ports.host import ALL_DEVICES, Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.route_monitor import Route, RouteMonitor
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.transport import Initiator, LegPath
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

_BACKOFF_FIRST_S = 0.2
_BACKOFF_MAX_S = 3.0
_DOUBLINGS_MAX = 8
_ROUND_S = 0.5
# Longer than a storage host waits for its disk before it answers that it is busy.
_END_PATHS_TIMEOUT_S = 8.0
_BUSY_S = 3 * _END_PATHS_TIMEOUT_S
# The limit of concurrent requests per storage host, so that a slow host does not delay others.
_ASKED_AT_ONCE = 4
# Likewise for iSCSI and NVMe logins, which would otherwise time out while waiting for each other.
_LOGINS_AT_ONCE = 4
# A host is probed when a connection has taken this long. TCP repeats its request after a second.
_PROBE_AFTER_S, _PROBE_S = 0.4, 1.4
# A host without a new connection for this long may have left the cluster.
_FORGET_S = 3600.0
_CACHE_ID = re.compile(r"[0-9a-f]{16}")


def _valid(digest: str) -> str:
    return digest if _CACHE_ID.fullmatch(digest) else ""


def retry_pause_s(failures: int) -> float:
    """Returns the exponential backoff after this many consecutive failures."""
    return min(_BACKOFF_MAX_S, _BACKOFF_FIRST_S * 2.0 ** min(failures - 1, _DOUBLINGS_MAX))


@dataclass
class _Attempt:
    """A connection attempt. After a failure, the task ends when the next attempt is due.

    `is_busy`: the last failure was a timeout at a host that answers for other legs. `is_patient`:
    the request has the longer timeout for such hosts. `asked_s` is set while the host works on it.
    `replaces`: the live connections that its drain will close; None until they are listed.
    `is_overtaken`: the leg has got another connection meanwhile.
    """

    task: asyncio.Task[None]
    server: NodeId
    turn: int
    replaces: frozenset[PathName] | None = None
    is_overtaken: bool = False
    failures: int = 0
    message: str = ""
    is_busy: bool = False
    is_patient: bool = False
    asked_s: float = math.inf

    def is_promising(self, is_host_silent: bool) -> bool:
        if self.is_busy or (self.is_patient and not self.failures):
            return not is_host_silent
        return not self.failures

    def is_overtaken_by(self, path: LegPath) -> bool:
        if self.replaces is None:
            return path.alive and path.name.turn >= self.turn
        return path.alive and path.name not in self.replaces


# An extent and its epoch.
_LegKey = tuple[ExtentId, int]


class Connections:
    """Tracks each leg's connection.

    `addresses` are this host's, by network, and `port` is its vastskyd's. `changed` is called with
    an extent when its attempt ends or its host becomes `silent`, and with ALL_DEVICES when a host
    no longer is. Those hosts have answered on no network since the given time, and are probed
    instead of being asked for each leg.
    """

    def __init__(
        self,
        addresses: tuple[str, ...],
        port: int,
        initiator: Initiator,
        peers: Peers,
        clock: Clock,
        changed: Callable[[str], None],
        routes: RouteMonitor,
        slowdown: Callable[[], float],
        restarts: Restarts,
    ) -> None:
        self._restarts = restarts
        self._slowdown = slowdown
        self._routes = routes
        self._addresses = addresses
        self._port = port
        self._initiator = initiator
        self._peers = peers
        self._clock = clock
        self._changed = changed
        self._attempts: dict[_LegKey, _Attempt] = {}
        self.silent: dict[NodeId, float] = {}
        self._probes: dict[NodeId, asyncio.Task[None]] = {}
        self.probed_s: dict[NodeId, float] = {}
        """Since when the hosts that may turn out to be silent have been probed."""
        self._latest: dict[NodeId, Route] = {}
        self._suspects: dict[NodeId, LegSpec] = {}
        self._connected_s: dict[NodeId, float] = {}
        self._lost: set[PathName] = set()
        self._asking: defaultdict[NodeId, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(_ASKED_AT_ONCE)
        )
        self._logins: defaultdict[NodeId, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(_LOGINS_AT_ONCE)
        )

    def first_attempts(self) -> set[_LegKey]:
        """Returns the legs that are being connected, and have had no failure so far, except a
        timeout at a host that answers for other legs."""
        attempts, silent = self._attempts.items(), self.silent
        return {key for key, each in attempts if each.is_promising(each.server in silent)}

    def served_s(self) -> dict[ExtentId, float]:
        """Returns when the host of each queueing leg last completed another connection. The wait
        for a leg's own disk, or after a failure, is not queueing."""
        return {
            extent: min(each.asked_s, self._connected_s[each.server])
            for (extent, _), each in self._attempts.items()
            if not each.failures and each.server in self._connected_s
        }

    def is_running(self, action: Action) -> bool:
        """Returns whether the action is an attempt whose end will be signalled."""
        if not isinstance(action, Connect):
            return False
        attempt = self._attempts.get((action.extent, action.epoch))
        return attempt is not None and not attempt.task.done()

    def running(self, actions: Iterable[Action]) -> dict[ExtentId, asyncio.Task[None]]:
        """Returns the tasks of the running attempts among these actions."""
        connects = (each for each in actions if isinstance(each, Connect) and self.is_running(each))
        return {each.extent: self._attempts[each.extent, each.epoch].task for each in connects}

    def lost_caches(self, observed: ObservedDevices) -> frozenset[PathName]:
        """Returns those of the host's connections whose unflushed writes may be lost. After a
        restart, the next attempt to connect finds them again."""
        if self._lost:
            names = {path.name for path in observed.paths}
            self._lost = {n for n in self._lost if n in names or not observed.covers(n.extent)}
        return frozenset(self._lost)

    def note_paths(self, paths: Iterable[LegPath]) -> None:
        """Must see each connection before a leg uses it. An abandoned login can complete after the
        next attempt's drain, which then no longer covers all earlier writes."""
        for path in paths if self._attempts else ():
            attempt = self._attempts.get((path.name.extent, path.name.epoch))
            if attempt and attempt.is_overtaken_by(path):
                attempt.is_overtaken = True

    async def stop(self) -> None:
        await cancel_all(*(each.task for each in self._attempts.values()), *self._probes.values())

    def forget(self, keys: Iterable[_LegKey]) -> None:
        for key in keys:
            if key in self._attempts:
                self._attempts.pop(key).task.cancel()

    def begin(self, action: Connect) -> None:
        """Starts an attempt, unless one is running, or the leg must be dropped first."""
        if action.extent in self._restarts.outdated:
            return
        key, server = (action.extent, action.epoch), action.server
        before, self._latest[server] = self._attempts.get(key), self._route(server, action)
        self._routes.suspect(self._latest[server])
        is_known = server in self.silent and server not in self._suspects  # attempts keep it probed
        if is_known or (before is not None and not before.task.done()):
            return
        connect = self._connect(key, action)
        task = asyncio.create_task(connect, name=f"connect {action.extent}")
        attempt = self._attempts[key] = _Attempt(task, server, action.turn)
        if before is not None:
            attempt.failures, attempt.message = before.failures, before.message
            attempt.is_busy = before.is_busy
        self._begin_probe(server)

    def suspect(self, legs: Iterable[LegSpec]) -> None:
        """Probes the hosts of these legs, whose attempts may begin before the next call."""
        self._suspects = {leg.node: leg for leg in legs}
        for server, leg in self._suspects.items():
            self._latest[server] = self._route(server, leg)
            self._begin_probe(server)

    def _forget_idle_hosts(self) -> None:
        before_s = self._clock.monotonic_s() - _FORGET_S
        idle = {
            server
            for server, probe in self._probes.items()
            if probe.done() and self._connected_s.get(server, -math.inf) < before_s
        }
        if idle:
            idle -= {*self._suspects, *(each.server for each in self._attempts.values())}
        for table in (self._probes, self._latest, self._connected_s, self._asking, self._logins):
            for server in idle:
                table.pop(server, None)

    def _begin_probe(self, server: NodeId) -> None:
        if server not in self._probes:
            self._forget_idle_hosts()
        if server not in self._probes or self._probes[server].done():
            self._probes[server] = asyncio.create_task(self._probe(server))

    def _route(self, server: NodeId, to: Connect | LegSpec, data_port: int = 0) -> Route:
        by_network = sorted(to.endpoints, key=lambda endpoint: endpoint.network)
        addresses = tuple(endpoint.address for endpoint in by_network)
        return Route(server, addresses, to.port or self._port, data_port)

    async def _probe(self, server: NodeId) -> None:
        """Probes the host until it answers, or none of its legs needs a connection."""
        since_s = self.probed_s[server] = self._clock.monotonic_s()
        await self._clock.sleep(_PROBE_AFTER_S)
        try:
            while server in {*self._suspects, *(each.server for each in self._attempts.values())}:
                route = self._latest[server]
                self._routes.suspect(route)
                if not await self._peers.is_silent(route.addresses, route.port, _PROBE_S):
                    break
                self._set_silent(self.silent | {server: since_s})
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.warning("%s", as_vastsky_error(f"probe {server}", raised).message)
        del self.probed_s[server]
        self._set_silent(without(self.silent, [server]))

    def _set_silent(self, hosts: dict[NodeId, float]) -> None:
        before, self.silent = self.silent, hosts
        if before.keys() - hosts.keys():
            self._changed(ALL_DEVICES)
        elif hosts != before:
            for (extent, _), attempt in self._attempts.items():
                if attempt.server in hosts:
                    self._changed(extent)

    def _until_retry_s(self, failures: int) -> float:
        """Returns the time until the next attempt.

        Retries are aligned, so that one pass serves all legs of an unreachable host.
        """
        now_s, pause_s = self._clock.monotonic_s(), retry_pause_s(failures)
        if pause_s < _ROUND_S:
            return pause_s
        return math.ceil((now_s + pause_s) / _ROUND_S) * _ROUND_S - now_s

    async def _connect(self, key: _LegKey, action: Connect) -> None:
        try:
            # The leg may have been connected since the action was planned.
            earlier = await self._paths(action)
            live = frozenset(path.name for path in earlier if path.alive)
            if attempt := self._attempts.get(key):
                attempt.replaces = live
            if not any(path.turn >= action.turn for path in live):
                await self._connect_once(action, has_earlier=bool(earlier))
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"leg {action.extent}", raised)
            attempt = self._attempts.get(key)
            if attempt is not None:
                attempt.failures += 1
                attempt.is_busy = self._is_busy(action.server, error)
                if attempt.message != error.message:
                    log.warning("leg %s: %s", action.extent, error.message)
                attempt.message = error.message
                await self._clock.sleep(self._until_retry_s(attempt.failures))
        else:
            self._connected_s[action.server] = self._clock.monotonic_s()
            attempt = self._attempts.pop(key, None)
            if attempt is not None and attempt.failures:
                log.info("leg %s: connected after %d tries", action.extent, attempt.failures + 1)
        finally:
            self._changed(action.extent)

    def _is_busy(self, server: NodeId, error: Exception) -> bool:
        timed_out = isinstance(error.__cause__ or error.__context__, TimeoutError)
        return (timed_out or isinstance(error, LateError)) and self._makes_progress(server)

    def _makes_progress(self, server: NodeId) -> bool:
        return self._clock.monotonic_s() - self._connected_s.get(server, -math.inf) < _BUSY_S

    async def _paths(self, action: Connect) -> list[LegPath]:
        paths, key = await self._initiator.paths({action.extent}), (action.extent, action.epoch)
        return [path for path in paths if (path.name.extent, path.name.epoch) == key]

    def _is_overtaken(self, action: Connect) -> bool:
        attempt = self._attempts.get((action.extent, action.epoch))
        return attempt is not None and attempt.is_overtaken

    async def _connect_once(self, action: Connect, *, has_earlier: bool) -> None:
        async with self._asking[action.server]:
            address, cache, start_id = await self._end_paths(action)
        self._set_silent(without(self.silent, [action.server]))
        if lost := {path for path in action.cached if path.cache != cache}:
            log.warning("leg %s: its disk may have lost unflushed writes", action.extent)
            self._lost |= lost
            return
        if self._restarts.note(action, start_id):
            return
        cache = (cache or NO_CACHE) if action.write_back else ""
        transport = action.endpoints[0].transport
        async with nullcontext() if transport is Transport.NBD else self._logins[action.server]:
            self._check_answers(action.server)
            if has_earlier and transport is Transport.ISCSI and not self._is_overtaken(action):
                await self._remove_sessions(action)
            await self._connect_by_any(address, action, cache)

    async def _remove_sessions(self, action: Connect) -> None:
        """iscsid can revive a session until it is removed, so only a drain after that is final.
        Removing it before the host has answered would delay the release of a dead host's legs."""
        for path in await self._paths(action):
            await self._initiator.disconnect(path.device, at_once=True)
        await self._end_paths(action)

    def _check_answers(self, server: NodeId) -> None:
        if server in self.silent:
            raise UnreachableError(f"{server} answers on no network")

    async def _connect_by_any(self, address: str, action: Connect, cache: str) -> None:
        by_answer = sorted(action.endpoints, key=lambda endpoint: endpoint.address != address)
        for endpoint in by_answer:
            if self._is_overtaken(action):
                return
            try:
                with self._routes.connecting(self._route(action.server, action, endpoint.port)):
                    await self._connect_by(endpoint, action, cache)
            except UnreachableError:
                if endpoint is by_answer[-1]:
                    raise
            else:
                return

    async def _end_paths(self, action: Connect) -> tuple[str, str, str]:
        """Asks the storage host to close earlier connections. Returns the address at which it
        answered, the id of the disk's cache if that is needed and known, and its start id."""
        extent, epoch = action.extent, action.epoch
        request: FlushPaths | EndPaths = EndPaths(extent=extent, epoch=epoch)
        if action.write_back or action.cached:
            request = FlushPaths(extent=extent, epoch=epoch, write_back=action.write_back)
        addresses = tuple(endpoint.address for endpoint in action.endpoints)
        port = action.port or self._port
        self._check_answers(action.server)
        # A repeated request would only add to the load. A new leg has no queued I/O.
        is_patient = action.turn == 1 and self._makes_progress(action.server)
        if attempt := self._attempts.get((extent, epoch)):
            attempt.is_patient, attempt.asked_s = is_patient, self._clock.monotonic_s()
        timeout_s = (_BUSY_S if is_patient else _END_PATHS_TIMEOUT_S) * self._slowdown()
        answer, address = await self._peers.reach(
            action.server, addresses, port, request, timeout_s
        )
        if attempt:
            attempt.asked_s = math.inf
        cache = answer.cache if isinstance(answer, Flushed) else ""
        start_id = answer.start_id if isinstance(answer, Drained) else ""
        return address, _valid(cache), _valid(start_id)

    async def _connect_by(self, endpoint: Endpoint, action: Connect, cache: str) -> None:
        network = endpoint.network
        source = self._addresses[network] if network < len(self._addresses) else ""
        path = PathName(action.extent, action.epoch, network, action.turn, cache)
        await self._initiator.connect(
            path,
            endpoint,
            write_back_name(action.export_name) if path.is_cached else action.export_name,
            action.encryption,
            action.server,
            source,
        )
