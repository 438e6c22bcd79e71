"""Runs the administrator's program for events, lasting problems and their end (`events --exec`)."""

import os
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path

import msgspec

from vastskyd.cli.client import Client
from vastskyd.cli.incidents import CAUSES, EFFECTS, Incident, Key
from vastskyd.cli.new_file import new_file
from vastskyd.cli.output.text import cell, say
from vastskyd.cli.time_limit import run_timeout
from vastskyd.model.api import requests, views
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.cluster.events import Event, Severity
from vastskyd.model.errors import FailedError, InvalidError, VastskyError

POLL_S = 10.0
LASTING_S = 60.0
PROGRAM_LIMIT_S = 60.0
ATTEMPT_DELAYS_S = (0.0, 10.0, 60.0, 300.0)
_KILL_AFTER_S = 5
_CURSOR_MAX_BYTES = 4096
# These events begin the problem of the same kind, which may end before the next poll.
_BEGINNINGS = (
    ProblemKind.NODE_UNREACHABLE,
    ProblemKind.DISK_MISSING,
    ProblemKind.DISK_SLOW,
    ProblemKind.DISK_HUNG,
)
# One failure causes these for hours, as writes or repairs reach further segments and volumes.
_PACED = ("leg-lost", "mending-ended")
PACE_S = 3600.0
# One failure causes these events for many segments or volumes at once.
_COMBINED = (
    "attach-failed", "backup-failed", "cache-lost", "leg-damaged", "mending-failed", "move-failed",
    "sector-repaired", "snapshot-failed", "standby-failed",
)  # fmt: skip
_CAUSE_WAIT_S = 2 * LASTING_S  # a head loses a leg before the manager knows why
_QUOTED_MAX = 20
_HELD_MAX = 10_000

_Cursor = tuple[int, float]
"""An event's number and time. Numbers are reused after the database was restored or rebuilt."""


