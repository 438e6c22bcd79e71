"""Finds out why this host's etcd member does not work, from its log and its files.

etcd's exit status is the same for a corrupt file and for an occupied port, so only its messages
show whether the data is damaged. An unknown message never counts as damage.
"""

import contextlib
import json
import os
import re
from pathlib import Path
from typing import Final

from vastskyd.model.state.member_report import MemberCondition, MemberReport
from vastskyd.model.units import GIB, MIB, format_size

_DAMAGE: Final = re.compile(
    # the write-ahead log, and snapshots
    r"[ (](wal|walpb|snap|proto): |failed to (read|repair) WAL|cannot use none as id"
    r"|raft log corrupted|state.commit \d+ is out of range"
    # the database; a truncated one faults, because it is mapped into memory
    r"|invalid database|checksum error|file size too small|freepages: |Page expected to be"
    r"|invalid (freelist )?page|fatal error: fault|backend is missing|does not match with snapshot"
)
# A new member would fail in the same way.
_HOST_FAULT: Final = re.compile(
    "no space left|quota exceeded|read-only file system|permission denied|input/output error"
)
_MESSAGE_LENGTH_MAX: Final = 200
# etcd allocates its log in files of 64 MB, one of them in advance.
_RESERVE_MIN_BYTES: Final = 128 * MIB
_RESERVE_MAX_BYTES: Final = GIB
_RESERVE_SHARE: Final = 0.05
_RESERVE_INODES: Final = 100


def diagnose_log(log: str) -> MemberReport | None:
    """Returns why etcd has exited, or None if the log shows no fatal error."""
    errors = [error for line in log.splitlines() if (error := _fatal_error(line))]
    if not errors:
        return None
    faults = [error for error in errors if _HOST_FAULT.search(error)]
    damage = [] if faults else [error for error in errors if _DAMAGE.search(error)]
    return MemberReport(
        condition=MemberCondition.DAMAGED if damage else MemberCondition.FAILED,
        message=(faults or damage or errors)[-1][:_MESSAGE_LENGTH_MAX],
    )


def _fatal_error(line: str) -> str:
    if line.startswith(("panic: ", "fatal error: ")):
        return line
    if line.startswith(('{"level":"fatal"', '{"level":"panic"')):
        with contextlib.suppress(ValueError):
            entry = json.loads(line)
            # etcd logs any error of its start under this name.
            what = entry.get("msg", "").replace("discovery failed", "cannot start")
            return ": ".join(filter(None, (what, entry.get("error"))))
    return ""


def has_data(directory: Path) -> bool:
    """Returns whether etcd would resume from this data directory instead of creating a member."""
    try:
        return any(path.suffix == ".wal" for path in (directory / "member/wal").iterdir())
    except FileNotFoundError:
        return False


def lack_of_space(directory: Path) -> str:
    """Describes a nearly full file system. It names the limit, so that reports do not change with
    each write. Blocks reserved for root do not count, because etcd cannot use them."""
    try:
        found = os.statvfs(directory)
    except FileNotFoundError:
        return ""
    share_bytes = int(found.f_blocks * found.f_frsize * _RESERVE_SHARE) // MIB * MIB
    reserve_bytes = max(_RESERVE_MIN_BYTES, min(_RESERVE_MAX_BYTES, share_bytes))
    if found.f_blocks and found.f_bavail * found.f_frsize < reserve_bytes:
        return f"less than {format_size(reserve_bytes)} free in {directory}"
    if found.f_files and found.f_favail < _RESERVE_INODES:  # btrfs reports no inodes
        return f"fewer than {_RESERVE_INODES} free inodes in {directory}"
    return ""
