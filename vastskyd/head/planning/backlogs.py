"""Measures from I/O counters whether a leg's requests wait for a busy disk or for a stalled one.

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

from vastskyd.head.planning.leg_needs import other_legs
from vastskyd.model.cluster.disks import BUSY_REQUESTS_S
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import LegSpec, SegmentSpec
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, LegPath

SAMPLE_S = 0.5
STALL_S = 3
"""A leg counts as disconnected after this long without progress."""
_RATE_SAMPLES = 4
# A request was sent up to one sample before it was seen, and the next sample would be too late.
_MARGIN_S = 1.5 * SAMPLE_S
# Load does not explain that a path completes nothing for this long: a request or thread is stuck.
_STARVED_S = 20.0
_LAG_MEMORY_S = 30.0
# The kernel ends a connection at its request timeout.
RETRIES_MAX_S = 0.75 * REQUEST_TIMEOUT_S


class Stall(msgspec.Struct, frozen=True):
    """The oldest unanswered requests of a connection, as sampled at `at_s`. They were first seen at
    `sent_s`, and load does not explain their wait after `since_s`."""

    at_s: float
    sent_s: float
    since_s: float
    others_s: float = 0.0
    """How long enough other legs take for a request; infinity if too few work."""
    answered_s: float = -math.inf
    """When the disk last completed a request of this head."""
    is_checked: bool = False
    """The leg's host has been asked whether it is busy."""
    is_blamed: bool = False
    """It has answered that the disk itself has stalled."""
    is_scrubbed: bool = False
    """A scrub waits for the disk."""
    is_serial: bool = False
    """A write consists of several requests in a row, as with parity."""

    def lasts(self, length_s: float) -> bool:
        return self.at_s - self.since_s + _MARGIN_S >= length_s

    @property
    def lost_s(self) -> float:
        """When the leg began to count as disconnected."""
        return min(self.at_s, self.since_s - SAMPLE_S + STALL_S)

    @property
    def is_shared(self) -> bool:
        """Whether the segment would not be much faster without the leg."""
        return 2 * self.others_s >= self.at_s - self.sent_s + SAMPLE_S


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
    is_cut: bool = False
    """Its requests end with errors, which say nothing about its disk."""

    @property
    def disk(self) -> str:
        """The id of the leg's disk, or that of its extent if the disk is not known."""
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

    def wait_idly(self, now_s: float) -> None:
        """Discounts the time in which only a scrub waits for a disk that may be retrying."""
        if self.blamed_s >= self.since_s and now_s < self.since_s + RETRIES_MAX_S:
            self.excused_s = now_s


class _Lag(NamedTuple):
    """The longest wait for a disk in one sample, and the longest that load does not explain."""

    at_s: float
    waited_s: float = 0.0
    stalled_s: float = 0.0


class Backlogs:
    """`paths` has the legs with a live path. `busy` are the disks and hosts that complete this
    head's requests at a healthy rate."""

    def __init__(self) -> None:
        self.paths: dict[ExtentId, Backlog] = {}
        self.busy: set[str] = set()
        self._completed: deque[tuple[float, Counter[str]]] = deque(maxlen=_RATE_SAMPLES + 1)
        self._lags: dict[str, list[_Lag]] = {}
        self._answered_s: dict[str, float] = {}
        self._scrubbed: set[str] = set()

    def sample(self, counts: Iterable[tuple[Backlog, int, int]], now_s: float) -> list[Backlog]:
        """Takes the completed and in-flight requests of paths. Returns those that wait."""
        completed, waiting = Counter[str](), []
        for each, done, in_flight in counts:
            if (count := each.sample(done, in_flight, now_s)) and not each.is_cut:
                completed[each.disk] += count
                completed[each.leg.node if each.leg else ""] += count
            if in_flight:
                waiting.append(each)
        self._completed.append((now_s, completed))
        self._answered_s |= dict.fromkeys(completed, now_s)
        if len(self._answered_s) > 2 * len(self.paths):  # more than their disks and hosts
            disks = {each.disk for each in self.paths.values()} & self._answered_s.keys()
            self._answered_s = {disk: self._answered_s[disk] for disk in disks}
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
        if each.segment is None:
            return 0.0
        others, needed = other_legs(each.segment, each.path.name.extent)
        paths = (self.paths[leg.extent] for leg in others if leg.extent in self.paths)
        lags = sorted(self._lag_s(other, each) for other in paths)
        return lags[needed - 1] if len(lags) >= needed else math.inf

    def stall(self, each: Backlog, now_s: float, *, is_checked: bool) -> Stall:
        """Describes a path that waits. A short wait is not worth a comparison."""
        stall, segment = Stall(now_s, each.since_s, max(each.since_s, each.excused_s)), each.segment
        if not stall.lasts(STALL_S):
            return stall
        return msgspec.structs.replace(
            stall,
            others_s=self._lag_of_others_s(each),
            answered_s=self._answered_s.get(each.disk, -math.inf),
            is_checked=is_checked,
            is_blamed=each.blamed_s >= each.since_s,
            is_scrubbed=each.disk in self._scrubbed,
            is_serial=segment is None or segment.parity is not None or is_journal(segment.index),
        )
