"""Simulates device-mapper's mirror target with the feature handle_errors.

It follows drivers/md/dm-raid1.c, dm-log.c and dm-region-hash.c. A region of the log is a grain.
"""

import asyncio
from dataclasses import dataclass
from typing import Literal

from vastskyd.simulator.kernel.blocks import (
    DENSE_GRAINS_MAX,
    SPARSE_STEPS,
    Bio,
    Block,
    IoError,
    KernelState,
    Op,
    common_hole,
)

LOG_GRAIN = 0
# The busy time on which a throttled mirror bases its pauses (dm-kcopyd.c, io_job_start).
COPY_S_PER_GRAIN = 0.01

# Which regions count as in sync: all, none, or those that the log marks clean.
Sync = Literal["nosync", "sync", ""]


class HeldError(Exception):
    """The mirror holds the write until it gets another table (do_failures, hold_bio)."""


@dataclass(frozen=True)
class MirrorLog:
    """The log on a leg. A bit is set for each region without writes in flight."""

    clean: int


@dataclass(frozen=True)
class MirrorLeg:
    """A device, and the grain where the mirror's data begins there."""

    block: Block
    first: int


class FakeMirror:
    """A mirror's table.

    With one leg it acts as a linear table. `log` is its optional log device.
    """

    def __init__(
        self,
        kernel: KernelState,
        legs: tuple[MirrorLeg, ...],
        grain_count: int,
        sync: Sync,
        log: Block | None = None,
    ) -> None:
        self.legs = legs
        self.sync = sync
        self.log = log if len(legs) > 1 else None
        self.grain_count = grain_count
        self.everything = (1 << grain_count) - 1
        self.in_sync = self.everything
        self.clean = self.everything
        self.failed: dict[str, None] = {}
        self._kernel = kernel
        self._logged: int | None = None
        self._log_lock = asyncio.Lock()
        self._regions: dict[int, asyncio.Lock] = {}
        self._default = 0
        self._recovery: asyncio.Task[None] | None = None
        self._stopped = False

    def blocks(self) -> tuple[Block, ...]:
        return tuple(leg.block for leg in self.legs)

    @property
    def unlogged(self) -> bool:
        return len(self.legs) > 1 and self.log is None

    async def resume(self) -> None:
        """Reads and writes the log, and starts copying what is not in sync (disk_resume)."""
        if len(self.legs) == 1:
            return
        self.clean = self.everything if self.sync == "nosync" else 0
        if not self.sync and self.log is not None:
            try:
                found = await self.log.submit(Bio(Op.READ_META, LOG_GRAIN))
            except IoError:
                self._fail(self.log)
            else:
                self.clean = found.clean if isinstance(found, MirrorLog) else 0
        self.in_sync = self.clean
        await self._write_log()
        if self.in_sync != self.everything:
            self._recovery = self._kernel.spawn(self._recover())

    async def stop(self) -> None:
        """Stops the resync after the current region, and writes the log (mirror_presuspend)."""
        self._stopped = True
        if self._recovery is not None and not self._recovery.done():
            await asyncio.wait((self._recovery,))
        await self._write_log()

    async def submit(self, bio: Bio) -> object:
        """Performs the I/O. Raises HeldError if a write has to wait for another table."""
        if len(self.legs) == 1:
            return await self._send(self.legs[0], bio)
        if bio.op is Op.FLUSH:
            await self._to_all(bio)
            return None
        if bio.op is Op.HOLE:
            assert isinstance(bio.value, int)
            return await self._hole(bio.grain, bio.value)
        bit = 1 << bio.grain
        if bio.op is Op.READ:
            return await self._read(bio, bit)
        async with self._region(bit):
            await self._write(bio, bit)
        return None

    @staticmethod
    async def _send(leg: MirrorLeg, bio: Bio) -> object:
        return await leg.block.submit(bio if bio.op is Op.FLUSH else bio.at(leg.first + bio.grain))

    def _region(self, bit: int) -> asyncio.Lock:
        """Returns the lock that separates copying from writing, and orders overlapping writes."""
        return self._regions.setdefault(bit, asyncio.Lock())

    def _fail(self, block: Block) -> None:
        """Records the error. Reads switch to another leg, unless that leg could be outdated."""
        self.failed[block.name] = None
        if block is self.legs[self._default].block and self.in_sync == self.everything:
            good = [n for n, leg in enumerate(self.legs) if leg.block.name not in self.failed]
            self._default = good[0] if good else self._default
        self._kernel.notify()

    def _log_failed(self) -> bool:
        return self.log is not None and self.log.name in self.failed

    async def _read(self, bio: Bio, bit: int) -> object:
        first = self.legs[self._default]
        legs = [first, *(leg for leg in self.legs if leg is not first)]
        for leg in legs if self.in_sync & bit else legs[:1]:
            if leg.block.name not in self.failed:
                try:
                    return await self._send(leg, bio)
                except IoError:
                    self._fail(leg.block)
        raise IoError("mirror: no leg can be read")

    async def _write(self, bio: Bio, bit: int) -> None:
        if not self.in_sync & bit:
            if self.failed:
                raise HeldError
            await self._send(self.legs[self._default], bio)
            return
        self.clean &= ~bit
        await self._write_log()
        if self._log_failed():
            raise HeldError
        try:
            await self._to_all(bio)
        except (HeldError, IoError):
            self.in_sync &= ~bit
            raise
        self.clean |= bit
        self._kernel.spawn(self._write_log())

    async def _to_all(self, bio: Bio) -> None:
        """Writes to all legs. Raises IoError if no working leg is left."""
        answers = await asyncio.gather(
            *(self._kernel.spawn(self._try(leg, bio)) for leg in self.legs)
        )
        if all(answers):
            return
        if len(self.failed) == len(self.legs):
            raise IoError("mirror: all legs failed")
        raise HeldError

    async def _try(self, leg: MirrorLeg, bio: Bio) -> bool:
        try:
            await self._send(leg, bio)
        except IoError:
            self._fail(leg.block)
            return False
        return True

    async def _write_log(self) -> None:
        if self.log is None:
            return
        async with self._log_lock:
            if self._logged == self.clean or self._log_failed():
                return
            clean = self.clean
            try:
                await self.log.submit(Bio(Op.WRITE_META, LOG_GRAIN, MirrorLog(clean)))
            except IoError:
                self._fail(self.log)
            else:
                self._logged = clean

    async def _recover(self) -> None:
        """Copies one region after the other from the first leg. One that fails stays out of
        sync."""
        grain = 0
        while rest := (self.everything & ~self.in_sync) >> grain:
            grain += (rest & -rest).bit_length() - 1
            if self._stopped:
                return
            if self.grain_count > DENSE_GRAINS_MAX:
                grain += await self._skip_hole(grain)
            async with self._region(1 << grain):
                await self._copy(grain, 1 << grain)
            if (percent := self._kernel.copy_percent) < 100:
                await asyncio.sleep(COPY_S_PER_GRAIN * (100 - percent) / percent)
            grain += 1
        self._kernel.notify()

    async def _skip_hole(self, grain: int) -> int:
        """Marks the empty regions from `grain` on as in sync, except the last, and returns their
        number."""
        step = min(self.grain_count // SPARSE_STEPS, self.grain_count - grain)
        count = await self._hole(grain, step)
        written = (bit.bit_length() - 1 - grain for bit in self._regions)
        count = max(0, min([count - 1, *(at for at in written if at >= 0)]))
        bits = ((1 << count) - 1) << grain
        self.in_sync |= bits
        self.clean |= bits
        return count

    async def _hole(self, grain: int, count: int) -> int:
        return await common_hole([(leg.block, leg.first + grain) for leg in self.legs], count)

    async def _copy(self, grain: int, bit: int) -> None:
        source = self.legs[self._default]
        try:
            value = await self._send(source, Bio(Op.READ, grain))
        except IoError:
            self._fail(source.block)
            return
        bio = Bio(Op.WRITE, grain, value)
        if all([await self._try(leg, bio) for leg in self.legs if leg is not source]):
            self.in_sync |= bit
            self.clean |= bit
            await self._write_log()
