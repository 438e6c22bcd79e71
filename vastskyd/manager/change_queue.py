"""Serializes the manager's changes, while read requests are answered from the committed records.

A change waits for the disk. Reports that arrive in the meantime are applied afterwards, so the
state never changes while the rules run.
"""

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import Any

from vastskyd.model.errors import UnreachableError


class EndedError(UnreachableError):
    """The change was not started, because the manager is being replaced or may not lead yet."""


class ChangeQueue:
    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._later: dict[Hashable, Callable[[], None]] = {}
        self.has_ended = False

    async def make[T](self, change: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Runs a change after all earlier ones and returns its result.

        A change that has started is completed even if the caller is cancelled, because it may
        already be stored.
        """
        await self._lock.acquire()
        if self.has_ended:
            self._lock.release()
            raise EndedError("the manager is restarting", hint="try again in a moment")
        task = asyncio.create_task(change(), name="change of the records")
        task.add_done_callback(self._finish)
        return await asyncio.shield(task)

    async def between(self, act: Callable[[], None]) -> None:
        """Calls `act` while no change is running."""
        async with self._lock:
            act()

    def soon(self, subject: Hashable, act: Callable[[], None]) -> None:
        """Calls `act` now, or after the running change.

        Of deferred calls, only the last one for each subject runs.
        """
        if self._lock.locked():
            self._later.pop(subject, None)
            self._later[subject] = act
        else:
            act()

    async def end(self) -> None:
        """Refuses further changes, and waits for the running one to finish."""
        self.has_ended = True
        async with self._lock:
            pass

    def _finish(self, task: asyncio.Task[Any]) -> None:
        if not task.cancelled():
            task.exception()  # otherwise asyncio logs it if the caller was cancelled
        later, self._later = self._later, {}
        try:
            for act in later.values():
                act()
        finally:
            self._lock.release()
