"""Decides how long I/O waits for a leg.

Only `advance` cuts a live connection, starts a search for bad sectors, or fails a leg. A wait has
one deadline. A state may postpone it up to a common limit, and only progress ends the wait.
"""

import math
from enum import Enum, auto
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from vastskyd.head.planning.backlogs import RETRIES_MAX_S, SAMPLE_S, STALL_S, Stall
from vastskyd.head.planning.observed import LegFailure

NEVER = -math.inf
PROOF_S = 5.0
# A leg that falls behind can supply no block, so its search is worth this pause.
SEARCH_S = 10.0
DRAIN_S = 10.0
# A second I/O error within this time, over a new connection, is blamed on the disk.
ERROR_MEMORY_S = 60.0
STALL_MEMORY_S = 180.0
# Each attempt to resync a leg that is too slow pauses the writes again.
STAY_OUT_S = 60.0
RETRY_S = 5.0
# Enough for a slow host to assemble a segment without a broken leg, if the others suffice.
_ASSEMBLY_S = 30.0
# Hosts in maintenance are expected to be switched off.
_MAINTENANCE_S = 0.5
_SILENT_FACTOR = 0.4
# A parity leg that returns after it was dropped is rebuilt whole, so it gets more leg timeouts.
_PARITY_FACTOR, _PARITY_MAX_S = 2, 30.0
_SLOW_HOSTS_FROM_S = 30.0


class State(Enum):
    WORKING = auto()  # requests are answered, or load explains their wait
    STALLED = auto()  # requests wait without a reason, so the connection is cut
    SEARCHING = auto()  # a request has failed, and a mask may help
    MASKED = auto()  # the search has found bad sectors
    DISCONNECTED = auto()  # the connection has died or was cut
    PROVING = auto()  # a new path has not answered its first requests yet
    FAILED = auto()  # the leg is dropped as soon as the quorum allows


class Path(Enum):
    WORKS = auto()
    ERROR = auto()  # a request has failed on a live connection
    DEAD = auto()
    UNMAPPED = auto()  # the leg has no device


class Search(Enum):
    IMPOSSIBLE = auto()
    POSSIBLE = auto()
    RUNNING = auto()
    FOUND = auto()  # its result is being applied
    IN_VAIN = auto()


class Need(Enum):
    """Whether the segment can do without the leg."""

    REDUNDANT = auto()
    LAST = auto()
    ONLY_COPY = auto()


class Command(Enum):
    CUT = auto()
    SEARCH = auto()
    RETRY = auto()


class Facts(msgspec.Struct, frozen=True, kw_only=True):
    """What a head knows about a leg now."""

    path: Path
    queues_io: bool = True
    is_local: bool = False
    is_masked: bool = False
    is_write_back: bool = False
    stall: Stall | None = None
    search: Search = Search.IMPOSSIBLE
    need: Need = Need.REDUNDANT
    is_assembled: bool = True
    has_parity: bool = False
    in_maintenance: bool = False
    is_idle: bool = False
    """Only a scrub waits for it."""
    is_unreachable: bool = False
    """The address of its connection is silent, which the transport has not noticed."""
    is_departing: bool = False
    """Its host is shutting down, and the other legs work."""
    silent_s: float | None = None
    """Since when its host has answered on no network, if the other legs work."""
    served_s: float = NEVER
    """When the queue in which it waits for a connection last advanced."""
    disk_searched_s: float = NEVER
    """When any leg of its disk was last being searched, which stalls the others."""
    disk_spared_s: float = NEVER
    """The last `Step.spared_s` of any leg of its disk."""
    is_refused: bool = False
    """md has just failed it for the second time, although it has a path."""
    fault: LegFailure | None = None
    """Why its data cannot be used, whatever its path does."""


class Timeouts(NamedTuple):
    """The settings. A `parity_s` of 0 is derived from `leg_s`."""

    leg_s: float
    parity_s: float = 0.0

    @property
    def extension_s(self) -> float:
        """The limit for all extensions of one wait together."""
        return 2 * self.leg_s + SEARCH_S

    @property
    def pause_max_s(self) -> float:
        """The longest permitted pause of a volume, in which two legs time out in turn.

        >>> Timeouts(5).pause_max_s
        60.0
        """
        return 2 * (max(_PARITY_FACTOR * self.leg_s, self.parity_s) + self.extension_s)

    @property
    def slowdown(self) -> float:
        """The factor for the fixed limits around a leg. They suit all but the slowest hosts, where
        each repeated request would add to the load.

        >>> [Timeouts(leg_s).slowdown for leg_s in (5, 30, 120)]
        [1.0, 1.0, 4.0]
        """
        return max(1.0, self.leg_s / _SLOW_HOSTS_FROM_S)

    @property
    def silent_s(self) -> float:
        return _SILENT_FACTOR * self.leg_s

    def of(self, facts: Facts) -> float:
        if facts.in_maintenance and facts.need is Need.REDUNDANT:
            return min(self.leg_s, _MAINTENANCE_S)
        is_silent = facts.silent_s is not None
        if facts.has_parity:
            longer_s = 0.0 if is_silent else min(_PARITY_FACTOR * self.leg_s, _PARITY_MAX_S)
            return max(self.leg_s, self.parity_s or longer_s)
        return self.silent_s if is_silent else self.leg_s


