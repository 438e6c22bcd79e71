"""Writes sets of private files, such as a key and its certificate, durably and together.

If the disk is full nothing changes. If vastskyd is killed while it replaces the files, `finish`
completes the work from the temporary files.
"""

import contextlib
import errno
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from vastskyd.directories import sync_directory
from vastskyd.model.errors import DeviceError, NoSpaceError, VastskyError

TEMPORARY: Final = ".new"
_FULL: Final = (errno.ENOSPC, errno.EDQUOT)


def write(directory: Path, texts: Mapping[str, str]) -> None:
    """Replaces the files in this order. On NoSpaceError and DeviceError all files are unchanged."""
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for name, text in texts.items():
            _write_temporary(directory / (name + TEMPORARY), text)
        sync_directory(directory)
    except OSError as error:
        for name in texts:
            with contextlib.suppress(OSError):  # only the first error is reported
                (directory / (name + TEMPORARY)).unlink()
        raise _as_vastsky_error(directory, error) from error
    _replace(directory, texts)


def finish(directory: Path, names: tuple[str, ...], fits: Callable[[Path, str], bool]) -> None:
    """Completes an interrupted `write` if the files are consistent only together with the remaining
    temporary files. `fits(directory, ending)` returns whether the files are consistent when names
    with that suffix are preferred."""
    unfinished = [name for name in names if (directory / (name + TEMPORARY)).exists()]
    if unfinished and not fits(directory, "") and fits(directory, TEMPORARY):
        _replace(directory, unfinished)


def first_of(directory: Path, name: str, ending: str) -> Path:
    """Returns the path with the suffix `ending` if it exists, otherwise the plain path."""
    temporary = directory / (name + ending)
    return temporary if temporary.exists() else directory / name


def replace_link(path: Path, target: str | Path) -> None:
    if path.is_symlink() and path.readlink() == Path(target):
        return
    temporary = path.with_name(path.name + TEMPORARY)
    try:
        temporary.unlink(missing_ok=True)
        temporary.symlink_to(target)
        temporary.replace(path)
        sync_directory(path.parent)
    except OSError as error:
        raise _as_vastsky_error(path.parent, error) from error


def _replace(directory: Path, names: Mapping[str, str] | list[str]) -> None:
    try:
        for name in names:
            (directory / (name + TEMPORARY)).replace(directory / name)
        sync_directory(directory)
    except OSError as error:
        raise _as_vastsky_error(directory, error) from error


def _write_temporary(path: Path, text: str) -> None:
    """Creates the file with mode 0600 from the start."""
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    with os.fdopen(descriptor, "w", encoding="ascii") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())


def _as_vastsky_error(directory: Path, error: OSError) -> VastskyError:
    kind = NoSpaceError if error.errno in _FULL else DeviceError
    return kind(
        f"{directory} cannot be written: {error.strerror or error}",
        hint=f"free some space there, and check that the file system is writable: `df {directory}`",
    )
