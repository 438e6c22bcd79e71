"""Simulates the assembly of arrays, by mdadm and through sysfs."""

from functools import partial

from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.ports.md import MemberState
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.array import FakeArray
from vastskyd.simulator.kernel.array_members import LegBitmap, LegSuper, Member
from vastskyd.simulator.kernel.blocks import CALL_TIMEOUT_S, Bio, Block, KernelState, Op
from vastskyd.simulator.kernel.md_metadata import (
    FoundLeg,
    find_legs,
    is_fresh,
    plain_legs,
    read_super,
)
from vastskyd.simulator.kernel.raid1 import BITMAP_GRAIN, Raid1Array, overwritten


class PlainStarts:
    """Does what kernel/md/plain_start.py does. `starting` has the UUIDs of running attempts."""

    def __init__(self, kernel: KernelState, door: Door) -> None:
        self._kernel = kernel
        self._door = door
        self._failed: set[str] = set()
        self.starting: set[str] = set()

    def require_idle(self, uuid: str, name: str) -> None:
        if uuid in self.starting:
            raise BusyError(f"an earlier attempt to assemble {name} has not completed")

    async def attempt(self, uuid: str, name: str, blocks: list[Block]) -> str | None:
        if uuid in self._failed:
            self._failed.remove(uuid)
            return None
        work, what = self._start(uuid, name, blocks), f"assemble {name}"
        try:
            return await self._kernel.call(what, work, CALL_TIMEOUT_S, exclusive_key=uuid)
        except DeviceError:
            self._failed.add(uuid)
            raise

    async def _start(self, uuid: str, name: str, blocks: list[Block]) -> str | None:
        self.starting.add(uuid)
        try:
            if legs := await plain_legs(uuid, blocks):
                return await _start(self._kernel, name, legs, legs[0].super, self._door)
            return None
        finally:
            self.starting.discard(uuid)


def free_name(kernel: KernelState) -> str:
    number = 1024
    while f"md{number}" in kernel.blocks or f"md{number}" in kernel.failed_starts:
        number += 1
    return f"md{number}"


async def assemble(kernel: KernelState, uuid: str, name: str, blocks: list[Block]) -> str:
    """Chooses among the legs as mdadm does, and starts the array."""
    found = await find_legs(uuid, blocks)
    if not found:
        raise DeviceError(f"{name}: no leg has a superblock of the array")
    freshest = max(found, key=lambda leg: leg.super.events).super
    accepted = [leg for leg in found if is_fresh(leg.super, freshest)]
    claims = [(dict(leg.super.roles).get(leg.super.member), leg.super.events) for leg in accepted]
    if len(set(claims)) < len(claims):  # Assemble.c, load_devices
        raise DeviceError(f"{name}: two legs appear to have very similar superblocks")
    accepted.sort(key=lambda leg: dict(freshest.roles)[leg.super.member])
    return await _start(kernel, name, accepted, freshest, None)


async def _start(
    kernel: KernelState, name: str, legs: list[FoundLeg], freshest: LegSuper, daemon: Door | None
) -> str:
    first = next((leg for leg in legs if not leg.super.recovering), None)
    if first is None:
        raise DeviceError(f"{name}: not enough legs to start the array")
    bitmap = await first.block.submit(Bio(Op.READ_META, BITMAP_GRAIN))
    if not isinstance(bitmap, LegBitmap):
        raise DeviceError(f"{name}: {first.block.name} has no bitmap")
    array = Raid1Array(
        kernel, free_name(kernel), freshest.array_uuid, freshest.size_bytes, freshest.copies
    )
    array.clean = freshest.clean
    array.bits = bitmap.bits
    array.events_cleared = min(bitmap.events_cleared, freshest.events)
    array.need_resync = 0 if freshest.clean else bitmap.bits
    try:
        await bind(kernel, array, legs, freshest, daemon)
    except DeviceError:
        if daemon is not None:
            kernel.failed_starts.add(array.name)
        raise
    array.needed = bitmap.bits if array.degraded() else 0
    for member in array.members:
        if member.state is MemberState.RECOVERING:
            member.todo = bitmap.bits if member.by_bitmap else array.all_bits()
    array.running = True
    kernel.notify()
    return array.path


async def bind(
    kernel: KernelState,
    array: FakeArray,
    legs: list[FoundLeg],
    freshest: LegSuper,
    daemon: Door | None = None,
) -> None:
    """Gives the legs to a new array one by one. If a `daemon` does that instead of mdadm, it needs
    every leg. A killed process leaves the array inactive."""
    slots = dict(freshest.roles)
    array.events = freshest.events
    array.running = False
    kernel.blocks[array.name] = array
    healed = await overwritten([(leg.block, leg.super) for leg in legs])
    for leg in legs:
        bad = leg.super.bad - healed
        await kernel.rcu_grace()
        read = partial(read_super, leg.block)
        is_unreadable = daemon is not None and await array.locked_io(read) is None
        if kernel.blocks.get(array.name) is not array:
            raise DeviceError(f"{array.name} was stopped while it was being assembled")
        if daemon is not None and daemon.closed:
            raise DeviceError(f"vastskyd was killed while it assembled {array.name}")
        if is_unreadable or leg.block.users:  # the kernel gives a device to one array only
            continue
        state = MemberState.RECOVERING if leg.super.recovering else MemberState.IN_SYNC
        array.join(
            Member(
                leg.block, leg.super.member, slots[leg.super.member], state,
                by_bitmap=leg.super.by_bitmap, write_mostly=leg.super.write_mostly,
                bad=bad, marked=bad & leg.super.marked,
                listed=tuple(each for each in leg.super.listed if each[0] in bad),
            )
        )  # fmt: skip
    if len(array.in_sync()) < (array.data_legs if daemon is None else len(legs)):
        array.abandon()
        del kernel.blocks[array.name]
        raise DeviceError(f"{array.name}: not enough legs to start the array")
