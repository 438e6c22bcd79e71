"""Detects hung loops, so that systemd's watchdog restarts vastskyd.

A loop signals that it is alive whenever a port call returns. All such calls have timeouts, so a
loop that is silent for longer is hung by a bug, and only a restart helps. Exceptions do not stop a
loop: they are reported, and the work is retried.
"""

import asyncio
import inspect
import logging
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, cast

import msgspec

from vastskyd.ports.host import Clock
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# Twice the longest port call, which stops a hung export server (45 s) and restarts it with about
# ten requests to it, systemd and the packet filter (5 to 10 s each).
STEP_MAX_S = 300.0

# The delay before a failed pass is retried doubles each time. It is short, because writes may be
# waiting for the head.
RETRY_FIRST_S = 0.5
RETRY_MAX_S = 8.0
# A loop that only waits cannot report that it works again, so its problem expires.
PROBLEM_EXPIRY_S = 60.0

_RETRYING = "; retrying"


def routine_slowdown(dead_after_s: float) -> float:
    """Returns the factor for the intervals of routine checks, which would otherwise take most of
    the CPU time of a host that needs such a timeout.

    >>> [routine_slowdown(dead_after_s) for dead_after_s in (6, 30, 40, 60, 600)]
    [1.0, 1.0, 2.0, 4.0, 4.0]
    """
    return min(4.0, 1.0 + max(0.0, dead_after_s - 30) / 10)


class _Failing(msgspec.Struct, frozen=True):
    """The last error of a loop whose passes fail, and how many have failed in a row."""

    message: str
    failures: int
    last_s: float


class Watchdog:
    def __init__(self, clock: Clock, dead_after_s: float = 0.0) -> None:
        """`changed` is called when `problems` may have changed."""
        self.slowdown = routine_slowdown(dead_after_s)
        self.changed: Callable[[], None] = lambda: None
        self._clock = clock
        self._loops: dict[asyncio.Task[Any] | None, tuple[str, float]] = {}
        self._failing: dict[str, _Failing] = {}
        self._problems: dict[str, str] = {}
        self._missing: tuple[str, ...] = ()

    @contextmanager
    def loop(self, name: str) -> Iterator[None]:
        """Watches the current task, which has to call `alive` at least every STEP_MAX_S."""
        task = asyncio.current_task()
        self._loops[task] = name, self._clock.monotonic_s()
        try:
            yield
        finally:
            del self._loops[task]

    def alive(self) -> None:
        """Signals that the current task's loop is not hung. Calls from other tasks have no effect:
        a loop may hang while its background work continues."""
        task = asyncio.current_task()
        if task in self._loops:
            self._loops[task] = self._loops[task][0], self._clock.monotonic_s()

    def watch[Port](self, port: Port) -> Port:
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
                log.info("%s: recovered after %d failures", name, ended.failures)
                self.changed()

    def _failed(self, name: str, raised: Exception) -> float:
        """Records the error. Returns the pause before the next pass."""
        message = as_vastsky_error(name, raised).message
        before = self._failing.get(name, _Failing("", 0, 0.0))
        self._failing[name] = _Failing(message, before.failures + 1, self._clock.monotonic_s())
        if before.message != message:
            log.error("%s: %s", name, message)
            self.changed()
        return min(RETRY_MAX_S, RETRY_FIRST_S * 2.0 ** min(before.failures, 8))

    def tell(self, what: str, message: str, *, retried: bool = True) -> None:
        """Reports a problem that does not stop the loop; an empty message clears it."""
        if message and retried:
            message += _RETRYING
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
        since_s = self._clock.monotonic_s() - PROBLEM_EXPIRY_S
        found = {
            name: f.message + _RETRYING for name, f in self._failing.items() if f.last_s > since_s
        }
        found |= {what: message for what, message in self._problems.items() if message}
        return (*self._missing, *(f"{name}: {message}" for name, message in found.items()))

    def stuck(self) -> dict[str, float]:
        """Returns the loops that hang, with the seconds since they were last alive."""
        now_s = self._clock.monotonic_s()
        silent_s = {name: now_s - alive_s for name, alive_s in self._loops.values()}
        return {name: since_s for name, since_s in silent_s.items() if since_s > STEP_MAX_S}


class _WatchedPort:
    """Forwards to a port, and calls `alive` whenever one of its coroutines returns."""

    def __init__(self, port: object, alive: Callable[[], None]) -> None:
        self._port = port
        self._alive = alive
        self._synchronous: set[str] = set()

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._port, name)
        if not callable(member):  # a nested port, such as Kernel.dm
            watched = self.__dict__[name] = _WatchedPort(member, self._alive)
            return watched
        if name in self._synchronous or not inspect.iscoroutinefunction(member):
            self._synchronous.add(name)
            return member

        async def call(*args: object, **options: object) -> object:
            try:
                return await getattr(self._port, name)(*args, **options)
            finally:
                self._alive()

        self.__dict__[name] = call  # cached for later lookups
        return call
