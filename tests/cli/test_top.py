"""Tests the page of `vastskyctl top`, its rates, and the command on a terminal."""

import io
import re
import signal
from dataclasses import dataclass
from itertools import pairwise

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.cells import cell_len
from rich.console import Console

from tests.cli.conftest import Run
from tests.cli.terminal_fixtures import Terminal
from tests.dbus.fake_cluster import (
    DISKS,
    EVENTS,
    GIB,
    LOAD,
    NODES,
    STATUS,
    VOLUMES,
    FakeCluster,
    job,
)
from vastskyd.cli.output.dashboard import RATE_SAMPLES, Rates, Sample, page
from vastskyd.model.api import requests
from vastskyd.model.api.views import ClusterLoad
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.errors import UnreachableError
from vastskyd.model.ids import DiskId, JobId, NodeId
from vastskyd.model.record import Record


def sample(time_s: float = 0.0, *jobs: Job, **other: object) -> Sample:
    of = {"status": STATUS, "nodes": NODES, "disks": DISKS, "volumes": VOLUMES, "events": EVENTS}
    return Sample(time_s=time_s, jobs=jobs, **({**of, "load": LOAD} | other))  # type: ignore[arg-type]


def copying(done_bytes: int, message: str = "") -> Job:
    begun = job(JobKind.REBUILD, done_bytes=done_bytes, total_bytes=100 * GIB, message=message)
    return msgspec.structs.replace(begun, segment=3)


def drawn(
    of: Sample,
    rates: Rates | None = None,
    *,
    columns: int = 100,
    height: int = 40,
    note: str = "",
) -> str:
    console = Console(record=True, file=io.StringIO(), width=columns, height=height)
    console.print(page(of, rates or Rates(), columns=columns, height=height, note=note))
    return "\n".join(line.rstrip() for line in console.export_text().splitlines())


def test_screen_layout() -> None:
    rates = Rates()
    rates.add(sample(0, copying(GIB)))
    now = sample(10, copying(3 * GIB, message="[red]x"))
    rates.add(now)
    said = re.sub(r"\d{4}-\d\d-\d\d \d\d:", "2023-11-14 22:", drawn(now, rates))  # any time zone
    assert said == (
        """\
demo  degraded  volumes 1/2 healthy  nodes 2/3  disks 2/2  3.0 GiB of 8.0 EiB free
  volume data has lost a leg on store2

VOLUME  HEALTH    SIZE     LAYOUT  MAY FAIL  HEAD  STATE     IOPS  BYTES/S    LATENCY  MESSAGE
empty   unknown   1.0 GiB  linear                  creating
data    degraded  4.0 GiB  raid1             m1    attached  1200  128.0 MiB  1.50 ms  rebuilding

JOB           DONE                        LEFT   RATE         MESSAGE
rebuild data  3 %   ╸┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄  8 min  204.7 MiB/s  segment 3: [red]x

NODE    STATE              IOPS  BYTES/S    LATENCY  DISK IOPS  DISK BYTES/S  DISK LATENCY
store2  unreachable 5 min
m1      online             1200  128.0 MiB  1.50 ms

DISK         STATE   SIZE       USED                        IOPS  BYTES/S  LATENCY  MESSAGE
m1:/dev/sdb  online  100.0 GiB  50 %  ━━━━━━━━━━┄┄┄┄┄┄┄┄┄┄  0     0 B      -

TIME                 SEVERITY  EVENT
2023-11-14 22:13:25  warning   thing 5 happened
2023-11-14 22:13:24  warning   thing 4 happened
2023-11-14 22:13:23  warning   thing 3 happened
2023-11-14 22:13:22  warning   thing 2 happened
2023-11-14 22:13:21  warning   thing 1 happened"""
    )


def test_stale_data_is_marked() -> None:
    assert drawn(sample(), note="this is from 4 s ago").splitlines()[2] == "this is from 4 s ago"


def test_empty_tables_are_omitted() -> None:
    nothing = sample(nodes=(), disks=(), volumes=(), events=())
    assert len(drawn(nothing).splitlines()) == 2


