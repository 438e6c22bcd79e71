"""Checks the invariants of running parity arrays, during all faults (see invariants.py)."""

import asyncio

from tests.sim.cluster import SimCluster
from vastskyd.model.device_names import LegName
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.simulator.kernel.array import DATA_GRAIN, FakeArray
from vastskyd.simulator.kernel.array_members import Member
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock
from vastskyd.simulator.kernel.devicemapper.tables import MultipathTable
from vastskyd.simulator.kernel.parity import ParityArray

LOOK_EVERY_S = 1.0
IDLE_LOOK_EVERY_S = 10.0
SUSPENDED_MAX_S = 30.0


class RowsRestoreTheirData:
    """Each row that is not being written matches its parity, and restores no garbage. This finds a
    torn row at once, without waiting for a lost leg and a read of that block."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._checked: dict[ParityArray, object] = {}

    def look(self, arrays: list[ParityArray]) -> None:
        self._checked = {array: self._checked.get(array) for array in arrays}
        for array in arrays:
            version = (array.events, array.journal.head)
            if self._checked[array] != version and not (array.failed or array.need_resync):
                self._checked[array] = version
                self._check(array)

    def _check(self, array: ParityArray) -> None:
        legs = {
            m.slot: found for m in array.in_sync() if (found := self._leg(array, m)) is not None
        }
        if len(legs) < array.data_legs:
            return
        stripes = array.stripes
        for row in sorted({row for leg in legs.values() for row in leg} - array.busy_rows()):
            slots = {column: stripes.slot(row, column) for column in stripes.columns}
            known = {at: legs[slot].get(row, 0) for at, slot in slots.items() if slot in legs}
            whole = stripes.restored(dict(list(known.items())[: array.data_legs]))
            if whole | known != whole or any(is_garbage(whole[at]) for at in stripes.data_columns):
                self._cluster.world.failures.append(
                    f"RowsRestoreTheirData, at {self._cluster.world.now_s():.1f} s: row {row} of"
                    f" {array.uuid} on {array.kernel.host} has the columns {known}"
                )
                return

    def _leg(self, array: ParityArray, member: Member) -> dict[int, int] | None:
        """Returns the rows of a leg, if the array's head has it in the current epoch. A target of a
        layout change is left out: it may start with any content, and nothing depends on it."""
        state, block = self._cluster.state(), member.block
        assert isinstance(block, DmBlock)
        name = LegName.parse(block.uuid)
        if name is None or not isinstance(block.table, MultipathTable) or block.table.failed:
            return None
        volume, disk = state.volumes.get(name.volume), state.disk_of(name.extent)
        if volume is None or disk is None or volume.epoch != name.epoch:
            return None
        if not any(name.extent in segment.in_sync() for segment in volume.segments):
            return None
        host = self._cluster.world.hosts[disk.node]
        media = next((each for each in host.media if each.serial == disk.serial), None)
        if media is None:
            return None
        first = state.extents[name.extent].offset_bytes // GRAIN_BYTES + DATA_GRAIN
        rows = range(first, first + array.leg_bytes // GRAIN_BYTES)
        return {grain - first: value for grain, value in media.data.items() if grain in rows}


class NothingStaysSuspended:
    """While vastskyd is down, neither a parity array nor its journal keeps writes suspended, unless
    it waits for a leg."""

    def __init__(self, cluster: SimCluster) -> None:
        self._world = cluster.world
        self._since_s: dict[tuple[FakeArray, object], float] = {}

    def look(self, arrays: list[ParityArray]) -> None:
        now_s = self._world.now_s()
        suspended = [
            (array, ranges)
            for array in arrays
            if array.kernel.host not in self._world.daemons
            and array.kernel.host not in self._world.network.frozen
            and (ranges := _suspended_while_idle(array))
        ]
        self._since_s = {key: self._since_s.get(key, now_s) for key in suspended}
        for (array, ranges), since_s in list(self._since_s.items()):
            if now_s - since_s >= SUSPENDED_MAX_S:
                self._since_s[array, ranges] = float("inf")
                self._world.failures.append(
                    f"NothingStaysSuspended, at {now_s:.1f} s: {array.name} on {array.kernel.host}"
                    f" has suspended {ranges} since {since_s:.1f} s"
                )


def _suspended_while_idle(array: ParityArray) -> tuple[range, ...]:
    journal = array.journal.member.block
    assert isinstance(journal, FakeArray)
    if any(member.pending for member in (*array.members, *journal.members)):
        return ()
    return tuple(filter(None, (array.window, range(*array.held), range(*journal.held))))


async def watch_parity(cluster: SimCluster) -> None:
    invariants = (RowsRestoreTheirData(cluster), NothingStaysSuspended(cluster))
    while True:
        arrays = [
            block
            for host in cluster.world.hosts.values()
            for block in host.kernel.blocks.values()
            if isinstance(block, ParityArray) and block.running
        ]
        for invariant in invariants:
            invariant.look(arrays)
        is_idle = all(array.clean for array in arrays)
        await asyncio.sleep(IDLE_LOOK_EVERY_S if is_idle else LOOK_EVERY_S)


def is_garbage(value: int) -> bool:
    """Returns whether a data chunk was restored from a row that did not match its parity."""
    return value >= 2**63
