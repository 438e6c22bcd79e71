"""Reads the pieces from the tar archive that `restic dump` writes.

Every member is compared with the manifest: the repository is untrusted, and if restic 0.18 cannot
load a directory, it ends the archive early and still reports success (sendTrees in
internal/dump/common.go).
"""

import tarfile
from collections.abc import Callable, Iterator
from typing import Final

from vastskyd.backups.pieces import PIECES_MAX, PIECES_PER_GROUP, Manifest
from vastskyd.model.errors import DamagedError
from vastskyd.model.units import KIB

# A thin pool's block size, so that skipping zeros keeps a restored volume thin.
CHUNK_BYTES: Final = 256 * KIB
_EXTENDED_HEADER_MAX_BYTES: Final = 64 * KIB
_HEADERS_PER_PIECE_MAX: Final = 2 * (PIECES_MAX // PIECES_PER_GROUP + 2)

Read = Callable[[int], bytes]


def read_pieces(read: Read, manifest: Manifest) -> Iterator[tuple[int, bytes]]:
    """Yields offsets and data in ascending order. `read` returns less only at the end."""
    for index in manifest.indexes():
        path, length = manifest.piece_path(index), manifest.length_bytes(index)
        member = _next_file(read)
        if member is None or (member.name, member.size) != (path, length):
            raise _damaged(f"{path} is missing or has the wrong size")
        begin = index * manifest.piece_bytes
        for done in range(0, length, CHUNK_BYTES):
            yield begin + done, _exactly(read, min(CHUNK_BYTES, length - done))
        _exactly(read, -length % tarfile.BLOCKSIZE)
    if _next_file(read) is not None:
        raise _damaged("it has more pieces than it lists")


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
    raise _damaged("it contains something other than pieces")


def _exactly(read: Read, length: int) -> bytes:
    content = read(length)
    if len(content) < length:
        raise _damaged("its data ends early")
    return content


def _damaged(reason: str) -> DamagedError:
    return DamagedError(
        f"the backup is damaged: {reason}",
        hint="restore another backup, and run `vastskyctl backup verify VOLUME`",
    )