class Wait(msgspec.Struct, frozen=True):
    """A time without progress, from `since_s`. The leg's timeout runs from `timed_s`."""

    since_s: float
    timed_s: float
    search_s: float = math.inf
    """When its first search began."""
    path_s: float = NEVER
    """When the leg last got a new path."""
    relapse_s: float = NEVER
    """When it last lost such a path, or was cut for a repeated stall."""
    verdict: str = ""
    """Why it has expired, if another path alone must not end the failure."""
    outage_s: float = NEVER
    """When the failed leg was last indispensable or dropped, and so held up no healthy leg."""

    def repairs_until_s(self, timeouts: Timeouts) -> float:
        """Returns the limit of the extensions for bad sectors."""
        return max(self.since_s, self.outage_s) + timeouts.extension_s


class Leg(msgspec.Struct, frozen=True):
    """A leg's state, its current wait, and what is remembered beyond that."""

    state: State = State.WORKING
    wait: Wait | None = None
    is_masked: bool = False
    is_write_back: bool = False
    is_broken: bool = False
    is_suspect: bool = False
    """Its requests got no answer. A disk may need longer than any timeout to fail a read."""
    error_s: float = NEVER
    retried_s: float = NEVER
    cut_s: float = NEVER
    """When it was last cut for a stall."""
    cut_timed_s: float = math.inf
    """The `Wait.timed_s` of that stall."""
    returns_s: float = NEVER
    """Once it is behind, it gets no connection before this time."""


class Step(NamedTuple):
    """With the same facts, no wait ends before `due_s`. `spared_s` is the start of the stall for
    which the leg's disk is being given time to retry a sector."""

    leg: Leg
    command: Command | None = None
    spared_s: float | None = None
    failure: LegFailure | None = None
    due_s: float = math.inf


def advance(leg: Leg, facts: Facts, timeouts: Timeouts, now_s: float) -> Step:
    """Returns the leg's next state, what to do, and why I/O must no longer wait for it."""
    leg = _remember(leg, facts, now_s)
    if facts.path is Path.WORKS:
        step = Step(_with_path(leg, facts, now_s))
    else:
        step = _without_path(leg, facts, timeouts, now_s)
    if facts.is_unreachable or _holds_up_release(step.leg, facts, timeouts, now_s):
        step = Step(step.leg, Command.CUT)
    # After an error, a cut would cancel the search and repeat the request.
    if facts.stall and not (step.command or (facts.path is Path.ERROR and facts.queues_io)):
        step = _with_stall(step.leg, facts, facts.stall, timeouts, now_s)
    return _judge(step, facts, timeouts, now_s)


def _remember(leg: Leg, facts: Facts, now_s: float) -> Leg:
    is_needed = facts.need is Need.ONLY_COPY or (
        not facts.is_assembled and now_s >= leg.error_s + _ASSEMBLY_S
    )
    if facts.path is Path.UNMAPPED or (leg.is_broken and is_needed and not facts.queues_io):
        leg = Leg(
            is_suspect=leg.is_suspect,
            cut_s=leg.cut_s,
            cut_timed_s=leg.cut_timed_s,
            returns_s=leg.returns_s,
        )
    works = facts.path is Path.WORKS
    is_write_back = facts.is_write_back if works else leg.is_write_back
    # A new mask answers the failed read. In the other cases, the head has ended the path itself.
    has_progress = (
        (facts.is_masked and not leg.is_masked)
        or (leg.state is State.MASKED and not facts.is_masked)
        or is_write_back is not leg.is_write_back
    )
    is_unanswered = facts.search is Search.RUNNING or (facts.queues_io and facts.path is Path.DEAD)
    is_answered = works or facts.is_masked or facts.search in (Search.FOUND, Search.IN_VAIN)
    return replace(
        leg,
        state=State.WORKING if has_progress else leg.state,
        wait=None if has_progress else leg.wait,
        is_masked=facts.is_masked,
        is_write_back=is_write_back,
        is_broken=facts.is_refused or (leg.is_broken and not (works and facts.need is Need.LAST)),
        is_suspect=(leg.is_suspect or is_unanswered) and not is_answered,
    )