def test_urgent_rows_are_shown_first() -> None:
    well = tuple(msgspec.structs.replace(NODES[0], id=NodeId(f"n{n}")) for n in range(30))
    disks = tuple(msgspec.structs.replace(DISKS[0], id=DiskId(f"d{n}")) for n in range(30))
    failed = msgspec.structs.replace(DISKS[0], path="/dev/zz", state="failed")
    said = drawn(sample(nodes=(*well, NODES[1]), disks=(*disks, failed)), height=24)
    assert "store2" in said
    assert "m1:/dev/zz" in said
    assert "more\n" in said


def test_long_problem_list_is_truncated() -> None:
    problems = tuple(f"problem {n}" for n in range(99))
    status = msgspec.structs.replace(STATUS, problems=problems)
    lines = drawn(sample(status=status), height=24).splitlines()
    assert len(lines) <= 24
    assert "  ... 94 more problems" in lines
    assert any("NODE" in line for line in lines)


@given(
    st.integers(0, 30), st.integers(0, 30), st.integers(0, 30), st.integers(0, 9),
    st.integers(4, 60),
)  # fmt: skip
def test_layout_fits_the_screen(
    nodes: int, disks: int, volumes: int, problems: int, height: int
) -> None:
    of = sample(
        status=msgspec.structs.replace(STATUS, problems=("p",) * problems),
        nodes=NODES[:1] * nodes,
        disks=DISKS[:1] * disks,
        volumes=VOLUMES[:1] * volumes,
    )
    lines = drawn(of, height=height, note="x").splitlines()
    assert len(lines) <= height


# No name contains another one, or occurs in other texts of the page.
NAMES = st.text("0123456789-", min_size=10, max_size=60).map("v{}e".format)
PATHS = st.builds(
    "/dev/disk/by-id/v{}{}".format,
    st.text("0123456789-", max_size=60),
    st.text("abcdef", min_size=6, max_size=6),
)
TEXTS = st.text("AB C/:\u540d\u0301\t\x1b", max_size=120)  # wide, combining and control characters
HEALTHS = ("redundant", "rebuilding", "degraded", "stalled", "unavailable", "unknown")


def views[T: Record](
    one: T, by: str, **members: st.SearchStrategy[object]
) -> st.SearchStrategy[list[T]]:
    many = st.builds(msgspec.structs.replace, st.just(one), **members)
    return st.lists(many, max_size=8, unique_by=lambda each: getattr(each, by)[-6:])


SNAPSHOTS = st.builds(
    lambda jobs, texts, **others: sample(
        1.0, *jobs, **{name: tuple(some) for name, some in others.items()},
        status=msgspec.structs.replace(STATUS, problems=tuple(texts)),
        events=tuple(msgspec.structs.replace(EVENTS[0], message=text) for text in texts),
    ),
    texts=st.lists(TEXTS, max_size=4),
    volumes=views(VOLUMES[0], "name", name=NAMES, health=st.sampled_from(HEALTHS), message=TEXTS,
                  head=st.just("m1")),
    nodes=views(NODES[1], "id", id=NAMES,
                state=st.sampled_from(("online", "unreachable", "joining"))),
    disks=views(DISKS[0], "path", node=NAMES, path=PATHS, message=TEXTS,
                state=st.sampled_from(("online", "failed", "failing", "unreachable"))),
    jobs=views(copying(GIB), "about", about=NAMES, message=TEXTS,
               kind=st.sampled_from((JobKind.REBUILD, JobKind.CREATE))),
)  # fmt: skip


@dataclass
class Shown:
    """A section of the page. `names` has no blanks: long names are broken over several lines."""

    names: str
    text: str
    hidden: int
    hidden_urgent: int


def section(lines: list[str], title: str) -> Shown | None:
    titles = ("VOLUME ", "JOB ", "NODE ", "DISK ", "TIME ")
    starts = [at for at, line in enumerate(lines) if line.startswith(titles)]
    for at, end in pairwise([*starts, len(lines)]):
        if lines[at].startswith(f"{title} "):
            said = "\n".join(lines[at + 1 : end])
            more = re.search(r"^\.\.\. (\d+) more(?:, (\d+) of them)?", said, re.M)
            hidden, urgent = more.groups(default="0") if more else ("0", "0")
            name_width = re.match(r"\w+ +", lines[at]).end()  # type: ignore[union-attr]
            names = "".join(line[:name_width] for line in lines[at + 1 : end])
            return Shown("".join(names.split()), said, int(hidden), int(urgent))
    return None


