"""Keeps the standby manager's copy of the records current, or tells the manager that it cannot."""

import asyncio
import logging
import math
from collections.abc import Sequence
from contextlib import suppress

import msgspec
from msgspec.structs import replace

from vastskyd.manager.state.cluster_state import ClusterState, read
from vastskyd.model.ages import lacks
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import ConflictError, DamagedError, VastskyError
from vastskyd.model.protocol.pair_requests import (
    PATIENCE_S,
    WINDOW_S,
    Change,
    FollowRecords,
    RecordChanges,
    Withdraw,
)
from vastskyd.model.units import GIB
from vastskyd.ports.host import Clock
from vastskyd.ports.pair import CopyNote, CopyState, PairFiles
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

# The records of 100,000 volumes take a tenth of this.
COPY_MAX_BYTES = GIB
_CALL_S = 5.0
_LIFE_DIGITS = 16
# How long the manager may wait for this host's disk. With fencing it is longer, because a
# withdrawal also suspends the automatic takeover.
_STORE_S, _FENCED_STORE_S = 0.8 * PATIENCE_S, 5.0
# So many stores in a row that take this long delay a failover by more than ten seconds.
_SLOW_S, _SLOW_STORES_MAX = 1.5, 3
_TOO_SLOW = "its system disk is too slow"
# Nothing waits for a copy that is not synchronous, unless the manager boots meanwhile.
_BACKGROUND_STORE_S = 60.0
# Each new attempt can delay the manager again, so the pause doubles while failures recur.
_PAUSE_FIRST_S, _PAUSE_MAX_S, _RECURRENCE_S = 1.0, 60.0, 300.0
# A host may need minutes to go down after its vastskyd has stopped.
_HAND_OVER_S = 600.0
_OUTLINE = ("cluster", "generation", "nodes", "pair")


class _OlderRecordsError(ConflictError):
    """The manager's database was rolled back, so this copy is the better one."""


class _Contact(msgspec.Struct, frozen=True):
    """When a poll was sent, by both clocks."""

    monotonic_s: float
    wall_s: float


