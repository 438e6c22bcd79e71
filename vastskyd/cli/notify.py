"""Runs the administrator's program for events, lasting problems and their end (`events --exec`)."""

import os
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import msgspec

from vastskyd.cli.client import Client
from vastskyd.cli.new_file import new_file
from vastskyd.cli.output.text import cell, say
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.events import Event
from vastskyd.model.cluster.records import Severity
from vastskyd.model.errors import FailedError, InvalidError, VastskyError

POLL_S = 10.0
LASTING_S = 60.0
PROGRAM_LIMIT_S = 60.0
ATTEMPT_DELAYS_S = (0.0, 10.0, 60.0, 300.0)
_CURSOR_MAX_BYTES = 4096
# These events begin the problem of the same kind, which may end before the next poll.
_BEGINNINGS = ("node-unreachable", "disk-missing", "disk-slow", "disk-hung")
# One failure causes these for hours, as writes or repairs reach further segments and volumes.
_PACED = ("leg-lost", "head-fenced", "mending-ended", "volume-degraded")
PACE_S = 3600.0
# One failure causes these events for many segments or volumes at once.
_COMBINED = (
    *_PACED, "attach-failed", "backup-failed", "cache-lost", "leg-damaged", "mending-failed",
    "move-failed", "sector-repaired", "snapshot-failed", "standby-failed", "use-revoked",
)  # fmt: skip
_QUOTED_MAX = 20
_HELD_MAX = 10_000

_Cursor = tuple[int, float]
"""An event's number and time. Numbers are reused after the database was restored or rebuilt."""


