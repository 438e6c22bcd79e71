"""Tests that long lines wrap at spaces, and that quoted commands stay intact."""

import io
import re
import shutil

import pytest

from tests.cli.conftest import Run
from tests.cli.terminal_fixtures import Terminal
from tests.dbus.fake_cluster import FakeCluster
from vastskyd.cli.output.wrap import stream_width, terminal_size, wrapped
from vastskyd.model.errors import ConflictError

SAID = (
    "no max_width for 30.0 MiB in 2 copies: 311.0 MiB are free on 2 nodes, and no node may hold two"
    " copies of a segment"
)
HINT = (
    "enrol more disks (`vastskyctl disk list --all` shows what could be), delete volumes, or say"
    " `vastskyctl volume explain 30M --copies 2 --layout raid1`"
)


@pytest.mark.parametrize("max_width", [20, 40, 60, 80])
def test_words_are_not_split(max_width: int) -> None:
    said = wrapped(f"{SAID}\n  {HINT}", max_width)
    assert " ".join(said.split()) == f"{SAID} {HINT}"
    for line in said.splitlines():
        assert len(line) <= max_width or "`" in line


@pytest.mark.parametrize("max_width", [20, 40, 60, 80])
def test_a_command_is_on_one_line(max_width: int) -> None:
    commands = re.findall("`[^`]*`", HINT)
    lines = wrapped(HINT, max_width).splitlines()
    assert all(any(command in line for line in lines) for command in commands)


def test_a_command_in_quotes_is_on_one_line() -> None:
    said = "Try 'vastskyctl volume create --help' for help, or don't."
    assert wrapped(said, 36).splitlines() == [
        "Try",
        "  'vastskyctl volume create --help'",
        "  for help, or don't.",
    ]


def test_a_long_word_has_its_own_line() -> None:
    path = "/dev/disk/by-id/nvme-" + "x" * 40
    assert wrapped(f"disk {path} is slow", 30).splitlines() == ["disk", f"  {path}", "  is slow"]


def test_short_lines_stay_unchanged() -> None:
    tree = "├─ store2  /dev/sdb   rebuilding"
    assert wrapped(tree, 80) == tree
    assert wrapped(SAID, None) == SAID
    assert stream_width(io.StringIO()) is None


def test_property_values_wrap_with_a_hanging_indent() -> None:
    assert wrapped("Message  it is being rebuilt", 20, hang=9).splitlines() == [
        "Message  it is being",
        "         rebuilt",
    ]


def test_errors_on_a_terminal_and_in_a_pipe(cluster: FakeCluster, run: Run) -> None:
    cluster.fault = ConflictError(SAID, hint=HINT)
    assert run("volume", "list").stderr == f"vastskyctl: {SAID}\nhint: {HINT}\n"
    with Terminal("volume", "list", more={"COLUMNS": "70"}) as terminal:
        assert terminal.finish() == 4
    lines = terminal.said.splitlines()
    assert max(map(len, lines)) <= 70
    assert " ".join(terminal.said.split()) == f"vastskyctl: {SAID} hint: {HINT}"


@pytest.mark.usefixtures("cluster")
def test_usage_errors_wrap_on_a_terminal() -> None:
    with Terminal("volume", "create", "data", "10Q", more={"COLUMNS": "60"}) as terminal:
        assert terminal.finish() == 2
    assert max(map(len, terminal.said.splitlines())) <= 60


@pytest.mark.parametrize("lines", ["", "7"])
@pytest.mark.parametrize("columns", [None, "", "0", "-5", "12", " 12", "1_2", "x", "9" * 5000])
def test_terminal_size_matches_shutil(
    columns: str | None, lines: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LINES", lines)
    monkeypatch.delenv("COLUMNS", raising=False)
    if columns is not None:
        monkeypatch.setenv("COLUMNS", columns)
    assert terminal_size() == shutil.get_terminal_size()
