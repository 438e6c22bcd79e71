"""Notices loops of this host that hang, so that systemd's watchdog restarts vastskyd.

A loop signals that it is alive when a call through the ports has ended. All these calls have a time
limit, so a loop that is silent for longer hangs because of a bug, and only a restart helps.
Exceptions do not stop a loop: they are reported, and the work is tried again.
"""

import asyncio
import inspect
import logging
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, TypeVar, cast

import msgspec

from vastskyd.ports.host import Clock
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# The longest call stops an export server that does not answer (45 s) and starts it with other
# settings, by some ten requests to it, to systemd and to the packet filter (5 to 10 s each). Twice
# that.
STEP_MOST_S = 300.0

# The pause before a pass that failed is repeated doubles each time. It is short, because writes may
# be waiting for the head.
AGAIN_FIRST_S = 0.5
AGAIN_MOST_S = 8.0
# A loop that only waits cannot report that it works again, so its problem expires.
TOLD_S = 60.0

Port = TypeVar("Port")


class _Failing(msgspec.Struct, frozen=True):
    """The last error of a loop whose passes fail, and how many have failed in a row."""

    message: str
    failures: int
    last_s: float


class Watchdog:
    def __init__(self, clock: Clock) -> None:
        """`changed` is called when `problems` may have changed."""
        self.changed: Callable[[], None] = lambda: None
        self._clock = clock
        self._loops: dict[asyncio.Task[Any] | None, tuple[str, float]] = {}
        self._failing: dict[str, _Failing] = {}
        self._problems: dict[str, str] = {}
        self._missing: tuple[str, ...] = ()

    @contextmanager
    def loop(self, name: str) -> Iterator[None]:
        """While open, the current task has to call `alive` at least every STEP_MOST_S."""
        task = asyncio.current_task()
        self._loops[task] = name, self._clock.monotonic_s()
        try:
            yield
        finally:
            del self._loops[task]

    def alive(self) -> None:
        """Signals that the loop of the current task does not hang. Other tasks have no effect: a
        loop may hang while work that it began in the background goes on."""
        task = asyncio.current_task()
        if task in self._loops:
            self._loops[task] = self._loops[task][0], self._clock.monotonic_s()

    def watch(self, port: Port) -> Port:
        """Returns the port, with `alive` called after each of its coroutines."""
        return cast(Port, _WatchedPort(port, self.alive))

    @asynccontextmanager
    async def turn(self, name: str) -> AsyncIterator[None]:
        """Wraps one pass of a loop. Any exception is logged, delays the next pass, and is listed
        in `problems` until a pass succeeds."""
        self.alive()
        try:
            yield
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            await self._clock.sleep(self._failed(name, raised))
        else:
            if (ended := self._failing.pop(name, None)) is not None:
                log.info("%s: works again after %d failures", name, ended.failures)
                self.changed()

    def _failed(self, name: str, raised: Exception) -> float:
        """Records the error. Returns the pause before the next pass."""
        message = as_vastsky_error(name, raised).message
        before = self._failing.get(name, _Failing("", 0, 0.0))
        self._failing[name] = _Failing(message, before.failures + 1, self._clock.monotonic_s())
        if before.message != message:
            log.error("%s: %s", name, message)
            self.changed()
        return min(AGAIN_MOST_S, AGAIN_FIRST_S * 2.0 ** min(before.failures, 8))

    def tell(self, what: str, message: str) -> None:
        """Reports a problem that does not stop the loop; an empty message withdraws it."""
        if self._problems.get(what, "") != message:
            self._problems[what] = message
            self.changed()

    def set_missing(self, missing: tuple[str, ...]) -> None:
        """Replaces the host's missing prerequisites: problems that no retry solves."""
        if missing != self._missing:
            for each in missing:
                if each not in self._missing:
                    log.warning("%s", each)
            self._missing = missing
            self.changed()

    def problems(self) -> tuple[str, ...]:
        """Returns the current problems of all loops, as sentences."""
        since_s = self._clock.monotonic_s() - TOLD_S
        found = {name: f.message for name, f in self._failing.items() if f.last_s > since_s}
        found |= {what: message for what, message in self._problems.items() if message}
        retried = [f"{name}: {message}; it is tried again" for name, message in found.items()]
        return (*self._missing, *retried)

    def stuck(self) -> dict[str, float]:
        """Returns the loops that hang, with the seconds since they were last alive."""
        now_s = self._clock.monotonic_s()
        silent_s = {name: now_s - alive_s for name, alive_s in self._loops.values()}
        return {name: since_s for name, since_s in silent_s.items() if since_s > STEP_MOST_S}


class _WatchedPort:
    """Forwards to a port, and calls `alive` whenever one of its coroutines has ended."""

    def __init__(self, port: object, alive: Callable[[], None]) -> None:
        self._port = port
        self._alive = alive

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._port, name)
        if not callable(member):  # a port of its own, as Kernel.dm is
            watched = self.__dict__[name] = _WatchedPort(member, self._alive)
            return watched
        if not inspect.iscoroutinefunction(member):
            return member

        async def call(*args: object, **options: object) -> object:
            try:
                return await getattr(self._port, name)(*args, **options)
            finally:
                self._alive()

        self.__dict__[name] = call  # found there from now on
        return call
