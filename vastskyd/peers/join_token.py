"""Encodes and decodes join tokens, which let a new host find a cluster, trust it and join it.

A token is `vsky1-` and the base64url form, without padding, of a MessagePack array and 4 bytes of
its SHA-256. Anyone who has the token can join until it expires.
"""

import base64
import hashlib
import re
from typing import IO, Annotated, Final

import msgspec

from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import DECODE_ERRORS, InvalidError
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.record import PointInTime, Record
from vastskyd.model.saved_text import INVISIBLE, decode

_PREFIX: Final = "vsky1-"
_ANY_VERSION: Final = re.compile(r"vsky\d+-")
_BODY: Final = re.compile(r"[A-Za-z0-9_-]+")
# Characters that email, chat and documents add around a token and between its lines. The checksum
# detects other changes.
_AROUND: Final = re.compile(rf"^\s*(?:```+|~~~+)\s*\w*\s*$|[\s{INVISIBLE}\"'`>\u2018-\u201f]", re.M)
_HYPHENS: Final = re.compile("[\u2010-\u2015\u2212]")
_CHECKSUM_BYTES: Final = 4
_LENGTH_MAX: Final = 4096
_FILE_MAX_BYTES: Final = 16 * 1024
_HINT: Final = "copy the whole token again from `vastskyctl cluster token`"

_Port = Annotated[int, msgspec.Meta(ge=1, le=65535)]
_Some = msgspec.Meta(min_length=1)


class JoinToken(Record, array_like=True, omit_defaults=True):
    """`manager` and the `others` are the only nodes that the secret is sent to."""

    ca_fingerprint: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]
    cluster: ClusterId
    manager: NodeId
    addresses: Annotated[tuple[str, ...], _Some]
    port: _Port
    secret: Annotated[str, _Some]
    expires_s: PointInTime
    roles: Annotated[tuple[Role, ...], _Some]
    others: tuple[tuple[NodeId, Annotated[tuple[str, ...], _Some], _Port], ...] = ()
    """The other managers, with their addresses and ports."""

    def __repr__(self) -> str:
        """Leaves out the secret, so that it does not reach logs."""
        return f"JoinToken(cluster={self.cluster!r}, manager={self.manager!r}, secret=...)"

    def encode(self) -> str:
        payload = msgspec.msgpack.encode(self)
        body = base64.urlsafe_b64encode(payload + _checksum(payload))
        return _PREFIX + body.decode("ascii").rstrip("=")

    def is_expired(self, now_s: float) -> bool:
        return now_s >= self.expires_s


_DECODER: Final = msgspec.msgpack.Decoder(JoinToken)


def parse_token(text: str) -> JoinToken:
    """Decodes a token that was pasted or saved by a person, and may be wrapped, quoted or in a
    block of Markdown. Raises InvalidError with the reason if it is invalid."""
    token = _HYPHENS.sub("-", _AROUND.sub("", text))
    if not token:
        raise InvalidError(
            "there is no join token: the text is empty",
            hint="if it comes from a pipe, check the output of `vastskyctl cluster token`",
        )
    if not token.startswith(_PREFIX):
        if _ANY_VERSION.match(token):
            raise InvalidError(
                "this join token was created by a different version of vastskyd",
                hint="install the same version as on the manager; see `vastskyd --version` there",
            )
        raise InvalidError("this is not a join token: tokens begin with vsky1-", hint=_HINT)
    return _decode(token.removeprefix(_PREFIX))


def read_token(source: IO[bytes]) -> str:
    """Returns the lines up to the end of a token. Raises InvalidError if they are not text."""
    content = b""
    while line := source.readline(_FILE_MAX_BYTES):
        content += line
        if len(content) > _FILE_MAX_BYTES or _is_complete(content):
            break
    try:
        return decode(content)
    except UnicodeDecodeError as error:
        raise InvalidError("this is not a join token: the input is not text", hint=_HINT) from error


def _is_complete(content: bytes) -> bool:
    try:
        parse_token(decode(content))
    except (InvalidError, UnicodeDecodeError):
        return False
    return True


def _decode(body: str) -> JoinToken:
    # The base64 decoder ignores invalid characters, so they are refused first.
    if len(body) > _LENGTH_MAX or not _BODY.fullmatch(body) or len(body) % 4 == 1:
        raise InvalidError("the join token is incomplete or altered", hint=_HINT)
    content = base64.urlsafe_b64decode(body + "=" * (-len(body) % 4))
    payload, checksum = content[:-_CHECKSUM_BYTES], content[-_CHECKSUM_BYTES:]
    if checksum != _checksum(payload):
        raise InvalidError("the join token is incomplete or altered", hint=_HINT)
    try:
        return _DECODER.decode(payload)
    except DECODE_ERRORS as error:
        raise InvalidError(f"the join token cannot be read: {error}", hint=_HINT) from error


def _checksum(payload: bytes) -> bytes:
    return hashlib.sha256(payload).digest()[:_CHECKSUM_BYTES]
