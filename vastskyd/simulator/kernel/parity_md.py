"""Simulates mdadm and md's sysfs for raid5 and raid6 arrays."""

import asyncio
from dataclasses import dataclass, replace

from vastskyd.model.errors import BusyError, ConflictError, DeviceError
from vastskyd.ports.md import ParityGeometry
from vastskyd.simulator.kernel.array_members import LegSuper
from vastskyd.simulator.kernel.blocks import CALL_TIMEOUT_S, Block, IoError
from vastskyd.simulator.kernel.journal import Journal, read_journal_super
from vastskyd.simulator.kernel.md import FakeMd, FoundLeg, find_legs, is_fresh
from vastskyd.simulator.kernel.parity import PARITY_LEGS, ParityArray


@dataclass(frozen=True)
class _Plan:
    """How to assemble an array. Without a `tail`, the journal is formatted."""

    legs: list[FoundLeg]
    state: LegSuper
    tail: int | None


class FakeParityMd(FakeMd):
    def _parity(self, device: str) -> ParityArray:
        array = self._array(device)
        if not isinstance(array, ParityArray):
            raise DeviceError(f"{device} has no parity")
        return array

    def _unused_journal(self, journal: str) -> Block:
        if not self._kernel.has_raid456:
            raise DeviceError("md: the personalities of raid5 and raid6 are not loaded")
        block = self._kernel.find(journal)
        if block.users:
            raise BusyError(f"{block.name} is in use: {block.users[0]}")
        return block

    def supports_parity(self) -> bool:
        return self._kernel.has_raid456

    async def create_parity(
        self,
        uuid: str,
        name: str,
        legs: tuple[str, ...],
        journal: str,
        geometry: ParityGeometry,
        *,
        zeroed: bool = True,
    ) -> str:
        async with self._door.step("md.create_parity"):
            if (running := self._by_uuid(uuid)) is not None:
                return running.path
            blocks = self._unused(legs, geometry.leg_bytes)
            # Like mdadm, it starts at a random record, which makes older ones invalid.
            log = Journal(self._unused_journal(journal), uuid, self._kernel.rng.getrandbits(32))
            if geometry.slots - len(blocks) > (PARITY_LEGS[geometry.level] if zeroed else 0):
                raise ConflictError(f"{name}: too many legs are missing")

            def new(kernel_name: str) -> ParityArray:
                array = ParityArray(self._kernel, kernel_name, uuid, geometry, log)
                array.need_resync = 0 if zeroed else array.all_bits()
                return array

            return await self._make(f"create {name}", self._create(new, blocks))

    async def assemble_parity(
        self, uuid: str, name: str, legs: tuple[str, ...], journal: str, *, force: bool = False
    ) -> str:
        async with self._door.step("md.assemble_parity"):
            if (running := self._by_uuid(uuid)) is not None:
                return running.path
            blocks = [self._kernel.find(leg) for leg in legs]
            device = self._unused_journal(journal)
            async with self._making:
                plan = _plan(uuid, name, blocks, device, force=force)
                chosen = await self._kernel.call(f"examine {name}", plan, CALL_TIMEOUT_S)
            return await self._make(f"assemble {name}", self._assemble_parity(chosen, device))

    async def _assemble_parity(self, plan: _Plan, journal: Block) -> str:
        state = plan.state
        tail = self._kernel.rng.getrandbits(32) if plan.tail is None else plan.tail
        log = Journal(journal, state.array_uuid, tail)
        geometry = ParityGeometry(state.level, state.copies, state.size_bytes)
        array = ParityArray(self._kernel, self._free_name(), state.array_uuid, geometry, log)
        await self._bind(array, plan.legs, state)
        if not (state.clean or array.degraded()):
            array.need_resync = array.all_bits()
        log.open(array.label)
        await asyncio.shield(self._kernel.spawn(self._start(array)))
        return array.path

    async def _start(self, array: ParityArray) -> None:
        """Runs in the kernel, so it continues if mdadm is killed."""
        try:
            await array.start()
        except IoError:
            array.abandon()
            self._kernel.blocks.pop(array.name, None)
            raise

    async def resume_sync(self, device: str) -> None:
        async with self._door.step("md.resume_sync"):
            if isinstance(array := self._array(device), ParityArray):
                array.resume_sync()

    async def start_repair(self, device: str) -> None:
        async with self._door.step("md.start_repair"):
            await self._start_check(self._parity(device), "repair")


async def _plan(uuid: str, name: str, blocks: list[Block], journal: Block, *, force: bool) -> _Plan:
    """Chooses the legs. The journal's superblock counts like a leg's: it can be stale, or be the
    freshest and make legs stale (drivers/md/md.c: analyze_sbs, super_1_validate)."""
    found = [leg for leg in await find_legs(uuid, blocks) if not leg.super.recovering]
    if not found:
        raise ConflictError(f"{name}: no leg has a complete share of the array")
    found.sort(key=lambda leg: -leg.super.events)
    newest = state = found[0].super
    tail = None
    if (on_journal := await read_journal_super(journal)) is not None:
        if on_journal.array.array_uuid != uuid:
            raise ConflictError(f"{name}: {journal.name} is not its journal")
        if on_journal.array.events + 1 < newest.events and not newest.journal_failed:
            raise ConflictError(f"{name}: its journal is stale")
        state, tail = max(newest, on_journal.array, key=lambda each: each.events), on_journal.tail
    needed = state.copies - PARITY_LEGS[state.level]
    legs = [leg for leg in _current(found, state) if is_fresh(leg.super, newest)]
    if force and len(state.roles) < needed <= len(found):
        last = found[needed - 1].super
        legs = _current(found, last)
        state = replace(last, events=state.events, clean=False)
    if len(legs) < needed:
        raise ConflictError(f"{name}: only {len(legs)} legs are up to date")
    if tail is None or newest.journal_failed:
        state = replace(state, clean=False)
    return _Plan(legs, state, tail)


def _current(found: list[FoundLeg], state: LegSuper) -> list[FoundLeg]:
    """Returns the legs that this superblock counts as working, and that are not stale."""
    roles = dict(state.roles)
    return [
        leg for leg in found if leg.super.events + 1 >= state.events and leg.super.member in roles
    ]
