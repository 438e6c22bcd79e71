"""Disk faults that end cost no data: the storm, and what it has found."""

import asyncio

import pytest

from tests.sim import runs
from tests.sim.transient_storm import HEAD, NAME, Fault, Setup, TransientStorm
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.records import Layout


@pytest.mark.parametrize("seed", long_except(range(1, 12), 1))
def test_storm(seed: int) -> None:
    TransientStorm.run_seed(seed)


async def prepared(setup: Setup) -> TransientStorm:
    storm = TransientStorm(1, setup)
    await storm.prepare()
    return storm


@pytest.mark.default_cases("raid1-2-1")
@pytest.mark.parametrize(
    ("layout", "legs", "needed"),
    [(Layout.RAID1, 2, 1), (Layout.MIRROR, 2, 1), (Layout.RAID5, 3, 2), (Layout.LINEAR, 1, 1)],
)
def test_failed_disks_return_if_they_are_needed(layout: Layout, legs: int, needed: int) -> None:
    async def main() -> None:
        storm = await prepared(Setup(layout, legs, spares=0))
        cluster = storm.cluster

        def states() -> list[DiskState]:
            return [disk.state for disk in cluster.state().disks.values()]

        faults = [Fault(storm.disk_of(each)[1], "fails_writes") for each in storm.extents()]
        outage = cluster.spawn(storm.inject(100, *faults))
        cluster.spawn(cluster.checker.write(HEAD, NAME, 7))
        await cluster.ask(requests.SetProtected(volume=NAME, protected=True))
        await outage
        assert set(states()) == {DiskState.FAILED}
        await storm.verify()
        assert states().count(DiskState.ONLINE) >= needed

    runs.run(main())


@pytest.mark.default_cases("raid1-2-apart")
@pytest.mark.parametrize("hosts", ["apart", "converged", "single"])
@pytest.mark.parametrize(
    ("layout", "legs"),
    [(Layout.RAID1, 2), (Layout.RAID1, 3), (Layout.MIRROR, 3), (Layout.RAID5, 3)],
)
def test_a_write_outlasts_errors_of_all_legs(layout: Layout, legs: int, hosts: str) -> None:
    async def main() -> None:
        storm = await prepared(Setup(layout, legs, hosts=hosts))
        faults = [Fault(storm.disk_of(each)[1], "failed") for each in storm.extents()]
        outage = storm.cluster.spawn(storm.inject(1, *faults))
        write = storm.cluster.spawn(storm.checker.write(HEAD, NAME, 7))
        await outage
        assert await asyncio.wait_for(write, 90)
        await storm.verify()
        assert not storm.notes

    runs.run(main())
