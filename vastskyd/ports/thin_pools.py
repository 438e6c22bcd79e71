"""Defines the interface to device-mapper's thin pools."""

import re
from collections.abc import Awaitable, Callable
from typing import Protocol

import msgspec

from vastskyd.model.api.views import ChangedRange
from vastskyd.model.cluster.lost_ranges import Located
from vastskyd.model.cluster.pools import POOL_BLOCK_BYTES, PoolCondition, PoolStep
from vastskyd.model.device_names import PoolName
from vastskyd.model.ranges import Range
from vastskyd.model.units import TIB
from vastskyd.ports.devicemapper import LinearTarget

SNAPSHOT_TIMES_MAX = 16
STATUS_WAIT_S = 1.0
MAPPED_WINDOW_BYTES = 4 * TIB
"""Limits the bitmap of MappedBlocks to 8 MiB."""
Meet = Callable[[str], Awaitable[None]]
"""Returns when all members of a snapshot group have reached the named stage, or raises an error."""
_NONZERO = re.compile(rb"[^\0]")


class PoolTable(msgspec.Struct, frozen=True):
    """The device ranges that hold a pool's thin metadata and its data space. Both may grow at their
    ends. The kernel refuses a `block_bytes` other than that of the metadata."""

    metadata: tuple[LinearTarget, ...]
    space: tuple[LinearTarget, ...]
    block_bytes: int = POOL_BLOCK_BYTES


class PoolStatus(msgspec.Struct, frozen=True):
    """The state of a pool, whose path is `device`. `below` has the kernel names of the devices that
    hold its metadata and data. `step` is the number of the last completed step. `snapshot_times`
    has the wall clock times of the latest snapshots of the volume that this daemon has created.
    `recent_bytes` is as in PoolReport, and is added by the head. `unknown`: the kernel has not
    answered yet, so only `device` and `below` are valid. `outdated`: it is the previous answer."""

    device: str
    below: frozenset[str]
    condition: PoolCondition
    step: int = 0
    size_bytes: int = 0
    used_bytes: int = 0
    map_size_bytes: int = 0
    map_used_bytes: int = 0
    snapshot_times: tuple[tuple[int, float], ...] = ()
    recent_bytes: int = 0
    block_bytes: int = POOL_BLOCK_BYTES
    unknown: bool = False
    outdated: bool = False
    lacks_gate: bool = False  # as in DmDevice
    snapshot_bytes: int = 0  # as in PoolReport; added by the head


class PoolUsage(msgspec.Struct, frozen=True):
    """Splits a pool's used space: the blocks that the volume maps, and all others."""

    volume_bytes: int
    snapshot_bytes: int


