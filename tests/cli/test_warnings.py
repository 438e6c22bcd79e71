"""vastskyctl prints the manager's warnings, and without a terminal why a job waits."""

import json
from pathlib import Path

import msgspec
import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import STATUS, FakeCluster, job
from vastskyd.cli import job_wait, notices
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState


@pytest.mark.usefixtures("attended")
def test_warnings_of_a_dry_run(run: Run, cluster: FakeCluster) -> None:
    cluster.wrong_answer = requests.JobStarted(job=job(name=""), warnings=("no space",))
    done = run("node", "maintain", "store1", "--evacuate", "--dry-run", "--json")
    assert (done.exit_code, done.stderr) == (0, "warning: no space\n")
    assert json.loads(done.stdout) == {"changed": True, "warnings": ["no space"]}


@pytest.mark.parametrize("stalled_s", [0, 1000])
def test_a_waiting_job_prints_its_reason_once(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, stalled_s: int
) -> None:
    monkeypatch.setattr(job_wait, "STALLED_S", stalled_s)
    monkeypatch.setattr(job_wait, "PAUSE_S", 0)
    steps = (job(message=f"waiting for {second} s") for second in range(6))
    cluster.steps = [msgspec.structs.replace(each, waiting=True) for each in steps]
    cluster.steps.append(job(state=JobState.DONE))
    done = run("node", "maintain", "store1")
    assert (done.exit_code, done.stderr.count("waiting for")) == (0, int(not stalled_s))


@pytest.mark.parametrize(
    ("message", "waiting", "printed"),
    [("queued", True, 1), ("copying waitlist", False, 0)],
)
def test_the_manager_says_whether_a_job_waits(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, message, waiting, printed
) -> None:
    monkeypatch.setattr(job_wait, "STALLED_S", 0)
    monkeypatch.setattr(job_wait, "PAUSE_S", 0)
    step = msgspec.structs.replace(job(message=message), waiting=waiting)
    cluster.steps = [msgspec.structs.replace(step, hint="x" * count) for count in range(6)]
    cluster.steps.append(job(state=JobState.DONE))
    assert run("volume", "create", "new", "1G").stderr.count(message) == printed


def test_status_names_the_only_manager(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    status = msgspec.structs.replace(STATUS, tolerated_failures=1, blocking_manager="host1")
    monkeypatch.setattr("tests.dbus.fake_cluster.STATUS", status)
    shown = run("status").stdout
    assert ("writes block if host1 fails" in shown, "may fail" in shown) == (True, False)


@pytest.mark.parametrize(("names", "is_at_risk"), [("abc", True), ("abcde", False)])
def test_status_counts_only_working_managers(
    run: Run, monkeypatch: pytest.MonkeyPatch, names: str, is_at_risk: bool
) -> None:
    status = msgspec.structs.replace(
        STATUS, tolerated_failures=1, manager="a", managers=tuple(names), managers_down=("b",)
    )
    monkeypatch.setattr("tests.dbus.fake_cluster.STATUS", status)
    shown = run("status").stdout
    assert "a (leader), b (down), c" in shown
    assert ("no other manager may fail" in shown) == is_at_risk


def test_salvage_warns_before_it_asks(run: Run, cluster: FakeCluster, monkeypatch) -> None:
    monkeypatch.setattr("vastskyd.cli.options.require_terminal", lambda: None)
    cluster.wrong_answer = requests.JobStarted(job=job(name=""), warnings=("it may be stale",))
    done = run("volume", "salvage", "data", typed="n\n")
    assert done.output.index("it may be stale") < done.output.index("Overwrite the lost blocks")
    sent = [each for each in cluster.asked if isinstance(each, requests.SalvageVolume)]
    assert [each.dry_run for each in sent] == [True]


def test_a_script_gets_only_the_warnings_of_0_6_0(run: Run, cluster: FakeCluster) -> None:
    old = "no standby head is left for a"
    cluster.wrong_answer = requests.JobStarted(job=job(name=""), warnings=(old, "a new one"))
    for more in ((), ("--json",)):
        done = run("node", "maintain", "store1", "--dry-run", *more)
        assert (done.stderr, "a new one" in done.stdout) == (f"warning: {old}\n", True)


@pytest.mark.parametrize(
    "warning",
    [
        "do not erase s1:/dev/sdb before the rebuild of v has ended",
        "volume v: its kept legs are wiped, although no rebuild has shown",
        "volume v has lost 4 KiB to bad sectors",
    ],
)
def test_a_script_is_warned_of_lost_data(run: Run, cluster: FakeCluster, warning: str) -> None:
    cluster.wrong_answer = requests.JobStarted(job=job(name=""), warnings=(warning,))
    assert run("node", "maintain", "store1", "--dry-run").stderr == f"warning: {warning}\n"


def test_the_warnings_of_0_6_0_are_still_recognized() -> None:
    package = Path(notices.__file__).parents[1]
    files = (each for part in ("manager", "model") for each in (package / part).rglob("*.py"))
    source = "".join(each.read_text() for each in files)
    assert [each for each in notices.ALWAYS_PRINTED if each not in source] == []


def test_a_script_gets_no_new_hint_of_a_job_that_succeeds(run: Run, cluster: FakeCluster) -> None:
    steps = [job(hint="a port is closed", done_bytes=count) for count in range(4)]
    cluster.steps = [*steps, job(state=JobState.DONE)]
    done = run("volume", "create", "new", "1T")
    assert (done.exit_code, done.stderr) == (0, "")
