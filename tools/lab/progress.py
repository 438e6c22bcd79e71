"""Time limits that detect a lack of progress instead of measuring elapsed time.

An emulated guest on a loaded machine is arbitrarily slow without being stuck. The lab's clock
therefore runs at full speed only while all guests are idle, slower while one is computing, and not
at all while one is waiting for a CPU. A hang reaches a limit at once, and a busy loop eventually.
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future, wait
from pathlib import Path
from typing import Any, NamedTuple

BUSY_RATE = 0.25
"""The speed of the clock while a guest is computing."""
SAMPLE_INTERVAL_S = 0.5


class Usage(NamedTuple):
    """The time that a thread has spent on a CPU, and waiting for one."""

    running_s: float
    runnable_s: float


def thread_usage(pid: int) -> dict[str, Usage]:
    """Returns the usage of a process by thread (Linux, Documentation/scheduler/sched-stats.rst).

    Without CONFIG_SCHED_INFO the result is empty, and limits fall back to elapsed time.
    """
    found = {}
    with contextlib.suppress(OSError):  # the process has exited
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):
                running_ns, runnable_ns, _ = (thread / "schedstat").read_text().split()
                found[thread.name] = Usage(int(running_ns) / 1e9, int(runnable_ns) / 1e9)
    return found


def with_groups(leaders: set[int]) -> set[int]:
    """Adds the members of these process groups, such as the processes of User Mode Linux."""
    found = set(leaders)
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if os.getpgid(int(name)) in leaders:
                found.add(int(name))
    return found


def charged_s(elapsed_s: float, before: Mapping[str, Usage], after: Mapping[str, Usage]) -> float:
    """Returns how much of an interval counts towards limits. The busiest thread of all guests
    decides, because a command on an idle host may be waiting for a busy one."""
    excused_s = (
        (now.running_s - then.running_s) * (1 - BUSY_RATE) + now.runnable_s - then.runnable_s
        for thread, now in after.items()
        if (then := before.get(thread)) is not None
    )
    return max(0.0, elapsed_s - max(excused_s, default=0.0))


class ProgressClock:
    """A monotonic clock that slows down while the watched processes are working."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._pids: set[int] = set()
        self._usage: dict[str, Usage] = {}
        self._sampled_s = time.monotonic()
        self._now_s = 0.0

    def watch(self, pid: int) -> None:
        with self._lock:
            self._pids.add(pid)

    def forget(self, pid: int) -> None:
        with self._lock:
            self._pids.discard(pid)

    def now_s(self) -> float:
        with self._lock:
            elapsed_s = time.monotonic() - self._sampled_s
            if elapsed_s >= SAMPLE_INTERVAL_S:
                pids = with_groups(self._pids)
                usage = {k: v for pid in pids for k, v in thread_usage(pid).items()}
                self._now_s += charged_s(elapsed_s, self._usage, usage)
                self._usage = usage
                self._sampled_s += elapsed_s
            return self._now_s


CLOCK = ProgressClock()


class Deadline:
    """Expires after `limit_s` on the lab's clock."""

    def __init__(self, limit_s: float) -> None:
        # The reading may be one interval old, and a limit must never expire early.
        self._end_s = CLOCK.now_s() + limit_s + SAMPLE_INTERVAL_S

    @property
    def expired(self) -> bool:
        return CLOCK.now_s() > self._end_s


def poll(condition: Callable[[], object], limit_s: float, pause_s: float = 0.02) -> bool:
    """Waits for a condition. Returns False if the limit expires first."""
    deadline = Deadline(limit_s)
    while not condition():
        if deadline.expired:
            return False
        time.sleep(pause_s)
    return True


def completes(future: Future[Any], limit_s: float) -> bool:
    """Waits for a future. Returns False if the limit expires first."""
    return poll(lambda: wait([future], SAMPLE_INTERVAL_S).done, limit_s, pause_s=0)