class RecordCopy:
    """`problem` says why the copy is not current, and `pause_s` how long to wait before the next
    poll. The last answer was stored at `answered_s`, and had the flag `announces_stop`."""

    def __init__(
        self, identity: Identity, files: PairFiles, peers: Peers, clock: Clock, boot_id: str
    ) -> None:
        self._manager, self._history = identity.manager, identity.history.number
        self._files = files
        self._peers = peers
        self._clock = clock
        self._boot_id = boot_id
        self._life, self._sequence = clock.new_token(_LIFE_DIGITS), 0
        self._position = ("", 0)
        self._slow_stores = 0
        self._contact: _Contact | None = None
        self._failed_s, self._last_pause_s = -math.inf, 0.0
        self.problem, self.pause_s = "", 0.0
        self.answered_s, self.announces_stop = -math.inf, False
        self._outline = ClusterState()
        self._late_store: asyncio.Task[None] | None = None

    @property
    def outline(self) -> ClusterState:
        """The copy's records of the cluster and its hosts. A full disk hides them for a while."""
        if not self._outline.cluster:
            with suppress(VastskyError):  # the next copy replaces it
                self._read_outline()
        return self._outline

    @property
    def state(self) -> CopyState | None:
        state = self._files.copy_state()
        return state if state and state.history == self._history else None

    @property
    def is_handed_over(self) -> bool:
        """Whether the manager has stopped, and cannot have led since. Its administrator may have
        started it while this host was off."""
        state, now_s = self.state, self._clock.now_s()
        if state is None or not state.handed_over or self._files.note().is_outdated:
            return False
        return state.boot_id == self._boot_id and abs(now_s - state.requested_s) < _HAND_OVER_S

    def read(self) -> ClusterState:
        return read(self._files.copy_rows())

    def _read_outline(self) -> None:
        kinds = _OUTLINE if self.state else ()
        self._outline = read(row for kind in kinds for row in self._files.copy_rows(kind))

    @property
    def silence_s(self) -> float:
        """The time since the last poll on which an automatic takeover may rest. The monotonic clock
        stops while a host is suspended, and the other one may be set."""
        if (contact := self._contact) is None:
            return math.inf
        wall_s = abs(self._clock.now_s() - contact.wall_s)
        return max(self._clock.monotonic_s() - contact.monotonic_s, wall_s)

    @property
    def window_left_s(self) -> float:
        return WINDOW_S - self.silence_s

    # --- polling ----------------------------------------------------------------------------

    async def poll(self, *, may_fence: bool) -> bool:
        """Fetches and stores the next changes. Returns whether the manager has answered."""
        self.pause_s = 0.0
        if await self._is_disk_hung():
            return True
        if not may_fence:  # this poll shortens the manager's hold
            self._contact = None
        try:
            batch, sent = await self._fetch(may_fence)
        except DamagedError as error:
            await self._give_up(error.message)
            return True
        except VastskyError as error:
            log.debug("polling the manager: %s", error.message)
            return False
        self.announces_stop = batch.announces_stop
        if batch.refusal:
            await self._give_up(batch.refusal)
            return True
        try:
            is_in_time = await self._store(batch, sent, may_fence)
        except VastskyError as error:
            await self._give_up(error.message, is_better=isinstance(error, _OlderRecordsError))
            return True
        if is_in_time:
            self._position = batch.term, batch.number
            self._note_contact(sent, batch.is_synchronous, may_fence)
        else:
            await self._give_up(_TOO_SLOW)
        return True

    async def _fetch(self, may_fence: bool) -> tuple[RecordChanges, _Contact]:
        """Returns a whole batch, and when its last page was requested."""
        term, number = self._position
        request = FollowRecords(
            life=self._life, sequence=0, term=term, number=number, may_fence=may_fence
        )
        changes: list[Change] = []
        size_bytes = 0
        while True:
            sent = _Contact(self._clock.monotonic_s(), self._clock.now_s())
            request = replace(request, sequence=self._next_sequence())
            answer = await self._peers.call(self._manager, request, _CALL_S)
            page = msgspec.convert(answer, RecordChanges)
            changes += page.changes
            size_bytes += sum(len(content or b"") + 1 for _, _, content in page.changes)
            if size_bytes > COPY_MAX_BYTES:
                raise DamagedError("the manager's records are larger than 1 GiB")
            if page.next_offset <= request.offset or not page.changes:
                return replace(page, changes=tuple(changes)), sent
            request = replace(request, term=page.term, batch=page.batch, offset=page.next_offset)

    def _next_sequence(self) -> int:
        self._sequence += 1
        return self._sequence

    def _note_contact(self, sent: _Contact, is_synchronous: bool, may_fence: bool) -> None:
        self.answered_s = self._clock.monotonic_s()
        self._contact = sent if is_synchronous and may_fence else None
        if is_synchronous:
            self._files.save_note(CopyNote(polled_s=sent.wall_s))
            self.problem = ""

    # --- storing ----------------------------------------------------------------------------

    async def _store(self, batch: RecordChanges, sent: _Contact, may_fence: bool) -> bool:
        """Returns False if the disk is so slow that this host must withdraw."""
        old = self.state
        new = CopyState(
            history=self._history,
            boot_id=self._boot_id,
            requested_s=sent.wall_s,
            is_synchronous=batch.is_synchronous,
            handed_over=batch.handed_over,
        )
        is_same = old is not None and replace(old, requested_s=sent.wall_s) == new
        if is_same and not (batch.changes or batch.is_complete):
            return True
        if batch.is_complete:
            self._check_age(batch.changes)
        began_s = self._clock.monotonic_s()
        storing = asyncio.create_task(
            self._files.save_copy(new, batch.changes, replace=batch.is_complete), name="copy"
        )
        if not await self._await_disk(storing, _limit_s(batch, may_fence)):
            return False
        is_slow = self._clock.monotonic_s() - began_s > _SLOW_S
        if batch.is_synchronous and not batch.handed_over:
            self._slow_stores = self._slow_stores + 1 if is_slow else 0
            return self._slow_stores < _SLOW_STORES_MAX
        return True

    async def _await_disk(self, storing: asyncio.Task[None], limit_s: float) -> bool:
        """Returns whether the store has ended, or raises its error. A late one continues."""
        try:
            await asyncio.wait((storing,), timeout=limit_s)
        finally:
            self._late_store = None if storing.done() else storing
        if storing.done():
            storing.result()
            self._read_outline()
        return storing.done()

    async def _is_disk_hung(self) -> bool:
        """Waits a while for a late store. Withdraws again, because the manager may have booted."""
        with suppress(VastskyError):  # the next store reports it
            if self._late_store and not await self._await_disk(self._late_store, _CALL_S):
                await self._withdraw(_TOO_SLOW)
                return True
        return False

    @property
    def is_storing_late(self) -> bool:
        return self._late_store is not None and not self._late_store.done()

    async def stop(self) -> None:
        await cancel_all(self._late_store)

    def _check_age(self, rows: Sequence[Change]) -> None:
        found = read((kind, key, each) for kind, key, each in rows if kind == "generation" and each)
        theirs, ours = found.generation.get("manager"), self.outline.generation.get("manager")
        if theirs and ours and ours.terms and lacks(theirs.terms, ours.terms[-1][1]):
            raise _OlderRecordsError(
                f"the database of {self._manager} is older than its copy, as after a rollback;"
                f" switch {self._manager} off, and run `vastskyctl cluster take-over --force` on"
                " the standby manager"
            )

    # --- withdrawing ------------------------------------------------------------------------

    async def _give_up(self, cause: str, *, is_better: bool = False) -> None:
        now_s = self._clock.monotonic_s()
        before_s = self._last_pause_s if now_s - self._failed_s < _RECURRENCE_S else 0.0
        self.pause_s = self._last_pause_s = min(_PAUSE_MAX_S, max(_PAUSE_FIRST_S, 2 * before_s))
        self._failed_s = now_s
        await self._withdraw(cause, allows_start=not is_better)

    async def _withdraw(self, cause: str, *, allows_start: bool = True) -> None:
        if cause != self.problem:
            log.warning("this standby manager cannot keep its copy current: %s", cause)
        self.problem, self._contact, self._position = cause, None, ("", 0)
        self._files.save_note(replace(self._files.note(), is_outdated=True))
        await self._send(Withdraw(life="", sequence=0, cause=cause, allows_start=allows_start))

    async def release(self) -> None:
        """Lets the manager continue and boot without this host, which is shutting down."""
        self._contact = None
        if (state := self.state) is not None:
            try:
                await self._files.save_copy(replace(state, released=True, handed_over=False))
            except VastskyError:
                await self._files.discard_copy()
        await self._send(Withdraw(life="", sequence=0, is_final=True))

    async def _send(self, request: Withdraw) -> None:
        with suppress(VastskyError):  # the manager's hold then runs out
            request = replace(request, life=self._life, sequence=self._next_sequence())
            await self._peers.call(self._manager, request, _CALL_S)


def _limit_s(batch: RecordChanges, may_fence: bool) -> float:
    if batch.handed_over or not batch.is_synchronous:  # no commit waits
        return _BACKGROUND_STORE_S
    return _FENCED_STORE_S if may_fence else _STORE_S
