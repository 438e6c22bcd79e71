"""Each line for /etc/fstab that the documents show mounts the volume when it comes, however late:
systemd's own generator makes units of it."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.requirements import require_program

TOP = Path(__file__).resolve().parents[1]
PAGES = sorted([TOP / "README.md", *(TOP / "docs").rglob("*.md")])
GENERATOR = "/usr/lib/systemd/system-generators/systemd-fstab-generator"
LINES = sorted(
    {
        line.replace("NAME", "data")
        for page in PAGES
        for line in re.findall(r"^ *(/dev/\S+ +/\S+ +ext4 .*)$", page.read_text(), re.M)
    }
)


def test_both_ways_and_lvm_are_shown() -> None:
    """With the unit and without: in all documents the same two lines."""
    assert len(LINES) == 3


@pytest.mark.parametrize("line", LINES)
def test_the_device_wants_its_mount(tmp_path: Path, line: str) -> None:
    fstab = tmp_path / "fstab"
    fstab.write_text(f"{line}\n")
    places = [tmp_path / name for name in ("normal", "early", "late")]
    for place in places:
        place.mkdir()
    require_program(GENERATOR, "systemd")
    subprocess.run([GENERATOR, *places], check=True, env=os.environ | {"SYSTEMD_FSTAB": str(fstab)})
    device = line.split(maxsplit=1)[0].removeprefix("/").replace("/", "-")
    assert (places[0] / f"{device}.device.wants/srv-data.mount").is_symlink()
    unit = (places[0] / "srv-data.mount").read_text()
    assert f"What={line.split(maxsplit=1)[0]}\n" in unit
    if "x-systemd.requires=" in line:
        assert (places[0] / "remote-fs.target.wants/srv-data.mount").is_symlink()
        assert re.search(r"^Requires=(vastsky-attach@data|vg-ours)\.service$", unit, re.M)
