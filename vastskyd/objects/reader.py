"""Reads a version's data from the best available copy, verifying it on the way."""

import asyncio
import itertools
import logging
import time
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing
from typing import Final, NamedTuple

from vastskyd.objects.errors import (
    CorruptError,
    InvalidArgumentError,
    NoSuchKeyError,
    UnavailableError,
    VanishedError,
)
from vastskyd.objects.index import files, part_map, uploads
from vastskyd.objects.index.database import Database
from vastskyd.objects.index.files import File
from vastskyd.objects.index.versions import Stored
from vastskyd.objects.sets.base import CHUNK_BYTES
from vastskyd.objects.sets.local import LocalSet
from vastskyd.objects.sets.table import RETRY_S, SetTable
from vastskyd.objects.threads import abandon
from vastskyd.objects.values import FileRange, Part

log = logging.getLogger(__name__)
_SENDFILE_BYTES_MIN: Final = 256 * 1024
_SENDFILE_BYTES_MAX: Final = 4 * CHUNK_BYTES


class _Span(NamedTuple):
    """A range within the file of part `number`."""

    number: int
    start: int
    end: int


class _Verified(NamedTuple):
    path: str
    start: int
    end: int


def _by_number(rows: Sequence[File]) -> dict[int, list[File]]:
    return {number: list(run) for number, run in itertools.groupby(rows, lambda file: file.number)}


class Reader:
    """See `Store.open`."""

    def __init__(self, stored: Stored, index: Database, sets: SetTable) -> None:
        self.info = stored.info
        self._stored = stored
        self._index = index
        self._sets = sets

    def _range(self, start: int, end: int | None) -> tuple[int, int]:
        if start < 0 or (end is not None and end < 0):
            raise InvalidArgumentError("An offset is negative.")
        return start, self.info.size if end is None else min(end, self.info.size)

    async def _locate(self, start: int, end: int) -> "Content":
        if self._stored.files:
            return Content(self._stored.files, self._index, self._sets)
        window = part_map.window(self._stored.part_map, self.info.size, start, end)
        content = self.info.content
        rows = await self._index.read(files.of_content, content, window.first, window.last)
        if sum(files.sizes(rows).values()) != window.end - window.start:
            await self._parts(0, 1)
            raise CorruptError("The object's rows in the index are corrupt.")
        return Content(rows, self._index, self._sets, window.start)

    async def _parts(self, after: int, limit: int) -> list[Part]:
        try:
            return await self._index.read(uploads.object_parts, self.info, after, limit)
        except NoSuchKeyError:
            raise VanishedError from None

    async def part(self, position: int) -> tuple[int, Part]:
        """Returns the part that has `position` predecessors, and its offset in the object."""
        group, skipped = divmod(position, part_map.STEP)
        offset, number = part_map.entry(self._stored.part_map, group)
        parts = await self._parts(number - 1, skipped + 1)
        return offset + sum(each.size for each in parts[:skipped]), parts[skipped]

    async def read(self, start: int = 0, end: int | None = None) -> bytes:
        start, end = self._range(start, end)
        if not self.info.content:
            return self._stored.inline[start:end]
        return await (await self._locate(start, end)).read(start, end) if start < end else b""

    def chunks(self, start: int = 0, end: int | None = None) -> AsyncGenerator[bytes]:
        return self._stream(Content.chunks, *self._range(start, end))

    def pieces(self, start: int = 0, end: int | None = None) -> AsyncGenerator[bytes | FileRange]:
        return self._stream(Content.pieces, *self._range(start, end))

    async def _stream[T](
        self, method: Callable[["Content", int, int], AsyncGenerator[T]], start: int, end: int
    ) -> AsyncGenerator[T | bytes]:
        if start < end and not self.info.content:
            yield self._stored.inline[start:end]
        elif start < end:
            async with aclosing(method(await self._locate(start, end), start, end)) as stream:
                async for piece in stream:
                    yield piece