class MappedBlocks(msgspec.Struct, frozen=True):
    """Which blocks any thin device maps, in MAPPED_WINDOW_BYTES of a pool's data space from
    `offset_bytes`. The bitmap starts with the lowest bit, and lacks trailing zeros."""

    offset_bytes: int
    block_bytes: int
    bitmap: bytes

    def covers(self, offset_bytes: int) -> bool:
        return 0 <= offset_bytes - self.offset_bytes < MAPPED_WINDOW_BYTES

    def has(self, offset_bytes: int) -> bool:
        index, bit = divmod((offset_bytes - self.offset_bytes) // self.block_bytes, 8)
        return index < len(self.bitmap) and bool(self.bitmap[index] >> bit & 1)

    def first(self, offset_bytes: int) -> int:
        """Returns the first mapped offset from this one on, or else the end of the window.

        >>> [MappedBlocks(100, 10, bytes([2, 0, 8])).first(at) for at in (100, 115, 120)]
        [110, 115, 290]
        """
        while not self.has(offset_bytes):
            block = (offset_bytes - self.offset_bytes) // self.block_bytes + 1
            found = _NONZERO.search(self.bitmap, block // 8)
            if found is None:
                return self.offset_bytes + MAPPED_WINDOW_BYTES
            offset_bytes = self.offset_bytes + max(block, 8 * found.start()) * self.block_bytes
        return offset_bytes


class ThinPools(Protocol):
    async def write_metadata(self, name: PoolName, table: PoolTable, size_bytes: int) -> None:
        """Writes the initial thin metadata, which maps thin device 0 to the first `size_bytes` of
        the data space. Programs may write there meanwhile. Removes the pool first, if it exists.

        Metadata in which a step was completed is kept: only a manager that has lost its database
        asks to overwrite it. Raises BusyError if the disks do not respond within some seconds; the
        next call resumes waiting.
        """

    async def write_packed_metadata(
        self, name: PoolName, path: str, ranges: tuple[ChangedRange, ...], data_bytes: int
    ) -> None:
        """Writes the metadata of another pool, with `data_bytes` of data space, to the device
        `path` of the pool `name`. Thin device 0 of the other pool has the `ranges`, which follow
        each other from the start of its data space. Both pools have the same block size. Raises
        BusyError like `write_metadata`."""

    async def ensure_pool(self, name: PoolName, table: PoolTable, *, new: bool) -> None:
        """Activates the pool, or moves or extends it online. A `new` pool may have empty metadata;
        otherwise DeviceError reports that the metadata is lost."""

    async def pool_status(self, name: PoolName, wait_s: float = STATUS_WAIT_S) -> PoolStatus:
        """Returns the pool's state. Raises NotFoundError if there is no such pool.

        A commit locks the metadata, and may block on a leg. After `wait_s`, this returns the last
        known state, or raises LateError if there is none. A change of the pool discards that state,
        or the caller would repeat the change in a busy loop."""

    async def usage(self, name: PoolName, volume: str) -> PoolUsage | None:
        """Returns the usage. `volume` is the device-mapper name of the volume's device. Returns
        None if that is not a thin device, or if the pool has failed. Raises LateError while the
        thin metadata is locked."""

    async def take_step(self, name: PoolName, step: PoolStep, volume: str) -> None:
        """Runs the step, which must be the next one, unless the pool has completed it.

        `volume` is the device-mapper name of the volume's device, or empty if it has none. For a
        snapshot of that device, its file system is frozen and its writes wait. Raises BusyError,
        and changes nothing, if earlier writes do not complete within some seconds, or if the pool
        lacks the space for such a snapshot (`snapshot_obstacle`). Other steps also work while the
        pool or its metadata is full.
        """

    async def write_back(self, name: PoolName, step: PoolStep, volume: str) -> None:
        """Writes the volume's cached data ahead of `take_in_group`, without pausing it. Raises
        BusyError like `write_metadata`, or if the pool lacks the space for a snapshot."""

    async def take_in_group(self, name: PoolName, step: PoolStep, volume: str, meet: Meet) -> None:
        """Like `take_step`, creates a snapshot of the volume, but only while the whole group is
        suspended. Writes wait only after the first `meet`, and continue after any error. Completes
        the step only when all snapshots exist. Raises DeviceError if this one exists already."""

    async def delete_thin(self, name: PoolName, device: int) -> None:
        """Deletes the thin device, if it exists, ahead of its step. Also works while an earlier
        step or an extension of the pool waits. Raises BusyError if the device is active."""

    async def mapped_ranges(self, name: PoolName, device: int) -> tuple[ChangedRange, ...]:
        """Returns `changed_ranges` without `since`, but raises BusyError like `write_metadata`.
        The device must not change any more, because the result may be cached."""

    async def changed_ranges(
        self, name: PoolName, device: int, since: int | None = None
    ) -> tuple[ChangedRange, ...]:
        """Returns where a thin device differs from `since`, or without `since` where it has blocks;
        elsewhere it reads as zeros.

        Ranges cover whole blocks, and close ones are merged if there are too many. All acknowledged
        writes are included. Waits for another comparison in the same pool, and raises BusyError if
        that takes too long.
        """

    async def mapped_blocks(self, name: PoolName, offset_bytes: int) -> MappedBlocks:
        """Returns the blocks in use from this offset of the data space, including those of all
        acknowledged writes. Gives way to `changed_ranges` by raising BusyError."""

    async def locate(self, name: PoolName, ranges: tuple[Range, ...]) -> tuple[Located, ...]:
        """Returns where thin devices map these ranges of the data space. Raises BusyError like
        `mapped_blocks`."""

    async def ensure_thin(
        self, name: str, uuid: str, pool: PoolName, device: int, size_bytes: int, *, writable: bool
    ) -> str:
        """Activates a thin device under the device-mapper name `name`, and returns its path
        /dev/dm-N. A device in use with another table gets this one. Discards free pool space."""

    async def fail_pool(self, name: PoolName) -> None:
        """Fails all future I/O of the pool, and all I/O that it holds."""

    async def remove_pool(self, name: PoolName) -> None:
        """Removes the pool's devices. Raises BusyError if one of its thin devices is active."""
