"""Simulates device-mapper's linear, leg, mirror and thin devices."""

import asyncio
from collections.abc import Collection
from contextlib import suppress

from vastskyd.model.device_names import (
    BaseName,
    LegName,
    LinkName,
    MaskName,
    MultipathName,
    SplitName,
    UseName,
    extent_dm_name,
    name_when_abandoned,
)
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DeviceError,
    NotFoundError,
)
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range
from vastskyd.model.units import align_up
from vastskyd.ports.devicemapper import (
    SEARCH_TIMEOUT_S,
    DmDevice,
    LinearTarget,
    MultipathStatus,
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
from vastskyd.simulator.kernel.devicemapper.device import DmBlock, ErrorTable, Table
from vastskyd.simulator.kernel.devicemapper.mirror import FakeMirror
from vastskyd.simulator.kernel.devicemapper.tables import (
    Adapter,
    LinearTable,
    MaskTable,
    MultipathTable,
    SplitTable,
)
from vastskyd.simulator.kernel.disks import DiskBlock

REMOVE_TIMEOUT_S = 2.0
_REMOVE_RETRY_S = 0.25
_WHOLE_VOLUMES = ("VASTSKY-VOLUME-", "VASTSKY-BASE-", "VASTSKY-CIPHER-")


_NO_LEG = MultipathStatus((), queues_io=False)


LINK_TIMEOUT_S = 10.0


def _is_on_loop_device(path: Block) -> bool:
    if isinstance(path, DiskBlock):
        return bool(path.media.file)
    return isinstance(path, DmBlock) and any(map(_is_on_loop_device, path.below()))


class FakeDm:
    def __init__(self, kernel: KernelState, door: Door) -> None:
        self._kernel = kernel
        self._door = door
        self._by_name: dict[str, DmBlock] = {}

    def _named(self, name: str) -> DmBlock | None:
        blocks, known = self._kernel.blocks, self._by_name.get(name)
        if known is None or known.dm_name != name or blocks.get(known.name) is not known:
            self._by_name = {b.dm_name: b for b in blocks.values() if isinstance(b, DmBlock)}
        return self._by_name.get(name)

    def _own(self, name: str, uuid: str) -> DmBlock | None:
        block = self._named(name)
        if block is not None and block.uuid != uuid:
            raise ConflictError(f"the device {name} exists as {block.uuid}, not {uuid}")
        return block

    def _ensure(self, name: str, uuid: str, table: Table, size_bytes: int) -> str:
        block = self._own(name, uuid)
        if block is None:
            block = DmBlock(self._kernel, self._kernel.free_name("dm-"), name, uuid)
            self._kernel.blocks[block.name] = block
        block.load(table, size_bytes)
        return block.path

    async def devices(self, uuids: Collection[str] | None = None) -> tuple[DmDevice, ...]:
        async with self._door.step("dm.devices"):
            ours = [b for b in self._kernel.blocks.values() if isinstance(b, DmBlock) and b.is_ours]
            return tuple([block.shown() for block in ours if uuids is None or block.uuid in uuids])

    async def ensure_linear(
        self, name: str, uuid: str, targets: tuple[LinearTarget, ...], *, public: bool
    ) -> str:
        async with self._door.step("dm.ensure_linear"):
            await self._ensure_ranges(name, uuid, targets)
        return await self._linked(name) if public else self._present(name).path

    async def _ensure_ranges(self, name: str, uuid: str, targets: tuple[LinearTarget, ...]) -> None:
        """Loads the table.

        A device in use gets it when earlier I/O has completed (do_resume in drivers/md/dm-ioctl.c).
        """
        ranges = []
        for target in targets:
            below = self._kernel.find(target.device)
            first, length_bytes = grains(target.offset_bytes), target.length_bytes
            if target is targets[-1] and uuid.startswith(_WHOLE_VOLUMES):
                length_bytes = align_up(length_bytes)  # a guest disk may end within a grain
            count = grains(length_bytes)
            if target.offset_bytes + target.length_bytes > below.size_bytes:
                raise DeviceError(f"{name}: {target.device} is too small for its table")
            ranges.append((below, first, count))
        table = LinearTable(tuple(ranges))
        block = self._own(name, uuid)
        size_bytes = sum(target.length_bytes for target in targets)
        if block is None:
            self._ensure(name, uuid, table, size_bytes)
        elif block.table != table or block.size_bytes != size_bytes or self._needs_reload(block):
            what, key = f"set up {name}", f"dm:{name}"
            swap = self._swap(block, table, size_bytes)
            await self._kernel.call(what, swap, CALL_TIMEOUT_S, exclusive_key=key)

    @staticmethod
    def _needs_reload(block: DmBlock) -> bool:
        """Returns whether a device is reloaded even with an unchanged table."""
        is_of_use = UseName.parse(block.uuid) or LinkName.parse(block.uuid)
        return block.lacks_gate() or (bool(is_of_use) and block.drops_flushes())

    def _present(self, name: str) -> DmBlock:
        block = self._named(name)
        if block is None:
            raise NotFoundError(f"there is no device {name}")
        return block

    async def _linked(self, name: str) -> str:
        """Waits for udev's link."""
        made = self._present(name)
        if not made.named:
            await asyncio.sleep(LINK_TIMEOUT_S)
            if not made.named:
                raise DeviceError(f"udev has not made the link of {name}")
        return made.path

    async def ensure_split(self, name: SplitName, reads: str, writes: str, size_bytes: int) -> str:
        async with self._door.step("dm.ensure_split"):
            ranges = [(self._kernel.find(each), 0, grains(size_bytes)) for each in (reads, writes)]
            table = SplitTable(tuple(ranges))
            return self._ensure(name.dm_name(), name.dm_uuid(), table, size_bytes)

    async def end_split(self, name: SplitName) -> None:
        async with self._door.step("dm.end_split"):
            block, key = self._named(name.dm_name()), f"dm:{name.dm_name()}"
            if block is not None and isinstance(block.table, SplitTable):
                swap = self._swap(block, SplitTable(block.table.ranges[-1:]), block.size_bytes)
                await self._kernel.call(f"end {key}", swap, CALL_TIMEOUT_S, exclusive_key=key)

    async def ensure_leg(
        self, name: MultipathName, paths: tuple[str, ...], size_bytes: int, uncached: bool = False
    ) -> str:
        async with self._door.step("dm.ensure_leg"):
            blocks = tuple(self._kernel.find(path) for path in paths)
            if not blocks:
                raise DeviceError("a leg needs a path")
            for below in blocks:
                if below.size_bytes < size_bytes:  # an unconnected NBD device has no size
                    raise DeviceError(f"{name.dm_name()}: {below.name} is too small")
            block = self._own(name.dm_name(), name.dm_uuid())
            table = MultipathTable(blocks, self._adapter(name, blocks, uncached))
            if block is not None and self._keeps_table(block, table, size_bytes):
                return block.path
            if block is None or not isinstance(block.table, MultipathTable):
                return self._ensure(name.dm_name(), name.dm_uuid(), table, size_bytes)
            what = f"set up {name.dm_name()}"
            swap = self._swap(block, table, size_bytes)
            await self._kernel.call(what, swap, CALL_TIMEOUT_S, exclusive_key=f"dm:{name}")
            return block.path

    @staticmethod
    async def _swap(block: DmBlock, table: Table, size_bytes: int) -> None:
        await block.suspend()
        block.load(table, size_bytes)

    def _adapter(
        self, name: MultipathName, paths: tuple[Block, ...], uncached: bool
    ) -> Adapter | None:
        if not (isinstance(name, LegName) and self._kernel.has_adapters):
            return None
        return Adapter(uncached and not any(map(_is_on_loop_device, paths)))

    @staticmethod
    def _keeps_table(block: DmBlock, new: MultipathTable, size_bytes: int) -> bool:
        """Returns whether the table stays, and with it its failed paths. Its adapter changes."""
        table = block.table
        if not (isinstance(table, MultipathTable) and table.queues_io and table.paths == new.paths):
            return False
        if FakeDm._needs_reload(block) or block.size_bytes != size_bytes or block.suspended:
            return False
        if table.adapter and new.adapter:
            table.adapter = new.adapter
        return table.adapter == new.adapter

    def supports_masks(self) -> bool:
        return self._kernel.has_dm_integrity

    async def find_bad_sectors(self, extent: ExtentId, effort_s: float) -> tuple[Range, ...]:
        async with self._door.step("dm.find_bad_sectors"):
            table = self._present(extent_dm_name(extent)).table
            assert isinstance(table, LinearTable)
            ((disk, first, count),) = table.ranges
            assert isinstance(disk, DiskBlock)
            work = disk.find_bad_sectors(range(first, first + count), effort_s)
            return await self._kernel.call(f"search {extent}", work, SEARCH_TIMEOUT_S)

    async def ensure_mask(
        self, name: MaskName, path: str, ranges: tuple[Range, ...], size_bytes: int
    ) -> str:
        async with self._door.step("dm.ensure_mask"):
            table = MaskTable(((self._kernel.find(path), 0, grains(size_bytes)),), ranges)
            return self._ensure(name.dm_name(), name.dm_uuid(), table, size_bytes)

    async def masked_ranges(self, name: MaskName) -> tuple[Range, ...]:
        async with self._door.step("dm.masked_ranges"):
            table = self._present(name.dm_name()).table
            return table.masked if isinstance(table, MaskTable) else ()

    async def is_drained(self, name: MultipathName) -> bool:
        async with self._door.step("dm.is_drained"):
            block = self._leg(name)
            works = isinstance(block.table, MultipathTable) and block.table.next_path()
            return not (works or block.is_busy)

    async def leg_status(self, name: MultipathName) -> MultipathStatus:
        async with self._door.step("dm.leg_status"):
            return self._leg_status(name)

    def _leg_status(self, name: MultipathName) -> MultipathStatus:
        table = self._leg(name).table
        is_leg = isinstance(name, LegName) and self._kernel.has_adapters
        return table.status(is_leg=is_leg) if isinstance(table, MultipathTable) else _NO_LEG

    async def leg_statuses(self, names: Collection[MultipathName]) -> dict[str, MultipathStatus]:
        found = {}
        async with self._door.step("dm.leg_status"):
            for name in names:
                with suppress(NotFoundError):
                    found[name.dm_uuid()] = self._leg_status(name)
        return found

    async def stop_queueing(self, name: MultipathName) -> None:
        async with self._door.step("dm.release_leg"):
            block = self._leg(name)
            if isinstance(block.table, MultipathTable):
                block.table.queues_io = False
                block.resume()

    async def hold_leg(self, name: MultipathName) -> None:
        async with self._door.step("dm.hold_leg"):
            block = self._leg(name)
            if isinstance(block.table, MultipathTable):
                block.table.failed |= dict.fromkeys(path.name for path in block.table.paths)
                self._kernel.notify()

    async def park_leg(self, name: MultipathName) -> None:
        async with self._door.step("dm.park_leg"):
            block = self._leg(name)
            if isinstance(block.table, MultipathTable) and block.table.paths:
                swap = self._swap(block, MultipathTable(()), block.size_bytes)
                what = f"park {name.dm_name()}"
                await self._kernel.call(what, swap, CALL_TIMEOUT_S, exclusive_key=f"dm:{name}")

    async def suspend_leg(self, name: MultipathName) -> None:
        async def suspend(block: DmBlock) -> None:
            table = block.table
            if not (isinstance(table, MultipathTable) and table.queues_io):
                return
            if not (isinstance(name, LegName) and (block.is_busy or table.next_path())):
                await block.suspend()

        async with self._door.step("dm.suspend_leg"):
            what, act = f"suspend {name.dm_name()}", suspend(self._leg(name))
            await self._kernel.call(what, act, CALL_TIMEOUT_S, exclusive_key=f"dm:{name}")

    async def retry_leg(self, name: MultipathName) -> None:
        async with self._door.step("dm.retry_leg"):
            block = self._leg(name)
            if isinstance(block.table, MultipathTable):
                block.table.failed.clear()
                block.resume()

    def _leg(self, name: MultipathName) -> DmBlock:
        block = self._own(name.dm_name(), name.dm_uuid())
        if block is None:
            raise NotFoundError(f"there is no device {name.dm_name()}")
        return block

    async def replace_with_error(self, name: str) -> None:
        async with self._door.step("dm.replace_with_error"):
            block = self._present(name)
            await self._local_io_done(block)
            if BaseName.parse(block.uuid) is not None:
                work, key = block.suspend(), f"dm:{name}"
                await self._kernel.call(f"fail {name}", work, CALL_TIMEOUT_S, exclusive_key=key)
            block.load(ErrorTable(), block.size_bytes)
            if (leg := LegName.parse(block.uuid)) is not None:
                self._check_clients_are_cut(leg)

    def _check_clients_are_cut(self, failed: LegName) -> None:
        """Checks that the volume has no clients once all legs of a segment fail, because md may
        then acknowledge writes that only some legs have."""
        steps = self._kernel.steps.get(failed.volume)
        if (steps is None or not steps.may_answer) and not self._has_users(failed):
            return
        if all(
            isinstance(block.table, ErrorTable)
            for block in self._kernel.blocks.values()
            if isinstance(block, DmBlock)
            and (leg := LegName.parse(block.uuid)) is not None
            and (leg.volume, leg.segment) == (failed.volume, failed.segment)
        ):
            self._door.violated(f"the I/O of volume {failed.volume} fails while it is served")

    def _has_users(self, leg: LegName) -> bool:
        """Returns whether an export server of the leg's shared volume may still answer."""
        base = self._named(BaseName(leg.volume, leg.epoch).dm_name())
        return base is not None and bool(base.programs)

    async def _local_io_done(self, block: DmBlock) -> None:
        """Waits for I/O in flight on local disks, as a suspend does.

        I/O to other hosts need not be awaited: removing the export fences it.
        """
        if left := block.in_flight():
            await asyncio.wait(left)

    async def close_gates(self, devices: tuple[str, ...]) -> None:
        async with self._door.step("dm.close_gates"):
            for device in devices:
                if block := self._kernel.blocks.get(device.rpartition("/")[2]):
                    block.is_gate_closed = True

    async def end_writers(self, name: str) -> tuple[str, ...]:
        async with self._door.step("dm.end_writers"):
            block = self._present(name)
            killed: list[str] = []
            for each in self._with_holders(block):
                killed += each.programs
                for end in list(each.programs.values()):
                    end()
                each.programs.clear()
            return tuple(killed)

    def _with_holders(self, block: DmBlock) -> list[DmBlock]:
        blocks = self._kernel.blocks.values()
        above = (each for each in blocks if isinstance(each, DmBlock) and block in each.below())
        return [block, *(found for each in above for found in self._with_holders(each))]

    async def flush(self, name: str) -> bool:
        async with self._door.step("dm.flush"):
            work = self._flush(self._present(name))
            return await self._kernel.call(
                f"flush {name}", work, CALL_TIMEOUT_S, exclusive_key=f"dm:{name}"
            )

    @staticmethod
    async def _flush(block: DmBlock) -> bool:
        await block.suspend()
        block.resume()
        try:
            await block.submit(Bio(Op.FLUSH, 0))
        except IoError:
            return False
        return True

    async def rename(self, name: str, new_name: str) -> None:
        async with self._door.step("dm.rename"):
            block = self._named(name)
            if block is None:
                raise NotFoundError(f"there is no volume {name}")
            if self._named(new_name) is not None:
                raise BusyError(f"there is a device {new_name}")
            old_label, block.dm_name = block.label, new_name
            for below in block.below():
                below.users[below.users.index(old_label)] = block.label

    async def abandon(self, name: str) -> None:
        async with self._door.step("dm.abandon"):
            block = self._named(name)
            wreck = None if block is None else name_when_abandoned(block.uuid)
            if block is None or wreck is None:
                raise NotFoundError(f"there is no volume {name}")
            block.load(ErrorTable(), block.size_bytes)
            block.dm_name = wreck
            for user in [user for user in block.users if user.startswith("mounted on ")]:
                block.close(user)

    async def written_bytes(self, device: str) -> int:
        async with self._door.step("dm.written_bytes"):
            block = self._kernel.find(device)
            if not isinstance(block, DmBlock):
                raise DeviceError(f"{device} is not device-mapper's")
            return block.io.written_bytes

    async def remove(self, name: str) -> None:
        async with self._door.step("dm.remove"):
            deadline_s = asyncio.get_running_loop().time() + REMOVE_TIMEOUT_S
            while (block := self._named(name)) is not None:
                if not block.users:
                    if isinstance(block.table, FakeMirror):
                        await self._kernel.call(f"remove {name}", block.quiesce(), CALL_TIMEOUT_S)
                    block.load(ErrorTable(), 0)
                    del self._kernel.blocks[block.name]
                    return
                if asyncio.get_running_loop().time() >= deadline_s:
                    raise BusyError(f"{name} is in use: {', '.join(block.users)}")
                await asyncio.sleep(_REMOVE_RETRY_S)

    async def holders(self, name: str) -> tuple[str, ...]:
        async with self._door.step("dm.holders"):
            block = self._named(name)
            return () if block is None else tuple(block.users)
