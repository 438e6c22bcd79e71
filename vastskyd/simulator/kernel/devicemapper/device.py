"""Simulates a device-mapper device and its I/O.

A leg is dm-multipath with queue_if_no_path. Any error fails the path, and without a path I/O waits
in the device until its table or its queueing changes.
"""

import asyncio
from collections.abc import Callable

from vastskyd.model.device_names import (
    UUID_PREFIX,
)
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.simulator.kernel.blocks import (
    Bio,
    Block,
    IoError,
    KernelState,
    MediumError,
    Op,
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
from vastskyd.simulator.kernel.nbd import NbdBlock
from vastskyd.simulator.loop import Signal

_READS = (Op.READ, Op.READ_META, Op.HOLE)
_BELOW_USES = (f"{UUID_PREFIX}BASE-", f"{UUID_PREFIX}LINK-")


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
        self._has_cache = False
        self._has_gates = True

    @property
    def named(self) -> bool:
        """Whether udev has created its link, which then stays."""
        self._is_named |= not self.kernel.udev_is_stopped
        return self._is_named

    def below(self) -> tuple[Block, ...]:
        """Returns the devices of its table, each once."""
        if isinstance(self.table, LinearTable):
            return tuple(dict.fromkeys(block for block, _, _ in self.table.ranges))
        if isinstance(self.table, (FakeMirror, FakePool, ThinTable)):
            return self.table.blocks()
        return self.table.paths if isinstance(self.table, MultipathTable) else ()

    @property
    def base(self) -> "DmBlock":
        """The device below dm-crypt, or else this one."""
        below = self.below()[0] if isinstance(self.table, CipherTable) else self
        return below if isinstance(below, DmBlock) else self

    def has_cache(self) -> bool:
        return self._has_cache

    def drops_flushes(self) -> bool:
        return not self._has_cache and any(block.has_cache() for block in self.below())

    def lacks_gate(self) -> bool:
        """Returns whether the previous release has mapped it to an array, and this one runs."""
        is_on_array = any(block.name.startswith("md") for block in self.below())
        return is_on_array and self.kernel.has_gates and not self._has_gates

    def _misses_flushes(self) -> bool:
        return (
            self._has_cache
            and self.uuid.startswith(_BELOW_USES)
            and any(self in b.below() and not b.has_cache() for b in self.kernel.blocks.values())
        )

    def shown(self) -> DmDevice:
        """Returns the device's description, which is cached because it is read constantly."""
        users, seen, misses = len(self.users), self._shown, self._misses_flushes()
        now = (users, self.dm_name, self.named, self._suspended, misses)
        lacks_gate = not self._has_gates and self.lacks_gate()
        if seen is None or seen.lacks_gate != lacks_gate or now != (
            seen.open_count, seen.name, seen.named, seen.suspended, seen.misses_flushes
        ):  # fmt: skip
            seen = self._shown = DmDevice(
                name=self.dm_name,
                uuid=self.uuid,
                device=self.path,
                size_bytes=self.size_bytes,
                open_count=users,
                slaves=tuple(below.name for below in self.below()),
                suspended=self._suspended,
                named=self.named,
                misses_flushes=misses,
                lacks_gate=lacks_gate,
            )
        return seen

    def target_events(self) -> object:
        """Returns the state of its target whose changes raise an event."""
        table = self.table
        if isinstance(table, (MultipathTable, FakeMirror)):
            return set(table.failed)
        return (table.mode, table.was_low) if isinstance(table, FakePool) else None

    def in_flight(self) -> "set[asyncio.Task[object]]":
        return set[asyncio.Task[object]]().union(*(block.in_flight() for block in self.below()))

    def load(self, table: Table, size_bytes: int) -> None:
        """Swaps the table. Held I/O is resubmitted to the new one."""
        old = self.below()
        self._push_back()
        self._suspended = False
        self.table = table
        self.size_bytes = size_bytes
        self._shown, self._has_gates = None, self.kernel.has_gates
        is_adapted = isinstance(table, MultipathTable) and table.adapter is not None
        has_own = is_adapted or isinstance(table, ThinTable)
        self._has_cache = has_own or any(block.has_cache() for block in self.below())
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
                return await (table.adapter.submit if table.adapter else through_path)(path, bio)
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
                if block.is_gate_closed and self._has_gates:
                    raise IoError(f"{self.dm_name}: the gate of {block.name} is closed")
                await block.submit(bio)
            return None
        start = 0
        for block, first, count in table.ranges:
            if bio.grain < start + count:
                part = up_to(bio, start + count - bio.grain)
                return await block.submit(part.at(first + bio.grain - start))
            start += count
        raise IoError(f"{self.dm_name}: no target for grain {bio.grain}")
