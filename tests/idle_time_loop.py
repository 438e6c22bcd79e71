"""Provides an event loop with real I/O whose clock runs only while the loop is idle.

Time spent in callbacks or waiting for a CPU does not count. If both ends of a connection run in
this loop, a short timeout therefore expires only when the other end does not answer, whatever the
machine's load. Waiting for another thread or process is idle time, and needs a generous timeout.
"""

import asyncio
import selectors
import time
from collections.abc import Callable

LoopFactories = dict[str, Callable[[], asyncio.AbstractEventLoop]]

# Each iteration counts this much, so that timers also expire in a loop that is never idle.
_ITERATION_S = 50e-6


class _TimingSelector(selectors.DefaultSelector):
    now_s = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self.now_s += _ITERATION_S
        if (ready := super().select(0)) or timeout == 0:
            return ready
        began_s = time.monotonic()
        ready = super().select(timeout)
        waited_s = time.monotonic() - began_s
        self.now_s += waited_s if timeout is None else min(waited_s, timeout)
        return ready


class IdleTimeLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._timing = _TimingSelector()
        super().__init__(self._timing)

    def time(self) -> float:
        return self._timing.now_s


def pytest_asyncio_loop_factories() -> LoopFactories:
    """A conftest.py that imports this hook runs the tests of its directory in the loop."""
    return {"idle-time": IdleTimeLoop}
