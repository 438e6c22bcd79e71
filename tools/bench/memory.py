"""Measures the memory of a candidate's daemons."""

import re

from tools.lab.lab import Lab

_MEMORY = """\
cat /proc/meminfo
for cgroup in $(grep -lisP '/{name}(?!-lab-)[^/]*[.]service' /proc/[0-9]*/cgroup); do
    process=${{cgroup%/*}}
    echo $(grep -s ^Pss: $process/smaps_rollup) $(cat $process/comm)
done
"""


def read_memory(lab: Lab, name: str) -> dict[str, str]:
    """Returns each host's figures, for the services whose names begin with the pattern `name`."""
    results = lab.run(_MEMORY.format(name=name), 120)
    return {host: result.stdout for host, result in results.items()}


def parse_memory(text: str) -> dict[str, float]:
    def mib(field: str) -> float:
        return sum(map(int, re.findall(rf"^{field}: +(\d+) kB", text, re.M))) / 1024

    return {"daemons (PSS)": mib("Pss"), "whole host": mib("MemTotal") - mib("MemAvailable")}


def describe_processes(text: str) -> str:
    found = re.findall(r"^Pss: +(\d+) kB (.+)", text, re.M)
    return ", ".join(f"{name} {int(kib) / 1024:.0f}" for kib, name in found)
