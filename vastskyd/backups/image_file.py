"""Writes a restored image to a new sparse file."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from vastskyd.directories import sync_directory
from vastskyd.model.errors import DeviceError, ExistsError
from vastskyd.model.units import MIB

_WRITEBACK_BYTES: Final = 8 * MIB
_CACHED_MAX_BYTES: Final = 256 * MIB


class _Writer:
    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._flushed_to = 0

    def write(self, offset: int, content: bytes) -> None:
        if offset - self._flushed_to >= _WRITEBACK_BYTES:
            # This starts writeback and drops the pages that are clean, so that the disk works in
            # parallel and the image does not displace the page cache.
            begin = max(0, self._flushed_to - _CACHED_MAX_BYTES)
            os.posix_fadvise(self._file.fileno(), begin, offset - begin, os.POSIX_FADV_DONTNEED)
            self._flushed_to = offset
        self._file.seek(offset)
        self._file.write(content)


@contextmanager
def new_image(path: Path, size_bytes: int) -> Iterator[Callable[[int, bytes], None]]:
    """Yields a function that writes at ascending offsets. The file is named only on success."""
    if os.path.lexists(path):
        raise ExistsError(f"{path} exists already", hint="choose another name, or remove it")
    part = path.with_name(f".{path.name[:50]}.{os.urandom(4).hex()}.part")
    try:
        with open(part, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            file.truncate(size_bytes)
            yield _Writer(file).write
            file.flush()
            os.fsync(file.fileno())
        part.rename(path)
        sync_directory(path.parent)
    except OSError as error:
        raise DeviceError(
            f"cannot write {path}: {error.strerror}", hint="choose another location"
        ) from None
    finally:
        with suppress(OSError):
            part.unlink()
