"""Hands this host's duties over when it shuts down. After its notice, the manager moves its
volumes, has the heads drop its legs while they still work, and does not rebuild those meanwhile."""

import asyncio
import logging
import math
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress

from vastskyd.head.closing import Closing
from vastskyd.head.service import HeadRole
from vastskyd.kernel import subprocesses
from vastskyd.kernel.systemd_notify import notify
from vastskyd.model.api.requests import ListVolumes, MaintainNode
from vastskyd.model.api.views import VolumeList, VolumeView
from vastskyd.model.cluster.maintenance import SHUTDOWN_S
from vastskyd.model.cluster.records import AttachmentState, LegState
from vastskyd.model.errors import DeviceError, NotFoundError, VastskyError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import ExtentSpec
from vastskyd.model.state.reliance import Reliance, Stage
from vastskyd.node.agent import NodeAgent
from vastskyd.node.manager_client import ManagerClient
from vastskyd.node.shutdown.dependent_heads import DependentHeads
from vastskyd.node.shutdown.joint_stop import JointStop
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.shutdown import ShutdownPhase
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# systemd is busy at the beginning of a shutdown.
_ASK_TIMEOUT_S = 8.0
_HAND_OVER_S = 5.0
REPEAT_S = 10.0
_RETRY_S = 1.0
# The limits for moving volumes and dropping legs: without any progress, and in all.
STALLED_S, FINISH_MAX_S = 10.0, 45.0
# A move shows no progress until it ends, and the new head may be starting other services.
MOVE_S = 30.0
# Each extension of systemd's timeout also covers the rest of the stop.
_STOP_S = 60.0
# A new leader chooses a standby head only after that head's first report.
_CHOICE_S = 3.0
_POLL_S = 0.5
_LEADER_POLL_S = 0.05
_STATES = ("systemctl", "is-system-running")
# Statuses other than 0 belong to states other than "running": see systemctl(1).
_ANY_STATUS = range(256)
_UNITS = (
    "systemctl", "list-units", "--plain", "--full", "--no-legend", "--state=active,deactivating",
    "vastsky-attach@*.service",
)  # fmt: skip


async def is_shutting_down() -> bool:
    """Returns whether the host is shutting down or rebooting, as opposed to only vastskyd
    stopping."""
    try:
        outcome = await subprocesses.run(_STATES, _ASK_TIMEOUT_S, ok=_ANY_STATUS)
    except DeviceError as error:
        log.warning("cannot determine whether the host is shutting down: %s", error.message)
        return False
    return outcome.output.strip() == "stopping"


async def attached_by_units() -> list[str]:
    """Returns the volumes that `vastsky-attach@.service` has yet to detach."""
    try:
        outcome = await subprocesses.run(_UNITS, _ASK_TIMEOUT_S)
    except DeviceError as error:
        log.warning("cannot list the vastsky-attach@ units: %s", error.message)
        return []
    return re.findall(r"vastsky-attach@(\S+)\.service", outcome.output)


async def delay_stop(work: Awaitable[None]) -> None:
    """Keeps systemd from killing vastskyd until the work is done, unless vastskyd hangs."""
    task = asyncio.ensure_future(work)
    while not task.done():
        notify(f"EXTEND_TIMEOUT_USEC={_STOP_S * 1e6:.0f}")
        await asyncio.wait((task,), timeout=_STOP_S / 6)
    task.result()


async def give_notice(node: NodeId, ask: Callable[[Record], Awaitable[Record]]) -> str:
    """Returns why the manager was not notified; empty if it was."""
    request = MaintainNode(
        node=node, for_s=SHUTDOWN_S, shutting_down=True, asked_by=f"systemd on {node}"
    )
    try:
        async with asyncio.timeout(_ASK_TIMEOUT_S):
            await ask(request)
    except TimeoutError:
        return "it does not answer"
    except Exception as raised:  # noqa: BLE001 - logged by as_vastsky_error
        return as_vastsky_error("shutdown notice", raised).message
    return ""


