"""Defines the ports for the host's kernel, IP addresses and clock."""

from collections.abc import Mapping
from typing import NamedTuple, Protocol

from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.block_counters import BlockStatistics
from vastskyd.ports.crypt import Crypt
from vastskyd.ports.devicemapper import DeviceMapper
from vastskyd.ports.md import Md
from vastskyd.ports.shutdown import HostShutdown
from vastskyd.ports.thin_pools import ThinPools
from vastskyd.ports.transport import Initiator
from vastskyd.ports.use_servers import UseServers
from vastskyd.ports.volume_target import VolumeTarget

ALL_DEVICES = "*"


class DeviceActivity(NamedTuple):
    """A device's completed requests, and those in flight."""

    reads: int
    writes: int
    in_flight: int


class Kernel(Protocol):
    """The kernel's storage layers, and its events."""

    @property
    def dm(self) -> DeviceMapper: ...

    @property
    def pools(self) -> ThinPools: ...

    @property
    def crypt(self) -> Crypt: ...

    @property
    def md(self) -> Md: ...

    @property
    def initiator(self) -> Initiator: ...

    @property
    def volume_target(self) -> VolumeTarget: ...

    @property
    def use_servers(self) -> UseServers: ...

    @property
    def statistics(self) -> BlockStatistics: ...

    @property
    def shutdown(self) -> HostShutdown: ...

    def boot_id(self) -> str: ...

    def cpu_count(self) -> int:
        """Returns the number of CPUs that vastskyd may use."""

    async def wait_change(self, timeout_s: float) -> bool:
        """Waits until a device changes: a device-mapper event, a dead connection, a change in md's
        sysfs or a block uevent. Returns False after `timeout_s` without one. Changes since the last
        call count as well."""

    async def device_events(self) -> Mapping[str, object]:
        """Returns a value that changes with each event of a device, by its path. Each device-mapper
        device has another by its UUID. That of ALL_DEVICES changes when events were lost."""

    async def device_activity(self) -> Mapping[str, DeviceActivity]:
        """Returns the counters of the device-mapper devices for which they have changed since the
        last call, by path."""

    def disks_changed(self) -> bool:
        """Returns whether, since the last call, a disk was added, removed or changed, or may have
        been claimed by another program."""

    def queue_problem(self) -> str:
        """Returns the remedy if another program has changed a queue setting; else empty."""


class Addresses(Protocol):
    """Reads this host's IP addresses from the kernel. The methods may block, so do not call them
    from the event loop."""

    def all(self) -> tuple[str, ...]:
        """Returns all addresses except temporary IPv6 addresses, which change automatically."""

    def has(self, address: str) -> bool:
        """Returns whether the host can open connections from the address."""

    def of_default_route(self) -> tuple[str, ...]:
        """Returns the address from which the kernel would reach other networks, or nothing without
        a default route. Sends nothing."""


class GenerationMemory(Protocol):
    """Stores the latest manager generation that this host has seen, until it reboots. After a
    reboot no devices remain that a stale desired state could remove."""

    def read(self) -> int:
        """Returns 0 if there was none."""

    def write(self, generation: int) -> None: ...


class DesiredStateMemory(Protocol):
    """Stores the desired state that the head last acted on, until the host reboots."""

    def read(self) -> HeadDesiredState | None:
        """Returns the state of the last `write` or None, but never an earlier state."""

    def write(self, state: HeadDesiredState) -> None: ...


class LegStart(NamedTuple):
    """The `Drained.start_id` of a leg's last connection. `has_changed`: md has used the leg since
    an earlier one."""

    epoch: int
    start_id: str
    has_changed: bool = False


class LegStartMemory(Protocol):
    """Stores a LegStart for each of the head's legs, until the host reboots."""

    def read(self) -> dict[ExtentId, LegStart]: ...

    def write(self, extent: ExtentId, start: LegStart | None) -> None: ...


class Clock(Protocol):
    """The host's time, and random numbers."""

    def now_s(self) -> float:
        """Returns the Unix time, for display and for expiry."""

    def monotonic_s(self) -> float:
        """Returns monotonic seconds, for durations."""

    async def sleep(self, duration_s: float) -> None: ...

    def new_token(self, digits: int) -> str:
        """Returns random hexadecimal digits."""
