"""Finds and examines the block device that the kernel creates for a connection."""

import asyncio
import time
from collections.abc import Callable, Iterable
from typing import Final, Protocol

from vastskyd.kernel import sysfs
from vastskyd.model.device_names import PathName
from vastskyd.model.errors import ConflictError, DeviceError

_TIMEOUT_S: Final = 10.0
_POLL_S: Final = 0.05


class Connection(Protocol):
    """An iSCSI or NVMe connection. `disk` is empty until the kernel has found it."""

    @property
    def path(self) -> PathName: ...

    @property
    def disk(self) -> str: ...

    @property
    def device(self) -> str: ...


def is_in_use(disk: str) -> bool:
    """Returns whether the disk has requests in flight, or a leg that may send some."""
    in_flight = (sysfs.attribute(sysfs.BLOCK / disk / "inflight") or "").split()
    return any(map(int, in_flight)) or bool(sysfs.names(sysfs.BLOCK / disk / "holders"))


def undrained_error(path: PathName) -> ConflictError:
    """A connection that is still open may have begun after the storage host closed the others. Its
    aborted writes could then land late, so the caller must ask that host again."""
    return ConflictError(f"an earlier connection to extent {path.extent} was still in use")


async def with_disk[C: Connection](
    path: PathName, kind: str, connections: Callable[[], Iterable[C]]
) -> C:
    """Returns the path's connection once its disk can be opened.

    `connections` lists the existing connections of this `kind`.
    """
    deadline_s = time.monotonic() + _TIMEOUT_S
    while time.monotonic() < deadline_s:
        for each in connections():
            if each.path == path and each.disk and sysfs.exists(each.device):
                return each
        await asyncio.sleep(_POLL_S)
    raise DeviceError(
        f"the {kind} disk of extent {path.extent} has not appeared within {_TIMEOUT_S:g} s",
        hint="see `journalctl -k`",
    )
