"""Changes a device that holds one backup so that it equals another."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from vastskyd.backups.archive import CHUNK_BYTES
from vastskyd.backups.pieces import PIECES_PER_GROUP, Manifest, group_name
from vastskyd.backups.process import Limits
from vastskyd.backups.restic import Repository
from vastskyd.model.errors import DamagedError
from vastskyd.stream.device_writer import try_discard, write_all
from vastskyd.stream.format import is_zeros

_PIECES_PER_COMMAND: Final = 64
_SCRATCH_SHARE: Final = 4


def fetch_pieces(
    repository: Repository, backup_id: str, manifest: Manifest, indexes: list[int]
) -> Iterator[tuple[int, bytes]]:
    """Yields the offsets and data of some pieces. They pass through a scratch folder, because
    `restic dump` takes only one path. A lock would make the other cluster's retention fail."""
    scratch_bytes = shutil.disk_usage(tempfile.gettempdir()).free // _SCRATCH_SHARE
    count = min(max(1, scratch_bytes // manifest.piece_bytes), _PIECES_PER_COMMAND)
    for first in range(0, len(indexes), count):
        paths = {
            index: f"pieces/{group_name(index // PIECES_PER_GROUP)}/{manifest.piece_name(index)}"
            for index in indexes[first : first + count]
        }
        with tempfile.TemporaryDirectory(prefix="vastsky-update-") as scratch:
            options = ["--no-lock", "--verify", "--exclude-xattr=*", f"--target={scratch}"]
            options += [f"--include=/{each}" for each in paths.values()]
            repository.run("restore", "--quiet", *options, backup_id)
            for index, name in paths.items():
                path, length = Path(scratch).resolve() / name, manifest.length_bytes(index)
                if not path.is_file() or path.resolve() != path or path.stat().st_size != length:
                    raise DamagedError(f"the backup is damaged: it lacks {name}")
                with path.open("rb") as file:
                    for done in range(0, length, CHUNK_BYTES):
                        yield index * manifest.piece_bytes + done, file.read(CHUNK_BYTES)


class Patcher:
    """Writes only the blocks that differ, so that the others stay shared with their snapshot."""

    def __init__(self, fd: int, limits: Limits) -> None:
        self._fd = fd
        self._limits = limits
        self.position = 0

    def put(self, offset: int, content: bytes) -> None:
        self._limits.check_cancelled()
        self.position = end = offset + len(content)
        is_equal = os.pread(self._fd, len(content), offset) == content
        if not is_equal and not (is_zeros(content) and self._discard(offset, end) == end):
            write_all(self._fd, offset, content)

    def append(self, offset: int, content: bytes) -> None:
        """Also zeroes the range since the previous data."""
        self.clear(self.position, offset)
        self.put(offset, content)

    def clear(self, begin: int, end: int) -> None:
        for offset in range(self._discard(begin, end), end, CHUNK_BYTES):
            self.put(offset, bytes(min(CHUNK_BYTES, end - offset)))

    def _discard(self, begin: int, end: int) -> int:
        """Returns the end of what now reads as zeros. A thin pool unmaps only whole blocks."""
        end -= end % CHUNK_BYTES
        return end if not begin % CHUNK_BYTES and try_discard(self._fd, begin, end) else begin