def expected(of: Sample) -> dict[str, list[tuple[bool, str, str]]]:
    """Of each row: whether it is urgent, its name and its state."""
    return {
        "VOLUME": [(v.health != "redundant", v.name, v.health) for v in of.volumes],
        "JOB": [(j.kind is JobKind.REBUILD, f"{j.kind}{j.about}", "1 %") for j in of.jobs],
        "NODE": [(n.state != "online", n.id, n.state) for n in of.nodes],
        "DISK": [(d.state != "online", f"{d.node}:{d.path}", d.state) for d in of.disks],
    }


@given(SNAPSHOTS, st.integers(60, 220), st.integers(4, 70))
def test_urgent_rows_come_first_with_untruncated_names(
    of: Sample, columns: int, height: int
) -> None:
    lines = drawn(of, columns=columns, height=height).splitlines()
    assert len(lines) <= height
    assert all(cell_len(line) <= columns for line in lines)
    others_shown = urgent_hidden = 0
    for title, rows in expected(of).items():
        shown = section(lines, title)
        if shown is None:
            continue
        there = [row for row in rows if row[1] in shown.names]
        assert all(state in shown.text for _, _, state in there)
        assert len(there) == len(rows) - shown.hidden, "each row that is shown, whole"
        urgent_there = sum(urgent for urgent, _, _ in there)
        assert sum(urgent for urgent, _, _ in rows) - urgent_there == shown.hidden_urgent
        others_shown += len(there) - urgent_there
        urgent_hidden += shown.hidden_urgent
        order = [urgent for _, urgent in sorted((shown.names.index(n), u) for u, n, _ in there)]
        assert order == sorted(order, reverse=True)
    assert not (others_shown and urgent_hidden)


@pytest.mark.parametrize("columns", [60, 80, 100, 132, 200])
def test_volumes_are_sorted_by_urgency(columns: int) -> None:
    many = tuple(
        msgspec.structs.replace(VOLUMES[0], name=f"v-{health}", health=health) for health in HEALTHS
    )
    status = msgspec.structs.replace(STATUS, name="a-cluster-with-quite-a-name", health="critical")
    said = drawn(sample(volumes=many, status=status), columns=columns)
    names = re.findall(r"^v-(\w+)", said, re.M)
    assert names == ["unavailable", "stalled", "unknown", "degraded", "rebuilding", "redundant"]
    first = said.splitlines()[0]
    assert first.startswith("a-cluster-with-quite-a-name  critical  volumes 1/2")
    assert ("free" in first) == (columns >= 100)


def test_messages_are_complete_if_there_is_space() -> None:
    """Messages are cut only if urgent rows would be hidden otherwise."""
    why = "segment 0: writes wait for store2:/dev/disk/by-id/ata-WDC_WD30EFRX-68EUZN0_WD-WCC4N0"
    stalled = [
        msgspec.structs.replace(VOLUMES[0], name=f"v{n}", health="stalled", message=why)
        for n in range(6)
    ]
    loose = drawn(sample(volumes=(stalled[0],)), columns=80)
    assert "_WD-WCC4N0" in loose
    tight = drawn(sample(volumes=tuple(stalled)), columns=80, height=20)
    assert tight.count("stalled") == 6
    assert "_WD-WCC4N0" not in tight
    assert "\n\n" not in tight


def test_the_managers_rate_is_used_until_one_is_measured() -> None:
    fast = msgspec.structs.replace(copying(50 * GIB), rate_bytes=GIB)
    assert re.search(r"50 % .* 50 s +1\.0 GiB/s", drawn(sample(0, fast)))


