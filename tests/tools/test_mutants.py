"""The table of mutants speaks of the code as it is; `./run mutants` says if they are killed."""

import os
import signal
import socket
import subprocess
import sys

import pytest

from tools.mutants.mutant import Mutant
from tools.mutants.runner import ROOT
from tools.mutants.table import MUTANTS


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_a_mutant_can_be_applied(mutant: Mutant) -> None:
    assert mutant.stale(ROOT) == ""


def test_names_are_of_one_mutant_each() -> None:
    names = [mutant.name for mutant in MUTANTS]
    assert len(set(names)) == len(names)


# In the tree, this file replaces pytest. With the mutant, it runs until its connection is closed.
WAITING_TESTS = """
import socket
if "unmodified" == "modified":
    with socket.create_connection({address}) as connection:
        connection.recv(1)
"""
PROGRAM = """
import pathlib, sys
from tools.mutants import __main__ as main, mutant, runner
runner.ROOT = pathlib.Path(sys.argv.pop())
main.MUTANTS = [mutant.mutant("m", "", "pytest.py", ("unmodified", "modified"), "pytest.py")] * 2
sys.exit(main.main())
"""


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_ends_the_tests_and_removes_the_copy(tmp_path, number) -> None:
    tree, environment = tmp_path / "tree", os.environ | {"TMPDIR": str(tmp_path)}
    tree.mkdir()
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(30)
        (tree / "pytest.py").write_text(WAITING_TESTS.format(address=server.getsockname()))
        command = [sys.executable, "-c", PROGRAM, tree]
        with (
            subprocess.Popen(command, cwd=ROOT, env=environment) as run,
            server.accept()[0] as tests,
        ):
            run.send_signal(number)
            tests.settimeout(30)
            assert tests.recv(1) == b""
            assert run.wait(30) == 130
    assert list(tmp_path.iterdir()) == [tree]
