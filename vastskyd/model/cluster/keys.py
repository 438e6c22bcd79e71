"""Defines the cluster key, which unlocks encrypted volumes. Records contain only its id."""

import hashlib
import re
from typing import Final

from vastskyd.model.errors import InvalidError
from vastskyd.model.units import MIB

HEADER_BYTES: Final = MIB
"""The LUKS2 header, which precedes an encrypted volume's data. Part of the on-disk format."""

CHOOSE_HINT: Final = "select the newest key on a head: `vastskyctl cluster key load --replace`"

SECRET_DIGITS: Final = 64
_ID_DIGITS: Final = 16
_ID = re.compile(rf"[0-9a-f]{{{_ID_DIGITS}}}")
_KEY = re.compile(rf"vastsky-key-{_ID.pattern}-([0-9a-f]{{{SECRET_DIGITS}}})")


def make_key(secret: str) -> str:
    """Returns the key for random hexadecimal digits. It contains its id, which reveals typos.

    >>> make_key("0" * SECRET_DIGITS)[:32]
    'vastsky-key-60e05bd1b195af2f-000'
    """
    return f"vastsky-key-{_digest(secret)}-{secret}"


def id_of_key(key: str) -> str:
    """Returns the key's id. Raises InvalidError, which does not quote the text."""
    match = _KEY.fullmatch(key)
    if match is None:
        raise InvalidError(
            "this is not a cluster key",
            hint="use the line that `vastskyctl cluster key create` has printed",
        )
    if make_key(match[1]) != key:
        raise InvalidError("the key has a typo, or is damaged", hint="use another copy of it")
    return _digest(match[1])


def is_key_id(text: str) -> bool:
    return _ID.fullmatch(text) is not None


def header_bytes(key_id: str) -> int:
    """Returns the size of the header of a volume with this key id, which is empty without one."""
    return HEADER_BYTES if key_id else 0


def load_hint(head: str) -> str:
    return f"on {head}, run `vastskyctl cluster key load`"


def _digest(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()[:_ID_DIGITS]
