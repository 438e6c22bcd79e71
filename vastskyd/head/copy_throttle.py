"""Applies the maximum rebuild rate to dm-mirror, which copies clones, segments whose layout
changes, and new legs of the mirror layout.

dm-mirror has no rate limit, only a host-wide throttle: the percentage of time spent copying. The
throttle is adjusted until the fastest copy runs at the limit.
"""

from collections.abc import Mapping

from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.device_names import ChangeName, MirrorName
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.model.units import KIB
from vastskyd.ports.devicemapper import DeviceMapper

_UNTHROTTLED = 100
# The rate that is assumed for an unthrottled copy until one has been measured.
_ASSUMED_KIB_S = 200_000
# The kernel accounts over a second, and progress comes in whole regions.
_SAMPLE_MIN_S = 2.0
_SAMPLE_MAX_S = 10.0

_Progress = Mapping[ChangeName | MirrorName, int]


class CopyThrottle:
    """Resets the kernel's setting at the start, since an earlier vastskyd may have lowered it, and
    then leaves it alone while this host has nothing to copy."""

    def __init__(self, dm: DeviceMapper) -> None:
        self._dm = dm
        self._percent = 0  # unknown
        self._sample: tuple[float, _Progress] | None = None

    async def adjust(
        self, desired: HeadDesiredState, observed: ObservedDevices, now_s: float
    ) -> None:
        progress = copy_progress(observed)
        limit_kib_s = desired.sync_rate_max_kib_s
        if not progress and not any(s.change for v in desired.volumes for s in v.segments):
            await self._set(_UNTHROTTLED)
            self._sample = None
        elif self._sample is None:
            # Also if it is unchanged: an administrator may have set another value.
            await self._set(scaled(_UNTHROTTLED, limit_kib_s, _ASSUMED_KIB_S), always=True)
            self._sample = (now_s, progress)
        else:
            since_s, before = self._sample
            done = [progress[name] - before[name] for name in progress.keys() & before.keys()]
            if done:
                if now_s - since_s < (_SAMPLE_MIN_S if max(done) > 0 else _SAMPLE_MAX_S):
                    return
                rate_kib_s = max(done) / KIB / (now_s - since_s)
                await self._set(scaled(self._percent, limit_kib_s, rate_kib_s), always=True)
            self._sample = (now_s, progress)

    async def _set(self, percent: int, *, always: bool = False) -> None:
        if always or percent != self._percent:
            await self._dm.throttle_copies(percent)
            self._percent = percent


def scaled(percent: int, limit_kib_s: float, rate_kib_s: float) -> int:
    """Returns the share of time with which a copy that runs at the rate would run at the limit.

    >>> scaled(100, 10_000, 50_000), scaled(20, 10_000, 5_000), scaled(1, 10, 5_000)
    (20, 40, 1)
    """
    factor = limit_kib_s / rate_kib_s if rate_kib_s > 0 else 2
    return max(1, min(_UNTHROTTLED, int(percent * factor)))


def copy_progress(observed: ObservedDevices) -> _Progress:
    """Returns how many bytes each unfinished copy has done."""
    copies = (each for each in observed.copies.values() if each.status.target)
    mirrors = (each for each in observed.mirrors.values() if each.status.filled)
    return {
        each.name: each.status.equal_bytes
        for group in (copies, mirrors)
        for each in group
        if each.status.equal_bytes < each.status.size_bytes and not each.status.failed
    }
