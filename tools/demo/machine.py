"""Finds out whether this machine has enough CPU time for guests with the default timeouts."""

import os
import time
from pathlib import Path

_SAMPLE_S = 2.0
_IDLE_CORES_MIN = 1.5


def is_busy() -> bool:
    before_s = _idle_s()
    time.sleep(_SAMPLE_S)
    return _idle_s() - before_s < _IDLE_CORES_MIN * _SAMPLE_S


def _idle_s() -> float:
    """Returns the idle and iowait time of the usable cores; see proc_stat(5)."""
    cores = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = map(str.split, Path("/proc/stat").read_text().splitlines())
    ticks = sum(int(row[4]) + int(row[5]) for row in rows if row[0] in cores)
    return ticks / os.sysconf("SC_CLK_TCK")
