"""Tests the bad block log on a leg's image, and how md's attributes show it."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.kernel.device_fixtures import CAPTURED
from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import attributes, bad_blocks, superblock
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB

LOG, LOST = 12288, 5 * MIB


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


def test_markers_spare_the_rest_of_a_block(leg: bytearray) -> None:
    leg[LOST : LOST + 4096] = b"d" * 4096
    bad_blocks.write_markers("leg", ((LOST + 512, LOST + 1024),))
    assert leg[LOST : LOST + 512] + leg[LOST + 1024 : LOST + 4096] == b"d" * 3584


@pytest.mark.parametrize(
    ("state", "own", "other", "expected"),
    [
        ("in_sync,write_error,want_replacement", "9000 8", "", "faulty"),
        ("in_sync,write_error,want_replacement", "9000 8", "9000 8", "in-sync"),
        ("in_sync,write_error,want_replacement", "9000 8", "9900 8", "in-sync"),
        ("in_sync,write_error", "9000 8", "", "in-sync"),
        ("faulty,in_sync,blocked", "9000 8", "", "in-sync"),
        ("faulty,in_sync,blocked,write_error,want_replacement", "9000 8", "", "faulty"),
    ],
)
def test_a_write_error_fails_a_dispensable_leg(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, state: str, own: str, other: str, expected: str
) -> None:
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    for name, values in {"a": (state, "0", own), "b": ("in_sync", "1", other)}.items():
        (member := tmp_path / f"md1/md/dev-{name}").mkdir(parents=True)
        for file, value in zip(("state", "slot", "bad_blocks"), values, strict=True):
            (member / file).write_text(value)
    assert attributes.members_of("md1") == {"a": expected, "b": "in-sync"}


def test_a_leg_that_gets_no_log_is_reported(
    leg: bytearray, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert bad_blocks.prepare(("leg",))
    leg[4096 : 4096 + len(CAPTURED)] = CAPTURED
    monkeypatch.setattr(direct_io, "write", Mock(side_effect=DeviceError("I/O error")))
    assert not bad_blocks.prepare(("leg",))
