"""Reads a request body, and verifies its length, signatures and checksums."""

import asyncio
import binascii
import hashlib
import re
from base64 import b64decode
from collections.abc import AsyncIterator, Mapping

from aiohttp import web
from aiohttp.http import HttpProcessingError

from vastskyd.objects.s3 import checksums
from vastskyd.objects.s3.chunked import ChunkDecoder
from vastskyd.objects.s3.errors import S3Error, unsupported
from vastskyd.objects.s3.signature import UNSIGNED_PAYLOAD, Signer
from vastskyd.objects.s3.target import parse_count
from vastskyd.objects.values import Body, Checksum, Received

OBJECT_BYTES_MAX = 5 * 1024**3
# The least that must arrive within each timeout, so that a trickle cannot hold a connection.
PROGRESS_BYTES = 16 * 1024
_BUFFERED_BYTES_MAX = 64 * 1024

_SHA256 = re.compile("[0-9a-fA-F]{64}")
_SIGNED_CHUNKS = (
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
)
_DECODED_LENGTH = "x-amz-decoded-content-length"
_UNSIGNED_CHUNKS = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"


def _parse_md5(text: str) -> bytes:
    try:
        digest = b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        digest = b""
    if len(digest) != 16:
        raise S3Error("InvalidDigest")
    return digest


