"""Simulates the calls of the port for md that are only for raid5 and raid6 arrays."""

import asyncio
from dataclasses import replace

from vastskyd.kernel.md.parity_members import choose
from vastskyd.kernel.md.superblock import JOURNAL, ArrayState, ParityMember, with_role
from vastskyd.model.errors import BusyError, ConflictError, DeviceError
from vastskyd.ports.md import ParityGeometry
from vastskyd.simulator.kernel.array import SUPER_GRAIN
from vastskyd.simulator.kernel.array_members import LegSuper
from vastskyd.simulator.kernel.blocks import CALL_TIMEOUT_S, Bio, Block, IoError, Op
from vastskyd.simulator.kernel.journal import (
    JOURNAL_MEMBER,
    Journal,
    JournalSuper,
    read_journal_super,
)
from vastskyd.simulator.kernel.md import FakeMd
from vastskyd.simulator.kernel.md_assembly import bind, free_name
from vastskyd.simulator.kernel.md_metadata import FoundLeg, find_legs
from vastskyd.simulator.kernel.parity import PARITY_LEGS, ParityArray

_FAULTY = 0xFFFE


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

    def supports_bad_block_logs(self) -> bool:
        return not self._kernel.has_large_pages

    def supports_parity(self) -> bool:
        return self._kernel.has_raid456 and not self._kernel.has_large_pages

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
            # It starts at a random record, which makes older ones invalid (r5l_load_log).
            log = Journal(self._unused_journal(journal), uuid, self._kernel.rng.getrandbits(32))
            if geometry.slots - len(blocks) > (PARITY_LEGS[geometry.level] if zeroed else 0):
                raise ConflictError(f"{name}: too many legs are missing")

            def new(kernel_name: str) -> ParityArray:
                array = ParityArray(self._kernel, kernel_name, uuid, geometry, log)
                array.need_resync = 0 if zeroed else array.all_bits()
                return array

            return await self._make(f"create {name}", self._create(new, blocks))

    async def assemble_parity(
        self,
        uuid: str,
        name: str,
        legs: tuple[str, ...],
        journal: str,
        *,
        force: bool = False,
        any_journal: bool = False,
        alone: bool = False,
    ) -> str:
        async with self._door.step("md.assemble_parity"):
            if (running := self._by_uuid(uuid)) is not None:
                return running.path
            blocks = [self._kernel.find(leg) for leg in legs]
            device = self._unused_journal(journal)
            work = self._prepare(
                uuid, name, blocks, device, force=force, any_journal=any_journal, alone=alone
            )
            what, key = f"write the superblocks of {name}", f"md:{uuid}"
            chosen, log = await self._kernel.call(what, work, CALL_TIMEOUT_S, exclusive_key=key)
            return await self._make(f"assemble {name}", self._assemble_parity(chosen, log, device))

    async def _prepare(
        self,
        uuid: str,
        name: str,
        blocks: list[Block],
        journal: Block,
        *,
        force: bool,
        any_journal: bool,
        alone: bool,
    ) -> tuple[list[FoundLeg], JournalSuper]:
        """Follows prepare_members in kernel/md/parity.py; the real code chooses the legs."""
        found = {leg.block.name: leg for leg in await find_legs(uuid, blocks)}
        log = await read_journal_super(journal)
        if log is not None and log.array.array_uuid != uuid:
            raise ConflictError(f"the journal of array {name} belongs to another array")
        members = {device: _as_member(leg.super) for device, leg in found.items()}
        witness = None if log is None else _as_member(log.array)
        start = choose(name, members, witness, force=force, any_journal=any_journal, alone=alone)
        shared = replace(found[start.legs[0]].super, member=JOURNAL_MEMBER)
        tail = self._kernel.rng.getrandbits(32) if log is None or not start.replays else log.tail
        if start.rewinds:
            tail = await Journal(journal, uuid, tail).earliest()
        if (levelled := JournalSuper(_with_state(shared, start.state), tail)) != log:
            await journal.submit(levelled.write())
        legs = []
        for leg in (found[device] for device in start.legs):
            legs.append(FoundLeg(leg.block, _with_state(leg.super, start.state)))
            if legs[-1] != leg:
                await leg.block.submit(Bio(Op.WRITE_META, SUPER_GRAIN, legs[-1].super))
        return legs, levelled

    async def _assemble_parity(self, legs: list[FoundLeg], log: JournalSuper, device: Block) -> str:
        state = log.array
        journal = Journal(device, state.array_uuid, log.tail)
        geometry = ParityGeometry(state.level, state.copies, state.size_bytes)
        array = ParityArray(
            self._kernel, free_name(self._kernel), state.array_uuid, geometry, journal
        )
        array.need_resync = 0 if state.clean else array.all_bits()
        await bind(self._kernel, array, legs, state)
        journal.open(array.label)
        await asyncio.shield(self._kernel.spawn(self._start(array)))
        return array.path

    async def _start(self, array: ParityArray) -> None:
        """Runs in the kernel, so it continues if its caller is killed."""
        try:
            await array.start()
        except IoError:
            array.abandon()
            self._kernel.blocks.pop(array.name, None)
            raise

    async def fail_all(self, device: str) -> None:
        async with self._door.step("md.fail_all"):
            array = self._parity(device)
            for member in array.in_sync():
                array.fault(member)

    async def resume_sync(self, device: str) -> None:
        async with self._door.step("md.resume_sync"):
            if isinstance(array := self._array(device), ParityArray):
                array.resume_sync()

    async def start_repair(self, device: str) -> None:
        async with self._door.step("md.start_repair"):
            await self._start_check(self._parity(device), "repair")


def _as_member(content: LegSuper) -> ParityMember:
    """Converts a superblock. The real device numbers are one higher, so the journal has 0."""
    roles: tuple[int, ...] = (_FAULTY if content.journal_failed else JOURNAL,)
    for number, slot in content.roles:
        roles = with_role(roles, number + 1, slot)
    state = ArrayState(content.events, roles, None if content.clean else 0)
    is_complete = content.member + 1 in state.placed and not content.recovering
    data_legs = content.copies - PARITY_LEGS[content.level]
    return ParityMember(content.member + 1, is_complete, content.copies, data_legs, state)


def _with_state(content: LegSuper, state: ArrayState) -> LegSuper:
    return replace(
        content,
        events=state.events,
        roles=tuple((number - 1, state.roles[number]) for number in sorted(state.placed)),
        clean=state.resync_from is None,
        journal_failed=state.journal is None,
    )
