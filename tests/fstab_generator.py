"""Runs systemd's fstab generator on one entry."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.requirements import require_program

GENERATOR = "/usr/lib/systemd/system-generators/systemd-fstab-generator"


def generated(directory: Path, line: str) -> Path:
    """Returns the directory of the generated units."""
    require_program(GENERATOR, "systemd")
    if os.statvfs("/sys").f_flag & os.ST_RDONLY:
        pytest.skip("needs a writable /sys: otherwise the generator ignores devices")
    places = [directory / name for name in ("normal", "early", "late")]
    for place in places:
        place.mkdir()
    fstab = directory / "fstab"
    fstab.write_text(line + "\n")
    environment = os.environ | {"SYSTEMD_FSTAB": str(fstab), "SYSTEMD_IN_INITRD": "0"}
    subprocess.run([GENERATOR, *places], env=environment, check=True, timeout=30)
    return places[0]
