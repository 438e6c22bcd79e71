"""Tests the Proxmox VE plugin on `vastskyd --simulate`."""

import subprocess
import sys
from pathlib import Path

from tests.requirements import require_program


def test_life_cycle_of_a_disk() -> None:
    require_program("dbus-daemon", "dbus-daemon")
    script = (require_program("perl", "perl"), "-T", "tests/drivers/proxmox.t", sys.executable)
    command = (sys.executable, "-m", "vastskyd", "--simulate", "--", *script)
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True, timeout=300)
