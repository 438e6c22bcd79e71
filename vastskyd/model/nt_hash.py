"""Computes the NT hash of a password, which SMB's NTLM authentication requires (MS-NLMP 3.3.1).

The hash is MD4, which OpenSSL 3 has only in its legacy provider and `cryptography` not at all. It
is implemented here from RFC 1320, rather than adding a second cryptography library for it.
"""

import struct
import unicodedata
from collections.abc import Callable
from typing import Final

from vastskyd.model.errors import InvalidError

PASSWORD_LENGTH_MAX: Final = 127
"""The longest password that the dialogs of Windows accept."""

_MASK: Final = 0xFFFFFFFF
_BLOCK_BYTES: Final = 64
# RFC 1320, 3.4: each round's function, constant, shifts and order of words.
_ROUNDS: Final[tuple[tuple[Callable[[int, int, int], int], int, tuple[int, ...], str], ...]] = (
    (lambda x, y, z: x & y | ~x & z, 0, (3, 7, 11, 19), "0123456789abcdef"),
    (lambda x, y, z: x & y | x & z | y & z, 0x5A827999, (3, 5, 9, 13), "048c159d26ae37bf"),
    (lambda x, y, z: x ^ y ^ z, 0x6ED9EBA1, (3, 9, 11, 15), "084c2a6e195d3b7f"),
)


def nt_hash(password: str) -> str:
    """Returns the hash in the form of smbpasswd(5). Errors never quote the password."""
    if not 0 < len(password) <= PASSWORD_LENGTH_MAX:
        raise InvalidError(
            f"the password is {'too long' if password else 'empty'}",
            hint=f"use 1 to {PASSWORD_LENGTH_MAX} characters",
        )
    if any(unicodedata.category(each) in ("Cc", "Cs") for each in password):
        raise InvalidError(
            "the password contains a control character or is not valid Unicode",
            hint="use only characters that can be typed at a password prompt",
        )
    return md4(password.encode("utf-16-le")).hex().upper()


def md4(message: bytes) -> bytes:
    padding = b"\x80" + bytes(-(len(message) + 9) % _BLOCK_BYTES)
    padded = message + padding + struct.pack("<Q", 8 * len(message))
    state = [0x67452301, 0xEFCDAB89, 0x98BADCFE, 0x10325476]
    for words in struct.iter_unpack("<16I", padded):
        a, b, c, d = state
        for function, constant, shifts, order in _ROUNDS:
            for step, index in enumerate(order):
                total = (a + function(b, c, d) + words[int(index, 16)] + constant) & _MASK
                shift = shifts[step % 4]
                a, b, c, d = d, (total << shift | total >> 32 - shift) & _MASK, b, c
        state = [(old + new) & _MASK for old, new in zip(state, (a, b, c, d), strict=True)]
    return struct.pack("<4I", *state)
