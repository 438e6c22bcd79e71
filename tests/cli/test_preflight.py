"""How `cluster init` and `join` report missing prerequisites."""

import json

import msgspec
import pytest

from tests.cli.conftest import Run
from tests.dbus import fake_cluster


@pytest.mark.parametrize("words", ["cluster init --single", "join secret --dry-run"])
def test_problems_are_warnings(run: Run, monkeypatch: pytest.MonkeyPatch, words: str) -> None:
    answer = msgspec.structs.replace(fake_cluster.JOIN, problems=("missing programs: mdadm",))
    monkeypatch.setattr(fake_cluster, "JOIN", answer)
    done = run(*words.split())
    assert (done.exit_code, done.stderr) == (0, "warning: missing programs: mdadm\n")
    assert json.loads(run(*words.split(), "--json").stdout)["problems"] == list(answer.problems)


@pytest.mark.parametrize("words", ["cluster init --single", "join secret"])
@pytest.mark.usefixtures("attended")
def test_a_warning_appears_once(run: Run, monkeypatch: pytest.MonkeyPatch, words: str) -> None:
    answer = msgspec.structs.replace(fake_cluster.JOIN, warnings=("a disk is foreign",))
    monkeypatch.setattr(fake_cluster, "JOIN", answer)
    assert run(*words.split()).stderr == "warning: a disk is foreign\n"
    done = run(*words.split(), "--json")
    assert (json.loads(done.stdout)["warnings"], done.stderr) == (["a disk is foreign"], "")
