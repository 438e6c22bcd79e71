"""Snapshots of several volumes at one instant, under writes that depend on each other."""

import asyncio
import itertools
import random
from collections.abc import Sequence

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.shapes import converged, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import ConflictError, ExistsError, InvalidError, NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB, MIB, TIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock

HEAD, OTHER = "n2", "n1"
VOLUMES = ("db", "log")
POINTS = (
    "write_back",
    "take_in_group",
    *(f"take_step.{each}" for each in ("suspend", "copy", "resume", "number")),
    "take_step",
    "take_in_group.done",
)


def two_hosts() -> SimCluster:
    return converged(7, 2, disks=1)


class Chain:
    """Writes rising numbers to the volumes in turn, each after the previous one is durable."""

    def __init__(self, cluster: SimCluster, volumes: Sequence[str] = VOLUMES) -> None:
        self._cluster, self._volumes = cluster, volumes
        self.longest_s = 0.0
        self._task = cluster.spawn(self._write())

    async def _write(self) -> None:
        cluster = self._cluster
        for volume in itertools.cycle(self._volumes):
            began_s = cluster.world.now_s()
            if not await cluster.checker.write(HEAD, volume, 0):
                return
            self.longest_s = max(self.longest_s, cluster.world.now_s() - began_s)
            await asyncio.sleep(0.1)

    def stop(self) -> None:
        self._task.cancel()

    async def check(self, name: str = "x") -> None:
        """Checks that the snapshots hold consecutive writes."""
        cluster, values = self._cluster, []
        self.stop()
        for volume in self._volumes:
            await cluster.do(requests.AttachSnapshot(volume=volume, snapshot=name))
            head = cluster.attached_on(volume)
            values.append(await cluster.checker.snapshots.read(head, volume, name, 0))
        assert sorted(values) == list(range(min(values), min(values) + len(values))), values


async def attach(cluster: SimCluster, *volumes: str, head: str = HEAD, **settings: object) -> None:
    for volume in volumes:
        await cluster.do(requests.CreateVolume(name=volume, size_bytes=8 * MIB, **settings))
        await cluster.attach(volume, head)


async def start_writing(cluster: SimCluster) -> Chain:
    await attach(cluster, *VOLUMES, thin=True)
    chain = Chain(cluster)
    await cluster.until("both are written", 10, lambda: cluster.checker.acknowledged > 2)
    return chain


def group(*volumes: str, name: str = "x") -> requests.CreateSnapshotGroup:
    return requests.CreateSnapshotGroup(volumes=volumes or VOLUMES, snapshot=name)


def inject(cluster: SimCluster, point: str, number: int, fault: Fault) -> ScriptedFaults:
    plan = cluster.world.plan = ScriptedFaults({(HEAD, f"pools.{point}", number): fault})
    return plan


def slow(delay_s: float) -> Fault:
    return Fault(FaultKind.DELAY, delay_s)


async def names(cluster: SimCluster, volumes: Sequence[str] = VOLUMES) -> list[str]:
    found = [await cluster.volume(each) for each in volumes]
    return [f"{view.name}@{each.name}" for view in found for each in view.snapshots]


async def assert_failed(cluster: SimCluster, job: Job, reason: str) -> None:
    job = await cluster.job(job)
    assert job.state is JobState.FAILED
    assert reason in job.message
    assert await names(cluster) == []


def suspended(cluster: SimCluster) -> list[str]:
    blocks = cluster.world.hosts[HEAD].kernel.blocks.values()
    return [each.dm_name for each in blocks if isinstance(each, DmBlock) and each.suspended]


@simulated(two_hosts)
async def test_snapshots_are_consistent_although_one_volume_is_slow(cluster: SimCluster) -> None:
    chain = await start_writing(cluster)
    inject(cluster, "take_step.suspend", 2, slow(2.0))
    job = await cluster.do(group())
    assert job.message == "snapshots db@x, log@x are created"
    assert len({(await cluster.volume(each)).snapshots[0].made_s for each in VOLUMES}) == 1
    await chain.check()
    with pytest.raises(ExistsError):
        await cluster.ask(group())


