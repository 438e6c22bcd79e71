"""Runs kernel calls that may sleep in a worker process, with a timeout.

The function is sent as a pickle, so it must be defined at module level. functools.partial adds its
arguments.
"""

import asyncio
import itertools
import os
import pickle
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol, Self

from vastskyd.kernel.call_worker import FRAME_MAX_BYTES, HEADER, CallWorker
from vastskyd.model.errors import DeviceError, LateError

# How often the same call may have timed out and still sleep. The limit is not shared, because other
# calls may be needed to release the I/O that these wait for.
STUCK_MAX = 8
# Each running call has a thread. A head may probe all its connections at once.
RUNNING_MAX = 4096

_REAP_PAUSES_S = (0, 0.01, 0.03, 0.1, 0.3)


class Calls(Protocol):
    async def call[T](
        self, act: Callable[[], T], timeout_s: float, what: str, *, exclusive_key: str = ""
    ) -> T:
        """Returns the result of `act()`. An OSError of `act` is raised as a DeviceError.

        After `timeout_s`, raises LateError with `what` in its message. The call may still complete
        later. Until then, calls with the same `exclusive_key`, such as a device's name, are refused
        with LateError, so that they do not accumulate on a device that does not respond."""
        ...

    def at_work(self, exclusive_key: str) -> bool:
        """Whether a call with this key is still running, even if its caller was cancelled."""
        ...


@dataclass
class _Call:
    result: "asyncio.Future[Any]"
    exclusive_key: str
    what: str
    late: bool = False


class CallClient:
    """Sends calls to the worker process while used as a context manager. The worker ends with the
    context."""

    def __init__(self, worker: CallWorker) -> None:
        self._worker = worker
        self._numbers = itertools.count()
        self._running: dict[int, _Call] = {}
        self._writer: asyncio.StreamWriter | None = None
        self._receiving: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        reader, self._writer = await asyncio.open_connection(sock=self._worker.channel)
        self._receiving = asyncio.create_task(self._receive(reader), name="kernel calls")
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._receiving is not None:
            self._receiving.cancel()
        if self._writer is not None:
            self._writer.close()
        await self._reap()

    async def _reap(self) -> None:
        for pause_s in _REAP_PAUSES_S:  # a worker that sleeps in the kernel is left to init
            await asyncio.sleep(pause_s)
            if os.waitpid(self._worker.pid, os.WNOHANG) != (0, 0):  # noqa: ASYNC222  # no waiting
                return

    async def ended(self) -> None:
        """Waits until the worker process has ended, then raises DeviceError."""
        assert self._receiving is not None  # noqa: S101  # the context was entered
        await asyncio.shield(self._receiving)
        raise _worker_ended()

    def at_work(self, exclusive_key: str) -> bool:
        return any(call.exclusive_key == exclusive_key for call in self._running.values())

    def _admit(self, what: str, exclusive_key: str) -> None:
        late = [call for call in self._running.values() if call.late]
        for earlier in late if exclusive_key else ():
            if earlier.exclusive_key == exclusive_key:
                raise LateError(f"{what}: an earlier call has not returned: {earlier.what}")
        if sum(call.what == what for call in late) >= STUCK_MAX:
            raise LateError(f"{what}: {STUCK_MAX} earlier attempts have not returned")
        if len(self._running) >= RUNNING_MAX:
            raise DeviceError(f"{what}: {RUNNING_MAX} earlier kernel calls have not returned")

    async def call[T](
        self, act: Callable[[], T], timeout_s: float, what: str, *, exclusive_key: str = ""
    ) -> T:
        self._admit(what, exclusive_key)
        result: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        call = _Call(result, exclusive_key, what)
        self._send(act, call)
        try:
            # Unlike wait_for, wait keeps a result that arrives just as the time expires.
            await asyncio.wait((result,), timeout=timeout_s)
            if result.done():
                return result.result()
        except OSError as error:
            raise DeviceError(f"{what}: {error.strerror or error}") from error
        finally:
            if not result.cancel():
                result.exception()  # avoids asyncio's warning if the caller was just cancelled
        call.late = True
        raise LateError(
            f"{what}: the kernel did not answer within {timeout_s:g} s",
            hint="its I/O may be queued: `vastskyctl status --local` shows the devices",
        )

    def _send(self, act: Callable[[], object], call: _Call) -> None:
        if self._writer is None or self._receiving is None or self._receiving.done():
            raise _worker_ended()
        frame = pickle.dumps(act)
        if len(frame) > FRAME_MAX_BYTES:
            raise DeviceError(f"a kernel call with {len(frame)} bytes is too long")
        number = next(self._numbers)
        self._running[number] = call
        # Without drain(): the number of calls and the size of a frame limit the buffer.
        self._writer.write(HEADER.pack(number, len(frame)) + frame)

    async def _receive(self, reader: asyncio.StreamReader) -> None:
        try:
            while True:
                number, length = HEADER.unpack(await reader.readexactly(HEADER.size))
                self._complete(number, *_unpacked(await reader.readexactly(length)))
        except (asyncio.IncompleteReadError, ConnectionError):
            for number in list(self._running):
                self._complete(number, False, _worker_ended())

    def _complete(self, number: int, succeeded: bool, result: Any) -> None:
        call = self._running.pop(number)
        if call.result.done():
            return  # the caller no longer waits
        if succeeded:
            call.result.set_result(result)
        else:
            call.result.set_exception(result)


def _unpacked(frame: bytes) -> tuple[bool, Any]:
    """Returns whether the call succeeded, and its result or error."""
    try:
        succeeded, result = pickle.loads(frame)  # noqa: S301  # from the worker
    except Exception as error:  # noqa: BLE001  # the result's own class may raise anything
        return False, DeviceError(f"its result cannot be read: {type(error).__name__}: {error}")
    return succeeded, result


def _worker_ended() -> DeviceError:
    return DeviceError("the worker process for kernel calls has exited")
