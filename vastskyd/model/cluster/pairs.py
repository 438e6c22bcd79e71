"""Defines the fence devices of a pair: the only manager and its standby manager."""

import re
from collections.abc import Mapping
from typing import Final

from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import SparseRecord

DEVICES_MAX: Final = 2
OPTIONS_MAX: Final = 32
OPTION_LENGTH_MAX: Final = 1024

TAKE_OVER: Final = "`vastskyctl cluster take-over`"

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


class HostFence(SparseRecord):
    node: NodeId
    device: FenceDevice
    tested: bool = False
    """It has switched this host off. A device of another host would confirm a power-off too."""


class Pair(SparseRecord):
    """Exists while the cluster has a standby manager. Earlier releases refuse a database with this
    kind of record, and must do so, because they would not wait for the standby."""

    fences: tuple[HostFence, ...] = ()
    """Each host's devices are tried in this order."""

    def fences_of(self, node: NodeId) -> list[HostFence]:
        return [each for each in self.fences if each.node == node]

    def tested_devices(self, node: NodeId) -> list[FenceDevice]:
        return [each.device for each in self.fences_of(node) if each.tested]

    @property
    def is_fenced(self) -> bool:
        """Whether each of the two hosts can switch the other off."""
        return len({each.node for each in self.fences if each.tested}) == 2

    def with_tested(self, node: NodeId, device: FenceDevice) -> "Pair":
        tested = HostFence(node=node, device=device, tested=True)
        untested = HostFence(node=node, device=device)
        return Pair(fences=tuple(tested if each == untested else each for each in self.fences))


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
    if len(devices) == DEVICES_MAX and devices[0].switches_like(devices[1]):
        raise InvalidError("the two fence devices are the same")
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
