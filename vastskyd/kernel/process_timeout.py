"""Limits the wait for another process, but extends it while the process is starved of CPU time."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from vastskyd.kernel import sysfs

EXTENSIONS_MAX = 4


@asynccontextmanager
async def process_timeout(timeout_s: float, pid: Callable[[], int | None]) -> AsyncIterator[None]:
    """Works like asyncio.timeout, but grants the time again, up to EXTENSIONS_MAX times, if the
    process is runnable when it expires. Killing such a process would only repeat its work."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def expire(extensions: int) -> None:
        nonlocal timer
        if extensions and _is_runnable(pid()):
            timer = loop.call_later(timeout_s, expire, extensions - 1)
        else:
            limit.reschedule(loop.time())

    async with asyncio.timeout(None) as limit:
        timer = loop.call_later(timeout_s, expire, EXTENSIONS_MAX)
        try:
            yield
        finally:
            timer.cancel()


def _is_runnable(pid: int | None) -> bool:
    """Returns whether the state is R. It follows an arbitrary command name (proc_pid_stat(5))."""
    stat = None if pid is None else sysfs.attribute(f"/proc/{pid}/stat")
    return (stat or "").rpartition(") ")[2].startswith("R")
