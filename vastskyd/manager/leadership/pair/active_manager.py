"""Runs the manager's side of a pair: it starts, fences its standby, and hands over."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

import msgspec

from vastskyd.manager.change_queue import EndedError
from vastskyd.manager.leadership.pair.fence_decision import MANAGER_PROBE_S, Standing
from vastskyd.manager.leadership.pair.fencer import Fencer
from vastskyd.manager.leadership.pair.record_feed import refusal
from vastskyd.manager.leadership.pair.replication import Replication
from vastskyd.manager.rebuild.takeover import risks_of_start
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.pairs import Step
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import ConflictError, DeniedError, VastskyError
from vastskyd.model.protocol.manager_requests import NoteFenced
from vastskyd.model.protocol.pair_requests import (
    POLL_S,
    SILENT_S,
    CheckManager,
    FollowRecords,
    ManagerChecked,
    RecordChanges,
)
from vastskyd.model.record import Record
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

# The session with a host that is off ends after `timeouts.dead_after_s`.
_SESSION_END_S = 120.0
_SESSION_POLL_S = 0.1
# A remainder that is only a rounding error would make the loop spin.
_SLEEP_MIN_S = 0.01


class ActiveManager:
    """`records` and `execute` are those of the manager, and are set before `step` is called."""

    def __init__(
        self,
        identity: Identity,
        replication: Replication,
        fencer: Fencer,
        peers: Peers,
        clock: Clock,
    ) -> None:
        self.records: Callable[[], ClusterState | None] = lambda: None
        self.execute: Callable[[Record], Awaitable[Record]]
        self._node, self._name = identity.node, identity.standby_manager
        self._history = identity.history.number
        self._replication = replication
        self._fencer = fencer
        self._peers = peers
        self._clock = clock
        self._fencing = asyncio.Lock()
        self._noting: asyncio.Task[None] | None = None

    def _standby(self) -> Node | None:
        records = self.records()
        return None if records is None else records.nodes.get(self._name)

    # --- starting ---------------------------------------------------------------------------

    async def await_lead(self) -> bool:
        """Returns once the manager may lead, and whether a forced takeover is possible so far."""
        if self._replication.is_waiting:
            log.info("waiting for the standby manager %s, which may have taken over", self._name)
        while not self._replication.may_lead:
            await self._replication.wait()
        return self._replication.has_booted_alone

    def check_leading(self) -> None:
        if self._replication.may_lead:
            return
        if not self._replication.is_waiting:
            raise EndedError(f"the manager {self._node} is stopping", hint="try again in a moment")
        hint = (
            f"start {self._name}; if it is off, and has not taken over, run `vastskyctl cluster"
            f" take-over --force` on {self._node}"
        )
        if self._name in self._peers.connected():
            cause = self._replication.cause
            hint = f"{self._name} reports that {cause}" if cause else "try again in a moment"
        raise EndedError(
            f"the manager {self._node} waits for its standby manager {self._name}, which may have"
            " taken over",
            hint=hint,
        )

    async def take_over(self, request: requests.TakeOver) -> views.Takeover:
        """Ends the wait after a boot."""
        records, standby = self.records(), self._standby()
        if records is None:
            raise ConflictError(
                f"the manager {self._node} cannot lead with its records",
                hint="`vastskyctl status` says why, and what to do",
            )
        if not self._replication.is_waiting:
            return views.Takeover(node=self._node, other=self._name, changed=False)
        if standby is not None and not await self._fencer.is_silent(standby):
            raise ConflictError(
                f"{self._name} answers, and may have taken over",
                hint=f"start vastskyd on {self._name}, and see `vastskyctl status --local` there;"
                " or switch it off first",
            )
        view = risks_of_start(records, self._node, self._name)
        if request.dry_run:
            return view
        if not request.force:
            raise ConflictError(view.risks[0], hint=f"start {self._name}, or add --force")
        if self._replication.is_waiting:
            self._replication.continue_alone("the administrator has declared it off", is_off=True)
        return view

    async def _start_without_pair(self) -> None:
        """A standby that has left the pair, or has joined the cluster again, never polls."""
        with suppress(VastskyError):
            answer = await self._peers.call(self._name, CheckManager(terms=()), SILENT_S)
            checked = msgspec.convert(answer, ManagerChecked)
            has_left = checked.history == self._history and not checked.is_in_pair
            if has_left and self._replication.is_waiting:
                self._replication.continue_alone("it has left the pair")
                self._replication.allow_start()

    async def answer(self, request: FollowRecords) -> RecordChanges:
        standby = self._standby()
        if standby is None or standby.unseen:  # it would take over without its own disks
            if self._replication.is_waiting:  # its withdrawal lets the readmission begin
                return refusal("it has not been readmitted yet")
            self._replication.expect_copy()
            raise DeniedError(f"the manager has no records of {self._name} and its disks yet")
        return await self._replication.answer(request)

    # --- fencing ----------------------------------------------------------------------------

    async def step(self) -> None:
        """Fences a silent standby even while no commit waits. It would otherwise fence this host,
        whose volumes are unaffected."""
        replication = self._replication
        replication.end_term_if_abandoned()
        early_s = MANAGER_PROBE_S - self._standing().quiet_s
        if replication.is_waiting and early_s <= 0:
            await self._start_without_pair()
        if not replication.must_fence or early_s > 0:
            await self._fencer.forget()
            await self._clock.sleep(max(_SLEEP_MIN_S, early_s) if early_s > 0 else POLL_S)
        elif replication.hold_left_s <= 0:
            replication.continue_alone("it has not answered, and was not switched off")
        else:
            await self._fence_if_due()

    def _standing(self) -> Standing:
        replication = self._replication
        return Standing(
            is_manager=True,
            quiet_s=self._clock.monotonic_s() - replication.polled_s,
            left_s=replication.hold_left_s if replication.must_fence else 0.0,
            # It may have stopped while this host's vastskyd was down.
            announces_stop=replication.lives > 0,
            has_restarted=not replication.lives,
        )

    async def _fence_if_due(self) -> None:
        replication, records, standby = self._replication, self.records(), self._standby()
        if records is None or standby is None or self._fencing.locked():
            await self._clock.sleep(POLL_S)
            return
        async with self._fencing:
            polled_s = replication.polled_s
            step = await self._fencer.examine(standby, records, polled_s, self._standing)
            if step is None or replication.polled_s != polled_s:
                return
            lives = replication.lives
            if await self._fencer.power_cycle(standby, step, replication.hold_left_s):
                self._end_hold(lives)
                await cancel_all(self._noting)
                self._noting = asyncio.create_task(self._note_fence(step), name="noting a fence")

    def _end_hold(self, lives: int) -> None:
        """A vastskyd that has polled before the order has ended with the power, despite any later
        poll. One that has appeared since may run after the boot, so its hold continues."""
        if self._replication.lives == lives:
            self._replication.continue_alone("it was switched off", is_off=True)

    async def _note_fence(self, step: Step) -> None:
        """Runs beside `step`, because its commit may wait for a hold that only a fence ends."""
        try:
            await self._record_power_off(step, is_test=False)
        except VastskyError as error:
            log.warning("cannot record the fence of %s: %s", self._name, error.message)

    async def _record_power_off(self, step: Step, *, is_test: bool) -> None:
        lives, end_s = self._replication.lives, self._clock.monotonic_s() + _SESSION_END_S
        while self._name in self._peers.connected() and self._replication.lives == lives:
            if self._clock.monotonic_s() > end_s:
                break
            await self._clock.sleep(_SESSION_POLL_S)
        await self.execute(
            NoteFenced(node=self._name, device=step[0], with_devices=step[1:], is_test=is_test)
        )

    async def test_fence(self, request: requests.FenceNode) -> views.FenceTest:
        self.check_leading()
        records, standby = self.records(), self._standby()
        if records is None or standby is None:
            raise ConflictError("the manager has no records", hint="see `vastskyctl status`")
        number, step = await self._fencer.prepare_test(records.the_pair(), standby, request)
        if not request.dry_run:
            async with self._fencing:
                lives = self._replication.lives
                await self._fencer.test(standby, step)
                self._end_hold(lives)
            await self._record_power_off(step, is_test=True)
        return views.FenceTest(node=standby.id, agent=step[0].agent, device=number, took_over=False)

    async def disarm(self) -> None:
        await self._replication.announce_stop()

    async def stop(self) -> None:
        self._replication.stop()
        await cancel_all(self._noting)

    async def leave(self) -> None:
        with suppress(VastskyError):  # it then leads again when it returns
            await self._replication.hand_over()
