"""Defines what the kernel's contract suites need beside the ports: devices, servers, faults and
I/O.

`tests/contract/lab_world.py` has the real kernel, and the simulation has another world.
"""

from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Protocol

from vastskyd.model.cluster.records import Encryption
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.disks import Disks, Smart
from vastskyd.ports.host import Kernel

NOT_INSTALLED = "not-installed.service"
"""No world has a unit, user, program or kernel module of this name."""


@dataclass(frozen=True)
class Served:
    """An NBD export of this world: what Nbd.connect needs to reach it."""

    endpoint: Endpoint
    export_name: str
    encryption: Encryption
    server: NodeId
    source_address: str
    size_bytes: int


class Program(Protocol):
    def lives(self) -> bool: ...


class World(Protocol):
    kernel: Kernel
    disks: Disks
    smart: Smart

    async def make_legs(self, count: int, size_bytes: int) -> tuple[str, ...]:
        """Device files that read as zeros, apart from each other, fit to be a leg's path."""

    async def fail_path(self, device: str) -> None:
        """From now on every read and write of a device of make_legs fails."""

    async def fail_flushes(self, device: str) -> None:
        """From now on its writes and flushes fail."""

    async def refuse_writes(self, device: str, offset_bytes: int) -> None:
        """The disk below a device of make_legs works, but answers each write from there on with an
        error of its own: it is not the way there that failed, and no other would be better. What
        stood there is lost."""

    async def mend_path(self, device: str) -> None:
        """It works again, with what was on it."""

    async def serve(self, device: str, encryption: Encryption = Encryption.NONE) -> Served:
        """An export server of its own for the device; serving it again after a kill, at the
        same place, is the same server come back."""

    async def kill_server(self, served: Served) -> None: ...

    async def make_disk(self, size_bytes: int) -> str:
        """A disk or partition that Disks.list has, reading as zeros."""

    async def make_smart_disk(self) -> str:
        """A disk that is well, and says so."""

    async def no_disk(self, leg: str) -> str:
        """A block device without a health of its own, made of a device of make_legs if need be."""

    async def put_filesystem(self, path: str) -> None: ...

    async def write(self, device: str, offset_bytes: int, content: bytes) -> None:
        """OSError as an application sees it. Waits as long as the kernel makes it wait."""

    async def read(self, device: str, offset_bytes: int, length_bytes: int) -> bytes: ...

    async def flush(self, device: str) -> None:
        """As a program's fsync."""

    async def settle_udev(self) -> None:
        """Waits until udev has read all new devices."""

    async def flushes(self, device: str) -> int:
        """How many flushes the disk below a device of make_legs has answered."""

    async def leave_frozen(self, array: str) -> None:
        """As an mdadm leaves it that was killed while it added a leg."""

    async def leave_without_bitmap(self, array: str) -> None:
        """As an mdadm leaves it that was killed while it replaced the bitmap."""

    async def leave_unmade(self) -> str:
        """An array, as an mdadm leaves it that was killed before it had given it a leg."""

    async def is_array(self, device: str) -> bool: ...

    async def leave_suspended(self, device: str) -> None:
        """As a vastskyd leaves it that was killed while it made a snapshot."""

    async def send_to_pool(self, name: str, message: str) -> None:
        """Sends a message of thin-provisioning.rst to the pool with this device-mapper name."""

    def opened(
        self, device: str, *, to_write: bool = False
    ) -> AbstractAsyncContextManager[Program]:
        """Some program has the device open meanwhile."""

    async def mount(self, device: str) -> None:
        """A new file system on the device, mounted somewhere. Nobody unmounts it."""
