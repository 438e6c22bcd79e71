"""Runs a program with a time limit."""

import os
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

_MARGIN_S = 1.0


def run_timeout(
    arguments: Sequence[str | Path], kill_s: float, data: bytes = b"", **popen_options: Any
) -> int:
    """Runs timeout(1) with `data` as its input, and returns its status. Kills its process group
    soon after `kill_s`, because the Rust implementation fails to send SIGKILL to a group."""
    argv = ("timeout", *arguments)
    with subprocess.Popen(argv, stdin=subprocess.PIPE, process_group=0, **popen_options) as process:
        try:
            with suppress(subprocess.TimeoutExpired):
                process.communicate(data, kill_s + _MARGIN_S)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
        return process.wait()
