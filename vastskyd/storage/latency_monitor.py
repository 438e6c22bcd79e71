"""Detects disks whose latency is too high to be healthy."""

from collections.abc import Mapping

import msgspec

from vastskyd.model.cluster.disks import BUSY_REQUESTS_S
from vastskyd.model.units import MIB
from vastskyd.ports.disks import Activity

# Long enough for an average, short enough to report a slow disk within seconds.
_INTERVAL_S = 4.0

# A healthy disk stays below SLOW_S on average even when it is busy. The lower limit for leaving the
# slow state keeps a disk from switching back and forth.
SLOW_S = 1.0
HEALTHY_S = 0.5
# Longer than a hard disk needs to spin up.
HUNG_S = 20.0
# About half the rate of a slow hard disk, which transfers a MiB in the time of one seek.
_HEALTHY_SEEKS_S = 25


class _Latency(msgspec.Struct, frozen=True):
    """The last sample of a disk's counters, and what the interval before it showed."""

    sampled_s: float
    activity: Activity
    slow: bool = False
    request_s: float = 0.0
    idle: bool = False
    stalled_s: float = 0.0
    busy: bool = False


class LatencyMonitor:
    """Measures the latency of each disk, by its kernel name."""

    def __init__(self) -> None:
        self._latencies: dict[str, _Latency] = {}
        self._excused_s: dict[str, float] = {}

    def update(self, activities: Mapping[str, Activity], now_s: float) -> None:
        """Takes a new sample of the kernel's counters. Disks without counters are forgotten."""
        self._latencies = {
            name: self._sample(name, activity, now_s) for name, activity in activities.items()
        }
        self._excused_s = {name: s for name, s in self._excused_s.items() if name in activities}

    def excuse(self, kernel_name: str, until_s: float) -> None:
        """Ignores the intervals that begin before `until_s`: they contain requests at idle
        priority, whose latency says nothing about the disk."""
        self._excused_s[kernel_name] = until_s

    def slow_ms(self, kernel_name: str) -> int:
        """Returns the average latency of a slow disk; 0 if the disk is not slow."""
        latency = self._latencies.get(kernel_name)
        if latency is None or not latency.slow:
            return 0
        return max(1, round(latency.request_s * 1000))

    def stalled_s(self, kernel_name: str) -> int:
        """Returns for how long a hung disk has had requests and completed none; else 0."""
        latency = self._latencies.get(kernel_name)
        return round(latency.stalled_s) if latency and latency.stalled_s >= HUNG_S else 0

    def is_unproven(self, kernel_name: str) -> bool:
        """Returns whether the disk was slow when it last had requests, and completes none now. It
        may be idle, or have only discards or requests at idle priority."""
        latency = self._latencies.get(kernel_name)
        return latency is not None and latency.slow and (latency.idle or latency.stalled_s > 0)

    def _sample(self, name: str, activity: Activity, now_s: float) -> _Latency:
        before = self._latencies.get(name)
        if before is None:
            return _Latency(now_s, activity)
        elapsed_s = now_s - before.sampled_s
        if elapsed_s < _INTERVAL_S:
            return before
        if before.sampled_s < self._excused_s.get(name, before.sampled_s):
            return msgspec.structs.replace(before, sampled_s=now_s, activity=activity, stalled_s=0)
        taken_s = request_s(before.activity, activity, elapsed_s)
        if before.busy and before.activity.waiting and activity.done > before.activity.done:
            taken_s = before.request_s  # the rest of a long queue may fill only part of an interval
        slow = is_slow(before.slow, taken_s)
        if taken_s is None:
            return _Latency(now_s, activity, slow, before.request_s, idle=True)
        stalled_s = before.stalled_s + elapsed_s if activity.done == before.activity.done else 0.0
        busy = _is_busy(before.activity, activity, elapsed_s)
        return _Latency(now_s, activity, slow, taken_s, stalled_s=stalled_s, busy=busy)


def _is_busy(before: Activity, after: Activity, elapsed_s: float) -> bool:
    """A disk without requests at either sample may have been idle for much of the interval."""
    rate = _HEALTHY_SEEKS_S if before.waiting and after.waiting else BUSY_REQUESTS_S
    seeks = after.done - before.done + (after.moved_bytes - before.moved_bytes) / MIB
    return after.done > before.done and seeks >= rate * elapsed_s


def request_s(before: Activity, after: Activity, elapsed_s: float) -> float | None:
    """Returns the average duration of a request between two samples; None without requests. If
    requests are waiting and none was completed, they have taken at least `elapsed_s`."""
    done = after.done - before.done
    if _is_busy(before, after, elapsed_s):  # the time in the queue says nothing about the disk
        return min(elapsed_s, after.took_s - before.took_s) / done
    if done > 0:
        return max(0.0, (after.took_s - before.took_s) / done)
    return elapsed_s if before.waiting and after.waiting else None


def is_slow(was_slow: bool, taken_s: float | None) -> bool:
    """Returns whether a disk counts as slow now.

    Without requests (None), its state is unchanged.
    """
    if taken_s is None:
        return was_slow
    return taken_s >= (HEALTHY_S if was_slow else SLOW_S)
