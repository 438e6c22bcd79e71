"""Defines the fence devices of a pair: the only manager and its standby manager."""

import re
from collections.abc import Mapping, Sequence
from itertools import combinations, groupby
from typing import Final

from msgspec.structs import replace

from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import SparseRecord

STEPS_MAX: Final = 2
# A management controller, and the outlets of four power supplies.
DEVICES_MAX: Final = 5
OPTIONS_MAX: Final = 32
OPTION_LENGTH_MAX: Final = 1024

TAKE_OVER: Final = "`vastskyctl cluster take-over`"
IPMI_AGENTS: Final = frozenset(
    f"fence_{name}" for name in ("ipmilan", "ipmilanplus", "idrac", "ilo3", "ilo4", "ilo5", "imm")
)

_AGENT = re.compile(r"fence_[a-z0-9_]{1,40}")
_OPTION = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,63}")
_PASSWORDS: Final = ("password", "passwd")


class FenceDevice(SparseRecord):
    """A device that switches a host's power, such as a management controller or a PDU's outlet."""

    agent: str
    """The name of its fence agent, such as `fence_ipmilan`."""
    options: Mapping[str, str] = {}
    """The options that the agent reads from standard input. They are secret."""

    def __repr__(self) -> str:
        return f"FenceDevice({self.agent}, ...)"

    def switches_like(self, other: "FenceDevice") -> bool:
        """Returns whether the two differ at most in their passwords."""
        names = (self.options.keys() | other.options.keys()).difference(_PASSWORDS)
        is_same = all(self.options.get(name) == other.options.get(name) for name in names)
        return is_same and self.agent == other.agent


Step = tuple[FenceDevice, ...]
"""Devices that are switched, confirmed and tested together, such as the outlets of one host."""


def as_steps(devices: Sequence[FenceDevice]) -> list[Step]:
    """Groups consecutive devices that have the same agent."""
    return [tuple(step) for _, step in groupby(devices, lambda each: each.agent)]


def switch_alike(first: Sequence[FenceDevice], second: Sequence[FenceDevice]) -> bool:
    return len(first) == len(second) and all(map(FenceDevice.switches_like, first, second))


class HostFence(SparseRecord):
    node: NodeId
    device: FenceDevice
    tested: bool = False
    """It has switched this host off. A device of another host would confirm a power-off too."""
    with_previous: bool = False
    """It belongs to the step of the host's previous device."""


class Pair(SparseRecord):
    """Exists while the cluster has a standby manager, or may get it back."""

    fences: tuple[HostFence, ...] = ()
    """Each host's devices are tried in this order."""
    suspended: tuple[NodeId, ...] = ()
    """The two hosts, while a change of the managers has interrupted the pair. It resumes if that
    change fails."""

    def fences_of(self, node: NodeId) -> list[HostFence]:
        return [each for each in self.fences if each.node == node]

    def steps(self, node: NodeId) -> list[Step]:
        steps: list[Step] = []
        for each in self.fences_of(node):
            steps.append((*(steps.pop() if each.with_previous else ()), each.device))
        return steps

    def tested_steps(self, node: NodeId) -> list[Step]:
        tested = [each.device for each in self.fences_of(node) if each.tested]
        return [step for step in self.steps(node) if all(each in tested for each in step)]

    @property
    def is_fenced(self) -> bool:
        """Whether each of the two hosts can switch the other off."""
        return not self.suspended and len({each.node for each in self.fences if each.tested}) == 2

    def with_tested(self, node: NodeId, step: Step) -> "Pair":
        """Ignores a step that was changed during its test."""
        passed = step if step in self.steps(node) else ()
        fences = (
            replace(each, tested=True) if each.node == node and each.device in passed else each
            for each in self.fences
        )
        return replace(self, fences=tuple(fences))


def no_standby_error() -> ConflictError:
    return ConflictError(
        "the cluster has no standby manager",
        hint="a cluster with two heads can have one: `vastskyctl cluster set --standby-manager"
        " NODE`",
    )


def check_devices(devices: tuple[FenceDevice, ...]) -> None:
    """Raises InvalidError for malformed devices. No message quotes a value, which may be secret."""
    if len(devices) > DEVICES_MAX:
        raise InvalidError(f"a host has at most {DEVICES_MAX} fence devices")
    if len(as_steps(devices)) > STEPS_MAX:
        raise InvalidError(
            f"a host has at most {STEPS_MAX} alternative ways to be switched off",
            hint="list the outlets of its power supplies one after the other, with the same agent",
        )
    if any(first.switches_like(second) for first, second in combinations(devices, 2)):
        raise InvalidError("two of the fence devices are the same")
    for device in devices:
        if not _AGENT.fullmatch(device.agent):
            raise InvalidError(
                f"{device.agent!r:.60} is not the name of a fence agent",
                hint="omit the directory, as in `fence_ipmilan`",
            )
        _check_options(device)


def _check_options(device: FenceDevice) -> None:
    if len(device.options) > OPTIONS_MAX:
        raise InvalidError(f"a fence device has at most {OPTIONS_MAX} options")
    for name, value in device.options.items():
        if not _OPTION.fullmatch(name):
            raise InvalidError(
                f"an option of {device.agent} has an invalid name",
                hint=f"`man {device.agent}` lists the names under STDIN PARAMETERS",
            )
        if len(value) > OPTION_LENGTH_MAX or not value.isprintable():
            raise InvalidError(
                f"the option {name} must have at most {OPTION_LENGTH_MAX} printable characters"
            )
