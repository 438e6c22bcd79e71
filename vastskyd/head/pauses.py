"""Measures how long volumes queue their I/O because a leg has no working path."""

import logging
from collections import deque
from collections.abc import Container
from dataclasses import dataclass, field

from vastskyd.head.planning.observed import ObservedDevices, ObservedLeg, kernel_name
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState, VolumeSpec

log = logging.getLogger(__name__)

_LONG_S = 1.0
_REMEMBERED_S = 15 * 60.0
_COMMITTED = (LegState.IN_SYNC, LegState.JOINING)


@dataclass
class _Pause:
    """`stages` has the time since `lost_s` at which all of `legs`, which still queue I/O, had
    reached each stage. `hosts` also includes those of earlier legs."""

    name: str
    lost_s: float
    legs: list[ExtentId] = field(default_factory=list)
    hosts: set[NodeId] = field(default_factory=set)
    stages: dict[str, float] = field(default_factory=dict)

    def follow(self, spec: VolumeSpec, failed: Container[ExtentId], now_s: float) -> None:
        known = (leg for segment in spec.active_segments() for leg in segment.all_legs())
        legs = [leg for leg in known if leg.extent in self.legs]
        self.hosts.update(leg.node for leg in legs)
        reached = {
            "given up": all(extent in failed for extent in self.legs),
            "committed": not any(leg.state in _COMMITTED for leg in legs),
        }
        since_s = now_s - self.lost_s
        self.stages = {name: self.stages.get(name, since_s) for name in reached if reached[name]}


class Pauses:
    """Logs the stages of each long pause, and remembers its length for the metrics."""

    def __init__(self) -> None:
        self._current: dict[VolumeId, _Pause] = {}
        self._ended: deque[tuple[float, VolumeId, float]] = deque()

    def look(
        self,
        desired: HeadDesiredState,
        observed: ObservedDevices,
        failed: Container[ExtentId],
        now_s: float,
    ) -> None:
        queueing: dict[VolumeId, list[ObservedLeg]] = {}
        for leg in observed.legs.values():
            if leg.queues_io and not observed.works(leg) and leg.name.volume in observed.volumes:
                queueing.setdefault(leg.name.volume, []).append(leg)
        before, self._current = self._current, {}
        for spec in (spec for spec in desired.volumes if spec.id in queueing):
            used = observed.stands_on(spec.id)
            if legs := [leg for leg in queueing[spec.id] if kernel_name(leg.device) in used]:
                pause = self._current[spec.id] = before.pop(spec.id, _Pause(spec.name, now_s))
                pause.legs = [leg.name.extent for leg in legs]
                pause.follow(spec, failed, now_s)
        for volume, pause in before.items():
            if now_s - pause.lost_s >= _LONG_S:
                self._end(volume, pause, observed, now_s)

    def _end(self, volume: VolumeId, pause: _Pause, seen: ObservedDevices, now_s: float) -> None:
        is_back = all(each in seen.legs and seen.works(seen.legs[each]) for each in pause.legs)
        stages = pause.stages | {"reconnected" if is_back else "released": now_s - pause.lost_s}
        times = ", ".join(f"{name} after {at_s:.1f} s" for name, at_s in stages.items())
        hosts = ", ".join(sorted(pause.hosts))
        log.info("volume %s: I/O was paused: path to %s lost, %s", pause.name, hosts, times)
        self._ended.append((now_s, volume, now_s - pause.lost_s))
        while self._ended[0][0] < now_s - _REMEMBERED_S:
            self._ended.popleft()

    def longest_s(self, now_s: float) -> dict[VolumeId, float]:
        """Returns each volume's longest pause that lasts or has ended recently."""
        longest = {volume: now_s - pause.lost_s for volume, pause in self._current.items()}
        for ended_s, volume, length_s in self._ended:
            if ended_s >= now_s - _REMEMBERED_S:
                longest[volume] = max(length_s, longest.get(volume, 0.0))
        return longest
