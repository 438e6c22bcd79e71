"""Merges md's bitmaps, on files that stand for legs."""

import struct
from pathlib import Path

import msgspec
import pytest

from tests.kernel.device_fixtures import CAPTURED, UUID
from vastskyd.kernel.md import attributes, lost_writes, superblock
from vastskyd.model.units import MIB

BITMAP_AT = 8192
BITS_AT = BITMAP_AT + 256
CHUNKS = 16
CLEAN, DIRTY = None, 0


def leg(path: Path, resync_from: int | None, dirty: int, chunk_bytes: int = MIB) -> str:
    """mdadm sets the bits beyond the last chunk."""
    state = msgspec.structs.replace(superblock.state(CAPTURED), resync_from=resync_from)
    header = b"bitm" + bytes(36) + struct.pack("<QII", CHUNKS * chunk_bytes // 512, 0, chunk_bytes)
    bits = dirty.to_bytes(CHUNKS // 8, "little").ljust(4096 - 256, b"\xff")
    block = superblock.with_state(CAPTURED, state)
    path.write_bytes(bytes(4096) + block + header.ljust(256, b"h") + bits + b"rest" * 1024)
    return str(path)


def content(*legs: str) -> list[bytes]:
    return [Path(each).read_bytes() for each in legs]


@pytest.mark.parametrize("first", [CLEAN, DIRTY, 2048])
def test_legs_that_disagree_become_dirty_with_all_bits(tmp_path: Path, first: int | None) -> None:
    legs = leg(tmp_path / "a", first, 0x0001), leg(tmp_path / "b", DIRTY, 0x8100)
    assert lost_writes.merge_bitmaps(UUID, legs) == legs
    assert content(*legs) == content(leg(tmp_path / "merged", DIRTY, 0x8101)) * 2


@pytest.mark.parametrize(("state", "dirty"), [(CLEAN, 0), (2048, 1), (DIRTY, 1)])
def test_clean_or_equal_legs_are_not_written(tmp_path: Path, state: int | None, dirty: int) -> None:
    legs = leg(tmp_path / "a", state, 1), leg(tmp_path / "b", state, dirty)
    before = content(*legs)
    assert lost_writes.merge_bitmaps(UUID, legs) == legs
    assert content(*legs) == before


def test_bitmaps_with_different_chunks_become_all_dirty(tmp_path: Path) -> None:
    legs = leg(tmp_path / "a", DIRTY, 0), leg(tmp_path / "b", DIRTY, 1, 2 * MIB)
    lost_writes.merge_bitmaps(UUID, legs)
    assert [each[BITS_AT : BITS_AT + 2] for each in content(*legs)] == [b"\xff\xff"] * 2


def test_blank_damaged_foreign_and_missing_legs_are_left_out(tmp_path: Path) -> None:
    good, blank, damaged = leg(tmp_path / "a", DIRTY, 1), tmp_path / "b", tmp_path / "c"
    blank.write_bytes(bytes(MIB))
    damaged.write_bytes(Path(good).read_bytes().replace(b"any:v-5", b"any:v-6"))
    legs = (good, str(blank), str(damaged), str(tmp_path / "missing"))
    assert lost_writes.merge_bitmaps(UUID, legs) == (good,)
    assert lost_writes.merge_bitmaps("0" * 32, legs) == ()


@pytest.mark.parametrize(("chunk_bytes", "marked"), [(MIB, "0-1 15-15"), (2 * MIB, "")])
def test_dirty_chunks_of_a_returning_leg_are_marked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, chunk_bytes: int, marked: str
) -> None:
    (tmp_path / "bitmap").mkdir()
    (tmp_path / "bitmap/chunksize").write_text(f"{chunk_bytes}\n")
    (tmp_path / "bitmap_set_bits").touch()
    monkeypatch.setattr(attributes, "directory", lambda _: tmp_path)
    assert lost_writes.adopt_bitmap("md1", leg(tmp_path / "a", DIRTY, 0x8003)) is bool(marked)
    assert (tmp_path / "bitmap_set_bits").read_text().strip() == marked
