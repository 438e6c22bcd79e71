"""Simulates the port for thin pools. The pools persist on the legs, as their metadata does.

The steps are those of kernel/devicemapper/thin_pools.py, and between any two of them the daemon may
crash or the power may fail.
"""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from msgspec.structs import replace

from vastskyd.kernel.devicemapper.pool_tables import low_water_bytes
from vastskyd.kernel.queries import Queries
from vastskyd.model.api.changed_ranges import RangeCollector
from vastskyd.model.api.views import ChangedRange
from vastskyd.model.cluster.lost_ranges import Located
from vastskyd.model.cluster.pools import PoolCondition, PoolStep, StepKind, snapshot_obstacle
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import BusyError, DeviceError, LateError, NotFoundError
from vastskyd.model.ranges import Range
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.thin_pools import (
    MAPPED_WINDOW_BYTES,
    SNAPSHOT_TIMES_MAX,
    STATUS_WAIT_S,
    MappedBlocks,
    Meet,
    PoolStatus,
    PoolTable,
    PoolUsage,
)
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import (
    CALL_TIMEOUT_S,
    Bio,
    Block,
    IoError,
    KernelState,
    Op,
    grains,
)
from vastskyd.simulator.kernel.devicemapper import pool_metadata
from vastskyd.simulator.kernel.devicemapper.device import DmBlock, ErrorTable, Table
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm
from vastskyd.simulator.kernel.devicemapper.pool import FakePool, Mode, ThinTable
from vastskyd.simulator.kernel.devicemapper.pool_metadata import (
    METADATA_GRAIN,
    PoolMetadata,
    ThinDevice,
)
from vastskyd.simulator.kernel.devicemapper.tables import LinearTable
from vastskyd.simulator.loop import EPOCH_S

SUSPEND_TIMEOUT_S = 5.0
_PARTS = ("space", "map")
_CONDITIONS = {
    Mode.WRITE: PoolCondition.WRITABLE,
    Mode.OUT_OF_DATA: PoolCondition.FULL,
    Mode.OUT_OF_METADATA: PoolCondition.FULL,
}