class Notifier:
    def __init__(self, program: Path, wanted: requests.ListEvents, file: Path | None) -> None:
        self._program, self._wanted, self._file = program.absolute(), wanted, file
        self._cursor: _Cursor | None = None
        self._problems: dict[Key, Event] = {}
        self._since_s: dict[Key, float] = {}
        # The problems that were sent: their notification, and when each was last seen.
        self._open: dict[Key, tuple[Event, float]] = {}
        # By kind: when the next notification may be sent, and the events that wait for it.
        self._next_s: dict[str, float] = {}
        self._waiting: dict[str, list[Event]] = {}
        self._incidents: dict[Key, Incident] = {}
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
            self._waiting.setdefault(event.kind, []).append(event)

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
        is_answered, is_complete, events = False, False, []
        try:
            events = self._new_events(client)
            found = client.ask(requests.ShowStatus(brief=True), views.ClusterStatus).worst_problems
            is_answered = True
            is_complete = len(found) < views.WORST_MAX or found[-1].severity is Severity.INFO
        except VastskyError as error:
            message = f"{os.uname().nodename}: {error.message}"
            found = (views.Problem.of(ProblemKind.CLUSTER_UNREACHABLE, message),)
        levels = list(Severity)[list(Severity).index(self._wanted.severity) :]
        problems: dict[Key, list[views.Problem]] = {}
        for each in found:
            if each.severity in levels:
                problems.setdefault(_key(each), []).append(each)
        self._problems = {key: _as_event(group) for key, group in problems.items()}
        self._since_s = {key: self._since_s.get(key, now_s) for key in problems}
        if is_answered:
            self._follow_incidents(events, found, now_s, is_complete=is_complete)
        self._send_events(events, now_s)
        self._send_problems((group[0] for group in problems.values()), now_s)
        for key, (sent, seen_s) in list(self._open.items()):
            is_degraded = sent.kind == ProblemKind.VOLUME_DEGRADED
            is_grouped = is_degraded and any(each.volumes for each in found)
            is_known = is_complete or sent.kind == ProblemKind.CLUSTER_UNREACHABLE
            is_hidden = is_grouped or not is_known
            if key in problems or is_hidden or _has_other_cause(sent, found):
                self._open[key] = sent, now_s
            elif now_s - seen_s >= LASTING_S:
                self._resolve(key, now_s)
        lasting = {*map(_key, found), *self._open}
        for incident in list(self._incidents.values()):
            if is_answered and incident.key not in lasting:
                self._end(incident, now_s)
            elif incident.is_summary_due(now_s) or len(incident.held) >= _HELD_MAX:
                self._send_summary(incident, now_s)
            if incident.is_receding:  # a further failure is news, even if an old one remains
                incident.summaries, incident.summary_s, incident.is_receding = 0, now_s, False
        self._send_waiting(now_s)
        self._save_held()

    # --- problems -------------------------------------------------------------------------

    def _has_lasted(self, key: Key, now_s: float) -> bool:
        return now_s - self._since_s[key] >= LASTING_S

    def _is_unclaimed(self, key: Key) -> bool:
        is_effect = any(key in each.problems for each in self._incidents.values())
        return key not in self._open and not is_effect

    def _send_problems(self, problems: Iterable[views.Problem], now_s: float) -> None:
        groups: dict[tuple[str, Severity, str], list[Event]] = {}
        for each in sorted(problems, key=lambda p: p.kind not in CAUSES):
            if self._is_unclaimed(key := _key(each)) and self._has_lasted(key, now_s):
                is_volume = each.subject_type is views.SubjectType.VOLUME
                own = each.cause if is_volume else each.subject
                groups.setdefault((each.kind, each.severity, own), []).append(self._problems[key])
        for group in groups.values():
            self._report(group, now_s)

    def _resolve(self, key: Key, now_s: float) -> None:
        """Problems that were sent together get one all-clear, when the last of them has ended."""
        sent, _ = self._open.pop(key)
        if any(_key(other) == _key(sent) for other, _ in self._open.values()):
            return
        message = f"resolved: {sent.message}"
        all_clear = _event(
            Severity.INFO, f"{sent.kind}-resolved", sent.subject, message, sent.cause
        )
        incident = self._incidents.get(key)
        if incident is None:
            self._send(all_clear)
            return
        for each in incident.problems.keys() & self._problems.keys():
            self._hold(incident, each)
        if incident.held and incident.summaries_left() > 0:
            self._send_summary(incident, now_s)
        self._send_with_held(incident, all_clear)
        self._end(incident, now_s)

    # --- incidents ------------------------------------------------------------------------

    def _follow_incidents(
        self,
        events: list[Event],
        found: Sequence[views.Problem],
        now_s: float,
        *,
        is_complete: bool,
    ) -> None:
        """Opens incidents, and assigns to them the problems that they explain."""
        for key in map(_key, events):
            # A full status prevents the all-clear, so this may be a new failure.
            if (old := self._incidents.get(key)) and now_s - old.unlisted_s >= LASTING_S:
                self._end(old, now_s)
                self._incidents[key] = Incident(key, now_s)
        signs = (*events, *self._problems.values())
        causes = [_key(each) for each in signs if each.kind in CAUSES or each.cause]
        for key in sorted(causes, key=lambda each: each[0] in EFFECTS):
            if not self._is_unclaimed(key):
                continue
            if not self._incident_of(key, now_s):
                self._incidents.setdefault(key, Incident(key, now_s))
            elif key in self._incidents:
                self._end(self._incidents[key], now_s)
        for each in self._incidents.values():
            each.observe(found, now_s, is_complete=is_complete)
            for key in each.problems.keys() - self._problems.keys() if is_complete else ():
                del each.problems[key]  # it is new when it returns
        for key in filter(self._is_unclaimed, self._problems):
            if incident := self._incident_of(key, now_s):
                incident.problems[key] = False
        for each in self._incidents.values():
            for key in self._problems:
                if key in each.problems and self._has_lasted(key, now_s):
                    self._hold(each, key)

    def _incident_of(self, key: Key, now_s: float) -> Incident | None:
        """Returns the latest incident that explains the warning."""
        return next((i for i in reversed(self._incidents.values()) if i.explains(key, now_s)), None)

    def _hold(self, incident: Incident, problem: Key) -> None:
        if not incident.problems[problem]:
            incident.problems[problem] = True
            incident.held.append(self._problems[problem])

    def _end(self, incident: Incident, now_s: float) -> None:
        """What it has not sent is sent separately. So are its problems that last another hour."""
        del self._incidents[incident.key]
        unsent = {_key(each) for each in incident.held}
        for key in incident.problems.keys() - unsent if incident.sent else ():
            self._since_s[key] = now_s + PACE_S  # resyncs and backups catch up
        for event in incident.held:
            if event.number or _key(event) not in self._problems:
                self._waiting.setdefault(event.kind, []).append(event)

    def _send_summary(self, incident: Incident, now_s: float) -> None:
        """It has the cause's kind and subject, so that the cause's all-clear applies to it."""
        cause = incident.sent or incident.held[0]
        summary = msgspec.structs.replace(cause, number=0, time_s=time.time(), user="")
        if self._send_with_held(incident, summary):
            incident.count_summary(now_s)
        else:
            incident.summary_s = now_s + PACE_S

    def _send_with_held(self, incident: Incident, event: Event) -> bool:
        """All but an all-clear also list the incident's other current problems."""
        unsent, is_clear = {_key(each) for each in incident.held}, event.severity is Severity.INFO
        keys = unsent & incident.problems.keys() if is_clear else incident.problems.keys()
        current = [each for key, each in self._problems.items() if key in keys]
        earlier: dict[str, list[Event]] = {}
        for each in incident.held:
            if each.number or _key(each) not in self._problems:
                earlier.setdefault(each.kind, []).append(each)
        parts = [event.message, *([f"currently: {_quoted(current)}"] if current else [])]
        parts += [f"earlier: {_quoted(each)}" for each in earlier.values()]
        severity = _worst([event, *current, *incident.held])
        sent = msgspec.structs.replace(event, severity=severity, message=" | ".join(parts))
        if is_sent := self._send(sent):
            incident.held = []
            incident.problems |= dict.fromkeys(map(_key, current), True)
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
        groups: dict[tuple[str, Severity, str], list[Event]] = {}
        for event in events:
            groups.setdefault((event.kind, event.severity, event.cause), []).append(event)
            if event.kind == "leg-lost" and event.kind not in self._waiting:
                due_s = max(self._next_s.get(event.kind, 0), now_s + _CAUSE_WAIT_S)
                self._next_s[event.kind] = due_s
            if event.kind in EFFECTS:
                self._waiting.setdefault(event.kind, []).append(event)
        self._assign_waiting(now_s)
        for event in events:
            kind = event.kind
            group = (
                groups.pop((kind, event.severity, event.cause), [])
                if kind in _COMBINED
                else [event]
            )
            incident = self._incidents.get(_key(event))
            # Each new leader reports an absent host again.
            if (event.cause or kind == ProblemKind.NODE_UNREACHABLE) and incident and incident.sent:
                incident.held += group
            elif group and kind not in EFFECTS:
                self._report(group, now_s)
            self._save_held()
            self._advance((event.number, event.time_s))

    def _assign_waiting(self, now_s: float) -> None:
        waiting, self._waiting = self._waiting, {}
        for event in chain(*waiting.values()):
            if incident := self._incident_of(_key(event), now_s):
                incident.held.append(event)
            else:
                self._waiting.setdefault(event.kind, []).append(event)

    def _send_waiting(self, now_s: float) -> None:
        self._assign_waiting(now_s)  # an incident may have ended
        for kind, events in list(self._waiting.items()):
            if now_s >= self._next_s.get(kind, now_s) or len(events) >= _HELD_MAX:
                self._report(self._waiting.pop(kind), now_s)

    def _report(self, events: list[Event], now_s: float) -> None:
        """Sends one notification for events of one kind. If that fails, lasting problems among them
        are sent again later."""
        sent = msgspec.structs.replace(events[0], severity=_worst(events), message=_quoted(events))
        if sent.kind in _PACED:
            self._next_s[sent.kind] = now_s + PACE_S
        incident = self._incidents.get(_key(sent))
        is_sent = self._send_with_held(incident, sent) if incident else self._send(sent)
        if incident and is_sent:
            incident.begin(sent, now_s)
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
        of_incidents = (each.held for each in self._incidents.values())
        if (held := list(chain(*self._waiting.values(), *of_incidents))) != self._saved:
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


