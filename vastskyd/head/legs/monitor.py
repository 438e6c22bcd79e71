"""Gathers the facts about each leg for planning/leg_wait.py, and keeps the legs' states."""

import logging
import math
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from vastskyd.head.planning.backlogs import STALL_S, Stall
from vastskyd.head.planning.leg_faults import Evidence, find_fault, is_refused_again
from vastskyd.head.planning.leg_needs import is_assembled, last_of_their_set, others_work
from vastskyd.head.planning.leg_wait import (
    NEVER,
    STALL_MEMORY_S,
    Command,
    Facts,
    Leg,
    Need,
    Path,
    Search,
    State,
    Step,
    Timeouts,
    advance,
)
from vastskyd.head.planning.observed import LegFailure, ObservedDevices, ObservedLeg
from vastskyd.model.changes import without
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import LegName, PathName
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.desired_state import HeadDesiredState, LegSpec, SegmentSpec, VolumeSpec

log = logging.getLogger(__name__)


_SUSPEND_AGAIN_S = 0.5
# Shorter than a departing host of any release waits for its legs to be dropped.
CLOSING_S = 5.0
_UNMAPPED = Facts(path=Path.UNMAPPED, queues_io=False)
_RESTARTED = LegFailure(
    False, "its host or disk has restarted, so it needs the recent writes again"
)


class Signals(msgspec.Struct, frozen=True, kw_only=True):
    """What the connections, the I/O counters and the searches show; see Facts."""

    lost_caches: Container[PathName] = ()
    outdated: Container[ExtentId] = ()
    stalls: Mapping[ExtentId, Stall] = {}
    searches: Mapping[ExtentId, Search] = {}
    idle: Container[ExtentId] = ()
    unreachable: Container[ExtentId] = ()
    silent: Mapping[NodeId, float] = {}
    served_s: Mapping[ExtentId, float] = {}


class Decisions(msgspec.Struct, frozen=True):
    """The failed legs, and what to do with legs and connections."""

    failures: dict[ExtentId, LegFailure] = {}
    cut: list[ExtentId] = []
    search: list[ExtentId] = []
    retry: list[LegName] = []
    suspend: dict[LegName, list[str]] = {}
    """With the connections whose requests must fail first."""
    disconnect: list[str] = []


class _Wanted(NamedTuple):
    volume: VolumeSpec
    segment: SegmentSpec
    leg: LegSpec


@dataclass
class _Watched:
    """A leg after the last pass that covered it. `dead` are its connections that were closed."""

    epoch: int | None
    disk: str
    leg: Leg = field(default_factory=Leg)
    facts: Facts = _UNMAPPED
    evidence: Evidence = field(default_factory=Evidence)
    is_wanted: bool = True
    is_behind: bool = False
    has_failed: bool = False
    dead: tuple[str, ...] = ()
    suspended_s: float = NEVER


