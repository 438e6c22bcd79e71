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
    if is_waiting(key):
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


def is_waiting(key: str) -> bool:
    """Returns whether a probe has been abandoned, and still waits."""
    return (thread := _waiting.get(key)) is not None and thread.is_alive()


def _returns(thread: threading.Thread) -> bool:
    waits = 0
    for _ in range(_POLLS_MAX):
        thread.join(_POLL_S)
        if not thread.is_alive():
            return True
        is_blocked = state_of(Path(f"/proc/self/task/{thread.native_id}")) == "D"
        waits = waits + 1 if is_blocked else 0
        if waits == _UNINTERRUPTIBLE_POLLS:
            break
    return False


def threads(pid: int) -> list[Path]:
    tasks = Path(f"/proc/{pid}/task")
    return [tasks / name for name in sorted(sysfs.names(tasks), key=int)]


def waits_for_io(pid: int) -> bool:
    return "D" in map(state_of, threads(pid))


def thread_status(thread: Path) -> list[str]:
    """Returns the fields of proc_pid_stat(5) from the third on; none if the thread has ended."""
    return (sysfs.attribute(thread / "stat") or "").rpartition(")")[2].split()


def state_of(thread: Path) -> str:
    """Returns the letter of proc_pid_stat(5), which is "D" while the thread waits for I/O."""
    return "".join(thread_status(thread)[:1])
