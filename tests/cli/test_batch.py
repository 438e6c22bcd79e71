"""Tests commands with several names: all are tried, and all errors are reported."""

import signal
from collections.abc import Callable

import msgspec
import pytest

from tests.cli.conftest import CHANGED, Run
from tests.cli.terminal_fixtures import Terminal
from tests.dbus.fake_cluster import FakeCluster, job
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DeniedError,
    NoSpaceError,
    NotFoundError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.record import Record

Refuse = Callable[[Record], VastskyError | None]

A, B, C = "m1:/dev/sda", "m1:/dev/sdb", "store2:/dev/sdc"
# Commands, each with a function that returns the name in a request.
COMMANDS: list[tuple[list[str], Callable[[requests.ChangeRequest], str]]] = [
    (["disk", "enrol"], lambda act: f"{act.node}:{act.path}"),  # type: ignore[attr-defined]
    (["disk", "retire"], lambda act: act.disk),  # type: ignore[attr-defined]
    (["volume", "detach"], lambda act: act.volume),  # type: ignore[attr-defined]
    (["volume", "scrub"], lambda act: act.volume),  # type: ignore[attr-defined]
    (["volume", "delete", "--yes"], lambda act: act.volume),  # type: ignore[attr-defined]
    (["node", "remove"], lambda act: act.node),  # type: ignore[attr-defined]
]
each_command = pytest.mark.parametrize(
    ("command", "about"), COMMANDS, ids=[" ".join(command) for command, _ in COMMANDS]
)


def acts(cluster: FakeCluster, *, dry_run: bool = False) -> list[requests.ChangeRequest]:
    changes = (each for each in cluster.wanted if isinstance(each, requests.ChangeRequest))
    return [each for each in changes if each.dry_run == dry_run]


def refusing(
    about: Callable[[requests.ChangeRequest], str], errors: dict[str, VastskyError]
) -> Refuse:
    def refuse(request: Record) -> VastskyError | None:
        return errors.get(about(request)) if isinstance(request, requests.ChangeRequest) else None

    return refuse


@each_command
def test_all_names_are_tried(
    run: Run,
    cluster: FakeCluster,
    command: list[str],
    about: Callable[[requests.ChangeRequest], str],
) -> None:
    cluster.refuse = refusing(about, {B: NoSpaceError("it is so", hint="do that")})
    done = run(*command, A, B, C)
    assert [about(act) for act in acts(cluster)] == [A, B, C]
    assert done.exit_code == 7
    assert done.stdout.count(": done\n") == 2
    told, hint, summary, last = done.stderr.splitlines()
    assert told == f"vastskyctl: {B}: it is so"
    assert hint == "hint: do that"
    assert summary == f"vastskyctl: 1 of 3 failed: {B}"
    assert last.startswith("hint: see the errors above; the others ")


@each_command
def test_a_single_name_fails_without_a_summary(
    run: Run,
    cluster: FakeCluster,
    command: list[str],
    about: Callable[[requests.ChangeRequest], str],
) -> None:
    cluster.refuse = refusing(about, {B: NoSpaceError("it is so", hint="do that")})
    done = run(*command, B)
    assert (done.exit_code, done.stderr) == (7, "vastskyctl: it is so\nhint: do that\n")
    assert not done.stdout


@each_command
def test_repeated_names_are_requested_once(
    run: Run,
    cluster: FakeCluster,
    command: list[str],
    about: Callable[[requests.ChangeRequest], str],
) -> None:
    done = run(*command, A, B, A)
    assert (done.exit_code, done.stderr) == (0, "")
    assert [about(act) for act in acts(cluster)] == [A, B]


