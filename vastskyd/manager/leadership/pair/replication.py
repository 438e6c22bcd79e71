"""Holds each commit of the manager until its standby manager has stored it.

The standby polls, and each poll confirms the previous answer. After a poll, the manager keeps a
*hold*, during which it does not continue alone unless the standby withdraws or is switched off.
docs/internals/safety.md explains why a takeover then loses no commit.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.leadership.pair.record_feed import RecordFeed, refusal
from vastskyd.model.errors import ConflictError, NotLeadingError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.pair_requests import (
    HOLD_S,
    PATIENCE_S,
    POLL_S,
    FollowRecords,
    RecordChanges,
    StandbyRequest,
    Withdraw,
)
from vastskyd.model.state.pair_report import CopyCondition
from vastskyd.ports.host import Clock
from vastskyd.ports.pair import Lead, PairFiles
from vastskyd.ports.store import Store

log = logging.getLogger(__name__)

_TERM_DIGITS = 16
_CAUSE_LENGTH_MAX = 300
# A restart of either host's vastskyd interrupts the copy for less than this.
_COPYING_S = 30.0
# Polls that confirm nothing renew the hold for this long, so that commits cannot wait for ever.
_STALLED_S = 10.0
# The changes for a standby that has stopped polling are kept this long.
_ABANDONED_S = 600.0
# A minimum, because a rounded timeout of zero would make a loop spin.
_WAIT_MIN_S = 0.01
# The poll for the second answer shows that the first has arrived.
_LAST_ANSWERS = 2


class Replication:
    """While `is_paired`, commits wait for the standby. Its last poll arrived at `polled_s`, and the
    hold runs from `heard_s`. `lives` counts the runs of its services that have sent a request."""

    def __init__(self, standby: NodeId, files: PairFiles, clock: Clock, boot_id: str) -> None:
        self._standby = standby
        self._files = files
        self._clock = clock
        self._boot_id = boot_id
        self._lead = files.lead() or Lead(alone=True)
        self.has_booted_alone = self._lead.alone and self._lead.boot_id != boot_id
        self.is_paired = not self._lead.alone
        self.cause = ""
        """Why the standby has last withdrawn."""
        # An earlier daemon may have answered a poll just now.
        self.polled_s = self.heard_s = self._synchronized_s = clock.monotonic_s()
        self.lives = 0
        self._last_request = ("", 0)
        self._behind_s = math.inf  # the first poll since the last one that showed progress
        self._feed = RecordFeed()
        self._last_alone = 0  # the number of the last commit that did not wait for the standby
        self._store: Store | None = None
        self._storing = asyncio.Lock()
        self._storing_s = math.inf  # when the commit in progress has begun
        self._changed = asyncio.Event()
        self._has_left = self._has_stopped = self._is_stopping = False
        self._last_answers = 0  # the answers since this vastskyd has begun to stop
        self._is_synchronous = False  # the standby has stored that commits wait for it

    @property
    def may_lead(self) -> bool:
        """Whether the standby cannot have taken over without force."""
        is_certain = self._lead.alone or self._lead.boot_id == self._boot_id
        return is_certain and not (self._has_left or self._has_stopped)

    @property
    def is_waiting(self) -> bool:
        """Whether this manager has started, and waits to hear from its standby."""
        return not (self.may_lead or self._has_left or self._has_stopped)

    @property
    def waits_after_boot(self) -> bool:
        return not self._lead.alone

    @property
    def must_fence(self) -> bool:
        """Whether only a power-off of the standby ends the hold early."""
        return self.is_paired and self._lead.may_fence and self.may_lead

    @property
    def hold_left_s(self) -> float:
        hold_s = HOLD_S if self._lead.may_fence else PATIENCE_S
        return self.heard_s + hold_s - self._clock.monotonic_s()

    @property
    def blocked_s(self) -> float:
        """For how long a commit has waited for this host's own disk."""
        return max(0.0, self._clock.monotonic_s() - self._storing_s)

    def condition(self) -> CopyCondition:
        now_s = self._clock.monotonic_s()
        is_current = self.is_paired and self._is_synchronous and self._feed.confirmed >= 0
        if is_current and now_s - self.heard_s < _COPYING_S:
            self._synchronized_s = self.heard_s
            return CopyCondition.SYNCHRONIZED
        is_recent = now_s - self._synchronized_s < _COPYING_S
        return CopyCondition.COPYING if is_recent and not self.cause else CopyCondition.OUTDATED

    def expect_copy(self) -> None:
        """Gives a standby that cannot poll yet the usual time for its next copy."""
        self._synchronized_s, self.cause = self._clock.monotonic_s(), ""

    # --- commits ----------------------------------------------------------------------------

    def around(self, store: Store) -> Store:
        """Returns the store with replicated commits. It replaces the previous one."""
        self._store = store
        self._feed.end_term()  # the outcome of the last commit may be unknown
        return _ReplicatedStore(store, self)

    async def commit(
        self,
        store: Store,
        puts: tuple[tuple[str, str, bytes], ...],
        deletes: tuple[tuple[str, str], ...],
    ) -> None:
        async with self._storing:
            self._check_leading()
            self._storing_s = self._clock.monotonic_s()
            try:
                await store.commit_in_thread(puts, deletes)
            finally:
                self._storing_s = math.inf
            self._feed.note_commit(puts, deletes)
            number = self._feed.number
        self._notify()
        while self.is_paired and self._feed.confirmed < number:
            self._check_leading()
            if (left_s := self.hold_left_s) > 0:
                await self.wait(left_s)
            else:
                self.continue_alone("it has stopped answering")

    def _check_leading(self) -> None:
        if not self.may_lead:
            raise NotLeadingError("the manager has stopped, or waits for its standby manager")

    def continue_alone(self, why: str, *, is_off: bool = False) -> None:
        """Ends the hold. With `is_off`, the standby has shut down or lost its power, so the manager
        does not wait for it after a boot either."""
        lead = Lead(boot_id=self._boot_id, alone=True) if is_off else self._lead
        self._relax(replace(lead, may_fence=False, is_replicated=False))
        if self.is_paired:
            log.warning("continuing without the standby manager %s: %s", self._standby, why)
        self.is_paired, self._behind_s = False, math.inf
        self._feed.end_term()

    def allow_start(self) -> None:
        """Lets this manager lead until its host boots again. The hold continues."""
        if not self._has_left:
            self._relax(replace(self._lead, boot_id=self._boot_id))

    def end_term_if_abandoned(self) -> None:
        if self._clock.monotonic_s() - self.heard_s > _ABANDONED_S and self._feed.term:
            self._feed.end_term()

    # --- the standby's requests -------------------------------------------------------------

    async def answer(self, request: FollowRecords) -> RecordChanges:
        changes = await self._changes_for(request)
        if self._is_stopping and not changes.next_offset:
            self._last_answers += 1
            self._notify()
        return replace(changes, announces_stop=not self._is_stopping)

    async def _changes_for(self, request: FollowRecords) -> RecordChanges:
        self._check_order(request)
        if self._is_stalled(request):
            return refusal("the records do not reach it; check the network and its MTU")
        self._save(replace(self._lead, may_fence=request.may_fence))
        self.polled_s = self.heard_s = self._clock.monotonic_s()
        self._notify()
        if request.offset:
            return self._feed.page(request.term, request.batch, request.offset)
        if not request.term or request.term != self._feed.term:
            return await self._complete_copy(request)
        is_new = not self.is_paired
        self._confirm(request.number)
        if request.number == self._feed.number and not is_new:
            await self._await_commit()
        self._check_current(request)
        if request.term != self._feed.term:
            raise ConflictError("the manager has continued alone")
        return self._feed.changes(handed_over=self._has_left)

    def _is_stalled(self, request: FollowRecords) -> bool:
        feed, now_s = self._feed, self._clock.monotonic_s()
        is_of_term = bool(request.term) and request.term == feed.term and not request.offset
        has_advanced = is_of_term and (
            feed.confirmed < request.number or request.number == feed.number
        )
        is_behind = self.is_paired and not has_advanced
        self._behind_s = min(self._behind_s, now_s) if is_behind else math.inf
        return now_s - self._behind_s > _STALLED_S

    async def _await_commit(self) -> None:
        number, end_s = self._feed.number, self._clock.monotonic_s() + POLL_S
        while self._feed.number == number and (left_s := end_s - self._clock.monotonic_s()) > 0:
            if self._is_stopping and self._last_answers < _LAST_ANSWERS:
                return
            await self.wait(left_s)

    async def _complete_copy(self, request: FollowRecords) -> RecordChanges:
        async with self._storing:
            self._check_current(request)
            if self._store is None:
                raise ConflictError("the manager has no records")
            term = self._clock.new_token(_TERM_DIGITS)
            return self._feed.begin_term(
                term, self._store.rows(), is_synchronous=self.is_paired, handed_over=self._has_left
            )

    def _confirm(self, number: int) -> None:
        """The standby has a copy of this term, so it has not taken over."""
        if not self.is_paired:
            self._last_alone = self._feed.number
        lead = replace(self._lead, is_replicated=number >= self._last_alone)
        self._save(lead if self._has_left else replace(lead, boot_id=self._boot_id, alone=False))
        if self.is_paired:
            self.cause = ""
        else:
            log.info("the standby manager %s has a copy of the records", self._standby)
        self._is_synchronous, self.is_paired = self.is_paired, True
        self._feed.confirm(number)
        self._notify()

    def withdraw(self, request: Withdraw) -> None:
        self._check_order(request)
        self.cause = request.cause[:_CAUSE_LENGTH_MAX]
        self.continue_alone(self.cause or "it is shutting down", is_off=request.is_final)
        if request.allows_start:
            self.allow_start()

    def _check_order(self, request: StandbyRequest) -> None:
        life, sequence = self._last_request
        if request.life == life and request.sequence <= sequence:
            raise ConflictError("a later request of the standby manager has overtaken this one")
        self.lives += request.life != life
        self._last_request = request.life, request.sequence

    def _check_current(self, request: StandbyRequest) -> None:
        """Restarts the hold as the answer leaves, because the standby needs time to store it."""
        if self._last_request != (request.life, request.sequence) or self._has_stopped:
            raise ConflictError("the standby manager has sent another request")
        self.heard_s = self._clock.monotonic_s()

    # --- the end of the lead ----------------------------------------------------------------

    async def announce_stop(self) -> None:
        """Keeps the standby from taking this vastskyd for hung when it has stopped."""
        self._is_stopping, end_s = True, self._clock.monotonic_s() + PATIENCE_S
        self._notify()
        while self.must_fence and self._last_answers < _LAST_ANSWERS:
            if (left_s := end_s - self._clock.monotonic_s()) <= 0:
                log.warning("the standby manager %s has not confirmed the stop", self._standby)
                return
            await self.wait(left_s)

    async def hand_over(self) -> None:
        """Stops leading at the end of a shutdown, so that the standby takes over. A manager whose
        standby has no current copy leads again when it returns."""
        self._is_stopping = True
        async with self._storing:
            if not (self.is_paired and self._feed.term and self.may_lead):
                return
            self._save(replace(self._lead, boot_id=""))
            self._has_left = True
            self._feed.note_commit((), ())
        self._notify()
        end_s = self._clock.monotonic_s() + PATIENCE_S
        while self.is_paired and self._feed.confirmed < self._feed.number:
            if (left_s := end_s - self._clock.monotonic_s()) <= 0:
                log.warning("the standby manager %s has not confirmed the hand-over", self._standby)
                return
            await self.wait(left_s)

    def stop(self) -> None:
        """Fails the commits that wait, which would otherwise delay the end of the manager."""
        self._has_stopped = True
        self._notify()

    # --- helpers ----------------------------------------------------------------------------

    def _save(self, lead: Lead) -> None:
        if lead != self._lead:
            self._files.save_lead(lead)
            self._lead = lead

    def _relax(self, lead: Lead) -> None:
        """Adopts a lead that permits more. If it cannot be stored, the next daemon only waits,
        but must not find the claim that the standby has every commit."""
        try:
            self._save(lead)
        except VastskyError as error:
            log.warning("%s", error.message)
            if self._lead.is_replicated and not lead.is_replicated:
                self._files.spoil_lead()
            self._lead = lead
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait(self, timeout_s: float = math.inf) -> None:
        """Waits for any change of this object's state."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(_WAIT_MIN_S, min(timeout_s, POLL_S))):
                await self._changed.wait()


class _ReplicatedStore:
    """Implements ports.store.Store."""

    def __init__(self, store: Store, replication: Replication) -> None:
        self._store = store
        self._replication = replication

    def rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        return self._store.rows(kind)

    def commit(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        raise TypeError("a commit must wait for the standby manager")

    async def commit_in_thread(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        await self._replication.commit(self._store, puts, deletes)
