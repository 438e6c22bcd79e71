"""Simulates the port for the disks of one host."""

import asyncio
from collections.abc import Coroutine
from functools import lru_cache
from typing import Any

from vastskyd.model.errors import ConflictError, DeviceError, NotFoundError
from vastskyd.model.ondisk.disk_metadata import AREA_START_BYTES, SLOT_BYTES
from vastskyd.model.protocol.host_inventory import ArrayMember
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.disks import Activity, BlockDevice, SlotBytes
from vastskyd.simulator.kernel.array_members import LegSuper
from vastskyd.simulator.kernel.blocks import (
    CALL_TIMEOUT_S,
    Bio,
    Block,
    IoError,
    Op,
    grains,
)
from vastskyd.simulator.kernel.devicemapper.mirrors import FILLING, MARK_GRAIN
from vastskyd.simulator.kernel.direct_io import DirectAccess
from vastskyd.simulator.kernel.disks import DiskBlock, empty_slots, store_slot
from vastskyd.simulator.loop import delay

SLOT_WRITE_S = 0.004
WIPE_GRAINS_AT_ONCE = 64
_LARGE_WIPE_STEPS = 4


@lru_cache(maxsize=32)
def _padded(content: bytes) -> bytes:
    return content.ljust(SLOT_BYTES, b"\0")


def _look(block: DiskBlock) -> tuple[bool, bool, str]:
    """Returns (is a member, is in other use, contents). A disk in use is not read."""
    media = block.media
    if media.unseen:
        return False, False, "unreadable: no such device or address"
    used = [user for user in block.users if user.startswith("held by ")]
    if used:
        ours = any("(vastsky-extent-" in user for user in used)
        return ours, not ours, "vastsky member" if ours else f"in use: {used[0]}"
    if media.failed or media.fails_reads:
        return False, False, "unreadable: input/output error"
    return (True, False, "vastsky member") if media.is_member() else (False, False, media.found)


