"""Starts, stops and inspects units. Nothing that fencing needs uses the message bus."""

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from vastskyd.kernel import subprocesses
from vastskyd.model.errors import DeviceError, LateError
from vastskyd.services.units import unit_properties
from vastskyd.services.units.unit_settings import UnitSettings

# systemd continues a job that takes longer, such as a file system check. The next attempt waits
# for the same job.
_JOB_TIMEOUT_S = 900.0
_QUERY_TIMEOUT_S = 60.0
# Longer than the usual values of RestartSec=. The volume's other repairs wait too.
_RESTART_WAIT_S, _RESTART_POLL_S = 15.0, 0.5
_OF_RESTART = "ActiveState,SubState,NRestarts"
_BEFORE_RESTART = {"deactivating", "auto-restart"}
_INSIDE_S = 15
_INSIDE_MAX_BYTES = 32 << 20  # smbstatus prints more than 1 kB for each open file
_OF_UNIT = (
    "LoadState",
    "ActiveState",
    "SubState",
    "ConditionResult",
    "ConditionTimestampMonotonic",
)
_OF_SERVICE = ("Result", "MainPID", "NRestarts", "ControlGroup", "TasksCurrent", "Type")
_PROPERTIES = ",".join((*_OF_UNIT, *_OF_SERVICE))
_OF_TRIGGER = ("Result",)


class UnitState(msgspec.Struct, frozen=True):
    """Both `running` and `failure` are false while a unit starts, and after it was stopped."""

    running: bool = False
    failure: str = ""
    pid: int = 0
    starting: bool = False
    restarts: int = 0
    exited: bool = False
    """Whether it counts as running without having a process."""
    cleaning_up: bool = False
    """Whether its `ExecStopPost=` runs."""
    result: str = ""
    """How it has failed, such as `watchdog`. systemd forgets this when it starts the unit again."""
    skipped: bool = False
    """Whether a condition was not met at its last start."""
    oneshot: bool = False
    """Set only if it was skipped."""


class Systemd:
    def __init__(self, socket: Path = unit_properties.SOCKET) -> None:
        self._socket = socket

    async def job(self, verb: str, units: Sequence[str], extra_s: float = 0.0) -> None:
        """Starts, reloads or stops the units and waits. Raises DeviceError if one fails, and
        LateError if systemd is still working on one."""
        if units:
            ok = (0, 5) if verb == "stop" else (0,)  # 5: no such unit
            command = ("systemctl", verb, "--", *units)
            clock, timeout_s = asyncio.get_running_loop().time, _JOB_TIMEOUT_S + extra_s
            deadline_s = clock() + timeout_s
            try:
                await subprocesses.run(command, timeout_s, ok=ok)
            except DeviceError as error:
                if clock() < deadline_s:
                    raise
                raise LateError(f"{error.message}; systemd continues the job") from error

    async def await_restarts(self, units: Sequence[str]) -> None:
        """Waits until systemd has begun to restart the units that have ended. A start before that
        counts twice towards the start limit (service_start in service.c). A restart job counts
        once, so units that take too long get one. Queued at once, it would often stop a unit that
        systemd has just started."""
        clock = asyncio.get_running_loop().time
        first = now = await self.show(units, _OF_RESTART)
        deadline_s = clock() + _RESTART_WAIT_S
        while waiting := [
            unit
            for unit, values in now.items()
            if {values.get("ActiveState"), values.get("SubState")} & _BEFORE_RESTART
            and values.get("NRestarts") == first[unit].get("NRestarts")
        ]:
            if clock() >= deadline_s:
                command = ("systemctl", "restart", "--no-block", "--", *waiting)
                await subprocesses.run(command, _QUERY_TIMEOUT_S)
                return
            await asyncio.sleep(_RESTART_POLL_S)
            now = await self.show(waiting, _OF_RESTART)

    async def kill(self, units: Sequence[str]) -> None:
        """Kills the units' processes so that they are not restarted, without waiting for them."""
        if units:
            for words in (("stop", "--no-block"), ("kill", "--signal=KILL")):
                command = ("systemctl", *words, "--", *units)
                await subprocesses.run(command, _QUERY_TIMEOUT_S, ok=(0, 1, 5))  # 1: no process

    async def reset_failed(self, units: Sequence[str]) -> None:
        """Resets the units' failed states and start limits."""
        if units:
            command = ("systemctl", "reset-failed", "--", *units)
            await subprocesses.run(command, _QUERY_TIMEOUT_S, ok=(0, 1))  # 1: not loaded

    async def run(self, command: Sequence[str]) -> None:
        """Runs a command outside vastskyd's sandbox. env(1) selects the units' SELinux domain."""
        await subprocesses.run((*subprocesses.BY_SYSTEMD, "--", "env", *command), _QUERY_TIMEOUT_S)

    async def run_in(self, unit: str, command: Sequence[str]) -> str:
        """Returns the output of a command that sees the unit's files and network. It has almost no
        privileges, because the unit can prepare what it reads."""
        pid = (await self.states([unit]))[unit].pid
        if not pid:
            raise DeviceError(f"{unit} does not run", hint=f"`journalctl -u {unit}` has its log")
        limit = f"--property=RuntimeMaxSec={_INSIDE_S}"
        words = subprocesses.piped(*inside(pid), *command, options=[limit])
        done = await subprocesses.run(words, _QUERY_TIMEOUT_S, output_max_bytes=_INSIDE_MAX_BYTES)
        return done.output

    async def settings(self, units: Sequence[str]) -> dict[str, UnitSettings]:
        if not units:
            return {}
        if (found := await unit_properties.read_all(self._socket, units, _QUERY_TIMEOUT_S)) is None:
            raise DeviceError(f"systemd has not reported the settings of {', '.join(units)}")
        return {unit: UnitSettings.of(values) for unit, values in found.items()}

    async def states(self, units: Sequence[str]) -> dict[str, UnitState]:
        shown = await self.show(units, _PROPERTIES)
        return {unit: unit_state(values) for unit, values in shown.items()}

    async def peek(self, units: Sequence[str]) -> dict[str, UnitState] | None:
        """Like `states`, but starts no process. Returns None if that fails, as it does for units
        that cannot be served. The state of a unit that is just changing can be inconsistent."""
        wanted = {unit: _qualified(unit) for unit in units}
        if (found := await unit_properties.read(self._socket, wanted)) is None:
            return None
        return {unit: unit_state(_as_shown(values)) for unit, values in found.items()}

    async def show(self, units: Sequence[str], properties: str) -> dict[str, dict[str, str]]:
        """Returns properties that are words or numbers. Use `settings` for the others, whose text
        is ambiguous."""
        if not units:
            return {}
        # With `Id`, every unit has at least one line, and an empty line separates it from the next.
        command = ("systemctl", "show", f"--property=Id,{properties}", "--", *units)
        blocks = (await subprocesses.run(command, _QUERY_TIMEOUT_S)).output.split("\n\n")
        if len(blocks) != len(units):
            raise DeviceError(f"systemctl has not reported the states of {', '.join(units)}")
        return {
            unit: dict(line.partition("=")[::2] for line in block.splitlines())
            for unit, block in zip(units, blocks, strict=True)
        }


