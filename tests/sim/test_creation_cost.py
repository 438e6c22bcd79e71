"""What `volume create` writes to the disks and how long it takes, with and without zeroed space."""

import asyncio
import random

import msgspec
import pytest

from tests.sim.cluster import TUNING, SimCluster
from tests.sim.fixtures.fault_plans import RandomFaults
from tests.sim.shapes import INSTANT, LARGE_TUNING, converged, simulate, simulated
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.records import Layout
from vastskyd.model.ondisk.disk_metadata_slots import Current, choose
from vastskyd.model.units import GIB, MIB, TIB
from vastskyd.node.cluster_node import Tuning
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.disks import FakeMedia

IMMEDIATE_S = 5.0


def zeroing(tuning: Tuning = TUNING, rate_bytes_s: int = TIB) -> Tuning:
    return msgspec.structs.replace(tuning, zeroing_bytes_s=rate_bytes_s)


def media_of(cluster: SimCluster) -> list[FakeMedia]:
    return [media for host in cluster.world.hosts.values() for media in host.media]


def stored(media: FakeMedia) -> Current:
    found = choose(tuple(media.slots))
    assert isinstance(found, Current), found
    return found


async def disks(cluster: SimCluster) -> tuple[views.DiskView, ...]:
    found: views.DiskList = await cluster.ask(requests.ListDisks())
    return found.disks


async def until_zeroed(cluster: SimCluster) -> None:
    async def is_zeroed() -> bool:
        return all(
            (each.zeroing, each.zeroed_bytes, each.message) == ("done", each.free_bytes, "")
            for each in await disks(cluster)
        )

    await cluster.until("all free space is zeroed", 3600, is_zeroed)


async def cost(cluster: SimCluster, request: requests.CreateVolume) -> tuple[int, int, float]:
    """Returns the bytes zeroed, an upper bound of the metadata bytes written, and the duration."""
    media, began_s = media_of(cluster), cluster.world.now_s()
    zeroed = sum(each.zeroed_bytes for each in media)
    generations = [stored(each).generation for each in media]
    await cluster.do(request, 3600)
    metadata_bytes = sum(
        (stored(each).generation - before) * max(map(len, each.slots))
        for each, before in zip(media, generations, strict=True)
    )
    zeroed = sum(each.zeroed_bytes for each in media) - zeroed
    return zeroed, metadata_bytes, cluster.world.now_s() - began_s


async def shown(cluster: SimCluster, job: Job) -> Job:
    found: views.JobList = await cluster.ask(requests.ShowJob(job=job.id))
    return found.jobs[0]


@pytest.mark.parametrize("size_bytes", [400 * MIB, 4000 * MIB])
@simulated(lambda: converged(1, 2, disks=1, disk_bytes=5 * GIB, tuning=TUNING))
async def test_without_zeroed_space_all_disks_are_zeroed_in_parallel(
    cluster: SimCluster, size_bytes: int
) -> None:
    request = requests.CreateVolume(name="v", size_bytes=size_bytes)
    zeroed_bytes, _, took_s = await cost(cluster, request)
    assert 2 * size_bytes <= zeroed_bytes <= 2 * size_bytes + 16 * MIB
    assert took_s < size_bytes / cluster.world.hardware.zero_bytes_s + 2
    assert {(each.zeroing, each.zeroed_bytes) for each in await disks(cluster)} == {("off", 0)}


