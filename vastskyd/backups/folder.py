"""Keeps the backups of a folder target off the disk that is below its mount point."""

import os
import re
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Final

from vastskyd.backups.failures import NO_REPOSITORY_STATUS, explain
from vastskyd.backups.process import POLL_MS, Limits
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.errors import NotFoundError

CATALOG: Final = "catalog"
FSTAB: Final = Path("/etc/fstab")
MOUNT_ROOTS: Final = (Path("/mnt"), Path("/media"))
SYSTEM_FOLDERS: Final = ("/", "/var")
_MOUNTS: Final = Path("/proc/self/mounts")


def on_folder[T](access: BackupAccess, limits: Limits, action: Callable[[Path], T]) -> T | None:
    """Applies an action to a target if it is a folder. A thread does so, because a network file
    system can block for ever."""
    if not access.url.startswith("/"):
        return None
    result: Future[T] = Future()

    def run() -> None:
        try:
            result.set_result(action(Path(access.url)))
        except OSError as error:
            status = NO_REPOSITORY_STATUS if isinstance(error, FileNotFoundError) else 1
            result.set_exception(explain(access, status, [str(error.strerror)]))
        except NotFoundError as error:
            result.set_exception(error)

    Thread(target=run, daemon=True).start()
    deadline_s = time.monotonic() + limits.patience_s
    while not wait([result], POLL_MS / 1000).done:
        limits.check_cancelled()
        if time.monotonic() > deadline_s:
            raise explain(access, None, [])
    return result.result()


def hold(folder: Path, needs_catalog: bool) -> int:
    """Returns a descriptor that keeps the file system busy, and outlasts a lazy unmount. restic
    keeps no file open, and creates missing directories (Save in internal/backend/local)."""
    fd = os.open(folder, os.O_PATH | os.O_DIRECTORY)
    try:
        os.stat(CATALOG if needs_catalog else ".", dir_fd=fd)
    except OSError:
        os.close(fd)
        raise
    return fd


def create(folder: Path) -> None:
    """Creates the directory of a new catalog, unless a file system seems to be missing."""
    check_mounted(folder)
    if not folder.parent.is_dir():
        raise NotFoundError(
            f"{folder.parent} is not a folder", hint="create it, or mount its file system"
        )
    point = folder if folder.is_dir() and folder.parent in MOUNT_ROOTS else folder.parent
    is_bare = any(map(point.is_relative_to, MOUNT_ROOTS)) and not any(point.iterdir())
    if is_bare and _is_on_system_disk(point) and _mount_point(point) != _real(point):
        raise NotFoundError(
            f"no file system is mounted at {point}, so backups would fill the system disk",
            hint=f"mount it; to use the system disk, first run `mkdir -p {folder / CATALOG}`",
        )
    for each in (folder, folder / CATALOG):
        each.mkdir(mode=0o700, exist_ok=True)


def check_mounted(folder: Path) -> None:
    for point in _points_above(FSTAB, folder, _real(folder)):
        if _mount_point(point) != _real(point):
            raise NotFoundError(
                f"{point} is in {FSTAB}, but is not mounted", hint=f"run `mount {point}`"
            )


def location(folder: Path) -> str:
    if _is_on_system_disk(folder):
        return "warning: backups will fill the head's system disk, and be lost with it"
    return f"on the file system {_mount_point(folder)}"


def _is_on_system_disk(path: Path) -> bool:
    return path.stat().st_dev in {os.stat(each).st_dev for each in SYSTEM_FOLDERS}


def _real(path: Path) -> Path:
    return Path(os.path.realpath(path))


def _mount_point(path: Path) -> Path:
    return max(_points_above(_MOUNTS, _real(path)), default=Path("/"))


def _points_above(table: Path, *paths: Path) -> list[Path]:
    """Returns the mount points in an fstab(5) table that contain one of the paths."""
    fields = []
    with suppress(FileNotFoundError):
        fields = re.findall(r"(?m)^[ \t]*[^#\s]\S*[ \t]+(/\S*)", os.fsdecode(table.read_bytes()))
    points = (re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), each) for each in fields)
    return [Path(each) for each in points if any(path.is_relative_to(each) for path in paths)]
