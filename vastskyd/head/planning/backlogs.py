"""Decides from I/O counters whether a leg's requests wait for a busy disk or for a stalled one.

How long a request waits depends on the queue before it, so time counts only while the disk does not
keep up a healthy rate. A leg is then compared with the others of its segment: a single slow disk
is dropped, and uniformly slow disks stay usable.
"""

import math
from collections import Counter, deque
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from vastskyd.model.cluster.disks import BUSY_REQUESTS_S
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import LegSpec, SegmentSpec
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, LegPath

SAMPLE_S = 0.5
STALL_S = 3
"""A leg counts as disconnected after this long without progress."""
_RATE_SAMPLES = 4
_DRAIN_S = 10.0
# Load does not explain that a path completes nothing for this long: a request or thread is stuck.
_STARVED_S = 20.0
_LAG_MEMORY_S = 30.0
_REPEAT_MEMORY_S = 180.0
# Each attempt to resync a leg that is too slow pauses the writes again.
_STAY_OUT_S = 60.0
# The kernel ends a connection at its request timeout.
_RETRIES_MAX_S = 0.75 * REQUEST_TIMEOUT_S


class Stall(msgspec.Struct, frozen=True):
    """A connection that ended at `at_s` with overdue requests. The leg's timeout runs from
    `since_s`. `timeout_s` is for its next connection, if only the kernel can end that."""

    at_s: float
    since_s: float
    timeout_s: int
    is_repeated: bool

    def is_recent(self, now_s: float) -> bool:
        return now_s < self.at_s + _REPEAT_MEMORY_S

    def keeps_out(self, now_s: float) -> bool:
        return self.is_repeated and now_s < self.at_s + _STAY_OUT_S


@dataclass(eq=False)
class Backlog:
    """The requests of a leg's path. Those that were in flight at `since_s` have completed when
    `done` reaches `target`. `excused_s` is when load last explained the wait, `unexcused_s` when
    the leg's host last denied that, and `blamed_s` when it last found the disk itself stalled.
    `leg` and `segment` are None if the leg is unwanted."""

    path: LegPath
    leg: LegSpec | None = None
    segment: SegmentSpec | None = None
    done: int | None = None
    target: int = 0
    since_s: float = math.inf
    excused_s: float = -math.inf
    unexcused_s: float = -math.inf
    blamed_s: float = -math.inf
    completed_s: float = -math.inf

    @property
    def disk(self) -> str:
        """An older manager does not name the disk."""
        return (self.leg.disk if self.leg else None) or self.path.name.extent

    def sample(self, done: int, in_flight: int, now_s: float) -> int:
        """Returns how many requests have completed since the last sample."""
        before, self.done = self.done, done
        if done != before:
            self.completed_s = now_s
        if not in_flight:
            self.target, self.since_s = 0, math.inf
        elif done >= self.target:
            self.target, self.since_s = done + in_flight, now_s
        return 0 if before is None else max(0, done - before)

    def excuse(self, now_s: float) -> None:
        if now_s < max(self.since_s, self.completed_s) + _STARVED_S:
            self.excused_s = now_s

    def stalled_s(self, now_s: float) -> float:
        return now_s - max(self.since_s, self.excused_s)

    def lost_s(self, now_s: float) -> float:
        """Returns the time from which the leg's timeout runs if it is cut now."""
        return now_s - max(0.0, self.stalled_s(now_s) + SAMPLE_S - STALL_S)

    def tolerated_s(self, leg_timeout_s: float) -> float:
        """Returns how long the leg alone may stall. With parity, a write consists of several
        requests in a row. An administrator who lets legs wait longer accepts slower requests."""
        if self.segment is None:
            return STALL_S
        has_parity = self.segment.parity is not None or is_journal(self.segment.index)
        return max(STALL_S + (0 if has_parity else min(STALL_S, leg_timeout_s)), leg_timeout_s / 3)


class _Lag(NamedTuple):
    """The longest wait for a disk in one sample, and the longest that load does not explain."""

    at_s: float
    waited_s: float = 0.0
    stalled_s: float = 0.0


