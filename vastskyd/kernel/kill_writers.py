"""Kills the processes that write to a device, or to anything that is stacked on it.

A process that is killed while it waits for I/O ends only when the I/O returns, but it never gets
the result. The search can miss writers, such as the kernel's own servers.
"""

import os
import signal

from vastskyd.kernel.stacks import processes
from vastskyd.kernel.stacks.stack import Stack
from vastskyd.model.errors import DeviceError

_ROUNDS_MAX = 20
_NAMED_MAX = 16


def end_writers(kernel_name: str) -> tuple[str, ...]:
    """Implements DeviceMapper.end_writers. Returns at most _NAMED_MAX names.

    Raises DeviceError if the search fails, or new processes keep appearing.
    """
    killed: dict[int, str] = {}
    try:
        for _ in range(_ROUNDS_MAX):
            found = processes.users(Stack([kernel_name]))
            victims = [e for e in found if e.writes and not (e.is_spared or e.pid in killed)]
            if not victims:
                return _names(killed)
            killed |= {each.pid: str(each) if _kill(each.pid) else "" for each in victims}
    except OSError as error:
        # The caller would take ENXIO for the removal of this device.
        raise DeviceError(f"cannot search for the users of {kernel_name}: {error}") from error
    raise DeviceError(f"new programs keep writing to {kernel_name}: {', '.join(_names(killed))}")


def _names(killed: dict[int, str]) -> tuple[str, ...]:
    """Omits the processes that had ended before their signal."""
    return tuple(filter(None, killed.values()))[:_NAMED_MAX]


def _kill(pid: int) -> bool:
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:
        return False
    return True
