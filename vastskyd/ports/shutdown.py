"""Defines the port through which a host closes its volumes when it shuts down."""

from enum import Enum
from typing import Protocol


class ShutdownPhase(Enum):
    NONE = "the host is not shutting down"
    STOPPING = "systemd is stopping other units"
    WAITING = "systemd waits only for Vastsky"


class HostShutdown(Protocol):
    """`devices` are paths. Their users include those of all devices and mounts above them."""

    async def phase(self) -> ShutdownPhase: ...

    async def is_powering_off(self) -> bool:
        """Returns whether the shutdown ends in a power-off or a halt, as opposed to a reboot."""

    async def stop_programs(self, devices: tuple[str, ...], *, kill: bool) -> tuple[str, ...]:
        """Asks each process that uses the devices once to exit, or kills it. Returns their names
        for as long as they run."""

    async def release(self, devices: tuple[str, ...]) -> tuple[str, ...]:
        """Tries to remove the swap areas, mounts and devices above. Returns what it has tried."""

    async def sync(self) -> None:
        """Writes the cached data of all file systems and block devices."""

    async def flush(self, device: str) -> None:
        """Makes the device's completed writes durable."""

    async def restart_daemon(self) -> None:
        """Makes vastskyd exit, so that systemd starts it again."""