@pytest.mark.parametrize(
    ("count", "longest_s", "thin"),
    long_except([(3, 30.0, True), (8, 4.5, False), (32, 60.0, True)], (3, 30.0, True)),
)
@simulated(lambda: converged(7, 2, disks=1, disk_bytes=4 * GIB))
async def test_busy_volumes_are_written_back_at_most_twice(
    cluster: SimCluster, count: int, longest_s: float, thin: bool
) -> None:
    volumes, rng = [f"v{number}" for number in range(count)], random.Random(1)
    await attach(cluster, *volumes, thin=thin)
    delays = {"pools.write_back": longest_s, "pools.take_in_group": 4.5}
    plan = cluster.world.plan = ScriptedFaults(
        {
            (HEAD, point, number): slow(rng.uniform(1, most_s))
            for point, most_s in delays.items()
            for number in range(1000)
        }
    )
    chain, began_s = Chain(cluster, volumes), cluster.world.now_s()
    assert (await cluster.job(await cluster.start_job(group(*volumes)))).state is JobState.DONE
    assert cluster.world.now_s() - began_s < 2 * longest_s + 20
    assert plan.passed[HEAD, "pools.write_back"] in (2 * count, count * (longest_s < 5))
    assert plan.passed[HEAD, "pools.take_in_group"] == count
    assert chain.longest_s < 1
    await chain.check()


@simulated(two_hosts)
async def test_group_starts_again_if_a_member_is_late_before_the_pause(cluster: SimCluster) -> None:
    await attach(cluster, *VOLUMES, thin=True)
    plan = inject(cluster, "take_in_group", 1, slow(20.0))
    await cluster.do(group())
    assert plan.passed[HEAD, "pools.write_back"] > 2


@simulated(lambda: converged(7, 3, disks=1))
async def test_first_snapshots_of_all_kinds_of_volumes(cluster: SimCluster) -> None:
    for head in cluster.heads:
        await cluster.load_key(head)
    await attach(cluster, "secret", encrypt=True)
    await attach(cluster, "parity", layout=Layout.RAID5, legs=3)
    await attach(cluster, "shared", shared=True)
    await cluster.create("idle", 8 * MIB)
    volumes = ("secret", "parity", "shared")
    chain = Chain(cluster, volumes)
    await cluster.do(group(*volumes, "idle"))
    assert await names(cluster, ["idle"]) == ["idle@x"]
    await chain.check()


@pytest.mark.long
@simulated(lambda: converged(7, 2, disks=1, disk_bytes=80 * TIB))
async def test_large_volumes_with_a_host_down(cluster: SimCluster) -> None:
    for volume in VOLUMES:
        await cluster.do(requests.CreateVolume(name=volume, size_bytes=16 * TIB, thin=True))
        await cluster.attach(volume, OTHER)
    cluster.world.power_cut(HEAD)
    await cluster.do(group())
    assert await names(cluster) == ["db@x", "log@x"]


@pytest.mark.parametrize(
    ("kind", "point", "number"),
    long_except(
        itertools.product((FaultKind.CRASH, FaultKind.POWER_CUT, FaultKind.FAIL), POINTS, (1, 2)),
        (FaultKind.CRASH, "take_step.resume", 1),
        (FaultKind.POWER_CUT, "take_step.copy", 2),
    ),
)
@simulated(two_hosts)
async def test_all_or_none_after_a_fault_of_the_head(
    cluster: SimCluster, kind: FaultKind, point: str, number: int
) -> None:
    chain = await start_writing(cluster)
    plan = inject(cluster, point, number, Fault(kind))
    job = await cluster.start_job(group())
    await cluster.until("the fault", 30, lambda: plan.passed.get((HEAD, f"pools.{point}")))
    if kind is FaultKind.POWER_CUT:
        await cluster.until("the power is off", 30, lambda: not cluster.world.hosts[HEAD].powered)
        cluster.power_on(HEAD)
    if (await cluster.job(job)).state is JobState.FAILED:
        assert await names(cluster) == []
        await cluster.until("both work", 60, lambda: all(map(cluster.attached_on, VOLUMES)))
        await cluster.until("it can be repeated", 60, lambda: is_idle(cluster))
        await cluster.do(group())
    await chain.check()
    assert suspended(cluster) == []
    for volume in VOLUMES:
        await cluster.checker.read_all(HEAD, volume)


def is_idle(cluster: SimCluster) -> bool:
    return not any(cluster.state_of(each).pool.steps for each in VOLUMES)


@pytest.mark.long
@simulated(two_hosts)
async def test_snapshot_from_before_a_crash_is_not_used(cluster: SimCluster) -> None:
    chain = await start_writing(cluster)
    plan = inject(cluster, "take_step.copy", 2, slow(3.0))
    plan.script[HEAD, "pools.take_step.resume", 1] = Fault(FaultKind.CRASH)
    await assert_failed(cluster, await cluster.start_job(group()), "attempt was interrupted")
    chain.stop()


