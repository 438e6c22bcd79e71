"""Writes and reads the volume export format, which docs/internals/formats.md specifies.

Each part is followed by a checksum of the entire stream up to that point, so a modified, missing or
reordered part is detected before it is used.
"""

import struct
from collections.abc import Callable, Iterator
from hashlib import blake2b
from typing import IO, NamedTuple, NoReturn

import msgspec

from vastskyd.model.api.views import VolumeCopy
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, InvalidError
from vastskyd.model.ids import snapshot_content, snapshot_name
from vastskyd.model.units import MIB, SECTOR_BYTES

MAGIC = b"vastsky volume stream 1\n"
BLOCK_BYTES = 4096
DATA_MAX_BYTES = MIB
HEAD_MAX_BYTES = 65536
CHECKSUM_BYTES = 16

_PART = struct.Struct(">cQQ")
_HEAD, _DATA, _ZEROS, _END = b"h", b"d", b"z", b"e"
_NO_DATA = bytes(DATA_MAX_BYTES)


class Part(NamedTuple):
    """A range of the volume. `content` is empty for a range of zeros."""

    offset_bytes: int
    length_bytes: int
    content: bytes

    @property
    def end_bytes(self) -> int:
        return self.offset_bytes + self.length_bytes


def is_zeros(content: bytes) -> bool:
    """Whether `content`, at most DATA_MAX_BYTES long, is all zeros."""
    return content == (_NO_DATA if len(content) == DATA_MAX_BYTES else _NO_DATA[: len(content)])


class StreamWriter:
    """Writes a stream. Data must be added in ascending order, in whole blocks except at the end
    of the volume."""

    def __init__(self, write: Callable[[bytes], object], copy: VolumeCopy) -> None:
        self._write = write
        self._checksum = blake2b(digest_size=CHECKSUM_BYTES)
        self._records_zeros = bool(copy.since) or copy.decrypted
        self.size_bytes = 0
        self._zeros = (0, 0)  # the pending range of zeros
        self._put(MAGIC)
        members = msgspec.to_builtins(copy)
        for name in ("sector_bytes", "decrypted"):
            if not members[name]:
                del members[name]
        head = msgspec.json.encode(members)
        self._part(_HEAD, 0, len(head), head)

    def add(self, offset_bytes: int, content: bytes) -> None:
        """Adds at most DATA_MAX_BYTES. Zero blocks are not stored as data."""
        begin = 0
        for end in range(BLOCK_BYTES, len(content) + BLOCK_BYTES, BLOCK_BYTES):
            if is_zeros(content[end - BLOCK_BYTES : end]):
                self._add_data(offset_bytes + begin, content[begin : end - BLOCK_BYTES])
                last = min(end, len(content))
                self._add_zeros(offset_bytes + end - BLOCK_BYTES, offset_bytes + last)
                begin = end
        self._add_data(offset_bytes + begin, content[begin:])

    def end(self) -> None:
        self._end_zeros()
        self._part(_END, 0, 0)

    def _add_data(self, offset_bytes: int, content: bytes) -> None:
        if content:
            self._end_zeros()
            self._part(_DATA, offset_bytes, len(content), content)

    def _add_zeros(self, begin: int, end: int) -> None:
        if begin != self._zeros[1]:
            self._end_zeros()
            self._zeros = (begin, begin)
        self._zeros = (self._zeros[0], end)

    def _end_zeros(self) -> None:
        """Flushes the pending zeros. A full stream omits them, since its gaps are implicitly
        zeros. Those of an encrypted volume were never written, and read as noise."""
        begin, end = self._zeros
        if end > begin and self._records_zeros:
            self._part(_ZEROS, begin, end - begin)
        self._zeros = (end, end)

    def _part(self, kind: bytes, offset: int, length: int, content: bytes = b"") -> None:
        self._put(_PART.pack(kind, offset, length))
        self._put(content)
        self._put(self._checksum.digest())

    def _put(self, content: bytes) -> None:
        self._checksum.update(content)
        self._write(content)
        self.size_bytes += len(content)


class StreamReader:
    """Reads and validates an untrusted stream. Raises DamagedError if it is corrupt."""

    def __init__(self, source: IO[bytes]) -> None:
        """Reads the magic string and the header."""
        self._source = source
        self._checksum = blake2b(digest_size=CHECKSUM_BYTES)
        self._read_bytes = 0
        if self._source.read(len(MAGIC)) != MAGIC:
            raise DamagedError(
                "the input is not a volume export stream",
                hint="for a raw image, add --format raw; qcow2 and VMDK images must be files, and"
                " others need `qemu-img convert`. Decode a compressed or encrypted stream first:"
                " `zstd -dc FILE | vastskyctl volume import NAME -`",
            )
        self._checksum.update(MAGIC)
        self._read_bytes = len(MAGIC)
        self.copy = self._head()

    def _head(self) -> VolumeCopy:
        kind, _, _, content = self._part()
        if kind != _HEAD:
            self._fail("the header is missing")
        try:
            copy = msgspec.json.decode(content, type=VolumeCopy)
            snapshot_name(copy.snapshot)
            for each in (copy.content, copy.since_content)[: 2 if copy.since else 1]:
                snapshot_content(each)
        except (*DECODE_ERRORS, InvalidError) as error:
            self._fail(f"invalid header: {error}")
        if copy.size_bytes <= 0 or copy.size_bytes % SECTOR_BYTES:
            self._fail(f"invalid volume size {copy.size_bytes}")
        return copy

    def parts(self) -> Iterator[Part]:
        """Yields the parts in order. The stream is known to be complete only when iteration
        ends."""
        position = 0
        while True:
            kind, offset, length, content = self._part()
            if kind == _END:
                break
            part = Part(offset, length, content)
            if kind == _HEAD or offset < position or part.end_bytes > self.copy.size_bytes:
                self._fail("a part is out of order or out of range")
            is_last = part.end_bytes == self.copy.size_bytes
            if not length or offset % BLOCK_BYTES or (length % BLOCK_BYTES and not is_last):
                self._fail("a part is empty or not block-aligned")
            position = part.end_bytes
            yield part
        if self._source.read(1):
            self._fail("trailing data after the end marker")

    def _part(self) -> tuple[bytes, int, int, bytes]:
        """Reads a part with its checksum."""
        header = self._read(_PART.size)
        kind, offset, length = _PART.unpack(header)
        max_length = {_HEAD: HEAD_MAX_BYTES, _DATA: DATA_MAX_BYTES, _ZEROS: 0, _END: 0}.get(kind)
        if max_length is None or (max_length and length > max_length):
            self._fail("a part has an invalid type or length")
        content = self._read(length) if max_length else b""
        expected = self._checksum.digest()
        if self._read(CHECKSUM_BYTES) != expected:
            self._fail("checksum mismatch")
        return kind, offset, length, content

    def _read(self, length: int) -> bytes:
        content = self._source.read(length)
        if len(content) < length:
            self._read_bytes += len(content)
            raise DamagedError(
                f"the stream is truncated after {self._read_bytes} bytes",
                hint="check whether the export or the transfer failed, then repeat it",
            )
        self._checksum.update(content)
        self._read_bytes += length
        return content

    def _fail(self, why: str) -> NoReturn:
        raise DamagedError(
            f"the stream is damaged before byte {self._read_bytes}: {why}",
            hint="use another copy of the file, or export the snapshot again",
        )
