"""Reads the kernel's I/O counters of block devices. Implements ports.block_counters."""

import asyncio
import os
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.model.errors import NotFoundError
from vastskyd.model.units import SECTOR_BYTES
from vastskyd.ports.block_counters import BlockCounters

_BY_NUMBER = Path("/sys/dev/block")
_TIMEOUT_S = 5.0
_STAT_BYTES = 512
_DISCARDS = 11
_QUICK_FLUSHES_S = 0.1


class LinuxBlockStatistics:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._open: dict[str, int] = {}
        self._idle: dict[str, bytes] = {}
        self._last: dict[str, tuple[BlockCounters, int]] = {}

    async def counters(self, devices: Sequence[str]) -> Mapping[str, BlockCounters]:
        read = partial(read_counters, tuple(devices))
        return await self._calls.call(read, _TIMEOUT_S, "read the I/O counters of devices")

    def progress(self, devices: Collection[str]) -> Mapping[str, tuple[int, int]]:
        for device in self._open.keys() - devices:
            self._close(device)
        found = {}
        for device in devices:
            try:
                if device not in self._open:
                    path = sysfs.BLOCK / os.path.basename(device) / "stat"
                    self._open[device] = os.open(path, os.O_RDONLY)
                text = os.pread(self._open[device], _STAT_BYTES, 0)
            except OSError:  # it was removed, and another device may get its name
                self._close(device)
                continue
            if text != self._idle.get(device):
                counters = parse_stat(text.decode())
                discards = int(text.split()[_DISCARDS])
                before, ignored = self._last.get(device, (counters, 0))
                ignored += _overtaking_flushes(before, counters)
                self._last[device] = counters, ignored
                done = counters.reads + counters.writes + discards - ignored
                found[device] = done, counters.in_flight
                self._idle[device] = b"" if counters.in_flight else text
        return found

    def busy(self, devices: Collection[str]) -> Mapping[str, int]:
        found = {}
        for device in devices:
            text = sysfs.attribute(sysfs.BLOCK / os.path.basename(device) / "stat")
            if text and (counters := parse_stat(text)).in_flight:
                found[device] = counters.reads + counters.writes + int(text.split()[_DISCARDS])
        return found

    def _close(self, device: str) -> None:
        self._idle.pop(device, None)
        self._last.pop(device, None)
        if device in self._open:
            os.close(self._open.pop(device))

    async def wait_for_backlog(self, least_s: float) -> None:
        await asyncio.sleep(least_s)


def _overtaking_flushes(before: BlockCounters, now: BlockCounters) -> int:
    """Returns how many flushes, which count as empty writes, have passed requests that still wait.
    They are no progress: a target can answer them without its disk."""
    has_data = (now.read_bytes, now.written_bytes) != (before.read_bytes, before.written_bytes)
    is_quick = now.write_s - before.write_s < _QUICK_FLUSHES_S
    still_waits = 0 < before.in_flight <= now.in_flight
    return now.writes - before.writes if still_waits and is_quick and not has_data else 0


def read_counters(devices: Sequence[str]) -> dict[str, BlockCounters]:
    found = {}
    for device in devices:
        try:
            number = sysfs.device_number(device)
        except NotFoundError:
            continue
        text = sysfs.attribute(_BY_NUMBER / number / "stat")
        if text is not None:
            found[device] = parse_stat(text)
    return found


def parse_stat(text: str) -> BlockCounters:
    """Parses a device's `stat`: Documentation/block/stat.rst in the kernel. Later kernels have
    further fields at the end.

    >>> parse_stat("2 0 16 500 1 0 8 250 3 700 750").read_bytes
    8192
    """
    reads, _, read_sectors, read_ms, writes, _, written_sectors, write_ms, in_flight, busy_ms = map(
        int, text.split()[:10]
    )
    return BlockCounters(
        reads=reads,
        read_bytes=read_sectors * SECTOR_BYTES,
        read_s=read_ms / 1000,
        writes=writes,
        written_bytes=written_sectors * SECTOR_BYTES,
        write_s=write_ms / 1000,
        in_flight=in_flight,
        busy_s=busy_ms / 1000,
    )
