"""Divides a snapshot into pieces, and defines volume.json, which lists them."""

from collections.abc import Iterator
from itertools import groupby
from typing import Annotated, Final

import msgspec

from vastskyd.backups.values import FORMAT, Backup, Name, Number, Ranges, Source, VolumeInfo
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, InvalidError
from vastskyd.model.record import Record
from vastskyd.model.units import MIB

MANIFEST_NAME: Final = "volume.json"
MANIFEST_MAX_BYTES: Final = 8 * MIB
PIECE_MIN_BYTES: Final = 4 * MIB
PIECES_MAX: Final = 262_144
PIECES_PER_GROUP: Final = 256

_Index = Annotated[int, msgspec.Meta(ge=0, le=PIECES_MAX)]


class Manifest(Record):
    """The content of volume.json."""

    format: int
    volume: VolumeInfo
    content: Name
    number: Number
    piece_bytes: int
    pieces: tuple[tuple[_Index, _Index, Number], ...]
    """Runs of consecutive pieces: the first index, the count, and the number of the backup in which
    they last changed."""

    def indexes(self) -> Iterator[int]:
        for first, count, _ in self.pieces:
            yield from range(first, first + count)

    def versions(self) -> list[int]:
        """Returns for each index the number of the piece's last change, or 0 if it is absent."""
        found = [0] * _count(self.volume.size_bytes, self.piece_bytes)
        for first, count, number in self.pieces:
            found[first : first + count] = [number] * count
        return found

    def length_bytes(self, index: int) -> int:
        return min(self.piece_bytes, self.volume.size_bytes - index * self.piece_bytes)

    def data_bytes(self) -> int:
        return sum(
            (count - 1) * self.piece_bytes + self.length_bytes(first + count - 1)
            for first, count, _ in self.pieces
        )

    def piece_name(self, index: int) -> str:
        """Names have a fixed width, because restic orders them as text."""
        return f"{index * self.piece_bytes:016d}"


class _Versioned(Record):
    format: int


def group_name(group: int) -> str:
    return f"{group:04d}"


def piece_size(size_bytes: int) -> int:
    """Returns the piece size for a volume.

    >>> piece_size(16 * 2**40) // MIB
    64
    """
    piece_bytes = PIECE_MIN_BYTES
    while _count(size_bytes, piece_bytes) > PIECES_MAX:
        piece_bytes *= 2
    return piece_bytes


def plan(source: Source, number: int, parent: Manifest | None) -> Manifest:
    """Returns the manifest of a new backup. A piece keeps its version from `parent`, the backup of
    the source's base, only if its data is certain to be the same."""
    size_bytes = source.volume.size_bytes
    piece_bytes = piece_size(size_bytes)
    mapped = _touched(source.mapped, size_bytes, piece_bytes)
    versions = [number if each else 0 for each in mapped]
    if parent is not None and parent.piece_bytes == piece_bytes:
        changed = _touched(source.changed, size_bytes, piece_bytes)
        inherited = parent.versions()
        if parent.volume.size_bytes != size_bytes:
            del inherited[min(parent.volume.size_bytes, size_bytes) // piece_bytes :]
        for index, version in enumerate(inherited):
            if version and mapped[index] and not changed[index]:
                versions[index] = version
    runs = []
    first = 0
    for version, run in groupby(versions):
        count = sum(1 for _ in run)
        if version:
            runs.append((first, count, version))
        first += count
    return Manifest(
        format=FORMAT,
        volume=source.volume,
        content=source.content,
        number=number,
        piece_bytes=piece_bytes,
        pieces=tuple(runs),
    )


def decode_manifest(encoded: bytes) -> Manifest:
    """Parses and validates an untrusted volume.json."""
    try:
        check_format(str(msgspec.json.decode(encoded, type=_Versioned).format))
        manifest = msgspec.json.decode(encoded, type=Manifest)
    except DECODE_ERRORS as error:
        raise _damaged(ascii(str(error)[:200])) from None
    size_bytes = manifest.volume.size_bytes
    if manifest.piece_bytes != piece_size(size_bytes):
        raise _damaged("the piece size does not match the volume's size")
    end = 0
    for first, count, number in manifest.pieces:
        if first < end or not count or number > manifest.number:
            raise _damaged("the list of pieces is inconsistent")
        end = first + count
    if end > _count(size_bytes, manifest.piece_bytes):
        raise _damaged("a piece is beyond the end of the volume")
    return manifest


def manifest_of(backup: Backup, encoded: bytes) -> Manifest:
    """Parses a backup's volume.json, which must agree with its tags."""
    manifest = decode_manifest(encoded)
    stated = (manifest.volume.id, manifest.volume.size_bytes, manifest.data_bytes())
    if (*stated, manifest.content, manifest.number) != (
        *(backup.volume_id, backup.size_bytes, backup.data_bytes),
        *(backup.content, backup.number),
    ):
        raise _damaged(f"it does not match the tags of {backup.name}")
    return manifest


def check_format(version: str) -> None:
    if version != str(FORMAT):
        raise DamagedError(
            f"the target has backups of format {version[:20]!a}, and this release reads {FORMAT}",
            hint="upgrade vastskyd on this host",
        )


def _count(size_bytes: int, piece_bytes: int) -> int:
    return -(-size_bytes // piece_bytes)


def _touched(ranges: Ranges, size_bytes: int, piece_bytes: int) -> bytearray:
    """Marks the pieces that intersect a range. After a rollback to a smaller size, ranges can
    extend beyond the volume's end."""
    marks = bytearray(_count(size_bytes, piece_bytes))
    for offset, length in ranges:
        if offset < 0 or length < 0:
            raise InvalidError(f"invalid range: {length} bytes at {offset}")
        if offset < (end := min(offset + length, size_bytes)):
            first, last = offset // piece_bytes, _count(end, piece_bytes)
            marks[first:last] = b"\1" * (last - first)
    return marks


def _damaged(reason: str) -> DamagedError:
    return DamagedError(
        f"the backup's {MANIFEST_NAME} is invalid: {reason}", hint="use another backup"
    )
