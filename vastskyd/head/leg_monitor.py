"""Decides when a leg without a working path counts as failed."""

from collections.abc import Callable, Collection, Container, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

import msgspec

from vastskyd.head.planning.backlogs import Stall, other_legs
from vastskyd.head.planning.lost_blocks import has_skipped, partly_logged
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedDevices,
    ObservedLeg,
    kernel_name,
    member_state,
)
from vastskyd.model.changes import without
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import LegName, PathName
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.ranges import Range, intersection, merged, without_ranges
from vastskyd.model.state.desired_state import HeadDesiredState, LegSpec, SegmentSpec, VolumeSpec
from vastskyd.ports.md import MemberState
from vastskyd.ports.transport import LegPath

# A second I/O error within this time, over a new connection, is blamed on the disk.
_STRIKE_MEMORY_S = 60.0
_TRY_AGAIN_S = 5.0
_SUSPEND_AGAIN_S = 0.5
# Longer than md's safe_mode_delay, after which an array shows that it refuses writes.
_VERDICT_S = 7.0
# Enough for a slow host to assemble a segment without a broken leg, if the others suffice.
_ASSEMBLY_S = 30.0
# For legs on hosts in maintenance, which are expected to be switched off.
_MAINTENANCE_TIMEOUT_S = 0.5
# For legs on a host that answers on no network, in leg timeouts.
_SILENT_FACTOR = 0.4
# A new path counts as stable after this time.
_STEADY_S = 5.0
# A parity leg that returns after it was dropped is rebuilt whole, so it gets more leg timeouts.
_PARITY_FACTOR = 2
_PARITY_MAX_S = 30.0
_UNREADABLE = LegFailure(
    False, "the source of its rebuild has an unreadable sector", source_unreadable=True
)


@dataclass
class _Watched:
    """The history of a leg's paths.

    `since_s` is when the leg lost its last stable path, `lost_s` when it lost its latest one, and
    `steady_s` when its current one becomes stable. `expires_s` is when it fails without a path.
    `flaps`: it has failed although it got new paths. `dead` holds the connections whose requests
    were aborted. `stall` is the last one that has set `since_s`.

    `refused`: md has just failed the leg although it has a path, so its disk returned
    an error. That error is remembered from `refused_s` until the leg has been in sync again for a
    while. `write_back` is the mode that was requested for its path, and `has_failed` says that a
    request has failed in that mode. `aborted`: md failed it during a rebuild from a single leg.
    `skipped`: its rebuild has left an area out, and the manager has not suspended it yet.
    `doubtful`: it may have, at a range that was `partly_logged` (None before the first look).
    `unjudged`: an error awaits its search, and counts even if the leg is dropped meanwhile.
    """

    since_s: float | None = None
    lost_s: float = 0.0
    steady_s: float | None = None
    expires_s: float = 0.0
    flaps: bool = False
    struck_s: float | None = None
    broken: bool = False
    tried_s: float = 0.0
    suspend_at_s: float = 0.0
    dead: frozenset[str] = frozenset()
    refused: bool = False
    refused_s: float | None = None
    whole_s: float | None = None
    write_back: bool = False
    has_failed: bool = False
    aborted: bool = False
    stall: Stall | None = None
    masked: bool = False
    unjudged: bool = False
    skipped: bool = False
    partly_logged: tuple[Range, ...] | None = None
    doubtful: bool = False

    def settle(self) -> None:
        self.since_s, self.steady_s, self.expires_s, self.flaps = None, None, 0.0, False


class Watching(msgspec.Struct, frozen=True):
    """The failed legs, the connections to cut, and the legs whose failed paths should be retried.

    A connection is cut after a leg's first I/O error, which may be the connection's fault. It is
    also cut when it has died: otherwise its requests, and the leg's next path, would wait for the
    request timeout.
    """

    failures: Mapping[ExtentId, LegFailure]
    cut: tuple[str, ...]
    revive: tuple[LegName, ...]


