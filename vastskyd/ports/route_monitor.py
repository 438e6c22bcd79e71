"""Finds out why this host's connections fail. No finding prevents an attempt to connect."""

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import NamedTuple

from vastskyd.model.errors import DeviceError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.route_faults import Finding, RouteFault, Symptom
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# Tests stay in the backlog of a hung daemon, and a full backlog makes its host seem dead.
_PAUSE_FIRST_S, _PAUSE_S = 1.0, 5.0
# A server that restarts refuses connections for a while, and so does one that is no longer needed.
_REFUSAL_S = 15.0
# A fault stays visible after the cluster has worked around it, as by replacing a leg.
_UNUSED_S = 3600.0
_WATCHED_MAX, _REPORTED_MAX = 1024, 32


class Route(NamedTuple):
    """The way to a host's vastskyd at `port`, or to its `data_port` if that is set.
    `addresses` are in the order of the data networks."""

    node: NodeId
    addresses: tuple[str, ...]
    port: int
    data_port: int = 0


@dataclass
class _Watch:
    task: asyncio.Task[None]
    needed_s: float
    fault: RouteFault | None = None


class RouteMonitor:
    """`addresses` are those of this host, `node`. `changed` is called when `faults` has changed."""

    def __init__(
        self, node: NodeId, addresses: tuple[str, ...], peers: Peers, clock: Clock
    ) -> None:
        self.changed: Callable[[], None] = lambda: None
        self._node = node
        self._sources = dict(enumerate(addresses))
        self._peers = peers
        self._clock = clock
        self._watches: dict[Route, _Watch] = {}
        self._is_stopped = False

    def faults(self) -> tuple[RouteFault, ...]:
        found = (each.fault for each in self._watches.values() if each.fault)
        return tuple(sorted(found, key=lambda each: not each.is_conclusive)[:_REPORTED_MAX])

    async def stop(self) -> None:
        self._is_stopped = True
        await cancel_all(*(each.task for each in self._watches.values()))

    def suspect(self, route: Route) -> None:
        """Tests the route in the background, until it works."""
        now_s = self._clock.monotonic_s()
        if route in self._watches:
            self._watches[route].needed_s = now_s
        elif (
            route.node != self._node and len(self._watches) < _WATCHED_MAX and not self._is_stopped
        ):
            task = asyncio.create_task(self._watch(route), name=f"route to {route.node}")
            self._watches[route] = _Watch(task, now_s)

    @contextmanager
    def connecting(self, route: Route) -> Iterator[None]:
        """Wraps a connection to a data port. A failure starts its tests."""
        try:
            yield
        except (UnreachableError, DeviceError):
            self.suspect(route)
            raise
        for watch in map(self._watches.get, (route, route._replace(data_port=0))):
            if watch and watch.fault and watch.fault.symptom is not Symptom.LOSES_LARGE:
                self._publish(watch, None)

    async def _watch(self, route: Route) -> None:
        watch, now_s = self._watches[route], self._clock.monotonic_s
        worked_s, pause_s = now_s(), _PAUSE_FIRST_S
        try:
            while True:
                began_s, fault = now_s(), await self._check(route)
                if fault and fault != watch.fault and fault != await self._check(route):
                    fault = None
                worked_s = worked_s if fault else began_s
                is_refused = fault is not None and fault.symptom is Symptom.REFUSED
                # A routine test can notice a host's failure before the manager does.
                is_doubtful = fault and not fault.is_conclusive and watch.needed_s <= worked_s
                is_early = (is_refused or is_doubtful) and began_s - worked_s < _REFUSAL_S
                self._publish(watch, None if is_early else fault)
                await self._clock.sleep(_PAUSE_S if fault else pause_s)
                pause_s = min(2 * pause_s, _PAUSE_S)
                keep_s = _REFUSAL_S if is_refused else _UNUSED_S if fault else 0
                if watch.needed_s + keep_s <= began_s:
                    break
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            as_vastsky_error(f"check the route to {route.node}", raised)
        self._publish(self._watches.pop(route), None)

    def _publish(self, watch: _Watch, fault: RouteFault | None) -> None:
        if fault != watch.fault:
            if fault and fault.is_conclusive:
                log.warning("%s", fault)
            watch.fault = fault
            self.changed()

    async def test_unused(self, route: Route) -> RouteFault | None:
        """Tests a data port once. A refusal is no fault, since a server starts only on demand."""
        route = route._replace(addresses=route.addresses[: len(self._sources)])
        faults = await self._faults(route, is_unused=True)
        if len(faults) < len(route.addresses):
            return None
        return max(faults, key=lambda each: each.is_conclusive, default=None)

    async def _faults(self, route: Route, *, is_unused: bool = False) -> list[RouteFault]:
        checks = (
            self._check_network(route, *each, is_unused) for each in enumerate(route.addresses)
        )
        port = route.data_port or route.port
        return [
            RouteFault(
                source=self._node, target=route.node, address=address, port=port,
                symptom=found[0], packet_bytes=found[1],
            )
            for address, found in zip(route.addresses, await asyncio.gather(*checks), strict=True)
            if found
        ]  # fmt: skip

    async def _check(self, route: Route) -> RouteFault | None:
        """Connections avoid a network that is down, but not one that loses only large packets."""
        faults = await self._faults(route)
        if lossy := [each for each in faults if each.symptom is Symptom.LOSES_LARGE]:
            return lossy[0]
        if len(faults) < len(route.addresses):
            return None
        closed = [each for each in faults if each.symptom in (Symptom.BLOCKED, Symptom.REFUSED)]
        return next(iter(closed if route.data_port else closed or faults), None)

    async def _check_network(
        self, route: Route, network: int, address: str, is_unused: bool
    ) -> Finding | None:
        check = self._peers.check_route
        if not route.data_port:
            return await check("", address, route.port, large=True)
        source = self._sources.get(network, "")  # export servers admit no other
        found = await check(source, address, route.data_port, large=False)
        if found is None or (is_unused and found[0] is Symptom.REFUSED):
            return None
        if await check("", address, route.port, large=False):
            return Symptom.SILENT, 0  # it is not this port's fault
        return found if found[0] is Symptom.REFUSED else (Symptom.BLOCKED, 0)
