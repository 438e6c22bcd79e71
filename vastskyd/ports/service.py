"""Defines a service: one part of what a host does for its cluster."""

from collections.abc import Mapping
from typing import Any, Protocol

from vastskyd.model.host_inventory import HostInventory


class Service(Protocol):
    """Brings the host's devices to their desired state, which is one member of NodeDesiredState.
    What it reports is the member of NodeReportedState with the same name."""

    @property
    def problems(self) -> Mapping[str, str]:
        """What the service cannot do at the moment, with the reason. An empty reason withdraws the
        problem."""

    async def converge(self, desired: Any, revision: int) -> tuple[Any, int]:
        """Takes the next steps towards the desired state of that revision; it is None before the
        first one arrives. Returns what the devices show, and the revision that this answers."""

    def rest_s(self, most_s: float) -> float:
        """Returns how long `converge` is not needed if nothing changes, at most `most_s`."""

    def disks_changed(self) -> None:
        """Is called when the kernel reports that this host's disks may have changed."""

    async def introduce(self, inventory: HostInventory) -> HostInventory:
        """Adds what the host has to its inventory, for a manager whose database is lost."""

    async def stop(self) -> None:
        """Ends the work in the background. Devices stay as they are."""