class LegMonitor:
    """Tracks how long legs have had no path.

    A restart resets the timers, which only delays decisions.
    """

    def __init__(self, leg_timeout_s: float) -> None:
        self.leg_timeout_s = leg_timeout_s
        self.parity_timeout_s = 0.0
        self._silent: set[ExtentId] = set()
        self._watched: dict[tuple[ExtentId, int], _Watched] = {}
        self._in_maintenance: frozenset[ExtentId] = frozenset()
        self._with_parity: frozenset[ExtentId] = frozenset()
        self._history: dict[str, _Watched] = {}  # by UUID, also of the legs that a pass skips
        self.restless: dict[ExtentId, _Watched] = {}
        """The legs that the next pass must examine, because a timer runs or I/O may wait."""
        self.may_break: dict[VolumeId, float] = {}
        """Until when a volume's array may turn out to refuse writes, which raises no event."""
        self.excused: Collection[ExtentId] = ()
        """The legs whose I/O errors may be due to bad sectors (head/masks.py)."""
        self.searched: Container[ExtentId] = ()
        """Those of them whose timeout does not run yet."""

    def _timeout_s(self, extent: ExtentId) -> float:
        """Returns how long a leg may have no path."""
        if extent in self._in_maintenance:
            return min(self.leg_timeout_s, _MAINTENANCE_TIMEOUT_S)
        is_silent = extent in self._silent
        if extent in self._with_parity:
            longer_s = 0.0 if is_silent else min(_PARITY_FACTOR * self.leg_timeout_s, _PARITY_MAX_S)
            return max(self.leg_timeout_s, self.parity_timeout_s or longer_s)
        return self.leg_timeout_s * (_SILENT_FACTOR if is_silent else 1)

    def next_s(self, now_s: float) -> float:
        """Returns the next time at which a leg's timeout expires."""
        ends = (
            end_s
            for watched in self.restless.values()
            if watched.since_s is not None and not watched.broken
            for end_s in (watched.expires_s, watched.steady_s or 0.0)
        )
        return min((end_s for end_s in ends if end_s > now_s), default=float("inf"))

    def look(
        self,
        observed: ObservedDevices,
        desired: HeadDesiredState,
        now_s: float,
        lost_caches: frozenset[PathName],
        stalls: Mapping[ExtentId, Stall],
        silent: Collection[NodeId],
    ) -> Watching:
        """Updates the history from the current observation, and returns the resulting decisions.
        `lost_caches` are the connections whose unflushed writes may be lost, and `silent` hosts
        answer on no network."""
        broken = {extent for extent, watched in self.restless.items() if watched.broken}
        alone, last = _legs(desired, _is_only_copy), _last_of_their_set(desired, observed, broken)
        unassembled = _legs(desired, partial(_is_unassembled, observed))
        self._with_parity = _legs(desired, _has_parity)
        self._in_maintenance = _legs(desired, lambda _, __, leg: leg.in_maintenance) - alone - last
        found = self._examine(observed, now_s, lost_caches, alone, last, unassembled)
        failures = {**found.failures, **dict(self._skipped(desired, observed, now_s))}
        dispensable = list(_dispensable(desired, observed, silent))
        self._silent = {leg.extent for leg in dispensable if leg.node in silent}
        for wanted in (leg for leg in dispensable if leg.departing):
            failures.setdefault(wanted.extent, LegFailure(False, "its host is shutting down"))
        for (extent, _), watched in self._watched.items():
            if why := self._overdue(extent, watched, stalls.get(extent), now_s):
                failures.setdefault(extent, LegFailure(False, why))
        segments = (segment for spec in desired.volumes for segment in spec.active_segments())
        for extent in (leg.extent for each in segments for leg in each.all_legs() if leg.condemned):
            was_lost = extent in failures and failures[extent].cache_lost
            failures[extent] = LegFailure(True, "its disk is lost", was_lost)
        self._remember(observed, last | unassembled, now_s)
        return Watching(failures, found.cut, found.revive)

    def _skipped(
        self, desired: HeadDesiredState, observed: ObservedDevices, now_s: float
    ) -> Iterator[tuple[ExtentId, LegFailure]]:
        self.may_break = {
            volume: end_s for volume, end_s in self.may_break.items() if end_s > now_s
        }
        for spec in desired.volumes:
            for leg in (leg for segment in spec.active_segments() for leg in segment.legs):
                is_target = leg.state in (LegState.BEHIND, LegState.REBUILDING)
                if is_target and (seen := observed.leg(leg.extent, spec.epoch)):
                    watched = self._watched[leg.extent, spec.epoch]
                    watched.skipped &= bool(leg.local or leg.endpoints or observed.array_with(seen))
                    watched.skipped |= has_skipped(seen, observed)
                    if watched.skipped:
                        self.may_break[spec.id] = now_s + _VERDICT_S
                        yield leg.extent, _UNREADABLE
                    elif _is_doubtful(watched, seen, observed):
                        yield leg.extent, LegFailure(False, "its rebuild must be repeated")

    def _examine(
        self,
        observed: ObservedDevices,
        now_s: float,
        lost_caches: frozenset[PathName],
        alone: Container[ExtentId],
        last: Container[ExtentId],
        unassembled: Container[ExtentId],
    ) -> Watching:
        """Updates each leg's history, and returns the decisions that follow from its own paths."""
        paths = {kernel_name(path.device): path for path in observed.paths}
        self._watched = {}
        failures: dict[ExtentId, LegFailure] = {}
        cut: list[str] = []
        revive: list[LegName] = []
        for extent, leg in observed.legs.items():
            watched = self._history.get(leg.name.dm_uuid()) or _Watched()
            self._watched[extent, leg.name.epoch] = watched
            if (lost := _lost_cache(watched, leg, observed, lost_caches)) is not None:
                failures[extent] = lost
                continue
            is_needed = extent in alone or (
                extent in unassembled and now_s - (watched.struck_s or 0.0) >= _ASSEMBLY_S
            )
            if watched.broken and is_needed and not leg.queues_io:
                # Its I/O has failed. The segment cannot do without it, so it is retried.
                watched = self._watched[extent, leg.name.epoch] = _Watched()
            if watched.broken and extent in last and self._try_again(watched, leg, now_s):
                revive.append(leg.name)
            if watched.masked is not bool(leg.masked):  # its disk has answered
                watched.masked = bool(leg.masked)
                watched.settle()
            cut += self._update(watched, leg, paths, now_s)
            _follow_refusals(watched, leg, observed, now_s)
            if failure := _failure(watched, leg, observed, is_last=extent in last):
                failures[extent] = failure
        return Watching(failures, tuple(cut), tuple(revive))

    def _remember(
        self, observed: ObservedDevices, needed: Container[ExtentId], now_s: float
    ) -> None:
        self._history, self.restless = without(self._history, observed.scope), {}
        for extent, leg in observed.legs.items():
            watched = self._history[leg.name.dm_uuid()] = self._watched[extent, leg.name.epoch]
            is_timed = watched.steady_s is not None or watched.expires_s > now_s
            is_proving = watched.refused_s is not None and watched.whole_s is not None
            waits = leg.queues_io and not observed.works(leg)
            if is_timed or is_proving or waits or (watched.broken and extent in needed):
                self.restless[extent] = watched

    def _overdue(
        self, extent: ExtentId, watched: _Watched, stall: Stall | None, now_s: float
    ) -> str:
        """Returns why the leg has had no stable path for too long, or an empty string."""
        if watched.since_s is None:
            return ""
        if stall is not None and stall is not watched.stall and watched.lost_s >= stall.at_s:
            watched.stall = stall
            if watched.lost_s < stall.at_s + _STEADY_S:
                watched.since_s = stall.since_s
                if not stall.is_repeated:
                    watched.lost_s = min(stall.at_s, stall.since_s)
        if extent in self._silent:  # there is nothing to drain
            watched.since_s = min(watched.since_s, watched.lost_s)
        elif extent in self.searched:
            watched.since_s = now_s
        patience_s = self._timeout_s(extent)
        watched.expires_s = watched.since_s + patience_s
        has_expired = watched.steady_s is None and now_s >= watched.expires_s
        watched.flaps |= has_expired and watched.lost_s > watched.since_s
        if watched.flaps:
            return "its requests time out repeatedly"
        return f"no path for {patience_s:g} s or longer" if has_expired else ""

    def to_suspend(
        self, observed: ObservedDevices, desired: HeadDesiredState, now_s: float
    ) -> Iterator[LegName]:
        """Returns the legs whose queued I/O dm-multipath resubmits in a busy loop. Call it after
        `look`. A shared volume's leg must also be disconnected, so that its link can tell the
        disk's errors from failed read-ahead."""
        unshared = {spec.id for spec in desired.volumes if not spec.shared}
        for extent, leg in observed.legs.items():
            watched = self._watched[extent, leg.name.epoch]
            spins = leg.queues_io and not leg.suspended and leg.failed.issuperset(leg.paths)
            is_safe = leg.name.volume in unshared or observed.is_disconnected(leg)
            if spins and is_safe and now_s >= watched.suspend_at_s:
                watched.suspend_at_s = now_s + _SUSPEND_AGAIN_S
                yield leg.name

    def _try_again(self, watched: _Watched, leg: ObservedLeg, now_s: float) -> bool:
        """Returns whether to try a broken leg again: its disk may have been plugged in again, or a
        bad sector may have been remapped."""
        if set(leg.paths) - leg.failed:
            watched.broken = False
            return False
        due = now_s - watched.tried_s >= _TRY_AGAIN_S and leg.name.extent not in self.excused
        if due:
            watched.tried_s = now_s
        return due

    def _update(
        self, watched: _Watched, leg: ObservedLeg, paths: dict[str, LegPath], now_s: float
    ) -> list[str]:
        live = [name for name in leg.paths if name in paths and paths[name].alive]
        dead = frozenset(name for name in leg.paths if name in paths and name not in live)
        ended, watched.dead = watched.dead, dead
        cut = [paths[name].device for name in sorted(dead - ended)]
        counts, watched.unjudged = leg.queues_io or watched.unjudged, False
        if any(name not in leg.failed for name in live):
            write_back = any(paths[name].name.cache for name in live)
            if write_back is not watched.write_back:  # the old path was ended on purpose
                watched.write_back = write_back
                watched.settle()
            if watched.since_s is not None and watched.steady_s is None:
                watched.steady_s = now_s + _STEADY_S
            if watched.steady_s is not None and now_s >= watched.steady_s:
                watched.settle()
            return cut
        if watched.since_s is None:
            watched.since_s = watched.lost_s = now_s
        if watched.steady_s is not None:
            watched.steady_s, watched.lost_s = None, now_s
        if not live or not counts or leg.name.extent in self.excused:
            watched.unjudged = bool(live) and counts and not leg.masked
            return cut
        struck = watched.struck_s
        watched.struck_s = now_s
        local = any(paths[name].name.network < 0 for name in live)
        if local or (struck is not None and now_s - struck < _STRIKE_MEMORY_S):
            watched.broken = True
            return cut
        # A dropped leg without a connection is removed, and its history with it.
        return cut + [paths[name].device for name in live if leg.queues_io]


