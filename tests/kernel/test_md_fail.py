"""Runs the program that makes md fail a leg, on files like those of sysfs."""

import fcntl
import os
from pathlib import Path

import pytest

from vastskyd.kernel.md import attributes, fail_leg, held_io
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import ConflictError, DeviceError

# A Python that was built with an old glibc lacks these.
MFD_ALLOW_SEALING, F_ADD_SEALS, F_SEAL_SHRINK, F_SEAL_WRITE = 2, 1033, 2, 8


@pytest.fixture
def array(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(attributes, "directory", lambda _: tmp_path)
    (tmp_path / "raid_disks").write_text("2\n")
    (tmp_path / "level").write_text("raid1\n")
    (tmp_path / "degraded").write_text("0\n")
    for leg in ("dm-1", "dm-2"):
        (tmp_path / f"dev-{leg}").mkdir()
        (tmp_path / f"dev-{leg}" / "state").write_text("in_sync\n")
        (tmp_path / f"dev-{leg}" / "errors").write_text("7\n")
        (tmp_path / f"dev-{leg}" / "slot").write_text("0\n")
        (tmp_path / f"dev-{leg}" / "bad_blocks").touch()
    return tmp_path


async def test_leg_is_failed_if_another_is_in_sync(array: Path) -> None:
    await fail_leg.fail("md9", "dm-1")
    assert (array / "dev-dm-1" / "state").read_text() == "faulty\n"
    assert (array / "dev-dm-2" / "state").read_text() == "in_sync\n"
    assert (array / "dev-dm-1" / "errors").read_text() == "7\n"


async def test_last_in_sync_leg_is_not_failed(array: Path) -> None:
    (array / "degraded").write_text("1\n")
    with pytest.raises(ConflictError):
        await fail_leg.fail("md9", "dm-1")
    assert (array / "dev-dm-1" / "state").read_text() == "in_sync\n"


@pytest.mark.parametrize(("level", "parity_legs"), [("raid5", 1), ("raid6", 2)])
async def test_a_parity_array_keeps_its_data_legs(
    array: Path, level: str, parity_legs: int
) -> None:
    (array / "level").write_text(f"{level}\n")
    (array / "raid_disks").write_text("6\n")
    (array / "degraded").write_text(f"{parity_legs - 1}\n")
    await fail_leg.fail("md9", "dm-1")
    (array / "degraded").write_text(f"{parity_legs}\n")
    with pytest.raises(ConflictError):
        await fail_leg.fail("md9", "dm-2")
    assert (array / "dev-dm-1" / "state").read_text() == "faulty\n"
    assert (array / "dev-dm-2" / "state").read_text() == "in_sync\n"


async def test_rebuilding_leg_never_counts_as_the_last(array: Path) -> None:
    (array / "degraded").write_text("1\n")
    (array / "dev-dm-1" / "state").write_text("spare\n")
    await fail_leg.fail("md9", "dm-1")
    assert (array / "dev-dm-1" / "state").read_text() == "faulty\n"


async def test_leg_that_is_already_gone(array: Path) -> None:
    await fail_leg.fail("md9", "dm-7")
    assert not (array / "dev-dm-7").exists()


@pytest.mark.parametrize("state", ["faulty,in_sync,blocked", "faulty,blocked,spare"])
async def test_leg_with_unstored_bad_blocks_is_failed(array: Path, state: str) -> None:
    (array / "dev-dm-1" / "state").write_text(f"{state}\n")
    await fail_leg.fail("md9", "dm-1")
    assert (array / "dev-dm-1" / "state").read_text() == "faulty\n"


async def test_a_parity_leg_that_fails_as_its_rebuild_ends(array: Path) -> None:
    (array / "level").write_text("raid5\n")
    (array / "degraded").write_text("1\n")
    (array / "dev-md8").mkdir()
    (array / "dev-dm-1" / "slot").write_text("0\n")
    for state in ("faulty,in_sync,blocked", "faulty,in_sync"):
        (array / "dev-dm-1" / "state").write_text(f"{state}\n")
        assert attributes.members_of("md9")["dm-1"] == "faulty"
        await fail_leg.fail("md9", "dm-1")


@pytest.mark.parametrize("state", ["journal", "faulty,in_sync,blocked"])
async def test_a_refused_request_is_reported(array: Path, state: str) -> None:
    with open(os.memfd_create("state", MFD_ALLOW_SEALING), "wb", 0) as file:  # noqa: ASYNC230
        file.write(f"{state}\n".encode())
        fcntl.fcntl(file, F_ADD_SEALS, F_SEAL_WRITE | F_SEAL_SHRINK)
        (array / "dev-dm-1" / "state").unlink()
        (array / "dev-dm-1" / "state").symlink_to(f"/proc/{os.getpid()}/fd/{file.fileno()}")
        with pytest.raises(DeviceError):
            await fail_leg.fail("md9", "dm-1")


@pytest.mark.parametrize("other", ["in_sync", "spare", "faulty"])
def test_last_leg_is_not_failed_before_its_release(array: Path, other: str) -> None:
    (array / "dev-dm-2" / "state").write_text(other)
    held_io.fail_early("md9", "dm-1")
    assert ("faulty" in (array / "dev-dm-1" / "state").read_text()) == (other == "in_sync")


@pytest.mark.parametrize(
    ("state", "fills_log", "fails_fast"),
    [
        ("faulty,write_error,want_replacement", True, True),
        ("faulty,write_error", False, True),
        ("faulty,in_sync,blocked,write_error,want_replacement", False, False),
    ],
)
def test_repairs_are_skipped_only_for_a_faulty_leg(
    array: Path, monkeypatch: pytest.MonkeyPatch, state: str, fills_log: bool, fails_fast: bool
) -> None:
    monkeypatch.setattr(held_io, "FAULTY_TIMEOUT_S", 0.01)
    monkeypatch.setattr(held_io, "LOGS_FOR_FAULTY", True)
    (array / "dev-dm-1" / "state").write_text(f"{state}\n")
    held_io.skip_repairs("md9", "dm-1")
    assert bool((array / "dev-dm-1" / "bad_blocks").read_text()) == fills_log
    assert ("failfast" in (array / "dev-dm-1" / "state").read_text()) == fails_fast


@pytest.mark.parametrize("flag", ["want_replacement", "failfast", "blocked"])
def test_filled_log_is_not_read(array: Path, monkeypatch: pytest.MonkeyPatch, flag: str) -> None:
    monkeypatch.setattr(attributes, "_leg", lambda _: LegName("0" * 24, 0, "0" * 16, 1))
    (array / "array_state").write_text("active")
    (array / "dev-dm-1" / "state").write_text(f"faulty,write_error,{flag}")
    (array / "dev-dm-1" / "bad_blocks").write_text("100000 8")
    assert bool(attributes.array("md9").bad_blocks) == (flag == "blocked")
