"""Switches the other host of a pair off, and checks its fence devices beforehand."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api import requests
from vastskyd.model.cluster.pairs import FenceDevice, Pair
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import ConflictError, InvalidError, VastskyError
from vastskyd.model.protocol.pair_requests import SILENT_S
from vastskyd.ports.host import Clock
from vastskyd.ports.pair import FenceAgents
from vastskyd.ports.peers import Peers

log = logging.getLogger(__name__)

QUERY_INTERVAL_S = 60.0
# Below the time for which a host waits for the manager's answer.
QUERY_S = 30.0
# A management controller drops a request now and then, so only a second failure is reported.
_QUERY_AGAIN_S = 5.0
_ATTEMPT_MIN_S = 1.0


class Fencer:
    """`linked_networks` returns this host's networks with a carrier, or None if that is unknown."""

    def __init__(
        self,
        agents: FenceAgents,
        peers: Peers,
        clock: Clock,
        linked_networks: Callable[[], Awaitable[tuple[str, ...] | None]],
    ) -> None:
        self._agents = agents
        self._peers = peers
        self._clock = clock
        self._linked_networks = linked_networks

    async def is_silent(self, node: Node) -> bool:
        return await self._peers.is_silent(node.addresses, node.port, SILENT_S)

    async def is_cut_off(self, records: ClusterState) -> bool:
        """Returns whether this host could serve no floating address. The other one may."""
        served = (records.volumes[each].serving for each in records.indexes.served)
        networks = {each.network for each in served if each and each.address}
        linked = await self._linked_networks() if networks else None
        return linked is not None and networks.isdisjoint(linked)

    async def power_cycle(
        self, node: Node, devices: Sequence[FenceDevice], within_s: float
    ) -> FenceDevice | None:
        """Returns the first device that confirms a power-off in time. A device that hangs leaves
        the later ones their share of the time."""
        end_s = self._clock.monotonic_s() + within_s
        for index, device in enumerate(devices):
            share_s = (end_s - self._clock.monotonic_s()) / (len(devices) - index)
            if share_s < _ATTEMPT_MIN_S:
                continue
            log.warning("%s has stopped answering; switching it off with %s", node.id, device.agent)
            try:
                await self._agents.power_off(device, share_s)
            except VastskyError as error:
                log.error("the power-off of %s is not confirmed: %s", node.id, error.message)
            else:
                await self._power_on(node, device)
                return device
        return None

    async def _power_on(self, node: Node, device: FenceDevice) -> None:
        try:
            await self._agents.begin_power_on(device)
        except VastskyError as error:
            log.error("%s must be switched on by hand: %s", node.id, error.message)

    # --- checks -----------------------------------------------------------------------------

    async def check(self, devices: Sequence[FenceDevice]) -> None:
        """Raises an error unless this host can query each device, and it shows a running host."""
        for device in devices:
            await self._agents.check(device)
        for fault in filter(None, await asyncio.gather(*map(self._fault_of, devices))):
            raise ConflictError(fault, hint="check its options, and the network to the device")

    async def faults(
        self, devices: Sequence[FenceDevice], is_running: Callable[[], bool]
    ) -> tuple[str, ...]:
        """Queries the devices. `is_running` says whether their host is known to be on."""

        async def query(device: FenceDevice) -> str:
            if not await self._fault_of(device, is_running):
                return ""
            await self._clock.sleep(_QUERY_AGAIN_S)
            return await self._fault_of(device, is_running)

        return tuple(filter(None, await asyncio.gather(*map(query, devices))))

    async def _fault_of(
        self, device: FenceDevice, is_running: Callable[[], bool] = lambda: True
    ) -> str:
        was_running = is_running()
        try:
            is_on = await self._agents.is_on(device, QUERY_S)
        except VastskyError as error:
            return error.message
        is_wrong = not is_on and was_running and is_running()
        return f"{device.agent} reports the running host as off" if is_wrong else ""

    async def prepare_test(
        self, pair: Pair, node: Node, request: requests.FenceNode
    ) -> tuple[int, FenceDevice]:
        """Returns the device that the request selects, and its position."""
        fences = pair.fences_of(node.id)
        if not fences:
            raise ConflictError(
                f"{node.id} has no fence device",
                hint=f"`vastskyctl node set {node.id} --fence AGENT --fence-options-file FILE`",
            )
        untested = (number for number, each in enumerate(fences, 1) if not each.tested)
        number = request.device or next(untested, 1)
        if not 1 <= number <= len(fences):
            raise InvalidError(
                f"{node.id} has no fence device {number}",
                hint=f"`vastskyctl node show {node.id}` lists its devices",
            )
        if node.id not in self._peers.connected():
            raise ConflictError(
                f"{node.id} is not connected",
                hint="only a running host shows that its device works",
            )
        await self.check([fences[number - 1].device])
        return number, fences[number - 1].device

    async def test(self, node: Node, device: FenceDevice, within_s: float) -> None:
        """Switches the host off and on. Raises an error unless it has stopped answering."""
        log.warning("switching %s off with %s, as a test", node.id, device.agent)
        await self._agents.power_off(device, within_s - SILENT_S)
        try:
            is_silent = await self.is_silent(node)
        finally:
            await self._power_on(node, device)
        if not is_silent:
            raise ConflictError(
                f"{device.agent} has confirmed a power-off, but {node.id} still answers",
                hint="the device may switch another machine, which was switched on again, or only"
                " one of two power supplies; correct its options",
            )
