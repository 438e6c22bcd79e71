"""Finds the faults of a leg that its path does not show: lost writes, and failed rebuilds."""

from collections.abc import Container
from dataclasses import dataclass

from vastskyd.head.planning.leg_wait import ERROR_MEMORY_S
from vastskyd.head.planning.lost_blocks import has_skipped, partly_logged
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedDevices,
    ObservedLeg,
    kernel_name,
    member_state,
)
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import PathName
from vastskyd.model.ranges import Range, intersection, merged, without_ranges
from vastskyd.model.state.desired_state import LegSpec
from vastskyd.ports.md import MemberState

# Longer than md's safe_mode_delay, after which an array shows that it refuses writes.
_VERDICT_S = 7.0
_UNREADABLE = LegFailure(
    False, "the source of its rebuild has an unreadable sector", source_unreadable=True
)


@dataclass
class Evidence:
    """What earlier observations of a leg's device have shown.

    `refused`: md has just failed the leg although it has a path, so its disk returned an error.
    That error is remembered from `refused_s` until the leg has been in sync for a while, since
    `whole_s`. `has_failed`: a write-back request has failed. `aborted`: md failed it during a
    rebuild from a single leg. `skipped`: its rebuild has left an area out, and the manager has not
    suspended it yet. `doubtful`: it may have, at a range that was `partly_logged` (None before the
    first look).
    """

    refused: bool = False
    refused_s: float | None = None
    whole_s: float | None = None
    has_failed: bool = False
    aborted: bool = False
    skipped: bool = False
    partly_logged: tuple[Range, ...] | None = None
    doubtful: bool = False

    @property
    def expires(self) -> bool:
        return self.refused_s is not None and self.whole_s is not None


def find_fault(
    known: Evidence,
    wanted: LegSpec | None,
    seen: ObservedLeg | None,
    observed: ObservedDevices,
    lost_caches: Container[PathName],
) -> LegFailure | None:
    """Updates the evidence, and returns why the leg's data cannot be used."""
    lost = _lost_cache(known, seen, observed, lost_caches) if seen else None
    if wanted and wanted.condemned:
        return LegFailure(True, "its disk is lost", cache_lost=lost is not None)
    if seen is None:
        return None
    if wanted and wanted.state in (LegState.BEHIND, LegState.REBUILDING):
        known.skipped &= bool(wanted.local or wanted.endpoints or observed.array_with(seen))
        known.skipped |= has_skipped(seen, observed)
        if known.skipped:
            return _UNREADABLE
        if _is_doubtful(known, seen, observed):
            return LegFailure(False, "its rebuild must be repeated")
    array = observed.arrays.get((seen.name.volume, seen.name.segment))
    return lost or (_UNREADABLE if known.aborted and array and array.refuses_writes else None)


def _is_doubtful(known: Evidence, target: ObservedLeg, observed: ObservedDevices) -> bool:
    array = observed.arrays.get((target.name.volume, target.name.segment))
    name = kernel_name(target.device)
    if array is None or name not in array.members:
        known.partly_logged, known.doubtful = partly_logged(array) if array else (), False
        return False
    own = array.bad_blocks.get(name, ())
    # After a restart, nothing shows how the target got its entries.
    before = own if known.partly_logged is None else known.partly_logged
    known.partly_logged = merged((*before, *without_ranges(partly_logged(array), own)))
    known.doubtful |= bool(intersection(own, known.partly_logged))
    if name in array.protected:  # it misses the overwrites of its logged blocks
        sources = (each for each, state in array.members.items() if state is MemberState.IN_SYNC)
        known.doubtful |= any(without_ranges(own, array.bad_blocks.get(s, ())) for s in sources)
    return known.doubtful


def _lost_cache(
    known: Evidence, leg: ObservedLeg, observed: ObservedDevices, lost: Container[PathName]
) -> LegFailure | None:
    """Returns the failure of a write-back leg that may lack writes which it has acknowledged.

    A request that failed is never retried: it may be a flush, whose second attempt would find an
    empty cache and succeed.
    """
    cached = [path for path in observed.paths_of(leg) if path.name.is_cached]
    if not cached:
        return None
    if leg.queues_io and observed.array_with(leg) is not None:
        known.has_failed |= any(p.alive and kernel_name(p.device) in leg.failed for p in cached)
    if known.has_failed:
        return LegFailure(True, "its server returns I/O errors", cache_lost=True)
    if any(path.name in lost for path in cached):
        return LegFailure(False, "its disk may have lost unflushed writes", cache_lost=True)
    return None


def is_refused_again(
    known: Evidence, leg: ObservedLeg, observed: ObservedDevices, now_s: float
) -> bool:
    """Updates the evidence, and returns whether md has just failed a leg with a path once more.

    Its disk then counts as broken: otherwise the leg would be resynced for ever, each
    time up to the unwritable sector. md also fails a leg whose only source cannot be read, so the
    array gets time to show that.
    """
    array, is_again = observed.array_with(leg), False
    state = None if array is None else member_state(array, leg)
    refused = state is MemberState.FAULTY and leg.queues_io and observed.works(leg)
    if array is not None and refused and not known.refused:
        sources = list(array.members.values()).count(MemberState.IN_SYNC)
        known.aborted = known.whole_s is None and sources == 1
        if known.refused_s is None:
            known.refused_s = now_s
        elif not known.aborted or now_s - known.refused_s >= _VERDICT_S:
            is_again = True
    known.refused = refused
    if state is not MemberState.IN_SYNC:
        known.whole_s = None
    elif known.whole_s is None:
        known.whole_s, known.aborted = now_s, False
    elif now_s - known.whole_s >= ERROR_MEMORY_S:
        known.refused_s = None
    return is_again
