"""Waits for conditions. The time limit only detects a hang: no load should reach it."""

import asyncio
import time
from collections.abc import Callable
from pathlib import Path

HANG_LIMIT_S = 60.0
_POLL_S = 0.005


async def until(condition: Callable[[], object], what: str = "") -> None:
    deadline_s = time.monotonic() + HANG_LIMIT_S
    while not condition():
        assert time.monotonic() < deadline_s, f"never came true: {what or condition}"
        await asyncio.sleep(_POLL_S)


def block_until(condition: Callable[[], object], what: str = "") -> None:
    deadline_s = time.monotonic() + HANG_LIMIT_S
    while not condition():
        assert time.monotonic() < deadline_s, f"never came true: {what or condition}"
        time.sleep(_POLL_S)


def process_state(pid: int) -> str:
    """Returns the state letter of proc_pid_stat(5), or "X" if there is no such process."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return "X"


def has_exited(pid: int) -> bool:
    """Includes zombies: the init process of a container may never reap an orphan."""
    return process_state(pid) in "ZX"
