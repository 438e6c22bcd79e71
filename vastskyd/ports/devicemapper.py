"""Defines the port for device-mapper."""

from collections.abc import Collection
from enum import StrEnum
from typing import Protocol

import msgspec

from vastskyd.model.device_names import ChangeName, MaskName, MirrorName, MultipathName, SplitName
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range

# Each masked range costs a kernel thread (drivers/md/dm-delay.c, delay_ctr).
MASK_RANGES_MAX = 64
# A hard disk takes several seconds for each read that fails.
SEARCH_TIMEOUT_S = 180.0
# Writes wait for a search. But a request gets a media error only if all its bad blocks are masked
# (drivers/md/dm.c, __dm_io_complete), so each of a leg's successive searches may take longer.
SEARCH_EFFORTS_S = (0.5, 10.0, 120.0)


class LinearTarget(msgspec.Struct, frozen=True):
    """Maps `length_bytes` of `device`, starting at `offset_bytes`. A device's targets are
    concatenated."""

    device: str
    offset_bytes: int
    length_bytes: int


class DmDevice(msgspec.Struct, frozen=True):
    """A device of vastskyd. `device` is /dev/dm-N, and `slaves` has the kernel names of the devices
    below it. `named` is False while /dev/vastsky/NAME does not point to a volume's device.

    `misses_flushes` is set only for a base or a link: it has a write cache, but a device that maps
    it drops flushes and FUA. Ensuring that device again reloads its table.
    `lacks_gate`: it maps a volume to an array without a gate, until it is ensured again.
    """

    name: str
    uuid: str
    device: str
    size_bytes: int
    open_count: int
    slaves: tuple[str, ...]
    suspended: bool = False
    named: bool = True
    misses_flushes: bool = False
    lacks_gate: bool = False


class PathCondition(StrEnum):
    ACTIVE = "active"
    FAILED = "failed"


class MultipathStatus(msgspec.Struct, frozen=True):
    """The kernel name and condition of each of a leg's paths. `queues_io`: I/O waits while no path
    works (queue_if_no_path).

    `lacks_adapter`: an earlier release has set the leg up, so it passes a disk's media errors on.
    `ignores_flush_errors`: it was set up as uncached. ensure_leg changes both online.
    """

    paths: tuple[tuple[str, PathCondition], ...]
    queues_io: bool
    lacks_adapter: bool = False
    ignores_flush_errors: bool = False


class MirrorTable(msgspec.Struct, frozen=True):
    """The table of a dm-mirror, as device paths. The first MD_DATA_OFFSET_BYTES of each leg hold
    the mirror's metadata, and the data follows.

    `legs` are in sync. Reads come from the first, and one of them holds the `log`. `filled` is an
    additional leg that is being rebuilt, or empty. `new` means that the legs read as zeros. A
    mirror is not `writable` while a missing leg may have newer writes.
    """

    legs: tuple[str, ...]
    log: str
    size_bytes: int
    filled: str = ""
    new: bool = False
    writable: bool = True


class MirrorStatus(msgspec.Struct, frozen=True):
    """The state of a mirror. `device` is its path /dev/dm-N, or empty if it is not writable. `legs`
    and `filled` are kernel names as in the table, and `failed` lists the legs that returned an
    error.

    `equal_bytes` of `size_bytes` are in sync on all legs, or on `filled` if there is one.
    `unfinished` means that ensure_mirror was interrupted and must be called again.
    """

    device: str
    legs: tuple[str, ...]
    filled: str
    failed: frozenset[str]
    equal_bytes: int
    size_bytes: int
    unfinished: bool = False


class CopyStatus(msgspec.Struct, frozen=True):
    """The state of the device that ensure_copy creates. `source` and `target` are kernel names;
    `target` is empty if nothing is being copied. `failed` lists the devices that returned an error.
    `equal_bytes` of `size_bytes` are in sync."""

    device: str
    source: str
    target: str = ""
    failed: frozenset[str] = frozenset()
    equal_bytes: int = 0
    size_bytes: int = 0

    @property
    def is_equal(self) -> bool:
        return bool(self.target) and not self.failed and self.equal_bytes == self.size_bytes


