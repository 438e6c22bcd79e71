"""Simulates mdadm and md's sysfs for raid5 and raid6 arrays."""

import asyncio
from functools import partial

from vastskyd.model.errors import BusyError, ConflictError, DeviceError
from vastskyd.ports.md import ParityGeometry
from vastskyd.simulator.kernel.blocks import Block, IoError
from vastskyd.simulator.kernel.journal import Journal, read_journal_super
from vastskyd.simulator.kernel.md import FakeMd, find_legs, is_fresh
from vastskyd.simulator.kernel.parity import ParityArray


class FakeParityMd(FakeMd):
    def _parity(self, device: str) -> ParityArray:
        array = self._array(device)
        if not isinstance(array, ParityArray):
            raise DeviceError(f"{device} has no parity")
        return array

    def _unused_journal(self, journal: str) -> Block:
        block = self._kernel.find(journal)
        if block.users:
            raise BusyError(f"{block.name} is in use: {block.users[0]}")
        return block

    async def create_parity(
        self, uuid: str, name: str, legs: tuple[str, ...], journal: str, geometry: ParityGeometry
    ) -> str:
        async with self._door.step("md.create_parity"):
            if (running := self._by_uuid(uuid)) is not None:
                return running.path
            blocks = self._unused(legs, geometry.leg_bytes)
            # Like mdadm, it starts at a random record, which makes older ones invalid.
            log = Journal(self._unused_journal(journal), uuid, self._kernel.rng.getrandbits(32))
            new = partial(ParityArray, self._kernel, uuid=uuid, geometry=geometry, journal=log)
            if len(blocks) < new("").data_legs:
                raise DeviceError(f"{name}: too many legs are missing")
            return await self._make(f"create {name}", self._create(new, blocks))

    async def assemble_parity(
        self, uuid: str, name: str, legs: tuple[str, ...], journal: str
    ) -> str:
        async with self._door.step("md.assemble_parity"):
            if (running := self._by_uuid(uuid)) is not None:
                return running.path
            blocks = [self._kernel.find(leg) for leg in legs]
            work = self._assemble_parity(uuid, name, blocks, self._unused_journal(journal))
            return await self._make(f"assemble {name}", work)

    async def _assemble_parity(
        self, uuid: str, name: str, blocks: list[Block], journal: Block
    ) -> str:
        """The journal's superblock counts like a leg's: it can be stale, or be the freshest and
        make legs stale (drivers/md/md.c: analyze_sbs, super_1_validate)."""
        found = await find_legs(uuid, name, blocks)
        on_journal = await read_journal_super(journal)
        newest_leg = max((leg.super for leg in found), key=lambda each: each.events)
        if on_journal is None or on_journal.array.array_uuid != uuid:
            raise ConflictError(f"{name}: {journal.name} is not its journal")
        if on_journal.array.events + 1 < newest_leg.events:
            raise ConflictError(f"{name}: its journal is stale")
        freshest = max(newest_leg, on_journal.array, key=lambda each: each.events)
        accepted = [
            leg
            for leg in found
            if is_fresh(leg.super, newest_leg)
            and not leg.super.recovering
            and leg.super.events + 1 >= freshest.events
            and leg.super.member in dict(freshest.roles)
        ]
        geometry = ParityGeometry(freshest.level, freshest.copies, freshest.size_bytes)
        log = Journal(journal, uuid, on_journal.tail)
        array = ParityArray(self._kernel, self._free_name(), uuid, geometry, log)
        if len(accepted) < array.data_legs:
            raise ConflictError(f"{name}: only {len(accepted)} legs are up to date")
        await self._bind(array, accepted, freshest)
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
            self._parity(device).resume_sync()

    async def start_repair(self, device: str) -> None:
        async with self._door.step("md.start_repair"):
            await self._start_check(self._parity(device), "repair")
