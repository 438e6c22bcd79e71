"""Finds the ranges in which two thin devices of a pool differ, while programs write to them.

thin_delta reads a metadata snapshot. A pool has at most one, so comparisons run one at a time. A
metadata snapshot left by a crash is released by the next comparison.
"""

import re
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import IO

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.devicemapper import active_table, pool_mappings, pool_steps, timeouts
from vastskyd.kernel.subprocesses import ENVIRONMENT
from vastskyd.model.api.changed_ranges import RangeCollector
from vastskyd.model.api.views import ChangedRange
from vastskyd.model.cluster.lost_ranges import Located
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.model.ranges import Range
from vastskyd.ports.thin_pools import MappedBlocks

# thin_delta reads all mappings of both devices, up to many GiB, so only a stall is a timeout.
STALL_TIMEOUT_S = 80.0
WAIT_TIMEOUT_S = 20.0
_LINE_MAX_BYTES = 4096
_MESSAGES_MAX = 4

# Blocks that were discarded or first written between the two points in time are in one device only.
_DIFFERENT = (b"different", b"left_only", b"right_only")
_SAME = (b"same",)
_KINDS = (*_DIFFERENT, *_SAME)
_RANGE = re.compile(rb'\s*<(\w+) begin="(\d+)" length="(\d+)"/>\s*')
# All other elements that thin_delta 0.9 to 1.3 prints (src/thin/delta_visitor.rs).
_FRAME = re.compile(rb"(\s*</?(superblock|diff)\b[^<>]*>)+\s*")

_compared: set[PoolName] = set()
_ended = threading.Condition()
_scans: dict[PoolName, threading.Event] = {}  # set to interrupt `mapped_blocks`
_processes: dict[PoolName, subprocess.Popen[bytes]] = {}


def find(name: PoolName, device: int, since: int | None) -> tuple[ChangedRange, ...]:
    """Returns where the device differs from `since`, or without `since` its mapped ranges:
    the ranges in which it equals itself."""
    other = device if since is None else since
    argv = (
        "thin_delta", "--metadata-snap", "--thin1", str(other), "--thin2", str(device),
        _metadata_device(name),
    )  # fmt: skip
    with _exclusive(name), _metadata_snapshot(name):
        return _run(
            name, argv, _SAME if since is None else _DIFFERENT, pool_steps.block_bytes(name)
        )


def mapped_blocks(name: PoolName, offset_bytes: int) -> MappedBlocks:
    with _scan(name) as read:
        return pool_mappings.mapped_blocks(read, offset_bytes)


def locate(name: PoolName, ranges: tuple[Range, ...]) -> tuple[Located, ...]:
    with _scan(name) as read:
        return pool_mappings.locate(read, ranges)


@contextmanager
def _scan(name: PoolName) -> Iterator[pool_mappings.Read]:
    """Provides a metadata snapshot to a caller that can try again: a comparison interrupts it."""
    device, interrupted = _metadata_device(name), threading.Event()

    def read(offset: int, length: int) -> bytes:
        if interrupted.is_set():
            raise _busy(name)
        return direct_io.read(device, offset, length)

    with _exclusive(name, interrupted), _metadata_snapshot(name):
        yield read


def _metadata_device(name: PoolName) -> str:
    active_table.own(name.dm_name(), name.dm_uuid())
    return f"/dev/dm-{active_table.own(name.dm_name('map'), name.dm_uuid('map')).minor}"


def stop(name: PoolName) -> None:
    """Stops the pool's running comparison, which keeps its metadata device open."""
    with _ended:
        if (process := _processes.get(name)) is not None:
            process.kill()
        if (scan := _scans.get(name)) is not None:
            scan.set()
        if process or scan:
            _ended.wait_for(lambda: name not in _compared, pool_steps.WRITES_TIMEOUT_S)


def release_unused_snapshot(name: PoolName) -> None:
    """Releases a metadata snapshot that a crash has left. Raises BusyError during a comparison."""
    with _exclusive(name, threading.Event()):
        _release(name)


def _busy(name: PoolName) -> BusyError:
    return BusyError(
        f"the snapshots in {name.dm_name()} are being compared by another request",
        hint="try again in a minute",
    )


