"""Simulates device-mapper's linear, leg, mirror and thin devices.

A leg is dm-multipath with queue_if_no_path. Any error fails the path, and without a path I/O waits
in the device until its table or its queueing changes.
"""

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress

from vastskyd.model.device_names import (
    UUID_PREFIX,
    BaseName,
    LegName,
    MaskName,
    MultipathName,
    SplitName,
    extent_dm_name,
    name_when_abandoned,
)
from vastskyd.model.errors import BusyError, ConflictError, DeviceError, NotFoundError
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range
from vastskyd.model.units import GRAIN_BYTES, align_up
from vastskyd.ports.devicemapper import SEARCH_TIMEOUT_S, DmDevice, LinearTarget, MultipathStatus
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import (
    CALL_TIMEOUT_S,
    Bio,
    Block,
    IoError,
    KernelState,
    MediumError,
    Op,
    grains,
    up_to,
)
from vastskyd.simulator.kernel.devicemapper.cipher import decrypted, encrypted
from vastskyd.simulator.kernel.devicemapper.mirror import FakeMirror, HeldError
from vastskyd.simulator.kernel.devicemapper.pool import FakePool, ThinTable
from vastskyd.simulator.kernel.devicemapper.tables import (
    CipherTable,
    LinearTable,
    MaskTable,
    MultipathTable,
    SplitTable,
    through_path,
)
from vastskyd.simulator.kernel.disks import DiskBlock
from vastskyd.simulator.kernel.nbd import NbdBlock
from vastskyd.simulator.loop import Signal

REMOVE_TIMEOUT_S = 2.0
_REMOVE_RETRY_S = 0.25
_READS = (Op.READ, Op.READ_META, Op.HOLE)
_WHOLE_VOLUMES = ("VASTSKY-VOLUME-", "VASTSKY-BASE-", "VASTSKY-CIPHER-")


_NO_LEG = MultipathStatus((), queues_io=False)


class ErrorTable:
    """A table that makes all I/O fail."""


Table = LinearTable | MultipathTable | FakeMirror | FakePool | ThinTable | ErrorTable


