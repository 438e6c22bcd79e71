"""Counts how often a volume's running services were restarted, by systemd or by the head."""

from collections import deque
from collections.abc import Collection
from typing import NamedTuple

from vastskyd.model.errors import TEXT_LENGTH_MAX
from vastskyd.model.state.restarts import RESTART_WINDOW_S, RestartReport
from vastskyd.ports.volume_target import Interruption, ServiceStatus

UNSTABLE_MIN = 3
# A service that is restarted more often has failed, which is reported separately.
COUNT_MAX = 999


class _Restart(NamedTuple):
    monotonic_s: float
    time_s: float
    unit: str
    cause: str


class RecentRestarts:
    """The restarts of the last hour. Services count only after a poll has seen them run: until then
    they are starting, and the counters of systemd may be of an earlier run."""

    def __init__(self) -> None:
        self._restarts = deque[_Restart](maxlen=COUNT_MAX)
        self._counters: dict[str, int] | None = None
        self._is_unstable = False

    def pause(self) -> None:
        """Ignores what happens until the services run again."""
        self._counters = None

    def forget(self, units: Collection[str]) -> None:
        """Drops the restarts of units that no longer follow the volume."""
        kept = [each for each in self._restarts if each.unit not in units]
        if len(kept) < len(self._restarts):
            self._restarts = deque(kept, maxlen=COUNT_MAX)
            self._is_unstable = len(kept) >= UNSTABLE_MIN

    def observe(self, status: ServiceStatus, monotonic_s: float, time_s: float) -> None:
        """Counts the restarts since the previous poll, including one that is now due."""
        self._expire(monotonic_s)
        if self._counters is None and not status.ready:
            return
        if self._counters is not None and status.interruptions:
            # Units that depend on each other end together, which is one restart of the service.
            worst = max(status.interruptions, key=self._count)
            cause = worst.cause or f"{worst.unit} ended, and systemd restarted it"
            restart = _Restart(monotonic_s, time_s, worst.unit, cause[:TEXT_LENGTH_MAX])
            self._restarts.extend([restart] * min(self._count(worst), COUNT_MAX))
            self._is_unstable |= len(self._restarts) >= UNSTABLE_MIN
        self._counters = {each.unit: each.restarts for each in status.interruptions}
        if any(each.cause for each in status.interruptions):
            self.pause()

    def _count(self, found: Interruption) -> int:
        """`systemctl restart` and `reset-failed` reset the counter."""
        before = (self._counters or {}).get(found.unit, 0)
        by_systemd = found.restarts - before if found.restarts >= before else found.restarts
        return max(by_systemd, int(bool(found.cause)))

    def _expire(self, monotonic_s: float) -> None:
        """The warning lasts until no restart is left, so that it does not come and go."""
        while self._restarts and monotonic_s >= self._restarts[0].monotonic_s + RESTART_WINDOW_S:
            self._restarts.popleft()
        self._is_unstable &= bool(self._restarts)

    def report(self, monotonic_s: float) -> RestartReport:
        self._expire(monotonic_s)
        if not self._restarts:
            return RestartReport()
        last = self._restarts[-1]
        return RestartReport(
            count=len(self._restarts),
            unstable=self._is_unstable,
            time_s=last.time_s,
            unit=last.unit,
            cause=last.cause,
        )
