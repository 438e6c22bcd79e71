"""Reads and writes the files of an offline domain join.

A file is the Base64 form of Microsoft's ODJ_PROVISION_DATA (librpc/idl/ODJ.idl in Samba). Only the
computer account in it, an ODJ_WIN7BLOB, is kept: the rest can hold certificates and policies.
"""

import base64
import re
import struct
import uuid
from typing import Final

import msgspec

from vastskyd.model.errors import InvalidError

HINT: Final = (
    "use the unchanged file of `djoin /provision /savefile FILE` or"
    " `net offlinejoin provision savefile=FILE`"
)
_DAMAGED: Final = "the join file is damaged, or is not a join file"
_CHARACTERS_MAX: Final = 60_000
_ACCOUNT_MAX_BYTES: Final = 4096
_HEADER: Final = bytes.fromhex("01100800cccccccc")  # NDR type serialization, version 1
_ACCOUNT, _PACKAGE = 1, 2
_ACCOUNT_FIXED_BYTES: Final = 112
_DOMAIN_SID: Final = bytes.fromhex("04000000 0104 000000000005 15000000")
_PROVIDER_3: Final = uuid.UUID("fc0ccf25-7ffa-474a-8611-69ffe269645f").bytes_le
_POINTER: Final = 0x20000
# These names are written to configuration files without quoting.
_NETBIOS_NAME: Final = re.compile(r"\w[\w.-]{0,14}", re.ASCII)
_DNS_NAME: Final = re.compile(r"\w[\w.-]{0,236}", re.ASCII)


class Account(msgspec.Struct, frozen=True):
    """A computer account, without its password."""

    computer: str
    domain: str
    workgroup: str
    domain_sid: str
    controller: str
    """The address of the controller that created it; not validated."""

    @property
    def host(self) -> str:
        return f"{self.computer.lower()}.{self.domain}"

    @property
    def identity(self) -> tuple[str, str]:
        return self.domain_sid, self.computer


class _Reader:
    """Reads a serialized NDR type. Raises ValueError if it is malformed."""

    def __init__(self, data: bytes) -> None:
        self._data, self._at = data, 0
        if self.take(8) != _HEADER or self.numbers(2)[0] != len(data) - 16:
            raise ValueError

    def take(self, count: int) -> bytes:
        taken = self._data[self._at : self._at + count]
        if len(taken) != count:
            raise ValueError
        self._at += count + -count % 4
        return taken

    def numbers(self, count: int) -> tuple[int, ...]:
        return tuple(each for (each,) in struct.iter_unpack("<I", self.take(4 * count)))

    def string(self) -> str:
        return self.take(2 * self.numbers(3)[2]).decode("utf-16-le").removesuffix("\0")


def secret_of(text: str) -> str:
    """Returns the account in a file's text, including its password, in Base64."""
    text = re.sub(r"[\s\0\ufeff]", "", text)
    if len(text) > _CHARACTERS_MAX:
        raise InvalidError("the join file is too large", hint=f"{HINT}, without certificates")
    try:
        reader = _Reader(base64.b64decode(text, validate=True))
        kinds = reader.numbers(3 * reader.numbers(5)[2])[::3]
        parts = {kind: reader.take(*reader.numbers(1)) for kind in kinds}
        account = parts[_ACCOUNT]
    except (ValueError, KeyError):
        raise InvalidError(_DAMAGED, hint=HINT) from None
    # There is no checksum, but the package has a second copy.
    if len(account) > _ACCOUNT_MAX_BYTES or account not in parts.get(_PACKAGE, account):
        raise InvalidError(_DAMAGED, hint=HINT)
    secret = base64.b64encode(account).decode()
    account_of(secret)
    return secret


def account_of(secret: str) -> Account:
    """Raises InvalidError unless a share can use the account."""
    try:
        reader = _Reader(base64.b64decode(secret, validate=True))
        reader.take(_ACCOUNT_FIXED_BYTES)
        _, computer, password, workgroup, domain, _ = (reader.string() for _ in range(6))
        prefix, numbers = reader.take(len(_DOMAIN_SID)), reader.numbers(3)
        _, controller = reader.string(), reader.string().lstrip("\\")
    except ValueError:
        raise InvalidError(_DAMAGED, hint=HINT) from None
    if prefix != _DOMAIN_SID:
        raise InvalidError(_DAMAGED, hint=HINT)
    for name, form in ((computer, _NETBIOS_NAME), (workgroup, _NETBIOS_NAME), (domain, _DNS_NAME)):
        if not form.fullmatch(name):
            raise InvalidError(
                f"the name {name[:64]!r} in the join file is not supported",
                hint="use letters (a to z), digits and hyphens; at most 15 for the computer",
            )
    if computer.lower().startswith(password):
        raise InvalidError(
            f"the password of computer {computer} is its name, so anybody could forge tickets",
            hint="create the join file again, with `reuse` and without `defpwd`",
        )
    sid = "-".join(map(str, ("S-1-5-21", *numbers)))
    return Account(computer.upper(), domain.lower(), workgroup.upper(), sid, controller)


def file_text(secret: str) -> str:
    """Returns a file for `net offlinejoin requestodj`. Samba 4.22 requires a package with the
    account's RID (libnet_DomainOfflineJoin), but does not use it."""
    account, rid = base64.b64decode(secret), _serialized(_POINTER, 0, 0)
    part = (_PROVIDER_3, 0, len(rid), _POINTER, 0, 0, len(rid), rid)
    parts = _serialized(_POINTER, 1, _POINTER, 0, 0, 1, *part)
    package = _serialized(_POINTER, bytes(24), len(parts), _POINTER, 0, 0, 0, len(parts), parts)
    table = (_ACCOUNT, len(account), _POINTER, _PACKAGE, len(package), _POINTER)
    blobs = (len(account), account, len(package), package)
    return base64.b64encode(_serialized(_POINTER, 1, 2, _POINTER, 2, *table, *blobs)).decode()


def _serialized(*items: int | bytes) -> bytes:
    body = b"".join(each if isinstance(each, bytes) else struct.pack("<I", each) for each in items)
    body += bytes(-len(body) % 8)
    return _HEADER + struct.pack("<Q", len(body)) + body
