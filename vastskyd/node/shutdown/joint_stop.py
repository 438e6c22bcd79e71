"""Keeps a host up while the manager stops the volumes of a cluster that shuts down as a whole
(manager/rules/hosts/joint_shutdown.py). A host that reboots alone never waits here."""

import asyncio
import logging
import math
from contextlib import suppress

from vastskyd.model.cluster.maintenance import JointStage, KeptLegs
from vastskyd.model.errors import VastskyError
from vastskyd.model.state.reliance import CLOSING_HEAD_S, JOINT_STOP_S, SIGNALS_S, Stage
from vastskyd.node.agent import NodeAgent
from vastskyd.node.manager_client import ManagerClient
from vastskyd.node.shutdown.dependent_heads import DependentHeads
from vastskyd.ports.host import Clock
from vastskyd.ports.shutdown import HostShutdown

log = logging.getLogger(__name__)

_POLL_S = 0.5
_REPORT_S, _REPORT_POLL_S = 2.0, 0.01


class JointStop:
    def __init__(
        self,
        agent: NodeAgent,
        client: ManagerClient,
        dependents: DependentHeads,
        shutdown: HostShutdown,
        clock: Clock,
    ) -> None:
        self._agent = agent
        self._client = client
        self._dependents = dependents
        self._shutdown = shutdown
        self._clock = clock
        self._signals: asyncio.Task[None] | None = None
        self._last_signal_s = -math.inf
        self._kept = KeptLegs.NONE

    @property
    def has_all_hosts(self) -> bool:
        """All hosts are shutting down, so none can take anything over."""
        return self._agent.joint_stage().keeps_hosts

    def begin(self) -> asyncio.Task[None]:
        """Returns the wait for the other hosts' signals, which runs while the programs stop."""
        if self._signals is None:
            self._report(Stage.CLOSING)
            self._keep(KeptLegs.ALL)
            self._signals = asyncio.create_task(self._expect_signals(), name="shutdown signals")
        return self._signals

    async def await_report(self) -> None:
        """A notice that overtook the report would have this host's legs dropped."""
        until_s = self._clock.monotonic_s() + _REPORT_S
        while self._kept is KeptLegs.ALL and self._clock.monotonic_s() < until_s:
            if self._agent.has_reported("kept_legs"):
                return
            await self._clock.sleep(_REPORT_POLL_S)

    async def await_signals(self) -> None:
        await self.begin()
        self._keep(KeptLegs.NONE)

    async def await_late_notices(self) -> None:
        """A change of leader delays notices, so another host's own answer counts as well."""
        if self._dependents.is_joint():
            await self._await_all_hosts(self._last_signal_s)

    async def wait(self, closed_s: float) -> None:
        """Waits until the volumes of all hosts are stopped. This host has closed its own ones at
        `closed_s`."""
        if self._lacks_signals():
            self._report(Stage.RUNNING)
            return
        log.info("all hosts are shutting down; waiting for the volumes to be stopped")
        self._report(Stage.CLOSED)
        if await self._await_volumes(closed_s):
            log.info("the volumes of all hosts are stopped")
        elif self.has_all_hosts:
            log.warning("not all volumes are stopped; they may need all their hosts to start")

    async def _expect_signals(self) -> None:
        """Only a power-off can be the first of several that a UPS has started. It keeps its
        legs meanwhile: a volume that is detached without one cannot be resynced in time."""
        until_s = self._clock.monotonic_s() + SIGNALS_S
        if not await self._is_powering_off():
            self._keep(KeptLegs.PARITY)
            asyncio.get_running_loop().call_later(SIGNALS_S, self._keep, KeptLegs.NONE)
            return
        log.info("this host is powering off; other hosts may follow")
        self._last_signal_s = until_s + SIGNALS_S
        await self._await_all_hosts(until_s)
        if self._agent.joint_stage() is JointStage.EXPECTED:
            await self._await_all_hosts(self._last_signal_s)
        self._keep(KeptLegs.NONE)

    async def _is_powering_off(self) -> bool:
        with suppress(VastskyError):  # a systemd that does not answer has used up the time
            return await self._shutdown.is_powering_off()
        return False

    async def _await_all_hosts(self, until_s: float) -> None:
        while self._lacks_signals() and self._can_stop() and self._clock.monotonic_s() < until_s:
            await self._clock.sleep(_POLL_S)

    def _lacks_signals(self) -> bool:
        return self._agent.joint_stage() in (JointStage.NONE, JointStage.EXPECTED)

    def _can_stop(self) -> bool:
        """Returns whether a joint stop could follow. A stopped cluster counts as maintenance."""
        is_alone = self._client.lacks_majority() or not self._dependents.has_other_hosts()
        return not (is_alone or self._agent.is_maintained())

    def _keep(self, legs: KeptLegs) -> None:
        """Lets heads drop this host's other legs, unless all hosts are shutting down."""
        self._kept = legs
        self._agent.report_fields(kept_legs=legs)

    async def _await_volumes(self, closed_s: float) -> bool:
        """The manager's time counts from when the last head has closed its volumes."""
        until_s = self._clock.monotonic_s() + JOINT_STOP_S
        while self.has_all_hosts and not self._client.lacks_majority():
            now_s = self._clock.monotonic_s()
            if self._dependents.has_closing_head():
                if now_s >= closed_s + CLOSING_HEAD_S:
                    break
                until_s = now_s + JOINT_STOP_S
            elif now_s >= until_s:
                break
            await self._clock.sleep(_POLL_S)
            await self._dependents.ask()
        return self._agent.joint_stage() is JointStage.STOPPED

    def _report(self, stage: Stage) -> None:
        self._agent.report_fields(shutdown=stage)
