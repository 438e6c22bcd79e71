"""Runs fence agents as transient units, outside vastskyd's sandbox. Implements ports.FenceAgents.

The options reach an agent through a pipe, so no file or unit property contains them.
"""

import asyncio
import contextlib
import math
import os
import re
import secrets
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from vastskyd.kernel import subprocesses
from vastskyd.kernel.fence import options as fence_options
from vastskyd.kernel.fence.secret_options import separate_secrets
from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.cluster.pairs import IPMI_AGENTS, FenceDevice
from vastskyd.model.errors import DeviceError, InvalidError
from vastskyd.model.ids import NodeId

CHECK_TIMEOUT_S: Final = 10.0
START_TIMEOUT_S: Final = 10.0
POWER_ON_TIMEOUT_S: Final = 180.0  # by default, an agent tries twice and polls 20 times each
_STOP_TIMEOUT_S: Final = 10.0
_OUTPUT_MAX_BYTES: Final = 256 * 1024
_MESSAGE_LENGTH_MAX: Final = 400
_STATUS_OFF: Final = 2
# ipmitool waits longer than this for a controller that does not answer.
_REFUSAL_S: Final = 2.0

_PROPERTIES: Final = (
    # Agents copy their messages to syslog, and some of these quote options.
    "InaccessiblePaths=-/run/systemd/journal",
    "Environment=LC_ALL=C.UTF-8 PYTHONDONTWRITEBYTECODE=1",
    "KillSignal=SIGKILL",
    "OOMScoreAdjust=-900",
    "UMask=0077",
)
# systemd-run also exits with 0 if SIGTERM has ended the unit, so the unit reports the status.
_WAIT: Final = '"$@"; s=$?; echo; echo "exit status $s"'
_EXIT: Final = re.compile(r"(.*)\nexit status (\d+)\n", re.DOTALL)
_DETACH: Final = 'exec 4<&0; "$@" <&4 >/dev/null 2>&1 &'
# With this type, systemd-run returns once the shell has handed the pipe to the agent.
_FORKING: Final = "--service-type=forking"
_OPEN_SECRETS: Final = "exec 3</proc/$CALLER/fd/{}; "  # see secret_options.py
_LOG_PREFIX: Final = re.compile(r"^([\d:, -]+ [A-Z]+: |[A-Z]+:root:)")
_PACKAGES: Final = {
    "|".join(IPMI_AGENTS): "fence-agents-ipmilan",
    r"fence_ilo\d_ssh": "fence-agents-ilo-ssh",
    "fence_ilo": "fence-agents-ilo2",
    "fence_lindypdu": "fence-agents-lindy-pdu",
    "fence_tripplite_snmp": "fence-agents-apc-snmp",
    "fence_virt|fence_xvm": "fence-virt",
    "fence_zvmip": "fence-agents-zvm",
}


class _Answer(msgspec.Struct, frozen=True):
    status: int
    output: str
    errors: str


