"""Runs blocking calls in threads.

Unlike with ThreadPoolExecutor, a call that hangs on a disk does not prevent the process from
exiting, and a call needs no second future with its locks.
"""

import asyncio
import contextlib
import threading
from collections import OrderedDict
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any

_Call = tuple[asyncio.Future[Any], Callable[..., Any], tuple[Any, ...]]


class Threads:
    """Starts up to `limit` threads on demand. Used from one event loop."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._started = 0
        self._running = 0
        # Calls beyond the limit wait here, so that cancelling one frees its arguments at once.
        self._waiting: OrderedDict[asyncio.Future[Any], _Call] = OrderedDict()
        self._calls: SimpleQueue[_Call | None] = SimpleQueue()

    def run[T](self, function: Callable[..., T], *args: object) -> asyncio.Future[T]:
        """Runs the function in a thread. Cancelling the future skips a call that has not begun."""
        future: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        if self._running < self._limit:
            self._submit((future, function, args))
        else:
            self._waiting[future] = future, function, args
            future.add_done_callback(lambda done: self._waiting.pop(done, None))
        return future

    def _submit(self, call: _Call) -> None:
        self._running += 1
        if self._started < self._running:
            threading.Thread(target=self._work, daemon=True).start()
            self._started += 1
        self._calls.put(call)

    def close(self) -> None:
        """Stops the threads after their current calls."""
        for _ in range(self._started):
            self._calls.put(None)
        self._started = 0

    def _work(self) -> None:
        while call := self._calls.get():
            self._call(*call)
            del call  # An idle thread must not keep the buffers of its last call.

    def _call[T](
        self, future: asyncio.Future[T], function: Callable[..., T], args: tuple[Any, ...]
    ) -> None:
        result = failure = None
        try:
            if not future.cancelled():
                result = function(*args)
        except Exception as error:  # noqa: BLE001
            failure = error
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            future.get_loop().call_soon_threadsafe(self._finish, future, result, failure)

    def _finish(self, future: asyncio.Future[Any], result: Any, failure: Exception | None) -> None:
        self._running -= 1
        if self._waiting:
            self._submit(self._waiting.popitem(last=False)[1])
        if future.cancelled():
            return
        if failure is None:
            future.set_result(result)
        else:
            future.set_exception(failure)


def abandon(future: asyncio.Future[Any]) -> None:
    """Cancels a future, or discards its result or error."""
    if not future.cancel() and not future.cancelled():
        future.exception()
