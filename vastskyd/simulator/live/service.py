"""Runs vastskyd's D-Bus service in a background thread."""

import asyncio
import contextlib
from collections.abc import Coroutine, Iterator
from typing import Any, Self

from vastskyd.dbus.backend import Cluster
from vastskyd.dbus.server import DbusServer, serve
from vastskyd.simulator.live.loop import in_thread

_CALL_TIMEOUT_S = 60.0


class Service:
    """Can be stopped and restarted while `running`. `trusted` is as in dbus.server.serve."""

    def __init__(
        self, cluster: Cluster, address: str, trusted: frozenset[int] | None = None
    ) -> None:
        if not address:
            raise ValueError("an empty address would select the system bus")
        self._cluster = cluster
        self._address = address
        self._trusted = trusted
        self._loop = asyncio.new_event_loop()
        self._server: DbusServer | None = None

    def call[T](self, coro: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coro, self._loop).result(_CALL_TIMEOUT_S)

    def start(self) -> None:
        self._server = self.call(serve(self._cluster, self._address, self._trusted))

    def stop(self) -> None:
        if self._server is not None:
            self.call(self._server.close())
            self._server = None

    @contextlib.contextmanager
    def running(self) -> Iterator[Self]:
        with in_thread(self._loop, "D-Bus service"):
            self.start()
            try:
                yield self
            finally:
                self.stop()
