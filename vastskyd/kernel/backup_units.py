"""Runs backup work in instances of vastsky-backup-job@.service. Implements ports.BackupRunner.

Each run has a directory in /run. The program replaces the file `status` there, and the unit writes
`exit` after the program has ended, so that runs are observed without asking systemd.
"""

import re
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import msgspec

from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.errors import DECODE_ERRORS, DeviceError, InvalidError
from vastskyd.model.state.backup_state import (
    ACCESS_FILE,
    INPUT_FILE,
    STATUS_FILE,
    RunInput,
    RunStatus,
)

_EXIT_FILE: Final = "exit"
_STARTED_FILE: Final = "started"
_RUN: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,63}")
_STATUS_MAX_BYTES: Final = 1 << 20
_START_TIMEOUT_S: Final = 90.0
# Three times the unit's TimeoutStopSec, for SIGTERM, SIGKILL and ExecStopPost.
_STOP_TIMEOUT_S: Final = 100.0
_NOT_LOADED: Final = 5

Run = Callable[[tuple[str, ...], float], Awaitable[Outcome]]


def unit_name(run: str) -> str:
    if not _RUN.fullmatch(run):
        raise InvalidError(f"{run[:100]!r} is not the id of a backup run")
    return f"vastsky-backup-job@{run}.service"


class BackupUnits:
    def __init__(
        self, runtime_path: Path, run: Run, rate_max_kib_s: Callable[[str], int] = lambda _: 0
    ) -> None:
        self._rate_max_kib_s = rate_max_kib_s
        self._directory = runtime_path / "backups"
        self._run = run

    async def statuses(self) -> tuple[RunStatus, ...]:
        return tuple(map(_status, sorted(self._directory.glob("*"))))

    async def start(self, run: str, given: RunInput) -> None:
        unit, directory = unit_name(run), self._directory / run
        rate_kib_s = self._rate_max_kib_s(given.work.target)
        try:
            _write(directory, msgspec.structs.replace(given, rate_max_kib_s=rate_kib_s))
            await self._run(("systemctl", "start", unit), _START_TIMEOUT_S)
            (directory / _STARTED_FILE).touch()
        except OSError as error:
            raise DeviceError(f"cannot write to {directory}: {error.strerror}") from None
        except DeviceError as error:
            raise DeviceError(error.message, hint=f"see `journalctl -u {unit}`") from None
        finally:
            (directory / ACCESS_FILE).unlink(missing_ok=True)  # systemd has copied it

    async def remove(self, run: str) -> None:
        try:
            await self._run(("systemctl", "stop", unit_name(run)), _STOP_TIMEOUT_S)
        except DeviceError as error:
            if f"status {_NOT_LOADED}:" not in error.message:
                raise
        shutil.rmtree(self._directory / run, ignore_errors=True)


def _write(directory: Path, given: RunInput) -> None:
    """Writes the secrets to a file of their own, which becomes the unit's credential."""
    directory.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    directory.mkdir(mode=0o700, exist_ok=True)
    (directory / _EXIT_FILE).unlink(missing_ok=True)  # after an interrupted start
    access = given.work.access
    work = msgspec.structs.replace(given.work, access=BackupAccess(url=access.url, password=""))
    (directory / ACCESS_FILE).write_bytes(msgspec.json.encode(access))
    public = msgspec.structs.replace(given, work=work)
    new = directory / f"{INPUT_FILE}.new"  # the program may be running already
    new.write_bytes(msgspec.json.encode(public))
    new.replace(directory / INPUT_FILE)


def _status(directory: Path) -> RunStatus:
    run = directory.name
    if not (directory / _STARTED_FILE).exists():
        return RunStatus(id=run, started=False)
    # In this order: a program that had ended before the status is read has written its last one.
    exit_text = _read(directory / _EXIT_FILE).decode(errors="replace").strip()
    try:
        status = msgspec.json.decode(_read(directory / STATUS_FILE), type=RunStatus)
    except DECODE_ERRORS:
        status = RunStatus(id=run)
    if status.ended or not exit_text:
        return msgspec.structs.replace(status, id=run)
    why = "ran out of memory" if "oom-kill" in exit_text else "ended without a result"
    return RunStatus(
        id=run,
        ended=True,
        error_code=DeviceError.code,
        message=f"the backup program {why} ({exit_text[:100]})",
        hint=f"see `journalctl -u {unit_name(run)}` there",
    )


def _read(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            return file.read(_STATUS_MAX_BYTES)
    except FileNotFoundError:
        return b""