class FakeDisks(DirectAccess):
    async def list(self, *, reread: bool | tuple[str, ...] = False) -> tuple[BlockDevice, ...]:
        async with self._door.step("disks.list"):
            blocks = (b for b in self._kernel.blocks.values() if isinstance(b, DiskBlock))
            return tuple(self._describe(block) for block in blocks if not block.pulled)

    def _describe(self, block: DiskBlock) -> BlockDevice:
        media = block.media
        member, in_use, found = _look(block)
        names = [name for name in (block.stable_path, block.path) if self._kernel.has(name)]
        return BlockDevice(
            path=names[0],
            kernel_name=block.name,
            serial=media.serial,
            size_bytes=media.size_bytes,
            found=found,
            member=member,
            in_use=in_use,
            aliases=(*names[1:], *([media.file] if media.file else ())),
            partition=bool(media.drive and not media.file),
            drive=media.drive,
            file=media.file,
            sector_bytes=media.sector_bytes,
            sequence=str(block.sequence),
            rotational=media.rotational,
            integrity=media.integrity,
            has_cache=bool(media.cache or media.disabled_cache),
            fua=media.fua,
            below_swap=media.below_swap,
            has_extents=any("(vastsky-extent-" in user for user in block.users),
        )

    async def activity(self) -> dict[str, Activity]:
        async with self._door.step("disks.activity"):
            blocks = [b for b in self._kernel.blocks.values() if isinstance(b, DiskBlock)]
            return {block.name: block.activity() for block in blocks}

    async def drive_activity(self, kernel_name: str) -> Activity:
        async with self._door.step("disks.drive_activity"):
            block = self._kernel.blocks.get(kernel_name)
            if not isinstance(block, DiskBlock) or block.pulled:
                raise NotFoundError(f"there is no disk {kernel_name}")
            return block.activity()

    async def turn_off_write_cache(self, path: str) -> None:
        async with self._door.step("disks.turn_off_write_cache"):
            media = self._usable(path).media
            if media.cache is not None and media.has_fixed_cache:
                raise DeviceError(f"{path} has a volatile write cache that cannot be disabled")
            if media.cache is not None:
                media.cache.flush()
                media.cache, media.disabled_cache = None, media.cache

    async def restore_write_cache(self, path: str) -> None:
        async with self._door.step("disks.restore_write_cache"):
            media = self._usable(path).media
            media.cache = media.cache or media.disabled_cache

    async def is_same_disk(self, path: str, other: str) -> bool:
        async with self._door.step("disks.is_same_disk"):
            return self._usable(path).media is self._usable(other).media

    async def time_flush(self, path: str) -> tuple[float, float]:
        async with self._door.step("disks.time_flush"):
            media = self._usable(path).media
            return media.flush_s + 2 * media.slow_s, media.slow_s

    async def flush_extent(self, device: str) -> str:
        async with self._door.step("disks.flush_extent"):
            work = self._flush_extent(self._kernel.find(device))
            return await self._kernel.call("flush", work, CALL_TIMEOUT_S, exclusive_key=device)

    async def _flush_extent(self, extent: Block) -> str:
        try:
            await extent.submit(Bio(Op.FLUSH, 0))
        except IoError:
            return ""
        return next((str(b.sequence) for b in extent.below() if isinstance(b, DiskBlock)), "")

    async def read_slots(self, path: str) -> SlotBytes:
        async with self._door.step("disks.read_slots"):
            work = self._read_slots(self._usable(path))
            return await self._kernel.call(
                "read of slots", work, CALL_TIMEOUT_S, exclusive_key=path
            )

    async def _read_slots(self, block: DiskBlock) -> SlotBytes:
        async with block.order:
            if block.retry(0):
                await block.await_retries(0)
            if block.media.slow_s:
                await asyncio.sleep(block.media.slow_s)
                block.took_s += block.media.slow_s
            if self._usable(block.path).media.fails_reads:
                raise IoError("input/output error")
            block.media.done += 1
            return SlotBytes(tuple(map(_padded, block.media.slots)))

    async def read_member(self, path: str, offset_bytes: int) -> ArrayMember | None:
        async with self._door.step("disks.read_member"):
            work = self._usable(path).submit(Bio(Op.READ_META, grains(offset_bytes)))
            found = await self._kernel.call("read of a superblock", work, CALL_TIMEOUT_S)
            if not isinstance(found, LegSuper):
                return None
            return ArrayMember(number=found.member, working=tuple(dict(found.roles)))

    async def is_partial_leg(self, path: str, offset_bytes: int) -> bool:
        async with self._door.step("disks.is_partial_leg"):
            found = []
            for grain in (0, MARK_GRAIN):
                work = self._usable(path).submit(Bio(Op.READ_META, grains(offset_bytes) + grain))
                found.append(await self._kernel.call("read of a mark", work, CALL_TIMEOUT_S))
            own, mark = found
            if isinstance(own, LegSuper):
                return own.recovering or own.member not in dict(own.roles)
            return mark == FILLING

    async def write_slot(self, path: str, slot: int, content: bytes) -> None:
        async with self._door.step("disks.write_slot"):
            if len(content) > SLOT_BYTES:
                raise DeviceError(f"{len(content)} bytes do not fit a slot")
            block = self._usable(path)
            work = self._write_slot(block, slot, content)
            await self._kernel.call("write of a slot", work, CALL_TIMEOUT_S, exclusive_key=path)

    async def _write_slot(self, block: DiskBlock, slot: int, content: bytes) -> None:
        async with block.order:
            self._usable(block.path)
            block.writing[slot] = content
            await block.await_retries(0, SLOT_WRITE_S + block.media.slow_s)
            if self._usable(block.path).media.fails_writes:
                block.writing.pop(slot, None)
                raise IoError("input/output error")
            store_slot(block.media, slot, content)
            block.writing.pop(slot, None)
            block.media.done += bool(block.media.slow_s)
            block.took_s += block.media.slow_s
            block.media.flush()

    async def remnants(self, path: str) -> str:
        async with self._door.step("disks.remnants"):
            block = self._usable(path)
            if block.users:
                return block.users[0]
            media = block.media
            first, last = AREA_START_BYTES // GRAIN_BYTES, media.size_bytes // GRAIN_BYTES - 1
            if media.is_member() or any(media.data.get(grain) for grain in range(first)):
                return "its first 4.0 MiB do not read as zeros"
            return "its last 1.0 MiB do not read as zeros" if media.data.get(last) else ""

    async def erase_signatures(self, path: str) -> None:
        async with self._door.step("disks.erase_signatures"):
            block = self._usable(path)
            if block.users:
                raise ConflictError(f"{path} is in use: {block.users[0]}")
            work = self._erase(block)
            await self._kernel.call("erase", work, CALL_TIMEOUT_S, exclusive_key=path)

    async def _erase(self, block: DiskBlock) -> None:
        """Erases both ends of the disk. The slots precede the extent area."""
        async with block.order:
            block.media.found = ""
            first_grains = range(AREA_START_BYTES // GRAIN_BYTES)
            for grain in (*first_grains, block.media.size_bytes // GRAIN_BYTES - 1):
                await self._clear(block, grain)
            block.media.slots = empty_slots()
            block.media.flush()

    async def wipe(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        async with self._door.step("disks.wipe"):
            first, count = grains(offset_bytes), grains(length_bytes)
            block = self._usable(path)
            work = self._wipe(block, first, count)
            await self._call_in_turn(block, path, work, length_bytes)

    async def zero_idle(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        async with self._door.step("disks.zero_idle"):
            block = self._usable(path)
            _, in_use, found = _look(block)
            if in_use:
                raise ConflictError(f"{path} is {found}")
            work = self._zero_idle(block, grains(offset_bytes), grains(length_bytes))
            await self._call_in_turn(block, path, work, length_bytes)

    async def end_zeroing(self, path: str) -> None:
        self._door.check()

    async def wait_for_wipes(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        async with self._door.step("disks.wait_for_wipes"):
            block = self._usable(path)
            work = block.wait_for_wipes(grains(offset_bytes), grains(length_bytes))
            await self._call_in_turn(block, path, work, 0)

    async def _call_in_turn(
        self, block: DiskBlock, path: str, work: Coroutine[Any, Any, None], length_bytes: int
    ) -> None:
        timeout_s = CALL_TIMEOUT_S + 2 * length_bytes / block.media.zero_bytes_s
        await self._kernel.call("wipe", work, timeout_s, exclusive_key=f"wipe {path}")

    async def _zero_idle(self, block: DiskBlock, first: int, count: int) -> None:
        began_s = self._kernel.loop.time()
        async with block.wiping(first, count):
            await asyncio.sleep(block.media.idle_delay_s)
            await self._zero(block, first, count)
        block.took_s += self._kernel.loop.time() - began_s

    async def _wipe(self, block: DiskBlock, first: int, count: int) -> None:
        async with block.wiping(first, count):
            await self._zero(block, first, count)

    async def _zero(self, block: DiskBlock, first: int, count: int) -> None:
        """Zeroes in steps, so that a power failure leaves it half done."""
        step = 1 if count <= WIPE_GRAINS_AT_ONCE else count // _LARGE_WIPE_STEPS
        async with block.wipe_order:
            for grain in range(first, first + count, step):
                await self._clear(block, grain, min(step, first + count - grain))
            block.media.flush()

    async def _clear(self, block: DiskBlock, grain: int, count: int = 1) -> None:
        media = block.media
        grain_s = GRAIN_BYTES / media.zero_bytes_s + media.slow_s / WIPE_GRAINS_AT_ONCE
        await delay(self._kernel.loop, count * grain_s)
        if block.pulled:
            raise IoError("the disk was pulled")
        media.clear(grain, count)

    def _usable(self, path: str) -> DiskBlock:
        block = self._kernel.find(path)
        if not isinstance(block, DiskBlock) or block.pulled:
            raise NotFoundError(f"there is no disk {path}")
        if block.media.failed:
            raise DeviceError(f"{path}: input/output error")
        return block