class DmBlock(Block):
    def __init__(self, kernel: KernelState, kernel_name: str, dm_name: str, uuid: str) -> None:
        super().__init__(kernel, kernel_name, 0)
        self.dm_name = dm_name
        self.uuid = uuid
        self.is_ours = uuid.startswith(UUID_PREFIX)
        self.table: Table = ErrorTable()
        self.uevents = 0
        # For each program with a write in flight, the event that kills it.
        self.programs: dict[str, Callable[[], object]] = {}
        self._table_changed = Signal()
        self._suspended = False
        self._on_paths = 0
        self._shown: DmDevice | None = None
        self._is_named = False

    @property
    def named(self) -> bool:
        """Whether udev has created its link, which then stays."""
        self._is_named |= not self.kernel.udev_is_stopped
        return self._is_named

    def below(self) -> tuple[Block, ...]:
        """Returns the devices of its table, each once."""
        if isinstance(self.table, LinearTable):
            return tuple(dict.fromkeys(block for block, _, _ in self.table.ranges))
        if isinstance(self.table, FakeMirror | FakePool | ThinTable):
            return self.table.blocks()
        return self.table.paths if isinstance(self.table, MultipathTable) else ()

    @property
    def base(self) -> "DmBlock":
        """The device below dm-crypt, or else this one."""
        below = self.below()[0] if isinstance(self.table, CipherTable) else self
        return below if isinstance(below, DmBlock) else self

    def shown(self) -> DmDevice:
        """Returns the device's description, which is cached because it is read constantly."""
        users, seen = len(self.users), self._shown
        now = (users, self.dm_name, self.named, self._suspended)
        if seen is None or (seen.open_count, seen.name, seen.named, seen.suspended) != now:
            seen = self._shown = DmDevice(
                name=self.dm_name,
                uuid=self.uuid,
                device=self.path,
                size_bytes=self.size_bytes,
                open_count=users,
                slaves=tuple(below.name for below in self.below()),
                suspended=self._suspended,
                named=self.named,
            )
        return seen

    def in_flight(self) -> "set[asyncio.Task[object]]":
        return set[asyncio.Task[object]]().union(*(block.in_flight() for block in self.below()))

    def load(self, table: Table, size_bytes: int) -> None:
        """Swaps the table. Held I/O is resubmitted to the new one."""
        old = self.below()
        self._push_back()
        self._suspended = False
        self.table = table
        self.size_bytes = size_bytes
        self._shown = None
        for block in self.below():
            block.open(self.label)
        for block in old:
            block.close(self.label)
        self.woken()

    async def suspend(self, *, flush: bool = False) -> None:
        """Suspends I/O until a table is loaded.

        Waits without a limit for I/O that was sent to a path (drivers/md/dm.c,
        dm_wait_for_completion). With `flush`, also waits for I/O that is queued for space in a
        pool.
        """
        self._suspended = True
        if not flush:
            self._push_back()
        while self._on_paths:
            self._suspended = True  # a resume takes effect only after the suspend has returned
            await self._table_changed.wait()

    def _push_back(self) -> None:
        if isinstance(self.table, ThinTable):
            self.table.push_back()

    def resume(self) -> None:
        """Resumes I/O with the current table."""
        if isinstance(self.table, ThinTable):
            self.table.pushed_back = False
        self._suspended = False
        self.woken()

    async def quiesce(self) -> None:
        """Suspends the device. A mirror first stops its resync, which blocks writes."""
        if isinstance(self.table, FakeMirror):
            await self.table.stop()
        await self.suspend()

    @property
    def is_busy(self) -> bool:
        return bool(self._on_paths)

    @property
    def suspended(self) -> bool:
        return self._suspended

    @property
    def label(self) -> str:
        return f"held by {self.name} ({self.dm_name})"

    def woken(self) -> None:
        self.uevents += 1
        self._table_changed.fire()
        self.kernel.notify()

    async def submit(self, bio: Bio) -> object:
        self.io.begin(began_s := self.kernel.loop.time())
        try:
            return await self._submit(bio)
        finally:
            self.io.end(bio.op, began_s, self.kernel.loop.time())

    async def _submit(self, bio: Bio) -> object:
        if not 0 <= bio.grain * GRAIN_BYTES < self.size_bytes:
            raise IoError(f"{self.dm_name}: beyond its end, grain {bio.grain}")
        while True:
            table = self.table
            if isinstance(table, ErrorTable):
                raise IoError(f"{self.dm_name}: error table")
            if not isinstance(table, MultipathTable):
                try:
                    return await self._sent(table, bio)
                except HeldError:
                    await self._replaced(table)
                    continue
            path = table.next_path()
            if path is None or self._suspended:
                if not table.queues_io:
                    raise IoError(f"{self.dm_name}: no path")
                await self._table_changed.wait()
                continue
            self._on_paths += 1
            try:
                if not isinstance(path, NbdBlock):
                    await self.kernel.latency()
                return await through_path(path, bio)
            except MediumError:
                raise
            except IoError:
                if path.name not in table.failed:
                    table.failed[path.name] = None
                    self.kernel.notify()
            finally:
                self._request_completed()

    def _request_completed(self) -> None:
        self._on_paths -= 1
        if self._suspended:
            self._table_changed.fire()

    async def _replaced(self, table: Table) -> None:
        """Waits until held I/O can be resubmitted.

        Only a mirror holds I/O without being suspended.
        """
        while self.table is table and (self._suspended or isinstance(table, FakeMirror)):
            await self._table_changed.wait()

    async def _sent(
        self, table: LinearTable | FakeMirror | FakePool | ThinTable, bio: Bio
    ) -> object:
        if self._suspended:
            raise HeldError
        self._on_paths += 1
        try:
            if isinstance(table, CipherTable):
                stored = await self._linear(table, encrypted(table.key, bio))
                return decrypted(table.key, stored) if bio.op is Op.READ else stored
            if isinstance(table, MaskTable):
                return await through_path(table.path_for(bio), bio)
            if isinstance(table, SplitTable):
                return await through_path(table.ranges[0 if bio.op in _READS else -1][0], bio)
            if isinstance(table, LinearTable):
                return await self._linear(table, bio)
            if isinstance(table, FakePool):
                return await table.space.submit(bio)
            return await table.submit(bio)
        finally:
            self._request_completed()

    async def _linear(self, table: LinearTable, bio: Bio) -> object:
        if bio.op is Op.FLUSH:
            for block in self.below():
                await block.submit(bio)
            return None
        start = 0
        for block, first, count in table.ranges:
            if bio.grain < start + count:
                part = up_to(bio, start + count - bio.grain)
                return await block.submit(part.at(first + bio.grain - start))
            start += count
        raise IoError(f"{self.dm_name}: no target for grain {bio.grain}")


LINK_TIMEOUT_S = 10.0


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
        elif block.table != table or block.size_bytes != size_bytes:
            what, key = f"set up {name}", f"dm:{name}"
            swap = self._swap(block, table, size_bytes)
            await self._kernel.call(what, swap, CALL_TIMEOUT_S, exclusive_key=key)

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

    async def ensure_leg(self, name: MultipathName, paths: tuple[str, ...], size_bytes: int) -> str:
        async with self._door.step("dm.ensure_leg"):
            blocks = tuple(self._kernel.find(path) for path in paths)
            if not blocks:
                raise DeviceError("a leg needs a path")
            for below in blocks:
                if below.size_bytes < size_bytes:  # an unconnected NBD device has no size
                    raise DeviceError(f"{name.dm_name()}: {below.name} is too small")
            block = self._own(name.dm_name(), name.dm_uuid())
            if block is not None and self._same_leg(block, blocks, size_bytes):
                return block.path
            table = MultipathTable(blocks)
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

    @staticmethod
    def _same_leg(block: DmBlock, paths: tuple[Block, ...], size_bytes: int) -> bool:
        """Returns whether the table is unchanged.

        It is then not reloaded, and failed paths stay failed.
        """
        table = block.table
        same = isinstance(table, MultipathTable) and table.queues_io and table.paths == paths
        return same and block.size_bytes == size_bytes and not block.suspended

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
        return table.status() if isinstance(table, MultipathTable) else _NO_LEG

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