def _key(sign: Event | views.Problem) -> Key:
    return sign.kind, sign.cause or sign.subject


def _has_other_cause(sent: Event, found: Iterable[views.Problem]) -> bool:
    """Returns whether the notification's subject still has the problem, under another key."""
    same = (each for each in found if (each.kind, each.subject) == (sent.kind, sent.subject))
    return any(each.cause != sent.cause for each in same)


def _as_event(problems: list[views.Problem]) -> Event:
    """Problems with the same key are one problem, which lasts as long as any of them."""
    events = [_event(p.severity, p.kind, p.subject, p.message, p.cause) for p in problems]
    return (
        msgspec.structs.replace(events[0], message=_quoted(events))
        if events[0].cause
        else events[-1]
    )


def _worst(events: list[Event]) -> Severity:
    return max((each.severity for each in events), key=list(Severity).index)


def _quoted(events: list[Event]) -> str:
    firsts: dict[tuple[str, str], str] = {}
    for each in events:
        firsts.setdefault((each.kind, each.subject), each.message)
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


def _event(severity: Severity, kind: str, subject: str, message: str, cause: str = "") -> Event:
    return Event(
        number=0,
        time_s=time.time(),
        severity=severity,
        kind=kind,
        subject=subject,
        message=message,
        cause=cause,
    )
