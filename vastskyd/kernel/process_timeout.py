"""Limits the wait for another process, but extends it while the process is merely busy."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from vastskyd.kernel import sysfs

EXTENSIONS_MAX = 4


@asynccontextmanager
async def process_timeout(
    timeout_s: float, pid: Callable[[], int | None], wakeups_s: float = math.inf
) -> AsyncIterator[None]:
    """Works like asyncio.timeout, but grants the time again, up to EXTENSIONS_MAX times, if the
    process is runnable when it expires, or its main thread has lately woken `wakeups_s` times per
    second. Killing such a process would only repeat its work."""
    loop, half_s = asyncio.get_running_loop(), timeout_s / 2
    timer: asyncio.TimerHandle

    def sample(extensions: int) -> None:
        nonlocal timer
        timer = loop.call_later(half_s, expire, extensions, _wakeups(pid()) + wakeups_s * half_s)

    def expire(extensions: int, wakeups: float) -> None:
        nonlocal timer
        if extensions and (_is_runnable(pid()) or _wakeups(pid()) >= wakeups):
            timer = loop.call_later(half_s, sample, extensions - 1)
        else:
            limit.reschedule(loop.time())

    async with asyncio.timeout(None) as limit:
        timer = loop.call_later(half_s, sample, EXTENSIONS_MAX)
        try:
            yield
        finally:
            timer.cancel()


def _is_runnable(pid: int | None) -> bool:
    """Returns whether the state is R. It follows an arbitrary command name (proc_pid_stat(5))."""
    stat = None if pid is None else sysfs.attribute(f"/proc/{pid}/stat")
    return (stat or "").rpartition(") ")[2].startswith("R")


def _wakeups(pid: int | None) -> int:
    status = None if pid is None else sysfs.attribute(f"/proc/{pid}/status")
    return sysfs.first_number((status or "").partition("\nvoluntary_ctxt_switches:")[2])
