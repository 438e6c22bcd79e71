"""Every documented fstab entry mounts its volume whenever the device appears."""

import re
from pathlib import Path

import pytest

from tests.fstab_generator import generated

TOP = Path(__file__).resolve().parents[1]
PAGES = sorted([TOP / "README.md", *(TOP / "docs").rglob("*.md")])
LINES = sorted(
    line
    for page in PAGES
    for line in re.findall(r"^ *(/dev/\S+ +/\S+ +ext4 .*)$", page.read_text(), re.M)
)


def test_each_entry_is_documented_once() -> None:
    """With vastsky-attach@.service, without it, and for LVM."""
    assert len(LINES) == 3


@pytest.mark.parametrize("line", LINES)
def test_the_device_wants_its_mount(tmp_path: Path, line: str) -> None:
    units = generated(tmp_path, line)
    device = line.split(maxsplit=1)[0].removeprefix("/").replace("/", "-")
    assert (units / f"{device}.device.wants/srv-data.mount").is_symlink()
    unit = (units / "srv-data.mount").read_text()
    assert f"What={line.split(maxsplit=1)[0]}\n" in unit
    if "x-systemd.requires=" in line:
        assert (units / "remote-fs.target.wants/srv-data.mount").is_symlink()
        assert re.search(r"^Requires=(vastsky-attach@data|vg-ours)\.service$", unit, re.M)


@pytest.mark.parametrize("line", LINES)
def test_it_is_unmounted_before_vastskyd_stops(tmp_path: Path, line: str) -> None:
    """With x-systemd.wanted-by=, systemd 257 omits the ordering that _netdev implies."""
    unit = (generated(tmp_path, line) / "srv-data.mount").read_text()
    assert re.search(r"^After=(remote-fs-pre|vastsky-attach@data|vg-ours)\.", unit, re.M)
