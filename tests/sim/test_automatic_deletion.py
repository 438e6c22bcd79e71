"""No rule deletes or overwrites data on doubtful evidence: each operation that leaves such work to
the rules meets each disturbance (docs/internals/architecture.md#automatic-deletion)."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple

import pytest
from msgspec.structs import replace

from tests.sim import backups
from tests.sim.cluster import APART, POLICY, SimCluster
from tests.sim.fixtures.hosts import skip
from tests.sim.fixtures.pools import attach_idle, overwrite
from tests.sim.fixtures.snapshots import HEAD, fail_steps, make, take
from tests.sim.fixtures.volumes import SMALL, simulate
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Volume
from vastskyd.model.units import MIB

STORES = ("s1", "s2", "s3", "s4")
DAY_S = 86_400
GRAINS = 2
DELETE = requests.DeleteVolume(volume="v", when_unused=True)

Step = Callable[[SimCluster], Awaitable[object]]


def four_stores(**policy: float) -> SimCluster:
    patient = replace(POLICY, **({"rebuild_delay_s": 900.0} | policy))
    return SimCluster(1, APART | {"s4": APART["s1"]}, policy=patient, disk_bytes=512 * MIB)


# --- operations ---------------------------------------------------------------------------


async def attached(cluster: SimCluster, copies: int = 2) -> None:
    await attach_idle(cluster, copies, SMALL)
    await overwrite(cluster, GRAINS)


async def detached(cluster: SimCluster) -> None:
    await attached(cluster)
    await cluster.detach()


async def with_pool(cluster: SimCluster) -> None:
    await attached(cluster)
    await make(cluster, "old")
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="old"))
    await cluster.until("it is deleted", 10, lambda: not cluster.state_of("v").pool.steps)
    await cluster.detach()


async def snapshot_and_delete(cluster: SimCluster) -> None:
    await cluster.start_job(take())
    await cluster.do(DELETE)


async def clone(cluster: SimCluster) -> None:
    await cluster.start_job(requests.CloneVolume(volume="v", name="w"))


async def clone_and_delete(cluster: SimCluster) -> None:
    await clone(cluster)
    await cluster.do(DELETE)


async def assert_contents(cluster: SimCluster, name: str) -> None:
    await cluster.attach(name, HEAD)
    for grain, value in backups.contents(cluster).items():
        assert await cluster.world.hosts[HEAD].read(name, grain) == value


def the_source(cluster: SimCluster) -> Volume:
    (volume,) = cluster.state().volumes.values()
    return volume


async def snapshot_or_volume_remains(cluster: SimCluster) -> None:
    volume = the_source(cluster)
    if volume.deleting:
        await cluster.do(requests.CloneVolume(volume=volume.id, name="w", snapshot="monday"))
    await assert_contents(cluster, "w" if volume.deleting else volume.name)


async def snapshot_remains(cluster: SimCluster) -> None:
    await cluster.do(requests.CloneVolume(volume="v", name="w", snapshot="monday"))
    await assert_contents(cluster, "w")


async def with_history(cluster: SimCluster) -> None:
    await attached(cluster)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=DAY_S, keep=4))
    for _ in range(3):
        await skip(cluster, DAY_S)


def history(cluster: SimCluster) -> list[int]:
    return [each.device for each in cluster.state_of("v").pool.snapshots]


class Operation(NamedTuple):
    prepare: Step
    start: Step
    verify: Step


OPERATIONS = {
    "snapshot-and-delete": Operation(with_pool, snapshot_and_delete, snapshot_or_volume_remains),
    "first-snapshot-and-delete": Operation(
        detached, snapshot_and_delete, snapshot_or_volume_remains
    ),
}

# --- disturbances -------------------------------------------------------------------------


async def outage(cluster: SimCluster, start: Step) -> None:
    await start(cluster)
    for host in STORES:
        cluster.world.power_cut(host)
    await asyncio.sleep(60)
    cluster.power_on(*STORES)
    await asyncio.sleep(30)


async def clock_step(step_s: float, cluster: SimCluster, start: Step) -> None:
    await start(cluster)
    for each_s in (step_s, -step_s):
        cluster.world.hosts[cluster.manager].skew_s += each_s
        await asyncio.sleep(45)


DISTURBANCES = {
    "outage": outage,
    "clock-forward": partial(clock_step, 30 * DAY_S),
    "clock-back": partial(clock_step, -30 * DAY_S),
}


@pytest.mark.default_cases("first-snapshot-and-delete-outage")
@pytest.mark.parametrize("disturbance", DISTURBANCES)
@pytest.mark.parametrize("operation", OPERATIONS)
def test_data_survives(operation: str, disturbance: str) -> None:
    async def body(cluster: SimCluster) -> None:
        prepare, start, verify = OPERATIONS[operation]
        await prepare(cluster)
        await asyncio.sleep(3)  # the disks record it
        await DISTURBANCES[disturbance](cluster, start)
        await verify(cluster)

    simulate(body, four_stores)


# --- snapshot schedules -------------------------------------------------------------------


@pytest.mark.default_cases("-300-0", "-259200-1")
@pytest.mark.parametrize(("step_s", "extra"), [(-300, 0), (-3 * DAY_S, 1), (30 * DAY_S, 1)])
def test_clock_step_costs_at_most_one_scheduled_snapshot(step_s: int, extra: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await with_history(cluster)
        await skip(cluster, DAY_S)
        before = history(cluster)
        assert len(before) == 4
        await skip(cluster, step_s)
        assert history(cluster)[: 4 - extra] == before[extra:]
        last = history(cluster)[-1]
        await skip(cluster, DAY_S + 300)
        assert history(cluster)[-2] == last

    simulate(body, four_stores)


def test_last_scheduled_snapshot_remains_until_its_successor_exists() -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster)
        await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=DAY_S, keep=1))
        await skip(cluster, 0)
        (first,) = history(cluster)
        fail_steps(cluster, 10_000)
        await skip(cluster, DAY_S)
        assert first in history(cluster)
        fail_steps(cluster, 0)
        await cluster.until("it is replaced", 60, lambda: first not in history(cluster))
        assert len(history(cluster)) == 1

    simulate(body, four_stores)
