"""Paces virtual time by the wall clock, and runs event loops in background threads."""

import asyncio
import contextlib
import math
import threading
import time
from collections.abc import Callable, Iterator
from contextvars import Context

from vastskyd.simulator.loop import SimLoop, end_tasks

# Shorter waits model disk and network latency. Skipping them lets wipes and rebuilds run at the
# speed of the CPU.
SKIPPED_WAIT_S = 0.035
_STOP_TIMEOUT_S = 30.0


class PacedLoop(SimLoop):
    """A SimLoop that sleeps until its next timer, `speed` times faster than real time.

    It never catches up, so a busy or suspended machine causes no timeouts in the cluster.
    """

    def __init__(self, speed: float = 1.0) -> None:
        super().__init__()
        self.forgive()  # the limits on time and iterations are meant for tests
        self._speed = speed
        self._woken = threading.Event()

    def call_soon_threadsafe[*Ts](
        self, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.Handle:
        handle: asyncio.Handle = self.call_soon(callback, *args, context=context)
        self._woken.set()
        return handle

    def _advance(self) -> None:
        before_s = self._now_s
        if all(timer.cancelled() for _, _, timer in self._timers):
            self.call_later(1.0, lambda: None)  # no deadlock: another thread may submit work
        super()._advance()
        wait_s = self._now_s - before_s
        if wait_s <= SKIPPED_WAIT_S:
            return
        started_s = time.monotonic()
        if self._woken.wait(wait_s / self._speed):
            self._woken.clear()
            self._now_s = before_s + min(wait_s, (time.monotonic() - started_s) * self._speed)


async def fast_forward(duration_s: float) -> None:
    """Advances a PacedLoop's time without waiting."""
    step_s = SKIPPED_WAIT_S / 2
    for _ in range(math.ceil(duration_s / step_s)):
        await asyncio.sleep(step_s)


@contextlib.contextmanager
def in_thread(loop: asyncio.AbstractEventLoop, name: str) -> Iterator[None]:
    """Runs the loop during the context, then cancels its tasks and closes it."""
    thread = threading.Thread(target=_run, args=(loop,), name=name, daemon=True)
    thread.start()
    try:
        yield
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join(_STOP_TIMEOUT_S)


def _run(loop: asyncio.AbstractEventLoop) -> None:
    with contextlib.closing(loop):
        loop.run_forever()
        end_tasks(loop, SKIPPED_WAIT_S)
