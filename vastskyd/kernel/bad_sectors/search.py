"""Finds the unreadable blocks of an extent.

The kernel names the first sector of each failed request. That is only a hint: a block counts if
reading it fails now, repeatedly or after the disk's own retries. Control reads of the disk's
metadata, at the start and after each error, show whether the whole disk or its path fails.
"""

import asyncio
import errno
import mmap
import os
import re
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from vastskyd.kernel import direct_io, subprocesses, sysfs
from vastskyd.kernel.bad_sectors.error_trace import ErrorTrace, FailedRequest
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.devicemapper import active_table
from vastskyd.kernel.direct_io import BLOCK_BYTES
from vastskyd.model.device_names import extent_dm_name, extent_dm_uuid
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.ids import ExtentId
from vastskyd.model.ondisk.disk_metadata import SLOT_OFFSETS_BYTES
from vastskyd.model.ranges import Range, merged
from vastskyd.model.units import KIB, MIB, SECTOR_BYTES, align_down
from vastskyd.ports.devicemapper import MASK_RANGES_MAX, SEARCH_EFFORTS_S, SEARCH_TIMEOUT_S

# ProtectKernelLogs= denies /dev/kmsg.
_JOURNAL = ("journalctl", "--dmesg", "--priority=err", "--lines=500", "--output=cat", "--quiet")
_JOURNAL_TIMEOUT_S = 10.0
_JOURNAL_LAG_S = 0.3
_DISKSTATS = Path("/proc/diskstats")
# blk_print_req_error in block/blk-mq.c
_FAILED = re.compile(r" error, dev (\S+), sector (\d+) op 0x\w+:\((\w+)\)")
_NVME_CONTROLLER = re.compile(r"(?<=\d)c\d+(?=n\d+$)")
_REQUEST_MAX_BYTES = 4 * MIB
_PIECE_BYTES = 64 * KIB
_OLDER_HINTS_S = 1.0
# A disk that takes this long to fail a read has retried it. Writes wait for each further attempt.
_RETRIED_S = 1.0
_CONTROLS, _CONTROLS_S = 512, 0.1
_ERRATIC_ROUNDS, _CONFIRMATION_S = 32, 0.4
_MEDIA_ERRORS = (errno.EIO, errno.ENODATA, errno.EILSEQ, errno.EREMOTEIO)


class _Place(NamedTuple):
    """An extent begins at `offset_bytes` of a `device`, and has these `sectors` of its `disk`.
    `names` has the kernel names of all devices, by their numbers."""

    device: str
    offset_bytes: int
    disk: str
    sectors: range
    names: dict[str, str]


class SectorSearch:
    """Takes its hints from the `trace`. The kernel's log, which omits most errors of a burst, has
    those that were not traced, as while vastskyd was restarting."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._journal = asyncio.Lock()
        self.trace = ErrorTrace(calls)

    async def find(self, extent: ExtentId, effort_s: float) -> tuple[Range, ...]:
        what = f"search extent {extent} for bad sectors"
        call = partial(self._calls.call, timeout_s=SEARCH_TIMEOUT_S, what=what, exclusive_key=what)
        place: _Place = await call(partial(_locate, extent))
        search = partial(_search, place, min(effort_s, SEARCH_EFFORTS_S[-1]))
        traced = (e._replace(device=place.names.get(e.device, "")) for e in self.trace.recent())
        if hints := failed_reads(traced, place.disk, place.sectors):
            return await call(partial(search, hints))
        for pause_s in (0, _JOURNAL_LAG_S):
            await asyncio.sleep(pause_s)
            async with self._journal:  # one process at a time
                log = (await subprocesses.run(_JOURNAL, _JOURNAL_TIMEOUT_S)).output
            try:
                hints = failed_reads(logged(log), place.disk, place.sectors)
                if found := await call(partial(search, hints)):
                    return found
            except DeviceError:
                if pause_s:
                    raise
        return ()


def _locate(extent: ExtentId) -> _Place:
    try:
        (row,) = active_table.read_own(extent_dm_name(extent), extent_dm_uuid(extent))
    except OSError as error:
        raise NotFoundError(f"extent {extent} is on no disk of this host") from error
    number, start = row.parameters.split()
    device = Path("/sys/dev/block", number).resolve()
    first = sysfs.first_number(sysfs.attribute(device / "start")) + int(start)
    # Requests fail on the hidden path of an NVMe namespace, whose number is not in sysfs.
    rows = (line.split() for line in _DISKSTATS.read_text().splitlines())
    return _Place(
        device=f"/dev/{device.name}",
        offset_bytes=int(start) * SECTOR_BYTES,
        disk=sysfs.whole(device).name,
        sectors=range(first, first + row.length_sectors),
        names={f"{major}:{minor}": name for major, minor, name, *_ in rows},
    )


def _search(place: _Place, effort_s: float, hints: list[int]) -> tuple[Range, ...]:
    with direct_io.opened(place.device, os.O_RDONLY | os.O_DIRECT) as fd:
        fails = partial(_fails, fd, place.offset_bytes)
        disk_fails = partial(_fails, fd, 0, SLOT_OFFSETS_BYTES[0], BLOCK_BYTES)
        return confirmed(fails, disk_fails, hints, len(place.sectors) * SECTOR_BYTES, effort_s)


def logged(log: str) -> Iterator[FailedRequest]:
    """Yields the failed requests in the kernel's log, the newest first."""
    for name, sector, operation in reversed(_FAILED.findall(log)):
        yield FailedRequest(name, 0 if operation == "FLUSH" else int(sector), operation == "READ")


