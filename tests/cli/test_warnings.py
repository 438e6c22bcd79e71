"""vastskyctl prints the manager's warnings, and without a terminal why a job waits."""

import json
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import suppress
from unittest.mock import Mock

import click
import msgspec
import pytest
from click.testing import Result

from tests.cli.conftest import Run, runner
from tests.dbus.fake_cluster import STATUS, FakeCluster, job
from vastskyd.cli import job_wait, notices
from vastskyd.cli.main import Program
from vastskyd.cli.output.text import say, summarize
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import FailedError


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


@pytest.fixture
def journal(monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind("")
        listener.setblocking(False)
        monkeypatch.setattr(notices, "SYSLOG", listener.getsockname())
        yield listener


def test_only_marked_warnings_reach_standard_error(
    run: Run, cluster: FakeCluster, journal: socket.socket
) -> None:
    cluster.wrong_answer = requests.JobStarted(
        job=job(name=""), warnings=("any text", "do not erase it"), important_warnings=("any text",)
    )
    for more in ((), ("--json",)):
        done = run("node", "maintain", "store1", "--dry-run", *more)
        assert (done.stderr, done.stdout.count("do not erase")) == ("warning: any text\n", 1)
    assert json.loads(done.stdout)["important_warnings"] == ["any text"]
    with pytest.raises(BlockingIOError):
        journal.recv(999)


def warn_and(*steps: Callable[[str], object]) -> Result:
    program = Program("vastskyctl")

    @program.command()
    def act() -> None:
        notices.note("a note")
        notices.warn("careful")
        for step in steps:
            step("text")

    return runner().invoke(program, ["act"])


def test_a_warning_follows_only_a_summary(journal: socket.socket) -> None:
    for steps, printed in (
        ((summarize,), "text\nwarning: careful\n"),
        ((), ""),
        ((click.echo,), "text\n"),
        ((say, summarize), "text\ntext\n"),
        ((summarize, say), "text\ntext\n"),
    ):
        done = warn_and(*steps)
        assert (done.exit_code, done.stdout, done.stderr) == (0, printed, "")
        assert journal.recv(999) == b"<12>vastskyctl[%d]: act: warning: careful" % os.getpid()


@pytest.mark.parametrize("error", [FailedError, click.UsageError, KeyboardInterrupt])
def test_every_failure_prints_the_warnings(error: type[BaseException]) -> None:
    done = warn_and(summarize, Mock(side_effect=error("no")))
    assert (done.stdout, done.stderr.count("warning: careful")) == ("text\n", 1)


def test_a_full_journal_does_not_block(journal: socket.socket, monkeypatch) -> None:
    monkeypatch.setattr(notices, "_SYSLOG_TIMEOUT_S", 0.01)
    with suppress(BlockingIOError):
        while True:
            journal.sendto(b"x", journal.getsockname())
    assert warn_and(summarize).stdout == "text\nwarning: careful\n"


@pytest.mark.parametrize("expected_end_s", [0.0, 2e9])
def test_a_script_gets_only_the_hint_about_zeroing(
    run: Run, cluster: FakeCluster, journal: socket.socket, expected_end_s: float
) -> None:
    step = msgspec.structs.replace(job(hint="advice"), expected_end_s=expected_end_s)
    steps = [msgspec.structs.replace(step, done_bytes=count) for count in range(4)]
    cluster.steps = [*steps, job(state=JobState.DONE)]
    done = run("volume", "create", "new", "1T")
    assert (done.exit_code, done.stderr) == (0, "hint: advice\n" if expected_end_s else "")
    assert expected_end_s or journal.recv(999).endswith(b"volume create: hint: advice")
