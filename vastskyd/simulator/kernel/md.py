"""Simulates mdadm and md's sysfs."""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Coroutine
from functools import partial
from typing import Any

from vastskyd.kernel.md.arrays import MDADM_TIMEOUT_S
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import BusyError, ConflictError, DeviceError, NotFoundError
from vastskyd.model.ids import VolumeId
from vastskyd.model.ondisk.sector_digests import Digests
from vastskyd.model.ranges import Range
from vastskyd.model.units import GRAIN_BYTES, KIB, MD_DATA_OFFSET_BYTES
from vastskyd.ports.md import (
    FEW_WRITES,
    PREPARE_RELEASE_S,
    CheckStatus,
    MdArray,
    MemberState,
    Part,
    Superblock,
)
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel import md_assembly, rewrites
from vastskyd.simulator.kernel.array import DATA_GRAIN, FakeArray
from vastskyd.simulator.kernel.array_members import Member
from vastskyd.simulator.kernel.blocks import (
    CALL_TIMEOUT_S,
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
from vastskyd.simulator.kernel.md_metadata import (
    adopt_bitmap,
    knows,
    merge_bitmaps,
    read_super,
    read_super_or_fail,
    set_uuid,
)
from vastskyd.simulator.kernel.parity import ParityArray
from vastskyd.simulator.kernel.raid1 import (
    Raid1Array,
    bad_ranges,
    listed_bad_blocks,
    reread,
)

BUSY_TIMEOUT_S = 3.0
BUSY_RETRY_S = 0.05
# md compares in pieces of this size.
MISMATCH_BYTES = 64 * KIB


class FakeMd:
    def __init__(self, kernel: KernelState, door: Door) -> None:
        self._kernel = kernel
        self._door = door
        self._making = asyncio.Lock()
        self._plain = md_assembly.PlainStarts(kernel, door)

    async def _change[T](self, array: FakeArray, what: str, work: Coroutine[Any, Any, T]) -> T:
        """Makes a change, unless an earlier, abandoned one is still in progress."""
        return await self._kernel.call(what, work, CALL_TIMEOUT_S, exclusive_key=f"md:{array.path}")

    def _all(self) -> tuple[FakeArray, ...]:
        return tuple(b for b in self._kernel.blocks.values() if isinstance(b, FakeArray))

    def _by_uuid(self, uuid: str) -> FakeArray | None:
        return next((one for one in self._all() if one.uuid == uuid and one.running), None)

    def _array(self, device: str) -> FakeArray:
        block = self._kernel.find(device)
        if not isinstance(block, FakeArray):
            raise NotFoundError(f"{device} is not an array")
        return block

    def _raid1(self, device: str) -> Raid1Array:
        array = self._array(device)
        if not isinstance(array, Raid1Array):
            raise DeviceError(f"{device}: md refuses that for an array with a journal")
        return array

    async def arrays(self, volumes: Collection[VolumeId] | None = None) -> tuple[MdArray, ...]:
        async with self._door.step("md.arrays"):
            found = (each for each in self._all() if volumes is None or each.uuid[:24] in volumes)
            return tuple(_describe(array) for array in found if _is_ours(array))

    async def create(
        self, uuid: str, name: str, legs: tuple[str, ...], copies: int, size_bytes: int
    ) -> str:
        async with self._door.step("md.create"):
            if (running := self._by_uuid(uuid)) is not None:
                return running.path
            blocks = self._unused(legs, size_bytes)
            new = partial(Raid1Array, self._kernel, uuid=uuid, size_bytes=size_bytes, copies=copies)
            return await self._make(f"create {name}", self._create(new, blocks))

    def _unused(self, legs: tuple[str, ...], size_bytes: int) -> list[Block]:
        blocks = [self._kernel.find(leg) for leg in legs]
        for block in blocks:
            _must_fit(block, size_bytes)
            if block.users:
                raise BusyError(f"{block.name} is in use: {block.users[0]}")
        grains(size_bytes)
        return blocks

    async def _make(self, what: str, work: Coroutine[Any, Any, str]) -> str:
        async with contextlib.AsyncExitStack() as making:
            try:
                await making.enter_async_context(self._making)
            except BaseException:
                work.close()
                raise
            return await self._kernel.call(what, work, CALL_TIMEOUT_S, a_process=True)

    async def _create(self, new: Callable[[str], FakeArray], blocks: list[Block]) -> str:
        """Writes the superblocks to all legs before the kernel shows an array, as mdadm does."""
        name = md_assembly.free_name(self._kernel)
        self._kernel.blocks[name] = Block(self._kernel, name, 0)
        array = new(name)
        for slot, block in enumerate(blocks):
            array.join(Member(block, slot, slot, MemberState.IN_SYNC))
        try:
            await array.initialise()
            faulty = any(member.state is MemberState.FAULTY for member in array.devices())
            if faulty or None in [await read_super(block) for block in blocks]:
                raise IoError("mdadm: failed to write the superblocks")
        except BaseException:
            self._kernel.blocks.pop(name, None)
            array.abandon()
            raise
        self._kernel.blocks[name] = array
        self._kernel.notify()
        return array.path

    async def assemble(self, uuid: str, name: str, legs: tuple[str, ...]) -> str:
        async with self._door.step("md.assemble"):
            self._plain.require_idle(uuid, name)
            if (running := self._by_uuid(uuid)) is not None:
                return running.path
            blocks = [self._kernel.find(leg) for leg in legs]
            if device := await self._plain.attempt(uuid, name, blocks):
                return device
            work = md_assembly.assemble(self._kernel, uuid, name, blocks)
            return await self._make(f"assemble {name}", work)

    async def set_uuid(self, uuid: str, legs: tuple[str, ...]) -> None:
        async with self._door.step("md.set_uuid"):
            self._plain.require_idle(uuid, ", ".join(legs))
            work = set_uuid(uuid, [self._kernel.find(leg) for leg in legs])
            await self._kernel.call("set the UUID", work, CALL_TIMEOUT_S, exclusive_key=uuid)

    async def merge_bitmaps(
        self,
        uuid: str,
        legs: tuple[str, ...],
        doubtful: tuple[str, ...] = (),
        *,
        crashed: bool = False,
    ) -> tuple[str, ...]:
        async with self._door.step("md.merge_bitmaps"):
            self._plain.require_idle(uuid, ", ".join(legs))
            if self._by_uuid(uuid) is not None:
                return legs
            blocks = [self._kernel.find(leg) for leg in legs]
            work = merge_bitmaps(uuid, blocks, doubtful, crashed=crashed)
            return await self._kernel.call("merge", work, CALL_TIMEOUT_S, exclusive_key=uuid)

    async def adopt_bitmap(self, device: str, leg: str) -> bool:
        async with self._door.step("md.adopt_bitmap"):
            array = self._raid1(device)
            work = adopt_bitmap(array, self._kernel.find(leg))
            return await self._change(array, f"adopt the bitmap of {leg}", work)

    async def discard_incomplete(self) -> None:
        async with self._door.step("md.discard_incomplete"), self._making:
            for array in self._all():
                if not (array.running or array.members or array.uuid in self._plain.starting):
                    await self._stop(array)

    async def superblock(self, leg: str) -> Superblock | None:
        async with self._door.step("md.superblock"):
            block = self._kernel.find(leg)
            work = read_super_or_fail(block)
            found = await self._kernel.call(f"superblock of {leg}", work, CALL_TIMEOUT_S)
            if found is None:
                return None
            in_array = found.member in dict(found.roles)
            return Superblock(found.array_uuid, found.events, in_array)

    async def make_writable(self, device: str) -> None:
        async with self._door.step("md.make_writable"):
            array = self._array(device)
            await self._change(array, "make writable", array.locked(array.make_writable))

    async def add(self, device: str, leg: str, *, fresh: bool) -> None:
        async with self._door.step("md.add"):
            array, block = self._array(device), self._kernel.find(leg)
            member = _member(array, block)
            if member is not None and member.state is MemberState.FAULTY:
                await self._remove(array, member)
            elif member is not None:
                return
            if block.users:
                raise BusyError(f"{leg} is in use: {block.users[0]}")
            _must_fit(block, array.leg_bytes)
            if array.level > 1 and array.broken:
                raise DeviceError(f"{device} has failed, so mdadm adds no leg")
            if array.level > 1 and array.free_slot() is None:
                raise BusyError(f"{device} has no free slot")
            work = self._add(array, block, fresh)
            await self._kernel.call(f"add {leg} to {device}", work, MDADM_TIMEOUT_S, a_process=True)

    async def _add(self, array: FakeArray, block: Block, fresh: bool) -> None:
        """Adds a leg as mdadm does. If mdadm is killed midway, the array stays frozen."""
        froze = await array.freeze()
        try:
            await self._join(array, block, fresh)
        except IoError:
            if froze:
                array.thaw()
            raise
        if froze:
            array.thaw()

    async def _join(self, array: FakeArray, block: Block, fresh: bool) -> None:
        known = await read_super_or_fail(block)
        if isinstance(array, Raid1Array) and known and not fresh and knows(array, known):
            slot: int | None = dict(known.roles)[known.member]
            number, by_bitmap, todo = known.member, True, 0
        else:
            slot = array.free_slot()
            used = [m.number for m in array.members]
            if known is not None and known.array_uuid == array.uuid:
                used += [known.member, *dict(known.roles)]
            number, by_bitmap, todo = max(used, default=-1) + 1, False, array.all_bits()
        state = MemberState.SPARE if slot is None else MemberState.RECOVERING
        member = Member(block, number, slot, state, todo, by_bitmap)
        await array.drain()
        await array.locked(partial(array.join, member))
        if isinstance(array, Raid1Array):
            member.todo |= array.needed
            member.protected = _describe(array).may_skip()
            await array.write_bitmap([member])
        array.supers_changed()
        array.start_sync()

    async def prepare_release(self, device: str, leg: str, *, stale: bool) -> None:
        array = self._array(device)
        member = _member(array, self._kernel.find(leg))
        if member is None or (member.pending <= FEW_WRITES and array.sync_action == "idle"):
            return
        async with self._door.step("md.prepare_release"):
            if stale:
                work = self._kernel.spawn(array.locked(partial(array.fault_but_last, member)))
                await asyncio.wait((work,), timeout=PREPARE_RELEASE_S)

    async def fail(self, device: str, leg: str) -> None:
        async with self._door.step("md.fail"):
            array = self._array(device)
            member = _member(array, self._kernel.find(leg))
            if member is None or member.state is MemberState.FAULTY:
                return
            work = array.locked(partial(array.fault_but_last, member))
            if not await self._kernel.call(f"fail {leg}", work, CALL_TIMEOUT_S, a_process=True):
                raise ConflictError(f"{leg} is needed by {device}: too few other legs are in sync")

    async def remove(self, device: str, leg: str) -> None:
        async with self._door.step("md.remove"):
            array = self._array(device)
            block = self._kernel.blocks.get(leg.removeprefix("/dev/"))
            member = None if block is None else _member(array, block)
            if member is None:
                return
            await self._change(array, f"remove {leg}", self._remove(array, member))

    async def _remove(self, array: FakeArray, member: Member) -> None:
        """Removes a failed leg after its last I/O.

        Like the kernel, it first waits for all I/O in flight on the array, on any leg
        (drivers/md/md.c: rdev_attr_store, mddev_suspend).
        """
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + BUSY_TIMEOUT_S
        while member in array.members:
            if any(other.pending for other in array.devices() if other is not member):
                deadline_s = loop.time() + BUSY_TIMEOUT_S
                await asyncio.sleep(BUSY_RETRY_S)
            elif member.state in (MemberState.FAULTY, MemberState.SPARE) and not member.pending:
                await array.locked(partial(array.leave, member))
            elif loop.time() > deadline_s:
                raise BusyError(f"{member.block.name} is still used by {array.name}")
            else:
                await asyncio.sleep(BUSY_RETRY_S)

    async def resize(self, device: str, raid_devices: int) -> None:
        async with self._door.step("md.resize"):
            array = self._raid1(device)
            work = array.locked(partial(array.resize, raid_devices))
            if not await self._change(array, "resize", work):
                raise BusyError(f"{device}: something is copied, or it has more legs")

    async def renew_bitmap(self, device: str) -> None:
        async with self._door.step("md.renew_bitmap"):
            array = self._raid1(device)
            if array.slow_bitmap:
                what = f"renew the bitmap of {device}"
                await self._kernel.call(what, array.renew_bitmap(), CALL_TIMEOUT_S, a_process=True)

    async def set_write_mostly(self, device: str, leg: str, *, on: bool) -> None:
        async with self._door.step("md.set_write_mostly"):
            array, member = self._raid1(device), self._member_of(leg)
            work = array.locked(partial(array.set_write_mostly, member, on))
            await self._change(array, f"set how {leg} is read by", work)

    async def thaw(self, device: str) -> None:
        async with self._door.step("md.thaw"):
            array = self._array(device)
            await self._change(array, "thaw", array.locked(array.thaw))

    async def store_bad_blocks(self, device: str, release: tuple[str, ...] = ()) -> None:
        async with self._door.step("md.store_bad_blocks"):
            array = self._raid1(device)
            for member in array.working():
                member.listed = member.still_listed()
                if member.state is not MemberState.IN_SYNC and _describe(array).may_skip():
                    member.protected = True
                elif member.block.name in release:
                    member.protected = member.refused = False
            array.supers_changed()

    async def mark_bad_blocks(self, device: str, leg: str, start: int) -> int | None:
        async with self._door.step("md.mark_bad_blocks"):
            array, member = self._raid1(device), self._member_of(leg)
            return await self._kernel.call(f"mark {leg}", array.mark(member, start), CALL_TIMEOUT_S)

    async def list_bad_blocks(self, device: str, leg: str, listed: Digests) -> None:
        async with self._door.step("md.list_bad_blocks"):
            work = self._raid1(device).write_list(self._member_of(leg), listed)
            await self._kernel.call(f"list the bad blocks of {leg}", work, CALL_TIMEOUT_S)

    async def listed_bad_blocks(self, leg: str) -> Digests:
        async with self._door.step("md.listed_bad_blocks"):
            return listed_bad_blocks(self._member_of(leg))

    async def suspend_users(self, device: str) -> None:
        await self._rewriting("suspend_users", device, rewrites.suspend_users)

    async def rewrite(self, device: str, parts: tuple[Part, ...]) -> None:
        await self._rewriting("rewrite", device, partial(rewrites.rewrite, parts=parts))

    async def resume_users(self, device: str) -> None:
        await self._rewriting("resume_users", device, rewrites.resume_users)

    async def _rewriting(
        self, step: str, device: str, act: Callable[[Raid1Array], Coroutine[Any, Any, None]]
    ) -> None:
        async with self._door.step(f"md.{step}"):
            what, work = f"{step} {device}", act(self._raid1(device))
            await self._kernel.call(what, work, CALL_TIMEOUT_S, exclusive_key=what)

    async def reread(self, device: str, ranges: tuple[Range, ...]) -> None:
        async with self._door.step("md.reread"):
            work = reread(self._kernel.find(device), ranges)
            await self._kernel.call(f"read {device}", work, CALL_TIMEOUT_S)

    async def set_sync_rate(self, device: str, min_kib_s: int, max_kib_s: int) -> None:
        async with self._door.step("md.set_sync_rate"):
            with contextlib.suppress(NotFoundError):
                self._array(device).set_rate(max_kib_s)

    async def set_bitmap_delay(self, device: str, delay_s: int) -> None:
        async with self._door.step("md.set_bitmap_delay"):
            with contextlib.suppress(NotFoundError):
                self._array(device).set_bitmap_delay(delay_s)

    async def start_check(self, device: str) -> None:
        async with self._door.step("md.start_check"):
            await self._start_check(self._array(device), "check")

    async def _start_check(self, array: FakeArray, action: str) -> None:
        if array.level > 1 and len(array.in_sync()) <= array.data_legs:
            raise ConflictError(f"{array.path} has no redundancy to check")
        work = array.locked(partial(array.start_check, action))
        if not await self._kernel.call(f"{action} {array.path}", work, CALL_TIMEOUT_S):
            raise BusyError(f"{array.path}: something is being copied")

    async def check_status(self, device: str) -> CheckStatus:
        async with self._door.step("md.check_status"):
            array = self._array(device)
            running = array.checking
            done = array.sync_done if running else 0
            complete = array.checked and not running
            return CheckStatus(running, complete, done, array.mismatches * MISMATCH_BYTES)

    async def stop_check(self, device: str) -> None:
        async with self._door.step("md.stop_check"):
            array = self._kernel.blocks.get(device.removeprefix("/dev/"))
            if isinstance(array, FakeArray):
                array.stop_check()

    async def hold_writes(self, device: str, offset_bytes: int, length_bytes: int) -> None:
        async with self._door.step("md.hold_writes"):
            array = self._array(device)
            end = -(-(offset_bytes + length_bytes) // GRAIN_BYTES)
            work = array.hold(offset_bytes // GRAIN_BYTES, end)
            await self._kernel.call(f"hold writes to {device}", work, CALL_TIMEOUT_S)

    async def release_writes(self, device: str) -> None:
        async with self._door.step("md.release_writes"):
            array = self._kernel.blocks.get(device.removeprefix("/dev/"))
            if not isinstance(array, FakeArray):
                return
            if any(member.repairs for member in array.members):
                raise BusyError(f"{device}: a write to a leg is in flight")
            array.release()

    async def read_leg(self, leg: str, offset_bytes: int, length_bytes: int) -> bytes:
        async with self._door.step("md.read_leg"):
            work = self._read_leg(self._member_of(leg), offset_bytes, length_bytes)
            return await self._kernel.call(f"read {leg}", work, CALL_TIMEOUT_S)

    async def _read_leg(self, member: Member, offset_bytes: int, length_bytes: int) -> bytes:
        found = bytearray()
        for grain, at, length in pieces(offset_bytes, length_bytes):
            number = await member.block.submit(Bio(Op.READ, DATA_GRAIN + grain))
            if not isinstance(number, int):
                raise TypeError(f"grain {grain} reads as {number!r}")
            found += self._kernel.contents.of(number)[at : at + length]
        return bytes(found)

    async def write_leg(self, leg: str, offset_bytes: int, content: bytes) -> None:
        async with self._door.step("md.write_leg"):
            member = self._member_of(leg)
            member.repairs += 1
            work = self._write_leg(member, offset_bytes, content)
            await self._kernel.call(f"write {leg}", work, CALL_TIMEOUT_S)

    async def _write_leg(self, member: Member, offset_bytes: int, content: bytes) -> None:
        """Writes to one leg. The write continues if the caller is cancelled."""
        done = 0
        try:
            for grain, at, length in pieces(offset_bytes, len(content)):
                piece = content[done : done + length]
                patch = Patch(partial(self._kernel.contents.patched, at, piece))
                await member.block.submit(Bio(Op.WRITE, DATA_GRAIN + grain, patch))
                done += length
        finally:
            member.repairs -= 1

    def _member_of(self, leg: str) -> Member:
        block = self._kernel.find(leg)
        for array in self._all():
            if (member := _member(array, block)) is not None:
                return member
        raise DeviceError(f"{leg} is not a leg of an array")

    async def stop(self, device: str) -> None:
        async with self._door.step("md.stop"):
            array = self._kernel.blocks.get(device.removeprefix("/dev/"))
            if not isinstance(array, FakeArray):
                return
            if array.users:
                raise BusyError(f"{device} is in use: {', '.join(array.users)}")
            await self._change(array, "stop", self._stop(array))

    async def _stop(self, array: FakeArray) -> None:
        await array.stop()
        if self._kernel.blocks.get(array.name) is array:  # a failed start removes it too
            del self._kernel.blocks[array.name]
        self._kernel.notify()


def _must_fit(block: Block, size_bytes: int) -> None:
    if block.size_bytes < size_bytes + MD_DATA_OFFSET_BYTES:
        raise DeviceError(f"{block.name} is too small for {size_bytes} bytes and md's own")


def _member(array: FakeArray, block: Block) -> Member | None:
    return next((m for m in array.members if m.block is block), None)


def _is_ours(array: FakeArray) -> bool:
    return any(
        isinstance(m.block, DmBlock) and LegName.parse(m.block.uuid) is not None
        for m in array.members
    )


def _describe(array: FakeArray) -> MdArray:
    syncing = array.sync_action != "idle"
    journal = array.journal if isinstance(array, ParityArray) else None
    has_entries = any(m.bad for m in array.members)
    flagged = [m for m in array.members if m.protected or m.refused] if has_entries else []
    source = (
        array.source()
        if has_entries and isinstance(array, Raid1Array) and array.in_sync()
        else None
    )
    return MdArray(
        device=array.path,
        uuid=array.uuid,
        members={m.block.name: m.state for m in array.members},
        running=array.running,
        raid_devices=array.copies,
        read_only=not array.writable,
        sync_action="frozen" if array.frozen else array.sync_action,
        sync_done_bytes=array.sync_done if syncing else 0,
        sync_total_bytes=array.sync_total if syncing else 0,
        writes_held=array.held != (0, 0),
        slow_bitmap=array.slow_bitmap,
        write_mostly=frozenset(m.block.name for m in array.members if m.write_mostly),
        quick=frozenset(m.block.name for m in array.members if journal is None),
        level=array.level,
        journal=journal.member.block.name if journal is not None and journal.is_open else "",
        broken=journal is not None and (array.broken or journal.failed),
        paused=array.paused,
        refuses_writes=journal is None and array.broken and array.clean,
        bad_blocks={m.block.name: bad_ranges(m) for m in array.members if m.bad},
        protected=frozenset(m.block.name for m in flagged if not m.refused),
        assembly=array.assembly if journal is None else "",
        write_errors=frozenset(m.block.name for m in flagged if m.state is MemberState.IN_SYNC),
        needs_resync=has_entries and bool(array.need_resync),
        sync_source=source.block.name if source else "",
        corrected={m.block.name: m.corrected for m in array.members if m.corrected},
        logs_bad_blocks=isinstance(array, Raid1Array) and array.has_usable_log,
        lacks_log=isinstance(array, Raid1Array) and not array.has_log,
    )
