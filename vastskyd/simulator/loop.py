"""Provides an event loop with virtual time, and the clock over it.

When nothing is ready, the loop jumps to its next timer. It has no threads, files or real time, so a
run depends only on its seed.
"""

import asyncio
import contextlib
import contextvars
import gc
import heapq
import random
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine
from typing import Any, NoReturn, Unpack

import msgspec

from vastskyd.simulator.faults import DaemonCrash, OddError

EPOCH_S = 1_750_000_000.0
ITERATIONS_MAX = 100_000
# No cluster legitimately needs this many iterations in this short a time.
BUSY_WINDOW_S = 10.0
BUSY_ITERATIONS_MAX = 200_000
# Up to this many cancelled timers are left in the heap.
CANCELLED_MAX = 100
UNSEEN_MAX = 5
CANCELLATIONS_MAX = 100
# Nearly all objects of a run are freed by reference counting or live until its end.
GC_THRESHOLD = 100_000
VIRTUAL_TIME_MAX_S = 30 * 24 * 3600.0

# The host that a task runs on. The tests' own tasks have none.
HOST: contextvars.ContextVar[str] = contextvars.ContextVar("host")


def context_of(host: str) -> contextvars.Context:
    context = contextvars.Context()
    context.run(HOST.set, host)
    return context


class DeadlockError(RuntimeError):
    """No task is ready and no timer is set, so all tasks would wait for ever."""


class LivelockError(RuntimeError):
    """The loop keeps running while time stands still, or never finishes."""


class UnseenError(RuntimeError):
    """A task or callback failed, and its error was never retrieved."""


class _Handle(msgspec.Struct, eq=False):
    """A callback. It stands in for asyncio's handles, which take much longer to create.

    `waits_in` is the loop that has it among its timers.
    """

    callback: Callable[..., object]
    args: tuple[Any, ...]
    context: contextvars.Context
    waits_in: "SimLoop | None" = None
    is_cancelled: bool = False

    def cancel(self) -> None:
        if not self.is_cancelled:
            self.is_cancelled = True
            if self.waits_in is not None:
                self.waits_in.timer_cancelled()

    def cancelled(self) -> bool:
        return self.is_cancelled