def _is_doubtful(watched: _Watched, target: ObservedLeg, observed: ObservedDevices) -> bool:
    array = observed.arrays.get((target.name.volume, target.name.segment))
    name = kernel_name(target.device)
    if array is None or name not in array.members:
        watched.partly_logged, watched.doubtful = partly_logged(array) if array else (), False
        return False
    own = array.bad_blocks.get(name, ())
    # After a restart, nothing shows how the target got its entries.
    before = own if watched.partly_logged is None else watched.partly_logged
    watched.partly_logged = merged((*before, *without_ranges(partly_logged(array), own)))
    watched.doubtful |= bool(intersection(own, watched.partly_logged))
    if name in array.protected:  # it misses the overwrites of its logged blocks
        sources = (each for each, state in array.members.items() if state is MemberState.IN_SYNC)
        watched.doubtful |= any(without_ranges(own, array.bad_blocks.get(s, ())) for s in sources)
    return watched.doubtful


def _lost_cache(
    watched: _Watched, leg: ObservedLeg, observed: ObservedDevices, lost: frozenset[PathName]
) -> LegFailure | None:
    """Returns the failure of a write-back leg that may lack writes which it has acknowledged.

    A request that failed is never retried: it may be a flush, whose second attempt would find an
    empty cache and succeed.
    """
    cached = [path for path in observed.paths_of(leg) if path.name.is_cached]
    if not cached:
        return None
    if leg.queues_io and observed.array_with(leg) is not None:
        watched.has_failed |= any(p.alive and kernel_name(p.device) in leg.failed for p in cached)
    if watched.has_failed:
        return LegFailure(True, "its server returns I/O errors", cache_lost=True)
    if any(path.name in lost for path in cached):
        return LegFailure(False, "its disk may have lost unflushed writes", cache_lost=True)
    return None