@each_command
def test_permission_denied_stops_the_batch(
    run: Run,
    cluster: FakeCluster,
    command: list[str],
    about: Callable[[requests.ChangeRequest], str],
) -> None:
    """polkit would ask for the password again for each name."""
    cluster.refuse = refusing(about, dict.fromkeys((A, B, C), DeniedError("not you")))
    done = run(*command, A, B, C)
    assert done.exit_code == 6
    if command[0] == "disk":  # its validation asks for the password
        assert ([about(act) for act in acts(cluster, dry_run=True)], acts(cluster)) == ([A], [])
        return
    assert [about(act) for act in acts(cluster)] == [A]
    assert f"1 of 3 failed: {A}; not tried: {B}, {C}\nhint: see the errors above\n" in done.stderr


@each_command
def test_a_dry_run_checks_all_names(
    run: Run,
    cluster: FakeCluster,
    command: list[str],
    about: Callable[[requests.ChangeRequest], str],
) -> None:
    done = run(*command, A, B, C, "--dry-run", "--json")
    assert (done.exit_code, done.stdout) == (0, CHANGED)
    cluster.asked.clear()
    cluster.refuse = refusing(about, {A: BusyError(f"{A} is in use")})
    done = run(*command, A, B, C, "--dry-run", "--json")
    assert not acts(cluster)
    assert [about(act) for act in acts(cluster, dry_run=True)] == [A, B, C]
    assert (done.exit_code, done.stdout) == (4, "")
    assert f"vastskyctl: {A} is in use\n" in done.stderr
    assert "the other" in done.stderr


@each_command
def test_each_request_has_its_own_key(
    run: Run,
    cluster: FakeCluster,
    command: list[str],
    about: Callable[[requests.ChangeRequest], str],
) -> None:
    """A single request has the plain key, so that the same key with another name is refused."""
    run(*command, A, "--idempotency-key", "k")
    run(*command, A, C, "--idempotency-key", "k")
    assert [act.idempotency_key for act in acts(cluster)] == ["k", f"k:{A}", f"k:{C}"]


@each_command
def test_json_is_one_document(
    run: Run,
    cluster: FakeCluster,
    command: list[str],
    about: Callable[[requests.ChangeRequest], str],
) -> None:
    starts_jobs = command != ["node", "remove"]
    done = run(*command, A, B, "--json")
    if starts_jobs:
        assert len(msgspec.json.decode(done.stdout, type=views.JobList).jobs) == 2
    else:
        assert done.stdout == CHANGED
    cluster.refuse = refusing(about, {A: BusyError("it is so")})
    done = run(*command, A, B, "--json-errors")
    assert done.exit_code == 4
    if starts_jobs:
        (only,) = msgspec.json.decode(done.stdout, type=views.JobList).jobs
        assert only.state is JobState.DONE
    else:
        assert msgspec.json.decode(done.stdout)["changed"]
    assert msgspec.json.decode(done.stdout)["error"]["code"] == "Busy"
    cluster.refuse = refusing(about, {A: BusyError("it is so"), B: ConflictError("it is")})
    assert not run(*command, A, B, "--json").stdout
    assert not msgspec.json.decode(run(*command, A, B, "--json-errors").stdout)["changed"]


@pytest.mark.parametrize("command", [command for command, _ in COMMANDS[1:-1]], ids=" ".join)
def test_json_of_a_single_name_is_the_job(run: Run, command: list[str]) -> None:
    assert msgspec.json.decode(run(*command, A, "--json").stdout, type=Job).state is JobState.DONE


def test_a_failed_job_does_not_stop_the_others(run: Run, cluster: FakeCluster) -> None:
    cluster.steps = [job(state=JobState.FAILED, message="too few legs", error_code="Conflict")]
    done = run("volume", "detach", "a", "b", "--json")
    assert done.exit_code == 4
    assert done.stderr.count("too few legs") == 2
    assert "2 of 2 failed: a, b\nhint: see the errors above\n" in done.stderr
    jobs = msgspec.json.decode(done.stdout, type=views.JobList).jobs
    assert [each.state for each in jobs] == [JobState.FAILED] * 2


