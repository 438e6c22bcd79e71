"""Tests which raid1 arrays start without mdadm, and how. tests/contract starts real ones."""

import errno
import os
import struct
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from tests.kernel.calls_here import CallsHere
from tests.kernel.device_fixtures import CAPTURED, UUID
from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.md import array_calls, attributes, busy, mdadm, plain_start, superblock
from vastskyd.kernel.md.arrays import LinuxMd
from vastskyd.model.errors import BusyError, DeviceError

SUPER, BITMAP = 4096, 8192
ARRAY = "md33792"


class Host:
    """Three legs as files, and md's sysfs. md has `refused` legs, and drops `kicked` ones."""

    def __init__(self, root: Path) -> None:
        self.legs = tuple(str(root / name) for name in "abc")
        self.steps, self.refused, self.kicked = [], set(), set()
        self.bitmap = "+8"
        header = struct.pack("<4sI16sQ", b"bitm", 4, bytes.fromhex(UUID), 2).ljust(4096, b"\0")
        for number, leg in enumerate(self.legs):
            Path(leg).write_bytes(bytes(SUPER) + superblock.with_number(CAPTURED, number) + header)

    def change(self, leg: str, at: int, content: bytes) -> None:
        """Overwrites bytes, and corrects the checksum unless they are the checksum."""
        whole = bytearray(Path(leg).read_bytes())
        whole[at : at + len(content)] = content
        if at != SUPER + 216:
            struct.pack_into("<I", whole, SUPER + 216, superblock.checksum(whole[SUPER:BITMAP]))
        Path(leg).write_bytes(whole)

    def write(self, path: Path, value: str) -> None:
        if value in self.refused:
            raise OSError(errno.EINVAL, "Invalid argument")
        self.steps.append(value)

    def start(self) -> str | None:
        return plain_start.start(UUID, self.legs)


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    made, real_open = Host(tmp_path), os.open
    monkeypatch.setattr(mdadm, "MAP", tmp_path / "map")
    mdadm.MAP.touch()
    monkeypatch.setattr(mdadm, "_of_failed_starts", [])
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path / "block")
    monkeypatch.setattr(sysfs, "write_attribute", made.write)
    monkeypatch.setattr(sysfs, "device_number", os.path.basename)
    monkeypatch.setattr(sysfs, "kernel_name", os.path.basename)
    monkeypatch.setattr(direct_io, "read", lambda of, at, n, **_: Path(of).read_bytes()[at:][:n])
    monkeypatch.setattr(array_calls, "stop", lambda device: made.steps.append(f"stop {device}"))
    monkeypatch.setattr(
        attributes, "flags", lambda _, leg: {"in_sync"} if leg not in made.kicked else set()
    )
    monkeypatch.setattr(plain_start.bitmap, "exists", lambda _: made.bitmap != "none")

    def open_array(path, *arguments, **named):
        return real_open(
            os.devnull if str(path).startswith("/dev/md") else path, *arguments, **named
        )

    monkeypatch.setattr(os, "open", open_array)
    return made


def test_array_starts_read_only_with_the_lowest_slot_last(host: Host) -> None:
    host.legs = host.legs[::-1]
    assert host.start() == f"/dev/{ARRAY}"
    assert host.steps == [ARRAY, "1.2", "b", "c", "a", "readonly"]


def test_absent_legs_write_mostly_flags_and_dirty_bits_need_no_choice(host: Host) -> None:
    host.legs = host.legs[1:]
    host.change(host.legs[0], SUPER + 184, b"\1")
    host.change(host.legs[1], BITMAP + 256, b"\1")
    assert host.start()
    assert host.steps[2:] == ["c", "b", "readonly"]


DIFFERENCES = {
    "events": (SUPER + 200, b"\1"),
    "roles": (SUPER + 256, b"\xfe\xff"),
    "resync": (SUPER + 208, b"\xff" * 8),
    "size": (SUPER + 81, b"\x40"),
    "slots": (SUPER + 92, b"\4"),
    "number": (SUPER + 160, b"\0"),
    "bitmap-events": (BITMAP + 24, b"\3"),
    "bitmap-chunk": (BITMAP + 54, b"\x10"),
}
DEFECTS = {
    "magic": (SUPER, b"\0"),
    "checksum": (SUPER + 216, b"\0\0"),
    "uuid": (SUPER + 16, b"\xff"),
    "level": (SUPER + 72, b"\5"),
    "no-bitmap": (SUPER + 8, b"\0"),
    "rebuild": (SUPER + 8, b"\3"),
    "reshape": (SUPER + 8, b"\5"),
    "bad-blocks": (SUPER + 8, b"\x09"),
    "replacement": (SUPER + 8, b"\x11"),
    "unknown-feature": (SUPER + 11, b"\x40"),
    "failfast": (SUPER + 184, b"\2"),
    "spare": (SUPER + 258, b"\xff\xff"),
    "faulty": (SUPER + 258, b"\xfe\xff"),
    "no-such-slot": (SUPER + 258, b"\3"),
    "no-such-number": (SUPER + 161, b"\1"),
    "bitmap-magic": (BITMAP, b"\0"),
    "bitmap-lockless": (BITMAP + 4, b"\6"),
    "bitmap-uuid": (BITMAP + 8, b"\xff"),
    "bitmap-behind": (BITMAP + 24, b"\1"),
    "bitmap-stale": (BITMAP + 48, b"\2"),
    "bitmap-missing": (SUPER + 96, b"\x10"),
}


@pytest.mark.parametrize("difference", DIFFERENCES)
def test_legs_that_differ_are_left_to_mdadm(host: Host, difference: str) -> None:
    host.change(host.legs[1], *DIFFERENCES[difference])
    assert (host.start(), host.steps) == (None, [])


