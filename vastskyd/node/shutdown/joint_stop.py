"""Keeps a host up while the manager stops the volumes of a cluster that shuts down as a whole
(manager/rules/hosts/joint_shutdown.py). A host that shuts down alone never waits here."""

import asyncio
import logging

from vastskyd.model.cluster.maintenance import JointStage
from vastskyd.model.state.reliance import CLOSING_HEAD_S, JOINT_STOP_S, SIGNALS_S, Stage
from vastskyd.node.agent import NodeAgent
from vastskyd.node.manager_client import ManagerClient
from vastskyd.node.shutdown.dependent_heads import DependentHeads
from vastskyd.ports.host import Clock

log = logging.getLogger(__name__)

_POLL_S = 0.5


class JointStop:
    def __init__(
        self, agent: NodeAgent, client: ManagerClient, dependents: DependentHeads, clock: Clock
    ) -> None:
        self._agent = agent
        self._client = client
        self._dependents = dependents
        self._clock = clock
        self._has_reported = False

    @property
    def has_all_hosts(self) -> bool:
        """All hosts are shutting down, so none can take anything over."""
        return self._agent.joint_stage().keeps_hosts

    def begin(self) -> None:
        if not self._has_reported:
            self._report(Stage.CLOSING)
            self._agent.report_fields(keeps_parity=True)
            asyncio.get_running_loop().call_later(SIGNALS_S, self.give_up_parity)

    def give_up_parity(self) -> None:
        """Lets heads drop this host's parity legs too, unless all hosts are shutting down."""
        self.begin()
        self._agent.report_fields(keeps_parity=False)

    async def wait(self, closed_s: float) -> None:
        """Waits until the volumes of all hosts are stopped. This host has closed its own ones at
        `closed_s`."""
        if self._agent.joint_stage() is JointStage.NONE and not self._dependents.is_joint():
            self._report(Stage.RUNNING)
            return
        log.info("other hosts are shutting down too; waiting for the volumes to be stopped")
        self._report(Stage.CLOSED)
        if await self._await_signals() and await self._await_volumes(closed_s):
            log.info("the volumes of all hosts are stopped")
        elif self.has_all_hosts:
            log.warning("not all volumes are stopped; they may need all their hosts to start")

    async def _await_signals(self) -> bool:
        """Returns whether the remaining hosts have begun to shut down too. The manager may
        learn of the second one later than this host."""
        until_s = self._clock.monotonic_s() + SIGNALS_S
        while self._agent.joint_stage() in (JointStage.NONE, JointStage.EXPECTED):
            if self._client.lacks_majority() or self._clock.monotonic_s() >= until_s:
                return False
            await self._clock.sleep(_POLL_S)
        return True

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
        self._has_reported = True
        self._agent.report_fields(shutdown=stage)