class FakeThinPools(FakeDm):
    """The simulated thin pool port. It shares its devices with the device-mapper port."""

    def __init__(self, kernel: KernelState, door: Door) -> None:
        super().__init__(kernel, door)
        self._queries = Queries()
        self._last: dict[PoolName, PoolStatus] = {}
        self._restoring: dict[object, asyncio.Task[None]] = {}
        self._times: dict[PoolName, tuple[tuple[int, float], ...]] = {}

    async def write_metadata(self, name: PoolName, table: PoolTable, size_bytes: int) -> None:
        async with self._door.step("pools.write_metadata"):
            key = (name, table, size_bytes)
            if key not in self._restoring:
                await self._remove_pool(name)
                await self._ensure_parts(name, table)
                await self._door.point("pools.write_metadata.restore")
                blocks, device = (
                    grains(self._part(name, "space").size_bytes),
                    self._part(name, "map"),
                )
                whole = ThinDevice(identity=grains(size_bytes))
                self._restoring[key] = self._kernel.spawn(
                    self._restore(device, blocks, whole, table.block_bytes)
                )
            await self._restored(name, key)

    async def write_packed_metadata(
        self, name: PoolName, path: str, ranges: tuple[ChangedRange, ...], data_bytes: int
    ) -> None:
        async with self._door.step("pools.write_packed_metadata"):
            key = (name, path, ranges, data_bytes)
            if key not in self._restoring:
                mapped = [
                    grains(each.offset_bytes) + grain
                    for each in ranges
                    for grain in range(grains(each.length_bytes))
                ]
                packed = ThinDevice({grain: (block, 0) for block, grain in enumerate(mapped)})
                device, block_bytes = self._kernel.find(path), self._pool(name).metadata.block_bytes
                work = self._restore(device, grains(data_bytes), packed, block_bytes)
                self._restoring[key] = self._kernel.spawn(work)
            await self._restored(name, key)

    async def _restore(
        self, device: Block, blocks: int, first: ThinDevice, block_bytes: int
    ) -> None:
        before = await pool_metadata.load(self._kernel, device)
        if before is None or not before.step:
            wanted = PoolMetadata(
                blocks,
                pool_metadata.usable_bytes(device),
                devices={0: first},
                block_bytes=block_bytes,
            )
            await pool_metadata.store(self._kernel, device, wanted.encode())

    async def _restored(self, name: PoolName, key: object) -> None:
        done, _ = await asyncio.wait((self._restoring[key],), timeout=SUSPEND_TIMEOUT_S)
        self._door.check()
        if not done:
            raise BusyError(f"the thin metadata of {name.dm_name()} still waits for its disks")
        try:
            self._restoring.pop(key).result()
        except IoError as error:
            raise DeviceError(f"{name.dm_name()}: {error}") from error

    async def ensure_pool(self, name: PoolName, table: PoolTable, *, new: bool) -> None:
        async with self._door.step("pools.ensure_pool"):
            if self._own(name.dm_name(), name.dm_uuid()) is None:
                await self._ensure_parts(name, table)
                await self._door.point("pools.ensure_pool.map")
                await self._call(name, "set up", self._start(name, table.block_bytes, new=new))
                return
            await self._call(name, "set up", asyncio.sleep(0))  # an earlier call may still block
            await self._ensure_parts(name, table)
            await self._door.point("pools.ensure_pool.length")
            pool = self._pool(name)
            size = grains(pool.space.size_bytes)
            if size < pool.metadata.size:
                raise DeviceError(f"{name.dm_name()}: the pool is longer than its space")
            sizes = size, pool_metadata.usable_bytes(pool.metadata_device)
            if sizes != (pool.metadata.size, pool.metadata.size_bytes):
                await self._call(name, "extend", pool.reload(_low(pool.space.size_bytes)))
                self._present(name.dm_name()).size_bytes = pool.space.size_bytes
            self._last.pop(name, None)

    async def pool_status(self, name: PoolName, wait_s: float = STATUS_WAIT_S) -> PoolStatus:
        async with self._door.step("pools.pool_status"):
            is_current = await self._queries.run(name, partial(self._read_status, name), wait_s)
            if name not in self._last:
                raise LateError(f"the thin metadata of {name.dm_name()} is locked")
            return replace(self._last[name], outdated=not is_current)

    async def _read_status(self, name: PoolName) -> None:
        await self._pool(name).unlocked()
        self._last[name] = self._status(name)

    def _status(self, name: PoolName) -> PoolStatus:
        pool, device = self._pool(name), self._present(name.dm_name())
        mapped = [part for part in pool.blocks() if isinstance(part, DmBlock)]
        below = frozenset(block.name for part in mapped for block in part.below())
        if pool.mode is Mode.FAIL:
            return PoolStatus(device.path, below, PoolCondition.DAMAGED)
        return PoolStatus(
            device.path,
            below,
            _CONDITIONS.get(pool.mode, PoolCondition.DAMAGED),
            pool.metadata.step,
            pool.metadata.size * GRAIN_BYTES,
            len(pool.metadata.used()) * GRAIN_BYTES,
            pool.metadata.size_bytes,
            pool.metadata.used_bytes(),
            self._times.get(name, ()),
            block_bytes=pool.metadata.block_bytes,
            lacks_gate=any(part.lacks_gate() for part in mapped),
        )

    async def usage(self, name: PoolName, volume: str) -> PoolUsage | None:
        async with self._door.step("pools.usage"):
            pool, table = self._pool(name), self._present(volume).base.table
            if pool.mode not in _CONDITIONS or not isinstance(table, ThinTable):
                return None
            mapped = pool.metadata.devices[table.number].mapped()
            others = len(pool.metadata.used()) - mapped
            return PoolUsage(mapped * GRAIN_BYTES, others * GRAIN_BYTES)

    async def take_step(self, name: PoolName, step: PoolStep, volume: str) -> None:
        async with self._door.step("pools.take_step"):
            pool = self._pool(name)
            device = self._named(volume) if volume else None
            if device is not None and device.suspended:
                device.resume()
            if pool.metadata.step >= step.number:
                self._last.pop(name, None)
                return
            if step.kind is StepKind.SNAPSHOT:
                await self._snapshot(name, step, device, lambda _: asyncio.sleep(0))
            elif step.kind is StepKind.CREATE:
                await self._message(name, lambda found: found.create_thin(step.number))
            else:
                await self._delete(name, step.device)
            await self._door.point("pools.take_step.number")
            await self._message(name, lambda found: found.set_transaction_id(step.number))

    async def write_back(self, name: PoolName, step: PoolStep, volume: str) -> None:
        async with self._door.step("pools.write_back"):
            self._check_space(name, self._present(volume))

    async def take_in_group(self, name: PoolName, step: PoolStep, volume: str, meet: Meet) -> None:
        async with self._door.step("pools.take_in_group"):
            if not await self._snapshot(name, step, self._present(volume), meet):
                raise DeviceError("an earlier attempt was interrupted")
            await meet("copied")
            await self.take_step(name, step, "")

    async def delete_thin(self, name: PoolName, device: int) -> None:
        async with self._door.step("pools.delete_thin"):
            await self._delete(name, device)

    async def changed_ranges(
        self, name: PoolName, device: int, since: int | None = None
    ) -> tuple[ChangedRange, ...]:
        async with self._door.step("pools.changed_ranges"):
            pool = self._pool(name)
            await self._in_time(name, pool.commit())
            if not {device, device if since is None else since} <= pool.metadata.devices.keys():
                raise DeviceError(f"{name.dm_name()}: there is no such device")
            found = RangeCollector()
            for begin, end in pool.metadata.changes(device, since):
                found.add(begin, end)
            return found.ranges(GRAIN_BYTES)

    async def mapped_ranges(self, name: PoolName, device: int) -> tuple[ChangedRange, ...]:
        return await self.changed_ranges(name, device)

    async def mapped_blocks(self, name: PoolName, offset_bytes: int) -> MappedBlocks:
        async with self._door.step("pools.mapped_blocks"):
            pool = self._pool(name)
            await self._in_time(name, pool.commit())
            bits = pool.metadata.used().bits() >> grains(offset_bytes)
            bits &= (1 << grains(MAPPED_WINDOW_BYTES)) - 1
            bitmap = bits.to_bytes(-(-bits.bit_length() // 8), "little")
            return MappedBlocks(offset_bytes, GRAIN_BYTES, bitmap)

    async def locate(self, name: PoolName, ranges: tuple[Range, ...]) -> tuple[Located, ...]:
        async with self._door.step("pools.locate"):
            pool = self._pool(name)
            await self._in_time(name, pool.commit())
            blocks = {each for start, end in ranges for each in range(grains(start), grains(end))}
            return tuple(
                (number, grain * GRAIN_BYTES, (grain + 1) * GRAIN_BYTES)
                for number, device in pool.metadata.devices.items()
                for grain in sorted({*device.blocks, *blocks})
                if device.block(grain) in blocks
            )

    async def ensure_thin(
        self, name: str, uuid: str, pool: PoolName, device: int, size_bytes: int, *, writable: bool
    ) -> str:
        async with self._door.step("pools.ensure_thin"):
            below = self._pool(pool)
            if below.mode is Mode.FAIL or device not in below.metadata.devices:
                raise DeviceError(f"{name}: the pool has no device {device}")
            table = ThinTable(self._present(pool.dm_name()), below, device, writable)
            block = self._own(name, uuid)
            if block is None:
                self._ensure(name, uuid, table, size_bytes)
            elif block.table != table or block.size_bytes != size_bytes or block.suspended:
                what, key = f"set up {name}", f"dm:{name}"
                swap = self._swap(block, table, size_bytes)
                await self._kernel.call(what, swap, CALL_TIMEOUT_S, exclusive_key=key)
        return await self._linked(name)

    async def fail_pool(self, name: PoolName) -> None:
        async with self._door.step("pools.fail_pool"):
            pool = self._pool(name)
            for part in _PARTS:
                block = self._part(name, part)
                await self._local_io_done(block)
                block.load(ErrorTable(), block.size_bytes)
            pool.fail()

    async def remove_pool(self, name: PoolName) -> None:
        async with self._door.step("pools.remove_pool"):
            await self._remove_pool(name)
            self._times.pop(name, None)
            for part in _PARTS:
                if self._own(name.dm_name(part), name.dm_uuid(part)) is not None:
                    await self._door.point("pools.remove_pool.part")
                    await self.remove(name.dm_name(part))

    # --- devices --------------------------------------------------------------------------------

    def _pool(self, name: PoolName) -> FakePool:
        block = self._own(name.dm_name(), name.dm_uuid())
        table: Table | None = None if block is None else block.table
        if not isinstance(table, FakePool):
            raise NotFoundError(f"there is no {name.dm_name()}")
        return table

    def _part(self, name: PoolName, part: str) -> DmBlock:
        block = self._own(name.dm_name(part), name.dm_uuid(part))
        if block is None:
            raise NotFoundError(f"there is no {name.dm_name(part)}")
        return block

    async def _ensure_parts(self, name: PoolName, table: PoolTable) -> None:
        for part, targets in zip(_PARTS, (table.space, table.metadata), strict=True):
            await self._ensure_ranges(name.dm_name(part), name.dm_uuid(part), targets)

    def _users(self, pool: FakePool, number: int) -> bool:
        blocks = [block for block in self._kernel.blocks.values() if isinstance(block, DmBlock)]
        tables = [block.table for block in blocks]
        thin = [table for table in tables if isinstance(table, ThinTable) and table.pool is pool]
        return any(table.number == number for table in thin)

    async def _start(self, name: PoolName, block_bytes: int, *, new: bool) -> None:
        """Activates the pool, after rewriting its superblock so that all legs agree on it."""
        device, space = self._part(name, "map"), self._part(name, "space")
        number = await device.submit(Bio(Op.READ, METADATA_GRAIN))
        await device.submit(Bio(Op.WRITE, METADATA_GRAIN, number))
        await device.submit(Bio(Op.FLUSH, 0))
        found = await pool_metadata.load(self._kernel, device)
        if found is None and not new:
            raise DeviceError(f"the thin metadata of {name.dm_name()} is lost: it is empty")
        found = found or PoolMetadata(0, 0, block_bytes=block_bytes)
        if found.block_bytes != block_bytes:  # __open_metadata in drivers/md/dm-thin-metadata.c
            raise DeviceError(f"{name.dm_name()}: the block size cannot be changed")
        found.needs_check = False  # thin_check has found no error
        if found.size > grains(space.size_bytes):
            raise DeviceError(f"{name.dm_name()}: the pool is longer than its space")
        pool = FakePool(self._kernel, device, space, found, _low(space.size_bytes))
        self._ensure(name.dm_name(), name.dm_uuid(), pool, space.size_bytes)
        await pool.reload(pool.low)

    async def _remove_pool(self, name: PoolName) -> None:
        block = self._own(name.dm_name(), name.dm_uuid())
        if block is None:
            return
        if block.users:
            raise BusyError(f"{name.dm_name()} is in use: {', '.join(block.users)}")
        if isinstance(block.table, FakePool):
            await self._call(name, "remove", block.table.close())
        self._last.pop(name, None)
        await self.remove(name.dm_name())

    # --- steps ----------------------------------------------------------------------------------

    async def _delete(self, name: PoolName, device: int) -> None:
        if self._users(self._pool(name), device):
            raise BusyError(f"{name.dm_name()}: device {device} is in use")
        await self._message(name, lambda found: found.delete(device))

    async def _snapshot(
        self, name: PoolName, step: PoolStep, device: DmBlock | None, meet: Meet
    ) -> bool:
        """Creates a snapshot of a thin device, and returns whether it is new. Only the volume may
        be written to meanwhile."""
        is_new = step.number not in self._pool(name).metadata.devices
        change = partial(PoolMetadata.create_snap, number=step.number, origin=step.device)
        table: Table | None = None if device is None else device.base.table
        if isinstance(table, LinearTable):
            raise DeviceError(f"{name.dm_name()}: the volume does not use its pool")
        is_origin = isinstance(table, ThinTable) and table.number == step.device
        if device is None or not is_origin:
            await self._message(name, change)
            return is_new
        self._check_space(name, device)
        await self._in_time(name, self._pool(name).commit())
        await meet("ready")
        await self._door.point("pools.take_step.suspend")
        try:
            await self._in_time(name, device.suspend(flush=True))
            await meet("suspended")
            await self._door.point("pools.take_step.copy")
            if is_new:
                created = (step.number, EPOCH_S + self._kernel.loop.time())
                self._times[name] = (*self._times.get(name, ()), created)[-SNAPSHOT_TIMES_MAX:]
            await self._message(name, change)
            await self._door.point("pools.take_step.resume")
        except Exception:
            device.resume()
            raise
        device.resume()
        return is_new

    def _check_space(self, name: PoolName, volume: DmBlock) -> None:
        if obstacle := snapshot_obstacle(self._status(name), volume.size_bytes):
            raise BusyError(f"the snapshot waits, because {obstacle}")

    async def _in_time(self, name: PoolName, work: Coroutine[Any, Any, None]) -> None:
        task = self._kernel.spawn(work)
        done, _ = await asyncio.wait((task,), timeout=SUSPEND_TIMEOUT_S)
        self._door.check()
        if not done:
            raise BusyError(f"{name.dm_name()}: earlier writes have not completed")
        try:
            task.result()
        except IoError as error:
            raise DeviceError(f"{name.dm_name()}: {error}") from error

    async def _message(self, name: PoolName, change: Callable[[PoolMetadata], None]) -> None:
        pool = self._pool(name)
        if pool.mode is Mode.OUT_OF_METADATA:
            await self._call(name, "reload", pool.reload(pool.low))
        await self._call(name, "change", pool.change(change))

    async def _call(self, name: PoolName, verb: str, work: Coroutine[Any, Any, None]) -> None:
        what, key = f"{verb} {name.dm_name()}", f"dm:{name.dm_name()}"
        await self._kernel.call(what, work, CALL_TIMEOUT_S, exclusive_key=key)


def _low(space_bytes: int) -> int:
    return low_water_bytes(space_bytes) // GRAIN_BYTES