class Notifier:
    def __init__(self, program: Path, wanted: requests.ListEvents, file: Path | None) -> None:
        self._program, self._wanted, self._file = program.absolute(), wanted, file
        self._cursor: _Cursor | None = None
        # All are keyed by kind and subject. `_open` has the messages of the problems that were
        # sent, and when each was last seen. `_reported` has the subject of their notification.
        self._since_s: dict[tuple[str, str], float] = {}
        self._reported: dict[tuple[str, str], str] = {}
        self._open: dict[tuple[str, str], tuple[str, float]] = {}
        # By kind: when the next notification may be sent, and the events that wait for it.
        self._next_s: dict[str, float] = {}
        self._held: dict[str, list[Event]] = {}
        with suppress(OSError), program.open("rb") as script:
            if (first := script.readline(256)).startswith(b"#!") and first.endswith(b"\r\n"):
                hint = f"convert it: `sed -i 's/\\r$//' {program}`"
                raise InvalidError(f"{program} has Windows line endings", hint=hint)
        try:
            if file is not None and file.exists():
                with file.open("rb") as saved:
                    if content := saved.read(_CURSOR_MAX_BYTES):
                        self._cursor = msgspec.json.decode(content, type=_Cursor)
        except (OSError, msgspec.DecodeError) as error:
            message = f"cannot read the cursor in {file}: {error}"
            raise InvalidError(message, hint="name a file that does not exist yet") from None

    def run(self) -> None:
        with Client(may_start=False) as client:
            while True:
                self.poll(client, time.monotonic())
                time.sleep(POLL_S)

    def test(self) -> None:
        message = f"test notification from {os.uname().nodename}"
        if status := self._run(_event(Severity.INFO, "test", "", message)):
            hint = "it must exit with status 0; 126 and 127 mean that a command could not be run"
            raise FailedError(f"{self._program} failed with status {status}", hint=hint)
        say(f"{self._program} accepted a test notification")

    def poll(self, client: Client, now_s: float) -> None:
        is_complete = False
        try:
            self._send_events(client, now_s)
            found = client.ask(requests.ShowStatus(brief=True), views.ClusterStatus).worst_problems
            is_complete = len(found) < views.WORST_MAX or found[-1].severity is Severity.INFO
        except VastskyError as error:
            kind, message = "cluster-unreachable", f"{os.uname().nodename}: {error.message}"
            found = (views.Problem(kind=kind, severity=Severity.ERROR, message=message),)
        levels = list(Severity)[list(Severity).index(self._wanted.severity) :]
        problems = {(each.kind, each.subject): each for each in found if each.severity in levels}
        self._since_s = {key: self._since_s.get(key, now_s) for key in problems}
        self._send_held(now_s)
        for key in self._reported.keys() - problems.keys() - self._open.keys():
            del self._reported[key]
        self._send_problems(problems, now_s)
        for key, problem in problems.items():
            if key in self._reported:
                self._open[key] = self._open.get(key, (problem.message,))[0], now_s
        for (kind, subject), (message, seen_s) in list(self._open.items()):
            is_grouped = kind == "volume-degraded" and any(each.volumes for each in found)
            if is_grouped or not (is_complete or kind == "cluster-unreachable"):
                self._open[kind, subject] = message, now_s
            elif now_s - seen_s >= LASTING_S:
                self._resolve(kind, subject)

    def _send_problems(self, problems: dict[tuple[str, str], views.Problem], now_s: float) -> None:
        groups: dict[tuple[str, Severity, str], list[Event]] = {}
        for key, each in problems.items():
            has_lasted = now_s - self._since_s[key] >= LASTING_S
            if has_lasted and key not in self._reported and self._may_send(each.kind, now_s):
                own = "" if each.subject_type is views.SubjectType.VOLUME else each.subject
                group = groups.setdefault((each.kind, each.severity, own), [])
                group.append(_event(each.severity, *key, each.message))
        for group in groups.values():
            message = self._report(group, now_s)
            self._open |= {(each.kind, each.subject): (message, now_s) for each in group}

    def _resolve(self, kind: str, subject: str) -> None:
        """Problems that were sent together get one all-clear, when the last of them has ended."""
        message, _ = self._open.pop((kind, subject))
        sent_as = self._reported.pop((kind, subject))
        if not any(key[0] == kind and self._reported[key] == sent_as for key in self._open):
            self._send(_event(Severity.INFO, f"{kind}-resolved", sent_as, f"resolved: {message}"))

    def _send_events(self, client: Client, now_s: float) -> None:
        last = client.ask(msgspec.structs.replace(self._wanted, limit=1), views.EventList).events
        newest = (last[0].number, last[0].time_s) if last else (0, 0.0)
        if self._cursor is None:
            self._advance(newest)
        elif self._cursor != newest:
            number, time_s = self._cursor
            events = client.ask(self._wanted, views.EventList).events
            is_same_log = any((each.number, each.time_s) == self._cursor for each in events)
            new = [
                e for e in events if e.number > number or (not is_same_log and e.time_s > time_s)
            ]
            groups: dict[tuple[str, Severity], list[Event]] = {}
            for event in new:
                groups.setdefault((event.kind, event.severity), []).append(event)
            for event in new:
                if event.kind not in _COMBINED:
                    self._report([event], now_s)
                elif group := groups.pop((event.kind, event.severity), []):
                    self._held.setdefault(event.kind, []).extend(group)
                    self._send_held(now_s)
                self._advance((event.number, event.time_s))
                if event.kind in _BEGINNINGS:
                    self._open[event.kind, event.subject] = event.message, now_s

    def _send_held(self, now_s: float) -> None:
        for kind, held in list(self._held.items()):
            if self._may_send(kind, now_s) or len(held) >= _HELD_MAX:
                self._report(self._held.pop(kind), now_s)

    def _may_send(self, kind: str, now_s: float) -> bool:
        return now_s >= self._next_s.get(kind, now_s)

    def _report(self, events: list[Event], now_s: float) -> str:
        """Sends one notification for events of one kind, and returns its message."""
        first = events[0]
        by_subject: dict[str, str] = {}
        for each in events:
            by_subject.setdefault(each.subject, each.message)
            self._reported[each.kind, each.subject] = first.subject
        quoted = list(by_subject.values())[:_QUOTED_MAX]
        if more := len(events) - len(quoted):
            quoted.append(f"{more} more: see `vastskyctl events`")
        if first.kind in _PACED:
            self._next_s[first.kind] = now_s + PACE_S
        self._send(msgspec.structs.replace(first, message=(message := " | ".join(quoted))))
        return message

    def _advance(self, cursor: _Cursor) -> None:
        self._cursor = cursor
        try:
            with new_file(str(self._file or os.devnull)) as output:
                output.write(msgspec.json.encode(cursor))
        except OSError as error:  # a full system disk must not stop notifications
            say(f"cannot write {self._file}: {error.strerror}", err=True)

    def _send(self, event: Event) -> None:
        for delay_s in ATTEMPT_DELAYS_S:
            time.sleep(delay_s)
            if (status := self._run(event)) == 0:
                return
            say(f"{self._program} failed with status {status} for {event.kind}", err=True)
        say(f"not delivered: {event.message}", err=True)

    def _run(self, event: Event) -> int:
        members = msgspec.structs.asdict(event).items()
        variables = os.environ | {f"VASTSKY_{key.upper()}": cell(str(v)) for key, v in members}
        # timeout(1) also kills the program's children.
        argv = ("timeout", "--verbose", "--kill-after=5", str(PROGRAM_LIMIT_S), self._program)
        line = msgspec.json.encode(event) + b"\n"
        return subprocess.run(argv, input=line, env=variables, check=False).returncode


def _event(severity: Severity, kind: str, subject: str, message: str) -> Event:
    return Event(
        number=0, time_s=time.time(), severity=severity, kind=kind, subject=subject, message=message
    )
