"""Converts between bytes and the numbers that represent the content of grains.

A number that a program wrote represents its own bytes, repeated; 0 represents zeros. Other
contents, such as a partly written grain or one with a flipped bit, get negative numbers. Numbers
too large for a word, such as parity and journal records, represent a mark and their own bytes.
"""

from vastskyd.model.units import GRAIN_BYTES

_WORD_BYTES = 8
_LARGE = 1 << 63
_LARGE_MAX_BYTES = 1024
_LARGE_MARK = b"\xfflarge number:"


class Contents:
    """The known contents. All hosts of a world share them, since disks move between hosts."""

    def __init__(self) -> None:
        self._mixed: list[bytes] = []
        self._numbers: dict[bytes, int] = {}

    def of(self, number: int) -> bytes:
        if number < 0:
            return self._mixed[-number - 1].ljust(GRAIN_BYTES, b"\0")
        if number >= _LARGE:
            digits = number.to_bytes(-(-number.bit_length() // 8), "little")
            return (_LARGE_MARK + digits).ljust(GRAIN_BYTES, b"\0")
        return number.to_bytes(_WORD_BYTES) * (GRAIN_BYTES // _WORD_BYTES)

    def patched(self, at: int, content: bytes, number: int) -> int:
        """Returns the number for the content of `number` with `content` written at `at`."""
        before = self.of(number)
        return self.number(before[:at] + content + before[at + len(content) :])

    def number(self, content: bytes) -> int:
        """Returns the number for a grain with this content, padded with zeros."""
        word = content[:_WORD_BYTES]
        is_whole = len(content) == GRAIN_BYTES
        if is_whole and content == word * (GRAIN_BYTES // _WORD_BYTES) and word[0] < 0x80:
            return int.from_bytes(word)
        short = content.rstrip(b"\0")
        if short.startswith(_LARGE_MARK) and len(short) < _LARGE_MAX_BYTES:
            number = int.from_bytes(short.removeprefix(_LARGE_MARK), "little")
            if number >= _LARGE:
                return number
        number = self._numbers.setdefault(short, -len(self._mixed) - 1)
        if number == -len(self._mixed) - 1:
            self._mixed.append(short)
        return number
