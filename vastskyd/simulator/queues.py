"""Simulates a resource with a limited rate, whose requests wait for the earlier ones."""

from dataclasses import dataclass


@dataclass
class RateQueue:
    """Serves `rate` requests per second in order of arrival; 0 is no limit."""

    rate: float = 0.0
    _free_s: float = 0.0

    def enter(self, now_s: float) -> float:
        """Queues a request, and returns the time until it has been served."""
        if not self.rate:
            return 0.0
        self._free_s = max(self._free_s, now_s) + 1 / self.rate
        return self._free_s - now_s