def test_all_jobs_start_before_the_first_wait(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise legs could move to a disk that is retired next."""
    begun: list[int] = []

    def wait(client: object, started: Job, until: object, *, quiet: bool) -> Job:
        begun.append(len(acts(cluster)))
        return started

    monkeypatch.setattr("vastskyd.cli.job_wait._wait", wait)
    run("disk", "retire", A, B)
    assert begun == [2, 2]
    done = run("disk", "retire", A, B, "--no-wait")
    assert done.stdout.count("has started") == 2


@pytest.mark.parametrize(
    ("kind", "is_cancellable"),
    [(JobKind.CREATE, True), (JobKind.RETIRE, True), (JobKind.ENROL, False)],
)
def test_interrupted_wait_says_how_to_cancel(
    run: Run,
    cluster: FakeCluster,
    monkeypatch: pytest.MonkeyPatch,
    kind: JobKind,
    is_cancellable: bool,
) -> None:
    def wait(*_: object, quiet: bool) -> Job:
        raise KeyboardInterrupt

    monkeypatch.setattr("vastskyd.cli.job_wait._wait", wait)
    cluster.steps = [job(kind=kind)]
    printed = run("volume", "create", "new", "1G").stderr
    assert "vastskyctl job wait" in printed
    assert ("vastskyctl job cancel" in printed) == is_cancellable


@pytest.mark.usefixtures("attended")
@pytest.mark.parametrize("as_json", [False, True])
def test_hint_of_a_running_job_is_printed_once(
    run: Run, cluster: FakeCluster, as_json: bool
) -> None:
    steps = [job(hint=f"it takes {left} h", done_bytes=9 - left) for left in (4, 3, 2, 1)]
    cluster.steps = [*steps, job(state=JobState.DONE)]
    done = run("volume", "create", "new", "1T", *["--json"] * as_json)
    assert (done.exit_code, done.stderr) == (0, "" if as_json else "hint: it takes 3 h\n")


def test_enrolling_an_enrolled_disk_succeeds(run: Run, cluster: FakeCluster) -> None:
    """The manager answers with a job that has ended."""
    cluster.steps = [job(state=JobState.DONE, message=f"{A} is enrolled already, as disk d1")]
    done = run("disk", "enrol", A, B)
    assert done.exit_code == 0
    assert f"({A} is enrolled already, as disk d1)" in done.stdout


def test_ctrl_c_names_all_running_jobs(cluster: FakeCluster) -> None:
    cluster.steps = [job(message="copying")]
    with Terminal("volume", "detach", "a", "b") as terminal:
        terminal.read_until("copying")
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.finish() == 130
        assert terminal.said.count("vastskyctl job wait j1") == 2
        assert "failed" not in terminal.said


def test_one_confirmation_for_several_volumes(cluster: FakeCluster) -> None:
    with Terminal("volume", "delete", "data", "empty") as terminal:
        terminal.read_until("Delete volumes data, empty and all their data?")
        terminal.write("y\n")
        assert terminal.finish() == 0
    assert [act.volume for act in acts(cluster) if not act.dry_run] == ["data", "empty"]  # type: ignore[attr-defined]


def test_no_job_starts_if_a_name_is_invalid(run: Run, cluster: FakeCluster) -> None:
    done = run("disk", "enrol", "/dev/sdb", "sdc")
    assert done.exit_code == 2
    assert "'sdc' does not name a disk" in done.stderr
    assert not acts(cluster)
    assert run("node", "remove").exit_code == 2


def test_a_name_is_checked_again_after_an_outage_of_the_manager(
    run: Run, cluster: FakeCluster
) -> None:
    errors = [NotFoundError("there is no volume b"), UnreachableError("there is no leader")]
    cluster.refuse = lambda asked: errors.pop() if getattr(asked, "volume", "") == "b" else None
    assert (run("volume", "detach", "a", "b").exit_code, acts(cluster)) == (3, [])
