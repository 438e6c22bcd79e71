"""No process that holds keys or passwords dumps its memory."""

import subprocess
import sys
from pathlib import Path

import pytest

from vastskyd.kernel.subprocesses import BY_SYSTEMD

UNITS = Path(__file__).resolve().parents[1] / "units"
WITHOUT_SECRETS = {"address", "attach", "file", "let-go", "mount", "net", "nfs", "sync", "tickle"}
WITHOUT_SECRETS |= {"host-tickle"}
PROGRAM = """
import subprocess
open("/proc/self/coredump_filter", "wb", buffering=0).write(b"0x33")
from vastskyd.{} import main
try:
    main()
finally:
    subprocess.run(["cat", "/proc/self/coredump_filter"])
"""


def test_units_with_secrets_dump_no_core() -> None:
    assert "--property=LimitCORE=0" in BY_SYSTEMD
    for unit in UNITS.glob("*.service"):
        if unit.stem.removeprefix("vastsky-").rstrip("@") not in WITHOUT_SECRETS:
            assert "\nLimitCORE=0\n" in unit.read_text(), unit.name


@pytest.mark.parametrize(
    ("module", "argument"),
    [("__main__", "--version"), ("cli.start", "--version"), ("objects.program.main", "--status")],
)
def test_programs_and_their_children_dump_no_memory(module: str, argument: str) -> None:
    argv = [sys.executable, "-c", PROGRAM.format(module), argument]
    done = subprocess.run(argv, capture_output=True, text=True, check=False, cwd=UNITS.parent)
    assert "00000000" in done.stdout.split()