@pytest.mark.parametrize("encrypt", long_except([False, True], False))
@simulated(two_hosts)
async def test_restarted_daemon_resumes_volumes_without_a_manager(
    cluster: SimCluster, encrypt: bool
) -> None:
    await cluster.load_key(HEAD)
    await attach(cluster, *VOLUMES, thin=True, encrypt=encrypt)
    inject(cluster, "take_step.copy", 1, slow(3.0)).script[HEAD, "pools.take_step.copy", 2] = slow(
        3
    )
    job = await cluster.start_job(group())
    await cluster.until("both are suspended", 10, lambda: len(suspended(cluster)) == 2)
    cluster.world.kill_daemon(OTHER, down_s=60.0)
    cluster.world.kill_daemon(HEAD, down_s=1.0)
    await cluster.until("both are resumed", 10, lambda: not suspended(cluster))
    assert (await cluster.job(job)).state is JobState.DONE


@simulated(two_hosts)
async def test_volume_that_cannot_be_suspended_pauses_the_others_once(cluster: SimCluster) -> None:
    await attach(cluster, *VOLUMES, thin=True)
    chains = [Chain(cluster, [each]) for each in VOLUMES]
    plan = inject(cluster, "take_step.suspend", 1, slow(40.0))
    job = await cluster.start_job(group())
    await cluster.until("one is suspended", 10, lambda: suspended(cluster))
    cluster.world.kill_daemon(OTHER, down_s=60.0)  # so that nobody cancels the steps
    await assert_failed(cluster, job, "did not pause in time")
    assert plan.passed[HEAD, "pools.take_step.suspend"] == 2
    assert 5 < max(each.longest_s for each in chains) < 7
    for chain in chains:
        chain.stop()


@pytest.mark.parametrize(
    ("change", "reason"),
    long_except(
        [
            (requests.AttachVolume(volume="log", head=NodeId(OTHER)), "log: it was attached"),
            (requests.DetachVolume(volume="db"), "db: it was attached, detached"),
            (requests.DeleteSnapshot(volume="log", snapshot="x"), "was deleted"),
        ],
        (requests.AttachVolume(volume="log", head=NodeId(OTHER)), "log: it was attached"),
    ),
)
@simulated(two_hosts)
async def test_change_of_a_member_fails_the_group(
    cluster: SimCluster, change: requests.ChangeRequest, reason: str
) -> None:
    await attach(cluster, "db", thin=True)
    await cluster.do(requests.CreateVolume(name="log", size_bytes=8 * MIB, thin=True))
    inject(cluster, "take_in_group", 1, slow(10.0))
    job = await cluster.start_job(group())
    assert (await cluster.volume("log")).snapshots[0].pending
    with pytest.raises(ConflictError, match="in another group"):
        await cluster.ask(group(name="y"))
    await cluster.ask(change)
    await assert_failed(cluster, job, reason)


@pytest.mark.long
@simulated(two_hosts)
async def test_group_does_not_wait_forever(cluster: SimCluster) -> None:
    await attach(cluster, *VOLUMES, thin=True)
    job = await cluster.start_job(group())
    cluster.world.power_cut(HEAD)
    await assert_failed(cluster, job, "not ready within")
    cluster.power_on(HEAD)
    await cluster.until("the steps are cancelled", 120, lambda: is_idle(cluster))


@simulated(two_hosts)
async def test_refused_group_leaves_nothing(cluster: SimCluster) -> None:
    await attach(cluster, "db", thin=True)
    await attach(cluster, "log", head=OTHER, thin=True)
    with pytest.raises(ConflictError, match="one head, but db is on n2, log is on n1"):
        await cluster.ask(group())
    with pytest.raises(NotFoundError):
        await cluster.ask(group("db", "missing"))
    with pytest.raises(InvalidError):
        await cluster.ask(requests.CreateSnapshotGroup(volumes=()))
    await cluster.detach("log")
    await cluster.do(requests.CreateSnapshot(volume="log", name="x"))
    with pytest.raises(ConflictError, match="log has a snapshot x"):
        await cluster.ask(group())
    assert await names(cluster) == ["log@x"]
    await cluster.detach("db")
    await cluster.do(group("db", "log", "db", name=""))
    assert len({name.partition("@")[2] for name in await names(cluster)}) == 2


@pytest.mark.long
@pytest.mark.parametrize("delay_s", [1.0, 20.0])
@simulated(two_hosts)
async def test_all_or_none_after_a_database_rebuild(cluster: SimCluster, delay_s: float) -> None:
    chain = await start_writing(cluster)
    plan = inject(cluster, "take_in_group", 1, slow(delay_s))
    await cluster.start_job(group())
    await cluster.until("it begins", 10, lambda: plan.passed.get((HEAD, "pools.take_in_group")))
    await lose(cluster)
    await recover(cluster)
    await cluster.until("the steps end", 120, lambda: is_idle(cluster))
    assert len(await names(cluster)) in (0, 2)
    if await names(cluster):
        await chain.check()
    chain.stop()