class Payload:
    """Whoever consumes the body feeds it to `hashers`, and then calls `verify`."""

    def __init__(
        self,
        request: web.BaseRequest,
        headers: Mapping[str, str],
        signer: Signer | None,
        timeout_s: float,
        form_file: Body | None,
    ) -> None:
        self._form_file = form_file
        self._request = request
        self._headers = headers
        self._timeout_s = timeout_s
        self._md5 = _parse_md5(headers["content-md5"]) if "content-md5" in headers else None
        self._decoder: ChunkDecoder | None = None
        self._sha256: tuple[checksums.Digest, bytes] | None = None
        self._digest: checksums.Digest | None = None
        self._trailer = headers.get("x-amz-trailer", "").strip().lower()
        self._checksum: Checksum | None = None
        self.hashers: list[checksums.Digest] = []
        self._select_encoding(headers.get("x-amz-content-sha256", UNSIGNED_PAYLOAD), signer)
        # Without a decoder, the decoded length keeps the framing from being stored as data.
        is_framed = self._decoder or _DECODED_LENGTH in headers
        name = _DECODED_LENGTH if is_framed else "content-length"
        self._size = parse_count(headers[name], name) if name in headers else None
        if self._size is None and self._decoder:
            raise S3Error("MissingContentLength", f"The {name} header is required.")
        if (
            "aws-chunked" in headers.get("content-encoding", "")
            and not is_framed
            and self._size != 0
        ):
            raise S3Error("InvalidRequest", f"The aws-chunked encoding requires {_DECODED_LENGTH}.")
        if headers.get("transfer-encoding", "chunked").lower() != "chunked":
            raise unsupported("A Transfer-Encoding other than chunked")

    def _select_encoding(self, mode: str, signer: Signer | None) -> None:
        if _SHA256.fullmatch(mode):
            self._sha256 = hashlib.sha256(), bytes.fromhex(mode)
            self.hashers.append(self._sha256[0])
        elif mode == _UNSIGNED_CHUNKS:
            self._decoder = ChunkDecoder(None)
        elif mode in _SIGNED_CHUNKS and signer:
            self._decoder = ChunkDecoder(signer)
        elif mode != UNSIGNED_PAYLOAD:
            raise S3Error("InvalidArgument", "The x-amz-content-sha256 header is invalid.")
        if self._trailer and not self._decoder:
            raise S3Error("InvalidRequest", "A trailer requires the aws-chunked encoding.")

    def select_checksum(self, required: str | None = None) -> None:
        """Computes the checksum that the request declares, or else the `required` one."""
        declared = checksums.from_headers(self._headers)
        if self._trailer:
            if self._trailer not in checksums.HEADERS:
                raise unsupported(f"The trailer {self._trailer[:64]}")
            if declared:
                raise S3Error("InvalidRequest", "Only one x-amz-checksum header is allowed.")
            declared = Checksum(checksums.HEADERS[self._trailer])
        elif declared and not declared.value:
            raise S3Error("BadDigest")
        algorithms = {declared.algorithm if declared else None, required}
        for name in ("x-amz-sdk-checksum-algorithm", "x-amz-checksum-algorithm"):
            if name in self._headers:
                algorithms.add(checksums.parse_algorithm(self._headers[name]))
        selected = sorted(filter(None, algorithms))
        if len(selected) > 1:
            raise S3Error("InvalidRequest", f"The checksums {' and '.join(selected)} conflict.")
        if selected:
            self._checksum = declared or Checksum(selected[0])
            self._digest = checksums.new_digest(selected[0])
            self.hashers.append(self._digest)

    async def body(self) -> Body:
        """Returns the data of an object or a part."""
        if self._form_file is not None:
            return self._form_file
        if self._size is None:
            if "transfer-encoding" not in self._headers:
                raise S3Error("MissingContentLength")
        elif self._size <= _BUFFERED_BYTES_MAX:
            return await self._read(self._size)
        elif self._size > OBJECT_BYTES_MAX:
            raise S3Error("EntityTooLarge")
        return self.chunks(OBJECT_BYTES_MAX, "EntityTooLarge")

    async def document(self, limit: int) -> bytes:
        """Returns a verified body of at most `limit` bytes."""
        if (self._size or 0) > limit:
            raise S3Error("MaxMessageLengthExceeded", f"The body exceeds {limit} bytes.")
        data = await self._read(limit)
        for hasher in self.hashers:
            hasher.update(data)
        self.verify(Received(len(data), hashlib.md5(data, usedforsecurity=False).digest()))
        return data

    def verify(self, received: Received) -> Checksum | None:
        if self._sha256 and self._sha256[0].digest() != self._sha256[1]:
            raise S3Error("XAmzContentSHA256Mismatch")
        if self._md5 not in (None, received.md5):
            raise S3Error("BadDigest", "The Content-MD5 header does not match the data.")
        if self._digest is None or self._checksum is None:
            return None
        algorithm, value = self._checksum.algorithm, checksums.encode(self._digest.digest())
        if self._checksum.value not in ("", value):
            raise S3Error("BadDigest", f"The {algorithm} checksum does not match the data.")
        return Checksum(algorithm, value, checksums.FULL_OBJECT)

    async def _read(self, limit: int) -> bytes:
        content = self._request.content
        plain = not (self._decoder or "expect" in self._headers or content.exception())
        if plain and content.is_eof() and content.total_bytes == self._size:
            return content.read_nowait()
        data = bytearray()
        async for chunk in self.chunks(limit, "MaxMessageLengthExceeded"):
            data += chunk
        return bytes(data)

    async def chunks(self, limit: int, too_large: str) -> AsyncIterator[bytes]:
        if self._headers.get("expect", "").lower() == "100-continue" and self._request.transport:
            self._request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        size = progress = 0
        patience_s = self._timeout_s
        while not self._request.content.at_eof():
            data, waited_s = await self._receive(patience_s)
            progress, patience_s = progress + len(data), patience_s - waited_s
            if progress >= PROGRESS_BYTES:
                progress, patience_s = 0, self._timeout_s
            if self._decoder:
                data = b"".join(self._decoder.feed(data))
            size += len(data)
            if self._size is not None and size > self._size:
                raise S3Error("IncompleteBody")
            if size > limit:
                raise S3Error(too_large)
            if data:
                yield data
        if self._decoder:
            self._accept_trailers(self._decoder.finish())
        if self._size not in (None, size):
            raise S3Error("IncompleteBody")

    async def _receive(self, timeout_s: float) -> tuple[bytes, float]:
        """Returns the next data, and the time spent waiting for the client."""
        content = self._request.content
        try:
            if content.is_eof():
                return content.read_nowait(), 0
            clock = asyncio.get_running_loop().time
            started = clock()
            async with asyncio.timeout(timeout_s):
                data, _ = await content.readchunk()  # unlike readany, it does not join buffers
            return data, clock() - started
        except TimeoutError:
            raise S3Error("RequestTimeout") from None
        except (OSError, web.RequestPayloadError, HttpProcessingError):
            raise S3Error("IncompleteBody") from None

    def _accept_trailers(self, trailers: Mapping[str, str]) -> None:
        if list(trailers) != [self._trailer] * bool(self._trailer) or "" in trailers.values():
            raise S3Error("MalformedTrailerError", "The trailers do not match x-amz-trailer.")
        if trailers:
            self._checksum = checksums.from_headers(trailers)
