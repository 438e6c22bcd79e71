"""Makes system calls that may wait for queued I/O, or for a server that does not answer."""

import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from vastskyd.kernel import sysfs

_POLL_S = 0.01
# Polls are counted instead of seconds, so that a busy host does not take a slow call for a hang.
_POLLS_MAX = 200
_UNINTERRUPTIBLE_POLLS = 5

# The calls that have not returned, by their keys. A later search does not repeat them.
_waiting: dict[str, threading.Thread] = {}


def probe[T](key: str, act: Callable[[], T]) -> T | None:
    """Runs `act` in a thread of its own, which is abandoned if it waits. Returns None in that case,
    and after an OSError."""
    if (earlier := _waiting.get(key)) and earlier.is_alive():
        return None
    results: list[T] = []

    def run() -> None:
        with suppress(OSError):
            results.append(act())
        if _waiting.get(key) is thread:
            _waiting.pop(key, None)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    if not _returns(thread):
        _waiting[key] = thread
    return results[0] if results else None


def _returns(thread: threading.Thread) -> bool:
    waits = 0
    for _ in range(_POLLS_MAX):
        thread.join(_POLL_S)
        if not thread.is_alive():
            return True
        is_waiting = state_of(Path(f"/proc/self/task/{thread.native_id}")) == "D"
        waits = waits + 1 if is_waiting else 0
        if waits == _UNINTERRUPTIBLE_POLLS:
            break
    return False


def thread_status(thread: Path) -> list[str]:
    """Returns the fields of proc_pid_stat(5) from the third on; none if the thread has ended."""
    return (sysfs.attribute(thread / "stat") or "").rpartition(")")[2].split()


def state_of(thread: Path) -> str:
    """Returns the letter of proc_pid_stat(5), which is "D" while the thread waits for I/O."""
    return "".join(thread_status(thread)[:1])