class LegMonitor:
    """A restart of vastskyd resets the states, which only delays decisions."""

    def __init__(self, timeouts: Timeouts) -> None:
        self.timeouts = timeouts
        self.shutdown_s: float | None = None
        self._legs: dict[ExtentId, _Watched] = {}
        # These three are by disk.
        self._searching: set[str] = set()
        self._searched_s: dict[str, float] = {}
        self._spared_s: dict[str, float] = {}
        self.restless: dict[ExtentId, float] = {}
        """The legs that the next pass must examine, and when it is due for each."""

    def next_s(self, now_s: float) -> float:
        return min((due_s for due_s in self.restless.values() if due_s > now_s), default=math.inf)

    def may_connect(self, extent: ExtentId, now_s: float) -> bool:
        watched = self._legs.get(extent)
        return not (watched and watched.is_behind and now_s < watched.leg.returns_s)

    def affected(self, stalls: Mapping[ExtentId, Stall], now_s: float) -> Iterator[ExtentId]:
        """Yields the legs for which a new sample is worth a pass."""
        stalled = {extent: None for extent, stall in stalls.items() if stall.lasts(STALL_S)}
        for extent in stalled | self.restless:
            if (watched := self._legs.get(extent)) is None:
                yield extent
            elif extent in stalls or watched.facts.stall:
                step = self._advance(watched, stalls.get(extent), now_s)
                is_spared = step.spared_s not in (None, self._spared_s.get(watched.disk))
                if step.command or is_spared or step.leg.state is not watched.leg.state:
                    yield extent

    def look(
        self, desired: HeadDesiredState, observed: ObservedDevices, signals: Signals, now_s: float
    ) -> Decisions:
        """Advances the legs that the observation covers."""
        wanted, before, decided = dict(_wanted(desired)), self._legs, Decisions()
        broken = {extent for extent in self.restless if before[extent].leg.is_broken}
        last = last_of_their_set(desired, observed, broken)
        self._begin_pass(observed, now_s)
        stalled = filter(observed.covers, signals.stalls)
        for extent in dict.fromkeys((*observed.legs, *wanted, *stalled)):
            want, seen = wanted.get(extent), observed.legs.get(extent)
            watched = self._legs[extent] = _continued(before.get(extent), extent, want, seen)
            known, spec = watched.evidence, want.leg if want else None
            facts = replace(
                _path_facts(seen, observed) if seen else _UNMAPPED,
                stall=signals.stalls.get(extent),
                search=signals.searches.get(extent, Search.IMPOSSIBLE),
                need=Need.LAST if extent in last else Need.REDUNDANT,
                is_idle=extent in signals.idle,
                is_unreachable=extent in signals.unreachable,
                served_s=signals.served_s.get(extent, NEVER),
                is_refused=seen is not None and is_refused_again(known, seen, observed, now_s),
                fault=find_fault(known, spec, seen, observed, signals.lost_caches)
                or (_RESTARTED if extent in signals.outdated else None),
            )
            watched.facts = _with_role(facts, want, observed, signals.silent) if want else facts
            if want and watched.facts.is_departing and self._may_stop_first(want, observed, now_s):
                watched.facts = replace(watched.facts, is_departing=False)
            step = self._advance(watched, facts.stall, now_s)
            self._apply(extent, step, seen, decided)
            if seen and (facts.path is not Path.WORKS or watched.dead or step.command):
                _quiesce(watched, want, seen, observed, decided, now_s)
        return decided

    def _may_stop_first(self, want: _Wanted, observed: ObservedDevices, now_s: float) -> bool:
        """Returns whether this head shuts down too, and the volume is closed or may be soon. A
        clean stop then spares a departing leg its resync."""
        if self.shutdown_s is None:
            return False
        device = observed.volumes.get(want.volume.id)
        return now_s < self.shutdown_s + CLOSING_S or not (device and device.open_count)

    def _begin_pass(self, observed: ObservedDevices, now_s: float) -> None:
        self._legs, self.restless = without(self._legs, observed.scope), {}
        self._spared_s = _after(self._spared_s, now_s - STALL_MEMORY_S)
        self._searched_s = _after(self._searched_s, now_s - STALL_MEMORY_S)
        self._searched_s |= dict.fromkeys(self._searching, now_s)
        self._searching = set()

    def _advance(self, watched: _Watched, stall: Stall | None, now_s: float) -> Step:
        disk = watched.disk
        facts = replace(
            watched.facts,
            stall=stall,
            disk_searched_s=now_s if disk in self._searching else self._searched_s.get(disk, NEVER),
            disk_spared_s=self._spared_s.get(disk, NEVER),
        )
        return advance(watched.leg, facts, self.timeouts, now_s)

    def _apply(
        self, extent: ExtentId, step: Step, seen: ObservedLeg | None, decided: Decisions
    ) -> None:
        watched = self._legs[extent]
        if step.failure and not watched.has_failed and _is_unplanned_loss(watched):
            log.warning("leg %s is given up: %s", extent, step.failure.message)
        watched.leg, watched.has_failed = step.leg, step.failure is not None
        if step.failure:
            decided.failures[extent] = step.failure
        elif step.leg.state is State.SEARCHING and watched.facts.queues_io:
            self._searching.add(watched.disk)
        if step.spared_s is not None:
            self._spared_s[watched.disk] = step.spared_s
        if step.command is Command.CUT:
            decided.cut.append(extent)
        elif step.command is Command.SEARCH:
            decided.search.append(extent)
        elif step.command is Command.RETRY and seen:
            decided.retry.append(seen.name)
        if step.due_s < math.inf or _is_restless(watched):
            self.restless[extent] = step.due_s


