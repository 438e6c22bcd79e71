"""Supervises one restic process: reads its output, and stops it if it is cancelled or stuck."""

import fcntl
import io
import os
import re
import select
import signal
import subprocess
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Event
from typing import TYPE_CHECKING, Final, NamedTuple

from vastskyd.backups.failures import NOT_REMOVED, explain, is_permanent, message_of
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.errors import CancelledError, VastskyError
from vastskyd.model.units import KIB, MIB

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

POLL_MS: Final = 100
STOP_LIMIT_S: Final = 10.0
_LINES_MAX: Final = 200
_LINE_MAX_BYTES: Final = 8 * KIB
# Less I/O and CPU time than this within the time limit counts as no progress.
_ACTIVE_BYTES: Final = 64 * KIB
_ACTIVE_CPU_SHARE: Final = 0.02
# On a slow link, a single retry can take longer than the time limit.
_ATTEMPTS_MIN: Final = 5
# restic retries most refusals of a lock like any other request. Three attempts take about 3 s.
_OPTIONAL_LOCK_ATTEMPTS: Final = 3
# restic first refreshes its lock after 5 minutes. By then, starting again costs more than waiting.
_FIRST_LOCK_S: Final = 240.0
# restic retries the removal of its lock for a minute when a command ends, and then exits with that
# command's status (UnlockCancelDelay in internal/restic/lock.go). Its pauses are shorter than this.
_UNLOCK_PAUSE_S: Final = 100.0
# The reports of internal/backend/retry.
_RETRY: Final = re.compile(r"(\w+\(.*?\)) (returned error, retrying|operation successful|failed:)")
# After such an error, `restic restore --json` would fetch all other files before it fails.
_RESTORE_ERROR: Final = b'"during":"restore"'


class _Usage(NamedTuple):
    io_bytes: int
    running_s: float
    runnable_s: float
    """Time spent waiting for a CPU, which is long for a job of low priority on a busy host."""


@dataclass(frozen=True)
class Limits:
    cancel: Event
    patience_s: float
    """How long the target may fail or stay silent. restic itself retries for 15 minutes."""
    confined: bool = False
    """Whether restic runs in the sandbox."""
    rate_max_kib_s: int = 0
    """The limit for writes to the target; 0 for none."""

    def check_cancelled(self) -> None:
        if self.cancel.is_set():
            raise CancelledError("the backup operation was cancelled")


