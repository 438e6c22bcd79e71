"""Tests the selection and scheduling of tests."""

from unittest.mock import Mock

import pytest

from tests.conftest import ROOT, FileScheduling, _fail_forbidden_skip


@pytest.mark.default_cases("b-1")
@pytest.mark.parametrize("number", [1, 2])
@pytest.mark.parametrize("letter", ["a", "b"])
async def test_other_cases_are_long(letter: str, number: int, request: pytest.FixtureRequest):
    is_default = request.node.get_closest_marker("long") is None
    assert is_default == ((letter, number) == ("b", 1))


def test_slow_files_run_first_and_packages_stay_together() -> None:
    files = ["cli/a", "cli/b", "cli/b", "cli/b", "dbus/a", "dbus/a", "sim/a"]
    scheduler = FileScheduling(Mock(getvalue={"tx": ["popen"]}.get))
    order: list[int] = []
    worker = Mock(shutting_down=False, send_runtest_some=order.extend)
    scheduler.add_node(worker)
    scheduler.add_node_collection(worker, [f"tests/{f}.py::{n}" for n, f in enumerate(files)])
    scheduler.schedule()
    for index in order:
        scheduler.mark_test_complete(worker, index)
    assert order == [6, 0, 1, 2, 3, 4, 5]


@pytest.mark.parametrize(("setting", "outcome"), [("", "skipped"), ("1", "failed")])
def test_only_our_own_variable_makes_a_skip_fail(setting, outcome, monkeypatch):
    monkeypatch.setenv("CI", "true")
    monkeypatch.setenv("VASTSKY_FAIL_ON_SKIP", setting)
    report = pytest.CollectReport("test_a.py", "skipped", ("test_a.py", 1, "needs root"), [])
    _fail_forbidden_skip(report)
    assert report.outcome == outcome
    assert "needs root" in str(report.longrepr)


@pytest.mark.parametrize("script", [".ci/run", ".github/workflows/test.yml"])
def test_our_own_ci_fails_on_a_skip(script):
    assert "VASTSKY_FAIL_ON_SKIP=1" in (ROOT / script).read_text().partition("./run test")[0]


@pytest.mark.parametrize("script", [".ci/run", ".github/workflows/test.yml"])
def test_our_own_ci_runs_both_stages(script):
    assert "./run test --slow" in (ROOT / script).read_text().partition("./run test\n")[2]
