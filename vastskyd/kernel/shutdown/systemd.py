"""Implements ports.HostShutdown with systemd."""

import logging
import os
import shlex
import signal
from contextlib import suppress
from functools import partial
from pathlib import Path

from vastskyd.kernel import subprocesses, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.shutdown import dismantling
from vastskyd.model.errors import DeviceError
from vastskyd.ports.shutdown import ShutdownPhase

log = logging.getLogger(__name__)

_JOBS = ("systemctl", "list-jobs", "--plain", "--full", "--no-legend")
_RESTART = ("systemctl", "--no-block", "restart", "vastskyd.service")
_OWN_UNITS = ("vastskyd.service", "vastsky-let-go.service")
_OFF_TARGETS = ("poweroff.target", "halt.target")
_ASK_TIMEOUT_S = 8.0
_SCAN_TIMEOUT_S = 30.0
# An unmount first writes all cached data.
_RELEASE_TIMEOUT_S = 300.0
_SYNC_TIMEOUT_S = 90.0


def _job_states(jobs: str) -> dict[str, str]:
    return {row[1]: row[3] for row in map(str.split, jobs.splitlines()) if len(row) > 3}


def powers_off(jobs: str) -> bool:
    """Interprets the output of `systemctl list-jobs`, which has the final target until the end."""
    return not _job_states(jobs).keys().isdisjoint(_OFF_TARGETS)


def phase_of(jobs: str) -> ShutdownPhase:
    """Interprets the output of `systemctl list-jobs`. A device's job only waits for its removal."""
    states = _job_states(jobs)
    if "shutdown.target" not in states:
        return ShutdownPhase.NONE
    others = (unit for unit in states if unit not in _OWN_UNITS and not unit.endswith(".device"))
    is_busy = any(states[unit] == "running" for unit in others)
    return ShutdownPhase.STOPPING if is_busy else ShutdownPhase.WAITING


class SystemdShutdown:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        # Many programs take a second SIGTERM as a request to exit without saving.
        self._signalled: set[int] = set()

    async def phase(self) -> ShutdownPhase:
        return phase_of((await subprocesses.run(_JOBS, _ASK_TIMEOUT_S)).output)

    async def is_powering_off(self) -> bool:
        return powers_off((await subprocesses.run(_JOBS, _ASK_TIMEOUT_S)).output)

    async def stop_programs(self, devices: tuple[str, ...], *, kill: bool) -> tuple[str, ...]:
        scan = partial(dismantling.programs, devices)
        found = await self._calls.call(scan, _SCAN_TIMEOUT_S, "find the programs that use volumes")
        exiting = set(self._signalled)
        for pid in sorted(found):
            with suppress(ProcessLookupError):
                if kill:
                    os.kill(pid, signal.SIGKILL)
                elif pid not in self._signalled:
                    self._signalled.add(pid)
                    _terminate(pid, exiting)
        return tuple(f"{name} (pid {pid})" for pid, name in found.items())

    async def release(self, devices: tuple[str, ...]) -> tuple[str, ...]:
        scan = partial(dismantling.release_commands, devices)
        commands = await self._calls.call(scan, _SCAN_TIMEOUT_S, "find the mounts of volumes")
        for command in commands:
            words = (word.replace("$", "$$") for word in command)  # systemd expands variables
            with suppress(DeviceError):  # it is still in use; the journal has the message
                await subprocesses.run((*subprocesses.BY_SYSTEMD, "--", *words), _RELEASE_TIMEOUT_S)
                log.info("ran `%s` to close a volume", shlex.join(command))
        return tuple(map(shlex.join, commands))

    async def sync(self) -> None:
        await self._calls.call(os.sync, _SYNC_TIMEOUT_S, "write the cached data")

    async def flush(self, device: str) -> None:
        await self._calls.call(partial(_flush, device), _SYNC_TIMEOUT_S, f"flush {device}")

    async def restart_daemon(self) -> None:
        """Restart= does not apply once systemd has begun to stop the unit, so this queues a job.
        systemd does not repeat its signal then."""
        try:
            await subprocesses.run(_RESTART, _ASK_TIMEOUT_S)
        finally:
            signal.raise_signal(signal.SIGTERM)


def _flush(device: str) -> None:
    with open(device, "rb", buffering=0) as file:
        os.fsync(file)


def _terminate(pid: int, exiting: set[int]) -> None:
    """Sends the signals of systemd's final shutdown step, unless an `exiting` process has started
    this one to save its data. An interactive shell ignores SIGTERM."""
    status = sysfs.attribute(Path(f"/proc/{pid}/stat"))
    if not status:
        return
    _state, parent, _group, _session, terminal, *_ = status.rpartition(")")[2].split()
    if int(parent) in exiting:
        exiting.add(pid)
        return
    os.kill(pid, signal.SIGTERM)
    if terminal != "0":
        os.kill(pid, signal.SIGHUP)
    os.kill(pid, signal.SIGCONT)