def _qualified(unit: str) -> list[unit_properties.Property]:
    interface = unit.rpartition(".")[2].title()
    own = _OF_SERVICE if interface == "Service" else _OF_TRIGGER
    return [*(("Unit", each) for each in _OF_UNIT), *((interface, each) for each in own)]


def _as_shown(values: unit_properties.Values) -> dict[str, str]:
    return {k: ("yes" if v else "no") if isinstance(v, bool) else str(v) for k, v in values.items()}


def inside(pid: int) -> tuple[str, ...]:
    enter = ("nsenter", f"--target={pid}", "--mount", "--net", "--root", "--wd")
    return (*enter, "setpriv", "--no-new-privs", "--bounding-set=-all,+kill,+setuid,+setgid")


def unit_state(values: Mapping[str, str]) -> UnitState:
    state, result = values.get("ActiveState"), values.get("Result")
    pid, restarts = (int(values.get(each, 0)) for each in ("MainPID", "NRestarts"))
    if state in ("active", "reloading", "refreshing"):
        is_empty = values.get("ControlGroup") == "" or values.get("TasksCurrent") == "0"
        exited = is_empty and values.get("SubState") == "exited"
        return UnitState(running=True, pid=pid, restarts=restarts, exited=exited)
    if (load := values.get("LoadState")) != "loaded":
        return UnitState(failure="does not exist" if load == "not-found" else f"is {load}")
    ended = UnitState(restarts=restarts, result="" if result == "success" else result or "")
    if state == "failed":
        return msgspec.structs.replace(ended, failure=f"has failed ({result})")
    if values.get("SubState", "").startswith("auto-restart"):
        return msgspec.structs.replace(ended, failure=f"is restarting ({result})")
    is_checked = values.get("ConditionTimestampMonotonic", "0") != "0"
    if state == "inactive" and is_checked and values.get("ConditionResult") == "no":
        return msgspec.structs.replace(ended, skipped=True, oneshot=values.get("Type") == "oneshot")
    starting = state in ("activating", "deactivating")
    cleaning_up = values.get("SubState") == "stop-post"
    return msgspec.structs.replace(ended, starting=starting, cleaning_up=cleaning_up)
