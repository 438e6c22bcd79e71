"""No rule deletes or overwrites data on doubtful evidence: each operation that leaves such work to
the rules meets each disturbance (docs/internals/safety.md)."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple

import pytest
from msgspec.structs import replace

from tests.sim import backups
from tests.sim.cluster import APART, POLICY, SimCluster
from tests.sim.fixtures.hosts import skip
from tests.sim.fixtures.legs import host_of
from tests.sim.fixtures.pools import attach_idle, overwrite
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.fixtures.snapshots import HEAD, fail_steps, make, take
from tests.sim.fixtures.volumes import SMALL
from tests.sim.shapes import simulate, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.errors import BusyError, NotFoundError
from vastskyd.model.units import MIB

STORES = ("s1", "s2", "s3", "s4", "s5")
DAY_S = 86_400
GRAINS = 2
DELETE = requests.DeleteVolume(volume="v", when_unused=True)

Step = Callable[[SimCluster], Awaitable[object]]


def five_stores() -> SimCluster:
    shape = APART | dict.fromkeys(STORES, APART["s1"])
    policy = replace(POLICY, rebuild_delay_s=120.0, sync_rate_max_kib_s=512)
    return SimCluster(1, shape, policy=policy, disk_bytes=512 * MIB)


# --- operations ---------------------------------------------------------------------------


async def attached(cluster: SimCluster, copies: int = 2) -> None:
    await attach_idle(cluster, copies, SMALL)
    await overwrite(cluster, GRAINS)


async def detached(cluster: SimCluster, copies: int = 2) -> None:
    await attached(cluster, copies)
    await cluster.detach()


async def with_pool(cluster: SimCluster) -> None:
    await attached(cluster)
    await make(cluster, "old")
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="old"))
    await cluster.until("it is deleted", 10, lambda: not cluster.state_of("v").pool.steps)
    await cluster.detach()


async def with_backup(cluster: SimCluster) -> None:
    await attached(cluster)
    await backups.add_target(cluster)
    await cluster.do(backups.BACK_UP)
    await cluster.detach()


def asks(*changes: requests.ChangeRequest) -> Step:
    async def step(cluster: SimCluster) -> None:
        for each in changes:
            await cluster.ask(each)

    return step


async def write_again(cluster: SimCluster) -> None:
    async def is_accepted() -> bool:
        try:
            return bool(await cluster.ask(requests.AttachVolume(volume="v", head=HEAD)))
        except BusyError:
            return False

    await cluster.until("the attach is accepted", 180, is_accepted)
    await cluster.until("it is writable", 180, lambda: cluster.checker.write(HEAD, "v", 0))
    await cluster.detach()


async def compact_and_write(cluster: SimCluster) -> None:
    def is_compacted() -> bool:
        jobs = (each for each in cluster.state().jobs.values() if each.kind is JobKind.COMPACT)
        return all(each.state is JobState.DONE for each in jobs)

    await cluster.until("it is compacted", 300, is_compacted)
    await write_again(cluster)


class Operation(NamedTuple):
    """`keeps` must have the data in the end. A deleted volume that is kept replaces a snapshot or
    clone that has failed, or that no disk has recorded."""

    prepare: Step
    start: Step
    keeps: str
    proceed: Step = asks()


CLONE = requests.CloneVolume(volume="v", name="w")
OPERATIONS = {
    "snapshot": Operation(with_backup, asks(take()), "v@monday"),
    "snapshot-and-delete": Operation(with_pool, asks(take(), DELETE), "@monday"),
    "first-snapshot-and-delete": Operation(detached, asks(take(), DELETE), "@monday"),
    "clone": Operation(with_pool, asks(CLONE), "w"),
    "clone-and-delete": Operation(with_pool, asks(CLONE, DELETE), "w"),
    "compact": Operation(
        with_pool, asks(requests.CompactVolume(volume="v")), "v", compact_and_write
    ),
    "fewer-copies": Operation(
        partial(detached, copies=3),
        asks(requests.SetCopies(volume="v", copies=2)),
        "v",
        write_again,
    ),
    "grow": Operation(
        detached, asks(requests.GrowVolume(volume="v", size_bytes=2 * SMALL)), "v", write_again
    ),
}


async def assert_kept(cluster: SimCluster, old: str, keeps: str) -> None:
    name, _, snapshot = keeps.partition("@")
    source = cluster.state().volumes.get(old)
    if name != "v" and source and source.name.startswith("deleted-") and not source.deleting:
        await assert_contents(cluster, source.name)
        if not (name and await cluster.find(name)):
            return
    if snapshot:
        await cluster.start_job(requests.CloneVolume(volume=old, name="w", snapshot=snapshot))
    await assert_contents(cluster, "w" if snapshot else name)


async def assert_contents(cluster: SimCluster, name: str) -> None:
    await cluster.attach(name, HEAD)
    for grain, value in backups.contents(cluster).items():
        assert await cluster.world.hosts[HEAD].read(name, grain) == value


# --- disturbances -------------------------------------------------------------------------


def hosts(cluster: SimCluster) -> dict[str, set[str]]:
    """Returns the storage hosts by what they have of volume v. `one` has its last segment, which
    records the pool, if any."""
    state, segments = cluster.state(), cluster.state_of("v").segments
    holder = next((each for each in segments if each.map_bytes), segments[-1])
    own = {state.disk_of(leg.extent).node for each in segments for leg in each.legs}
    one, *partners = (state.disk_of(leg.extent).node for leg in holder.legs)
    return {
        "none": set(),
        "one": {one},
        "partner": set(partners),
        "pool": {one, *partners},
        "others": set(STORES) - {one},
        "strangers": set(STORES) - own,
    }


def power_cut(cluster: SimCluster, names: set[str]) -> None:
    for name in sorted(names):
        cluster.world.power_cut(name)


async def recover_in_two_steps(cluster: SimCluster, missing: set[str], back: set[str]) -> None:
    power_cut(cluster, missing)
    await lose(cluster)
    cluster.power_on(*sorted(back))
    await recover(cluster, without=tuple(missing))
    await asyncio.sleep(60)
    if missing:
        cluster.power_on(*sorted(missing))
        await asyncio.sleep(5)
        await cluster.ask(requests.BeginRecovery())
        await recover(cluster, without=("",))


async def unseen(missing: str, cluster: SimCluster, operation: Operation) -> None:
    found = hosts(cluster)
    await operation.start(cluster)
    await asyncio.sleep(RECORDED_S)
    await recover_in_two_steps(cluster, found[missing], set())


async def stale(
    lagging: str, missing: str, cluster: SimCluster, operation: Operation, *, midway: bool = False
) -> None:
    """The lagging hosts miss the operation, or all but its beginning."""
    found = hosts(cluster)
    if midway:
        slots = [cluster.world.hosts[each].media[0].slots for each in sorted(found[lagging])]
        before = [list(each) for each in slots]
        await operation.start(cluster)
        for _ in range(300):
            if slots == before:
                await asyncio.sleep(0.01)
    power_cut(cluster, found[lagging])
    await asyncio.sleep(20)
    if not midway:
        await operation.start(cluster)
    await operation.proceed(cluster)
    await asyncio.sleep(RECORDED_S)
    await recover_in_two_steps(cluster, found[missing], found[lagging])


async def outage(cluster: SimCluster, operation: Operation) -> None:
    await operation.start(cluster)
    power_cut(cluster, set(STORES))
    await asyncio.sleep(60)
    cluster.power_on(*STORES)
    await asyncio.sleep(30)


async def clock_step(step_s: float, cluster: SimCluster, operation: Operation) -> None:
    await operation.start(cluster)
    for each_s in (step_s, -step_s):
        cluster.world.hosts[cluster.manager].skew_s += each_s
        await asyncio.sleep(45)


DISTURBANCES = {
    "one-unseen": partial(unseen, "one"),
    "pool-unseen": partial(unseen, "pool"),
    "strangers-unseen": partial(unseen, "strangers"),
    "stale-without-partner": partial(stale, "one", "partner"),
    "stale-alone": partial(stale, "one", "others"),
    "stale-midway-alone": partial(stale, "one", "others", midway=True),
    "outage": outage,
    "clock-forward": partial(clock_step, 30 * DAY_S),
    "clock-back": partial(clock_step, -30 * DAY_S),
}


def run(operation: Operation, disturb: Callable[[SimCluster, Operation], Awaitable[None]]) -> None:
    async def body(cluster: SimCluster) -> None:
        await operation.prepare(cluster)
        await asyncio.sleep(RECORDED_S)
        old = cluster.state_of("v").id
        await disturb(cluster, operation)
        try:
            await assert_kept(cluster, old, operation.keeps)
        except NotFoundError as error:
            raise AssertionError(f"data was deleted: {error.message}") from None

    simulate(body, five_stores)


@pytest.mark.default_cases(
    "first-snapshot-and-delete-outage",
    "snapshot-and-delete-stale-without-partner",
    "compact-stale-midway-alone",
)
@pytest.mark.parametrize("disturbance", DISTURBANCES)
@pytest.mark.parametrize("operation", OPERATIONS)
def test_data_survives(operation: str, disturbance: str) -> None:
    run(OPERATIONS[operation], DISTURBANCES[disturbance])


def test_deleted_volume_is_kept_if_no_disk_has_recorded_its_snapshot() -> None:
    run(OPERATIONS["snapshot-and-delete"], partial(stale, "pool", "none"))


@pytest.mark.long
def test_source_keeps_the_contents_of_an_unseen_clone() -> None:
    async def disturb(cluster: SimCluster, operation: Operation) -> None:
        await operation.start(cluster)
        await asyncio.sleep(RECORDED_S)
        legs = cluster.state_of("w").segments[0].change.legs
        await recover_in_two_steps(cluster, {host_of(cluster, leg.extent) for leg in legs}, set())

    run(OPERATIONS["clone"], disturb)


@pytest.mark.long
def test_disks_record_a_waiting_clone_again_after_a_rebuild() -> None:
    async def disturb(cluster: SimCluster, operation: Operation) -> None:
        await cluster.do(requests.GrowVolume(volume="v", size_bytes=2 * SMALL))
        lagging = hosts(cluster)["one"]
        power_cut(cluster, lagging)
        await asyncio.sleep(20)
        await operation.start(cluster)
        await asyncio.sleep(RECORDED_S)
        await recover_in_two_steps(cluster, lagging, set())

    run(OPERATIONS["clone"], disturb)


# --- snapshot schedules -------------------------------------------------------------------


async def with_history(cluster: SimCluster) -> None:
    await attached(cluster)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=DAY_S, keep=4))
    for _ in range(3):
        await skip(cluster, DAY_S)


def history(cluster: SimCluster) -> list[int]:
    return [each.device for each in cluster.state_of("v").pool.snapshots]


@pytest.mark.default_cases("-259200-1")
@pytest.mark.parametrize(("step_s", "extra"), [(-300, 0), (-3 * DAY_S, 1), (30 * DAY_S, 1)])
@simulated(five_stores)
async def test_clock_step_costs_at_most_one_scheduled_snapshot(
    cluster: SimCluster, step_s: int, extra: int
) -> None:
    await with_history(cluster)
    await skip(cluster, DAY_S)
    before = history(cluster)
    assert len(before) == 4
    await skip(cluster, step_s)
    assert history(cluster)[: 4 - extra] == before[extra:]
    last = history(cluster)[-1]
    await skip(cluster, DAY_S + 300)
    assert history(cluster)[-2] == last


@pytest.mark.long
@simulated(five_stores)
async def test_stale_schedule_expires_no_snapshots(cluster: SimCluster) -> None:
    await with_history(cluster)
    lagging, partner = (leg.node for leg in (await cluster.volume("v")).segments[0].legs)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=DAY_S, keep=1))
    await asyncio.sleep(RECORDED_S)
    cluster.world.power_cut(lagging)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=DAY_S, keep=9))
    await cluster.detach()
    cluster.world.power_cut(partner)
    await lose(cluster)
    cluster.power_on(lagging)
    assert "now keeps all its 4 snapshots" in str(await recover(cluster, without=(partner,)))
    assert cluster.state_of("v").schedule.keep == 4


@simulated(five_stores)
async def test_last_scheduled_snapshot_remains_until_its_successor_exists(
    cluster: SimCluster,
) -> None:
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
