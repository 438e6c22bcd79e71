"""Inspects the directories at which this head may mount volumes, without accessing a volume."""

import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path, PurePath

from vastskyd.kernel.mounts import read_mounts
from vastskyd.model.mount_points import overlap
from vastskyd.model.state.needs import MountPointFault, MountPointState


def inspect(paths: Sequence[str], settings: Path, proc: Path) -> list[MountPointState]:
    """Looks through the first process, because vastskyd's sandbox hides some directories. What
    cannot be read counts as usable: the mount's own step checks the path again."""
    served = served_paths(settings)
    mounted = _mounted_paths(proc)
    served |= served_paths(settings)  # a volume may have been mounted meanwhile
    unserved = (path for path in paths if not any(overlap(path, each) for each in served))
    return [_state(path, proc / "1/root", mounted) for path in unserved]


def served_paths(settings: Path) -> set[str]:
    """Returns the mount points of the served volumes, also while they start or stop."""
    found = set()
    for directory in settings.glob("*"):
        with suppress(OSError):
            found.add(os.readlink(directory / "mount"))
    return found


def _mounted_paths(proc: Path) -> set[str]:
    with suppress(OSError):
        return {
            each.point for each in read_mounts(os.fsdecode((proc / "1/mountinfo").read_bytes()))
        }
    return set()


def _fault(status: os.stat_result, levels_above: int) -> MountPointFault | None:
    """Whoever can write to a parent can replace the rest of the path with a link. The sticky bit
    does not prevent that for an entry that is missing or theirs. An ACL shows in the group bits.
    The mount's step makes the mount point itself immutable, so a service may own its parent."""
    if not stat.S_ISDIR(status.st_mode):
        return MountPointFault.LINK if stat.S_ISLNK(status.st_mode) else MountPointFault.FILE
    if levels_above and status.st_mode & stat.S_IWOTH:
        return MountPointFault.PUBLIC
    if levels_above > 1 and (status.st_uid != 0 or status.st_mode & stat.S_IWGRP):
        return MountPointFault.WRITABLE
    return None


def _state(path: str, root: Path, mounted: set[str]) -> MountPointState:
    if path in mounted:
        return MountPointState(path=path, fault=MountPointFault.MOUNTED, at=path)
    with suppress(OSError):  # a missing directory is created
        for part in (*reversed(PurePath(path).parents[:-1]), PurePath(path)):
            if fault := _fault(os.lstat(f"{root}{part}"), path.count("/") - str(part).count("/")):
                return MountPointState(path=path, fault=fault, at=str(part))
        with os.scandir(f"{root}{path}") as entries:
            return MountPointState(path=path, has_files=any(entries))
    return MountPointState(path=path)