@pytest.mark.parametrize("defect", DEFECTS)
def test_even_a_lone_leg_must_be_complete(host: Host, defect: str) -> None:
    host.legs = host.legs[1:2]
    host.change(host.legs[0], *DEFECTS[defect])
    assert (host.start(), host.steps) == (None, [])


@pytest.mark.parametrize("missing", ["a", "map"])
def test_missing_leg_or_map_file_is_left_to_mdadm(host: Host, tmp_path, missing: str) -> None:
    (tmp_path / missing).unlink()
    assert (host.start(), host.steps) == (None, [])


@pytest.mark.parametrize("failure", ["refused", "kicked"])
@pytest.mark.parametrize("leg", "abc")
def test_array_is_stopped_if_any_leg_fails(host: Host, failure: str, leg: str) -> None:
    getattr(host, failure).add(leg)
    with pytest.raises(DeviceError, match=f"the leg .*/{leg}"):
        host.start()
    assert host.steps[-1] == f"stop /dev/{ARRAY}"


def test_array_without_its_bitmap_is_stopped(host: Host) -> None:
    host.bitmap = "none"
    with pytest.raises(DeviceError, match="bitmap"):
        host.start()
    assert host.steps[-1] == f"stop /dev/{ARRAY}"


@pytest.mark.parametrize(("code", "is_left"), [(errno.EBUSY, True), (errno.ENOENT, False)])
def test_error_names_an_array_that_is_left(host, monkeypatch, code: int, is_left: bool) -> None:
    monkeypatch.setattr(array_calls, "stop", Mock(side_effect=OSError(code, os.strerror(code))))
    monkeypatch.setattr(busy, "TIMEOUT_S", 0)
    host.kicked = {"b"}
    with pytest.raises(DeviceError, match="left out the leg") as raised:
        host.start()
    assert (f"/dev/{ARRAY} could not be stopped" in raised.value.message) == is_left


@pytest.mark.parametrize(
    ("refused", "steps"), [("1.2", [ARRAY, f"stop /dev/{ARRAY}"]), (ARRAY, [])]
)
def test_failed_allocation_stops_only_its_own_array(host: Host, refused: str, steps) -> None:
    host.refused = {refused}
    assert (host.start(), host.steps) == (None, steps)


def test_allocated_array_is_incomplete_unless_a_start_has_reserved_it(host, monkeypatch) -> None:
    monkeypatch.setattr(attributes, "directory", lambda name: sysfs.BLOCK / name / "md")

    def allocate(name: str, version: str) -> None:
        attributes.directory(name).mkdir(parents=True)
        (attributes.directory(name) / "array_state").write_text("clear\n")
        (attributes.directory(name) / "metadata_version").write_text(f"{version}\n")

    allocate("md33791", "1.2")
    allocate("md33793", "none")  # as after a stop
    with mdadm.reserved(mdadm.PLAIN_OFFSET) as name:
        allocate(name, "1.2")
        assert mdadm.unmade() == ()
    assert mdadm.unmade() == (ARRAY,)


def test_name_of_a_failed_start_is_not_reused(host: Host) -> None:
    host.kicked = {"b"}
    with pytest.raises(DeviceError):
        host.start()
    host.kicked = set()
    assert host.start() == "/dev/md33793"


def test_names_of_other_starts_and_of_the_map_file_are_avoided(host: Host) -> None:
    mdadm.MAP.write_text(f"md33793 1.2 {mdadm.uuid(UUID)} /dev/md/v-5\n")
    with mdadm.reserved(mdadm.PLAIN_OFFSET) as other:
        assert (other, host.start()) == (ARRAY, "/dev/md33794")
    assert host.start() == f"/dev/{ARRAY}"


@pytest.fixture
def md(monkeypatch: pytest.MonkeyPatch) -> LinuxMd:
    monkeypatch.setattr(LinuxMd, "arrays", AsyncMock(return_value=()))
    monkeypatch.setattr(LinuxMd, "_prepare", AsyncMock(return_value=True))
    monkeypatch.setattr(LinuxMd, "supports_bad_block_logs", lambda _: True)
    monkeypatch.setattr(LinuxMd, "_make", AsyncMock(return_value="by mdadm"))
    return LinuxMd(CallsHere())


async def test_only_the_attempt_after_a_failure_uses_mdadm(host: Host, md: LinuxMd) -> None:
    host.refused = {"b"}
    with pytest.raises(DeviceError):
        await md.assemble(UUID, "v-5", host.legs)
    host.refused = set()
    assert await md.assemble(UUID, "v-5", host.legs) == "by mdadm"
    assert await md.assemble(UUID, "v-5", host.legs) == "/dev/md33793"
    assert host.steps[-1] == attributes.WITH_LOGS


async def test_no_superblock_is_rewritten_during_an_earlier_start(host, md, monkeypatch) -> None:
    monkeypatch.setattr(CallsHere, "at_work", lambda _, key: key == f"md:{UUID}")
    with pytest.raises(BusyError):
        await md.assemble(UUID, "v-5", host.legs)
    assert not md._prepare.called


@pytest.mark.parametrize("method", ["set_uuid", "merge_bitmaps"])
async def test_no_other_metadata_is_written_during_a_start(host, md, monkeypatch, method) -> None:
    monkeypatch.setattr(CallsHere, "at_work", lambda _, key: key == f"md:{UUID}")
    monkeypatch.setattr(CallsHere, "call", AsyncMock())
    with pytest.raises(BusyError):
        await getattr(md, method)(UUID, host.legs)
    assert not CallsHere.call.called