@given(st.integers(0, GIB), st.integers(2, 3 * RATE_SAMPLES))
def test_a_steady_rate_is_measured_exactly(speed: int, looks: int) -> None:
    rates = Rates()
    assert rates.of(JobId("j1")) is None
    for look in range(looks):
        rates.add(sample(2.0 * look, copying(2 * look * speed)))
    assert rates.of(JobId("j1")) == pytest.approx(speed)


def test_a_rate_forgets_old_and_ended_jobs() -> None:
    rates = Rates()
    for look in range(RATE_SAMPLES):
        rates.add(sample(look, copying(look * GIB)))
    rates.add(sample(99, copying(0)))
    assert rates.of(JobId("j1")) is None, "the job started over"
    rates.add(sample(100, copying(7)))
    assert rates.of(JobId("j1")) == 7
    rates.add(sample(101))
    rates.add(sample(102, copying(9)))
    assert rates.of(JobId("j1")) is None, "ended jobs are forgotten"


def test_top_runs_on_a_terminal(cluster: FakeCluster) -> None:
    with Terminal("top") as terminal:
        terminal.read_until("thing 1 happened")
        assert "\x1b[?1049h" in terminal.said
        cluster.fault = UnreachableError("the manager did not answer")
        terminal.read_until("the manager did not answer; last updated")
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.finish() == 130
        assert "\x1b[?1049l" in terminal.said, "the former screen is back"
        assert "Traceback" not in terminal.said


def test_sigterm_restores_the_screen(cluster: FakeCluster) -> None:
    """As with timeout(1)."""
    with Terminal("top") as terminal:
        terminal.read_until("thing 1 happened")
        terminal.process.send_signal(signal.SIGTERM)
        assert terminal.finish() == 128 + signal.SIGTERM
        assert "\x1b[?1049l" in terminal.said
        assert terminal.said.rindex("\x1b[?25h") > terminal.said.rindex("\x1b[?25l"), "the cursor"
        assert "Traceback" not in terminal.said


def test_top_needs_a_terminal(run: Run, cluster: FakeCluster) -> None:
    done = run("top")
    assert done.exit_code == 2
    assert "vastskyctl status --watch" in done.stderr
    assert not cluster.asked


def test_the_busiest_volumes_follow_the_urgent_ones() -> None:
    healths = {"calm": "redundant", "busy": "redundant", "lost": "unknown"}
    volumes = tuple(
        msgspec.structs.replace(VOLUMES[0], id=name, name=name, health=health, message="")
        for name, health in healths.items()
    )
    loads = (
        msgspec.structs.replace(LOAD.volumes[0], id=name, iops=iops)
        for name, iops in (("busy", 9), ("calm", 0))
    )
    said = drawn(sample(volumes=volumes, load=ClusterLoad(volumes=tuple(loads))), columns=80)
    rows = re.findall(r"^(calm|busy|lost) .* m1 +(?:attached +)?(\S+)", said, re.M)
    assert rows == [("lost", "?"), ("busy", "9"), ("calm", "0")]


def test_json_has_one_measurement(run: Run, cluster: FakeCluster) -> None:
    printed = run("top", "--json", "--sort", "latency").stdout
    assert msgspec.json.decode(printed, type=ClusterLoad) == LOAD
    assert cluster.asked == [requests.ShowLoad(sort=requests.LoadOrder.LATENCY)]


def test_the_volume_list_measures_only_on_request(run: Run, cluster: FakeCluster) -> None:
    assert re.search(r"MAY FAIL +MESSAGE\n", run("volume", "list").stdout)
    assert [type(each) for each in cluster.asked] == [requests.ListVolumes]
    cluster.volumes = (
        msgspec.structs.replace(VOLUMES[1], name="a", thin=True),
        msgspec.structs.replace(VOLUMES[0], name="b", space_bytes=2 * GIB, space_used_bytes=GIB),
    )
    titles, first, second = run("volume", "list", "--sort", "iops").stdout.splitlines()
    assert re.search(r"MAY FAIL +USED +LAST BACKUP +IOPS +BYTES/S +LATENCY +MESSAGE$", titles)
    assert re.match(r"b .* 1\.0 GiB +- +1200 +128\.0 MiB +1\.50 ms +rebuilding$", first)
    assert re.match(r"a .* \?( +-){5}$", second)
