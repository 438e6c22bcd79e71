"""Tests how thin_delta is supervised and read. The contract suite runs it on real pools."""

import io
import itertools
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from vastskyd.kernel.devicemapper import pool_changes
from vastskyd.kernel.devicemapper.pool_changes import read_output
from vastskyd.model.api.views import ChangedRange
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import VolumeId

NAME = PoolName(VolumeId("a" * 24), 1)
BLOCK = 64 * 1024
OUTPUT = b"""<superblock uuid="" time="2" transaction="0" data_block_size="128" nr_data_blocks="0">
  <diff left="1" right="2">
    <left_only begin="2" length="1"/>
    <different begin="3" length="2"/>
    <same begin="9" length="1"/>
    <right_only begin="20" length="2"/>
  </diff>
</superblock>"""


def blocks(begin: int, count: int) -> ChangedRange:
    return ChangedRange(offset_bytes=begin * BLOCK, length_bytes=count * BLOCK)


def test_ranges_of_some_kinds_are_read() -> None:
    different, messages = read_output(
        io.BytesIO(OUTPUT), (b"different", b"left_only", b"right_only"), BLOCK
    )
    assert different == (blocks(2, 3), blocks(20, 2))
    assert not messages
    assert read_output(io.BytesIO(OUTPUT), (b"same",), BLOCK)[0] == (blocks(9, 1),)


@pytest.mark.parametrize(
    "line",
    [
        b'<different begin="3" length="2" />',
        b'<different length="2" begin="3"/>',
        b'<changed begin="3" length="2"/>',
        b'warning: slow disk<different begin="3" length="2"/>',
        b"<different>",
    ],
)
def test_range_in_an_unknown_form_is_not_skipped(line: bytes) -> None:
    output = OUTPUT.replace(b'<different begin="3" length="2"/>', line)
    with pytest.raises(DeviceError, match="unexpected output of thin_delta"):
        read_output(io.BytesIO(output), (b"different",), BLOCK)


@pytest.mark.parametrize("output", ["", "different 3 2"])
def test_output_without_a_comparison_does_not_mean_no_changes(output: str) -> None:
    with pytest.raises(DeviceError, match="unexpected output of thin_delta"):
        pool_changes._run(NAME, ("echo", output), (b"different",), BLOCK)


@pytest.mark.parametrize("between", ["", "\n"])
def test_empty_comparison_means_no_changes(between: str) -> None:
    output = f'<superblock uuid="">\n<diff left="1" right="2">{between}</diff>\n</superblock>'
    assert pool_changes._run(NAME, ("echo", output), (b"different",), BLOCK) == ()


def test_tool_that_is_killed_within_a_line_is_reported_as_killed() -> None:
    with pytest.raises(DeviceError, match="its volume was detached"):
        pool_changes._run(NAME, ("sh", "-c", "printf '<same beg'; kill $$"), (), BLOCK)


def test_kept_messages_are_bounded() -> None:
    said = b"no current metadata snap\n" + b"x" * 100_000 + b"\n" + 50 * b"more\n"
    found, messages = read_output(io.BytesIO(said), (b"same",), BLOCK)
    assert (found, messages[0], len(messages)) == (None, "no current metadata snap", 4)


def test_tool_that_makes_progress_outlasts_the_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    samples = itertools.count()

    def activity(_pid: int) -> int:
        if (sample := next(samples)) == 5:
            (tmp_path / "done").touch()
        return sample

    monkeypatch.setattr(pool_changes, "STALL_TIMEOUT_S", 0.01)
    monkeypatch.setattr(pool_changes, "_activity", activity)
    script = f"""until [ -e {tmp_path}/done ]; do :; done; echo '{OUTPUT.decode()}'"""
    try:
        found = pool_changes._run(NAME, ("sh", "-c", script), (b"same",), BLOCK)
    except DeviceError as error:
        pytest.fail(f"it was killed: {error}")
    assert found == (blocks(9, 1),)


def test_activity_includes_reads() -> None:
    before = pool_changes._activity(os.getpid())
    Path(__file__).read_bytes()
    assert pool_changes._activity(os.getpid()) != before


def test_stalled_tool_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool_changes, "STALL_TIMEOUT_S", 0.01)
    with pytest.raises(DeviceError, match="no progress"):
        pool_changes._run(NAME, ("sleep", "60"), (), BLOCK)


def test_comparison_can_be_stopped() -> None:
    with ThreadPoolExecutor() as threads:
        running = threads.submit(pool_changes._run, NAME, ("sleep", "60"), (), BLOCK)
        while NAME not in pool_changes._processes and not running.done():
            time.sleep(0.001)
        pool_changes.stop(NAME)
        with pytest.raises(DeviceError, match="detached"):
            running.result()
