"""Tables are complete in a pipe and fit the width of a terminal."""

import re

import click
import msgspec
from hypothesis import given
from hypothesis import strategies as st
from rich.cells import cell_len

from tests.cli.conftest import Run
from tests.cli.terminal_fixtures import Terminal
from tests.dbus.fake_cluster import VOLUMES, FakeCluster
from vastskyd.cli.output.table import Column, fit, lay_out

COLUMNS = (
    Column("NAME"), Column("SIZE", spare=2), Column("STATE"), Column("", spare=3),
    Column("HEAD", spare=1), Column("MESSAGE", least=16),
)  # fmt: skip
TEXTS = st.text("ab cdef/:\u540d\u0301\t", max_size=150)
ROWS = st.lists(
    st.tuples(
        st.from_regex(r"[A-Z]{1,64}", fullmatch=True), st.just("1.0 GiB"),
        st.sampled_from(("redundant", "unavailable")), st.just("━━━━"),
        st.from_regex(r"[a-z]{1,30}", fullmatch=True), TEXTS,
    ),
    max_size=6,
)  # fmt: skip


@given(ROWS, st.integers(50, 250), st.integers(1, 4))
def test_no_line_is_too_wide_and_no_name_or_state_is_truncated(
    rows: list[tuple[str, ...]], max_width: int, max_lines: int
) -> None:
    titles, *table = lay_out(COLUMNS, rows, max_width, max_lines)
    assert all(
        cell_len(click.unstyle(line)) <= max_width for lines in (titles, *table) for line in lines
    )
    second = min(
        at for name in ("SIZE", "STATE") if (at := click.unstyle(titles[0]).find(name)) > 0
    )
    for row, lines in zip(rows, table, strict=True):
        assert "".join(line[:second].strip() for line in lines) == row[0]
        assert row[2] in lines[0]


@given(ROWS, st.integers(50, 250))
def test_long_messages_wrap(rows: list[tuple[str, ...]], max_width: int) -> None:
    titles, *table = lay_out(COLUMNS, rows, max_width)
    start = cell_len(click.unstyle(titles[0]).partition("MESSAGE")[0])
    for row, lines in zip(rows, table, strict=True):
        assert "".join("".join(line[start:].split()) for line in lines) == "".join(row[-1].split())


@given(ROWS)
def test_in_a_pipe_each_row_is_one_whole_line(rows: list[tuple[str, ...]]) -> None:
    for row, (line,) in zip(rows, lay_out(COLUMNS, rows, None)[1:], strict=True):
        assert all(each.replace("\t", " ").rstrip() in line for each in row)


@given(st.lists(st.integers(1, 60), min_size=6, max_size=6), st.integers(1, 300))
def test_least_important_columns_are_dropped_first(wanted: list[int], max_width: int) -> None:
    wanted = [max(each, len(column.title)) for each, column in zip(wanted, COLUMNS, strict=True)]
    widths = fit(COLUMNS, wanted, max_width)
    assert all(got <= want for got, want in zip(widths, wanted, strict=True))
    left_out = {column.spare for column, got in zip(COLUMNS, widths, strict=True) if not got}
    assert left_out in (set(), {3}, {3, 2}, {3, 2, 1})
    if sum(wanted) + 2 * 5 <= max_width:
        assert widths == wanted
    assert widths[5] >= min(wanted[5], 8 if left_out == {3, 2, 1} else 16)


LONG = msgspec.structs.replace(
    VOLUMES[0], name="postgres-orders-replica", head="head-fra1-kvm-01",
    message="segment 0: 1 of 2 legs; without store2:/dev/disk/by-id/nvme-SAMSUNG_MZQL23T8HCLS_S64H",
)  # fmt: skip


def test_a_list_fits_its_terminal(cluster: FakeCluster) -> None:
    cluster.volumes = (LONG,)
    with Terminal("volume", "list", more={"COLUMNS": "80"}) as terminal:
        assert terminal.finish() == 0
        lines = click.unstyle(terminal.said).splitlines()
    assert all(len(line) <= 80 for line in lines), lines
    assert lines[1].startswith("postgres-orders-replica  degraded  head-fra1-kvm-01")
    assert " ".join(re.split(" {2,}|\r?\n *", "\n".join(lines[1:]))).endswith("_S64H"), (
        "on more lines"
    )


def test_a_watched_list_fits_its_terminal(cluster: FakeCluster) -> None:
    cluster.volumes = (LONG,)
    with Terminal("volume", "list", "--watch", more={"COLUMNS": "80"}) as terminal:
        terminal.read_until("_S64H")
        assert all(len(line) <= 80 for line in click.unstyle(terminal.said).splitlines())


def test_without_a_terminal_nothing_is_truncated(run: Run, cluster: FakeCluster) -> None:
    cluster.volumes = (LONG,)
    assert run("volume", "list").stdout.splitlines()[1].endswith(LONG.message)


def test_nothing_is_truncated_on_a_dumb_terminal(cluster: FakeCluster) -> None:
    cluster.volumes = (LONG,)
    with Terminal("volume", "list", more={"COLUMNS": "80", "TERM": "dumb"}) as terminal:
        assert terminal.finish() == 0
        assert LONG.message in terminal.said
