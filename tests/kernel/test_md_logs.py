"""Tests the bad block log on a leg's image, and how md's attributes show it."""

import itertools
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.kernel.device_fixtures import CAPTURED
from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import (
    attributes,
    bad_blocks,
    block_lists,
    log_entries,
    stored_log,
    superblock,
)
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.ondisk.sector_digests import digests_of, listed_ranges
from vastskyd.model.protocol.peer_requests import StoredLog
from vastskyd.model.units import MIB
from vastskyd.ports.md import LOST_MARKER

LOG, LOST = 12288, 5 * MIB
VOLUME = VolumeId("0" * 24)


def entry(offset: int, sectors: int) -> bytes:
    return (offset // 512 << 10 | sectors).to_bytes(8, "little")


@pytest.fixture
def leg(monkeypatch: pytest.MonkeyPatch) -> bytearray:
    """A leg whose log has two blocks."""
    image = bytearray(6 * MIB)

    def write(_: str, at: int, content: bytes) -> None:
        image[at : at + len(content)] = content

    monkeypatch.setattr(direct_io, "write", write)
    monkeypatch.setattr(direct_io, "read", lambda _, at, n, **__: bytes(image[at : at + n]))
    write("", 4096, superblock.with_log(CAPTURED, LOG, has_entries=True))
    write("", LOG, entry(LOST, 16).ljust(4096, b"\xff"))
    return image


def prepared(leg: bytearray) -> bytes:
    bad_blocks.prepare(("leg",))
    return bytes(leg[LOG : LOG + 4096].rstrip(b"\xff"))


def test_only_a_marked_sector_can_count_as_overwritten(leg: bytearray) -> None:
    assert prepared(leg) == entry(LOST, 16)
    bad_blocks.write_markers("leg", ((LOST, LOST + 4096),))
    assert prepared(leg) == entry(LOST, 16)
    leg[LOST : LOST + 512] = bytes(512)
    assert prepared(leg) == entry(LOST + 512, 15)


def test_a_sector_stays_logged_if_the_legs_differ(
    leg: bytearray, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The leg got one write, and has refused the next."""
    bad_blocks.write_markers("leg", ((LOST, LOST + 4096),))
    leg[LOST : LOST + 4096] = b"1" * 4096
    images = {"leg": leg, "other": bytes(LOST) + b"2" * 4096}
    monkeypatch.setattr(direct_io, "read", lambda of, at, n, **_: bytes(images[of][at : at + n]))
    bad_blocks.prepare(("leg", "other"))
    assert prepared(leg) == entry(LOST, 16)


def list_logged(leg: bytearray, *ranges: tuple[int, int]) -> None:
    """Logs and lists the ranges, as for a returning leg."""
    leg[LOG : LOG + 4096] = log_entries.encoded(ranges).ljust(4096, b"\xff")
    listed = tuple((start, digests_of(leg[start:end])) for start, end in ranges)
    block_lists.write("leg", bytes(leg[4096:8192]), listed)


def test_a_listed_sector_is_overwritten_once_its_digest_differs(leg: bytearray) -> None:
    list_logged(leg, *((LOST + n * 8192, LOST + n * 8192 + 1024) for n in range(100)))
    before = prepared(leg)
    leg[LOST + 99 * 8192] = 1
    assert prepared(leg) == before[:-8] + entry(LOST + 99 * 8192 + 512, 1)


def test_a_marker_that_arrives_after_the_list_is_no_overwrite(leg: bytearray) -> None:
    """The join has stopped waiting for it."""
    list_logged(leg, (LOST, LOST + 8192))
    bad_blocks.write_markers("leg", ((LOST, LOST + 8192),))
    assert prepared(leg) == entry(LOST, 16)


def test_a_sector_that_is_logged_again_is_no_longer_listed(leg: bytearray) -> None:
    list_logged(leg, (LOST, LOST + 8192))
    leg[LOST] = 1
    prepared(leg)
    leg[LOG : LOG + 8] = entry(LOST, 16)
    assert prepared(leg) == entry(LOST, 16)
    assert listed_ranges(bad_blocks.read_list("leg")) == ((LOST + 512, LOST + 8192),)


@pytest.mark.parametrize("at", [MIB + 16, MIB + 8192, MIB + 8195, MIB + 8196, MIB + 8220])
def test_a_damaged_or_foreign_list_shows_no_overwrite(leg: bytearray, at: int) -> None:
    list_logged(leg, (LOST, LOST + 8192))
    leg[at] ^= 0x80
    assert prepared(leg) == entry(LOST, 16)
    assert bad_blocks.read_list("leg") == ()


def test_an_overwrite_on_which_the_legs_differ_is_left_to_a_salvage(
    leg: bytearray, monkeypatch: pytest.MonkeyPatch
) -> None:
    list_logged(leg, (LOST, LOST + 8192))
    leg[LOST] = 1
    images = {"leg": leg, "other": bytes(len(leg))}
    monkeypatch.setattr(direct_io, "read", lambda of, at, n, **_: bytes(images[of][at : at + n]))
    bad_blocks.prepare(("leg", "other"))
    assert prepared(leg) == entry(LOST, 16)
    assert bad_blocks.read_list("leg") == ((LOST, digests_of(bytes(8192))),)


def test_a_slow_leg_does_not_delay_the_assembly(
    leg: bytearray, monkeypatch: pytest.MonkeyPatch
) -> None:
    list_logged(leg, *((LOST + n * 8192, LOST + n * 8192 + 512) for n in range(3)))
    leg[LOST:] = b"n" * MIB
    monkeypatch.setattr("time.monotonic", itertools.count(0, 2).__next__)
    assert prepared(leg) == entry(LOST + 8192, 1) + entry(LOST + 16384, 1)
    assert prepared(leg) == entry(LOST + 16384, 1)


def test_all_sectors_are_marked_in_steps(leg: bytearray) -> None:
    ranges = tuple((LOST + n * 8192, LOST + n * 8192 + 4096) for n in range(100))
    assert (rest := bad_blocks.write_markers("leg", ranges)) == ranges[64][0]
    assert bad_blocks.write_markers("leg", ranges, rest) is None
    assert leg[LOST:].count(LOST_MARKER) == 800


def test_a_former_target_is_recognized_on_its_disk(
    leg: bytearray, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(direct_io, "try_read", lambda _, at, n: bytes(leg[at - MIB :][:n]))
    assert stored_log.read("disk", MIB) == StoredLog(((LOST, LOST + 8192),), marked=False)
    bad_blocks.write_markers("leg", ((LOST, LOST + 4096),))
    leg[LOST : LOST + 4096] = bytes(4096)
    prepared(leg)  # no marker remains
    assert stored_log.read("disk", MIB) == StoredLog(((LOST + 4096, LOST + 8192),), marked=True)
    monkeypatch.setattr(direct_io, "try_read", lambda *_: None)
    assert stored_log.read("disk", MIB) == StoredLog(None, marked=True)


def test_markers_spare_the_rest_of_a_block(leg: bytearray) -> None:
    leg[LOST : LOST + 4096] = b"d" * 4096
    bad_blocks.write_markers("leg", ((LOST + 512, LOST + 1024),))
    assert leg[LOST : LOST + 512] + leg[LOST + 1024 : LOST + 4096] == b"d" * 3584


@pytest.fixture(autouse=True)
def empty_sysfs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)


def leg_name(member: str) -> LegName:
    return LegName(VOLUME, 0, ExtentId(member * 16), 1)


def show(**members: tuple[str, str]) -> None:
    """Creates the attributes of md1 from each member's state and log."""
    files = {"md1/md/array_state": "active", "md1/md/resync_start": "none"}
    files["md1/md/max_read_errors"] = attributes.WITH_LOGS
    for slot, (name, (state, log)) in enumerate(members.items()):
        files[f"{name}/dm/uuid"] = leg_name(name).dm_uuid()
        for file, text in {"state": state, "slot": str(slot), "bad_blocks": log}.items():
            files[f"md1/md/dev-{name}/{file}"] = text
    for file, text in files.items():
        (sysfs.BLOCK / file).parent.mkdir(parents=True, exist_ok=True)
        (sysfs.BLOCK / file).write_text(text)


def test_a_leg_stays_in_sync_while_md_stores_its_log() -> None:
    show(a=("faulty,in_sync,blocked", "9000 8"), b=("in_sync", ""))
    assert attributes.members_of("md1") == {"a": "in-sync", "b": "in-sync"}


def test_only_sectors_that_stay_logged_stay_listed(leg: bytearray) -> None:
    show(a=("in_sync", f"{LOST // 512} 8"))
    bad_blocks.write_list("md1", "a", ((LOST, digests_of(bytes(8192))),))
    assert listed_ranges(bad_blocks.read_list("leg")) == ((LOST, LOST + 4096),)
    show(a=("in_sync", f"{LOST // 512} 1"))
    bad_blocks.store("md1")
    assert listed_ranges(bad_blocks.read_list("leg")) == ((LOST, LOST + 512),)
    assert leg[bad_blocks.MARKED_AT :].startswith(bytes(512)), "its old copies stay usable"


FULL = tuple((LOST + n * 2048, LOST + n * 2048 + 1024) for n in range(512))


def list_and_fill(leg: bytearray) -> None:
    """Scattered overwrites have split a listed range until the log is full."""
    list_logged(leg, (LOST, LOST + MIB))
    leg[LOG : LOG + 4096] = log_entries.encoded(FULL)


def test_sectors_that_sysfs_cuts_off_stay_listed_for_a_salvage(
    leg: bytearray, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No assembly uses them, because nobody sees whether their entries go and return."""
    monkeypatch.setattr("mmap.PAGESIZE", 4096)
    list_and_fill(leg)
    text = "".join(f"{start // 512} 1\n{start // 512 + 1} 1\n" for start, _ in FULL)
    show(a=("in_sync", text[:4095]))
    bad_blocks.store("md1")
    assert listed_ranges(bad_blocks.read_list("leg")) == FULL
    leg[FULL[-1][0]] = 1
    assert log_entries.decoded(prepared(leg)) == FULL


def test_all_entries_of_a_full_log_stay_listed(leg: bytearray) -> None:
    list_and_fill(leg)
    prepared(leg)
    assert listed_ranges(bad_blocks.read_list("leg")) == FULL


def test_a_leg_that_gets_no_log_is_reported(
    leg: bytearray, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert bad_blocks.prepare(("leg",))
    leg[4096 : 4096 + len(CAPTURED)] = CAPTURED
    monkeypatch.setattr(direct_io, "write", Mock(side_effect=DeviceError("I/O error")))
    assert not bad_blocks.prepare(("leg",))


@pytest.mark.usefixtures("leg")
@pytest.mark.parametrize(
    ("other", "target", "expected"),
    [
        ("", "spare", "write_error"),
        ("9000 8", "spare", "spare"),
        ("", *["in_sync,write_error"] * 2),
    ],
)
def test_storing_the_logs_protects_a_target(other: str, target: str, expected: str) -> None:
    show(a=("in_sync", "9000 8"), b=("in_sync", other), c=(target, ""))
    bad_blocks.store("md1")
    assert sysfs.attribute(attributes.member_directory("md1", "c") / "state") == expected
