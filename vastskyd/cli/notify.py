"""Runs the administrator's program for events, lasting problems and their end (`events --exec`)."""

import os
import time
from collections.abc import Iterable
from contextlib import suppress
from itertools import chain
from pathlib import Path

import msgspec

from vastskyd.cli.client import Client
from vastskyd.cli.new_file import new_file
from vastskyd.cli.output.text import cell, say
from vastskyd.cli.time_limit import run_timeout
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.events import Event
from vastskyd.model.cluster.records import Severity
from vastskyd.model.errors import FailedError, InvalidError, VastskyError

POLL_S = 10.0
LASTING_S = 60.0
PROGRAM_LIMIT_S = 60.0
ATTEMPT_DELAYS_S = (0.0, 10.0, 60.0, 300.0)
_KILL_AFTER_S = 5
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
# An incident lasts from the notification of one of these problems until its all-clear.
_CAUSES = ("node-unreachable", "disk-missing", "disk-failed", "disk-hung", "manager-away")
# During an incident, these warnings are only added to the notifications of its cause.
_EFFECTS = (
    *_PACED, "backup-late", "failover-missing", "manager-away", "manager-changed",
    "rebuild-lacks-space", "use-revoked",
)  # fmt: skip
_CAUSE_WAIT_S = 2 * LASTING_S  # heads notice a failure before the manager does
SUMMARY_S = 900.0  # by default, the rebuild has begun by then
_SUMMARY_AGAIN_S = 86_400.0
_QUOTED_MAX = 20
_HELD_MAX = 10_000

_Key = tuple[str, str]
"""The kind and subject of a problem or an event."""
_Cursor = tuple[int, float]
"""An event's number and time. Numbers are reused after the database was restored or rebuilt."""


