"""The backup benchmark runs, and compares what it restores with the image."""

import subprocess
import sys

import pytest

from tests.backups.conftest import program_environment  # noqa: F401 - skips without the programs

pytestmark = pytest.mark.long


@pytest.mark.usefixtures("program_environment")
@pytest.mark.parametrize(
    ("mode", "count"),
    [(["--rounds=1"], 4), (["--restores", "--rounds=2"], 2), (["--standby", "--rounds=1"], 2)],
)
def test_benchmark_reports_its_ratios(tmp_path, mode, count):
    options = ("--size=10M", *mode, f"--directory={tmp_path}")
    command = [sys.executable, "-m", "tools.bench.backups", *options]
    printed = subprocess.check_output(command, text=True)
    assert printed.partition("Ratio within a round")[2].count("relative to") == count
    assert not list(tmp_path.iterdir())
