"""Reads multipart/form-data (RFC 7578). aiohttp's reader would bypass the timeouts of Payload."""

import re
from collections.abc import AsyncIterator

from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.s3.target import to_text
from vastskyd.objects.values import KEY_BYTES_MAX

FIELDS_BYTES_MAX = 64 * 1024

_BOUNDARY = re.compile(r'multipart/form-data\s*;.*?\bboundary="?([ !#-:<-~]{1,200})', re.IGNORECASE)
_DISPOSITION = re.compile(r"\r\ncontent-disposition:([^\r]*)", re.IGNORECASE)
_PARAMETER = re.compile(r';\s*([\w*]+)=(?:"((?:\\"|[^"])*)"|([^;\s]*))')


class FormReader:
    def __init__(self, content_type: str, chunks: AsyncIterator[bytes]) -> None:
        boundary = _BOUNDARY.match(content_type)
        if boundary is None:
            raise S3Error("MalformedPOSTRequest", "A POST to a bucket must be multipart/form-data.")
        self._delimiter = f"\r\n--{boundary[1].rstrip()}".encode()
        self._chunks = chunks
        self._buffer = bytearray(b"\r\n")
        self._allowance = FIELDS_BYTES_MAX

    async def fields(self) -> dict[str, str]:
        """Returns the fields before the file by lowercase name, with ${filename} expanded."""
        fields: dict[str, str] = {}
        await self._text(self._delimiter)
        while part := await self._next_part():
            name, filename = part
            if name == "file":
                self._count(len(filename) * "".join(fields.values()).count("${filename}"))
                return {key: text.replace("${filename}", filename) for key, text in fields.items()}
            value = await self._text(self._delimiter)
            if fields.setdefault(name, value) != value:
                raise S3Error("InvalidArgument", f"The field {name[:64]} has several values.")
        raise S3Error("InvalidArgument", "The form has no field named file.")

    async def file(self) -> AsyncIterator[bytes]:
        """Ends only if the form is complete. As in Amazon S3, later fields are ignored."""
        async for piece in self._until(self._delimiter):
            yield piece
        while part := await self._next_part():
            if part[0] == "file":
                raise S3Error("InvalidArgument", "A form can upload only one file.")
            await self._text(self._delimiter)
        async for piece in self._chunks:
            self._count(len(piece))

    async def _next_part(self) -> tuple[str, str] | None:
        """Returns the names of the field and of its file, or None after the last part."""
        while len(self._buffer) < 2:
            await self._receive()
        if self._buffer.startswith(b"--"):
            return None
        disposition = _DISPOSITION.search(await self._text(b"\r\n\r\n"))
        found = _PARAMETER.findall(disposition[1]) if disposition else []
        names = {name.lower(): quoted.replace('\\"', '"') or plain for name, quoted, plain in found}
        filename = re.split(r"[/\\]", names.get("filename", ""))[-1]
        if "name" not in names or len(filename) > KEY_BYTES_MAX:
            raise S3Error("MalformedPOSTRequest")
        return names["name"].lower(), filename

    async def _text(self, end: bytes) -> str:
        data = bytearray()
        async for piece in self._until(end):
            self._count(len(piece))
            data += piece
        return to_text(bytes(data))

    def _count(self, size: int) -> None:
        self._allowance -= size
        if self._allowance < 0:
            raise S3Error("MaxPostPreDataLengthExceededError")

    async def _until(self, end: bytes) -> AsyncIterator[bytes]:
        while (index := self._buffer.find(end)) < 0:
            yield bytes(self._buffer[: -len(end)])
            del self._buffer[: -len(end)]
            await self._receive()
        yield bytes(self._buffer[:index])
        del self._buffer[: index + len(end)]

    async def _receive(self) -> None:
        if (data := await anext(self._chunks, None)) is None:
            raise S3Error("MalformedPOSTRequest", "The form is incomplete.")
        self._buffer += data
