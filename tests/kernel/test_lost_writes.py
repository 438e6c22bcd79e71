"""Merges md's bitmaps, on files that stand for legs."""

import struct
from itertools import product
from pathlib import Path

import msgspec
import pytest

from tests.kernel.device_fixtures import CAPTURED, UUID
from vastskyd.kernel import direct_io
from vastskyd.kernel.md import attributes, lost_writes, superblock
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB

BITMAP_AT = 8192
BITS_AT = BITMAP_AT + 256
CHUNKS = 16
CLEAN, DIRTY = None, 0
FAULTY = 0xFFFE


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


@pytest.mark.parametrize(("state", "dirty"), [(CLEAN, 0), (DIRTY, 1)])
def test_stopped_or_merged_legs_are_not_written(
    tmp_path: Path, state: int | None, dirty: int
) -> None:
    legs = leg(tmp_path / "a", state, dirty), leg(tmp_path / "b", state, dirty)
    before = content(*legs)
    assert lost_writes.merge_bitmaps(UUID, legs, crashed=True) == legs
    assert content(*legs) == before


def member(path: Path, number: int, roles: tuple[int, ...], events: int = 10) -> str:
    """Returns a leg of an array that was idle when its head crashed."""
    leg(path, CLEAN, 1)
    block = superblock.with_state(CAPTURED, superblock.ArrayState(events, roles, None))
    whole = path.read_bytes()
    path.write_bytes(whole[:4096] + superblock.with_number(block, number) + whole[8192:])
    return str(path)


def states(*legs: str) -> list[tuple[tuple[int, ...], int | None]]:
    found = (superblock.state(each[4096:8192]) for each in content(*legs))
    return [(each.roles, each.resync_from) for each in found]


@pytest.mark.parametrize(("crashed", "state"), [(False, CLEAN), (True, DIRTY)])
def test_bits_of_a_degraded_array_prove_no_crash(
    tmp_path: Path, crashed: bool, state: int | None
) -> None:
    only = member(tmp_path / "a", 0, (0, FAULTY))
    lost_writes.merge_bitmaps(UUID, (only,), crashed=crashed)
    assert states(only) == [((0, FAULTY), state)]


@pytest.mark.parametrize("tables", list(product([(0, 1, 2), (2, 0, 1)], repeat=3)), ids=str)
def test_doubtful_legs_get_the_last_slots(tmp_path: Path, tables: list[tuple[int, ...]]) -> None:
    a, b, c = (member(tmp_path / str(n), n, roles) for n, roles in enumerate(tables))
    lost_writes.merge_bitmaps(UUID, (a, b, c), (b, a), crashed=True)
    assert states(a, b, c) == [((2, 1, 0), DIRTY)] * 3


@pytest.mark.parametrize(("cleared", "after"), [(9, 9), (10, 11), (11, 11)])
def test_events_cleared_differs_from_the_event_count(
    tmp_path: Path, cleared: int, after: int
) -> None:
    only = member(tmp_path / "a", 0, (0, 1), events=10)
    with Path(only).open("r+b") as file:
        file.seek(BITMAP_AT + 32)
        file.write(struct.pack("<Q", cleared))
    lost_writes.merge_bitmaps(UUID, (only,), crashed=True)
    assert struct.unpack_from("<Q", *content(only), BITMAP_AT + 32) == (after,)


def test_absent_and_dropped_legs_keep_their_slots(tmp_path: Path) -> None:
    roles = (FAULTY, 1, 2, 3)
    dropped = member(tmp_path / "a", 0, (0, 1, 2, 3), events=9)
    b, c = member(tmp_path / "b", 1, roles), member(tmp_path / "c", 2, roles)
    lost_writes.merge_bitmaps(UUID, (dropped, b, c), (b, dropped), crashed=True)
    assert states(dropped, b) == [((0, 2, 1, 3), DIRTY), ((FAULTY, 2, 1, 3), DIRTY)]


def test_legs_that_continued_apart_keep_their_slots(tmp_path: Path) -> None:
    a, b = member(tmp_path / "a", 0, (0, FAULTY)), member(tmp_path / "b", 1, (FAULTY, 1))
    lost_writes.merge_bitmaps(UUID, (a, b), (a,), crashed=True)
    assert states(a, b) == [((0, FAULTY), DIRTY), ((FAULTY, 1), DIRTY)]


def test_leg_that_refuses_writes_does_not_share_its_slot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = member(tmp_path / "a", 0, (0, 1)), member(tmp_path / "b", 1, (0, 1))
    write = direct_io.write

    def refuse(device: str, offset_bytes: int, data: bytes) -> None:
        if device == a:
            raise DeviceError("refused")
        write(device, offset_bytes, data)

    monkeypatch.setattr(direct_io, "write", refuse)
    assert lost_writes.merge_bitmaps(UUID, (a, b), (a,), crashed=True) == (a, b)
    assert states(a, b) == [((0, 1), CLEAN), ((0, 1), DIRTY)]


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
