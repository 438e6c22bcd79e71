"""Finds the unreadable blocks of an extent.

The kernel's log names the first sector of each failed request. That is only a hint: a block counts
if reading it fails now, twice or after the disk's own retries, while the disk's metadata
stays readable.
"""

import asyncio
import errno
import mmap
import os
import re
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from vastskyd.kernel import direct_io, subprocesses, sysfs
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
# blk_print_req_error in block/blk-mq.c
_FAILED = re.compile(r" error, dev (\S+), sector (\d+) op 0x\w+:\((\w+)\)")
_NVME_CONTROLLER = re.compile(r"(?<=\d)c\d+(?=n\d+$)")
_REQUEST_MAX_BYTES = 4 * MIB
_PIECE_BYTES = 64 * KIB
_OLDER_HINTS_S = 1.0
# A disk that takes this long to fail a read has retried it. Writes wait for each further attempt.
_RETRIED_S = 1.0
_MEDIA_ERRORS = (errno.EIO, errno.ENODATA, errno.EILSEQ, errno.EREMOTEIO)


async def find(
    calls: Calls, journal: asyncio.Lock, extent: ExtentId, effort_s: float
) -> tuple[Range, ...]:
    what = f"search extent {extent} for bad sectors"
    for pause_s in (0, _JOURNAL_LAG_S):
        await asyncio.sleep(pause_s)
        async with journal:  # one process at a time
            log = (await subprocesses.run(_JOURNAL, _JOURNAL_TIMEOUT_S)).output
        act = partial(_search, extent, log, min(effort_s, SEARCH_EFFORTS_S[-1]))
        try:
            if found := await calls.call(act, SEARCH_TIMEOUT_S, what, exclusive_key=what):
                return found
        except DeviceError:
            if pause_s:
                raise
    return ()


def _search(extent: ExtentId, log: str, effort_s: float) -> tuple[Range, ...]:
    try:
        (row,) = active_table.read_own(extent_dm_name(extent), extent_dm_uuid(extent))
    except OSError as error:
        raise NotFoundError(f"extent {extent} is on no disk of this host") from error
    number, start = row.parameters.split()
    device = Path("/sys/dev/block", number).resolve()
    first = sysfs.first_number(sysfs.attribute(device / "start")) + int(start)
    hints = failed_reads(log, sysfs.whole(device).name, range(first, first + row.length_sectors))
    with direct_io.opened(f"/dev/{device.name}", os.O_RDONLY | os.O_DIRECT) as fd:
        fails = partial(_fails, fd, int(start) * SECTOR_BYTES)
        found = confirmed(fails, hints, row.length_sectors * SECTOR_BYTES, effort_s)
        return () if not found or _fails(fd, 0, SLOT_OFFSETS_BYTES[0], BLOCK_BYTES) else found


def failed_reads(log: str, disk: str, sectors: range) -> list[int]:
    """Returns the offsets in the extent of the reads that have failed since its last failed write
    or flush, the newest first. Raises DeviceError if there are none, since no mask would help."""
    found: list[int] = []
    for name, sector, operation in reversed(_FAILED.findall(log)):
        is_inside = int(sector) in sectors
        if _NVME_CONTROLLER.sub("", name) != disk:
            continue
        if operation != "READ" and (is_inside or operation == "FLUSH" or sector == "0"):
            if not found:
                raise DeviceError(f"the last request that failed on {disk} was no read")
            break
        if is_inside:
            found.append((int(sector) - sectors.start) * SECTOR_BYTES)
    return found


def confirmed(
    fails: Callable[[int, int], bool], hints: list[int], size_bytes: int, effort_s: float
) -> tuple[Range, ...]:
    """Returns the unreadable ranges that requests at the offsets `hints` may have met."""
    found: list[Range] = []
    began_s = time.monotonic()

    def has_enough() -> bool:
        return bool(found) and time.monotonic() - began_s > effort_s

    def is_bad(at: int) -> bool:
        asked_s = time.monotonic()
        if not fails(at, BLOCK_BYTES):
            return False
        return time.monotonic() - asked_s >= _RETRIED_S or fails(at, BLOCK_BYTES)

    for number, piece in enumerate(dict.fromkeys(_pieces(hints[:MASK_RANGES_MAX], size_bytes))):
        is_older = number * _PIECE_BYTES > _REQUEST_MAX_BYTES
        if has_enough() or (is_older and time.monotonic() - began_s > _OLDER_HINTS_S):
            break
        if not number or fails(piece, _PIECE_BYTES):  # the first one is likely to fail
            for at in range(piece, min(piece + _PIECE_BYTES, size_bytes), BLOCK_BYTES):
                if not has_enough() and is_bad(at):
                    found.append((at, at + BLOCK_BYTES))
    return merged(found[: _enough(found)])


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