class Notifier:
    def __init__(self, program: Path, wanted: requests.ListEvents, file: Path | None) -> None:
        self._program, self._wanted, self._file = program.absolute(), wanted, file
        self._cursor: _Cursor | None = None
        self._problems: dict[_Key, Event] = {}
        self._since_s: dict[_Key, float] = {}
        # The problems that were sent: their notification, and when each was last seen.
        self._open: dict[_Key, tuple[Event, float]] = {}
        # By kind: when the next notification may be sent, and the events that wait for it.
        self._next_s: dict[str, float] = {}
        self._held: dict[str, list[Event]] = {}
        # When the incident's next summary may be sent, and the problems that it has mentioned.
        self._summary_s = 0.0
        self._mentioned: set[_Key] = set()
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
        self._saved = self._load_held()
        for event in self._saved:
            self._held.setdefault(event.kind, []).append(event)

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
        is_complete, events = False, []
        try:
            events = self._new_events(client)
            found = client.ask(requests.ShowStatus(brief=True), views.ClusterStatus).worst_problems
            is_complete = len(found) < views.WORST_MAX or found[-1].severity is Severity.INFO
        except VastskyError as error:
            kind, message = "cluster-unreachable", f"{os.uname().nodename}: {error.message}"
            found = (views.Problem(kind=kind, severity=Severity.ERROR, message=message),)
        levels = list(Severity)[list(Severity).index(self._wanted.severity) :]
        problems = {(each.kind, each.subject): each for each in found if each.severity in levels}
        self._problems = {key: _event(p.severity, *key, p.message) for key, p in problems.items()}
        self._since_s = {key: self._since_s.get(key, now_s) for key in problems}
        if is_complete:  # a problem that has ended is new when it returns
            self._mentioned.intersection_update(problems)
        self._send_events(events, now_s)
        self._send_problems(problems.values(), now_s)
        for key, (sent, seen_s) in list(self._open.items()):
            is_grouped = sent.kind == "volume-degraded" and any(each.volumes for each in found)
            is_hidden = is_grouped or not (is_complete or sent.kind == "cluster-unreachable")
            if key in problems or is_hidden:
                self._open[key] = sent, now_s
            elif now_s - seen_s >= LASTING_S:
                self._resolve(key, now_s)
        self._send_summary(now_s)
        self._send_held(now_s)
        self._save_held()

    # --- problems -------------------------------------------------------------------------

    def _is_unsent(self, key: _Key, now_s: float) -> bool:
        return key not in self._open and now_s - self._since_s[key] >= LASTING_S

    def _send_problems(self, problems: Iterable[views.Problem], now_s: float) -> None:
        groups: dict[tuple[str, Severity, str], list[Event]] = {}
        for each in sorted(problems, key=lambda p: (p.kind in _EFFECTS, p.kind not in _CAUSES)):
            if self._is_unsent(key := (each.kind, each.subject), now_s):
                own = "" if each.subject_type is views.SubjectType.VOLUME else each.subject
                groups.setdefault((each.kind, each.severity, own), []).append(self._problems[key])
        for group in groups.values():
            if self._may_send(group[0].kind, now_s):
                self._report(group, now_s)

    def _resolve(self, key: _Key, now_s: float) -> None:
        """Problems that were sent together get one all-clear, when the last of them has ended."""
        sent, _ = self._open.pop(key)
        if any(_key(other) == _key(sent) for other, _ in self._open.values()):
            return
        message = f"resolved: {sent.message}"
        all_clear = _event(Severity.INFO, f"{sent.kind}-resolved", sent.subject, message)
        if sent.kind in _CAUSES:
            self._send_with_effects(all_clear)
            self._next_s |= dict.fromkeys(_EFFECTS, now_s + PACE_S)  # resyncs and backups catch up
        else:
            self._send(all_clear)

    # --- incidents ------------------------------------------------------------------------

    def _cause(self) -> Event | None:
        """Returns the notification of the latest incident that has not ended."""
        causes = [sent for sent, _ in self._open.values() if sent.kind in _CAUSES]
        return causes[-1] if causes else None

    def _send_summary(self, now_s: float) -> None:
        """It has the cause's kind and subject, so that the cause's all-clear applies to it."""
        if (cause := self._cause()) is None or now_s < self._summary_s:
            return
        new = (key for key in self._problems.keys() - self._mentioned if key[0] in _EFFECTS)
        if self._held or any(self._is_unsent(key, now_s) for key in new):
            is_sent = self._send_with_effects(_event(cause.severity, *_key(cause), cause.message))
            self._summary_s = now_s + (_SUMMARY_AGAIN_S if is_sent else PACE_S)

    def _send_with_effects(self, event: Event) -> bool:
        kinds = {*_EFFECTS} - {event.kind}
        current = [each for each in self._problems.values() if each.kind in kinds]
        parts = [event.message, *([f"currently: {_quoted(current)}"] if current else [])]
        parts += [f"earlier: {_quoted(each)}" for each in self._held.values()]
        if is_sent := self._send(msgspec.structs.replace(event, message=" | ".join(parts))):
            self._held, self._mentioned = {}, set(map(_key, current))
        return is_sent

    # --- events ---------------------------------------------------------------------------

    def _new_events(self, client: Client) -> list[Event]:
        last = client.ask(msgspec.structs.replace(self._wanted, limit=1), views.EventList).events
        newest = (last[0].number, last[0].time_s) if last else (0, 0.0)
        if self._cursor is None:
            self._advance(newest)
        if self._cursor is None or self._cursor == newest:
            return []
        number, time_s = self._cursor
        events = client.ask(self._wanted, views.EventList).events
        is_same_log = any((each.number, each.time_s) == self._cursor for each in events)
        return [e for e in events if e.number > number or (not is_same_log and e.time_s > time_s)]

    def _send_events(self, events: list[Event], now_s: float) -> None:
        groups: dict[tuple[str, Severity], list[Event]] = {}
        for event in events:
            groups.setdefault((event.kind, event.severity), []).append(event)
        for event in events:
            kind = event.kind
            group = groups.pop((kind, event.severity), []) if kind in _COMBINED else [event]
            # Each new leader reports an absent host again.
            is_repeated = kind == "node-unreachable" and _key(event) in self._open
            if group and (kind in _EFFECTS or is_repeated):
                if kind in _EFFECTS and kind not in self._held:
                    self._next_s[kind] = max(self._next_s.get(kind, 0), now_s + _CAUSE_WAIT_S)
                self._held.setdefault(kind, []).extend(group)
            elif group:
                self._report(group, now_s)
            self._save_held()
            self._advance((event.number, event.time_s))

    def _send_held(self, now_s: float) -> None:
        for kind in list(self._held):
            is_due = not self._cause() and self._may_send(kind, now_s)
            if kind in self._held and (is_due or len(self._held[kind]) >= _HELD_MAX):
                self._report(self._held.pop(kind), now_s)

    def _may_send(self, kind: str, now_s: float) -> bool:
        return now_s >= self._next_s.get(kind, now_s) and not (kind in _EFFECTS and self._cause())

    def _report(self, events: list[Event], now_s: float) -> None:
        """Sends one notification for events of one kind. If that fails, lasting problems among them
        are sent again later."""
        sent = msgspec.structs.replace(events[0], message=_quoted(events))
        if sent.kind in _PACED:
            self._next_s[sent.kind] = now_s + PACE_S
        if sent.kind in _CAUSES:
            self._summary_s = now_s + SUMMARY_S
        is_sent = self._send_with_effects(sent) if sent.kind in _CAUSES else self._send(sent)
        for key in map(_key, events):
            if not is_sent:
                self._since_s[key] = now_s + PACE_S
            elif key in self._problems or sent.kind in _BEGINNINGS:
                self._open[key] = sent, now_s

    # --- files and the program ------------------------------------------------------------

    def _advance(self, cursor: _Cursor) -> None:
        self._cursor = cursor
        _write(str(self._file or os.devnull), cursor)

    def _held_file(self) -> str:
        """The cursor's own file has to remain readable for release 0.8.0."""
        return f"{self._file}.held" if self._file and self._file.is_file() else os.devnull

    def _load_held(self) -> list[Event]:
        try:
            content = Path(self._held_file()).read_bytes()
            return msgspec.json.decode(content or b"[]", type=list[Event])
        except (OSError, ValueError, msgspec.DecodeError) as error:
            if not isinstance(error, FileNotFoundError):
                say(f"cannot read {self._held_file()}: {error}", err=True)
            return []

    def _save_held(self) -> None:
        if (held := list(chain(*self._held.values()))) != self._saved:
            self._saved = held
            _write(self._held_file(), held)

    def _send(self, event: Event) -> bool:
        for delay_s in ATTEMPT_DELAYS_S:
            time.sleep(delay_s)
            if (status := self._run(event)) == 0:
                return True
            say(f"{self._program} failed with status {status} for {event.kind}", err=True)
        say(f"not delivered: {event.message}", err=True)
        return False

    def _run(self, event: Event) -> int:
        members = msgspec.structs.asdict(event).items()
        variables = os.environ | {f"VASTSKY_{key.upper()}": cell(str(v)) for key, v in members}
        # timeout(1) also kills the program's children.
        argv = ("--verbose", f"--kill-after={_KILL_AFTER_S}", str(PROGRAM_LIMIT_S), self._program)
        line = msgspec.json.encode(event) + b"\n"
        return run_timeout(argv, PROGRAM_LIMIT_S + _KILL_AFTER_S, line, env=variables)


def _key(event: Event) -> _Key:
    return event.kind, event.subject


def _quoted(events: list[Event]) -> str:
    firsts: dict[_Key, str] = {}
    for each in events:
        firsts.setdefault(_key(each), each.message)
    quoted = list(firsts.values())[:_QUOTED_MAX]
    if more := len(events) - len(quoted):
        quoted.append(f"{more} more: see `vastskyctl events`")
    return " | ".join(quoted)


def _write(name: str, value: object) -> None:
    try:
        with new_file(name) as output:
            output.write(msgspec.json.encode(value))
    except OSError as error:  # a full system disk must not stop notifications
        say(f"cannot write {name}: {error.strerror}", err=True)


def _event(severity: Severity, kind: str, subject: str, message: str) -> Event:
    return Event(
        number=0, time_s=time.time(), severity=severity, kind=kind, subject=subject, message=message
    )
