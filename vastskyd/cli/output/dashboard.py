"""Lays out the screen of `vastskyctl top`.

Sections are ordered by importance, and each lists the rows that need attention first. A small
screen shows only those rows.
"""

import operator
from collections import deque
from collections.abc import Iterable, Sequence

import click
import msgspec
from rich.console import Group
from rich.text import Text

from vastskyd.cli.output.load import Loads, load_columns
from vastskyd.cli.output.node import node_state
from vastskyd.cli.output.table import Column, Row, lay_out
from vastskyd.cli.output.text import cell, format_share, format_time, paint
from vastskyd.cli.output.volume import health, layout_cell, may_fail_cell, raw_cell, state_cell
from vastskyd.cli.output.wrap import width
from vastskyd.model.api import views
from vastskyd.model.cluster.events import Event
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.ids import JobId
from vastskyd.model.times import format_duration
from vastskyd.model.units import format_size

RATE_SAMPLES = 8
_BAR_WIDTH = 20
_WIDE = 100  # narrower screens show times without the year


class Sample(msgspec.Struct, frozen=True):
    """The state of the cluster at `time_s` of the monotonic clock."""

    time_s: float
    status: views.ClusterStatus
    nodes: tuple[views.NodeView, ...]
    disks: tuple[views.DiskView, ...]
    volumes: tuple[views.VolumeView, ...]
    jobs: tuple[Job, ...]
    events: tuple[Event, ...]
    load: views.ClusterLoad


class Rates:
    """Measures the throughput of running jobs over the most recent samples."""

    def __init__(self) -> None:
        self._samples: dict[JobId, deque[tuple[float, int]]] = {}

    def add(self, sample: Sample) -> None:
        before = self._samples
        self._samples = {}
        for job in sample.jobs:
            samples = before.get(job.id, deque(maxlen=RATE_SAMPLES))
            if samples and job.done_bytes < samples[-1][1]:
                samples.clear()  # the job started over
            samples.append((sample.time_s, job.done_bytes))
            self._samples[job.id] = samples

    def of(self, job: JobId) -> float | None:
        """Returns bytes per second; None before there are two samples."""
        samples = self._samples.get(job)
        if not samples or samples[-1][0] <= samples[0][0]:
            return None
        return (samples[-1][1] - samples[0][1]) / (samples[-1][0] - samples[0][0])


class Section(msgspec.Struct, frozen=True):
    """A table whose first `urgent` rows need attention. `urgent_state` describes these rows: "not
    online", for example."""

    columns: tuple[Column, ...]
    rows: tuple[Row, ...]
    urgent: int = 0
    urgent_state: str = ""

    def lines(self, table: Sequence[Sequence[str]], shown: int) -> list[str]:
        """Returns the titles, the first `shown` rows, and a line with the number of hidden rows.
        `table` has the lines of the titles and of each row."""
        if not shown:
            return []
        lines = [line for row in table[: shown + 1] for line in row]
        if hidden := len(self.rows) - shown:
            urgent = f", {self.urgent - shown} of them {self.urgent_state}"
            lines.append(f"... {hidden} more{urgent if self.urgent > shown else ''}")
        return lines


