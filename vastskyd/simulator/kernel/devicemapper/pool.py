"""Simulates device-mapper's thin-pool and thin targets: drivers/md/dm-thin.c of Linux 6.12."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import islice

from vastskyd.simulator.kernel.blocks import (
    Bio,
    Block,
    IoError,
    KernelState,
    Op,
    Patch,
    grains,
    hole_before,
    up_to,
)
from vastskyd.simulator.kernel.devicemapper import pool_metadata
from vastskyd.simulator.kernel.devicemapper.mirror import HeldError
from vastskyd.simulator.kernel.devicemapper.pool_metadata import PoolMetadata, ThinDevice
from vastskyd.simulator.loop import Signal

COMMIT_S = 1.0


class Mode(IntEnum):
    """A pool's operating mode (enum pool_mode)."""

    WRITE = 0
    OUT_OF_DATA = 1
    OUT_OF_METADATA = 2
    READ_ONLY = 3
    FAIL = 4


@dataclass
class ThinTable:
    """The table of a thin device.

    When the device is suspended without a flush, writes that wait for space are `pushed_back` and
    resubmitted to its next table.
    """

    pool_device: Block
    pool: "FakePool"
    number: int
    writable: bool
    pushed_back: bool = field(default=False, compare=False)

    def blocks(self) -> tuple[Block, ...]:
        return (self.pool_device,)

    async def submit(self, bio: Bio) -> object:
        if not self.writable and bio.op not in (Op.READ, Op.HOLE):
            raise IoError("thin: the device is read-only")
        return await self.pool.submit(self, bio)

    def push_back(self) -> None:
        self.pushed_back = True
        self.pool.changed.fire()