def _with_path(leg: Leg, facts: Facts, now_s: float) -> Leg:
    wait, stall = leg.wait, facts.stall if facts.stall and not facts.stall.is_shared else None
    if wait is not None and leg.state is not State.STALLED:
        if leg.state is not State.PROVING:
            wait = replace(wait, path_s=now_s)
        if (stall.since_s if stall else now_s) < wait.path_s + PROOF_S:
            return replace(leg, state=State.PROVING, wait=wait)
    if stall and stall.lasts(STALL_S):
        return replace(leg, state=State.STALLED, wait=Wait(stall.lost_s, stall.lost_s))
    return replace(leg, state=State.MASKED if facts.is_masked else State.WORKING, wait=None)


def _without_path(leg: Leg, facts: Facts, timeouts: Timeouts, now_s: float) -> Step:
    has_error, before = facts.path is Path.ERROR, leg.state
    starts = facts.search is Search.POSSIBLE and (has_error if facts.queues_io else leg.is_suspect)
    if starts or facts.search in (Search.RUNNING, Search.FOUND):
        state = State.SEARCHING
    else:
        state = State.MASKED if has_error and facts.is_masked else State.DISCONNECTED
    leg = replace(leg, state=state, wait=_extended(leg, state, facts, timeouts, now_s))
    if state is not State.DISCONNECTED or (facts.fault and facts.fault.cache_lost):
        return Step(leg, Command.SEARCH if starts else None)
    if has_error and (facts.queues_io or before is State.SEARCHING):
        is_disks_fault = facts.is_local or now_s < leg.error_s + ERROR_MEMORY_S
        was_broken = leg.is_broken
        leg = replace(leg, error_s=now_s, is_broken=was_broken or is_disks_fault)
        if not (is_disks_fault and was_broken):
            # A dropped leg without a connection would be unmapped, and its error forgotten.
            return Step(leg, Command.CUT if facts.queues_io and not is_disks_fault else None)
    if leg.is_broken and facts.need is Need.LAST and now_s >= leg.retried_s + RETRY_S:
        return Step(replace(leg, retried_s=now_s), Command.RETRY)
    return Step(leg)


def _extended(
    leg: Leg, state: State, facts: Facts, timeouts: Timeouts, now_s: float
) -> Wait | None:
    """Returns the wait of a leg without a working path, whose next state is `state`."""
    if facts.path is Path.UNMAPPED:
        return None
    wait, until_s = leg.wait or Wait(now_s, now_s), NEVER
    if leg.state is State.PROVING:
        wait = replace(wait, relapse_s=now_s)
    elif leg.state is State.FAILED and not (facts.queues_io and facts.need is Need.REDUNDANT):
        wait = replace(wait, outage_s=now_s)
    is_repairing = state is not State.DISCONNECTED or leg.state is State.SEARCHING
    if is_repairing and facts.path is Path.ERROR and facts.queues_io:
        wait = replace(wait, search_s=min(wait.search_s, now_s))
        if facts.is_idle:
            return replace(wait, timed_s=max(wait.timed_s, now_s))
        until_s = min(now_s, wait.search_s + SEARCH_S, wait.repairs_until_s(timeouts))
    elif max(leg.cut_s, wait.relapse_s) < wait.since_s:
        until_s = min(facts.served_s, wait.since_s + timeouts.extension_s)
    return replace(wait, timed_s=max(wait.timed_s, until_s))


def _holds_up_release(leg: Leg, facts: Facts, timeouts: Timeouts, now_s: float) -> bool:
    """A release fails only a leg's queued requests, and not those on its connection."""
    if facts.queues_io or facts.stall is None or leg.wait is None:
        return False
    is_connected = leg.state is State.PROVING or facts.path is Path.ERROR
    return is_connected and (
        bool(leg.wait.verdict) or now_s >= leg.wait.timed_s + timeouts.of(facts)
    )


