"""Decides how long the start of a segment waits for legs that are not connected yet.

A leg that is left out has to be resynchronized later, completely if the segment is new. So a leg
whose host is merely slow gets much longer than one whose host does not answer.
"""

import math
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field

from vastskyd.head.planning.leg_wait import Timeouts
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.desired_state import LegSpec, VolumeSpec

# The limit for slow hosts, in leg timeouts. It stays below the time after which an attach fails.
_SLOW_FACTOR = 16
_SLOW_MAX_S = 100.0
# A host that keeps coming and going must not delay the start for ever.
_CHANGES_MAX = 6

_ASSIGNED, _EXPORTED, _CONNECTED, _WORKING = range(4)


@dataclass
class _Progress:
    """The stages that the legs on one host have reached, and when the last new one was reached."""

    at_s: float
    stages: set[tuple[ExtentId, int]] = field(default_factory=set)
    expected: set[ExtentId] = field(default_factory=set)
    changes: Counter[ExtentId] = field(default_factory=Counter)

    def note(self, leg: LegSpec, stage: int, now_s: float) -> None:
        """Records progress: a new stage, the return of the leg's host, or its new export."""
        if leg.expected != (leg.extent in self.expected):
            self.expected ^= {leg.extent}
            self.changes[leg.extent] += 1
            if self.changes[leg.extent] <= _CHANGES_MAX:
                self.at_s = now_s
        if (leg.extent, stage) not in self.stages:
            self.stages.add((leg.extent, stage))
            self.at_s = now_s


class LegWaits:
    """Tracks the waits.

    A timeout restarts whenever any of the volume's legs on the same host makes progress.
    """

    def __init__(self) -> None:
        self._progress: dict[tuple[VolumeId, int], dict[NodeId, _Progress]] = {}
        self.expiry_s: dict[VolumeId, float] = {}
        """When the next limit of each waiting volume expires."""

    def forget(self, spec: VolumeSpec) -> None:
        self._progress.pop((spec.id, spec.epoch), None)
        self.expiry_s.pop(spec.id, None)

    def expired(self, now_s: float) -> list[VolumeId]:
        return [volume for volume, expiry_s in self.expiry_s.items() if expiry_s <= now_s]

    def next_s(self, now_s: float) -> float:
        """Returns when the next limit expires."""
        return max(now_s, min(self.expiry_s.values(), default=math.inf))

    def awaited(
        self,
        spec: VolumeSpec,
        observed: ObservedDevices,
        connecting: Collection[tuple[ExtentId, int]],
        now_s: float,
        leg_timeout_s: float,
        passed_s: float = -math.inf,
    ) -> frozenset[ExtentId]:
        """Returns the legs that are still worth waiting for. `connecting` has the extents and
        epochs with a connection attempt that has not failed. A slow leg's time restarts at
        `passed_s`, when another volume had its turn."""
        key = (spec.id, spec.epoch)
        self.expiry_s.pop(spec.id, None)
        legs = [leg for segment in spec.active_segments() for leg in segment.all_legs()]
        stages = {leg.extent: _stage(leg, spec, observed) for leg in legs}
        missing = [leg for leg in legs if stages[leg.extent] != _WORKING and not leg.omitted]
        if not missing:
            self._progress.pop(key, None)
            return frozenset()
        hosts = self._progress.setdefault(key, {})
        for leg in legs:
            hosts.setdefault(leg.node, _Progress(now_s)).note(leg, stages[leg.extent], now_s)
        slow_s = min(_SLOW_FACTOR * leg_timeout_s, _SLOW_MAX_S * Timeouts(leg_timeout_s).slowdown)
        expiries = {}
        for leg in missing:
            extent = leg.extent
            is_slow = (
                leg.expected or (extent, spec.epoch) in connecting or stages[extent] == _CONNECTED
            )
            since_s = max(hosts[leg.node].at_s, passed_s if is_slow else -math.inf)
            expiry_s = since_s + (slow_s if is_slow else leg_timeout_s)
            if expiry_s > now_s:
                expiries[extent] = expiry_s
        if expiries:
            self.expiry_s[spec.id] = min(expiries.values())
        return frozenset(expiries)


def _stage(leg: LegSpec, spec: VolumeSpec, observed: ObservedDevices) -> int:
    seen = observed.leg(leg.extent, spec.epoch)
    if seen is not None and observed.works(seen):
        return _WORKING
    if not (leg.endpoints or leg.local):
        return _ASSIGNED
    # A leg whose path has failed on a live connection has an I/O error, and is not slow.
    return _CONNECTED if seen is None and observed.live_paths(leg.extent, spec.epoch) else _EXPORTED
