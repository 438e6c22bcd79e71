"""Times out device-mapper calls that wait too long for I/O.

Each call runs in its own thread. A signal interrupts the wait of a suspend, which the kernel then
rolls back (drivers/md/dm.c, __dm_suspend). A commit of a pool's metadata cannot be interrupted.
Such a call is abandoned, and undone if it succeeds later.
"""

import signal
import threading
from collections.abc import Callable

from vastskyd.model.errors import BusyError

# The worker process has a handler for this signal, which would otherwise kill it.
INTERRUPT = signal.SIGUSR1

# A signal that arrives before the wait has begun does not interrupt it, so several are sent.
_INTERRUPTS = 10
_INTERRUPT_PAUSE_S = 0.05

_left: set[str] = set()  # keys of abandoned calls that have not returned
_lock = threading.Lock()


class _Attempt:
    def __init__(self, key: str, act: Callable[[], object], undo: Callable[[], object]) -> None:
        self.error: BaseException | None = None
        self.ended = threading.Event()
        self._key = key
        self._act = act
        self._undo = undo
        self._given_up = False

    def run(self) -> None:
        try:
            self._act()
        except BaseException as error:  # noqa: BLE001  # the caller raises it
            self.error = error
        with _lock:
            self.ended.set()
            late = self._given_up
        if late:
            try:
                if self.error is None:
                    self._undo()
            finally:
                _left.discard(self._key)

    def interrupt(self, thread: threading.Thread) -> None:
        with _lock:  # keeps the thread from exiting, so its id cannot be reused
            if not self.ended.is_set() and thread.ident is not None:
                signal.pthread_kill(thread.ident, INTERRUPT)

    def give_up(self) -> bool:
        """Abandons the call. Returns False if it has finished in the meantime."""
        with _lock:
            if not self.ended.is_set():
                self._given_up = True
                _left.add(self._key)
            return self._given_up


def within(
    timeout_s: float, key: str, act: Callable[[], object], undo: Callable[[], object] = lambda: None
) -> None:
    """Runs `act`.

    Raises BusyError if it times out, or if an earlier call with this key is still running. An
    abandoned call has no lasting effect: if it succeeds later, `undo` runs.
    """
    if key in _left:
        raise BusyError(f"{key}: an earlier attempt still waits for I/O")
    attempt = _Attempt(key, act, undo)
    thread = threading.Thread(target=attempt.run, daemon=True)
    thread.start()
    late = BusyError(f"{key}: earlier writes have not completed within {timeout_s:g} s")
    if not attempt.ended.wait(timeout_s):
        for _ in range(_INTERRUPTS):
            attempt.interrupt(thread)
            if attempt.ended.wait(_INTERRUPT_PAUSE_S):
                break
        if attempt.give_up():
            raise late
    if isinstance(attempt.error, InterruptedError):
        raise late
    if attempt.error is not None:
        raise attempt.error
