"""Remembers what has prevented an unmount, so that a retry does not stop the services in vain."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import msgspec

from vastskyd.kernel.mounts import read_mounts
from vastskyd.model.errors import BusyError

# For a holder that `find` misses, such as a loop device. Refused moves pause equally long.
_UNSEEN_RETRY_S = 600.0


class Refusal(msgspec.Struct, frozen=True):
    """An unmount that failed at `at_s`. `holders` were found while the services were stopped."""

    error: BusyError
    holders: frozenset[str]
    at_s: float

    def stands(self, holders: frozenset[str], now_s: float) -> bool:
        return self.holders <= holders if self.holders else now_s < self.at_s + _UNSEEN_RETRY_S


def find(point: str, proc: Path) -> frozenset[str]:
    """Returns the IDs of the processes that use a mount, and the paths of its other mounts and of
    those below it. This does not access the file system."""
    pids = (path.name for path in proc.glob("[0-9]*") if _uses(path, point))
    return frozenset((*pids, *_mounts(point, proc)))


def _is_within(path: str, point: str) -> bool:
    return f"{path}/".startswith(f"{point}/")


def _uses(process: Path, point: str) -> bool:
    links = [process / name for name in ("cwd", "root", "exe")]
    with suppress(OSError):  # it has ended
        links += (process / "fd").iterdir()
    for link in links:
        with suppress(OSError):
            if _is_within(os.readlink(link), point):
                return True
    return False


def _mounts(point: str, proc: Path) -> Iterator[str]:
    with suppress(OSError):
        mounts = read_mounts(os.fsdecode((proc / "1/mountinfo").read_bytes()))
        own = {each.number for each in mounts if each.point == point}
        for each in mounts:
            if each.point != point and (each.number in own or _is_within(each.point, point)):
                yield each.point
