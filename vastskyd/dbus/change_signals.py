"""Sends the Changed signal to programs that display the cluster, so that they need not poll."""

import asyncio
import logging
from collections.abc import Callable

from vastskyd.dbus.backend import Cluster
from vastskyd.dbus.errors import ProtocolError
from vastskyd.model.api import requests
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

PAUSE_S = 0.5  # between two signals
# The polling interval while the manager is unreachable or too old to report revisions.
RETRY_S = 5.0
SUBSCRIBERS_MAX = 256


class ChangeSignals:
    """Polls the manager for changes while any connection is subscribed."""

    def __init__(self, cluster: Cluster, send: Callable[[int], None]) -> None:
        self._cluster = cluster
        self._send = send
        self._subscribers: set[str] = set()
        self._task: asyncio.Task[None] | None = None

    def subscribe(self, connection: str) -> None:
        if connection not in self._subscribers and len(self._subscribers) >= SUBSCRIBERS_MAX:
            raise ProtocolError("LimitsExceeded", f"too many subscribers ({SUBSCRIBERS_MAX})")
        self._subscribers.add(connection)
        if self._task is None:
            self._task = asyncio.create_task(self._run(), name="signals of changes")

    def unsubscribe(self, connection: str) -> None:
        """Does nothing if the connection is not subscribed."""
        self._subscribers.discard(connection)
        if not self._subscribers and self._task is not None:
            self._task.cancel()
            self._task = None

    async def close(self) -> None:
        task, self._task = self._task, None
        await cancel_all(task)

    async def _run(self) -> None:
        known = await self._next(0, wait_s=0.0)
        while True:
            revision = await self._next(known, wait_s=requests.LONG_POLL_MAX_S)
            if revision is None:
                await asyncio.sleep(RETRY_S)
            if revision is None or revision != known:
                self._send(revision or 0)
            known = revision
            await asyncio.sleep(PAUSE_S)

    async def _next(self, seen: int | None, wait_s: float) -> int | None:
        """Returns the revision that follows `seen`, or None if the manager does not provide one."""
        request = requests.ShowRevision(known=seen or 0, wait_s=wait_s)
        try:
            answer = await self._cluster.forward(request)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.debug("changes: %s", as_vastsky_error("changes", raised).message)
            return None
        return answer.revision if isinstance(answer, requests.Revision) else None
