"""Comparing a backup's data, which omits zeros, with a snapshot."""

from pathlib import Path
from threading import Event

import pytest

from vastskyd.backups.comparison import Comparison


@pytest.mark.parametrize("wrong", [None, *range(12)])
def test_every_mapped_or_restored_byte_is_compared(tmp_path: Path, wrong: int | None) -> None:
    snapshot = bytearray(b"\0ab\0\0\0\0c\0d\0\0")
    if wrong is not None:
        snapshot[wrong] ^= 1
    (tmp_path / "snapshot").write_bytes(snapshot)
    with (tmp_path / "snapshot").open("rb") as file:
        comparison = Comparison(file.fileno(), [(0, 4), (5, 2), (8, 100)], Event())
        for offset, content in ((1, b"ab"), (7, b"c"), (9, b"d")):
            comparison.expect(offset, content)
        comparison.expect_zeros(len(snapshot))
    assert comparison.first_difference == (None if wrong == 4 else wrong)