@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.MIRROR, Layout.RAID5])
@pytest.mark.parametrize("size_bytes", [400 * MIB, 4000 * MIB])
def test_on_zeroed_space_only_metadata_is_written(size_bytes: int, layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        await until_zeroed(cluster)
        request = requests.CreateVolume(name="v", size_bytes=size_bytes, layout=layout)
        zeroed_bytes, metadata_bytes, took_s = await cost(cluster, request)
        assert zeroed_bytes == 0
        assert metadata_bytes <= 64 * 1024
        assert took_s < IMMEDIATE_S

    hosts = 3 if layout is Layout.RAID5 else 2
    simulate(body, lambda: converged(1, hosts, disks=1, disk_bytes=5 * GIB, tuning=zeroing()))


def test_16_tib_are_created_at_once_even_after_a_rebuild_of_the_database() -> None:
    async def body(cluster: SimCluster) -> None:
        await until_zeroed(cluster)
        await cluster.ask(requests.BeginRecovery())
        await cluster.until("the hosts are known", 60, lambda: has_recovered(cluster))
        await until_zeroed(cluster)
        request = requests.CreateVolume(name="v", size_bytes=16 * TIB)
        zeroed_bytes, metadata_bytes, took_s = await cost(cluster, request)
        assert zeroed_bytes == 0
        assert metadata_bytes <= MIB
        assert took_s < IMMEDIATE_S

    async def has_recovered(cluster: SimCluster) -> bool:
        view: views.RecoveryView = await cluster.ask(requests.ShowRecovery())
        return not view.missing and bool(await cluster.ask(requests.FinishRecovery()))

    tuning = zeroing(LARGE_TUNING)
    simulate(body, lambda: converged(1, 2, disk_bytes=9 * TIB, hardware=INSTANT, tuning=tuning))


def test_progress_is_shown_about_once_a_minute_without_commits() -> None:
    class Counter:
        commits = 0

        def at(self, host: str, point: str, now_s: float) -> Fault | None:
            self.commits += point == "store.commit"
            return None

    async def body(cluster: SimCluster) -> None:
        await asyncio.sleep(70)
        cluster.world.plan = counter = Counter()
        seen = set()
        for _ in range(180):
            own = [each for each in await disks(cluster) if each.node == "n2"]
            seen.add(tuple(each.zeroed_bytes for each in own))
            await asyncio.sleep(1)
        assert 3 <= len(seen) <= 7
        assert counter.commits == 0
        percent = 100 * own[0].zeroed_bytes // own[0].free_bytes
        assert (own[0].zeroing, own[0].message) == ("running", f"zeroing free space: {percent}%")
        assert [each.zeroing for each in cluster.members["n2"].local_disks()] == ["running"] * 4
        cluster.world.power_cut("n2")

        async def is_unknown() -> bool:
            return [each.zeroing for each in await disks(cluster)].count("") == 4

        await cluster.until("the host's progress is no longer shown", 30, is_unknown)

    simulate(body, lambda: converged(1, 2, disks=4, tuning=zeroing(rate_bytes_s=MIB)))


@simulated(lambda: converged(1, 2, disks=1, disk_bytes=20 * GIB, tuning=zeroing()))
async def test_expected_end_follows_the_slowest_disk_and_ignores_zeroed_space(
    cluster: SimCluster,
) -> None:
    media_of(cluster)[0].zero_bytes_s /= 2
    await cluster.until("some is zeroed", 600, lambda: media_of(cluster)[0].zeroed_bytes > 8 * GIB)
    job = await cluster.start_job(requests.CreateVolume(name="v", size_bytes=18 * GIB))
    await asyncio.sleep(4)
    early = await shown(cluster, job)
    assert early.done_bytes > job.total_bytes / 2
    assert "will take about 2 min" in early.hint
    assert "--thin" in early.hint
    ended = await cluster.job(job)
    assert early.expected_end_s == pytest.approx(ended.ended_s, abs=5)
    assert not ended.hint


@simulated(lambda: converged(1, 2, disks=1, disk_bytes=2 * TIB, tuning=TUNING))
async def test_following_the_hint_frees_the_space_at_once(cluster: SimCluster) -> None:
    short = await cluster.start_job(requests.CreateVolume(name="short", size_bytes=GIB))
    await asyncio.sleep(3)
    assert (await shown(cluster, short)).expected_end_s
    assert not (await shown(cluster, short)).hint
    await cluster.job(short)
    await cluster.delete("short")
    await cluster.nothing_left()
    job = await cluster.start_job(requests.CreateVolume(name="v", size_bytes=TIB))
    await asyncio.sleep(3)
    assert f"vastskyctl job cancel {job.id}" in (await shown(cluster, job)).hint
    await cluster.ask(requests.CancelJob(job=job.id))
    await cluster.nothing_left(within_s=IMMEDIATE_S)


@pytest.mark.default_cases("2")
@pytest.mark.parametrize("seed", range(6))
def test_crashes_during_zeroing_expose_no_old_data_and_lose_no_new_data(seed: int) -> None:
    def build() -> SimCluster:
        cluster = SimCluster(seed, tuning=zeroing(rate_bytes_s=MIB), reboot_s=3.0)
        for media in media_of(cluster):
            media.data |= dict.fromkeys(range(4, 127), 99)
            media.idle_delay_s = seed / 2
        return cluster

    async def body(cluster: SimCluster) -> None:
        rng = random.Random(seed)
        chances = {FaultKind.CRASH: 0.004, FaultKind.POWER_CUT: 0.002, FaultKind.DELAY: 0.02}
        for name in "abcd":
            cluster.world.plan = plan = RandomFaults(rng, chances, spared_hosts=("h1", "h2"))
            await asyncio.sleep(rng.uniform(10, 30))
            await cluster.until("all are online", 300, cluster._all_online)
            await cluster.insist(requests.CreateVolume(name=name, size_bytes=20 * MIB), 600)
            plan.budget = 0
            await cluster.attach(name)
            for grain in range(20):
                assert await cluster.checker.read("h1", name, grain)
                assert await cluster.checker.write("h1", name, grain)
            if name == "b":
                await cluster.detach(name)
                await cluster.delete(name)
        await until_zeroed(cluster)
        for name in "acd":
            for grain in range(20):
                assert await cluster.checker.read("h1", name, grain)

    simulate(body, build)
