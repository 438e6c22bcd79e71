"""Runs queries that may wait for a device's I/O, so that their callers need not."""

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import Any

# A query stores its own result, which is useful however late it is.
QUERY_TIMEOUT_S = 3600.0


class Queries:
    def __init__(self) -> None:
        self._running: dict[Hashable, tuple[asyncio.Task[None], float]] = {}

    async def run(
        self, key: Hashable, query: Callable[[], Coroutine[Any, Any, None]], wait_s: float
    ) -> bool:
        """Starts the query, unless one with this key is running. Waits for it until `wait_s` after
        its start, and raises its error if it has failed by then. Returns whether it has ended."""
        loop = asyncio.get_running_loop()
        if key not in self._running:
            self._running[key] = loop.create_task(query()), loop.time() + wait_s
            self._running[key][0].add_done_callback(lambda task: self._end(key, task))
        task, deadline_s = self._running[key]
        await asyncio.wait((task,), timeout=max(0.0, deadline_s - loop.time()))
        if task.done():
            task.result()
        return task.done()

    def _end(self, key: Hashable, task: asyncio.Task[None]) -> None:
        del self._running[key]
        if not task.cancelled():
            task.exception()  # or asyncio would log it
