"""Splits a byte stream into MessagePack-RPC requests, within limits. No I/O."""

from collections.abc import Iterator, Sized
from typing import Any, Final, NamedTuple

import msgpack

from vastskyd.objects.spread.attributes import ATTRIBUTES_MAX

MESSAGE_BYTES_MAX: Final = 64 * 1024 * 1024
LARGE_MESSAGE_BYTES: Final = 256 * 1024
_INCOMPLETE: Final = object()
_ARRAY_LENGTH_MAX: Final = 8
# A valid request has at most three. Without a limit, each byte could allocate a list.
_CONTAINERS_MAX: Final = 16


class ProtocolError(Exception):
    """The stream cannot be parsed any further."""


class Request(NamedTuple):
    id: int | None
    """None for a notification, which gets no response."""
    method: bytes
    arguments: list[Any]


class RequestParser:
    def __init__(self, message_bytes_max: int = MESSAGE_BYTES_MAX) -> None:
        self.pending_bytes = 0
        """The received part of the next message."""
        self._limit = message_bytes_max
        self._received_bytes = 0
        self._containers = 0
        self._unpacker = self._new_unpacker()

    def feed(self, data: bytes) -> Iterator[Request]:
        """Yields the requests that `data` completes. `data` must not exceed the message limit."""
        self._received_bytes += len(data)
        self.pending_bytes += len(data)
        try:
            self._unpacker.feed(data)
            while (message := next(self._unpacker, _INCOMPLETE)) is not _INCOMPLETE:
                following = self._received_bytes - self._unpacker.tell()
                size = self.pending_bytes - following
                self._check_size(size)
                self.pending_bytes, self._containers = following, 0
                if size > LARGE_MESSAGE_BYTES:
                    # An Unpacker never shrinks its buffer.
                    self._unpacker, self._received_bytes = self._new_unpacker(), following
                    self._unpacker.feed(data[len(data) - following :])
                yield _request(message)
        except (ValueError, OverflowError, msgpack.UnpackException) as error:
            raise ProtocolError(f"invalid message: {error}") from error
        self._check_size(self.pending_bytes)

    def _new_unpacker(self) -> Any:
        return msgpack.Unpacker(
            raw=True,  # SpreadOSD's clients send binary data as strings
            read_size=4096,
            max_buffer_size=2 * self._limit + 4096,
            max_array_len=_ARRAY_LENGTH_MAX,
            max_map_len=ATTRIBUTES_MAX,
            max_ext_len=0,
            list_hook=self._count,
            object_hook=self._count,
        )

    def _count[Container: Sized](self, container: Container) -> Container:
        self._containers += 1
        if self._containers > _CONTAINERS_MAX:
            raise ProtocolError("the message has too many arrays and maps")
        return container

    def _check_size(self, size: int) -> None:
        if size > self._limit:
            raise ProtocolError(f"the message exceeds {self._limit} bytes")


def _request(message: object) -> Request:
    match message:
        case [0, int(identifier), bytes(method), list(arguments)]:
            return Request(identifier, method, arguments)
        case [2, bytes(method), list(arguments)]:
            return Request(None, method, arguments)
    raise ProtocolError("the message is neither a request nor a notification")