def _after[K](times: dict[K, float], since_s: float) -> dict[K, float]:
    return {key: at_s for key, at_s in times.items() if at_s > since_s}


def _wanted(desired: HeadDesiredState) -> Iterator[tuple[ExtentId, _Wanted]]:
    for volume in desired.volumes:
        for segment in volume.active_segments():
            for leg in segment.all_legs():
                yield leg.extent, _Wanted(volume, segment, leg)


def _continued(
    watched: _Watched | None, extent: ExtentId, want: _Wanted | None, seen: ObservedLeg | None
) -> _Watched:
    """Returns the leg's record. Its state lasts for an epoch, the rest as long as its device."""
    epoch = seen.name.epoch if seen else want.volume.epoch if want else None
    disk = (want.leg.disk if want else None) or extent
    if watched is None or watched.epoch != epoch:
        watched = _Watched(epoch, disk)
    elif seen is None:
        watched = _Watched(epoch, disk, watched.leg)
    watched.disk = disk
    watched.is_wanted = want is not None
    watched.is_behind = want is not None and want.leg.state is not LegState.IN_SYNC
    return watched


def _path_facts(seen: ObservedLeg, observed: ObservedDevices) -> Facts:
    live = [path.name for path in observed.paths_of(seen) if path.alive]
    return Facts(
        path=Path.WORKS if observed.works(seen) else Path.ERROR if live else Path.DEAD,
        queues_io=seen.queues_io,
        is_local=any(name.network < 0 for name in live),
        is_masked=bool(seen.masked),
        is_write_back=any(name.cache for name in live),
    )


def _with_role(
    facts: Facts, want: _Wanted, observed: ObservedDevices, silent: Mapping[NodeId, float]
) -> Facts:
    volume, segment, leg = want
    if segment.change and leg not in segment.legs:  # it belongs to the next layout
        return facts
    is_gone = volume.attached and (leg.departing or leg.node in silent)
    if is_gone and others_work(volume, segment, leg.extent, observed):
        facts = replace(facts, is_departing=leg.departing, silent_s=silent.get(leg.node))
    return replace(
        facts,
        need=facts.need if LAYOUTS[volume.layout_of(segment)].redundant else Need.ONLY_COPY,
        is_assembled=is_assembled(volume, segment, observed),
        has_parity=segment.parity is not None and leg.state in (LegState.IN_SYNC, LegState.JOINING),
        in_maintenance=leg.in_maintenance,
    )


def _is_unplanned_loss(watched: _Watched) -> bool:
    is_expected = watched.is_behind or watched.facts.is_departing or not watched.is_wanted
    return watched.facts.queues_io and not is_expected


def _is_restless(watched: _Watched) -> bool:
    leg, facts = watched.leg, watched.facts
    if watched.evidence.expires:
        return True
    if leg.is_broken and (facts.need is Need.LAST or not facts.is_assembled):
        return True
    if leg.state in (State.DISCONNECTED, State.FAILED):
        return facts.queues_io
    return leg.state is not State.WORKING


def _quiesce(
    watched: _Watched,
    want: _Wanted | None,
    seen: ObservedLeg,
    observed: ObservedDevices,
    decided: Decisions,
    now_s: float,
) -> None:
    """Closes a leg's dead connections, whose requests would wait for the kernel's timeout. Suspends
    it if dm-multipath resubmits its I/O in a busy loop. A shared volume's leg must be disconnected
    for that, so that its link can tell the disk's errors from failed read-ahead."""
    paths = observed.paths_of(seen)
    dead = tuple(path.device for path in paths if not path.alive)
    ending, watched.dead = [device for device in dead if device not in watched.dead], dead
    decided.disconnect.extend(ending)
    if seen.name.extent in decided.cut:
        ending = [path.device for path in paths]
    is_safe = (want and not want.volume.shared) or observed.is_disconnected(seen)
    if seen.suspended or not (seen.queues_io and is_safe):
        return
    if ending:
        decided.suspend[seen.name] = ending
    elif seen.failed.issuperset(seen.paths) and now_s >= watched.suspended_s + _SUSPEND_AGAIN_S:
        watched.suspended_s, decided.suspend[seen.name] = now_s, []
