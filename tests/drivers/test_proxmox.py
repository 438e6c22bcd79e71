"""Tests the Proxmox VE plugin on `vastskyd --simulate`."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.requirements import require_program


@pytest.mark.default_cases("plain")
@pytest.mark.parametrize("failures", ["0", "1"], ids=["plain", "failures"])
def test_life_cycle_of_a_disk(failures: str) -> None:
    require_program("dbus-daemon", "dbus-daemon")
    require_program("json_pp", "perl")  # perl-base lacks the modules
    script = (require_program("perl", "perl"), "-T", "tests/drivers/proxmox.t", sys.executable)
    command = (sys.executable, "-m", "vastskyd", "--simulate", "--", *script, failures)
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True, timeout=300)
