"""Decides when a pass of the storage role leaves the remaining exports to the next pass."""

from vastskyd.ports.host import Clock

# A pass adds exports for at most this long, so that fences and reports do not wait.
_EXPORTING_S = 5.0
# It can also end after this many new exports, and each further pass after twice as many. Heads then
# connect while the host still adds exports.
_EXPORTS_FIRST = 8


class ExportBudget:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._most = self._next_most = _EXPORTS_FIRST
        self._new = 0
        self._began_s = self._before_s = 0.0

    def begin(self, pass_began_s: float) -> None:
        """Call it before a pass adds its first export."""
        self._began_s = self._clock.monotonic_s()
        self._before_s = self._began_s - pass_began_s
        self._new, self._most, self._next_most = 0, self._next_most, _EXPORTS_FIRST

    def spend(self, *, is_new: bool) -> bool:
        """Notes an attempt, and returns whether the pass must end. `is_new` says that it has added
        an export in a new epoch; a head needs no report to reconnect in an unchanged one."""
        self._new += is_new
        adding_s = self._clock.monotonic_s() - self._began_s
        # The next pass repeats the steps before the exports, which may be slow.
        reports_early = self._new >= self._most and adding_s >= self._before_s
        if not reports_early and adding_s < _EXPORTING_S:
            return False
        self._next_most = max(self._most, 2 * self._new)
        return True
