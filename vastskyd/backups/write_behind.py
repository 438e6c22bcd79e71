"""Performs the writes of a restore in a thread.

`restic dump` loads a piece only after the previous one has left its output, and a pipe holds less
than a piece. Without a queue, restic and the destination would take turns.
"""

from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final

QUEUED_WRITES_MAX: Final = 32

Write = Callable[[int, bytes], None]


@contextmanager
def write_behind(write: Write) -> Iterator[Write]:
    """Yields a function that queues a write, and raises the error of an earlier one. Writes keep
    their order, and none is in progress after the context has exited."""
    queued = deque[Future[None]]()
    thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="restore")

    def enqueue(offset: int, content: bytes) -> None:
        while queued and (queued[0].done() or len(queued) >= QUEUED_WRITES_MAX):
            queued.popleft().result()
        queued.append(thread.submit(write, offset, content))

    try:
        yield enqueue
        for each in queued:
            each.result()
    finally:
        thread.shutdown(cancel_futures=True)
