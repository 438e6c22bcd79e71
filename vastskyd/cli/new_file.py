"""Writes files atomically, and keeps them from other users."""

import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

import click

from vastskyd.directories import sync_directory


@contextmanager
def new_file(name: str) -> Iterator[IO[bytes]]:
    """Opens a temporary file that is synced and renamed to `name` on success. Standard output (-),
    pipes and character devices are written directly."""
    if name == "-":
        yield sys.stdout.buffer
        return
    path = Path(name).resolve()
    if path.exists() and not path.is_file():
        if stat.S_ISBLK(path.stat().st_mode):
            raise click.UsageError(
                f"{name} is a block device, which only `volume export --format raw` overwrites"
            )
        with path.open("wb") as special:
            yield special
        return
    part = path.with_name(f".{path.name[:200]}.{os.urandom(4).hex()}.part")
    fd = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        with os.fdopen(fd, "wb") as output:
            yield output
            output.flush()
            os.fsync(fd)
        part.replace(path)
        sync_directory(path.parent)
    except BaseException:
        part.unlink(missing_ok=True)
        raise


def make_private(file: IO[bytes]) -> bool:
    """Restricts a regular file to its owner. Returns False if others can still read it, because its
    file system ignores modes."""
    try:
        fd = file.fileno()
    except OSError:  # a stream in memory
        return True
    if _is_readable_by_others(fd):
        with suppress(OSError):
            os.fchmod(fd, 0o600)
    return not _is_readable_by_others(fd)


def _is_readable_by_others(fd: int) -> bool:
    mode = os.fstat(fd).st_mode
    return stat.S_ISREG(mode) and bool(mode & (stat.S_IRGRP | stat.S_IROTH))