class Content:
    """A sequence of files, each with one or more copies. The first starts at `offset`."""

    def __init__(
        self, rows: Sequence[File], index: Database, sets: SetTable, offset: int = 0
    ) -> None:
        self._id = rows[0].content
        self._offset = offset
        self._copies = _by_number(rows)
        self._index = index
        self._sets = sets

    async def read(self, start: int, end: int) -> bytes:
        pieces = [await self._fetch(span, False) for span in self._spans(start, end, False)]
        return b"".join([piece for piece in pieces if isinstance(piece, bytes)])

    async def chunks(self, start: int, end: int) -> AsyncGenerator[bytes]:
        async with aclosing(self._stream(start, end, sendfile=False)) as stream:
            async for piece in stream:
                if isinstance(piece, bytes):
                    yield piece

    async def pieces(self, start: int, end: int) -> AsyncGenerator[bytes | FileRange]:
        async with aclosing(self._stream(start, end, sendfile=True)) as stream:
            async for piece in stream:
                if isinstance(piece, bytes):
                    yield piece
                    continue
                try:
                    # The file was read a moment ago, so this does not wait for the disk.
                    file = open(piece.path, "rb", buffering=0)  # noqa: ASYNC230, SIM115
                except OSError as error:
                    raise UnavailableError(f"A file cannot be read: {error.strerror}.") from error
                with file:
                    yield FileRange(file, piece.start, piece.end - piece.start)

    def _spans(self, start: int, end: int, sendfile: bool) -> Iterator[_Span]:
        offset = self._offset
        for number, copies in list(self._copies.items()):
            position, stop = max(start - offset, 0), min(end - offset, copies[0].size)
            offset += copies[0].size
            while position < stop:
                local = sendfile and not min(self._sets.read_cost(c.set_id) for c in copies)[2]
                step = _SENDFILE_BYTES_MAX if local else CHUNK_BYTES
                boundary = min(position - position % step + step, stop)
                yield _Span(number, position, boundary)
                position = boundary

    async def _stream(
        self, start: int, end: int, *, sendfile: bool
    ) -> AsyncGenerator[bytes | _Verified]:
        """Fetches one span ahead of the consumer."""
        ahead: asyncio.Task[bytes | _Verified] | None = None
        try:
            spans = itertools.chain(self._spans(start, end, sendfile), [None])
            for span, following in itertools.pairwise(spans):
                if span:
                    piece = await (ahead or self._fetch(span, sendfile))
                    if following:
                        ahead = asyncio.create_task(self._fetch(following, sendfile))
                    yield piece
        finally:
            if ahead:
                abandon(ahead)

    async def _fetch(self, span: _Span, sendfile: bool) -> bytes | _Verified:
        deadline_s = time.monotonic() + self._sets.options.wait_s
        while True:
            copies = self._copies[span.number]
            unavailable = None
            for file in sorted(copies, key=lambda file: self._sets.read_cost(file.set_id)):
                try:
                    return await self._read(file, span, sendfile)
                except CorruptError as error:
                    log.error("Set %d: %s", file.set_id, error)
                except UnavailableError as error:
                    self._sets.report_failure(file.set_id, error)
                    unavailable = error
            if await self._was_moved(span.number, copies):
                continue
            if unavailable is None:
                raise CorruptError("The object's data is corrupt.")
            if time.monotonic() >= deadline_s:
                raise unavailable
            await asyncio.sleep(RETRY_S)

    async def _read(self, file: File, span: _Span, sendfile: bool) -> bytes | _Verified:
        source = self._sets.get(file.set_id)
        _, start, end = span
        if sendfile and isinstance(source, LocalSet) and end - start >= _SENDFILE_BYTES_MIN:
            await source.verify(file.name, file.size, start, end)
            return _Verified(source.path(file.name), start, end)
        chunks = [
            await source.read(file.name, file.size, position, min(position + CHUNK_BYTES, end))
            for position in range(start, end, CHUNK_BYTES)
        ]
        return b"".join(chunks)

    async def _was_moved(self, number: int, tried: list[File]) -> bool:
        """Reloads the rows, which a drain may have changed."""
        rows = await self._index.read(files.of_content, self._id, number, max(self._copies))
        current = _by_number(rows)
        if number not in current or current[number][0].size != tried[0].size:
            raise VanishedError
        self._copies.update(current)
        return set(current[number]) != set(tried)
