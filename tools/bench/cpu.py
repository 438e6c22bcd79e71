"""Measures the CPU time of a host's services by their control groups, which count the programs
that have ended too."""

import re
from collections.abc import Mapping

from tools.lab.guest import Guest

# The instances of a template share a slice, which outlives them.
_USAGE = "cd /sys/fs/cgroup && grep usage_usec init.scope/cpu.stat system.slice/*/cpu.stat"
_SHOWN_SHARE = 0.02


def read_cpu(guest: Guest) -> dict[str, float]:
    return parse_cpu(guest.run(_USAGE, 120).stdout)


def parse_cpu(text: str) -> dict[str, float]:
    """Returns the seconds of each service."""
    pattern = r"^(?:system\.slice/)?(?:system-)?(\S+)\.\w+/cpu\.stat:usage_usec (\d+)"
    found = re.findall(pattern, text.replace(r"\x2d", "-"), re.M)
    return {name: int(microseconds) / 1e6 for name, microseconds in found}


def describe_cpu(before: Mapping[str, float], after: Mapping[str, float]) -> str:
    """Returns the total between two readings, and its larger parts."""
    used_s = {name: max(0.0, total_s - before.get(name, 0.0)) for name, total_s in after.items()}
    total_s = sum(used_s.values())
    largest = sorted(used_s.items(), key=lambda each: -each[1])
    parts = (f"{name} {each_s:.1f}" for name, each_s in largest if each_s > _SHOWN_SHARE * total_s)
    return f"{total_s:.1f} ({', '.join(parts)})"