def failed_reads(newest_first: Iterable[FailedRequest], disk: str, sectors: range) -> list[int]:
    """Returns the offsets in the extent of the reads that have failed since its last failed write
    or flush, the newest first. Raises DeviceError if there are none, since no mask would help."""
    found: list[int] = []
    for name, sector, is_read in newest_first:
        if _NVME_CONTROLLER.sub("", name) != disk:
            continue
        if not is_read and (sector in sectors or sector == 0):
            if not found:
                raise DeviceError(f"the last request that failed on {disk} was no read")
            break
        if sector in sectors:
            found.append((sector - sectors.start) * SECTOR_BYTES)
    return found


class _DiskFailsError(Exception):
    """A control read has failed, so the other errors say nothing about their blocks."""


class _Probe:
    """Reads an extent. `bad` has the offsets of the blocks that have failed every read, with the
    duration of the first. `is_erratic`: some error has not recurred."""

    def __init__(self, fails: Callable[[int, int], bool], disk_fails: Callable[[], bool]) -> None:
        self._fails = fails
        self._disk_fails = disk_fails
        self._control_s = 0.0
        self.bad: dict[int, float] = {}
        self.is_erratic = False

    def control(self) -> None:
        began_s = time.monotonic()
        if self._disk_fails():
            raise _DiskFailsError
        self._control_s = time.monotonic() - began_s

    def error_s(self, at: int, length: int = BLOCK_BYTES) -> float | None:
        """Returns how long the read takes to fail, or None if it succeeds."""
        began_s = time.monotonic()
        if not self._fails(at, length):
            return None
        took_s = time.monotonic() - began_s
        self.control()
        return took_s

    def test(self, at: int) -> None:
        if at not in self.bad and (took_s := self.error_s(at)) is not None:
            self.bad[at] = took_s
            if took_s < _RETRIED_S:
                self._repeat(at)

    def _repeat(self, at: int) -> float:
        """Returns the time that the block has taken to fail again."""
        began_s = time.monotonic()
        if self.error_s(at) is not None:
            return time.monotonic() - began_s
        del self.bad[at]
        self.is_erratic = True
        return 0.0

    def confirm(self) -> None:
        """Tests whether the disk fails reads at random, and whether the errors have ended. An
        error can stall the disk, so one round normally has to do."""
        end_s = time.monotonic() + _CONTROLS_S
        for _ in range(_CONTROLS if self.bad else 0):
            if time.monotonic() + self._control_s > end_s:
                break
            self.control()
        left_s = _CONFIRMATION_S
        for _ in range(_ERRATIC_ROUNDS):
            for at, took_s in list(self.bad.items()):
                if took_s <= left_s:
                    left_s -= self._repeat(at)
            if not self.is_erratic:
                return


def confirmed(
    fails: Callable[[int, int], bool],
    disk_fails: Callable[[], bool],
    hints: list[int],
    size_bytes: int,
    effort_s: float,
) -> tuple[Range, ...]:
    """Returns the unreadable ranges that requests at the offsets `hints` may have met. `fails`
    reads a part of the extent, and `disk_fails` the control block."""
    probe = _Probe(fails, disk_fails)
    try:
        if hints:
            probe.control()
            _scan(probe, hints, size_bytes, effort_s)
            probe.confirm()
    except _DiskFailsError:
        return ()
    found = [(at, at + BLOCK_BYTES) for at in probe.bad]
    return merged(found[: _enough(found)])


def _scan(probe: _Probe, hints: list[int], size_bytes: int, effort_s: float) -> None:
    began_s = time.monotonic()

    def has_enough() -> bool:
        return bool(probe.bad) and time.monotonic() - began_s > effort_s

    for number, piece in enumerate(dict.fromkeys(_pieces(hints[:MASK_RANGES_MAX], size_bytes))):
        is_older = number * _PIECE_BYTES > _REQUEST_MAX_BYTES
        if has_enough() or (is_older and time.monotonic() - began_s > _OLDER_HINTS_S):
            break
        # The first piece is likely to fail.
        if not number or probe.error_s(piece, _PIECE_BYTES) is not None:
            blocks = range(piece, min(piece + _PIECE_BYTES, size_bytes), BLOCK_BYTES)
            for at in blocks:
                if not has_enough():
                    probe.test(at)
            probe.is_erratic |= number > 0 and not any(at in probe.bad for at in blocks)


def _enough(blocks: list[Range]) -> int:
    """Returns how many of the first blocks fit into a mask."""
    starts = [n for n, each in enumerate(blocks) if not n or each[0] != blocks[n - 1][1]]
    return starts[MASK_RANGES_MAX] if len(starts) > MASK_RANGES_MAX else len(blocks)


def _pieces(hints: list[int], size_bytes: int) -> Iterator[int]:
    for hint in hints:
        end = min(size_bytes, hint + _REQUEST_MAX_BYTES)
        yield from range(align_down(hint, BLOCK_BYTES), end, _PIECE_BYTES)


def _fails(fd: int, base_bytes: int, offset_bytes: int, length_bytes: int) -> bool:
    with mmap.mmap(-1, length_bytes) as buffer:
        try:
            os.preadv(fd, [buffer], base_bytes + offset_bytes)
        except OSError as error:
            if error.errno not in _MEDIA_ERRORS:
                raise
            return True
    return False
