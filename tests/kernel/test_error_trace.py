"""Tests the trace of failed requests, with a directory and a FIFO in place of tracefs."""

import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from tests.kernel.calls_here import CallsHere
from tests.waiting import until
from vastskyd.kernel import subprocesses
from vastskyd.kernel.bad_sectors import error_trace, search
from vastskyd.kernel.bad_sectors.error_trace import (
    DEVICES_MAX,
    REQUESTS_MAX,
    ErrorTrace,
    FailedRequest,
)
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import ExtentId
from vastskyd.ports.tasks import cancel_all

# As Linux 6.12 and later versions print them.
READ = "block_rq_error: {} R () {} + 8 [-61]\n"
LATER_READ = "block_rq_error: 8,0 RA () 1008 + 8 be,0,4 [-5]\n"
FLUSH = "block_rq_error: 8,0 FF () 18446744073709551615 + 0 [-5]\n"


class Tracefs:
    def __init__(self, instance: Path) -> None:
        self.instance = instance
        for name in error_trace._SETTINGS:
            (instance / name).parent.mkdir(parents=True, exist_ok=True)
            (instance / name).touch()
        os.mkfifo(instance / "trace_pipe")
        self.pipe = os.open(instance / "trace_pipe", os.O_RDWR)
        self.trace = ErrorTrace(CallsHere(), instance)
        self.task = asyncio.create_task(self.trace.run())

    def emit(self, *lines: str) -> list[FailedRequest]:
        for first in range(0, len(lines), 1000):  # so many fit into the FIFO
            os.write(self.pipe, "".join(lines[first : first + 1000]).encode())
            self.trace.recent()
        return self.trace.recent()


@pytest.fixture
async def tracefs(tmp_path: Path) -> AsyncIterator[Tracefs]:
    made = Tracefs(tmp_path / "vastsky")
    await until(lambda: made.trace._pipe is not None)
    yield made
    await cancel_all(made.task)
    os.close(made.pipe)


async def test_requests_are_listed_once_and_the_newest_first(tracefs: Tracefs) -> None:
    lines = LATER_READ, FLUSH, "CPU:0 [LOST 7 EVENTS]\n", READ.format("259,1", 16), LATER_READ
    assert tracefs.emit(*lines) == [("8:0", 1008, True), ("259:1", 16, True), ("8:0", 0, False)]


async def test_the_kernels_buffer_is_drained_without_a_search(tracefs: Tracefs) -> None:
    os.write(tracefs.pipe, LATER_READ.encode())
    await until(lambda: tracefs.trace._devices)


async def test_a_flood_is_bounded_and_hides_no_other_disk(tracefs: Tracefs) -> None:
    found = tracefs.emit(LATER_READ, *(READ.format("8,16", n) for n in range(2 * REQUESTS_MAX)))
    assert (len(found), found[-1]) == (REQUESTS_MAX + 1, ("8:0", 1008, True))
    assert len(tracefs.emit(*(READ.format(f"7,{n}", 0) for n in range(99)))) == DEVICES_MAX


async def test_the_instance_is_removed_once_it_is_closed(
    tracefs: Tracefs, monkeypatch: pytest.MonkeyPatch
) -> None:
    removed = []
    monkeypatch.setattr(Path, "rmdir", lambda path: removed.append((path, tracefs.trace._pipe)))
    await cancel_all(tracefs.task)
    assert removed == [(tracefs.instance, None)]


@pytest.mark.parametrize("place", ["vastsky", "unmounted/vastsky"])
async def test_without_the_tracepoint_nothing_remains(
    tmp_path: Path, place: str, caplog: pytest.LogCaptureFixture
) -> None:
    trace = ErrorTrace(CallsHere(), tmp_path / place)
    await trace.run()
    assert "cannot trace disk errors" in caplog.text
    assert (trace.recent(), os.listdir(tmp_path)) == ([], [])


async def test_the_log_is_read_only_for_an_extent_without_traced_errors(
    tracefs: Tracefs, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = {"259:0": "nvme0c1n1", "8:0": "sda"}
    place = search._Place("/dev/nvme0n1", 0, "nvme0n1", range(1000, 2000), names)
    log = "I/O error, dev nvme0c1n1, sector 1016 op 0x0:(READ) flags 0x0\n"
    monkeypatch.setattr(search, "_locate", lambda _: place)
    monkeypatch.setattr(search, "_search", lambda _place, _effort_s, hints: hints)
    monkeypatch.setattr(subprocesses, "run", AsyncMock(return_value=Mock(output=log)))
    sectors, extent = search.SectorSearch(CallsHere()), ExtentId("e" * 16)
    sectors.trace = tracefs.trace
    tracefs.emit(LATER_READ)
    assert await sectors.find(extent, 1) == [8192]
    tracefs.emit(READ.format("259,0", 1008))
    assert await sectors.find(extent, 1) == [4096]
    tracefs.emit(FLUSH.replace("8,0", "259,0"))
    with pytest.raises(DeviceError, match="was no read"):
        await sectors.find(extent, 1)