@dataclass
class _Grace:
    """A disk's time to fail a read, from `since_s`. So that a slow disk is still dropped, it covers
    one stall, and is not soon repeated, unless it `is_free` because a request has failed."""

    since_s: float
    is_free: bool = False
    has_answered: bool = False

    def is_over(self, leg_timeout_s: float, now_s: float) -> bool:
        return self.is_free and now_s + SAMPLE_S / 2 >= self.since_s + leg_timeout_s

    def leads_to(self, each: Backlog, leg_timeout_s: float) -> bool:
        return not self.has_answered or each.since_s < self.since_s + 2 * leg_timeout_s


class Backlogs:
    """`paths` has the legs with a live path, and `stalls` their last stalls. `busy` are the disks
    and hosts that complete this head's requests at a healthy rate."""

    def __init__(self) -> None:
        self.paths: dict[ExtentId, Backlog] = {}
        self.stalls: dict[ExtentId, Stall] = {}
        self.busy: set[str] = set()
        self._completed: deque[tuple[float, Counter[str]]] = deque(maxlen=_RATE_SAMPLES + 1)
        self._lags: dict[str, list[_Lag]] = {}
        self._graces: dict[str, _Grace] = {}
        self._scrubbed: set[str] = set()

    def sample(self, counts: Iterable[tuple[Backlog, int, int]], now_s: float) -> list[Backlog]:
        """Takes the completed and in-flight requests of paths. Returns those that wait."""
        completed, waiting = Counter[str](), []
        for each, done, in_flight in counts:
            if count := each.sample(done, in_flight, now_s):
                completed[each.disk] += count
                completed[each.leg.node if each.leg else ""] += count
            if in_flight:
                waiting.append(each)
        self._completed.append((now_s, completed))
        for disk, grace in [*self._graces.items()]:
            grace.has_answered |= disk in completed
            if now_s >= grace.since_s + _REPEAT_MEMORY_S:
                del self._graces[disk]
        if not waiting:
            return []
        (first_s, _), *later = self._completed
        totals = sum((counted for _, counted in later), Counter[str]())
        least = BUSY_REQUESTS_S * (now_s - first_s)
        self.busy = {key for key in completed if later and totals[key] >= least}
        for each in waiting:
            if each.disk in self.busy:
                each.excuse(now_s)
        self._note_lags(waiting, now_s)
        self._scrubbed = {each.disk for each in waiting if each.segment and each.segment.scrub}
        return waiting

    def _note_lags(self, waiting: list[Backlog], now_s: float) -> None:
        new: dict[str, _Lag] = {}
        for each in waiting:
            _, waited_s, stalled_s = new.get(each.disk, _Lag(now_s))
            waited_s = max(waited_s, now_s - each.since_s)
            new[each.disk] = _Lag(now_s, waited_s, max(stalled_s, each.stalled_s(now_s)))
        self._lags = {
            disk: recent
            for disk, lags in self._lags.items()
            if (recent := [lag for lag in lags if now_s < lag.at_s + _LAG_MEMORY_S])
        }
        for disk, lag in new.items():
            self._lags.setdefault(disk, []).append(lag)

    def _lag_s(self, other: Backlog, each: Backlog) -> float:
        """Returns the wait of `other` with which `each` is compared. A disk that completes nothing,
        and is not busy according to its host, may hang. Neither the other's load counts for it, nor
        a slowness that has ended."""
        lags = self._lags.get(other.disk, ())
        may_be_busy = each.unexcused_s <= max(each.since_s, each.excused_s)
        if may_be_busy or any(each.disk in completed for _, completed in self._completed):
            return max((lag.waited_s for lag in lags), default=0.0)
        since_s = each.since_s - 2 * SAMPLE_S if other.completed_s >= each.since_s else -math.inf
        return max((lag.stalled_s for lag in lags if lag.at_s >= since_s), default=0.0)

    def _lag_of_others_s(self, each: Backlog) -> float:
        """Returns how long enough other legs take for a request; infinity if too few work."""
        if each.segment is None:
            return 0.0
        others, needed = other_legs(each.segment, each.path.name.extent)
        paths = (self.paths[leg.extent] for leg in others if leg.extent in self.paths)
        lags = sorted(self._lag_s(other, each) for other in paths)
        return lags[needed - 1] if len(lags) >= needed else math.inf

    def limit_s(self, each: Backlog, leg_timeout_s: float, now_s: float) -> float:
        """Returns how long the leg may stall. An indispensable one is disconnected once, because
        its export server may hang."""
        tolerated_s, others_s = each.tolerated_s(leg_timeout_s), self._lag_of_others_s(each)
        last = self.stalls.get(each.path.name.extent)
        if others_s == math.inf and not (last and last.is_recent(now_s)):
            return tolerated_s
        return max(tolerated_s, others_s + min(others_s, tolerated_s))

    def spares(self, each: Backlog, leg_timeout_s: float, now_s: float) -> bool:
        """Returns whether an overdue connection stays, because its disk may be retrying a bad
        sector, and a cut would hide the error. The leg's timeout runs nevertheless."""
        if each.segment is None or each.blamed_s < each.since_s:
            return False
        grace = self._graces.get(each.disk)
        if grace is None or grace.is_over(leg_timeout_s, now_s):
            grace = self._graces[each.disk] = _Grace(each.lost_s(now_s))
        length_s = min(leg_timeout_s * (2 if each.disk in self._scrubbed else 1), _RETRIES_MAX_S)
        is_same = grace.is_free or not grace.has_answered or each.since_s <= grace.since_s
        # The search for an idle volume lasts longer than other volumes may wait.
        until_s = min(grace.since_s + length_s, each.lost_s(now_s) + 2 * leg_timeout_s)
        return is_same and now_s + SAMPLE_S / 2 < until_s

    def wait_idly(self, each: Backlog, now_s: float) -> None:
        """Lets the disk retry a bad sector while only a scrub waits for it."""
        if each.blamed_s >= each.since_s and now_s < each.since_s + _RETRIES_MAX_S:
            each.excused_s = now_s

    def note_search(self, extent: ExtentId, now_s: float) -> None:
        """A search for bad sectors stalls the disk's other legs too."""
        if each := self.paths.get(extent):
            self._graces[each.disk] = _Grace(now_s, is_free=True)

    def end(self, each: Backlog, leg_timeout_s: float, now_s: float) -> None:
        """Notes that the path has died or is being cut, and starts the leg's timeout."""
        extent, waited_s = each.path.name.extent, now_s - each.since_s + SAMPLE_S
        if waited_s < STALL_S - SAMPLE_S:
            return
        last, stalled_s = self.stalls.get(extent), each.stalled_s(now_s) + SAMPLE_S
        timeout_s = min(REQUEST_TIMEOUT_S, round(2 * waited_s))
        if 2 * self._lag_of_others_s(each) >= waited_s or stalled_s < STALL_S - SAMPLE_S:
            # It is merely as slow as the others, or busy, and needs time to drain.
            self.stalls[extent] = Stall(now_s, now_s + _DRAIN_S, timeout_s, False)
            return
        since_s, grace = each.lost_s(now_s), self._graces.get(each.disk)
        if grace and not grace.is_free and grace.leads_to(each, leg_timeout_s):
            since_s = min(since_s, grace.since_s)
        if last and each.since_s < last.at_s + 2 * leg_timeout_s:
            since_s = min(since_s, last.since_s)
        timeout_s = min(timeout_s, int(each.tolerated_s(leg_timeout_s)))
        self.stalls[extent] = Stall(now_s, since_s, timeout_s, bool(last and last.is_recent(now_s)))


def other_legs(segment: SegmentSpec, extent: ExtentId) -> tuple[list[LegSpec], int]:
    """Returns the other in-sync legs, and how many of them the segment needs."""
    others = [leg for leg in segment.legs if leg.state is LegState.IN_SYNC and leg.extent != extent]
    return others, segment.parity.data_legs if segment.parity else 1
