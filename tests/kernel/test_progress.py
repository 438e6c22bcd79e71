"""Tests the kernel's evidence that a device or a process makes progress."""

import asyncio
import subprocess

import pytest

from vastskyd.kernel import process_timeout, sysfs
from vastskyd.kernel.block_counters import LinuxBlockStatistics


def test_only_unchanged_idle_devices_are_omitted(tmp_path, monkeypatch):
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    (tmp_path / "nbd0").mkdir()
    statistics, found = LinuxBlockStatistics(None), []
    for in_flight in (0, 0, 3, 3, 0):
        (tmp_path / "nbd0/stat").write_text(f"1 0 16 500 1 0 8 250 {in_flight} 700 750 1 0 8 9")
        found.append(statistics.progress(["/dev/nbd0", "/dev/nbd1"]).get("/dev/nbd0"))
    assert found == [(3, 0), None, (3, 3), (3, 3), (3, 0)]
    assert statistics.progress([]) == statistics._open == {}


def test_a_busy_device_counts_its_discards_as_completed(tmp_path, monkeypatch):
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    for name, in_flight in (("dm-0", 0), ("dm-1", 3)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "stat").write_text(f"1 0 16 500 1 0 8 250 {in_flight} 700 750 5 0 8 9")
    devices = ["/dev/dm-0", "/dev/dm-1", "/dev/dm-2"]
    assert LinuxBlockStatistics(None).busy(devices) == {"/dev/dm-1": 7}


@pytest.mark.long
async def test_process_that_keeps_waking_gets_more_time(monkeypatch):
    monkeypatch.setattr(process_timeout, "_is_runnable", lambda _: False)
    cat = await asyncio.create_subprocess_exec("cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    async with process_timeout.process_timeout(2, lambda: cat.pid, wakeups_s=1):
        for _ in range(25):
            cat.stdin.write(b"x")
            await asyncio.sleep(0.1)
    with pytest.raises(TimeoutError):
        async with process_timeout.process_timeout(1, lambda: cat.pid, wakeups_s=10):
            await asyncio.sleep(3)
    cat.stdin.close()
    await cat.wait()


@pytest.mark.parametrize(
    ("sectors", "took_ms", "in_flight", "done"),
    [(0, 2, 1, 0), (8, 2, 1, 1), (0, 500, 1, 1), (0, 2, 0, 1)],
)
def test_flush_that_passes_a_waiting_write_is_no_progress(
    tmp_path, monkeypatch, sectors, took_ms, in_flight, done
):
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    (tmp_path / "sda").mkdir()
    statistics = LinuxBlockStatistics(None)
    for writes in ("0 0 0 0 1", f"1 0 {sectors} {took_ms} {in_flight}"):
        (tmp_path / "sda/stat").write_text(f"0 0 0 0 {writes} 0 0 0")
        found = statistics.progress(["/dev/sda"])
    assert found == {"/dev/sda": (done, in_flight)}
    statistics.progress([])
