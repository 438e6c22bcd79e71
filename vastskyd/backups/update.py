"""Changes a device that holds one backup so that it equals another."""

import os
import shutil
import tempfile
from bisect import bisect_right
from collections.abc import Iterator
from itertools import batched
from pathlib import Path
from typing import Final

from vastskyd.backups.archive import CHUNK_BYTES
from vastskyd.backups.pieces import PIECES_PER_GROUP, Manifest, group_name
from vastskyd.backups.process import Limits
from vastskyd.backups.restic import Repository
from vastskyd.backups.values import Ranges
from vastskyd.model.errors import DamagedError
from vastskyd.stream.device_writer import try_discard
from vastskyd.stream.direct_writer import DirectWriter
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
    for batch in batched(indexes, count):
        paths = {
            index: f"pieces/{group_name(index // PIECES_PER_GROUP)}/{manifest.piece_name(index)}"
            for index in batch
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
    """Writes only the blocks that differ, so that the others stay shared with their snapshot.
    `mapped` are the ranges that have data at first, in ascending order, if they are known."""

    def __init__(
        self, fd: int, writer: DirectWriter, limits: Limits, mapped: Ranges | None = None
    ) -> None:
        self._fd = fd
        self._writer = writer
        self._limits = limits
        self._mapped = [(0, os.lseek(fd, 0, os.SEEK_END))] if mapped is None else mapped
        self.position = 0

    def put(self, offset: int, content: bytes) -> None:
        self._limits.check_cancelled()
        self.position = end = offset + len(content)
        if os.pread(self._fd, len(content), offset) == content:
            return
        if is_zeros(content):
            self.clear(offset, end)
        else:
            self._writer.write(offset, content)

    def append(self, offset: int, content: bytes) -> None:
        """Also zeroes the range since the previous data."""
        self.clear(self.position, offset)
        self.put(offset, content)

    def clear(self, begin: int, end: int) -> None:
        """Reads back what had data. A thin pool unmaps only whole blocks, and none while it is
        read-only, but reports success."""
        try_discard(self._fd, begin, end)
        for index in range(bisect_right(self._mapped, begin, key=sum), len(self._mapped)):
            start, length = self._mapped[index]
            if start >= end:
                break
            stop = min(start + length, end)
            for offset in range(max(start, begin), stop, CHUNK_BYTES):
                self._limits.check_cancelled()
                if not is_zeros(
                    found := os.pread(self._fd, min(CHUNK_BYTES, stop - offset), offset)
                ):
                    self._writer.write(offset, bytes(len(found)))
