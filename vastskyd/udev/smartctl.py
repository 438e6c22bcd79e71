"""Reads the SMART health of disks with smartctl. Implements ports.Smart."""

import os

from vastskyd.kernel import subprocesses
from vastskyd.model.cluster.smart import SmartReading
from vastskyd.udev.smartctl_json import parse

# A disk with bad sectors responds slowly; a command that times out in the kernel takes this long.
TIMEOUT_S = 40.0

_COMMAND = ("smartctl", "--json=c")
_WANTED = (
    "--info",
    "--health",
    "--attributes",
    "--log=error",
    "--log=ssd",
    "--log=selftest",
    "--log=defects",
)
# The exit status is a bit mask of findings, so every value is accepted.
_STATUSES = range(256)


def _device_options(path: str) -> tuple[str, ...]:
    """smartctl 7.4 reads an NVMe self-test log with the namespace's ID. Some drives refuse that,
    and log an error each time. Like 7.5, this uses the broadcast ID."""
    is_nvme = os.path.basename(os.path.realpath(path)).startswith("nvme")
    return ("--device=nvme,0xffffffff",) if is_nvme else ()


class LinuxSmart:
    async def read(self, path: str, *, wake: bool = False) -> SmartReading | None:
        options = ("--nocheck=never", "--log=scterc") if wake else ("--nocheck=standby",)
        outcome = await subprocesses.run(
            (*_COMMAND, *_device_options(path), *options, *_WANTED, path), TIMEOUT_S, ok=_STATUSES
        )
        return parse(outcome.output, outcome.status, with_erc=wake)
