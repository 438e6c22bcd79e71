"""Lets simultaneous calls to a node share one new connection.

When a storage host fails, a head has a request for each of its legs. A TLS handshake for each would
load both hosts just when writes wait for them.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Hashable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from vastskyd.peers.session import Session


@dataclass
class _Dial:
    task: asyncio.Task[Session]
    began_s: float
    users: int = 0


class SharedDials:
    """A call joins only an unfinished dial, so its connection is still proof of a working network.
    After `join_s` it dials again, because the network may have returned meanwhile."""

    def __init__(self, join_s: float) -> None:
        self._join_s = join_s
        self._latest: dict[Hashable, _Dial] = {}

    @asynccontextmanager
    async def session(
        self, key: Hashable, connect: Callable[[], Coroutine[Any, Any, Session]]
    ) -> AsyncIterator[Session]:
        """Yields a session, which ends with its last user."""
        dial, now_s = self._latest.get(key), asyncio.get_running_loop().time()
        if dial is None or dial.task.done() or now_s - dial.began_s > self._join_s:
            dial = self._latest[key] = _Dial(asyncio.create_task(connect(), name="call"), now_s)
        dial.users += 1
        try:
            await asyncio.wait((dial.task,))  # unlike `await`, this does not cancel it for others
            yield dial.task.result()
        finally:
            dial.users -= 1
            if not dial.users:
                if self._latest.get(key) is dial:
                    del self._latest[key]
                dial.task.add_done_callback(_disconnect)
                dial.task.cancel()


def _disconnect(task: asyncio.Task[Session]) -> None:
    if not task.cancelled() and task.exception() is None:
        task.result().disconnect("answered")
