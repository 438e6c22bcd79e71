"""Gathers the evidence for fence_decision.py, and switches the other host of a pair off and on."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from vastskyd.manager.leadership.pair.fence_decision import (
    DEVICE_AGE_MAX_S,
    HUNG_S,
    PROBE_AGE_MAX_S,
    Evidence,
    Standing,
    StepAnswer,
    step_to_use,
)
from vastskyd.manager.leadership.pair.fence_devices import (
    CHECK_S,
    QUERY_AGAIN_S,
    FenceDevices,
    speed_hint,
)
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.managers.pair import stakes_of_fence
from vastskyd.model.api import requests
from vastskyd.model.cluster.pairs import Pair, Step
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import ConflictError, DeviceError, InvalidError, VastskyError
from vastskyd.model.protocol.pair_requests import CONFIRM_S, POWER_OFF_S, SILENT_S
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

# A running vastskyd has answered by then, which spares the export server a connection.
_SECOND_PORT_S = 1.0
# A probe that only renews a silence. A turn must have room for several.
_SHORT_PROBE_S = 0.3
# The pause after a probe that the host has answered.
_PAUSE_S = 0.5
# A running host has answered by then, which spares its devices a query.
_PROMPT_S = 0.1
_REFRESH_S = 2.0


@dataclass
class _StepWatch:
    """The queries of one step. Its devices have answered from `first_s` to `last_s`."""

    step: Step
    query: asyncio.Task[None] | None = None
    first_s: float = math.inf
    last_s: float = -math.inf
    shows_off: bool = False
    due_s: float = -math.inf
    error: str = ""

    def answer(self, now_s: float) -> StepAnswer | None:
        if self.last_s < self.first_s:
            return None
        age_s, reachable_s = now_s - self.last_s, now_s - self.first_s
        return StepAnswer(shows_off=self.shows_off, age_s=age_s, reachable_s=reachable_s)


@dataclass
class _Suspicion:
    """What has been observed since the poll at `polled_s`."""

    polled_s: float
    probed_s: float
    steps: list[_StepWatch] = field(default_factory=list)
    is_silent: bool = False
    hung_s: float = 0.0


class Fencer:
    """Switches the other host of a pair off, so that this one can continue alone.

    `linked_networks` returns this host's networks with a carrier, or None if that is unknown.
    `export_port` returns the port on which other hosts serve this head, or 0.
    """

    def __init__(
        self,
        devices: FenceDevices,
        peers: Peers,
        clock: Clock,
        linked_networks: Callable[[], Awaitable[tuple[str, ...] | None]],
        export_port: Callable[[], int],
    ) -> None:
        self._export_port = export_port
        self._devices = devices
        self._peers = peers
        self._clock = clock
        self._linked_networks = linked_networks
        self._suspicion: _Suspicion | None = None

    def failures(self) -> list[str]:
        """Returns the last error of each step, since the other host has stopped answering."""
        steps = self._suspicion.steps if self._suspicion else ()
        return [each.error for each in steps if each.error]

    @property
    def was_silent(self) -> bool:
        """Whether the last probe of the present suspicion has had no answer."""
        return self._suspicion is not None and self._suspicion.is_silent

    async def is_silent(self, node: Node, for_s: float = SILENT_S) -> bool:
        """The kernel also ignores connections to a hung vastskyd once its backlog is full. It still
        accepts or refuses those to this host's export port, which firewalls allow too."""

        async def is_export_port_silent() -> bool:
            delay_s = _SECOND_PORT_S if for_s > _SECOND_PORT_S else 0.0
            await self._clock.sleep(delay_s)
            port = self._export_port()
            return not port or await self._peers.is_silent(node.addresses, port, for_s - delay_s)

        second = asyncio.create_task(is_export_port_silent(), name=f"export port of {node.id}")
        try:
            return await self._peers.is_silent(node.addresses, node.port, for_s) and await second
        finally:
            await cancel_all(second)

    # --- the decision -----------------------------------------------------------------------

    async def forget(self) -> None:
        """Ends the queries of a suspicion, and discards its evidence."""
        suspicion, self._suspicion = self._suspicion, None
        if suspicion is not None:
            await cancel_all(*(each.query for each in suspicion.steps))

    async def examine(
        self,
        node: Node,
        records: ClusterState,
        polled_s: float,
        standing: Callable[[], Standing],
    ) -> Step | None:
        """Probes the host once, which always takes some time, and returns the step with which to
        switch it off at once, if any. The evidence accumulates while `polled_s` stays the same."""
        if self._suspicion is None or self._suspicion.polled_s != polled_s:
            await self.forget()
        steps = records.the_pair().tested_steps(node.id)
        suspicion = self._suspicion = self._suspicion or _Suspicion(
            polled_s, self._clock.monotonic_s(), [_StepWatch(each) for each in steps]
        )
        await self._probe(node, suspicion)
        linked = await self._linked_networks() if records.indexes.served else None
        stakes = stakes_of_fence(records, node.id, linked)
        if self._clock.monotonic_s() - suspicion.probed_s > PROBE_AGE_MAX_S:
            await self._probe(node, suspicion)
        now_s = self._clock.monotonic_s()
        usable = [
            e for e in suspicion.steps if e.step in steps and self._devices.is_truthful(e.step)
        ]
        index = step_to_use(
            Evidence(
                standing=standing(),
                stakes=stakes,
                is_silent=suspicion.is_silent,
                probe_age_s=now_s - suspicion.probed_s,
                hung_s=suspicion.hung_s,
                steps=tuple(each.answer(now_s) for each in usable),
            )
        )
        return None if index is None else usable[index].step

    async def _probe(self, node: Node, suspicion: _Suspicion) -> None:
        for_s = _SHORT_PROBE_S if suspicion.is_silent else SILENT_S
        probe = asyncio.create_task(self.is_silent(node, for_s), name=f"probe of {node.id}")
        try:
            is_prompt = (await asyncio.wait((probe,), timeout=_PROMPT_S))[0]
            if not is_prompt or suspicion.hung_s > HUNG_S / 2:
                self._query_steps(suspicion)
            suspicion.is_silent = await probe
        finally:
            await cancel_all(probe)
        if not suspicion.is_silent:
            await self._clock.sleep(_PAUSE_S)
        now_s = self._clock.monotonic_s()
        if suspicion.is_silent or node.id in self._peers.connected():
            suspicion.hung_s = 0.0
        else:  # a stall of this host, or a late answer, shows nothing about the time before
            suspicion.hung_s += min(now_s - suspicion.probed_s, 2 * _PAUSE_S)
        suspicion.probed_s = now_s

    def _query_steps(self, suspicion: _Suspicion) -> None:
        for each in suspicion.steps:
            is_idle = each.query is None or each.query.done()
            if is_idle and each.due_s <= self._clock.monotonic_s():
                each.query = asyncio.create_task(self._query(each), name="fence device")

    async def _query(self, watch: _StepWatch) -> None:
        try:
            watch.shows_off = await self._devices.shows_off(watch.step, CHECK_S)
        except DeviceError as error:
            watch.error = error.message
            watch.first_s, watch.due_s = math.inf, self._clock.monotonic_s() + QUERY_AGAIN_S
            return
        now_s = self._clock.monotonic_s()
        if now_s - watch.last_s > DEVICE_AGE_MAX_S or watch.first_s > now_s:
            watch.first_s = now_s
        watch.last_s, watch.due_s = now_s, now_s + _REFRESH_S

    # --- the order --------------------------------------------------------------------------

    async def power_cycle(self, node: Node, step: Step, within_s: float) -> bool:
        """Switches the host off and on. Returns whether the power-off was confirmed in time. The
        step then has the lowest preference."""
        watches = self._suspicion.steps if self._suspicion else []
        was_silent = self.was_silent
        if len(watches) > 1:  # a step that hangs must leave the next turn to the other one
            within_s = min(within_s, CONFIRM_S)
        log.warning("%s has stopped answering; switching it off with %s", node.id, step[0].agent)
        order = asyncio.create_task(self._devices.power_off(step, within_s), name="power-off")
        is_confirmed, failure = False, ""
        try:
            await asyncio.wait((order,), timeout=POWER_OFF_S + _PAUSE_S)
            # A tested device has acted by now, so the agent is still trying to reach it.
            while was_silent and not order.done():
                if not (await self.is_silent(node, _SHORT_PROBE_S) or order.done()):
                    raise DeviceError(f"{node.id} answers again")
            await order
            is_confirmed = True
        except VastskyError as error:
            log.error("the power-off of %s is not confirmed: %s", node.id, error.message)
            failure = error.message
        finally:
            await cancel_all(order)
            await self._devices.power_on(step, is_confirmed=is_confirmed)
        for watch in [each for each in watches if each.step == step]:
            await cancel_all(watch.query)
            watches.remove(watch)
            due_s = self._clock.monotonic_s() + _REFRESH_S
            watches.append(_StepWatch(step, due_s=due_s, error=failure))
        return is_confirmed

    # --- the test ---------------------------------------------------------------------------

    async def prepare_test(
        self, pair: Pair, node: Node, request: requests.FenceNode
    ) -> tuple[int, Step]:
        """Returns the position of the device that the request selects, and its step."""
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
        step = next(each for each in pair.steps(node.id) if fences[number - 1].device in each)
        await self._devices.check(step)
        return number, step

    async def test(self, node: Node, step: Step) -> None:
        """Switches the host off and on. Raises an error unless that meets a takeover's limits."""
        agent, again = step[0].agent, f"; {node.id} is being switched on again"
        log.warning("switching %s off with %s, as a test", node.id, agent)
        order = asyncio.create_task(self._devices.power_off(step, CONFIRM_S), name="power-off")
        is_confirmed = False
        try:
            await asyncio.wait((order,), timeout=POWER_OFF_S)
            is_late, is_silent = not order.done(), await self.is_silent(node)
            await order
            is_confirmed = True
            is_slow = is_late and not is_silent and await self.is_silent(node)
        except DeviceError as error:
            raise DeviceError(error.message + again, hint=speed_hint(step[0])) from None
        finally:
            await cancel_all(order)
            await self._devices.power_on(step, is_confirmed=is_confirmed)
        if is_slow:
            raise ConflictError(
                f"{agent} needs more than the {POWER_OFF_S:g} s that a takeover allows for cutting"
                f" the power{again}",
                hint=speed_hint(step[0]),
            )
        if not is_silent:
            raise ConflictError(
                f"{agent} has confirmed a power-off, but {node.id} still answers",
                hint="the device may switch another machine, which was switched on again; or the"
                " host has a second power supply, whose outlet must be the next device",
            )
