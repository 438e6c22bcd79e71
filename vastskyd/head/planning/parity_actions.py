"""Defines the actions that start and sync parity arrays. Each is safe to repeat."""

from contextlib import suppress
from functools import partial

from vastskyd.head.planning.actions import DeviceAction, former_members
from vastskyd.model.cluster.parity import Parity, array_number
from vastskyd.model.device_names import array_uuid
from vastskyd.model.errors import ConflictError, DeviceError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.segment_layout import leg_data_length
from vastskyd.ports.host import Kernel
from vastskyd.ports.md import ParityGeometry

_TARGET_HINT = "bring back the leg that was being rebuilt, or add a host that can replace it"
_FORCE_HINT = (
    "reinsert the disk that was being rebuilt; only if it is lost, attach with `--force`: if the"
    " rebuild had just completed, the stripes written since may then be wrong"
)
_LEVELS = {1: 5, 2: 6}


class StartParity(DeviceAction, frozen=True):
    """Starts a segment's parity array from `legs`. `journal` is the journal's raid1 array."""

    volume: VolumeId
    segment: int
    parity: Parity
    legs: tuple[str, ...]
    journal: str

    @property
    def uuid(self) -> str:
        return array_uuid(self.volume, array_number(self.segment, self.parity))

    @property
    def name(self) -> str:
        return f"{self.volume}-p{self.parity.journal}"


class CreateParity(StartParity, frozen=True):
    """Creates the array for `length_bytes` of data.

    If it `is_target` of a layout change, an earlier attempt may have left rows with wrong parity.
    Copying the segment again would not correct them, because a partial write updates the old parity
    (drivers/md/raid5.c, handle_stripe_dirtying). So md then computes all parity first.
    """

    length_bytes: int
    is_target: bool = False

    async def run(self, kernel: Kernel) -> None:
        parity = self.parity
        leg_bytes = leg_data_length(self.length_bytes, parity.data_legs)
        geometry = ParityGeometry(_LEVELS[parity.parity_legs], parity.legs, leg_bytes)
        zeroed = not self.is_target or not await former_members(kernel, self.uuid, self.legs)
        await kernel.md.create_parity(
            self.uuid, self.name, self.legs, self.journal, geometry, zeroed=zeroed
        )


class FindParity(CreateParity, frozen=True):
    """Like FindArray."""

    async def run(self, kernel: Kernel) -> None:
        if legs := await former_members(kernel, self.uuid, self.legs):
            await kernel.md.assemble_parity(self.uuid, self.name, legs, self.journal)
        else:
            await super().run(kernel)


class AssembleParity(StartParity, frozen=True):
    """Assembles the array from the legs of the in-sync set.

    If md finds too few of them current, it also gets the `others`: the previous head may have
    rebuilt one before the manager recorded that. Finally, an array that md has recorded as failed
    is restored from its newest legs. That waits for the hosts of `missing` legs of the set, which
    may be newer, and for legs with an unreadable superblock, unless the user has `forced` the
    attach. Only then is a journal accepted that may leave rows with wrong parity.

    If the array has failed during a rebuild, only the target's superblock shows that it is
    incomplete. A forced attach assumes so, if the head `has_all` legs whose disks are not lost.
    """

    others: tuple[str, ...]
    missing: tuple[NodeId, ...]
    forced: bool
    has_all: bool

    async def run(self, kernel: Kernel) -> None:
        md, all_legs = kernel.md, (*self.legs, *self.others)
        for legs in dict.fromkeys((self.legs, all_legs)):
            with suppress(ConflictError):
                await md.assemble_parity(self.uuid, self.name, legs, self.journal)
                return
        lacks = await self._lacks(kernel)
        if lacks and not self.forced:
            raise ConflictError(
                f"segment {self.segment}: fewer than {self.parity.data_legs} of the connected legs"
                f" are up to date; {lacks}"
            )
        # In the absence of a newer leg, one that has long left the set could pass for the newest.
        legs = self.legs if lacks else all_legs
        restore = partial(md.assemble_parity, self.uuid, self.name, force=True)
        try:
            await restore(legs, self.journal, any_journal=self.forced)
        except ConflictError as error:
            if lacks or error.hint:
                raise
            if not (self.forced and self.has_all):
                hint = _FORCE_HINT if self.has_all else _TARGET_HINT
                raise ConflictError(error.message, hint=hint) from error
            await restore(self.legs, self.journal, any_journal=True, alone=True)

    async def _lacks(self, kernel: Kernel) -> str:
        """Returns why md cannot compare all legs of the set; empty if it can."""
        if self.missing:
            return f"waiting for {', '.join(self.missing)}"
        with suppress(DeviceError):
            if await former_members(kernel, self.uuid, self.legs) == self.legs:
                return ""
        return "an in-sync leg has no readable superblock"


class ResumeSync(DeviceAction, frozen=True):
    array: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.resume_sync(self.array)


class FailParityIo(DeviceAction, frozen=True):
    """Since Linux 7.0, an array without redundancy repeats a failed read until a leg is marked as
    faulty (drivers/md/raid5.c, raid5_end_read_request)."""

    array: str

    async def run(self, kernel: Kernel) -> None:
        await kernel.md.fail_all(self.array)
