"""Defines what the two hosts of a pair store about each other, and their fence agents."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Protocol

import msgspec

from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.protocol.pair_requests import Change
from vastskyd.model.record import PointInTime, SparseRecord
from vastskyd.ports.store import DatabaseFile


class Lead(SparseRecord):
    """What the manager knows about its standby's right to take over."""

    boot_id: str = ""
    """A takeover needs this host to be off, so none has happened during this boot."""
    alone: bool = False
    """The standby takes over only with force until it has a new copy."""
    may_fence: bool = False
    """The standby may take over automatically, so the manager must hold its commits longer."""
    is_replicated: bool = False
    """The standby has every commit on which anything has acted."""


class CopyState(SparseRecord):
    """Describes the standby's copy of the records."""

    history: int
    boot_id: str
    requested_s: PointInTime
    is_synchronous: bool = False
    released: bool = False
    """This host has shut down, and has allowed the manager to start without it."""
    handed_over: bool = False


class CopyNote(SparseRecord):
    """What the standby has learnt about its copy since it stored it."""

    polled_s: PointInTime = 0.0
    """When it sent the last poll that showed the copy to be complete."""
    is_outdated: bool = False


class PairFiles(Protocol):
    """Each change but that of the note is durable when the method returns, and raises DeviceError
    or NoSpaceError otherwise."""

    def lead(self) -> Lead | None:
        """Returns None if none was saved. One that cannot be read is the most cautious one."""

    def save_lead(self, lead: Lead) -> None: ...

    def spoil_lead(self) -> None:
        """Makes the saved lead unreadable, which needs no free space."""

    def copy_state(self) -> CopyState | None:
        """Returns None if there is no readable copy."""

    def copy_rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        """Yields the copy's records like Store.rows."""

    async def save_copy(
        self, state: CopyState, changes: Sequence[Change] = (), *, replace: bool = False
    ) -> None:
        """Changes the state and the records in one transaction. With `replace`, no other records
        remain. If it is cancelled, it may still complete, but before any later change."""

    async def discard_copy(self) -> None:
        """Deletes the copy, which needs no free space."""

    def note(self) -> CopyNote:
        """Returns the last note of this boot."""

    def save_note(self, note: CopyNote) -> None:
        """Stores the note in memory, where it survives a restart of vastskyd. Never fails."""

    def install_ca(self, texts: Mapping[str, str]) -> None:
        """Writes the CA's files where a manager expects them."""

    def discard(self) -> None:
        """Deletes the lead, the copy and the note. Never fails."""

    def retire_database(self) -> None:
        """Makes the manager's database, if there is one, the former one. Nothing leads with it."""

    def former_rows(self) -> Iterator[tuple[str, str, bytes]]:
        """Yields the records of the former database, if there is one."""

    def discard_former(self) -> None:
        """Deletes the former database. Never fails."""


class FenceAgents(Protocol):
    """Runs fence agents on this host. No error contains the value of an option."""

    async def check(self, device: FenceDevice) -> None:
        """Raises InvalidError if the agent is not installed, cannot switch the power, or does not
        accept these options. It does not contact the device."""

    async def is_on(self, device: FenceDevice, timeout_s: float) -> bool:
        """Asks the device. Raises DeviceError without a valid answer in time."""

    async def power_off(self, device: FenceDevice, timeout_s: float) -> None:
        """Returns once the device has confirmed that the host is off. Otherwise it raises
        DeviceError within the time, and the host may still be switched off later."""

    async def begin_power_on(self, device: FenceDevice) -> None:
        """Starts to switch the host on, which continues if vastskyd restarts. Raises DeviceError if
        the agent cannot be started."""


class PairPorts(msgspec.Struct, frozen=True):
    """A standby's `database` does not exist until it takes over."""

    files: PairFiles
    database: DatabaseFile
    make_agents: Callable[[], FenceAgents]
