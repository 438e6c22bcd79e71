"""Simulates what all levels of a running md array share: members, superblocks and sync actions.

A failed leg is recorded on the others before the write that failed on it is acknowledged.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

from vastskyd.model.units import GRAIN_BYTES, KIB, MD_DATA_OFFSET_BYTES
from vastskyd.ports.md import MemberState
from vastskyd.simulator.kernel.array_members import LegSuper, Member
from vastskyd.simulator.kernel.blocks import (
    DENSE_GRAINS_MAX,
    SPARSE_STEPS,
    Bio,
    Block,
    IoError,
    KernelState,
    Op,
    common_hole,
    grains,
)
from vastskyd.simulator.loop import Signal

DATA_GRAIN = MD_DATA_OFFSET_BYTES // GRAIN_BYTES
SUPER_GRAIN = 0
SAFE_MODE_DELAY_S = 5.0
DEFAULT_RATE_KIB_S = 200_000


class FakeArray(Block):
    """An array that needs `data_legs` of its `copies` slots, and uses `leg_bytes` of each."""

    level = 1
    data_legs = 1
    paused = False
    log_events = 0  # md signals a new entry in a bad block log, but not a cleared one

    def __init__(
        self, kernel: KernelState, name: str, uuid: str, size_bytes: int, copies: int
    ) -> None:
        super().__init__(kernel, name, size_bytes)
        self.uuid = uuid
        self.assembly = f"{kernel.boot_id} {kernel.changes}"
        self.copies = copies
        self.grain_count = grains(size_bytes)
        self.leg_bytes = size_bytes
        self.members: list[Member] = []
        self.running = True
        self.broken = False
        self.events = 0
        self._can_decrease_events = False
        self._has_other_changes = False
        self.clean = True
        self.writable = False
        self.slow_bitmap = False
        self.bitmap_delay_s = 5
        self._delay_changed = Signal()
        self.need_resync = 0
        self.rate_kib_s = DEFAULT_RATE_KIB_S
        self.sync_action = "idle"
        self.frozen = False
        self.sync_done = 0
        self.sync_total = 0
        self._super_wanted = 0
        self._super_done = 0
        self._lock = asyncio.Lock()
        self._grain_locks: dict[int, asyncio.Lock] = {}
        self._in_flight = 0
        self._writes = 0
        self._wrote_s = 0.0
        self._idle_task: asyncio.Task[None] | None = None
        self._sync_task: asyncio.Task[None] | None = None
        self._pace_changed = Signal()
        self.held: tuple[int, int] = (0, 0)
        self._held_changed = Signal()
        self.checked = False
        self.mismatches = 0
        self._writing: dict[int, int] = {}
        self._check_task: asyncio.Task[None] | None = None

    @property
    def label(self) -> str:
        return f"held by {self.name}"

    @property
    def checking(self) -> bool:
        return self.sync_action in ("check", "repair")

    def all_bits(self) -> int:
        """Returns a bit for each grain of a leg."""
        return (1 << grains(self.leg_bytes)) - 1

    def devices(self) -> list[Member]:
        """Returns all devices that have a superblock."""
        return self.members

    def in_sync(self) -> list[Member]:
        return [m for m in self.members if m.state is MemberState.IN_SYNC]

    def working(self) -> list[Member]:
        return [m for m in self.members if m.state is not MemberState.FAULTY]

    def degraded(self) -> bool:
        return len(self.in_sync()) < self.copies

    def free_slot(self) -> int | None:
        taken = [m.slot for m in self.members]
        return next((slot for slot in range(self.copies) if slot not in taken), None)

    def join(self, member: Member) -> None:
        """Adds a member. Every write goes to it from now on."""
        self.members.append(member)
        member.block.open(self.label)
        self.kernel.notify()

    async def initialise(self) -> None:
        """Writes the metadata of a new array, as mdadm does."""
        await self.write_supers()

    def abandon(self) -> None:
        """Releases the devices of an array that was never started."""
        while self.members:
            self.members.pop(0).block.close(self.label)

    def leave(self, member: Member) -> None:
        if member not in self.members:
            return
        self.members.remove(member)
        member.block.close(self.label)
        self.supers_changed()

    def fault_but_last(self, member: Member) -> bool:
        """Fails the member unless the array needs it, as kernel/md/fail_leg.py does."""
        in_sync = self.in_sync()
        return (member not in in_sync or len(in_sync) > self.data_legs) and self.fault(member)

    def fault(self, member: Member) -> bool:
        """Makes md stop using the member, and returns whether it did."""
        if member.state is not MemberState.FAULTY:
            member.state = MemberState.FAULTY
            member.slot = None
            self.stop_check()
            self._promote_spare()
            self.supers_changed()
        return True

    def _promote_spare(self) -> None:
        for member in self.members:
            slot = self.free_slot()
            if member.state is MemberState.SPARE and slot is not None:
                member.slot, member.todo = slot, self.all_bits()
                member.state = MemberState.RECOVERING
                self.start_sync()

    def supers_changed(self) -> None:
        """Writes all superblocks in the background. No write is acknowledged until that is done."""
        self.kernel.notify()
        self._schedule_super_write()

    def _now_clean(self, clean: bool) -> None:
        """Only a broken array raises an event, since this happens at every pause between writes."""
        self.clean = clean
        if clean and self.broken:
            self.kernel.notify()
        self._schedule_super_write(only_clean=True)

    def _schedule_super_write(self, *, only_clean: bool = False) -> None:
        self._has_other_changes |= not only_clean
        self._super_wanted += 1
        self.kernel.spawn(self.flush_supers())

    async def flush_supers(self) -> None:
        while self._super_done < self._super_wanted:
            async with self._lock:
                wanted = self._super_wanted
                if self._super_done >= wanted:
                    return
                if self.writable:
                    self._count_event()
                    await self.write_supers()
                self._super_done = wanted

    def _count_event(self) -> None:
        """A complete array that becomes clean takes back the event that made it dirty, so the count
        does not show whether a leg has missed writes (drivers/md/md.c, md_update_sb)."""
        is_plain = not (self._has_other_changes or self.degraded())
        goes_back = is_plain and self.clean and self._can_decrease_events and self.events != 1
        self.events += -1 if goes_back else 1
        self._can_decrease_events, self._has_other_changes = is_plain and not goes_back, False

    async def write_supers(self) -> None:
        roles = tuple(sorted((m.number, m.slot) for m in self.members if m.slot is not None))
        working = [m for m in self.devices() if m.state is not MemberState.FAULTY]
        await self._to_all(working, lambda m: self._super_write(m, self._super(m, roles)))

    def _super(self, member: Member, roles: tuple[tuple[int, int], ...]) -> LegSuper:
        recovering = member.state is not MemberState.IN_SYNC
        return LegSuper(
            self.uuid, self.leg_bytes, self.copies, self.events, self.clean, member.number, roles,
            recovering, member.by_bitmap, member.write_mostly, self.level,
            bad=member.bad, marked=member.marked & member.bad, listed=member.still_listed(),
        )  # fmt: skip

    def _super_write(self, member: Member, content: LegSuper) -> Bio:
        return Bio(Op.WRITE_META, SUPER_GRAIN, content)

    async def _to_all(self, members: list[Member], bio: Callable[[Member], Bio]) -> list[Member]:
        """Sends I/O to the members and returns those that succeeded."""
        tasks = [self.kernel.spawn(self._error_of(m, bio(m))) for m in members]
        errors = await asyncio.gather(*tasks)
        for member, error in zip(members, errors, strict=True):
            if error:
                self._write_failed(member, bio(member), error)
        return [m for m, error in zip(members, errors, strict=True) if not error]

    def _write_failed(self, member: Member, bio: Bio, error: IoError) -> None:
        self.fault(member)

    async def _send(self, members: list[Member], bio: Bio) -> list[Member]:
        return await self._to_all(members, lambda _: bio)

    async def _try(self, member: Member, bio: Bio) -> bool:
        return await self._error_of(member, bio) is None

    async def _error_of(self, member: Member, bio: Bio) -> IoError | None:
        try:
            await self._ask(member, bio)
        except IoError as error:
            return error
        return None

    async def _ask(self, member: Member, bio: Bio) -> object:
        member.pending += 1
        try:
            return await member.block.submit(bio)
        finally:
            member.pending -= 1

    async def submit(self, bio: Bio) -> object:
        if not 0 <= bio.grain < self.grain_count:
            raise IoError(f"{self.name}: beyond its end, grain {bio.grain}")
        if bio.op is Op.READ:
            return await self._read(bio.grain)
        if bio.op is Op.HOLE:
            assert isinstance(bio.value, int)
            return await self._hole(bio.grain, bio.value)
        if self.broken:
            raise IoError(f"{self.name}: broken")
        if bio.op is Op.FLUSH:
            await self._flush()
            return None
        if bio.op is not Op.WRITE:
            raise IoError(f"{self.name}: {bio.op.name} is only for legs")
        if not self.writable:
            raise IoError(f"{self.name}: read-only")
        while self._is_suspended(bio.grain):
            await self._held_changed.wait()
        self._in_flight += 1
        self._writing[bio.grain] = self._writing.get(bio.grain, 0) + 1
        try:
            await self._write(bio)
        finally:
            self._in_flight -= 1
            self._writing[bio.grain] -= 1
            self._held_changed.fire()
            self._writes += 1
            self._wrote_s = asyncio.get_running_loop().time()
            if not self.kernel.dead:
                self._poke()
        return None

    async def drain(self) -> None:
        """Waits for the writes in flight, as md does before it adds a member (drivers/md/md.c,
        md_ioctl_need_suspend)."""
        done = self._writes + self._in_flight
        while self._writes < done:
            await self._held_changed.wait()

    def _is_suspended(self, grain: int) -> bool:
        return grain in range(*self.held)

    async def _read(self, grain: int) -> object:
        raise NotImplementedError

    async def _write(self, bio: Bio) -> None:
        raise NotImplementedError

    async def _flush(self) -> None:
        raise NotImplementedError

    async def _hole(self, grain: int, count: int) -> int:
        raise NotImplementedError

    async def _sync(self) -> None:
        """Resyncs or rebuilds until nothing is left to do, or the array is frozen."""
        raise NotImplementedError

    async def _differs(self, grain: int) -> bool:
        """Checks one grain of all legs."""
        raise NotImplementedError

    async def _clear_bits(self) -> None:
        """Clears the bitmap at a stop, if the level has one."""

    def set_bitmap_delay(self, delay_s: int) -> None:
        self.bitmap_delay_s = delay_s
        self._delay_changed.fire()

    def _grain_lock(self, grain: int) -> asyncio.Lock:
        """Returns the lock that orders syncing and writing at this grain of the legs."""
        return self._grain_locks.setdefault(grain, asyncio.Lock())

    def _poke(self) -> None:
        if self._idle_task is None or self._idle_task.done():
            self._idle_task = self.kernel.spawn(self._when_idle())

    async def _when_idle(self) -> None:
        """Marks the array clean after a pause."""
        loop = asyncio.get_running_loop()
        while not self._in_flight:  # otherwise this runs again when that write completes
            left_s = self._wrote_s + SAFE_MODE_DELAY_S - loop.time()
            if left_s <= 1e-6:
                if not self.need_resync and not self.clean:
                    self._now_clean(True)
                return
            await asyncio.sleep(left_s)

    async def locked[T](self, act: Callable[[], T]) -> T:
        """Runs `act` after pending superblock writes, like every change of an array: md holds its
        lock during those writes (drivers/md/md.c, md_update_sb).
        """
        async with self._lock:
            return act()

    async def locked_io[T](self, act: Callable[[], Awaitable[T]]) -> T:
        """Holds md's lock during I/O on a leg (drivers/md/md.c, new_dev_store)."""
        async with self._lock:
            return await act()

    def make_writable(self) -> None:
        if not self.writable:
            self.writable = True
            self.supers_changed()
        self.start_sync()

    def set_rate(self, kib_s: int) -> None:
        self.rate_kib_s = max(1, kib_s)
        self._pace_changed.fire()

    async def freeze(self) -> bool:
        """Stops the resync after the current grain.

        Returns False if the array was already frozen, or is being checked.
        """
        if self.frozen or self.checking:
            return False
        self.frozen = True
        self._pace_changed.fire()
        self.kernel.notify()
        if self._sync_task is not None:
            await asyncio.wait((self._sync_task,))
        return True

    def thaw(self) -> None:
        if self.frozen:
            self.frozen = False
            self.start_sync()
            self.kernel.notify()

    def start_sync(self) -> None:
        """Starts the resync. It is visible at once, so that the array never looks complete."""
        if self.frozen:
            return
        if self.need_resync or self._recovering():
            self.stop_check()
        if self.writable and (self._sync_task is None or self._sync_task.done()):
            if self.need_resync:
                self._begin("resync")
            elif self._recovering():
                self._begin("recover")
            self._sync_task = self.kernel.spawn(self._sync())

    def _begin(self, action: str) -> None:
        """Resets the progress counters.

        The total is a leg's size, even for a small bitmap resync.
        """
        self.sync_action = action
        self.sync_done, self.sync_total = 0, self.leg_bytes

    def start_check(self, action: str = "check") -> bool:
        """Starts a check, and returns whether one runs.

        None starts while a resync is running or pending.
        """
        if self.sync_action == action:
            return True
        if self.sync_action != "idle" or self.need_resync or self._recovering():
            return False
        self.checked, self.mismatches = False, 0
        self._begin(action)
        self._check_task = self.kernel.spawn(self._check())
        self.kernel.notify()
        return True

    def stop_check(self) -> None:
        if not self.checking:
            return
        self.sync_action = "idle"
        self.kernel.notify()
        task = self._check_task
        if task is not None and task is not asyncio.current_task():
            task.cancel()

    async def _check(self) -> None:
        """Counts the grains that differ."""
        async for grain in self._walk(self.all_bits()):
            differs = await self._differs(grain)
            self.mismatches += differs
            await self._pace()
            if not self.checking:
                return
        self.checked = True
        self.stop_check()

    async def hold(self, first: int, end: int) -> None:
        self.held = (first, end)
        self.kernel.notify()
        await self._drain(range(first, end))

    async def _drain(self, written: range) -> None:
        while any(self._writing.get(grain) for grain in written):
            await self._held_changed.wait()

    def release(self) -> None:
        self.held = (0, 0)
        self._held_changed.fire()
        self.kernel.notify()

    def _recovering(self) -> list[Member]:
        return [m for m in self.members if m.state is MemberState.RECOVERING]

    async def _walk(self, mask: int) -> AsyncIterator[int]:
        """Yields the grains of `mask` in order, except holes in a large array."""
        grain, count = 0, grains(self.leg_bytes)
        while rest := mask >> grain:
            grain += (rest & -rest).bit_length() - 1
            self.sync_done = grain * GRAIN_BYTES
            if count > DENSE_GRAINS_MAX:
                step = min(count // SPARSE_STEPS, count - grain)
                skipped = max(0, await self._leg_hole(grain, step) - 1)
                await self._pace((mask >> grain & ((1 << skipped) - 1)).bit_count())
                grain += skipped
            yield grain
            grain += 1

    async def _leg_hole(self, grain: int, count: int) -> int:
        return await common_hole([(m.block, DATA_GRAIN + grain) for m in self.working()], count)

    async def _pace(self, count: int = 1) -> None:
        """Sleeps for the time that `count` grains take at the current sync rate."""
        loop = asyncio.get_running_loop()
        left_kib = count * GRAIN_BYTES / KIB
        while left_kib > 1e-3 and not self.frozen:
            began_s, rate = loop.time(), self.rate_kib_s
            await self._pace_changed.wait_for(left_kib / rate)
            left_kib -= (loop.time() - began_s) * rate

    async def stop(self) -> None:
        """Stops the array. It is clean if no resync remains."""
        if not self.running:
            await self.locked(lambda: None)  # its start may still wait for a leg
        self.stop_check()
        tasks = [t for t in (self._idle_task, self._sync_task) if t is not None and not t.done()]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
        self.sync_action = "idle"
        if self.writable and not self._in_flight:
            if not self.clean:  # drivers/md/md.c, __md_stop_writes
                self.clean, self._has_other_changes = not self.need_resync, True
                self._super_wanted += 1
            await self.flush_supers()
            await self._clear_bits()
            await self.flush_supers()
        self.running = False
        await self._close_devices()

    async def _close_devices(self) -> None:
        while self.members:  # one at a time, so that the intermediate states are observable
            self.members.pop(0).block.close(self.label)
            await self.kernel.rcu_grace()
