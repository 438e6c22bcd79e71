"""Checks, queries and switches the fence devices of the other host of a pair."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import msgspec

from vastskyd.model.cluster.pairs import IPMI_AGENTS, FenceDevice, Step
from vastskyd.model.errors import ConflictError, DeviceError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.ports.host import Clock
from vastskyd.ports.pair import FenceAgents
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

# A slower device would miss the first turn of either host (fence_decision.py).
QUERY_MAX_S = 3.0
# Long enough for an agent to give up with its own message, and below the time for which a host
# waits for the manager's answer.
CHECK_S = 30.0
_ROUTINE_QUERY_S = 2 * QUERY_MAX_S
QUERY_INTERVAL_S = 60.0
# Controllers lock an account after a few failed logins, until none has been tried for some minutes.
_INTERVAL_MAX_S = 900.0
# A management controller drops a request now and then, so only a second failure is reported.
QUERY_AGAIN_S = 5.0
# A device may still obey an order for this long after its agent has ended.
_LATE_ORDER_S = 120.0


class _Health(msgspec.Struct):
    due_s: float = -math.inf
    interval_s: float = QUERY_INTERVAL_S
    error: str = ""
    is_untruthful: bool = False
    """It has last reported a running host as off. Some agents take an answer that they do not
    understand for "off", and then confirm a power-off without switching."""


class FenceDevices:
    """Operates the devices that switch `node`, and remembers which of them fail."""

    def __init__(self, node: NodeId, agents: FenceAgents, clock: Clock) -> None:
        self._node = node
        self._agents = agents
        self._clock = clock
        self._health: list[tuple[FenceDevice, _Health]] = []
        self._restoring: list[tuple[FenceDevice, asyncio.Task[None]]] = []

    async def stop(self) -> None:
        await cancel_all(*(task for _, task in self._restoring))

    # --- queries ----------------------------------------------------------------------------

    async def _query(self, device: FenceDevice, timeout_s: float) -> tuple[bool | str, float]:
        """Returns whether the host is on, or the error, and how long the query has taken."""
        began_s = self._clock.monotonic_s()
        try:
            answer: bool | str = await self._agents.is_on(device, timeout_s)
        except VastskyError as error:
            answer = error.message
        return answer, self._clock.monotonic_s() - began_s

    async def shows_off(self, step: Step, timeout_s: float) -> bool:
        """Returns whether all devices report the host as off. Raises DeviceError if one fails."""
        answers = await asyncio.gather(*(self._query(each, timeout_s) for each in step))
        if error := next((each for each, _ in answers if isinstance(each, str)), ""):
            raise DeviceError(error)
        return not any(each for each, _ in answers)

    async def check(self, devices: Sequence[FenceDevice]) -> None:
        """Raises an error unless each device reports a running host in time."""
        for device in devices:
            await self._agents.check(device)
        for error in await asyncio.gather(*map(self._objection, devices)):
            if error is not None:
                raise error

    async def _objection(self, device: FenceDevice) -> ConflictError | None:
        answer, took_s = await self._query(device, CHECK_S)
        if answer is True and QUERY_MAX_S < took_s < CHECK_S / 2:  # this host may have been busy
            answer, took_s = await self._query(device, CHECK_S / 2)
        if answer is not True:
            hint = "check its options, and the network to the device"
            return ConflictError(answer or _shows_off(device), hint=hint)
        if took_s > QUERY_MAX_S:
            return ConflictError(
                f"{device.agent} needs {took_s:.1f} s for a query, and a takeover allows"
                f" {QUERY_MAX_S:g} s",
                hint=speed_hint(device),
            )
        self._health_of(device).due_s = -math.inf
        return None

    def _health_of(self, device: FenceDevice) -> _Health:
        return next((health for each, health in self._health if each == device), _Health())

    def is_truthful(self, step: Step) -> bool:
        return not any(self._health_of(each).is_untruthful for each in step)

    def works(self, step: Step) -> bool:
        return self.is_truthful(step) and not any(self._health_of(each).error for each in step)

    def faults(self) -> tuple[str, ...]:
        errors = (health.error for _, health in self._health if health.error)
        return (*errors, *(_shows_off(each) for each, h in self._health if h.is_untruthful))

    async def monitor(
        self, devices: Sequence[FenceDevice], is_running: Callable[[], Awaitable[bool]]
    ) -> None:
        """Queries the devices that are due. `is_running` tests whether the host answers."""
        self._health = [(each, self._health_of(each)) for each in devices]
        now_s = self._clock.monotonic_s()
        due = ((device, health) for device, health in self._health if health.due_s <= now_s)
        await asyncio.gather(*(self._examine(*each, is_running) for each in due))

    async def _examine(
        self, device: FenceDevice, health: _Health, is_running: Callable[[], Awaitable[bool]]
    ) -> None:
        began_s, was_running = self._clock.monotonic_s(), False
        answer, took_s = await self._query(device, _ROUTINE_QUERY_S)
        if answer is False or not (answer is True or health.error):
            await self._clock.sleep(max(0.0, QUERY_AGAIN_S - took_s))
            was_running = await is_running()
            answer, took_s = await self._query(device, _ROUTINE_QUERY_S)
        if answer is True or (answer is False and was_running and await is_running()):
            health.is_untruthful = not answer
        health.error = answer if isinstance(answer, str) else ""
        is_refused = bool(health.error) and took_s < QUERY_MAX_S
        interval_s = 2 * health.interval_s if is_refused else QUERY_INTERVAL_S
        health.interval_s = min(_INTERVAL_MAX_S, interval_s)
        health.due_s = began_s + health.interval_s

    # --- switching --------------------------------------------------------------------------

    async def power_off(self, step: Step, timeout_s: float) -> None:
        """Returns once the host has been without power, or raises DeviceError. In either case,
        `power_on` must follow."""
        end_s = self._clock.monotonic_s() + timeout_s
        await cancel_all(*(task for device, task in self._restoring if device in step))
        orders = [asyncio.create_task(self._agents.power_off(each, timeout_s)) for each in step]
        try:
            await asyncio.gather(*orders)
        finally:
            await cancel_all(*orders)
        # An earlier agent may have restored one supply before the other was cut.
        if len(step) > 1 and not await self.shows_off(step, end_s - self._clock.monotonic_s()):
            raise DeviceError(f"the devices of {step[0].agent} were not all off at the same time")

    async def power_on(self, step: Step, *, is_confirmed: bool) -> None:
        """Starts to switch the host on. An unconfirmed order may take effect later, so those
        devices are also watched for a while."""
        await asyncio.gather(*map(self._begin_power_on, step))
        self._restoring = [(device, task) for device, task in self._restoring if not task.done()]
        for device in () if is_confirmed else step:
            task = asyncio.create_task(self._undo_late_order(device), name="restoring the power")
            self._restoring.append((device, task))

    async def _begin_power_on(self, device: FenceDevice) -> None:
        try:
            await self._agents.begin_power_on(device)
        except VastskyError as error:
            log.error("%s must be switched on by hand: %s", self._node, error.message)

    async def _undo_late_order(self, device: FenceDevice) -> None:
        end_s = self._clock.monotonic_s() + _LATE_ORDER_S
        while self._clock.monotonic_s() < end_s:
            await self._clock.sleep(2 * QUERY_AGAIN_S)
            with suppress(DeviceError):
                if await self.shows_off((device,), CHECK_S):
                    await self._begin_power_on(device)
                    return


def speed_hint(device: FenceDevice) -> str:
    if device.agent in IPMI_AGENTS and "cipher" not in device.options:
        return "add the option cipher=3 or cipher=17, without which some controllers answer late"
    return "lower any power_wait option, check the network to the device, or use a faster one"


def _shows_off(device: FenceDevice) -> str:
    return f"{device.agent} reports the running host as off"