class SimLoop(asyncio.BaseEventLoop):
    """An event loop whose time() is virtual and begins at 0. Callbacks for the same time run in the
    order in which they were requested."""

    def __init__(self, limit_s: float = VIRTUAL_TIME_MAX_S) -> None:
        super().__init__()
        self._stopping: bool  # defined by asyncio
        self._now_s = 0.0
        self._limit_s = limit_s
        self._standing = 0
        self._window_ends_s = 0.0
        self._window_iterations = 0
        self._next: deque[_Handle] = deque()
        self._timers: list[tuple[float, int, _Handle]] = []
        self._timer_number = 0
        self._timers_cancelled = 0
        # The deferred callbacks of each frozen host.
        self._frozen: dict[str, list[_Handle]] = {}
        self.unseen: list[str] = []
        """The first few errors that were never retrieved."""
        self.set_exception_handler(_note_unseen)

    def freeze(self, host: str) -> None:
        """Suspends everything on the host until it is thawed. Time continues."""
        kept = self._frozen.setdefault(host, [])
        for handle in list(self._next):
            if _host_of(handle) == host:
                self._next.remove(handle)
                kept.append(handle)

    def thaw(self, host: str) -> None:
        self._next.extend(self._frozen.pop(host, ()))

    def call_soon[*Ts](
        self,
        callback: Callable[[Unpack[Ts]], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> Any:
        handle = _Handle(callback, args, contextvars.copy_context() if context is None else context)
        if self._frozen and (host := _host_of(handle)) in self._frozen:
            self._frozen[host].append(handle)
        else:
            self._next.append(handle)
        return handle

    def call_later[*Ts](
        self,
        delay: float,
        callback: Callable[[Unpack[Ts]], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> Any:
        return self._schedule(self._now_s + delay, callback, args, context)

    def call_at[*Ts](
        self,
        when: float,
        callback: Callable[[Unpack[Ts]], object],
        *args: *Ts,
        context: contextvars.Context | None = None,
    ) -> Any:
        return self._schedule(when, callback, args, context)

    def _schedule(
        self,
        when_s: float,
        callback: Callable[..., object],
        args: tuple[Any, ...],
        context: contextvars.Context | None,
    ) -> _Handle:
        context = contextvars.copy_context() if context is None else context
        timer = _Handle(callback, args, context, self)
        self._timer_number += 1
        heapq.heappush(self._timers, (when_s, self._timer_number, timer))
        return timer

    def timer_cancelled(self) -> None:
        """Counts a cancelled timer. Most are cancelled, since timeouts rarely expire."""
        self._timers_cancelled += 1
        if self._timers_cancelled > CANCELLED_MAX and self._timers_cancelled * 2 > len(
            self._timers
        ):
            self._timers[:] = [entry for entry in self._timers if not entry[2].is_cancelled]
            heapq.heapify(self._timers)
            self._timers_cancelled = 0

    def time(self) -> float:
        return self._now_s

    def _run_once(self) -> None:
        """Runs until the loop is stopped, which saves asyncio's overhead per iteration.

        Each iteration runs the callbacks that are ready when it begins.
        """
        ready, timers = self._next, self._timers
        while True:
            self._count_turn()
            if not ready and not self._stopping:
                self._advance()
            while timers and timers[0][0] <= self._now_s:
                timer = heapq.heappop(timers)[2]
                timer.waits_in = None
                if timer.is_cancelled:
                    self._timers_cancelled -= 1
                else:
                    ready.append(timer)
            for _ in range(len(ready)):
                handle = ready.popleft()
                if handle.is_cancelled:
                    continue
                try:
                    handle.context.run(handle.callback, *handle.args)
                except (SystemExit, KeyboardInterrupt):
                    raise
                except BaseException as error:  # noqa: BLE001 - as asyncio has it
                    message = f"exception in <{handle.callback!r}>"
                    self.call_exception_handler({"message": message, "exception": error})
            if self._stopping:
                return

    def _advance(self) -> None:
        while self._timers:
            when_s, _, timer = self._timers[0]
            if not timer.is_cancelled:
                break
            heapq.heappop(self._timers)
            timer.waits_in = None
            self._timers_cancelled -= 1
        else:
            raise DeadlockError(f"at {self._now_s:.3f} s nothing is scheduled: {_task_names(self)}")
        if when_s > self._now_s:
            self._now_s = when_s
            self._standing = 0
            if when_s > self._limit_s:
                raise LivelockError(f"not done after {self._limit_s} s: {_task_names(self)}")

    def _count_turn(self) -> None:
        self._standing += 1
        self._window_iterations += 1
        if self._now_s >= self._window_ends_s:
            self._window_ends_s = self._now_s + BUSY_WINDOW_S
            self._window_iterations = 0
        elif self._window_iterations > BUSY_ITERATIONS_MAX:
            raise LivelockError(f"a task busy-loops at {self._now_s:.3f} s: {_task_names(self)}")
        elif self._standing > ITERATIONS_MAX:
            raise LivelockError(f"time stands still at {self._now_s:.6f} s: {_task_names(self)}")

    def forgive(self) -> None:
        """Resets the livelock and time limits, so that the tasks can be cancelled."""
        self._standing = 0
        self._window_ends_s = self._limit_s = float("inf")
        self._window_iterations = -(10**9)
        for host in list(self._frozen):
            self.thaw(host)

    def _write_to_self(self) -> None:
        """Does nothing: the loop never blocks, so it needs no wakeup."""

    def _asyncgen_finalizer_hook(self, generator: AsyncGenerator[Any, Any]) -> None:
        """Closes an abandoned generator at once. asyncio's task for that could outlive the run."""
        if not self.is_closed():
            with contextlib.suppress(StopIteration):
                generator.aclose().send(None)

    def run_in_executor(self, *_: object, **__: object) -> NoReturn:
        raise RuntimeError("a thread in the simulation would make it nondeterministic")


def _host_of(handle: _Handle) -> str:
    return handle.context.get(HOST, "")


def run[T](coro: Coroutine[Any, Any, T], limit_s: float = VIRTUAL_TIME_MAX_S) -> T:
    """Runs the coroutine to completion in virtual time.

    The World that it creates holds the seed.
    """
    loop = SimLoop(limit_s)
    thresholds = gc.get_threshold()
    gc.set_threshold(GC_THRESHOLD)
    try:
        result = loop.run_until_complete(coro)
        gc.collect(0)  # a failed task in a reference cycle is reported only when it is freed
        if loop.unseen:
            raise UnseenError("; ".join(loop.unseen))
        return result
    finally:
        gc.set_threshold(*thresholds)
        with contextlib.closing(loop):
            loop.forgive()
            end_tasks(loop, 1.0)


def _note_unseen(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Records an error that was never retrieved.

    Injected errors count only if a task died of them.
    """
    assert isinstance(loop, SimLoop)
    is_injected = isinstance(context.get("exception"), OddError | DaemonCrash)
    if context.keys() == {"message", "exception"} and is_injected:
        return
    if len(loop.unseen) < UNSEEN_MAX:
        who = context.get("future") or context.get("handle") or ""
        loop.unseen.append(f"{context['message']} {who} {context.get('exception')!r}")


def end_tasks(loop: asyncio.AbstractEventLoop, interval_s: float) -> None:
    """Cancels all tasks repeatedly until none is left, since a cancelled task may start others.

    The garbage collector would run a remaining task's cleanup at any later time, without a loop.
    """
    for _ in range(CANCELLATIONS_MAX):
        if not (left := asyncio.all_tasks(loop)):
            return
        for task in left:
            task.cancel()
        with contextlib.suppress(LivelockError):
            loop.run_until_complete(asyncio.wait(left, timeout=interval_s))
    raise LivelockError(f"tasks ignore their cancellation: {_task_names(loop)}")


def _task_names(loop: asyncio.AbstractEventLoop) -> str:
    names = (repr(task.get_coro()) for task in asyncio.all_tasks(loop))
    return "; ".join(sorted(names)[:20]) or "no task"


def delay(loop: asyncio.AbstractEventLoop, duration_s: float) -> asyncio.Future[bool]:
    """A cheaper asyncio.sleep for the I/O path. Its timer expires even if it is cancelled."""
    future: asyncio.Future[bool] = asyncio.Future(loop=loop)
    loop.call_later(duration_s, _expire, future)
    return future


class Signal:
    """Wakes all tasks that wait now. Later ones wait for the next signal."""

    def __init__(self) -> None:
        self._waiters: dict[asyncio.Future[bool], None] = {}

    def fire(self) -> None:
        waiters, self._waiters = self._waiters, {}
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(True)

    async def wait(self) -> None:
        waiter: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._waiters[waiter] = None
        try:
            await waiter
        finally:
            self._waiters.pop(waiter, None)

    async def wait_for(self, timeout_s: float) -> bool:
        loop = asyncio.get_running_loop()
        waiter: asyncio.Future[bool] = loop.create_future()
        timer = loop.call_later(timeout_s, _expire, waiter)
        self._waiters[waiter] = None
        try:
            return await waiter
        finally:
            timer.cancel()
            self._waiters.pop(waiter, None)


def _expire(waiter: asyncio.Future[bool]) -> None:
    if not waiter.done():
        waiter.set_result(False)


class SimClock:
    """Simulates the port for the clock. `skew_s` is the present error of this host's wall clock."""

    def __init__(self, rng: random.Random, skew_s: Callable[[], float] = lambda: 0.0) -> None:
        self._rng = rng
        self._skew_s = skew_s
        self._loop: asyncio.AbstractEventLoop | None = None

    def now_s(self) -> float:
        return EPOCH_S + self.monotonic_s() + self._skew_s()

    def monotonic_s(self) -> float:
        if self._loop is None:
            self._loop = asyncio.get_running_loop()
        return self._loop.time()

    async def sleep(self, duration_s: float) -> None:
        await asyncio.sleep(duration_s)

    def new_token(self, digits: int) -> str:
        return f"{self._rng.getrandbits(4 * digits):0{digits}x}"
