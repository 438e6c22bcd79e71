"""The writer must notice what it is there to notice."""

import argparse
import threading
import time
from pathlib import Path

import pytest

from tools.cluster import writer
from tools.cluster.copies import lost_blocks

SLOTS = 16
SIZE = SLOTS * 3 * writer.BLOCK_BYTES


def arguments_in(tmp_path: Path, size: int = 0, filled: int = 0) -> argparse.Namespace:
    return argparse.Namespace(
        target=tmp_path / "blocks",
        notes=tmp_path / "notes",
        stop=tmp_path / "stop",
        slots=SLOTS,
        size=size,
        filled=filled,
        pause=0.0,
        first=0,
        shift=0,
    )


@pytest.fixture
def written(tmp_path: Path) -> argparse.Namespace:
    """A file that was written to for a while."""
    return write_for_a_while(arguments_in(tmp_path, size=SIZE))


@pytest.fixture
def filled(tmp_path: Path) -> argparse.Namespace:
    """A file that was filled, and not written to yet."""
    arguments = arguments_in(tmp_path, filled=writer.PIECE_BYTES)
    arguments.target.touch()
    arguments.notes.touch()
    writer.fill(arguments)
    return arguments


def overwrite(arguments: argparse.Namespace, offset: int, block: bytes) -> None:
    with arguments.target.open("r+b") as target:
        target.seek(offset)
        target.write(block)


def write_for_a_while(arguments: argparse.Namespace) -> argparse.Namespace:
    thread = threading.Thread(target=writer.write, args=(arguments,))
    thread.start()
    end = time.monotonic() + 30
    while not arguments.notes.exists() or arguments.notes.stat().st_size < 40 * writer.NOTE.size:
        assert time.monotonic() < end
        time.sleep(0.01)
    arguments.stop.touch()
    thread.join(30)
    return arguments


def test_what_was_written_is_found(written: argparse.Namespace) -> None:
    assert writer.summary(written.notes)["acknowledged"] >= 40
    assert writer.verify(written) == 0


def test_every_place_is_used() -> None:
    assert {writer.slot_of(number, SLOTS) for number in range(SLOTS)} == set(range(SLOTS))


def test_an_older_block_is_a_lost_write(written: argparse.Namespace) -> None:
    slot, number = next(iter(writer.last_acknowledged(written.notes, SLOTS).items()))
    overwrite(written, writer.slot_offset(slot, SLOTS, SIZE), writer.make_block(number - SLOTS))
    assert writer.verify(written) == 1


def test_a_flipped_bit_is_a_lost_write(written: argparse.Namespace) -> None:
    slot = next(iter(writer.last_acknowledged(written.notes, SLOTS)))
    with written.target.open("r+b") as target:
        target.seek(writer.slot_offset(slot, SLOTS, SIZE) + 2000)
        byte = target.read(1)[0]
        target.seek(-1, 1)
        target.write(bytes([byte ^ 4]))
    assert writer.verify(written) == 1


def test_filled_target_is_intact_after_writes_and_growth(filled: argparse.Namespace) -> None:
    write_for_a_while(filled)
    overwrite(filled, 2 * writer.PIECE_BYTES, bytes(writer.BLOCK_BYTES))
    assert writer.verify(filled) == 0


@pytest.mark.parametrize(
    ("offset", "block", "status"),
    [
        (writer.BLOCK_BYTES, bytes(writer.BLOCK_BYTES), 1),
        (writer.BLOCK_BYTES, writer.make_block(0), 1),
        (0, writer.filler_at(SLOTS * writer.BLOCK_BYTES), 1),
        (0, writer.make_block(1), 1),
        (0, writer.make_block(0), 0),
    ],
    ids=["zeroed", "outside-the-slots", "misplaced-filler", "wrong-slot", "unacknowledged-write"],
)
def test_blocks_without_an_acknowledged_write_are_checked(
    filled: argparse.Namespace, offset: int, block: bytes, status: int
) -> None:
    overwrite(filled, offset, block)
    assert writer.verify(filled) == status


def test_filler_in_place_of_an_acknowledged_block_is_a_lost_write(
    filled: argparse.Namespace,
) -> None:
    filled.notes.write_bytes(writer.NOTE.pack(0, 1.0, 1.5))
    assert writer.verify(filled) == 1


def test_a_note_cut_short_does_not_count(tmp_path: Path) -> None:
    notes = tmp_path / "notes"
    notes.write_bytes(writer.NOTE.pack(0, 1.0, 1.5) + writer.NOTE.pack(1, 2.0, 2.1)[:-1])
    assert [number for number, _, _ in writer.read_notes(notes)] == [0]


@pytest.mark.parametrize(
    ("held", "lost"), [((4, 5, 6), []), ((5, 6, 7), []), ((5, 6), [4]), ((4, 6, 7), [5])]
)
def test_a_block_in_flight_replaces_only_that_of_its_slot(held, lost):
    digests = {str(number): writer.digest_of(number) for number in held}
    assert lost_blocks(digests, (4, 5, 6), slots=3) == lost