class FenceAgentUnits:
    def __init__(
        self, runtime_path: Path, node: NodeId, directory: Path = Path("/usr/sbin")
    ) -> None:
        self._runtime_path = runtime_path
        self._node = node
        self._directory = directory
        self._stopping: set[asyncio.Task[None]] = set()

    async def check(self, device: FenceDevice) -> None:
        fence_options.check_hidden(device)
        self._check_runnable(device)
        agent = device.agent
        described = await self._ask(FenceDevice(agent=agent), "metadata", CHECK_TIMEOUT_S)
        if described.status != 0:
            raise InvalidError(
                f"{agent} does not work on {self._node}: {_message(described, {})}",
                hint=f"run `{agent} -o metadata` there",
            )
        metadata = fence_options.parse_metadata(agent, described.output)
        fence_options.check_accepted(device, metadata)
        if "validate-all" not in metadata.actions:
            return
        answer = await self._ask(device, "validate-all", CHECK_TIMEOUT_S)
        if answer.status != 0 or "Parse error" in answer.errors:
            raise InvalidError(
                f"{agent} rejects the options on {self._node}: {_message(answer, device.options)}",
                hint=fence_options.manual_hint(agent),
            )

    async def is_on(self, device: FenceDevice, timeout_s: float) -> bool:
        began_s = time.monotonic()
        answer = await self._ask(device, "status", timeout_s)
        if answer.status == 0:
            return True
        # Status 2 also means invalid arguments, or that Python cannot open the agent.
        if answer.status == _STATUS_OFF and "Status: OFF" in answer.output.splitlines():
            return False
        error = self._failure(device, "status", answer)
        if device.agent in IPMI_AGENTS and time.monotonic() - began_s < _REFUSAL_S:
            raise DeviceError(
                f"{error.message}; the controller has probably refused the login, so check the"
                " options username, password and cipher"
            )
        raise error

    async def power_off(self, device: FenceDevice, timeout_s: float) -> None:
        answer = await self._ask(device, "off", timeout_s)  # it polls until the power is off
        if answer.status != 0:
            raise self._failure(device, "off", answer)

    async def begin_power_on(self, device: FenceDevice) -> None:
        options = (*_unit_options(_unit("on"), device, "on", POWER_ON_TIMEOUT_S), _FORKING)
        done = await self._run(device, "on", options, START_TIMEOUT_S, detach=True)
        if done.status != 0:
            why = _message(_Answer(done.status, "", done.errors), device.options)
            raise DeviceError(f"{device.agent} cannot be started on {self._node}: {why}")

    def _check_runnable(self, device: FenceDevice) -> None:
        fence_options.check_safe(device)
        if not os.access(self._directory / device.agent, os.X_OK):
            raise InvalidError(
                f"{device.agent} is not installed on {self._node}",
                hint=f"check the name, and install the package {_package(device.agent)} there",
            )

    async def _ask(self, device: FenceDevice, action: str, timeout_s: float) -> _Answer:
        """Returns the answer of an agent that has exited in time, or raises DeviceError."""
        unit = _unit(action)
        options = _unit_options(unit, device, action, timeout_s)
        # In a task, because its cancellation waits for the unit to close the pipes.
        run = asyncio.create_task(self._run(device, action, options, timeout_s + 1))
        try:
            await asyncio.wait([run], timeout=timeout_s)
        finally:
            if is_late := run.cancel():
                stopping = asyncio.create_task(_stop(unit, run))
                self._stopping.add(stopping)
                stopping.add_done_callback(self._stopping.discard)
        what = f"`{device.agent} -o {action}` on {self._node}"
        if is_late:
            raise DeviceError(f"{what} did not finish within {timeout_s:.3g} s")
        done = run.result()
        if ended := _EXIT.fullmatch(done.output):
            return _Answer(int(ended[2]), ended[1], done.errors)
        why = _message(_Answer(done.status, "", done.errors), device.options)
        raise DeviceError(f"{what} ended without a result: {why}")

    async def _run(
        self,
        device: FenceDevice,
        action: str,
        unit_options: Sequence[str],
        timeout_s: float,
        *,
        detach: bool = False,
    ) -> Outcome:
        try:
            self._check_runnable(device)
        except InvalidError as error:
            raise DeviceError(error.message, hint=error.hint) from None
        given = separate_secrets(device, self._runtime_path)
        script, keep = _DETACH if detach else _WAIT, []
        with contextlib.ExitStack() as stack:
            if text := given.descriptor_text:
                keep.append(stack.enter_context(subprocesses.memory_file(text.encode())))
                script = _OPEN_SECRETS.format(*keep) + script
            agent = str(self._directory / device.agent)
            argv = subprocesses.piped("sh", "-c", script, "sh", agent, options=unit_options)
            return await subprocesses.run(
                [word for word in argv if not (detach and word == "--wait")],
                timeout_s,
                ok=range(-64, 256),
                text=fence_options.agent_input(given.options, action),
                keep=keep,
                output_max_bytes=_OUTPUT_MAX_BYTES,
            )

    def _failure(self, device: FenceDevice, action: str, answer: _Answer) -> DeviceError:
        return DeviceError(
            f"`{device.agent} -o {action}` on {self._node} failed with status {answer.status}:"
            f" {_message(answer, device.options)}"
        )


def _unit(action: str) -> str:
    return f"vastsky-fence-{action}-{secrets.token_hex(4)}.service"


def _unit_options(unit: str, device: FenceDevice, action: str, timeout_s: float) -> list[str]:
    properties = [*_PROPERTIES, f"RuntimeMaxSec={math.ceil(max(timeout_s, 0)) + 1}"]
    if action not in ("on", "off"):
        properties.append("LogLevelMax=warning")  # or systemd logs two lines for each query
    named = (f"--unit={unit}", f"--description={device.agent} -o {action}")
    return [*named, *(f"--property={each}" for each in properties)]


async def _stop(unit: str, run: asyncio.Task[Outcome]) -> None:
    """If this fails, the unit has ended, has not started, or will reach its RuntimeMaxSec."""
    with contextlib.suppress(DeviceError):
        await subprocesses.run(("systemctl", "stop", unit), _STOP_TIMEOUT_S)
    await asyncio.gather(run, return_exceptions=True)


def _message(answer: _Answer, options: Mapping[str, str]) -> str:
    """Returns the agent's last message, without the general ones that follow the cause."""
    text = fence_options.redacted(answer.errors.strip() or answer.output, options)
    lines = (_LOG_PREFIX.sub("", line).strip() for line in text.splitlines())
    general = ("", "Please use '-h' for usage", "validate-all failed")
    last = [line for line in ("no message", *lines) if line not in general][-1]
    return "".join(each if each.isprintable() else " " for each in last[:_MESSAGE_LENGTH_MAX])


def _package(agent: str) -> str:
    """Returns Debian's package of an agent."""
    named = (package for names, package in _PACKAGES.items() if re.fullmatch(names, agent))
    return next(named, agent.replace("_", "-").replace("fence-", "fence-agents-", 1))
