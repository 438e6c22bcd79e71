"""`status --check` and `events --exec`."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from tests.cli.conftest import Run, runner
from tests.dbus import fake_cluster
from tests.dbus.fake_cluster import FakeCluster
from vastskyd.cli import notify
from vastskyd.cli.client import Client
from vastskyd.cli.main import main
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.events import Event, Severity
from vastskyd.model.errors import UnreachableError


@pytest.fixture
def problems(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    def report(**severities: str) -> None:
        found = tuple(
            views.Problem(kind=kind, severity=Severity(each), message=f"{kind}|x")
            for kind, each in severities.items()
        )
        status = replace(fake_cluster.STATUS, worst_problems=found)
        monkeypatch.setattr(fake_cluster, "STATUS", status)

    report()
    return report


def test_check_exits_like_a_monitoring_plugin(run: Run, problems: Callable[..., None]) -> None:
    assert run("status", "--check").exit_code == 0
    states = {"info": "OK", "warning": "WARNING", "error": "CRITICAL"}
    for code, (severity, state) in enumerate(states.items()):
        problems(a=severity, b="info")
        done = run("status", "--check")
        assert (done.exit_code, done.stdout) == (code, f"VASTSKY {state}: a/x\nb/x\n")
    done = run("status", "--check", "--json")
    assert (done.exit_code, len(json.loads(done.stdout)["worst_problems"])) == (2, 2)
    assert run("status").exit_code == 0


def test_check_disregards_ignored_problems(run: Run, problems: Callable[..., None]) -> None:
    problems(a="error", b="warning")
    for words, code in (("a", 1), ("a --ignore b", 0), ("a:other", 2), ("typo", 2)):
        assert run("status", "--check", "--ignore", *words.split()).exit_code == code
    assert run("status", "--check", "--ignore", "typo").stdout.endswith("a/x [a]\nb/x [b]\n")
    assert run("status", "--ignore", "a").exit_code == 2


@pytest.mark.parametrize("more", ["--bogus", "--local", "--watch", "word"])
def test_usage_error_of_a_check_is_unknown(more: str) -> None:
    assert runner().invoke(main, ["status", "--check", more]).exit_code == 3
    assert runner().invoke(main, ["status", more, "--bogus"]).exit_code == 2


def test_check_is_critical_without_vastskyd(bus_address: str) -> None:
    done = runner().invoke(main, ["status", "--check"])
    assert done.exit_code == 2
    assert done.stdout == "VASTSKY CRITICAL: vastskyd is not running on this host\n"


PROGRAM = """#!/bin/sh
cat >"$0.json"
echo "$VASTSKY_KIND" >>"$0.log"
case $VASTSKY_KIND in fails) exit 1 ;; hangs) sleep 60 ;; esac
"""


class Hook:
    def __init__(self, folder: Path, client: Client) -> None:
        self.program, self.cursor, self._client = folder / "notify", folder / "cursor", client
        self.program.write_text(PROGRAM)
        self.program.chmod(0o700)
        self.restart()

    def restart(self) -> None:
        wanted = requests.ListEvents(severity=Severity.WARNING)
        self._notifier = notify.Notifier(self.program, wanted, self.cursor)

    def poll(self, now_s: float = 0.0) -> list[str]:
        log = self.program.with_suffix(".log")
        log.write_text("")
        self._notifier.poll(self._client, now_s)
        return log.read_text().split()

    def message(self) -> str:
        return json.loads(self.program.with_suffix(".json").read_text())["message"]


@pytest.fixture
def hook(bus_address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hook]:
    monkeypatch.setattr(notify, "ATTEMPT_DELAYS_S", (0.0, 0.0))
    with Client() as client:
        yield Hook(tmp_path, client)


def event(number: int, kind: str, time_s: float = 100.0) -> Event:
    return Event(
        number=number, time_s=time_s, severity=Severity.ERROR, kind=kind, subject="", message="'é"
    )


def test_each_new_event_is_sent_once(cluster: FakeCluster, hook: Hook) -> None:
    cluster.events = [event(5, "old")]
    assert hook.poll() == []
    cluster.events += [event(6, "fails"), event(7, "clock-set-back", 50.0)]
    assert hook.poll() == ["fails", "fails", "clock-set-back"]
    assert json.loads(hook.program.with_suffix(".json").read_text())["message"] == "'é"
    cluster.events += [event(8, "while-stopped")]
    hook.restart()
    assert (hook.poll(), hook.poll()) == (["while-stopped"], [])
    cluster.events = [event(5, "old"), event(6, "after-a-restore", 200.0)]
    assert (hook.poll(), hook.poll()) == (["after-a-restore"], [])


def test_a_hanging_program_is_killed(
    cluster: FakeCluster,
    hook: Hook,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(notify, "PROGRAM_LIMIT_S", 0.05)
    hook.poll()
    cluster.events = [event(1000, "hangs")]
    hook.poll()
    assert "status 124 for hangs\nnot delivered" in capfd.readouterr().err


def test_lasting_problems_are_sent_once(
    cluster: FakeCluster, hook: Hook, problems: Callable[..., None]
) -> None:
    hook.poll()
    cluster.events = [event(1000, "disk")]
    problems(disk="error", full="warning", brief="error", rebuild="info")
    assert hook.poll(0) == ["disk"]
    problems(disk="error", full="warning", rebuild="info")
    assert [hook.poll(now_s) for now_s in (59, 60, 200)] == [[], ["full"], []]
    problems(full="warning")
    assert [hook.poll(now_s) for now_s in (259, 260, 400)] == [[], ["disk-resolved"], []]
    problems()
    assert hook.poll(410) == []
    problems(disk="error", full="warning")
    assert [hook.poll(now_s) for now_s in (420, 480)] == [[], ["disk"]]


def test_a_short_outage_gets_an_all_clear(cluster: FakeCluster, hook: Hook) -> None:
    hook.poll()
    cluster.events = [event(1000, "node-unreachable"), event(1001, "leg-lost")]
    assert hook.poll(10) == ["node-unreachable"]
    assert hook.poll(70) == ["node-unreachable-resolved"]
    sent = json.loads(hook.program.with_suffix(".json").read_text())
    assert (sent["severity"], sent["message"]) == ("info", "resolved: 'é")


def test_no_all_clear_while_problems_may_be_hidden(
    cluster: FakeCluster, hook: Hook, problems: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    problems(full="warning")
    assert [hook.poll(now_s) for now_s in (0, 60)] == [[], ["full"]]
    for now_s in (100, 200):
        problems(**{f"worse-{now_s}-{number}": "error" for number in range(20)})
        assert hook.poll(now_s) == []
    with monkeypatch.context() as patch:
        patch.setattr(Client, "ask", Mock(side_effect=UnreachableError("no manager")))
        assert [hook.poll(now_s) for now_s in (300, 400)] == [[], ["cluster-unreachable"]]
    problems(full="warning")
    assert [hook.poll(now_s) for now_s in (410, 470)] == [[], ["cluster-unreachable-resolved"]]


def test_the_program_can_be_tested(run: Run, hook: Hook) -> None:
    command = ("events", "--exec", str(hook.program), "--test")
    assert run(*command).exit_code == 0
    assert hook.program.with_suffix(".log").read_text() == "test\n"
    hook.program.write_text("#!/bin/sh\nexit 3\n")
    done = run(*command)
    assert (done.exit_code, "failed with status 3" in done.stderr) == (1, True)
    hook.program.write_bytes(PROGRAM.replace("\n", "\r\n").encode())
    done = run(*command[:-1])
    assert (done.exit_code, "Windows line endings" in done.stderr) == (2, True)


def test_a_stopped_vastskyd_is_reported(hook: Hook) -> None:
    assert [hook.poll(now_s) for now_s in (0, 60, 120)] == [[], ["cluster-unreachable"], []]


def test_another_file_is_not_overwritten_with_the_cursor(run: Run, hook: Hook) -> None:
    done = run("events", "--exec", str(hook.program), "--cursor-file", str(hook.program))
    assert (done.exit_code, hook.program.read_text()) == (2, PROGRAM)


def test_lost_legs_share_a_notification(cluster: FakeCluster, hook: Hook) -> None:
    hook.poll()
    kinds = ["leg-lost", "disk-warning"] * 2
    cluster.events = [event(number, kind) for number, kind in enumerate(kinds, 1000)]
    assert (hook.poll(10), hook.poll(130)) == (["disk-warning"] * 2, ["leg-lost"])
    for number, name in enumerate("aab", 2000):
        cluster.events += [replace(event(number, "leg-lost"), subject=name, message=name)]
        assert hook.poll(number) == []
    assert [hook.poll(now_s) for now_s in (3730, 9000)] == [["leg-lost"], []]
    sent = json.loads(hook.program.with_suffix(".json").read_text())
    assert sent["message"].startswith("a | b | 1 more")
    hook.restart()
    assert hook.poll() == []


@pytest.mark.parametrize("kind", ["volume-degraded", "volume-stalled"])
def test_volumes_share_a_notification_and_its_all_clear(
    cluster: FakeCluster, hook: Hook, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    def sent(names: str, now_s: float) -> list[str]:
        one = views.Problem(kind=kind, severity=Severity.WARNING, message="")
        found = tuple(replace(one, subject_type=views.SubjectType.VOLUME, subject=n) for n in names)
        status = replace(fake_cluster.STATUS, worst_problems=found)
        monkeypatch.setattr(fake_cluster, "STATUS", status)
        return hook.poll(now_s) + hook.poll(now_s + 60)

    assert (sent("abc", 0), sent("c", 100), sent("", 200)) == ([kind], [], [f"{kind}-resolved"])
    assert json.loads(hook.program.with_suffix(".json").read_text())["subject"] == "a"
    assert sent("b", 300) == [kind]


def test_held_events_outlast_a_restart(cluster: FakeCluster, hook: Hook) -> None:
    hook.poll()
    cluster.events = [event(1000, "leg-lost"), event(1001, "other")]
    for expected in (["other"], ["leg-lost"], []):
        assert hook.poll() == expected
        hook.restart()
    hook.cursor.with_suffix(".held").write_bytes(b"[\xff")
    hook.restart()
    assert hook.poll() == []


def test_the_warnings_of_an_incident_outlast_a_restart(
    cluster: FakeCluster, hook: Hook, problems: Callable[..., None]
) -> None:
    problems(**{"disk-missing": "error"})
    assert (hook.poll(0), hook.poll(60)) == ([], ["disk-missing"])
    problems(**{"disk-missing": "error", "volume-degraded": "warning"})
    assert (hook.poll(70), hook.poll(130)) == ([], [])
    problems()
    hook.restart()
    assert hook.poll(140) == ["volume-degraded"]


def test_an_incident_combines_its_warnings_but_not_its_errors(
    cluster: FakeCluster, hook: Hook, problems: Callable[..., None]
) -> None:
    hook.poll()
    cluster.events = [event(1000, "leg-lost")]
    assert hook.poll(0) == []
    cause = "node-unreachable"
    warnings = dict.fromkeys((cause, "manager-away"), "warning")
    problems(**warnings, stalled="error")
    cluster.events += [event(1001, cause), event(1002, "head-fenced"), event(1003, cause)]
    assert hook.poll(10) == [cause]
    assert hook.message() == "'é | currently: manager-away|x | earlier: 'é | earlier: 'é"
    assert hook.poll(70) == ["stalled"]
    problems(**warnings, stalled="error", **{"volume-degraded": "warning"})
    times_s = (100, 900, 910, 200_000)
    assert [hook.poll(now_s) for now_s in times_s] == [[], [], [cause], []]
    assert "volume-degraded" in hook.message()
    problems(stalled="error", **{"volume-degraded": "warning"})
    assert hook.poll(201_000) == [f"{cause}-resolved"]
    assert (hook.poll(202_000), hook.poll(205_000)) == ([], ["volume-degraded"])


def test_an_undelivered_problem_is_sent_again(
    cluster: FakeCluster, hook: Hook, problems: Callable[..., None]
) -> None:
    problems(fails="error")
    assert [len(hook.poll(now_s)) for now_s in (0, 60, 3000)] == [0, 2, 0]
    hook.program.write_text(PROGRAM.replace("exit 1", "exit 0"))
    assert (hook.poll(4000), hook.poll(9000)) == (["fails"], [])
