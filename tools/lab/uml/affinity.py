"""Keeps all processes of a guest on one CPU, and moves waiting guests to idle CPUs.

Each system call in a guest switches to its kernel's process and back. Between two CPUs, that is
several times slower.
"""

from __future__ import annotations

import contextlib
import os
import random
import subprocess
import time
from pathlib import Path

from tools.lab.progress import thread_usage, with_groups

INTERVAL_S = 0.3
_NICE, _IDLE, _IOWAIT = 2, 4, 5  # proc_stat(5)


def idle_s() -> dict[int, float]:
    """Returns the total idle time of each CPU that this process may use. Work with a low
    priority, such as CI's simulations, counts as idle time, because it yields to a guest."""
    rows = {line.split()[0]: line.split() for line in Path("/proc/stat").read_text().splitlines()}
    ticks = os.sysconf("SC_CLK_TCK")
    # The guests inherit this process's priority, and their own work must not count as idle time.
    columns = (_IDLE, _IOWAIT) if os.nice(0) > 0 else (_NICE, _IDLE, _IOWAIT)
    return {
        cpu: sum(int(rows[f"cpu{cpu}"][column]) for column in columns) / ticks
        for cpu in os.sched_getaffinity(0)
    }


def _waited_s(pid: int) -> float:
    return sum(usage.runnable_s for usage in thread_usage(pid).values())


def _move(kernel: int, cpu: int) -> None:
    os.sched_setaffinity(kernel, {cpu})  # first, so that new processes inherit it
    for pid in with_groups({kernel}):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(pid, {cpu})


def keep_together(kernel: subprocess.Popen[bytes]) -> None:
    """Returns when the guest has exited."""
    with contextlib.suppress(ProcessLookupError):
        _move(kernel.pid, random.choice(list(idle_s())))
        while kernel.returncode is None:
            waited_s, before = _waited_s(kernel.pid), idle_s()
            time.sleep(INTERVAL_S)
            free_s, cpu = max((total - before[cpu], cpu) for cpu, total in idle_s().items())
            is_waiting = _waited_s(kernel.pid) - waited_s > INTERVAL_S / 10
            # By chance, because two competing guests would otherwise both move, for ever.
            if is_waiting and free_s > INTERVAL_S / 2 and random.getrandbits(1):
                _move(kernel.pid, cpu)
