"""Which SCSI write caches are enabled again. tests/contract/ checks this with the real sd."""

from contextlib import nullcontext
from pathlib import Path

import pytest

from vastskyd.kernel import sysfs
from vastskyd.udev import write_cache


class ScsiDisk:
    """`is_on` is the disk's own setting, which sysfs does not follow."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.is_on = directory, True
        for name, value in (
            ("device/scsi_disk/0:0:0:0/cache_type", "write back"),
            ("queue/write_cache", "write back"),
            ("diskseq", "7"),
        ):
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text(value)

    def store_cache_type(self, _: Path, value: str) -> None:
        if not value.startswith("temporary"):
            self.is_on = value == "write back"
        (self.directory / "queue/write_cache").write_text(value.removeprefix("temporary "))

    def is_on_after(self, *steps) -> bool:
        for step in steps:
            step("/dev/sda")
        return self.is_on


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ScsiDisk:
    made = ScsiDisk(tmp_path / "sda")
    monkeypatch.setattr(write_cache, "_CLASS", tmp_path)
    monkeypatch.setattr(write_cache, "_DISABLED", tmp_path / "run")
    monkeypatch.setattr(write_cache, "_opened", nullcontext)
    monkeypatch.setattr(write_cache, "_scsi_cache_is_on", lambda _: made.is_on)
    monkeypatch.setattr(sysfs, "kernel_name", lambda _: "sda")
    monkeypatch.setattr(sysfs, "write_attribute", made.store_cache_type)
    return made


def test_own_change_is_undone_once(disk: ScsiDisk) -> None:
    assert not disk.is_on_after(write_cache.turn_off, write_cache.turn_off)
    assert disk.is_on_after(write_cache.restore)
    disk.is_on = False
    assert not disk.is_on_after(write_cache.restore)


def test_cache_that_the_administrator_disabled_stays_off(disk: ScsiDisk) -> None:
    disk.is_on = False
    assert not disk.is_on_after(write_cache.restore)
    assert not disk.is_on_after(write_cache.turn_off, write_cache.restore)


def test_another_disk_with_the_same_name_is_left_alone(disk: ScsiDisk) -> None:
    write_cache.turn_off("/dev/sda")
    (disk.directory / "diskseq").write_text("8")
    assert not disk.is_on_after(write_cache.restore)
