"""Defines the ports for a host's disks: their contents, metadata and SMART data."""

from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from vastskyd.model.cluster.smart import SmartReading
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.host_inventory import ArrayMember
from vastskyd.model.protocol.peer_requests import ExtentRanges, StoredLog


class BlockDevice(msgspec.Struct, frozen=True):
    """A whole disk or a partition of this host.

    `path` is one of udev's persistent links if there is any, and `aliases` are all other paths.
    `kernel_name` changes when a disk is pulled and plugged in again while its old device is open.
    `found` describes what is on the disk, such as "ext4 filesystem", "partition table", "in use:
    mounted on /" or "vastsky member"; it is empty for an empty disk. `drive` is the path of the
    disk that a partition, or a loop device's `file`, is on; it is empty for a whole disk, or if
    this is not known. `sector_bytes` is the size of a logical sector, or 0 if it is not known.
    `sequence` is the kernel's diskseq, which is never reused; kernels before 5.15 have none.
    `rotational` is what the kernel believes; virtual disks often claim to rotate. `integrity`: its
    sectors carry protection information or other metadata. `has_cache`: the kernel flushes it, or
    may do so after a reboot. `fua`: it can make a single write durable without a flush.
    `below_swap`: the UUIDs of vastskyd's devices that this host swaps to; "" for an unknown device.
    `in_use`: something else uses the disk, so it is refused even with --wipe.
    `has_extents`: extents are mapped onto this device.
    """

    path: str
    kernel_name: str
    serial: str
    size_bytes: int
    found: str
    member: bool
    in_use: bool = False
    aliases: tuple[str, ...] = ()
    partition: bool = False
    drive: str = ""
    file: str = ""
    sector_bytes: int = 0
    sequence: str = ""
    rotational: bool = False
    integrity: bool = False
    has_cache: bool = False
    fua: bool = False
    below_swap: frozenset[str] = frozenset()
    has_extents: bool = False


class Activity(msgspec.Struct, frozen=True):
    """A disk's I/O counters since it appeared: completed requests (`done`), their summed latency
    (`took_s`), requests in flight (`waiting`), and the data read or written (`moved_bytes`)."""

    done: int
    took_s: float
    waiting: int
    moved_bytes: int = 0
    written_bytes: int = 0


@dataclass(frozen=True)
class SlotBytes:
    """The raw contents of the two metadata slots."""

    slots: tuple[bytes, ...] = field(repr=False)


class Disks(Protocol):
    async def list(self, *, reread: bool | tuple[str, ...] = False) -> tuple[BlockDevice, ...]:
        """Returns the host's disks and partitions. Reads only the disks that may have been written
        to since the last call, so that the others can stay in standby. `reread` adds all disks,
        or those with the given paths or aliases."""

    async def activity(self) -> dict[str, Activity]:
        """Returns the kernel's counters of each disk by its kernel name, without reading a disk."""

    async def drive_activity(self, kernel_name: str) -> Activity:
        """Returns the counters of a disk, or of the whole disk that contains a partition. Raises
        NotFoundError if there is no such device."""

    async def read_slots(self, path: str) -> SlotBytes:
        """Reads both metadata slots. Raises NotFoundError if there is no such device."""

    async def read_member(self, path: str, offset_bytes: int) -> ArrayMember | None:
        """Reads md's superblock of the extent at this offset; None if it has no intact one."""

    async def is_partial_leg(self, path: str, offset_bytes: int) -> bool:
        """Returns whether md or a mirror has marked the extent at this offset as being resynced."""

    async def try_read(self, path: str, offset_bytes: int, length_bytes: int) -> bytes | None:
        """Reads whole sectors with direct I/O. Returns None after an I/O error."""

    async def read_log(self, path: str, offset_bytes: int) -> StoredLog:
        """Reads md's bad block log of the extent at this offset."""

    async def rewrite(
        self, path: str, extent: ExtentId, start: int, content: bytes
    ) -> ExtentRanges:
        """Durably writes those sectors of `content` that a mapped extent cannot read, while its
        device is suspended. Returns them, in bytes of the extent. It may stop early."""

    async def resume_extent(self, path: str, extent: ExtentId) -> None:
        """Resumes an extent's device, once no `rewrite` can write to it any more."""

    async def write_slot(self, path: str, slot: int, content: bytes) -> None:
        """Writes a metadata slot durably. Like `read_slots` and `wipe`, it first waits for earlier
        writes, including writes by a killed vastskyd. Like `wipe`, it raises ConflictError if
        another program uses the disk."""

    async def remnants(self, path: str) -> str:
        """Returns why a disk without signatures may not be blank, or an empty string: a program has
        it open, or it has data where signatures and metadata would be."""

    async def erase_signatures(self, path: str) -> None:
        """Erases all signatures that blkid knows at both ends of the disk. Raises ConflictError if
        the disk is in use."""

    async def wipe(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        """Writes zeros to the range, durably. Callers choose ranges that take a few seconds."""

    async def zero_idle(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        """Like `wipe`, but at idle I/O priority, and the disk may deallocate the range. The disk
        may stay open until `end_zeroing`."""

    async def end_zeroing(self, path: str) -> None:
        """Closes the disk after a series of calls of `zero_idle`."""

    async def wait_for_wipes(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        """Returns when no `wipe` or `zero_idle` that has timed out, or whose vastskyd was killed,
        can still reach the range. Raises LateError if that takes too long."""

    async def turn_off_write_cache(self, path: str) -> None:
        """Makes the disk acknowledge a write only when it is durable. Raises DeviceError if it
        cannot. A reset may clear the setting."""

    async def restore_write_cache(self, path: str) -> None:
        """Enables a cache that `turn_off_write_cache` has disabled since the boot, and no other."""

    async def is_same_disk(self, path: str, other: str) -> bool:
        """Returns whether `other` shows what is written to the scratch block of `path`, which must
        have vastskyd's metadata."""

    async def time_flush(self, path: str) -> tuple[float, float]:
        """Returns the shortest times in seconds for a durable write and for a read of the scratch
        block. Raises ConflictError like `write_slot`."""

    async def flush_extent(self, device: str) -> str:
        """Flushes the disk below an extent's device, and then returns that disk's `sequence`.
        Returns an empty string if the flush fails. Raises LateError if it takes too long."""


class Smart(Protocol):
    async def read(self, path: str, *, wake: bool = False) -> SmartReading | None:
        """Returns None for a disk in standby, unless `wake` is set. If the disk does not exist or
        has no SMART data, the reading's health is unknown and its reason says so. Raises
        DeviceError if the query fails or times out. Only `wake` also reads `long_retries`."""
