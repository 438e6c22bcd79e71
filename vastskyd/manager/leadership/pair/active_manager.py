"""Runs the manager's side of a pair: it starts, fences its standby, and hands over."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

import msgspec

from vastskyd.manager.change_queue import EndedError
from vastskyd.manager.leadership.pair.fencer import Fencer
from vastskyd.manager.leadership.pair.record_feed import refusal
from vastskyd.manager.leadership.pair.replication import Replication
from vastskyd.manager.rebuild.takeover import risks_of_start
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import ConflictError, DeniedError, VastskyError
from vastskyd.model.protocol.manager_requests import NoteFenced
from vastskyd.model.protocol.pair_requests import (
    HOLD_S,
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

log = logging.getLogger(__name__)

# A healthy standby polls twice in this time.
_SUSPECT_S = 2 * POLL_S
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
        quiet_s = self._clock.monotonic_s() - replication.heard_s
        if replication.is_waiting and quiet_s >= _SUSPECT_S:
            await self._start_without_pair()
        if not replication.must_fence:
            await self._clock.sleep(POLL_S)
        elif quiet_s < _SUSPECT_S:
            await self._clock.sleep(max(_SLEEP_MIN_S, _SUSPECT_S - quiet_s))
        elif replication.hold_left_s <= 0:
            replication.continue_alone("it has not answered, and was not switched off")
        elif not await self._fence():
            await self._clock.sleep(POLL_S)

    async def _fence(self) -> bool:
        replication, records, standby = self._replication, self.records(), self._standby()
        heard_s = replication.heard_s
        # A host whose vastskyd restarts or hangs still answers.
        if records is None or standby is None or not await self._fencer.is_silent(standby):
            return False
        async with self._fencing:
            if await self._fencer.is_cut_off(records):
                return False
            if replication.heard_s != heard_s or not replication.must_fence:
                return False
            devices = records.the_pair().tested_devices(standby.id)
            device = await self._fencer.power_cycle(standby, devices, replication.hold_left_s)
        if device is not None:
            await self._note_power_off(device, heard_s)
        return device is not None

    async def _note_power_off(
        self, device: FenceDevice, heard_s: float, *, is_test: bool = False
    ) -> None:
        """After a later poll than that at `heard_s`, the standby may have booted and have a new
        copy, so the hold continues."""
        replication = self._replication
        if replication.heard_s == heard_s:
            replication.continue_alone("it was switched off", is_off=True)
        end_s = self._clock.monotonic_s() + _SESSION_END_S
        while self._name in self._peers.connected() and replication.heard_s == heard_s:
            if self._clock.monotonic_s() > end_s:
                break
            await self._clock.sleep(_SESSION_POLL_S)
        await self.execute(NoteFenced(node=self._name, device=device, is_test=is_test))

    async def test_fence(self, request: requests.FenceNode) -> views.FenceTest:
        self.check_leading()
        records, standby = self.records(), self._standby()
        if records is None or standby is None:
            raise ConflictError("the manager has no records", hint="see `vastskyctl status`")
        number, device = await self._fencer.prepare_test(records.the_pair(), standby, request)
        if not request.dry_run:
            async with self._fencing:
                await self._fencer.test(standby, device, HOLD_S)
                heard_s = self._replication.heard_s  # it was silent until now
                self._replication.continue_alone("it was switched off", is_off=True)
            await self._note_power_off(device, heard_s, is_test=True)
        return views.FenceTest(node=standby.id, agent=device.agent, device=number, took_over=False)

    async def leave(self) -> None:
        with suppress(VastskyError):  # it then leads again when it returns
            await self._replication.hand_over()