def _failure(
    watched: _Watched, leg: ObservedLeg, observed: ObservedDevices, *, is_last: bool
) -> LegFailure | None:
    array = observed.arrays.get((leg.name.volume, leg.name.segment))
    if watched.aborted and array is not None and array.refuses_writes:
        return _UNREADABLE
    # An indispensable leg never counts as broken, only as unreachable.
    return LegFailure(not is_last, "its server returns I/O errors") if watched.broken else None


def _follow_refusals(
    watched: _Watched, leg: ObservedLeg, observed: ObservedDevices, now_s: float
) -> None:
    """Counts how often md failed a leg that has a path.

    The second time, its disk counts as broken: otherwise the leg would be resynced for ever, each
    time up to the unwritable sector. md also fails a leg whose only source cannot be read, so the
    array gets time to show that.
    """
    array = observed.array_with(leg)
    state = None if array is None else member_state(array, leg)
    refused = state is MemberState.FAULTY and leg.queues_io and observed.works(leg)
    if array is not None and refused and not watched.refused:
        sources = list(array.members.values()).count(MemberState.IN_SYNC)
        watched.aborted = watched.whole_s is None and sources == 1
        if watched.refused_s is None:
            watched.refused_s = now_s
        elif not watched.aborted or now_s - watched.refused_s >= _VERDICT_S:
            watched.broken = True
    watched.refused = refused
    if state is not MemberState.IN_SYNC:
        watched.whole_s = None
    elif watched.whole_s is None:
        watched.whole_s, watched.aborted = now_s, False
    elif now_s - watched.whole_s >= _STRIKE_MEMORY_S:
        watched.refused_s = None


