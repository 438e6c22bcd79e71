"""The table of mutants speaks of the code as it is; `./run mutants` says if they are killed."""

import os
import signal
import socket
import subprocess
import sys

import pytest

from tools.mutants import __main__ as program
from tools.mutants import runner
from tools.mutants.mutant import Mutant, mutant
from tools.mutants.runner import ROOT
from tools.mutants.table import MUTANTS


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_a_mutant_can_be_applied(mutant: Mutant) -> None:
    assert mutant.stale(ROOT) == ""


@pytest.mark.parametrize(("new", "is_valid"), [("true", True), ("", False)])
def test_a_mutant_of_a_shell_script_must_keep_its_syntax(tmp_path, new, is_valid) -> None:
    (tmp_path / "steps.bash").write_text("if mountpoint /srv; then exit 1; fi\n")
    why = mutant("m", "", "steps.bash", ("exit 1", new)).stale(tmp_path)
    assert why == "" if is_valid else "invalid syntax" in why


def test_names_are_of_one_mutant_each() -> None:
    names = [mutant.name for mutant in MUTANTS]
    assert len(set(names)) == len(names)


def test_a_name_without_a_mutant_is_refused(monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["mutants", "--list", "--only=age-", "--only=typo"])
    with pytest.raises(SystemExit):
        program.main()
    assert "there is no mutant typo\n" in capsys.readouterr().err


def test_a_named_mutant_that_needs_guests_is_not_skipped(monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["mutants", "--only=age-", "--only=bitmap-none-real"])
    with pytest.raises(SystemExit):
        program.main()
    assert "add --lab to run bitmap-none-real in guests\n" in capsys.readouterr().err


DEPENDENT_TESTS = """
state = []
def test_earlier(): state.append(1)
def test_later(): assert not state
"""


def test_a_failure_that_an_earlier_test_causes_is_no_kill(tmp_path, monkeypatch):
    tree = tmp_path / "tree"
    (tree / "vastskyd").mkdir(parents=True)
    (tree / "vastskyd/__init__.py").write_text("UNUSED = 1")
    (tree / "tools").symlink_to(ROOT / "tools")
    (tree / "test_pair.py").write_text(DEPENDENT_TESTS)
    monkeypatch.setattr(runner, "ROOT", tree)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    copies = runner.Copies(tmp_path)
    harmless = mutant("harmless", "", "vastskyd/__init__.py", ("1", "0"), "test_pair.py")
    outcome = runner.tried(copies, harmless)
    assert outcome.verdict is runner.Verdict.KILLED, outcome.said
    assert "1 failed, 1 passed" in runner.unmutated(copies, [outcome])


# In the tree, this file replaces pytest, and reports as the plugin does.
GUARD_TESTS = """
import json, os, sys, guards
if guards.FIRST != 1 or "broken.py" in sys.argv:
    seen = dict.fromkeys(("test", "where", "kind", "message", "assertion"), sys.argv[-1])
    with open(os.environ["VASTSKY_WITNESS"], "w") as report:
        json.dump(seen | {"ran": sys.argv[-1:]}, report)
    sys.exit(1)
sys.exit(guards.THIRD != 3)
"""
GUARDS = [
    mutant("first", "", "guards.py", ("1", "0"), "pytest.py"),
    mutant("first-untested", "", "guards.py", ("2", "0"), "pytest.py"),
    mutant("first-crashing", "", "guards.py", ("3", "0"), "pytest.py"),
    mutant("broken-test", "", "guards.py", ("2", "0"), "broken.py"),
]


@pytest.mark.parametrize(
    ("only", "status", "last_line"),
    [
        ("first", 0, "1 of 1 killed"),
        ("fir", 1, "1 of 3 killed first-untested first-crashing"),
        ("broken-test", 2, "the tests fail on the unmodified tree; fix them first"),
    ],
    ids=["name", "prefix", "broken-test"],
)
def test_a_kill_is_due_to_its_mutant_alone(only, status, last_line, tmp_path, monkeypatch, capsys):
    (tmp_path / "pytest.py").write_text(GUARD_TESTS)
    (tmp_path / "guards.py").write_text("FIRST, SECOND, THIRD = 1, 2, 3")
    (tmp_path / "broken.py").touch()
    monkeypatch.setattr(runner, "ROOT", tmp_path)
    monkeypatch.setattr(program, "MUTANTS", GUARDS)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(sys, "argv", ["mutants", "--only", only])
    assert program.main() == status
    assert capsys.readouterr().out.splitlines()[-1] == last_line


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
