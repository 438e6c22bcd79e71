"""Receives a body into memory or into files, before the transaction that will refer to it."""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from types import TracebackType
from typing import Final, Self

from vastskyd.objects.errors import CommitUnknownError, NoSpaceError, UnavailableError
from vastskyd.objects.index.files import Data, SweptError
from vastskyd.objects.sets.base import CHUNK_BYTES, FileSet, Sink
from vastskyd.objects.sets.table import SetTable
from vastskyd.objects.threads import abandon
from vastskyd.objects.values import INLINE_BYTES_MAX, Body, Hasher, Received, Verify

# Each upload holds up to three times this: one chunk in flight, and one before and after its join.
_FLUSH_BYTES: Final = 512 * 1024
# Below this, hashing costs less than the switch to a thread and back.
_HASH_ON_LOOP_BYTES: Final = 64 * 1024


def _hash(hashers: Sequence[Hasher], data: bytes) -> None:
    for hasher in hashers:
        hasher.update(data)


async def _slices(data: bytes) -> AsyncIterator[bytes]:
    for start in range(0, len(data), _FLUSH_BYTES):
        yield data[start : start + _FLUSH_BYTES]


async def _read_back(source: FileSet, name: str, size: int) -> AsyncIterator[bytes]:
    for start in range(0, size, CHUNK_BYTES):
        yield await source.read(name, size, start, min(start + CHUNK_BYTES, size))


class Writer:
    """Deletes its files when the context fails, unless a commit may have succeeded."""

    def __init__(
        self, sets: SetTable, locations: int, *, inline: bool, avoid_racks: Collection[str] = ()
    ) -> None:
        self._sets = sets
        self._locations = locations
        self._inline = inline
        self._avoid_racks = avoid_racks
        self._names: dict[int, str] = {}
        self._sinks: dict[int, Sink] = {}
        self._in_flight: list[asyncio.Future[None]] = []
        self._size = 0
        self._received = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: object, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if error is None:
            return
        if isinstance(error, SweptError):
            self._sets.horizon_ms = error.horizon_ms
        unknown = isinstance(error, CommitUnknownError) or not isinstance(error, Exception)
        if not (self._received and unknown):
            self.discard()

    def discard(self) -> None:
        for future in self._in_flight:
            abandon(future)
        for sink in self._sinks.values():
            sink.discard()

    async def receive(self, body: Body, hashers: Sequence[Hasher], verify: Verify | None) -> Data:
        md5 = hashlib.md5(usedforsecurity=False)
        hashers = (md5, *hashers)
        if isinstance(body, bytes) and len(body) <= _FLUSH_BYTES:
            tail = body
        else:
            tail = await self._stream(body, hashers)
        self._size += len(tail)
        if len(tail) <= _HASH_ON_LOOP_BYTES:
            _hash(hashers, tail)
        else:
            await self._sets.hash_threads.run(_hash, hashers, tail)
        digest = md5.digest()
        checksum = verify(Received(self._size, digest)) if verify else None
        if self._inline and self._size <= INLINE_BYTES_MAX:
            return Data(self._size, digest.hex(), checksum, tail)
        if self._sinks:
            self._send(lambda sink: sink.finish(tail))
            await self._settle()
        else:
            await self._place(lambda sink: sink.finish(tail))
        await self._leave_draining_sets()
        self._received = True
        return Data(self._size, digest.hex(), checksum, b"", self._names)

    async def _stream(self, body: Body, hashers: Sequence[Hasher]) -> bytes:
        """Hashes and writes one chunk while the next arrives. Returns the unwritten rest."""
        pieces: list[bytes] = []
        buffered = 0
        async for piece in _slices(body) if isinstance(body, bytes) else body:
            pieces.append(piece)
            buffered += len(piece)
            if buffered >= _FLUSH_BYTES:
                await self._settle()
                if not self._sinks:
                    await self._place(lambda sink: sink.start())
                self._append(b"".join(pieces), hashers)
                pieces, buffered = [], 0
        await self._settle()
        return b"".join(pieces)

    def _append(self, chunk: bytes, hashers: Sequence[Hasher]) -> None:
        self._size += len(chunk)
        self._in_flight.append(self._sets.hash_threads.run(_hash, hashers, chunk))
        self._send(lambda sink: sink.append(chunk))

    async def _place(self, begin: Callable[[Sink], Awaitable[None]]) -> None:
        self._sets.check_locations(self._locations)
        for _ in range(self._locations):
            used = self._sets.racks(self._sinks).union(self._avoid_racks)
            set_id, name, sink = await self._sets.place(used, begin)
            self._names[set_id], self._sinks[set_id] = name, sink

    async def _leave_draining_sets(self) -> None:
        """Moves the upload off draining sets. A drain sees only committed files, so a set can be
        declared drained, and be removed, while an upload is still writing to it."""
        while leaving := [each for each in self._names if self._sets.is_leaving(each)]:
            set_id = leaving[0]
            source = _read_back(self._sets.get(set_id), self._names[set_id], self._size)
            racks = self._sets.racks(self._names.keys() - {set_id}).union(self._avoid_racks)
            async with Writer(self._sets, 1, inline=False, avoid_racks=racks) as copy:
                await copy.receive(source, (), None)
            self._sinks.pop(set_id).discard()
            del self._names[set_id]
            self._sinks |= copy._sinks
            self._names |= copy._names

    def _send(self, call: Callable[[Sink], Awaitable[None]]) -> None:
        async def send(set_id: int, sink: Sink) -> None:
            try:
                await call(sink)
            except (UnavailableError, NoSpaceError) as error:
                self._sets.report_failure(set_id, error)
                raise

        self._in_flight += [asyncio.create_task(send(*each)) for each in self._sinks.items()]

    async def _settle(self) -> None:
        while self._in_flight:
            await self._in_flight.pop()
