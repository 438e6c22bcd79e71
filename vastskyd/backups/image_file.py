"""Writes a restored image to a new sparse file."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from vastskyd.directories import sync_directory
from vastskyd.model.errors import DeviceError, ExistsError


@contextmanager
def new_image(path: Path, size_bytes: int) -> Iterator[int]:
    """Yields the file's descriptor, which the caller flushes. It is named only on success."""
    if os.path.lexists(path):
        raise ExistsError(f"{path} exists already", hint="choose another name, or remove it")
    part = path.with_name(f".{path.name[:50]}.{os.urandom(4).hex()}.part")
    try:
        with open(part, "x+b", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            file.truncate(size_bytes)
            yield file.fileno()
        part.rename(path)
        sync_directory(path.parent)
    except OSError as error:
        raise DeviceError(
            f"cannot write {path}: {error.strerror}", hint="choose another location"
        ) from None
    finally:
        with suppress(OSError):
            part.unlink()