class Departure:
    """Set `begun` when the shutdown begins, and call `finish` before vastskyd exits."""

    def __init__(
        self,
        node: NodeId,
        agent: NodeAgent,
        client: ManagerClient,
        head: HeadRole | None,
        dependents: DependentHeads,
        kernel: Kernel,
        clock: Clock,
    ) -> None:
        self.begun = asyncio.Event()
        self.unit_volumes: list[str] = []
        self.leave_pair: Callable[[], Awaitable[None]] | None = None
        self._node = node
        self._agent = agent
        self._client = client
        self._head = head
        self._dependents = dependents
        self._kernel = kernel
        self._clock = clock
        self._joint = JointStop(agent, client, dependents, kernel.shutdown, clock)
        self._due = asyncio.Event()
        self._noticed_s: float | None = None
        self._volumes: list[VolumeId] = []

    async def run(self, hand_over: Callable[[], Awaitable[bool]]) -> None:
        """Gives up the leadership with `hand_over`, and then repeats the notice until cancelled.
        In the opposite order, writes and moves would wait for the new leader."""
        log.info("the host is shutting down")
        self._joint.begin()
        self._volumes = self._agent.volumes()
        try:
            async with asyncio.timeout(_HAND_OVER_S):
                if await asyncio.shield(hand_over()):
                    await self._await_successor()
        except TimeoutError:
            log.warning("no other manager has taken over yet")
        except Exception as raised:  # noqa: BLE001 - logged by as_vastsky_error
            log.warning("%s", as_vastsky_error("hand over the leadership", raised).message)
        await self._await_attach_units()
        await self._joint.await_report()
        logged = None
        while self.begun.is_set():
            self._due.clear()
            problem = await give_notice(self._node, self._client.forward)
            if problem and not logged:
                log.warning("cannot notify the manager of the shutdown: %s", problem)
            elif not problem and logged != "":
                log.info("notified the manager of the shutdown")
            logged = problem
            if not (problem or self._due.is_set()):
                self._noticed_s = self._clock.monotonic_s()
            with suppress(TimeoutError):
                async with asyncio.timeout(_RETRY_S if problem else REPEAT_S):
                    await self._due.wait()
            if not self._due.is_set() and await self._is_cancelled():
                break

    async def _is_cancelled(self) -> bool:
        """Returns whether `systemctl cancel` has ended the shutdown. vastskyd then restarts, which
        also ends the maintenance, and starts vastsky-shutdown.service again."""
        with suppress(VastskyError):  # a busy systemd may not answer
            if await self._kernel.shutdown.phase() is ShutdownPhase.NONE:
                log.warning("the shutdown was cancelled; restarting vastskyd")
                self.begun.clear()
                await self._kernel.shutdown.restart_daemon()
        return not self.begun.is_set()

    async def _await_successor(self) -> None:
        """Waits until the new leader has a report of this host, which then precedes its notice."""
        while self._agent.reported_to == self._node:
            await self._clock.sleep(_LEADER_POLL_S)
        log.info("handed the leadership over to %s", self._agent.reported_to)

    async def _await_attach_units(self) -> None:
        """A notice would move their volumes to standby heads, and the units would fail at boot.
        For a shutdown of all hosts, the manager counts this host's report instead."""
        for volume in self.unit_volumes:
            while not (self._due.is_set() or await self._is_cancelled()):
                with suppress(VastskyError, TimeoutError):  # the next poll asks again
                    async with asyncio.timeout(_ASK_TIMEOUT_S):
                        views = await self._views(volume)
                    if not any(self._has_standby(each) and not each.shared for each in views):
                        break
                await self._clock.sleep(_POLL_S)

    async def finish(self) -> None:
        """Closes this host's volumes, and then serves other heads for as long as they need it."""
        self.begun.set()
        if self._head is not None:
            closing = Closing(self._kernel, self._clock)
            await closing.run()
            if closing.phase is ShutdownPhase.NONE and await self._is_cancelled():
                return
        await self._joint.await_signals()
        await self._await_takeover()
        closed_s = self._clock.monotonic_s()
        await self._dependents.await_programs()
        await self._joint.await_late_notices()
        # After this, the manager detaches the host's volumes, and the other hosts leave.
        if self._joint.has_all_hosts and await self._is_cancelled():
            return
        await self._joint.wait(closed_s)
        if self._dependents.is_joint() and not await self._is_cancelled():
            # vastsky-let-go.service would find the other hosts' disks gone.
            if self._head is not None:
                await self._head.remove_volumes()
            await self._dependents.await_removals()
        if self.leave_pair is not None and self.begun.is_set():
            await self.leave_pair()

    async def answer(self, host: NodeId) -> Reliance:
        """Returns how this host relies on another one, which is shutting down."""
        self._dependents.note_question()
        needs = () if self._head is None else await self._head.needs_of(host)
        stage = Stage.CLOSED if self._dependents.is_closed else Stage.CLOSING
        return Reliance(stage=stage if self.begun.is_set() else Stage.RUNNING, needs=needs)

    async def _await_takeover(self) -> None:
        """Repeats the notice, because the last volumes are closed now. Waits until they have moved,
        and this host's legs have left the in-sync sets of other heads' volumes."""
        self._noticed_s = None
        self._due.set()
        now_s, least = asyncio.get_running_loop().time, (math.inf, math.inf)
        try:
            async with asyncio.timeout(FINISH_MAX_S), asyncio.timeout(STALLED_S) as stalled:
                while any(least) and self._has_successors():
                    if (left := await self._work_left()) < least:
                        least = left
                        stalled.reschedule(now_s() + (MOVE_S if left[0] else STALLED_S))
                    # Also at the end: if this host is the only manager, heads have yet to learn it.
                    await self._clock.sleep(_POLL_S)
        except TimeoutError:
            log.warning("other hosts have not taken over all volumes and legs")

    def _has_successors(self) -> bool:
        return not (self._client.lacks_majority() or self._joint.has_all_hosts)

    async def _work_left(self) -> tuple[float, float]:
        """Counts the detaches and attaches that may follow, and the legs that heads can drop."""
        if self._noticed_s is None:
            return math.inf, math.inf
        is_early = self._clock.monotonic_s() < self._noticed_s + _CHOICE_S
        with suppress(VastskyError):  # the next poll asks again
            while self._volumes and not await self._is_moving(self._volumes[-1], is_early=is_early):
                self._volumes.pop()
        # A head that is shutting down too keeps the legs of its closed volumes.
        heads = [each.head for each in self._agent.extents() if _can_be_released(self._node, each)]
        if heads and not is_early:
            await self._dependents.ask()
        departing = self._dependents.departing()
        legs = sum(head not in departing for head in heads)
        return len(self._volumes) + len(set(self._volumes) & set(self._agent.volumes())), legs

    async def _is_moving(self, volume: VolumeId, *, is_early: bool) -> bool:
        """A move lasts until the attach, for which the managers may need this host's vote."""
        return any(
            view.attachment not in (None, AttachmentState.ATTACHED)
            or (is_early and self._has_standby(view))
            for view in await self._views(volume)
        )

    def _has_standby(self, view: VolumeView) -> bool:
        return view.head == self._node and bool(set(view.standby) - {self._node})

    async def _views(self, volume: str) -> tuple[VolumeView, ...]:
        try:
            answer = await self._client.forward(ListVolumes(volume=volume))
        except NotFoundError:
            return ()
        return answer.volumes if isinstance(answer, VolumeList) else ()


def _can_be_released(node: NodeId, extent: ExtentSpec) -> bool:
    segment = extent.recovery
    others = sum(leg.state is LegState.IN_SYNC and leg.node != node for leg in segment.legs)
    return (
        extent.head not in (None, node)
        and segment.leg_state in (LegState.IN_SYNC, LegState.JOINING)
        and others >= (segment.parity.data_legs if segment.parity else 1)
    )
