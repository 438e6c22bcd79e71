"""Checks the files that `restic restore` writes, and passes their data on to a device.

The repository is untrusted, and restic writes the parts of many files at once, in any order.
"""

import re
from array import array
from typing import Final

from vastskyd.backups.archive import damaged
from vastskyd.backups.pieces import (
    MANIFEST_MAX_BYTES,
    MANIFEST_NAME,
    PIECES_MAX,
    PIECES_PER_GROUP,
    manifest_of,
    piece_size,
)
from vastskyd.backups.values import Backup
from vastskyd.stream.device_writer import VolumeWriter

# restic reaches the root through a symbolic link, which it does not accept as its target.
FOLDER: Final = "backup"
# Inode numbers, directories first. They follow from the names, which therefore take no memory.
ROOT, _FOLDER, _PIECES, _FIRST_GROUP = 1, 2, 3, 4
_MANIFEST: Final = _FIRST_GROUP + PIECES_MAX // PIECES_PER_GROUP
_FIRST_PIECE: Final = _MANIFEST + 1
_NAMED: Final = {
    (ROOT, FOLDER): _FOLDER,
    (_FOLDER, "pieces"): _PIECES,
    (_FOLDER, MANIFEST_NAME): _MANIFEST,
}


def is_directory(inode: int) -> bool:
    return inode < _MANIFEST


class Sink:
    """Raises DamagedError for anything that does not belong to the backup."""

    def __init__(self, backup: Backup, writer: VolumeWriter) -> None:
        self._backup = backup
        self._writer = writer
        self._piece_bytes = piece_size(backup.size_bytes)
        self._manifest = bytearray()
        count = -(-backup.size_bytes // self._piece_bytes)
        self._exists = bytearray(_FIRST_PIECE + count)
        self._received_bytes = array("Q", [0]) * count
        self._ends = array("Q", [0]) * count

    def find(self, parent: int, name: str) -> int | None:
        if parent == ROOT and name != FOLDER:  # a search for a program, if PATH includes "."
            return None
        inode = self._inode(parent, name)
        return inode if self._exists[inode] else None

    def create(self, parent: int, name: str, *, directory: bool) -> int:
        inode = self._inode(parent, name)
        if is_directory(inode) != directory:
            self.refuse()
        self._exists[inode] = True
        return inode

    def refuse(self) -> None:
        """Rejects a file of the wrong type."""
        raise damaged("it contains something other than pieces")

    def write(self, inode: int, offset: int, content: bytes | memoryview) -> None:
        end = offset + len(content)
        if inode == _MANIFEST:
            if end > MANIFEST_MAX_BYTES:
                raise damaged(f"its {MANIFEST_NAME} is too large")
            self._manifest = self._manifest.ljust(end, b"\0")
            self._manifest[offset:end] = content
            return
        index = inode - _FIRST_PIECE
        begin = index * self._piece_bytes
        if end > min(self._piece_bytes, self._backup.size_bytes - begin):
            raise damaged(f"the piece at byte {begin} has the wrong size")
        self._writer.put(begin + offset, content)
        self._received_bytes[index] += len(content)
        self._ends[index] = max(end, self._ends[index])

    def finish(self) -> None:
        """Completes and flushes the device, if exactly the manifest's pieces have arrived."""
        if not self._manifest:
            raise damaged(f"its {MANIFEST_NAME} is missing")
        manifest = manifest_of(self._backup, bytes(self._manifest))
        for index, version in enumerate(manifest.versions()):
            length = manifest.length_bytes(index) if version else 0
            # The sum alone would accept two short files with the same name.
            if not self._received_bytes[index] == self._ends[index] == length:
                raise damaged(f"its pieces differ from those in {MANIFEST_NAME}")
        self._writer.end()

    def _inode(self, parent: int, name: str) -> int:
        if (parent, name) in _NAMED:
            return _NAMED[parent, name]
        is_group = parent == _PIECES and re.fullmatch("[0-9]{4}", name)
        if is_group and is_directory(inode := _FIRST_GROUP + int(name)):
            return inode
        if re.fullmatch("[0-9]{16}", name) and int(name) < self._backup.size_bytes:
            index, rest = divmod(int(name), self._piece_bytes)
            if not rest and parent == _FIRST_GROUP + index // PIECES_PER_GROUP:
                return _FIRST_PIECE + index
        raise damaged(f"{name[:100]!a} is not one of its pieces")
