"""Runs the standby manager's side of a pair, and decides when it takes over."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from msgspec.structs import replace

from vastskyd.manager.leadership.pair.fence_decision import STANDBY_PROBE_S, Standing
from vastskyd.manager.leadership.pair.fencer import Fencer
from vastskyd.manager.leadership.pair.record_copy import RecordCopy
from vastskyd.manager.leadership.pair.witnesses import ask_witnesses
from vastskyd.manager.rebuild.takeover import Testimony, assess, take_over
from vastskyd.manager.state.access import access_of
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.ages import Terms
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.pairs import TAKE_OVER, Step
from vastskyd.model.cluster.records import Node
from vastskyd.model.disk_selection import FROM_DISKS
from vastskyd.model.errors import ConflictError, UnreachableError, VastskyError
from vastskyd.model.manager_role import with_manager_role
from vastskyd.model.protocol.pair_requests import PATIENCE_S
from vastskyd.ports.host import Clock
from vastskyd.ports.pair import CopyState, Lead, PairPorts
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

_RETRY_S = 0.5
# The time for a test's first poll, which may follow one that is in progress.
_ARMING_S = 10.0


class StandbyManager:
    """`knows_later` returns whether this host has seen a commit that these terms lack. The
    attributes `change_identity` and `is_departing` are set before `step` is called."""

    def __init__(
        self,
        identity: Identity,
        ports: PairPorts,
        fencer: Fencer,
        peers: Peers,
        clock: Clock,
        boot_id: str,
        knows_later: Callable[[Terms], Awaitable[bool]],
    ) -> None:
        self.change_identity: Callable[[Identity], None] = lambda _: None
        self.is_departing: Callable[[], bool] = lambda: False
        self.copy = RecordCopy(identity, ports.files, peers, clock, boot_id)
        self._identity = identity
        self._ports = ports
        self._fencer = fencer
        self._peers = peers
        self._clock = clock
        self._boot_id = boot_id
        self._knows_later = knows_later
        self._deciding = asyncio.Lock()  # a poll during a takeover would let the manager lead
        self._has_ended = self._is_testing = self._is_stopping = False
        self._suspected: ClusterState | None = None  # the copy, while the manager does not answer
        self._inquiry: asyncio.Task[Testimony] | None = None
        self._testified: Testimony | None = None  # the last inquiry since the last poll
        self._skips_poll = False  # a poll of a silent host could last for this host's whole turn

    async def step(self) -> None:
        async with self._deciding:
            is_armed = self._is_testing or self.copy.outline.the_pair().is_fenced
            may_fence = is_armed and not self._is_stopping
            skips_poll, self._skips_poll = self._skips_poll, False
            if self._has_ended:
                pause_s = PATIENCE_S
            elif not skips_poll and await self.copy.poll(may_fence=may_fence):
                pause_s = self.copy.pause_s
                await self._end_suspicion()
            else:
                pause_s = await self._take_over_if_safe()
        await self._pause(pause_s)

    async def _end_suspicion(self) -> None:
        inquiry, self._inquiry, self._testified, self._suspected = self._inquiry, None, None, None
        await cancel_all(inquiry)
        await self._fencer.forget()

    async def _pause(self, pause_s: float) -> None:
        """Ends early if the manager is gone. After a boot, it waits for the next poll."""
        for _ in range(round(pause_s / _RETRY_S)):
            await self._clock.sleep(_RETRY_S)
            if self._identity.manager not in self._peers.connected():
                return

    async def leave(self) -> None:
        """Gives up the right to take over, at the end of this host's shutdown."""
        self._has_ended, had_ended = True, self._has_ended
        with suppress(VastskyError, TimeoutError):  # the manager's hold then runs out
            async with asyncio.timeout(_ARMING_S), self._deciding:
                if not had_ended:
                    await self.copy.release()

    async def disarm(self) -> None:
        """Shortens the manager's hold before vastskyd stops. The next one cannot use it."""
        self._is_stopping = True
        if self.copy.window_left_s > 0 or self.copy.outline.the_pair().is_fenced:
            with suppress(TimeoutError):
                async with asyncio.timeout(PATIENCE_S), self._deciding:
                    if not self._has_ended:  # a poll after a takeover would let the manager lead
                        await self.copy.poll(may_fence=False)

    async def stop(self) -> None:
        await self._end_suspicion()
        await self.copy.stop()

    def has_copy(self) -> bool:
        return self.copy.state is not None

    def explain(self, error: UnreachableError) -> None:
        """Names the command that replaces an unreachable manager."""
        manager = self._identity.manager
        if manager in self._peers.connected() or self.copy.state is None:
            return
        error.hint = (
            f"check vastskyd on {manager}; if that host is off, continue on this standby manager"
            f" with {TAKE_OVER}"
        )
        if self.copy.window_left_s > 0:
            error.hint = (
                f"this standby manager takes over within {self.copy.window_left_s:.0f} s if"
                f" {manager} is silent or hangs, and can be switched off. Otherwise {error.hint}"
            )

    # --- what the hosts know ----------------------------------------------------------------

    def _manager(self) -> Node:
        """Returns the manager's host, at the addresses that this one connects to."""
        identity, outline = self._identity, self.copy.outline
        known = outline.node(identity.manager)
        return replace(known, addresses=identity.manager_addresses, port=identity.manager_port)

    def _usable_copy(self) -> CopyState:
        state, outline, me = self.copy.state, self.copy.outline, self._identity
        if self._has_ended or self.is_departing():
            raise ConflictError("this host is shutting down, or is already taking over")
        if self.copy.is_storing_late:
            raise ConflictError(
                f"the system disk of {me.node} has not finished storing the copy of the records",
                hint="check that disk, and repeat the command",
            )
        if state is None or not outline.cluster:
            raise ConflictError(
                f"{me.node} has no copy of the manager's records",
                hint=f"start {me.manager}; if it is lost, run {FROM_DISKS}",
            )
        cluster = outline.the_cluster()
        if (cluster.manager, cluster.standby_manager) != (me.manager, me.node):
            raise ConflictError(
                f"{me.node} is no longer the standby manager", hint=f"start {me.manager}"
            )
        return state

    async def _ask_hosts(self) -> Testimony:
        """Returns what the other hosts know, and whether this one knows later commits."""
        outline, me = self.copy.outline, self._identity
        knows_later, others = await asyncio.gather(
            self._knows_later(outline.generation["manager"].terms),
            ask_witnesses(self._peers, outline, me.history.number),
        )
        return replace(others, know_later=(*[me.node] * knows_later, *others.know_later))

    async def _testimony(self) -> Testimony:
        """Returns what all reachable hosts know, including this one."""
        is_silent, known = await asyncio.gather(
            self._fencer.is_silent(self._manager()), self._ask_hosts()
        )
        reaches = [self._identity.node] * (not is_silent)
        return replace(known, reach_manager=(*reaches, *known.reach_manager))

    # --- without a command ------------------------------------------------------------------

    async def _take_over_if_safe(self) -> float:
        """Returns the pause before the next poll."""
        copy = self.copy
        if copy.state is None or self.is_departing():
            return _RETRY_S
        if copy.is_handed_over:
            self._usable_copy()
            testimony = await self._testimony()
            if not (testimony.reach_manager or testimony.know_later or self.is_departing()):
                self._take_over(self._complete_records(), testimony, "it has shut down")
            return _RETRY_S
        early_s = copy.answered_s + STANDBY_PROBE_S - self._clock.monotonic_s()
        if early_s > _RETRY_S or copy.window_left_s <= 0 or not copy.outline.the_pair().is_fenced:
            return _RETRY_S
        await self._clock.sleep(max(0.0, early_s))
        await self._fence_if_due()
        return 0.0

    async def _fence_if_due(self) -> None:
        self._usable_copy()
        copy, manager = self.copy, self._manager()
        # A damaged copy must not cost a fence.
        records = self._suspected = self._suspected or self._complete_records()
        self._inquire()

        def standing() -> Standing:
            known = self._inquire()
            may_lead = known is not None and not (known.know_later or self.is_departing())
            return Standing(
                is_manager=False,
                quiet_s=self._clock.monotonic_s() - copy.answered_s,
                left_s=copy.window_left_s if may_lead else 0.0,
                announces_stop=copy.announces_stop,
                is_seen=bool(known and known.reach_manager),
            )

        step = await self._fencer.examine(manager, records, copy.answered_s, standing)
        self._skips_poll = self._fencer.was_silent and not step
        is_off = step and await self._fencer.power_cycle(manager, step, copy.window_left_s)
        if step and is_off and self._testified and copy.window_left_s > 0:
            why = f"it had stopped answering, and was switched off with {step[0].agent}"
            self._take_over(records, self._testified, why)

    def _inquire(self) -> Testimony | None:
        """Returns the latest testimony. A host that does not answer must not delay the probes."""
        inquiry = self._inquiry
        if inquiry is None or inquiry.done():
            self._inquiry = asyncio.create_task(self._ask_hosts(), name="witnesses")
            self._testified = None if inquiry is None else inquiry.result()
        return self._testified

    # --- commands ---------------------------------------------------------------------------

    async def take_over(self, request: requests.TakeOver) -> views.Takeover:
        async with self._deciding:
            state, manager = self._usable_copy(), self._identity.manager
            testimony = await self._testimony()
            if reached_by := ", ".join(testimony.reach_manager):
                raise ConflictError(
                    f"{manager} is running: it answers {reached_by}",
                    hint=f"start vastskyd on {manager}, or repair the network. To move the manager,"
                    f" shut {manager} down",
                )
            records = self._complete_records()
            view = self._assess(state, records, testimony)
            if view.risks and not (request.force or request.dry_run):
                raise ConflictError(
                    "; ".join(view.risks), hint=f"start {manager}, or accept that with --force"
                )
            if not request.dry_run:
                how = "forced the takeover" if view.risks else "confirmed that it is off"
                self._take_over(records, testimony, f"the administrator has {how}")
            return view

    def _assess(
        self, state: CopyState, records: ClusterState, testimony: Testimony
    ) -> views.Takeover:
        me, note = self._identity, self._ports.files.note()
        doubt = ""
        if state.released:
            doubt = f"{me.node} has shut down since its copy was current"
        elif state.boot_id != self._boot_id:
            doubt = f"{me.node} has rebooted since its copy was current"
        elif note.is_outdated or not state.is_synchronous:
            doubt = f"{me.node} has not kept its copy current"
        polled_s = max(state.requested_s, note.polled_s)
        return assess(records, testimony, polled_s, polled_s + PATIENCE_S, doubt)

    async def test_fence(self, request: requests.FenceNode) -> views.FenceTest:
        self._usable_copy()
        manager = self._manager()
        pair = self.copy.outline.the_pair()
        number, step = await self._fencer.prepare_test(pair, manager, request)
        if not request.dry_run:
            self._is_testing = True
            try:
                await self._test(manager, step)
            finally:
                self._is_testing = False
        return views.FenceTest(node=manager.id, agent=step[0].agent, device=number, took_over=True)

    async def _test(self, manager: Node, step: Step) -> None:
        """Takes over as after a fence, so the manager must first have begun its longer hold."""
        end_s = self._clock.monotonic_s() + _ARMING_S
        while self.copy.silence_s > PATIENCE_S and self._clock.monotonic_s() < end_s:
            await self._clock.sleep(_RETRY_S)
        async with self._deciding:
            self._usable_copy()
            testimony = await self._testimony()
            if self.copy.silence_s > _ARMING_S or testimony.know_later:
                raise ConflictError(
                    f"{self._identity.node} has no current copy of the records, and could not take"
                    " over",
                    hint="see `vastskyctl status`",
                )
            records = self._complete_records()
            await self._fencer.test(manager, step)
            if self.copy.window_left_s <= 0:
                raise ConflictError(
                    f"{step[0].agent} is too slow for an automatic takeover",
                    hint=f"wait until {manager.id} has booted, or run {TAKE_OVER}",
                )
            why = f"it was switched off with {step[0].agent} as a test"
            self._take_over(records, testimony, why, tested=step)

    # --- taking over ------------------------------------------------------------------------

    def _complete_records(self) -> ClusterState:
        records = self.copy.read()
        if records.the_cluster().ca.ends_s and not records.authority:
            raise ConflictError(
                f"{self._identity.node} has not received the cluster's CA",
                hint=f"start {self._identity.manager}; if it is lost, run {FROM_DISKS}",
            )
        return records

    def _take_over(
        self, copy: ClusterState, testimony: Testimony, why: str, tested: Step = ()
    ) -> None:
        """Until the identity is stored, which comes last, this host remains the standby."""
        self._usable_copy()  # a shutdown may have begun meanwhile
        me, files, now_s = self._identity, self._ports.files, self._clock.now_s()
        log.warning("taking over from the manager %s, because %s", me.manager, why)
        records = take_over(copy, testimony, me.history, now_s, why, tested)
        rows = {(kind, key): content for kind, key, content in files.copy_rows()}
        for name in records.deletes():
            rows.pop(name, None)
        rows |= {(kind, key): content for kind, key, content in records.puts()}
        try:
            self._install(records, tuple((*name, each) for name, each in rows.items()))
        except VastskyError:
            files.retire_database()
            raise
        self._has_ended = True

    def _install(self, records: ClusterState, rows: tuple[tuple[str, str, bytes], ...]) -> None:
        me, files, database = self._identity, self._ports.files, self._ports.database
        if kept := records.authority.get("ca"):
            files.install_ca(kept.texts)
        database.replace(rows, self._clock.now_s())
        database.save_access(access_of(records))
        files.save_lead(Lead(boot_id=self._boot_id, alone=True))
        self.change_identity(
            replace(
                me,
                roles=with_manager_role(me.roles, True),
                manager=me.node,
                manager_addresses=me.addresses,
                manager_port=me.port,
                standby_manager=me.manager,
                history=records.the_cluster().history,
            )
        )
