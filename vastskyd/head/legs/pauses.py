"""Measures how long volumes queue their I/O because a leg has no working path."""

import logging
from collections.abc import Container
from dataclasses import dataclass, field

from vastskyd.head.planning.observed import ObservedDevices, kernel_name
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState, LegSpec

log = logging.getLogger(__name__)

_LONG_S = 1.0
_REMEMBERED_S = 15 * 60.0


@dataclass
class _Pause:
    """`legs` still queue I/O, and `stages` says how long after `lost_s` they had all reached it."""

    name: str
    lost_s: float
    legs: list[LegSpec] = field(default_factory=list)
    stages: dict[str, float] = field(default_factory=dict)

    def follow(self, legs: list[LegSpec], failed: Container[ExtentId], now_s: float) -> None:
        reached = {
            "given up": all(leg.extent in failed for leg in legs),
            "committed": all(leg.state not in (LegState.IN_SYNC, LegState.JOINING) for leg in legs),
        }
        self.legs, since_s = legs, now_s - self.lost_s
        self.stages = {name: self.stages.get(name, since_s) for name in reached if reached[name]}

    def log(self, seen: ObservedDevices, now_s: float) -> None:
        is_back = all((leg := seen.legs.get(each.extent)) and seen.works(leg) for each in self.legs)
        stages = self.stages | {"reconnected" if is_back else "released": now_s - self.lost_s}
        times = ", ".join(f"{name} after {at_s:.1f} s" for name, at_s in stages.items())
        hosts = ", ".join(sorted({leg.node for leg in self.legs}))
        log.info("volume %s: I/O was paused: path to %s lost, %s", self.name, hosts, times)


class Pauses:
    def __init__(self) -> None:
        self._current: dict[VolumeId, _Pause] = {}
        self._ended: list[tuple[float, VolumeId, float]] = []

    def look(
        self,
        desired: HeadDesiredState,
        seen: ObservedDevices,
        failed: Container[ExtentId],
        now_s: float,
    ) -> None:
        pathless = [leg for leg in seen.legs.values() if leg.queues_io and not seen.works(leg)]
        used = {volume: seen.stands_on(volume) for volume in {leg.name.volume for leg in pathless}}
        blocking = {p.name.extent for p in pathless if kernel_name(p.device) in used[p.name.volume]}
        before, self._current = self._current, {}
        for spec in (spec for spec in desired.volumes if spec.id in used):
            known = (leg for segment in spec.active_segments() for leg in segment.all_legs())
            if spec.id in seen.volumes and (legs := [x for x in known if x.extent in blocking]):
                self._current[spec.id] = before.pop(spec.id, _Pause(spec.name, now_s))
                self._current[spec.id].follow(legs, failed, now_s)
        for volume, pause in before.items():
            if now_s - pause.lost_s >= _LONG_S:
                pause.log(seen, now_s)
                self._ended = [*self._recent(now_s), (now_s, volume, now_s - pause.lost_s)]

    def _recent(self, now_s: float) -> list[tuple[float, VolumeId, float]]:
        return [each for each in self._ended if each[0] >= now_s - _REMEMBERED_S]

    def longest_s(self, now_s: float) -> dict[VolumeId, float]:
        """Returns each volume's longest pause that lasts or has ended recently."""
        longest = {volume: now_s - pause.lost_s for volume, pause in self._current.items()}
        for _, volume, length_s in self._recent(now_s):
            longest[volume] = max(length_s, longest.get(volume, 0.0))
        return longest