class DeviceMapper(Protocol):
    async def devices(self, uuids: Collection[str] | None = None) -> tuple[DmDevice, ...]:
        """Returns all devices whose UUID begins with VASTSKY-, or only those with `uuids`."""

    async def ensure_linear(
        self, name: str, uuid: str, targets: tuple[LinearTarget, ...], *, public: bool
    ) -> str:
        """Activates the device with exactly this table, and returns its path /dev/dm-N. A different
        table is replaced. Unless it is `public`, udev does not probe the device."""

    async def ensure_leg(
        self, name: MultipathName, paths: tuple[str, ...], size_bytes: int, uncached: bool = False
    ) -> str:
        """Creates the leg's multipath device over one or more `paths`, and returns its path
        /dev/dm-N. It queues I/O when all paths fail. If the paths have changed, its table is
        replaced and queued I/O resumes on the new paths.

        Every failed read or write of a leg fails its path, except for a masked read. A leg always
        accepts flushes, and never discards. `uncached`: the disk's write cache is disabled, so
        failed flushes may be ignored. Otherwise their media errors are passed on."""

    async def ensure_split(self, name: SplitName, reads: str, writes: str, size_bytes: int) -> str:
        """Creates a device that sends reads to one device, and all other requests to another.
        Returns its path /dev/dm-N."""

    async def end_split(self, name: SplitName) -> None:
        """Sends the reads where the writes go, after those in flight have completed. Does nothing
        if there is no such device."""

    def supports_masks(self) -> bool:
        """Returns whether the kernel has the modules for `ensure_mask`, or can load them."""

    async def find_bad_sectors(self, extent: ExtentId, effort_s: float) -> tuple[Range, ...]:
        """Reads an extent of this host where reads have failed, and returns up to MASK_RANGES_MAX
        ranges that still fail. Returns none if the whole disk fails. Raises DeviceError if the last
        request that failed was a write. After `effort_s`, one block is enough."""

    async def ensure_mask(
        self, name: MaskName, path: str, ranges: tuple[Range, ...], size_bytes: int
    ) -> str:
        """Creates a device that maps `path`, and returns its path /dev/dm-N. In the ranges, reads
        fail with an error that a leg passes on, and writes with one that fails its path."""

    async def masked_ranges(self, name: MaskName) -> tuple[Range, ...]:
        """Returns the ranges of a mask. Raises NotFoundError if there is none."""

    async def is_drained(self, name: MultipathName) -> bool:
        """Returns whether all of the leg's paths have failed, and have no requests in flight."""

    async def leg_status(self, name: MultipathName) -> MultipathStatus:
        """Returns the state of the leg's paths, without waiting for queued I/O. Raises
        NotFoundError if there is no such device."""

    async def leg_statuses(self, names: Collection[MultipathName]) -> dict[str, MultipathStatus]:
        """Returns the `leg_status` of those that exist, by UUID, in one kernel call."""

    async def stop_queueing(self, name: MultipathName) -> None:
        """Fails queued I/O now, and new I/O while no path works (fail_if_no_path). ensure_leg turns
        queueing on again."""

    async def hold_leg(self, name: MultipathName) -> None:
        """Fails all paths of the leg, so that its I/O is queued. It does not wait for I/O."""

    async def park_leg(self, name: MultipathName) -> None:
        """Takes all paths from a held leg, whose I/O stays queued. Their devices are then free."""

    async def suspend_leg(self, name: MultipathName) -> None:
        """Suspends a leg or link that queues I/O, which then waits without using the CPU.
        Read-ahead fails meanwhile. ensure_leg, retry_leg and stop_queueing resume the device.

        A leg is left alone unless all its paths have failed and have no requests in flight.
        """

    async def retry_leg(self, name: MultipathName) -> None:
        """Reinstates failed paths and retries queued I/O."""

    async def ensure_mirror(self, name: MirrorName, table: MirrorTable) -> None:
        """Creates the mirror, or changes its legs online.

        A write is acknowledged when all legs have it. If a leg fails, writes wait until the mirror
        gets other legs. The log marks a region dirty before its first write, so only dirty regions
        are resynced after a power loss. The `filled` leg may join `legs` once it is in sync."""

    async def mirror_status(self, name: MirrorName) -> MirrorStatus:
        """Returns the mirror's state, without waiting for I/O. There are no `legs` after
        fail_mirror. Raises NotFoundError if there is no such mirror."""

    async def newest_legs(self, legs: tuple[str, ...]) -> tuple[str, ...]:
        """Returns which of `legs` have every acknowledged write: the mirror's legs when it last
        became writable or its legs last changed."""

    async def fail_mirror(self, name: MirrorName) -> None:
        """Fails all held and future I/O of the mirror."""

    async def remove_mirror(self, name: MirrorName) -> None:
        """Removes the mirror. Raises BusyError if it stays open for some time."""

    async def ensure_copy(
        self, name: ChangeName, source: str, target: str, size_bytes: int
    ) -> None:
        """Creates a device that maps the source, copies its contents to the target, and sends
        writes to both. Once they are in sync, a write is acknowledged when both have it. If one
        fails, writes wait until the table is replaced. Without a target nothing is copied. An open
        device's table is replaced online; copying restarts only if the table differs."""

    async def copy_status(self, name: ChangeName) -> CopyStatus:
        """Returns the copy's state, without waiting for I/O. Without a source, all I/O fails.
        Raises NotFoundError if there is no such device."""

    async def throttle_copies(self, percent: int) -> None:
        """Limits the copying of all mirrors on this host to a share of the time, from 1 to 100."""

    async def protect_alignment(self) -> bool:
        """Returns whether misaligned direct I/O to every volume fails before it reaches a link,
        leg or mirror. If the kernel does not ensure that, later tables get alignment filters."""

    async def replace_with_error(self, name: str) -> None:
        """Fails all future I/O of the device, except for the flushes of a leg or a copy device.
        Used for an open device that must be removed."""

    async def flush(self, name: str) -> bool:
        """Waits for the device's I/O in flight, and then flushes it. Returns False if the flush
        fails. Raises LateError while the I/O is held."""

    async def close_gates(self, devices: tuple[str, ...]) -> None:
        """Fails each later flush and FUA write that a volume or a pool sends to these arrays and
        copy devices, for as long as they exist. Waits for no I/O."""

    async def end_writers(self, name: str) -> tuple[str, ...]:
        """Kills the processes that it finds writing to the device, or to a device or file system
        above it. Returns their descriptions, such as "fio (pid 812)"."""

    async def rename(self, name: str, new_name: str) -> None:
        """Renames a volume's device online, and waits until the new name can be opened."""

    async def abandon(self, name: str) -> None:
        """Abandons a device that is still open. All its I/O fails from now on, including
        flushes if the kernel has dm-flakey and loop devices. Its name is freed, and its file
        systems are unmounted. A device named by device_names.stale_device_name remains, and can be
        removed after its last user exits."""

    async def written_bytes(self, device: str) -> int:
        """Returns how much was written to /dev/dm-N since it was created."""

    async def remove(self, name: str) -> None:
        """Removes the device. Raises BusyError if it stays open for some time."""

    async def holders(self, name: str) -> tuple[str, ...]:
        """Describes the device's users: "mounted on /srv", "held by dm-4 (vg0-home)", "opened by
        fio (pid 812)". udev, which opens devices for a moment, does not count."""