class Process(io.RawIOBase):
    """The standard output of a running restic. Closing it stops restic."""

    def __init__(
        self,
        child: "subprocess.Popen[bytes]",
        access: BackupAccess,
        limits: Limits,
        waits_for_source: Callable[[], bool],
        ssh_log: str,
        location: str,
        lock_is_optional: bool,
        removes_other_locks: bool,
    ) -> None:
        assert child.stdout and child.stderr  # noqa: S101, PT018 - for mypy
        self._child = child
        self._access = access
        self._limits = limits
        self._waits_for_source = waits_for_source
        self._ssh_log = ssh_log
        self._location = location
        self._lock_is_optional = lock_is_optional
        self._removes_other_locks = removes_other_locks
        self._unlocking_until_s = 0.0
        self._output, self._errors = child.stdout.fileno(), child.stderr.fileno()
        with suppress(OSError):
            fcntl.fcntl(self._output, fcntl.F_SETPIPE_SZ, MIB)
        self._open = {self._output, self._errors}
        self._poll = select.poll()
        for fd in self._open:
            self._poll.register(fd, select.POLLIN)
        self.messages: deque[str] = deque(maxlen=_LINES_MAX)
        self._partial_line = b""
        self._failures: dict[str, tuple[float, int]] = {}
        self._piped_bytes = 0
        self._usage = _Usage(0, 0, 0)
        self._started_s = self._active_s = self._checked_s = time.monotonic()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: "WriteableBuffer") -> int:
        """Returns 0 only after restic has closed both of its outputs."""
        while self._open:
            self._limits.check_cancelled()
            ready = {fd for fd, _ in self._poll.poll(POLL_MS)}
            if self._errors in ready:
                self._read_messages()
            self._check_progress()
            if self._output in ready:
                if count := os.readv(self._output, [buffer]):
                    self._piped_bytes += count
                    if count > 4 * KIB:  # data, rather than a periodic status line
                        self._active_s = time.monotonic()
                    return count
                self._at_end(self._output)
        return 0

    def finish(self, *accepted: int) -> int:
        """Discards the remaining output, and raises an error unless restic exits with 0 or one of
        the accepted statuses."""
        while self.read(64 * KIB):
            pass
        self.close()
        status = self._child.returncode
        # `forget` and `prune` exit with 0 after a failed removal.
        if status not in (0, *accepted) or any(re.match(NOT_REMOVED, m) for m in self.messages):
            raise self._failure(status)
        return status

    def close(self) -> None:
        """Stops restic with SIGTERM, and drains its output so that it can remove its lock."""
        if self.closed:
            return
        super().close()
        try:
            if self._open:
                os.kill(self._child.pid, signal.SIGTERM)
            deadline_s = time.monotonic() + STOP_LIMIT_S
            while self._open and time.monotonic() < deadline_s:
                for fd, _ in self._poll.poll(POLL_MS):
                    if not os.read(fd, MIB):
                        self._at_end(fd)
        finally:
            kill_group(self._child)

    def _failure(self, status: int | None) -> VastskyError:
        with open(self._ssh_log, errors="replace") as log:
            from_ssh = filter(None, log.read(_LINE_MAX_BYTES).splitlines())
        return explain(self._access, status, [*from_ssh, *self.messages])

    def _at_end(self, fd: int) -> None:
        self._open.remove(fd)
        self._poll.unregister(fd)

    def _read_messages(self) -> None:
        content = os.read(self._errors, 64 * KIB)
        self._piped_bytes += len(content)
        if not content:
            self._at_end(self._errors)
        *lines, rest = (self._partial_line + (content or b"\n")).split(b"\n")
        self._partial_line = rest[:_LINE_MAX_BYTES]
        for raw in lines:
            if line := message_of(raw[:_LINE_MAX_BYTES]):
                self._note(line.replace(f"{self._location}/", f"{self._access.url.rstrip('/')}/"))
            if _RESTORE_ERROR in raw:
                raise self._failure(1)

    def _note(self, line: str) -> None:
        self.messages.append(line)
        if not (found := _RETRY.match(line)):
            return
        operation, outcome = found.groups()
        if outcome == "returned error, retrying":
            if operation.startswith("Remove(<lock/") and not self._removes_other_locks:
                # Stopping restic now would discard the result of a finished command.
                self._unlocking_until_s = time.monotonic() + _UNLOCK_PAUSE_S
                return
            if is_permanent(self._access, line):
                raise explain(self._access, None, [line])
            first_s, count = self._failures.pop(operation, (time.monotonic(), 0))
            if self._gives_up(operation, count + 1, first_s):
                raise self._failure(None)
            if len(self._failures) < _LINES_MAX:
                self._failures[operation] = (first_s, count + 1)
            return
        self._failures.pop(operation, None)
        if outcome == "operation successful":  # its errors must not explain a later failure
            others = [each for each in self.messages if not each.startswith(operation)]
            self.messages = deque(others, maxlen=_LINES_MAX)

    def _gives_up(self, operation: str, attempts: int, first_s: float) -> bool:
        now_s = time.monotonic()
        is_first_lock = "(<lock/" in operation and now_s - self._started_s < _FIRST_LOCK_S
        if self._lock_is_optional and is_first_lock:
            return attempts >= _OPTIONAL_LOCK_ATTEMPTS
        return attempts >= _ATTEMPTS_MIN and now_s - first_s > self._limits.patience_s

    def _check_progress(self) -> None:
        now_s, patience_s = time.monotonic(), self._limits.patience_s
        if now_s - self._checked_s < patience_s / 20:
            return
        if now_s - self._checked_s > patience_s / 2:  # the caller was busy, and restic waited
            self._active_s = now_s
        self._checked_s = now_s
        try:
            usage, before = _usage(self._child.pid, self._piped_bytes), self._usage
        except OSError:  # a thread has exited, or the kernel does not account I/O
            self._active_s = now_s
        else:
            if (
                usage.io_bytes - before.io_bytes > _ACTIVE_BYTES
                or usage.running_s - before.running_s > _ACTIVE_CPU_SHARE * patience_s
                or usage.runnable_s - before.runnable_s > patience_s / 2
                or self._waits_for_source()
            ):
                self._usage, self._active_s = usage, now_s
        if now_s - self._active_s > patience_s and now_s > self._unlocking_until_s:
            raise self._failure(None)


def kill_group(child: "subprocess.Popen[bytes]") -> None:
    """Kills the process group of a child that has not been reaped. A process in
    uninterruptible I/O is left to exit when that ends."""
    with suppress(ProcessLookupError):
        os.killpg(child.pid, signal.SIGKILL)
    for pipe in (child.stdin, child.stdout, child.stderr):
        if pipe is not None:
            with suppress(BrokenPipeError):
                pipe.close()
    with suppress(subprocess.TimeoutExpired):
        child.wait(STOP_LIMIT_S)


def process_status(pid: int) -> list[str]:
    """Returns the fields of proc_pid_stat(5) from the third, the state."""
    return Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")[2].split()


def _usage(pid: int, piped_bytes: int) -> _Usage:
    counters = Path(f"/proc/{pid}/io").read_text().split()
    ticks = sum(map(int, process_status(pid)[11:13]))
    threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return _Usage(
        io_bytes=int(counters[1]) + int(counters[3]) - piped_bytes,
        running_s=ticks / os.sysconf("SC_CLK_TCK"),
        runnable_s=max((int(each.read_text().split()[1]) for each in threads), default=0) / 1e9,
    )
