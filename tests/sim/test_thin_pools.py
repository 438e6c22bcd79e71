"""Tests what simulated pools keep when a daemon is killed or the power fails."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.tiers import long_except
from vastskyd.model.cluster.pools import PoolStep, StepKind
from vastskyd.model.cluster.records import Role
from vastskyd.model.device_names import (
    PoolName,
    SnapshotDeviceName,
    VolumeDeviceName,
    snapshot_dm_name,
    volume_dm_name,
)
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.thin_pools import PoolTable, ThinPools
from vastskyd.simulator import loop
from vastskyd.simulator.faults import DaemonCrash, Fault, FaultKind
from vastskyd.simulator.kernel.blocks import PowerLostError
from vastskyd.simulator.world import World

HEAD = "head1"
SIZE = 8 * MIB
VOLUME = VolumeId("0123456789abcdef01234567")
NAME = PoolName(VOLUME, 1)
DATA = volume_dm_name("data")
SNAPSHOT = PoolStep(1, StepKind.SNAPSHOT, 0)


class Head:
    """A host with a volume in a pool on its own disk."""

    def __init__(self) -> None:
        self.world = World(1)
        self.host = self.world.add_host(HEAD, Role.HEAD, disks=1)
        self._disk = f"/dev/disk/by-id/{self.host.media[0].serial}"

    @property
    def pools(self) -> ThinPools:
        """As a daemon has them that was just started."""
        return self.world.ports(HEAD).kernel.pools

    async def set_up(self, *, new: bool = False) -> None:
        table = PoolTable(
            (LinearTarget(self._disk, 0, MIB),), (LinearTarget(self._disk, MIB, 2 * SIZE),)
        )
        if new:
            await self.pools.write_metadata(NAME, table, SIZE)
        await self.pools.ensure_pool(NAME, table, new=False)
        await self.expose()

    async def expose(self) -> None:
        uuid = VolumeDeviceName(VOLUME, 1).dm_uuid()
        await self.pools.ensure_thin(DATA, uuid, NAME, 0, SIZE, writable=True)

    async def snapshot(self) -> None:
        name, uuid = snapshot_dm_name("data@one"), SnapshotDeviceName(VOLUME, 1, 1).dm_uuid()
        await self.pools.ensure_thin(name, uuid, NAME, 1, SIZE, writable=False)

    async def content(self, device: str, *grains: int) -> list[int]:
        return [await self.host.read(device, grain) for grain in grains]


def sim(test: Callable[[Head], Awaitable[None]]) -> None:
    async def main() -> None:
        head = Head()
        await head.set_up(new=True)
        await test(head)

    loop.run(main())


def test_power_cut_loses_uncommitted_mappings() -> None:
    async def test(head: Head) -> None:
        await head.host.write("data", 1, 11)
        await head.pools.take_step(NAME, SNAPSHOT, DATA)
        await head.host.write("data", 1, 12)
        await head.host.flush("data")
        await head.host.write("data", 1, 13)  # to its own block
        await head.host.write("data", 2, 22)  # to a block whose mapping is not committed
        head.world.power_cut(HEAD)
        head.world.power_on(HEAD)
        await head.set_up()
        await head.snapshot()
        assert await head.content("data", 1, 2) == [13, 0]
        assert await head.content("data@one", 1, 2) == [11, 0]

    sim(test)


def test_metadata_is_committed_automatically_after_a_second() -> None:
    async def test(head: Head) -> None:
        await head.pools.take_step(NAME, SNAPSHOT, DATA)
        await head.host.write("data", 2, 22)
        await asyncio.sleep(2)
        head.world.power_cut(HEAD)
        head.world.power_on(HEAD)
        await head.set_up()
        assert await head.content("data", 2) == [22]

    sim(test)


@pytest.mark.parametrize("kind", [FaultKind.CRASH, FaultKind.POWER_CUT])
@pytest.mark.parametrize("place", long_except(["suspend", "copy", "resume", "number"], "copy"))
def test_snapshot_completes_after_a_daemon_crash(place: str, kind: FaultKind) -> None:
    async def test(head: Head) -> None:
        await head.host.write("data", 1, 11)
        await head.host.flush("data")
        fault = ScriptedFaults({(HEAD, f"pools.take_step.{place}", 1): Fault(kind)})
        head.world.plan = fault
        with pytest.raises((DaemonCrash, PowerLostError)):
            await head.pools.take_step(NAME, SNAPSHOT, DATA)
        if kind is FaultKind.POWER_CUT:
            head.world.power_on(HEAD)
            await head.set_up()
        await head.pools.take_step(NAME, SNAPSHOT, DATA)
        await head.host.write("data", 1, 12)
        await head.snapshot()
        assert await head.content("data", 1) == [12]
        assert await head.content("data@one", 1) == [11]
        assert (await head.pools.pool_status(NAME)).step == 1

    sim(test)
