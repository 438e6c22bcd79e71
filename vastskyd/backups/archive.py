"""Reads a backup from the tar archive that `restic dump` writes: the pieces, then the manifest.

The two are compared: the repository is untrusted, and if restic 0.18 cannot load a directory, it
ends the archive early and still reports success (sendTrees in internal/dump/common.go).
"""

import re
import tarfile
from collections.abc import Callable, Iterator
from typing import Final

from vastskyd.backups.pieces import (
    MANIFEST_MAX_BYTES,
    MANIFEST_NAME,
    PIECES_MAX,
    PIECES_PER_GROUP,
    manifest_of,
    piece_size,
)
from vastskyd.backups.values import Backup
from vastskyd.model.errors import DamagedError
from vastskyd.model.units import KIB

# A thin pool's block size, so that skipping zeros keeps a restored volume thin.
CHUNK_BYTES: Final = 256 * KIB
_EXTENDED_HEADER_MAX_BYTES: Final = 64 * KIB
_HEADERS_PER_PIECE_MAX: Final = 2 * (PIECES_MAX // PIECES_PER_GROUP + 2)
_PIECE_PATH: Final = re.compile(r"pieces/[0-9]{4}/([0-9]{16})")

Read = Callable[[int], bytes]


def read_pieces(read: Read, backup: Backup) -> Iterator[tuple[int, bytes]]:
    """Yields offsets within the volume and data, in ascending order. The data is valid only once
    the iterator is exhausted. `read` returns less only at the end."""
    piece_bytes, end = piece_size(backup.size_bytes), 0
    indexes = []
    while (member := _next_file(read)) is not None and member.name != MANIFEST_NAME:
        found = _PIECE_PATH.fullmatch(member.name)
        begin = int(found[1]) if found else -1
        if not end <= begin < backup.size_bytes or begin % piece_bytes:
            raise damaged(f"{member.name!a} is not one of its pieces")
        end = min(begin + piece_bytes, backup.size_bytes)
        if member.size != end - begin:
            raise damaged(f"{member.name} has the wrong size")
        for offset in range(begin, end, CHUNK_BYTES):
            yield offset, _exactly(read, min(CHUNK_BYTES, end - offset))
        _exactly(read, -member.size % tarfile.BLOCKSIZE)
        indexes.append(begin // piece_bytes)
    if member is None or not 0 <= member.size <= MANIFEST_MAX_BYTES:
        raise damaged(f"its {MANIFEST_NAME} is missing or too large")
    manifest = manifest_of(backup, _exactly(read, member.size))
    _exactly(read, -member.size % tarfile.BLOCKSIZE)
    if indexes != list(manifest.indexes()) or _next_file(read) is not None:
        raise damaged(f"its pieces differ from those in {MANIFEST_NAME}")


def _next_file(read: Read) -> tarfile.TarInfo | None:
    """Skips directories and extended attributes, and returns None at the end of the archive."""
    for _ in range(_HEADERS_PER_PIECE_MAX):
        block = _exactly(read, tarfile.BLOCKSIZE)
        if not any(block):
            return None
        try:
            member = tarfile.TarInfo.frombuf(block, "ascii", "replace")
        except tarfile.HeaderError:
            break
        if member.type == tarfile.REGTYPE:
            return member
        if member.type == tarfile.XHDTYPE and 0 <= member.size <= _EXTENDED_HEADER_MAX_BYTES:
            _exactly(read, member.size + -member.size % tarfile.BLOCKSIZE)
        elif not member.isdir():
            break
    raise damaged("it contains something other than pieces")


def _exactly(read: Read, length: int) -> bytes:
    content = read(length)
    if len(content) < length:
        raise damaged("its data ends early")
    return content


def damaged(reason: str) -> DamagedError:
    return DamagedError(
        f"the backup is damaged: {reason}",
        hint="restore another backup, and run `vastskyctl backup verify VOLUME`",
    )