def _last_of_their_set(
    desired: HeadDesiredState, observed: ObservedDevices, broken: Container[ExtentId]
) -> frozenset[ExtentId]:
    """Returns the in-sync legs without which a segment cannot continue. If no replica works, the
    manager drops none, so that applies to all for which I/O still waits."""
    found = []
    for spec in desired.volumes:
        for segment in spec.active_segments():
            in_sync = [leg.extent for leg in segment.legs if leg.state is LegState.IN_SYNC]
            legs = {each: seen for each in in_sync if (seen := observed.leg(each, spec.epoch))}
            working = {e for e, leg in legs.items() if observed.works(leg) and e not in broken}
            if segment.parity is not None:
                array = observed.array(spec.id, segment)
                if array is not None and array.running:  # once it has failed, it drops no leg
                    used = (e for e in legs if member_state(array, legs[e]) is MemberState.IN_SYNC)
                    working &= set(() if array.broken else used)
                found += [e for e in legs if len(working - {e}) < segment.parity.data_legs]
            elif len(in_sync) == 1:
                found += in_sync if LAYOUTS[spec.layout_of(segment)].redundant else []
            elif legs and not _is_unassembled(observed, spec, segment, segment.legs[0]):
                held = [e for e, leg in legs.items() if leg.queues_io]
                is_cached = any(observed.is_cached(legs[e]) for e in held)  # see _lost_cache
                found += held if working.isdisjoint(held) and not is_cached else []
    return frozenset(found)


def _dispensable(
    desired: HeadDesiredState, observed: ObservedDevices, silent: Collection[NodeId]
) -> Iterator[LegSpec]:
    """Yields the legs on silent or departing hosts without which their segments can continue."""
    for spec in (spec for spec in desired.volumes if spec.attached):
        for segment in spec.active_segments():
            for leg in (leg for leg in segment.legs if leg.departing or leg.node in silent):
                others, needed = other_legs(segment, leg.extent)
                seen = (
                    observed.leg(each.extent, spec.epoch) for each in others if not each.departing
                )
                if sum(each is not None and observed.works(each) for each in seen) >= needed:
                    yield leg


def _legs(
    desired: HeadDesiredState, select: Callable[[VolumeSpec, SegmentSpec, LegSpec], bool]
) -> frozenset[ExtentId]:
    segments = ((spec, segment) for spec in desired.volumes for segment in spec.active_segments())
    return frozenset(leg.extent for of in segments for leg in of[1].legs if select(*of, leg))


def _is_unassembled(
    seen: ObservedDevices, spec: VolumeSpec, segment: SegmentSpec, _: LegSpec
) -> bool:
    return seen.array(spec.id, segment) is None and (spec.id, segment.index) not in seen.mirrors


def _has_parity(_: VolumeSpec, segment: SegmentSpec, leg: LegSpec) -> bool:
    return segment.parity is not None and leg.state in (LegState.IN_SYNC, LegState.JOINING)


def _is_only_copy(spec: VolumeSpec, segment: SegmentSpec, _: LegSpec) -> bool:
    return not LAYOUTS[spec.layout_of(segment)].redundant
