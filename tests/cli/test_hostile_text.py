"""Tests that names and messages cannot control the terminal."""

import re
from collections.abc import Callable

import msgspec
import pytest
from click.testing import Result
from rich.console import Console

from tests.cli.terminal_fixtures import Terminal
from tests.dbus.fake_cluster import DISKS, EVENTS, GIB, LOAD, STATUS, VOLUMES, FakeCluster, job
from vastskyd.cli.output.dashboard import Rates, Sample, page
from vastskyd.cli.output.text import plain
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import BusyError

Run = Callable[..., Result]

HOSTILE = "fio\x1b]0;owned\x07\x1b[2J\x9b31m\u202e\r\n[/] \x1b[31mtail"
NOT_TEXT = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")


def test_control_characters_are_replaced() -> None:
    assert not NOT_TEXT.search(plain(HOSTILE).replace("\x1b[31m", ""))
    assert plain("déjà vu ✓ \x1b[31mred\x1b[0m") == "déjà vu ✓ \x1b[31mred\x1b[0m", (
        "our own colours"
    )
    assert "fio" in plain(HOSTILE)
    assert "tail" in plain(HOSTILE)


@pytest.mark.parametrize(
    "arguments", [("volume", "list"), ("volume", "show", "data"), ("events",), ("job", "list")]
)
def test_tables_are_sanitized(cluster: FakeCluster, run: Run, arguments: tuple[str, ...]) -> None:
    cluster.volumes = (msgspec.structs.replace(VOLUMES[0], message=HOSTILE),)
    cluster.events = (msgspec.structs.replace(EVENTS[0], message=HOSTILE),)
    cluster.running = (job(message=HOSTILE),)
    done = run(*arguments)
    assert done.exit_code == 0
    assert not NOT_TEXT.search(done.output)
    (line,) = [line for line in done.output.splitlines() if "fio" in line]
    assert "tail" in line, "a line break in a message starts no new row"


def test_errors_are_sanitized(cluster: FakeCluster, run: Run) -> None:
    cluster.fault = BusyError(f"in use by {HOSTILE}", hint=HOSTILE)
    done = run("volume", "detach", "data")
    assert done.exit_code == 4
    assert not NOT_TEXT.search(done.stderr)


def test_json_has_the_original_text(cluster: FakeCluster, run: Run) -> None:
    cluster.events = (msgspec.structs.replace(EVENTS[0], message=HOSTILE),)
    said = msgspec.json.decode(run("events", "--json").stdout)
    assert said["events"][0]["message"] == HOSTILE


def test_progress_bar_is_sanitized(cluster: FakeCluster) -> None:
    cluster.steps = [
        job(done_bytes=n * GIB, total_bytes=4 * GIB, message=HOSTILE) for n in range(4)
    ]
    with Terminal("volume", "create", "x", "4G") as terminal:
        terminal.read_until("fio")
        cluster.steps.append(job(state=JobState.DONE, done_bytes=4 * GIB, total_bytes=4 * GIB))
        assert terminal.finish() == 0
        assert "owned\x07" not in terminal.said
        assert "\x1b[2J" not in terminal.said


def test_dashboard_is_sanitized() -> None:
    console = Console(width=300, height=40, force_terminal=True)
    with console.capture() as drawn:
        console.print(
            page(
                Sample(
                    time_s=0.0,
                    status=msgspec.structs.replace(STATUS, problems=(HOSTILE,)),
                    nodes=(),
                    disks=(msgspec.structs.replace(DISKS[0], message=HOSTILE),),
                    volumes=(msgspec.structs.replace(VOLUMES[0], message=HOSTILE),),
                    jobs=(job(message=HOSTILE),),
                    events=(msgspec.structs.replace(EVENTS[0], message=HOSTILE),),
                    load=LOAD,
                ),
                Rates(),
                columns=300,
                height=40,
            )
        )
    said = drawn.get()
    assert said.count("tail") == 5
    assert not NOT_TEXT.search(re.sub(r"\x1b\[[0-9;]*m", "", said))