@contextmanager
def _exclusive(name: PoolName, interrupted: threading.Event | None = None) -> Iterator[None]:
    """Waits for the pool's turn. A caller with `interrupted` does not wait, and the event is set
    when another caller does."""
    with _ended:
        if name in _scans:
            _scans[name].set()
        if not _ended.wait_for(lambda: name not in _compared, 0 if interrupted else WAIT_TIMEOUT_S):
            raise _busy(name)
        _compared.add(name)
        if interrupted:
            _scans[name] = interrupted
    try:
        yield
    finally:
        with _ended:
            _compared.discard(name)
            _scans.pop(name, None)
            _ended.notify_all()


@contextmanager
def _metadata_snapshot(name: PoolName) -> Iterator[None]:
    """Reserves a metadata snapshot. The pool commits first."""
    release = partial(_release, name)
    what = f"the thin metadata of {name.dm_name()}"
    timeouts.within(pool_steps.WRITES_TIMEOUT_S, what, partial(_reserve, name), release)
    try:
        yield
    finally:
        with suppress(BusyError):  # it is released later, or by the next comparison
            timeouts.within(pool_steps.WRITES_TIMEOUT_S, f"release {what}", release)


def _reserve(name: PoolName) -> None:
    _release(name)
    pool_steps.send(name, "reserve_metadata_snap")


def _release(name: PoolName) -> None:
    if pool_steps.state(name).has_metadata_snapshot:
        pool_steps.send(name, "release_metadata_snap")


def _run(
    name: PoolName, argv: tuple[str, ...], kinds: tuple[bytes, ...], block_bytes: int
) -> tuple[ChangedRange, ...]:
    """Runs thin_delta and returns the ranges of these kinds.

    The output may be long, so it is streamed.
    """
    try:
        process = subprocess.Popen(
            argv,
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd="/",
        )
    except FileNotFoundError as error:
        raise DeviceError(
            f"{argv[0]} is not installed", hint="install the package thin-provisioning-tools"
        ) from error
    done = threading.Event()
    with process:
        assert process.stdout is not None  # noqa: S101  # it is a pipe
        threading.Thread(target=_kill_if_stalled, args=(process, done), daemon=True).start()
        _processes[name] = process
        try:
            found, messages = read_output(process.stdout, kinds, block_bytes)
            process.wait()
        except BaseException:
            process.kill()
            raise
        finally:
            done.set()
            del _processes[name]
    if process.returncode:
        why = "; ".join(messages) or "it made no progress, or its volume was detached"
        raise DeviceError(f"{argv[0]} failed with status {process.returncode}: {why}")
    if found is None:
        raise _unexpected("; ".join(messages) or "nothing")
    return found


def _kill_if_stalled(process: subprocess.Popen[bytes], done: threading.Event) -> None:
    before = _activity(process.pid)
    while not done.wait(STALL_TIMEOUT_S):
        if before == (before := _activity(process.pid)):
            process.kill()


def _activity(pid: int) -> object:
    """Returns the process's I/O counters, utime and stime (proc_pid_io(5), proc_pid_stat(5))."""
    stat = (sysfs.attribute(f"/proc/{pid}/stat") or "").rpartition(") ")[2].split()
    return sysfs.attribute(f"/proc/{pid}/io"), stat[11:13]


def read_output(
    output: IO[bytes], kinds: tuple[bytes, ...], block_bytes: int
) -> tuple[tuple[ChangedRange, ...] | None, list[str]]:
    """Returns the ranges of these kinds, or None if the comparison is incomplete, and the lines
    that are not XML. Refuses unknown XML, since a backup would omit a range that is skipped."""
    ranges, messages, is_complete = RangeCollector(), list[str](), False
    while line := output.readline(_LINE_MAX_BYTES):
        match = _RANGE.fullmatch(line)
        if match and match[1] in kinds:
            begin = int(match[2])
            ranges.add(begin, begin + int(match[3]))
        elif match and match[1] in _KINDS:
            continue
        elif _FRAME.fullmatch(line):
            is_complete |= b"</diff>" in line
        elif line.lstrip().startswith(b"<") or b"/>" in line:
            if line.endswith(b"\n"):  # otherwise it was killed, which is the better explanation
                raise _unexpected(line.decode(errors="replace").strip())
        elif len(messages) < _MESSAGES_MAX:
            messages.append(line.decode(errors="replace").strip())
    return ranges.ranges(block_bytes) if is_complete else None, messages


def _unexpected(text: str) -> DeviceError:
    return DeviceError(
        f"unexpected output of thin_delta: {text[:200]}",
        hint="check the version of thin-provisioning-tools",
    )
