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
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

QUERY_INTERVAL_S = 60.0
# Below the time for which a host waits for the manager's answer.
QUERY_S = 30.0
# A management controller drops a request now and then, so only a second failure is reported.
_QUERY_AGAIN_S = 5.0
_ATTEMPT_MIN_S = 1.0
# A running vastskyd has answered by then, which spares the export server a connection.
_SECOND_PORT_S = 1.0


class Fencer:
    """`linked_networks` returns this host's networks with a carrier, or None if that is unknown.
    `export_port` returns the port on which other hosts serve this head, or 0."""

    def __init__(
        self,
        agents: FenceAgents,
        peers: Peers,
        clock: Clock,
        linked_networks: Callable[[], Awaitable[tuple[str, ...] | None]],
        export_port: Callable[[], int],
    ) -> None:
        self._export_port = export_port
        self._agents = agents
        self._peers = peers
        self._clock = clock
        self._linked_networks = linked_networks
        # Some agents take an answer that they do not understand for "off", and then confirm a
        # power-off without switching. These devices have last reported a running host as off.
        self._untruthful: list[FenceDevice] = []

    async def is_silent(self, node: Node) -> bool:
        """The kernel also ignores connections to a hung vastskyd once its backlog is full. It still
        accepts or refuses those to this host's export port, which firewalls allow too."""

        async def is_export_port_silent() -> bool:
            await self._clock.sleep(_SECOND_PORT_S)
            port = self._export_port()
            return not port or await self._peers.is_silent(
                node.addresses, port, SILENT_S - _SECOND_PORT_S
            )

        second = asyncio.create_task(is_export_port_silent(), name=f"export port of {node.id}")
        try:
            return await self._peers.is_silent(node.addresses, node.port, SILENT_S) and await second
        finally:
            await cancel_all(second)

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
        devices = [each for each in devices if each not in self._untruthful]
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
        for device, answer in zip(devices, await self._query_all(devices), strict=True):
            if answer is not True:
                hint = "check its options, and the network to the device"
                raise ConflictError(answer or _shows_off(device), hint=hint)

    async def faults(self, node: Node, devices: Sequence[FenceDevice]) -> tuple[str, ...]:
        """Queries the host's devices, and returns what is wrong with them."""
        answers, is_running = await self._query_all(devices), False
        if not all(each is True for each in answers):
            await self._clock.sleep(_QUERY_AGAIN_S)
            was_running = node.id in self._peers.connected()
            answers = await self._query_all(devices)
            is_running = was_running and False in answers and not await self.is_silent(node)
        self._untruthful = [
            device
            for device, answer in zip(devices, answers, strict=True)
            if (answer is False and is_running)
            or (answer is not True and device in self._untruthful)
        ]
        errors = (each for each in answers if isinstance(each, str))
        return (*errors, *map(_shows_off, self._untruthful))

    async def _query_all(self, devices: Sequence[FenceDevice]) -> list[bool | str]:
        """Returns for each device whether its host is on, or the error."""

        async def query(device: FenceDevice) -> bool | str:
            try:
                return await self._agents.is_on(device, QUERY_S)
            except VastskyError as error:
                return error.message

        return await asyncio.gather(*map(query, devices))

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


def _shows_off(device: FenceDevice) -> str:
    return f"{device.agent} reports the running host as off"