def _with_stall(leg: Leg, facts: Facts, stall: Stall, timeouts: Timeouts, now_s: float) -> Step:
    """Cuts a connection whose requests are overdue, unless that may hide a bad sector's error."""
    if leg.cut_s > stall.sent_s:  # the last cut has had no effect
        return Step(leg, Command.CUT)
    is_repeated = now_s < leg.cut_s + STALL_MEMORY_S
    if not (stall.is_checked and stall.lasts(_limit_s(stall, timeouts, is_repeated=is_repeated))):
        return Step(leg)
    wait, first_s = leg.wait or Wait(stall.lost_s, stall.lost_s), stall.lost_s
    if facts.disk_spared_s > max(facts.disk_searched_s, now_s - STALL_MEMORY_S):
        first_s = facts.disk_spared_s
    last_s = wait.repairs_until_s(timeouts) + timeouts.of(facts)
    if stall.at_s + SAMPLE_S / 2 < min(_spared_until_s(facts, stall, first_s, timeouts), last_s):
        return Step(leg, spared_s=None if facts.disk_searched_s >= stall.sent_s else first_s)
    if stall.is_shared:  # dropping it would gain nothing
        return _cut(leg, Wait(now_s, now_s + DRAIN_S), now_s)
    if stall.answered_s <= first_s or stall.sent_s < first_s + 2 * timeouts.leg_s:
        wait = replace(wait, timed_s=min(wait.timed_s, first_s))  # the disk's stall continues
    if stall.sent_s < leg.cut_s + 2 * timeouts.leg_s and leg.cut_s < wait.since_s:
        wait = replace(wait, timed_s=min(wait.timed_s, leg.cut_timed_s))  # so does the leg's
    if is_repeated:
        leg, wait = replace(leg, returns_s=now_s + STAY_OUT_S), replace(wait, relapse_s=now_s)
    return _cut(leg, wait, now_s)


def _cut(leg: Leg, wait: Wait, now_s: float) -> Step:
    leg = replace(leg, state=State.DISCONNECTED, wait=wait, cut_s=now_s, cut_timed_s=wait.timed_s)
    return Step(leg, Command.CUT)


def _limit_s(stall: Stall, timeouts: Timeouts, *, is_repeated: bool) -> float:
    """Returns how long a leg may stall. An administrator who lets legs wait longer accepts slower
    requests. An indispensable leg is cut once, because its export server may hang."""
    extra_s = 0.0 if stall.is_serial else min(STALL_S, timeouts.leg_s)
    alone_s = max(STALL_S + extra_s, timeouts.leg_s / 3)
    if stall.others_s == math.inf and not is_repeated:
        return alone_s
    return max(alone_s, stall.others_s + min(stall.others_s, alone_s))


def _spared_until_s(facts: Facts, stall: Stall, first_s: float, timeouts: Timeouts) -> float:
    """Returns until when the disk may be retrying a bad sector. So that a slow disk is still
    dropped, this covers only searches, and the disk's first recent stall, from `first_s`."""
    if not stall.is_blamed:
        return NEVER
    if facts.disk_searched_s >= stall.sent_s:
        return stall.lost_s + min(2 * timeouts.leg_s, RETRIES_MAX_S)
    if min(stall.answered_s, stall.sent_s) > first_s:
        return NEVER
    return first_s + min(timeouts.leg_s * (2 if stall.is_scrubbed else 1), RETRIES_MAX_S)


def _judge(step: Step, facts: Facts, timeouts: Timeouts, now_s: float) -> Step:
    """Applies the deadline. A search continues after it, so that the leg returns with its mask."""
    leg, wait, due_s, expired = step.leg, step.leg.wait, math.inf, ""
    if wait is not None and leg.state is State.PROVING:
        due_s = wait.path_s + PROOF_S
    elif wait is not None and facts.path in (Path.ERROR, Path.DEAD):
        timeout_s = timeouts.of(facts)
        timed_s = wait.timed_s if facts.silent_s is None else min(wait.timed_s, facts.silent_s)
        if now_s >= (due_s := timed_s + timeout_s):
            expired = f"no path for {timeout_s:g} s or longer"
            if wait.relapse_s > timed_s:
                expired = "its requests time out repeatedly"
            if wait.relapse_s > timed_s or leg.cut_s >= timed_s:
                leg = replace(leg, wait=replace(wait, verdict=expired))
    failure = facts.fault or _failure(leg, facts, expired)
    if failure and leg.state is State.DISCONNECTED:
        leg = replace(leg, state=State.FAILED)
    return Step(leg, step.command, step.spared_s, failure, due_s if due_s > now_s else math.inf)


def _failure(leg: Leg, facts: Facts, expired: str) -> LegFailure | None:
    if leg.is_broken:  # an indispensable leg only counts as unreachable
        return LegFailure(facts.need is not Need.LAST, "its server returns I/O errors")
    if facts.is_departing:
        return LegFailure(False, "its host is shutting down")
    why = expired or (leg.wait.verdict if leg.wait else "")
    return LegFailure(False, why) if why else None
