"""Reads and rewrites the extents on simulated disks."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary

from vastskyd.model.device_names import extent_dm_uuid
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.peer_requests import ExtentRanges, StoredLog
from vastskyd.model.ranges import merged
from vastskyd.model.units import GRAIN_BYTES, MD_DATA_OFFSET_BYTES
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.array_members import LegSuper
from vastskyd.simulator.kernel.blocks import (
    Bio,
    Block,
    IoError,
    KernelState,
    Op,
    Patch,
    grains,
    pieces,
)
from vastskyd.simulator.kernel.devicemapper.device import DmBlock
from vastskyd.simulator.kernel.devicemapper.tables import LinearTable

_TIMEOUT_S = 45.0
_rewriting = WeakKeyDictionary[Block, asyncio.Lock]()


class DirectAccess(ABC):
    """The part of ports.Disks that bypasses the extents' devices."""

    def __init__(self, kernel: KernelState, door: Door) -> None:
        self._kernel = kernel
        self._door = door

    @abstractmethod
    def _usable(self, path: str) -> Block: ...

    async def try_read(self, path: str, offset_bytes: int, length_bytes: int) -> bytes | None:
        return await self._call(try_read, path, offset_bytes, length_bytes)

    async def read_log(self, path: str, offset_bytes: int) -> StoredLog:
        return await self._call(read_log, path, offset_bytes)

    async def rewrite(
        self, path: str, extent: ExtentId, start: int, content: bytes
    ) -> ExtentRanges:
        return await self._call(rewrite, path, extent, start, content)

    async def resume_extent(self, path: str, extent: ExtentId) -> None:
        await self._call(resume, path, extent)

    async def _call[T](
        self, act: Callable[..., Coroutine[Any, Any, T]], path: str, *more: object
    ) -> T:
        async with self._door.step(f"disks.{act.__name__}"):
            work, what = act(self._usable(path), *more), f"{act.__name__} {path}"
            return await self._kernel.call(what, work, _TIMEOUT_S, exclusive_key=what)


async def try_read(block: Block, offset_bytes: int, length_bytes: int) -> bytes | None:
    found = bytearray()
    for grain, at, length in pieces(offset_bytes, length_bytes):
        try:
            number = await block.submit(Bio(Op.READ, grain))
        except IoError:
            return None
        if not isinstance(number, int):
            raise TypeError(f"grain {grain} reads as {number!r}")
        found += block.kernel.contents.of(number)[at : at + length]
    return bytes(found)


async def read_log(disk: Block, offset_bytes: int) -> StoredLog:
    try:
        found = await disk.submit(Bio(Op.READ_META, grains(offset_bytes)))
    except IoError:
        return StoredLog(ranges=None, marked=True)
    if not isinstance(found, LegSuper):
        return StoredLog(ranges=None, marked=False)
    starts = (MD_DATA_OFFSET_BYTES + grain * GRAIN_BYTES for grain in found.bad)
    return StoredLog(
        ranges=merged((at, at + GRAIN_BYTES) for at in starts), marked=bool(found.marked)
    )


async def rewrite(disk: Block, extent: ExtentId, start: int, content: bytes) -> ExtentRanges:
    """Does what kernel/devicemapper/rewrites.py does, for the first grain."""
    device, first = _device(disk, extent)
    grain, at, length = next(pieces(start, len(content)))
    async with _rewriting.setdefault(disk, asyncio.Lock()), AsyncExitStack() as undo:
        await device.suspend()
        undo.callback(device.resume)
        if await try_read(disk, first * GRAIN_BYTES + start, length):
            return ExtentRanges(ranges=(), end=start + length)
        await disk.submit(Bio(Op.READ, 0))
        patch = Patch(partial(disk.kernel.contents.patched, at, content[:length]))
        await disk.submit(Bio(Op.WRITE, first + grain, patch))
        await disk.submit(Bio(Op.FLUSH, 0))
        return ExtentRanges(ranges=((start, start + length),), end=start + length)


async def resume(disk: Block, extent: ExtentId) -> None:
    async with _rewriting.setdefault(disk, asyncio.Lock()):
        _device(disk, extent)[0].resume()


def _device(disk: Block, extent: ExtentId) -> tuple[DmBlock, int]:
    for each in disk.kernel.blocks.values():
        if isinstance(each, DmBlock) and isinstance(each.table, LinearTable):
            below, first, _ = each.table.ranges[0]
            if below is disk and each.uuid == extent_dm_uuid(extent):
                return each, first
    raise NotFoundError(f"extent {extent} is not mapped onto {disk.path}")
