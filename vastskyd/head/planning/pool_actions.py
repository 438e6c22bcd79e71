"""Defines the actions on a volume's thin pool and on the devices from which clones are copied."""

from vastskyd.head.planning.actions import DeviceAction
from vastskyd.head.planning.clone_extents import extent_table, fits, packed_contents
from vastskyd.model.cluster.pools import GroupMember, PoolStep, thin_clone_devices
from vastskyd.model.device_names import (
    CipherName,
    CloneExtentName,
    PoolName,
    SnapshotDeviceName,
    SourceName,
)
from vastskyd.model.errors import NoSpaceError, VastskyError
from vastskyd.model.segment_layout import GUARD_BYTES
from vastskyd.model.state.desired_state import CloneExtentSpec, CloneSourceSpec
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.host import Kernel
from vastskyd.ports.thin_pools import PoolTable


class ThinDeviceError(VastskyError):
    """A thin device cannot be created as requested, so the manager has to change its request."""

    def __init__(self, message: str, device: int, needed_bytes: int = 0) -> None:
        super().__init__(message)
        self.device, self.needed_bytes = device, needed_bytes


class CloneOverflowError(ThinDeviceError, NoSpaceError):
    """A thin clone is too small for its contents."""


class WriteMetadata(DeviceAction, frozen=True):
    """Writes the initial thin metadata, which makes the volume the pool's first device."""

    name: PoolName
    table: PoolTable
    size_bytes: int

    async def run(self, kernel: Kernel) -> None:
        await kernel.pools.write_metadata(self.name, self.table, self.size_bytes)


class MakePool(DeviceAction, frozen=True):
    """Activates or extends the pool."""

    name: PoolName
    table: PoolTable
    new: bool

    async def run(self, kernel: Kernel) -> None:
        await kernel.pools.ensure_pool(self.name, self.table, new=self.new)


class TakeStep(DeviceAction, frozen=True):
    """Creates or deletes a thin device. `volume` is the device-mapper name of the volume's device,
    if there is one. A step with a `group` is run by SnapshotGroups instead."""

    pool: PoolName
    step: PoolStep
    volume: str
    group: tuple[GroupMember, ...] = ()

    async def run(self, kernel: Kernel) -> None:
        await kernel.pools.take_step(self.pool, self.step, self.volume)


class DeleteThin(DeviceAction, frozen=True):
    """Deletes a thin device ahead of the step that deletes it."""

    pool: PoolName
    device: int

    async def run(self, kernel: Kernel) -> None:
        await kernel.pools.delete_thin(self.pool, self.device)


class MapSnapshot(DeviceAction, frozen=True):
    name: SnapshotDeviceName | CipherName
    dm_name: str
    pool: PoolName
    size_bytes: int

    async def run(self, kernel: Kernel) -> None:
        uuid, device = self.name.dm_uuid(), self.name.device
        assert device is not None  # noqa: S101  # only a volume has none
        await kernel.pools.ensure_thin(
            self.dm_name, uuid, self.pool, device, self.size_bytes, writable=False
        )


class WriteCloneMetadata(DeviceAction, frozen=True):
    """Writes the thin metadata of a thin clone. Does nothing if the contents do not fit, so that
    the pool's steps continue; MapCloneSource then reports it."""

    pool: PoolName
    source: CloneSourceSpec

    async def run(self, kernel: Kernel) -> None:
        pool, source = self.pool, self.source
        original, metadata = thin_clone_devices(source.device)
        ranges = await kernel.pools.mapped_ranges(pool, original)
        if fits(source, ranges):
            path = await _activate(kernel, pool, metadata, source.metadata_bytes)
            await kernel.pools.write_packed_metadata(pool, path, ranges, source.data_bytes)


class MapCloneSource(DeviceAction, frozen=True):
    """Activates the thin devices from which a clone is copied, and creates `extents` on them."""

    pool: PoolName
    source: CloneSourceSpec
    extents: tuple[CloneExtentSpec, ...]

    async def run(self, kernel: Kernel) -> None:
        pool, source = self.pool, self.source
        size_bytes = source.size_bytes + GUARD_BYTES + source.data_bytes
        device = await _activate(kernel, pool, source.device, size_bytes)
        contents = [LinearTarget(device, 0, source.size_bytes)]
        if source.metadata_bytes:
            original, metadata = thin_clone_devices(source.device)
            ranges = await kernel.pools.mapped_ranges(pool, original)
            if not fits(source, ranges):
                needed_bytes = sum(each.length_bytes for each in ranges)
                message = f"the clone needs more space: {needed_bytes} bytes"
                raise CloneOverflowError(message, source.device, needed_bytes)
            path = await _activate(kernel, pool, metadata, source.metadata_bytes)
            contents = packed_contents(source, device, path, ranges)
        guard = LinearTarget(device, source.size_bytes, GUARD_BYTES)
        for extent in self.extents:
            name = CloneExtentName(pool.volume, extent.extent, pool.epoch)
            table = extent_table(extent, contents, guard)
            await kernel.dm.ensure_linear(name.dm_name(), name.dm_uuid(), table, public=False)


async def _activate(kernel: Kernel, pool: PoolName, device: int, size_bytes: int) -> str:
    name = SourceName(pool.volume, device, pool.epoch)
    return await kernel.pools.ensure_thin(
        name.dm_name(), name.dm_uuid(), pool, device, size_bytes, writable=True
    )
