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

_Cursor = tuple[int, float]
"""An event's number and time. Numbers are reused after the database was restored or rebuilt."""


class Notifier:
    def __init__(self, program: Path, wanted: requests.ListEvents, file: Path | None) -> None:
        self._program, self._wanted, self._file = program.absolute(), wanted, file
        self._cursor: _Cursor | None = None
        # All are keyed by kind and subject. `_open` has the messages of the problems that were
        # sent, and when each was last seen.
        self._since_s: dict[tuple[str, str], float] = {}
        self._reported: set[tuple[str, str]] = set()
        self._open: dict[tuple[str, str], tuple[str, float]] = {}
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
        self._reported.intersection_update(problems.keys() | self._open.keys())
        for key, problem in problems.items():
            if key not in self._reported and now_s - self._since_s[key] >= LASTING_S:
                self._send(_event(problem.severity, *key, problem.message))
            if key in self._reported:
                self._open[key] = self._open.get(key, (problem.message,))[0], now_s
        for (kind, subject), (message, seen_s) in list(self._open.items()):
            is_grouped = kind == "volume-degraded" and any(each.volumes for each in found)
            if is_grouped or not (is_complete or kind == "cluster-unreachable"):
                self._open[kind, subject] = message, now_s
            elif now_s - seen_s >= LASTING_S:
                del self._open[kind, subject]
                self._reported.remove((kind, subject))
                resolved = f"{kind}-resolved", subject, f"resolved: {message}"
                self._send(_event(Severity.INFO, *resolved))

    def _send_events(self, client: Client, now_s: float) -> None:
        last = client.ask(msgspec.structs.replace(self._wanted, limit=1), views.EventList).events
        newest = (last[0].number, last[0].time_s) if last else (0, 0.0)
        if self._cursor is None:
            self._advance(newest)
        elif self._cursor != newest:
            number, time_s = self._cursor
            events = client.ask(self._wanted, views.EventList).events
            is_same_log = any((each.number, each.time_s) == self._cursor for each in events)
            for event in events:
                if event.number > number or (not is_same_log and event.time_s > time_s):
                    self._send(event)
                    self._advance((event.number, event.time_s))
                    if event.kind in _BEGINNINGS:
                        self._open[event.kind, event.subject] = event.message, now_s

    def _advance(self, cursor: _Cursor) -> None:
        self._cursor = cursor
        try:
            with new_file(str(self._file or os.devnull)) as output:
                output.write(msgspec.json.encode(cursor))
        except OSError as error:  # a full system disk must not stop notifications
            say(f"cannot write {self._file}: {error.strerror}", err=True)

    def _send(self, event: Event) -> None:
        self._reported.add((event.kind, event.subject))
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
