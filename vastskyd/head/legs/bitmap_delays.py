"""Decides how long md's bitmaps remember a write.

A leg that is reverted gets the regions that the bitmap remembers, and its disk's generation reveals
any older reversion (docs/internals/safety.md). So no bit may be cleared while a leg is away, or
while generations are not being recorded.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass

from vastskyd.head.planning.layouts.restarted_legs import may_restart_unnoticed
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.host import ALL_DEVICES

# md also reports the progress of a sync at this interval, or after each sixteenth of the array
# (drivers/md/md-bitmap.c, bitmap_cond_end_sync).
USUAL_S = 60
KEEPING_S = 86_400
# Most legs are dropped, and most leaders replaced, within this time.
GRACE_S = 5.0
# The manager needs this time to record the generations that it has missed.
_LINGER_S = 30.0


@dataclass
class _Doubt:
    since_s: float
    ended_s: float = math.inf
    keeps_bits: bool = False


class BitmapDelays:
    """Tracks the doubts by volume. ALL_DEVICES stands for the lack of a manager."""

    def __init__(self, has_manager: Callable[[], bool]) -> None:
        self._has_manager = has_manager
        self._doubts: dict[str, _Doubt] = {}

    def delay_s(self, volume: VolumeId) -> int:
        doubts = (self._doubts.get(key) for key in (volume, ALL_DEVICES))
        return KEEPING_S if any(each and each.keeps_bits for each in doubts) else USUAL_S

    def keep_all(self) -> None:
        """Skips the grace time, because vastskyd has not been running."""
        self._doubts[ALL_DEVICES] = _Doubt(-math.inf, keeps_bits=True)

    def look(self, desired: HeadDesiredState, observed: ObservedDevices, now_s: float) -> None:
        doubted = {spec.id for spec in desired.volumes if may_restart_unnoticed(spec, observed)}
        known = (key for key in self._doubts if key != ALL_DEVICES and observed.covers(key))
        for key in sorted({*doubted, *known}):
            self._follow(key, now_s, is_doubted=key in doubted)

    def forget(self, volume: VolumeId) -> None:
        self._doubts.pop(volume, None)

    def changed(self, now_s: float) -> list[str]:
        """Returns the keys whose delays have changed since the last call."""
        self._follow(ALL_DEVICES, now_s, is_doubted=not self._has_manager())
        found = []
        for key, doubt in list(self._doubts.items()):
            if now_s >= doubt.ended_s + _LINGER_S:
                del self._doubts[key]
                found.append(key)
            elif not doubt.keeps_bits and now_s >= doubt.since_s + GRACE_S:
                doubt.keeps_bits = True
                found.append(key)
        return found

    def _follow(self, key: str, now_s: float, *, is_doubted: bool) -> None:
        if is_doubted:
            self._doubts.setdefault(key, _Doubt(now_s)).ended_s = math.inf
        elif (doubt := self._doubts.get(key)) and doubt.keeps_bits:
            doubt.ended_s = min(doubt.ended_s, now_s)
        elif doubt:
            del self._doubts[key]
