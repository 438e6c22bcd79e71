"""./run test --all continues after an interruption, and remembers failures."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
TESTS = """
import pathlib
def test_first():
    with open("ran", "a") as log:
        log.write(__name__[-1])
def test_second():
    if pathlib.Path(__name__ + ".interrupt").exists():
        raise KeyboardInterrupt
    assert not pathlib.Path(__name__ + ".fail").exists()
"""


def run(folder, flag="nothing", *options):
    """Returns the exit status, and the letters of the files that ran."""
    for name in "abc":
        (folder / f"test_{name}.py").write_text(TESTS)
    (folder / "ran").write_text("")
    (folder / flag).touch()
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.resume", "--results=results", *options],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        check=False,
    )
    (folder / flag).unlink()
    return done.returncode, "".join(sorted((folder / "ran").read_text()))


def test_run_resumes_at_the_interrupted_file(tmp_path):
    assert run(tmp_path, "test_b.interrupt") == (2, "ab")
    assert run(tmp_path) == (0, "bc")
    assert run(tmp_path) == (0, "")


@pytest.mark.parametrize("options", [(), ("-p", "xdist", "-n1", "--dist=loadfile")])
def test_resumable_tests_are_recorded_individually(tmp_path, options):
    (tmp_path / "conftest.py").write_text(
        "def pytest_configure(config): config.addinivalue_line('markers', 'resumable')\n"
        "def pytest_itemcollected(item): item.add_marker('resumable')\n"
    )
    assert run(tmp_path, "test_b.interrupt", *options) == (2, "ab")
    assert run(tmp_path, "nothing", *options) == (0, "c")


def test_failure_in_a_worker_is_kept_and_not_retried(tmp_path, capfd):
    assert run(tmp_path, "test_b.fail", "-p", "xdist", "-n2", "--dist=loadfile") == (1, "abc")
    capfd.readouterr()
    assert run(tmp_path) == (1, "")
    assert "recorded failure: test_b.py::test_second" in capfd.readouterr().out