class FakePool:
    """The table of a pool's device. `low` is the low water mark, in free blocks."""

    def __init__(
        self,
        kernel: KernelState,
        metadata_device: Block,
        space: Block,
        found: PoolMetadata,
        low: int,
    ) -> None:
        self.metadata_device = metadata_device
        self.space = space
        self.metadata = found
        self.mode = Mode.READ_ONLY if found.needs_check else Mode.WRITE
        self.low = low
        self.changed = Signal()
        self._kernel = kernel
        self._kept = found.used()  # freed blocks are reused only after a commit
        self._promised: set[int] = set()
        self.was_low = False
        self._dirty = False
        self._closed = False
        self._committing = asyncio.Lock()
        self._cells: dict[tuple[int, int], asyncio.Lock] = {}

    def blocks(self) -> tuple[Block, ...]:
        return (self.metadata_device, self.space)

    async def unlocked(self) -> None:
        """Waits for the running commit, which holds the lock that a status query needs
        (dm_pool_commit_metadata in drivers/md/dm-thin-metadata.c)."""
        async with self._committing:
            pass

    # --- I/O ------------------------------------------------------------------------------------

    async def submit(self, table: ThinTable, bio: Bio) -> object:
        """Performs I/O of a thin device.

        A write to a new or shared block waits while the pool is full. Raises HeldError if the write
        has to go to another table.
        """
        thin = self._thin(table.number)
        if bio.op is Op.FLUSH:
            unwritten = self._dirty or self._committing.locked()
            await (self.commit() if unwritten else self.space.submit(bio))
            return None
        if bio.op is Op.READ:
            mapped = thin.find(bio.grain)
            return 0 if mapped is None else await self.space.submit(bio.at(mapped[0]))
        if bio.op is Op.HOLE:
            count = hole_before(bio, thin.blocks)
            if bio.grain >= thin.identity or not count:
                return count
            return await self.space.submit(up_to(bio, min(count, thin.identity - bio.grain)))
        if bio.op is not Op.WRITE:
            raise TypeError("nothing here writes md's metadata to a thin device")
        if (own := self._own_block(table.number, bio.grain)) is not None:
            return await self.space.submit(bio.at(own))
        async with self._cells.setdefault((table.number, bio.grain), asyncio.Lock()):
            if (own := self._own_block(table.number, bio.grain)) is not None:
                return await self.space.submit(bio.at(own))
            await self._write_elsewhere(table, bio)
        return None

    def _thin(self, number: int) -> ThinDevice:
        if self.mode is Mode.FAIL or number not in self.metadata.devices:
            raise IoError("thin-pool: failed")
        return self.metadata.devices[number]

    def _own_block(self, number: int, grain: int) -> int | None:
        """Returns the grain's block, if it has an unshared one."""
        thin = self._thin(number)
        mapped = thin.find(grain)
        return None if mapped is None or thin.snapshot_time > mapped[1] else mapped[0]

    async def _write_elsewhere(self, table: ThinTable, bio: Bio) -> None:
        """Writes the grain to a new block, and maps the block only after it is written."""
        block = await self._new_block(table)
        try:
            value = bio.value
            if isinstance(value, Patch):
                mapped = self._thin(table.number).find(bio.grain)
                before = 0
                if mapped is not None:
                    found = await self.space.submit(Bio(Op.READ, mapped[0]))
                    assert isinstance(found, int)
                    before = found
                value = value.apply(before)
            await self.space.submit(Bio(Op.WRITE, block, value))
            if self.mode >= Mode.OUT_OF_METADATA:
                raise IoError("thin-pool: read-only")
            self._thin(table.number).blocks[bio.grain] = (block, self.metadata.time)
        finally:
            self._promised.discard(block)
        if not self._dirty:
            self._dirty = True
            self._kernel.spawn(self._commit_soon())

    async def _new_block(self, table: ThinTable) -> int:
        """Allocates a block, waiting until one is free (alloc_data_block)."""
        while True:
            if self.mode >= Mode.OUT_OF_METADATA:
                raise IoError("thin-pool: read-only")
            if table.pushed_back:
                raise HeldError
            free = self._free()
            if not free and self.mode is Mode.WRITE:
                await self.commit()
                free = self._free()
            if self.mode >= Mode.OUT_OF_METADATA:
                continue
            if free and self.mode is Mode.WRITE:
                if not self.was_low and self._is_low():
                    self.was_low = True
                    self._kernel.notify()
                if self._lacks_metadata():
                    await self.commit()
                    continue
                self._promised.add(free[0])
                return free[0]
            if self.mode is Mode.WRITE:
                self.mode = Mode.OUT_OF_DATA
                self._kernel.notify()
            await self.changed.wait()

    def _free(self) -> list[int]:
        unused = self.metadata.used().unused(self.metadata.size)
        free = (each for each in unused if each not in self._kept and each not in self._promised)
        return [*islice(free, 1)]

    def _is_low(self) -> bool:
        return self.metadata.size - len(self.metadata.used()) - len(self._promised) <= self.low

    def _lacks_metadata(self) -> bool:
        return self.metadata.used_bytes() >= self.metadata.size_bytes

    # --- thin metadata --------------------------------------------------------------------------

    async def change(self, apply: Callable[[PoolMetadata], None]) -> None:
        """Changes the metadata and commits it at once, as a pool message does."""
        if self.mode >= Mode.OUT_OF_METADATA:
            raise IoError("thin-pool: no messages in its mode")
        apply(self.metadata)
        await self.commit()

    async def reload(self, low: int) -> None:
        """Loads a new table, which makes the pool writable unless it needs a check
        (bind_control_target), and extends it to the sizes of its devices (pool_preresume)."""
        self.low, self.was_low = low, False
        if self.mode >= Mode.READ_ONLY:
            return
        self.mode = Mode.WRITE
        sizes = grains(self.space.size_bytes), pool_metadata.usable_bytes(self.metadata_device)
        if sizes != (self.metadata.size, self.metadata.size_bytes):
            self.metadata.size, self.metadata.size_bytes = sizes
            await self.commit()
        self.changed.fire()

    async def commit(self) -> None:
        """Writes the metadata after all data that it maps is durable.

        If that fails, the pool reverts to the last commit and accepts no more changes.
        """
        async with self._committing:
            if self.mode >= Mode.OUT_OF_METADATA:
                raise IoError("thin-pool: read-only")
            content, used, self._dirty = self.metadata.encode(), self.metadata.used(), False
            try:
                await self.space.submit(Bio(Op.FLUSH, 0))
                await self._write(content)
            except IoError:
                await self._abort()
                raise
            self._kept = used
            if self._lacks_metadata():  # check_for_metadata_space
                self.mode = Mode.OUT_OF_METADATA
                self._kernel.notify()
            elif self.mode is Mode.OUT_OF_DATA and self._free():
                self.mode = Mode.WRITE
                self._kernel.notify()
            self.changed.fire()

    async def _commit_soon(self) -> None:
        await asyncio.sleep(COMMIT_S)
        if self._dirty and not self._closed and self.mode < Mode.OUT_OF_METADATA:
            await self.commit()

    async def _write(self, content: bytes) -> None:
        await pool_metadata.store(self._kernel, self.metadata_device, content)

    async def _abort(self) -> None:
        """Aborts the transaction, like the kernel's metadata_operation_failed."""
        try:
            found = await pool_metadata.load(self._kernel, self.metadata_device)
            if found is None:
                raise IoError("thin-pool: the metadata is empty")
            self.metadata, self.mode = found, Mode.READ_ONLY
            self.metadata.needs_check = True
        except IoError:
            self.mode = Mode.FAIL
        self._kernel.notify()
        self.changed.fire()

    def fail(self) -> None:
        """Fails all I/O, including I/O that waits for space."""
        self.mode = Mode.FAIL
        self.changed.fire()

    async def close(self) -> None:
        """Commits a last time (dm_pool_metadata_close).

        The needs_check flag is written if the metadata device works again.
        """
        self._closed = True
        try:
            if self.mode is Mode.READ_ONLY:
                await self._write(self.metadata.encode())
            elif self.mode < Mode.OUT_OF_METADATA:
                await self.commit()
        except IoError:
            return  # like the kernel, which only logs the error
