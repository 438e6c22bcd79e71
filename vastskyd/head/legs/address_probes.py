"""Finds the iSCSI and NVMe connections whose address has fallen silent.

If TCP has acknowledged all requests before a host dies, no packet is outstanding that could show
it. The sockets of NBD send keepalives instead.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable

from vastskyd.head.planning.backlogs import Backlog, Backlogs
from vastskyd.model.cluster.records import Transport
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# vastskyd's port comes first, because a target logs each probe as a failed login. The target's port
# decides, because a firewall may block only the other. TCP repeats its request after a second.
_DAEMON_S, _TARGET_S = 0.3, 1.2


class AddressProbes:
    """`port` is this host's vastskyd's. `changed` is called with each extent that is affected."""

    def __init__(
        self, backlogs: Backlogs, port: int, peers: Peers, changed: Callable[[str], None]
    ) -> None:
        self._backlogs = backlogs
        self._port = port
        self._peers = peers
        self._changed = changed
        self._probes: dict[str, asyncio.Task[None]] = {}
        self._silent: list[Backlog] = []

    async def stop(self) -> None:
        await cancel_all(*self._probes.values())

    def unreachable(self) -> set[ExtentId]:
        """Returns the legs that still have a connection whose address was silent."""
        paths = self._backlogs.paths
        self._silent = [each for each in self._silent if paths.get(each.path.name.extent) is each]
        return {each.path.name.extent for each in self._silent}

    def check(self, waiting: Iterable[ExtentId], since_s: float) -> None:
        """Probes the addresses of these legs, unless they have answered a request since then."""
        for each in (self._backlogs.paths[extent] for extent in waiting):
            endpoint = None if each.path.transport is Transport.NBD else _endpoint(each)
            if each.leg and endpoint and endpoint.address not in self._probes:
                probe = self._probe(endpoint, each.leg.port or self._port, since_s)
                self._probes[endpoint.address] = asyncio.create_task(probe)

    def _quiet(self, address: str, since_s: float) -> list[Backlog]:
        """Returns all connections to the address, or none if any has completed a request."""
        paths = self._backlogs.paths.values()
        found = [each for each in paths if (to := _endpoint(each)) and to.address == address]
        return [] if any(each.completed_s > since_s for each in found) else found

    async def _probe(self, endpoint: Endpoint, port: int, since_s: float) -> None:
        address = endpoint.address
        try:
            if (
                self._quiet(address, since_s)
                and await self._peers.is_silent((address,), port, _DAEMON_S)
                and await self._peers.is_silent((address,), endpoint.port, _TARGET_S)
                and (found := self._quiet(address, since_s))
            ):
                log.warning("%s does not answer: closing all connections to it", address)
                self._silent = list(dict.fromkeys((*self._silent, *found)))
                for each in found:
                    self._changed(each.path.name.extent)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.warning("%s", as_vastsky_error(f"probe {address}", raised).message)
        del self._probes[address]


def _endpoint(each: Backlog) -> Endpoint | None:
    endpoints = each.leg.endpoints if each.leg else ()
    return next((to for to in endpoints if to.network == each.path.name.network), None)
