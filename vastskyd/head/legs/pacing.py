"""Keeps a long pass from running just when held I/O could be released.

With hundreds of volumes, a pass takes about a second. A deadline or a decision of the manager that
it narrowly misses would wait for the whole next pass.
"""

import math
from collections.abc import Iterable

from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.model.state.reported_state import LegCondition, VolumeStatus

_LONG_READ_S = 0.1
# A whole pass, and the wait for the manager, relative to the time of reading the devices.
_PASS_FACTOR, _MANAGER_FACTOR = 1.5, 0.5
_MANAGER_MAX_S = 0.5
_ROUNDING_S = 0.001


class Pacing:
    def __init__(self) -> None:
        self._read_s = 0.0
        self._held: set[ExtentId] = set()
        self._resumes_s = -math.inf

    def delay_s(self, read_s: float, deadlines: Iterable[float], now_s: float) -> float:
        """Returns how long a pass that has read for `read_s` should wait before it decides."""
        self._read_s = read_s if read_s >= _LONG_READ_S else 0.0
        left_s = min((each - now_s for each in deadlines if each > now_s), default=math.inf)
        return left_s + _ROUNDING_S if left_s < _PASS_FACTOR * self._read_s else 0.0

    def note_report(self, statuses: Iterable[VolumeStatus | None], now_s: float) -> None:
        """Takes the results of a pass. The manager answers the report of a newly held leg."""
        legs = (
            leg for each in statuses if each for segment in each.segments for leg in segment.legs
        )
        held = {leg.extent for leg in legs if leg.condition is LegCondition.HELD}
        wait_s = min(_MANAGER_FACTOR * self._read_s, _MANAGER_MAX_S) if held - self._held else 0.0
        self._held, self._resumes_s = held, now_s + wait_s if wait_s else -math.inf

    def awaits_manager(self, desired: HeadDesiredState, now_s: float) -> bool:
        """Returns whether to omit a pass. The manager's answer may arrive in several parts."""
        legs = (leg for spec in desired.volumes for each in spec.segments for leg in each.legs)
        kept = (leg.extent for leg in legs if leg.state is LegState.IN_SYNC)
        return now_s < self._resumes_s and not self._held.isdisjoint(kept)

    def next_s(self, now_s: float) -> float:
        return self._resumes_s if now_s < self._resumes_s else math.inf