def page(sample: Sample, rates: Rates, *, columns: int, height: int, note: str = "") -> Group:
    """Returns at most `height` lines of at most `columns` characters. `height` is at least 4."""
    header = _header(sample.status, note, columns, most=max(1, height // 4))
    sections = (
        _volumes(sample.volumes, Loads(sample.load.volumes)),
        _jobs(sample.jobs, rates),
        _nodes(sample.nodes, Loads(sample.load.heads), Loads(sample.load.storage)),
        _disks(sample.disks, Loads(sample.load.disks)),
        _events(sample.events, columns),
    )
    lines = _fill([each for each in sections if each.rows], columns, height - len(header))
    return Group(*(_one_line(line) for line in (*header, *lines)))


def _fill(sections: Sequence[Section], columns: int, height: int) -> list[str]:
    """Returns the lines of all sections, in a compact layout if urgent rows would not fit
    otherwise."""
    lines, complete = _arrange(sections, columns, height, blanks=1, message_lines=3)
    if not complete:
        lines, _ = _arrange(sections, columns, height, blanks=0, message_lines=1)
    return lines


def _arrange(
    sections: Sequence[Section], columns: int, height: int, *, blanks: int, message_lines: int
) -> tuple[list[str], bool]:
    """Returns the rows that fit, and whether they include all urgent rows."""
    tables = [lay_out(each.columns, each.rows, columns, message_lines) for each in sections]

    def lines(shown: Sequence[int]) -> list[str]:
        parts = map(Section.lines, sections, tables, shown)
        return [line for part in parts if part for line in ([""] * blanks + part)]

    # Urgent rows before others. Among equals, the first row of every section before second rows.
    order = sorted(
        (row >= section.urgent, row, at)
        for at, section in enumerate(sections)
        for row in range(len(section.rows))
    )
    shown = [0] * len(sections)
    for _, _, at in order:
        more = [*shown[:at], shown[at] + 1, *shown[at + 1 :]]
        if len(lines(more)) > height:
            break
        shown = more
    return lines(shown), all(map(operator.ge, shown, (each.urgent for each in sections)))


def _one_line(line: str) -> Text:
    text = Text.from_ansi(line)
    text.no_wrap = True
    text.overflow = "ellipsis"
    return text


def _header(status: views.ClusterStatus, note: str, columns: int, *, most: int) -> list[str]:
    """Returns the summary, up to `most` lines of problems, and the note."""
    problems = [f"  {_text(problem)}" for problem in status.problems[:most]]
    if len(status.problems) > most:
        problems[most - 1 :] = [f"  ... {len(status.problems) - most + 1} more problems"]
    lines = [_summary(status, columns), *(click.style(each, fg="yellow") for each in problems)]
    return [*lines, click.style(_text(note), fg="red", bold=True)] if note else lines


def _summary(status: views.ClusterStatus, columns: int) -> str:
    """Returns the line with health and counts, shortened on a narrow screen."""
    free, capacity = format_size(status.free_bytes), format_size(status.capacity_bytes)
    volumes = f"volumes {status.count_healthy()}/{status.volumes}"
    nodes = f"nodes {status.nodes_online}/{status.nodes}"
    disks = f"disks {status.disks_online}/{status.disks}"
    named = (click.style(_text(status.name), bold=True), paint(status.health))
    whole = (*named, f"{volumes} healthy", nodes, disks, f"{free} of {capacity} free")
    brief = (*named, volumes, nodes, disks, f"{free} free")
    variants = ("  ".join(each) for each in (whole, *(brief[:n] for n in range(6, 1, -1))))
    return next((each for each in variants if width(each) <= columns), "  ".join(named))


def _rank(word: str, urgent: Sequence[str], normal: str) -> int:
    """Returns a sort key: states in `urgent` come first, in that order, and `normal` comes last."""
    if word in urgent:
        return urgent.index(word)
    return len(urgent) + (word == normal)


_HEALTHS = ("unavailable", "stalled", "unknown", "degraded", "rebuilding")


def _volumes(volumes: Iterable[views.VolumeView], loads: Loads) -> Section:
    ordered = loads.sort(volumes)
    ordered.sort(
        key=lambda v: (_rank(v.health, _HEALTHS, "redundant"), not v.errors, not v.message)
    )
    rows = tuple(
        (
            _text(volume.name), health(volume), format_size(volume.size_bytes),
            raw_cell(volume), layout_cell(volume), may_fail_cell(volume),
            _text(volume.head), state_cell(volume),
            *loads.cells(volume.id, in_use=volume.head), _text(volume.message),
        )
        for volume in ordered
    )  # fmt: skip
    columns = (
        Column("VOLUME"), Column("HEALTH"), Column("SIZE", spare=3), Column("RAW", spare=6),
        Column("LAYOUT", spare=5), Column("MAY FAIL", spare=4), Column("HEAD", spare=1),
        Column("STATE", spare=2), *load_columns(spare=1), Column("MESSAGE", least=40),
    )  # fmt: skip
    unhealthy = sum(not volume.is_healthy() for volume in ordered)
    return Section(columns, rows, unhealthy, "unhealthy")


_REPAIRS = (JobKind.REBUILD, JobKind.RETIRE)


def _jobs(jobs: Iterable[Job], rates: Rates) -> Section:
    running = [job for job in jobs if job.state is JobState.RUNNING]
    running.sort(key=lambda job: (job.kind not in _REPAIRS, not job.total_bytes, job.started_s))
    rows = tuple(
        (
            _text(f"{job.kind} {job.about}"), format_share(job.done_bytes, job.total_bytes) or "-",
            _bar(job.done_bytes, job.total_bytes), *_time_left_and_rate(job, rates.of(job.id)),
            _message(job),
        )
        for job in running
    )  # fmt: skip
    columns = (
        Column("JOB"), Column("DONE"), Column("", spare=3), Column("LEFT"),
        Column("RATE", spare=1), Column("MESSAGE", spare=2, least=16),
    )  # fmt: skip
    return Section(columns, rows, sum(job.kind in _REPAIRS for job in running), "repairs")


def _message(job: Job) -> str:
    segment = f"segment {job.segment}" if job.segment >= 0 else ""
    return ": ".join(filter(None, (segment, _text(job.message))))


def _time_left_and_rate(job: Job, rate: float | None) -> tuple[str, str]:
    """Falls back to the manager's rate until a rate has been measured locally."""
    rate = job.rate_bytes or None if rate is None else rate
    if rate is None or not job.total_bytes:
        return "-", "-"
    left_bytes = max(job.total_bytes - job.done_bytes, 0)
    left = format_duration(left_bytes / rate) if rate > 0 else "-"
    return left, f"{format_size(int(rate))}/s"


def _nodes(nodes: Iterable[views.NodeView], heads: Loads, storage: Loads) -> Section:
    ordered = sorted(heads.sort(storage.sort(nodes)), key=lambda node: node.state == "online")
    rows = tuple(
        (
            _text(node.id), node_state(node), ",".join(node.roles), _text(node.rack),
            *heads.cells(node.id, in_use=node.attached), *storage.cells(node.id, in_use=node.disks),
        )
        for node in ordered
    )  # fmt: skip
    columns = (
        Column("NODE"), Column("STATE"), Column("ROLES", spare=2), Column("RACK", spare=3),
        *load_columns(spare=1), *load_columns("DISK ", spare=1),
    )  # fmt: skip
    return Section(columns, rows, sum(node.state != "online" for node in ordered), "not online")


_DISK_STATES = ("failed", "missing", "failing", "unreachable")


def _disks(disks: Iterable[views.DiskView], loads: Loads) -> Section:
    ordered = loads.sort(disk for disk in disks if disk.id)
    ordered.sort(key=lambda d: (_rank(d.state, _DISK_STATES, "online"), not d.message))
    rows = tuple(
        (
            _text(f"{disk.node}:{disk.path}"), paint(disk.state), format_size(disk.size_bytes),
            format_share(disk.size_bytes - disk.free_bytes, disk.size_bytes),
            _bar(disk.size_bytes - disk.free_bytes, disk.size_bytes), *loads.cells(disk.id),
            _text(disk.message),
        )
        for disk in ordered
    )  # fmt: skip
    columns = (
        Column("DISK"), Column("STATE"), Column("SIZE", spare=3), Column("USED", spare=2),
        Column("", spare=4), *load_columns(spare=1), Column("MESSAGE", least=32),
    )  # fmt: skip
    return Section(columns, rows, sum(disk.state != "online" for disk in ordered), "not online")


def _events(events: Iterable[Event], columns: int) -> Section:
    newest_first = sorted(events, key=lambda event: -event.number)
    start = 0 if columns >= _WIDE else len("2026-")
    rows = tuple(
        (format_time(event.time_s)[start:], paint(event.severity), _text(event.message))
        for event in newest_first
    )
    return Section((Column("TIME"), Column("SEVERITY"), Column("EVENT", least=24)), rows)


def _text(text: str) -> str:
    """Removes control characters and colours from untrusted text."""
    return click.unstyle(cell(text))


def _bar(done_bytes: int, total_bytes: int) -> str:
    if not total_bytes:
        return ""
    halves = 2 * _BAR_WIDTH * min(done_bytes, total_bytes) // total_bytes
    return ("━" * (halves // 2) + "╸" * (halves % 2)).ljust(_BAR_WIDTH, "┄")
