"""Follows the bad blocks of a head's volumes: recovers them, salvages them and reports the rest."""

import asyncio
from collections.abc import Awaitable, Callable

from vastskyd.head.bad_blocks.block_recovery import BlockRecovery
from vastskyd.head.bad_blocks.extent_reader import ExtentReader
from vastskyd.head.bad_blocks.joins import Joins
from vastskyd.head.bad_blocks.lost_blocks import LostBlocks
from vastskyd.head.bad_blocks.salvages import Salvages
from vastskyd.head.legs.masks import Masks
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.model.state.reported_state import VolumeStatus
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.peers import Peers

_Starter = Callable[[str, Callable[[], Awaitable[None]]], None]


class BadBlockWatch:
    """`start` runs work in the background, and `run_alone` runs it while an array has no scrub.
    `changed` requests a pass for a volume."""

    def __init__(
        self,
        kernel: Kernel,
        peers: Peers,
        clock: Clock,
        masks: Masks,
        start: _Starter,
        run_alone: _Starter,
        changed: Callable[[str], None],
    ) -> None:
        self._reader = ExtentReader(peers, clock)
        self.recovery = BlockRecovery(kernel.md, self._reader, clock, masks, start, changed)
        self._salvages = Salvages(kernel.md, self._reader, self.recovery.salvage, clock, changed)
        confirmed = self.recovery.confirmed
        self._lost = LostBlocks(kernel, clock, start, confirmed, changed)
        self._joins = Joins(kernel.md, self._reader, clock, run_alone, confirmed, changed)

    async def stop(self) -> None:
        parts = (self._lost, self._joins, self.recovery, self._salvages)
        await asyncio.gather(*(each.stop() for each in parts))

    def forget(self, volume: VolumeId) -> None:
        self._lost.forget(volume)
        self._joins.forget(volume)
        self.recovery.forget(volume)
        self._salvages.forget(volume)

    def next_s(self, now_s: float) -> float:
        return self.recovery.next_s(now_s)

    def amend(self, spec: VolumeSpec, plan: Plan, observed: ObservedDevices) -> Plan:
        """Starts the attempts that are due, and makes a waiting rewrite the plan's batch."""
        self.recovery.look(spec, observed)
        return self.recovery.amend(spec.id, plan)

    def look(
        self, spec: VolumeSpec, status: VolumeStatus, observed: ObservedDevices
    ) -> VolumeStatus:
        """Starts the work on the volume's logs and its salvage, and returns its status with the
        holders, the lost ranges and the progress."""
        status = self._lost.look(spec, self.recovery.with_holders(status), observed)
        return self._salvages.look(spec, self._joins.look(spec, status, observed), observed)
