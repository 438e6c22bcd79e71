"""Scrubs: what differs between a volume's copies is found, and repaired where it can be decided."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim import runs
from tests.sim.cluster import ALONE, POLICY, TUNING, SimCluster
from tests.sim.fixtures.legs import all_equal, data, flip, leg_of, scrub
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.volumes import legs_on
from tests.sim.parity import parity_cluster
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.errors import BusyError, ConflictError, NotFoundError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.array import FakeArray

LIMIT_S = 4000.0
VOLUME_GRAINS = 40


async def attached(
    seed: int = 1, copies: int = 3, head: str = "h1", **settings: object
) -> SimCluster:
    cluster = SimCluster(seed, **settings)  # type: ignore[arg-type]
    await cluster.enrol_all()
    await cluster.create(size_bytes=VOLUME_GRAINS * MIB, copies=copies)
    await cluster.attach(head=head)
    for grain in range(0, VOLUME_GRAINS, 3):
        assert await cluster.checker.write(head, "v", grain)
    await asyncio.sleep(15)  # the bitmaps are clean
    return cluster


def arrays(cluster: SimCluster, host: str = "h1") -> list[FakeArray]:
    blocks = cluster.world.hosts[host].kernel.blocks.values()
    return [block for block in blocks if isinstance(block, FakeArray)]


def test_equal_copies_are_left_unchanged() -> None:
    async def main() -> None:
        cluster = await attached()
        before = data(cluster)
        job = await scrub(cluster)
        assert job.kind is JobKind.SCRUB
        assert job.message == "no difference in 40.0 MiB"
        assert job.done_bytes == job.total_bytes == 40 * MIB
        assert data(cluster) == before
        view = await cluster.volume("v")
        assert view.scrubbed is not None
        assert view.scrubbed.checked_bytes == 40 * MIB
        assert view.scrubbed.message == job.message
        assert "scrub-repaired" not in await cluster.events()
        await cluster.detach()
        await cluster.delete()
        await cluster.nothing_left()
        cluster.world.check()

    runs.run(main(), LIMIT_S)


@pytest.mark.parametrize("leg", long_except([0, 1, 2], 0))
def test_three_copies_are_repaired_from_the_majority(leg: int) -> None:
    async def main() -> None:
        cluster = await attached()
        before = data(cluster)
        flip(cluster, 0, leg, 3 * MIB + 5000, 3 * MIB + 8192)
        flip(cluster, 1, leg, 7)
        flip(cluster, 2, (leg + 1) % 3, 8 * MIB - 1)
        assert data(cluster) != before
        job = await scrub(cluster)
        assert job.message == "16.0 KiB differed and were repaired from the majority"
        assert data(cluster) == before
        events = await cluster.events()
        assert events.count("scrub-repaired") == 3
        status = await cluster.status()
        assert status.health == "ok", status.problems
        assert (await scrub(cluster)).message == "no difference in 40.0 MiB"
        await cluster.checker.read_all("h1", "v")
        assert not any(array.held != (0, 0) for array in arrays(cluster))
        cluster.world.check()

    runs.run(main(), LIMIT_S)


def test_two_different_copies_have_no_majority() -> None:
    async def main() -> None:
        cluster = await attached(copies=2)
        flip(cluster, 1, 0, 2 * MIB + 9000)
        before = data(cluster)
        for _ in range(2):
            job = await scrub(cluster)
            assert job.message.startswith(
                "4.0 KiB differ with no majority to repair from: verify the data"
            )
            assert data(cluster) == before, "undecided is untouched"
            status = await cluster.status()
            assert status.health == "degraded"
            assert any("4.0 KiB differ" in problem for problem in status.problems)
            view = await cluster.volume("v")
            assert view.health == "redundant"
            assert "no majority" in view.message
        events: views.EventList = await cluster.ask(requests.ListEvents())
        said = [event.message for event in events.events if event.kind == "scrub-undecided"]
        assert len(said) == 2
        at = cluster.state_of("v").segments[0].length_bytes + 2 * MIB
        assert f"the first at byte {at + 8192} of the volume" in said[0]
        # Written anew, both copies are the same.
        assert await cluster.checker.write("h1", "v", at // MIB)
        assert (await scrub(cluster)).message == "no difference in 40.0 MiB"
        assert (await cluster.status()).health == "ok"
        cluster.world.check()

    runs.run(main(), LIMIT_S)


@pytest.mark.parametrize(("copies", "damaged", "kept"), [(2, [0], 1), (2, [1], 0), (3, [1, 2], 0)])
def test_kept_copy_overwrites_all_others(copies: int, damaged: list[int], kept: int) -> None:
    async def main() -> None:
        cluster = await attached(copies=copies)
        before = data(cluster)
        for leg in damaged:
            flip(cluster, 1, leg, 9000)
        node = (await cluster.volume("v")).segments[1].legs[kept].node
        job = await cluster.do(requests.ScrubVolume(volume="v", keep=node), 600)
        assert job.message.endswith(f"repaired from the copy on {node}")
        assert data(cluster) == before

    runs.run(main(), LIMIT_S)


async def undecided(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=8 * MIB)
    await cluster.attach()
    flip(cluster, 0, 0, 9000)
    assert "no majority" in (await scrub(cluster)).message


@pytest.mark.parametrize("records", long_except(["kept", "lost"], "lost"))
@simulated(lambda: SimCluster(1))
async def test_copy_of_an_undecided_leg_has_no_vote(cluster: SimCluster, records: str) -> None:
    await undecided(cluster)
    await cluster.do(requests.SetCopies(volume="v", copies=3))
    if records == "lost":
        await lose(cluster)
        await recover(cluster)
    before = data(cluster)
    assert "no majority" in (await scrub(cluster)).message
    assert data(cluster) == before
    assert await cluster.checker.write("h1", "v", 0)
    assert (await scrub(cluster)).message == "no difference in 8.0 MiB"


@simulated(lambda: SimCluster(1, ALONE, copies_apart=FailureDomain.DISK))
async def test_no_change_drops_one_of_two_undecided_copies(cluster: SimCluster) -> None:
    await undecided(cluster)
    for request in (
        requests.SetCopies(volume="v", copies=1),
        requests.SetLayout(volume="v", layout=Layout.MIRROR),
    ):
        with pytest.raises(ConflictError, match="the right one could be dropped"):
            await cluster.ask(request)
    legs = cluster.state_of("v").segments[0].legs
    await cluster.join("n2", Role.STORAGE, disks=1, disk_bytes=128 * MIB)
    await asyncio.sleep(60)
    assert cluster.state_of("v").segments[0].legs == legs
    await cluster.do(
        requests.ScrubVolume(volume="v", keep=cluster.state().extents[legs[1].extent].disk)
    )
    await cluster.until("the copies are separated", 60, lambda: legs_on(cluster, "n2"))


@simulated(lambda: parity_cluster(1, 1, disks=3))
async def test_kept_copy_must_be_unambiguous(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=8 * MIB)
    await cluster.attach(head="n1")
    before, state = data(cluster), cluster.state()
    right = state.disk_of(leg_of(cluster, 0, 1)[0])
    (empty,) = (disk for disk in state.disks if not state.extents_on(disk))
    flip(cluster, 0, 0, 9000)
    for keep, why in (("n1", "several copies"), (empty, "no in-sync copy"), ("n9", "no node")):
        with pytest.raises((ConflictError, NotFoundError), match=why):
            await cluster.ask(requests.ScrubVolume(volume="v", keep=keep))
    await cluster.do(requests.ScrubVolume(volume="v", keep=f"n1:{right.path}"))
    assert data(cluster) == before


def test_three_different_copies_have_no_majority() -> None:
    async def main() -> None:
        cluster = await attached()
        flip(cluster, 0, 0, 0)
        flip(cluster, 0, 1, 1)
        flip(cluster, 0, 2, 4096)
        job = await scrub(cluster)
        assert "4.0 KiB differed and were repaired" in job.message
        assert "4.0 KiB differ with no majority to repair from" in job.message
        cluster.world.check()

    runs.run(main(), LIMIT_S)


def test_concurrent_writes_are_not_differences() -> None:
    async def main() -> None:
        cluster = await attached(policy=replace(POLICY, sync_rate_max_kib_s=2000))
        writers = [
            cluster.spawn(cluster.checker.keep_writing("h1", "v", VOLUME_GRAINS, 0.01))
            for _ in range(3)
        ]
        assert (await scrub(cluster)).message == "no difference in 40.0 MiB"
        for writer in writers:
            writer.cancel()
        await asyncio.sleep(5)
        await cluster.checker.read_all("h1", "v")
        assert all_equal(cluster)
        cluster.world.check()

    runs.run(main(), LIMIT_S)


def test_writes_to_the_searched_range_are_not_differences() -> None:
    async def main() -> None:
        cluster = await attached()
        flip(cluster, 0, 1, 12 * MIB)
        cluster.world.tracing = True
        known = len(cluster.world.trace)
        writers = [cluster.spawn(_rewrite(cluster, grain)) for grain in range(12)]
        assert (await scrub(cluster)).message == (
            "4.0 KiB differed and were repaired from the majority"
        )
        held = [line for line in cluster.world.trace[known:] if line.endswith("hold_writes")]
        assert len(held) > 1, "no write was caught on its way"
        for writer in writers:
            writer.cancel()
        await asyncio.sleep(5)
        await cluster.checker.read_all("h1", "v")
        assert all_equal(cluster)
        cluster.world.check()

    runs.run(main(), LIMIT_S)


async def _rewrite(cluster: SimCluster, grain: int) -> None:
    while True:
        await cluster.checker.write("h1", "v", grain)
        await asyncio.sleep(0.003)


def test_refusals() -> None:
    async def main() -> None:
        cluster = await attached(copies=2)
        await cluster.start_job(requests.ScrubVolume(volume="v"))
        with pytest.raises(BusyError, match="is being scrubbed"):
            await cluster.ask(requests.ScrubVolume(volume="v"))
        await cluster.create("one", 8 * MIB, 1)
        await cluster.attach("one")
        with pytest.raises(ConflictError, match="one copy"):
            await cluster.ask(requests.ScrubVolume(volume="one"))
        await cluster.create("idle", 8 * MIB, 2)
        with pytest.raises(ConflictError, match="not attached"):
            await cluster.ask(requests.ScrubVolume(volume="idle"))

    runs.run(main(), LIMIT_S)


async def begun(cluster: SimCluster, what: str) -> Job:
    """A scrub that has passed this point of a port."""
    cluster.world.tracing = True
    known = len(cluster.world.trace)
    job = await cluster.start_job(requests.ScrubVolume(volume="v"))
    await cluster.until(
        what, 120, lambda: any(line.endswith(what) for line in cluster.world.trace[known:])
    )
    return job


def test_detached_meanwhile() -> None:
    async def main() -> None:
        cluster = await attached(policy=replace(POLICY, sync_rate_max_kib_s=500))
        job = await begun(cluster, "h1 md.check_status.done")
        await cluster.detach()
        ended = await cluster.job(job)
        assert ended.state is JobState.FAILED
        assert "was detached meanwhile" in ended.message
        assert not arrays(cluster)
        await cluster.delete()
        await cluster.nothing_left()
        cluster.world.check()

    runs.run(main(), LIMIT_S)


def test_moved_meanwhile() -> None:
    async def main() -> None:
        cluster = await attached(policy=replace(POLICY, sync_rate_max_kib_s=500))
        job = await begun(cluster, "h1 md.check_status.done")
        await cluster.do(requests.FailoverVolume(volume="v", head="h2"))
        ended = await cluster.job(job)
        assert ended.state is JobState.FAILED
        assert "was moved to h2 meanwhile" in ended.message
        await cluster.until("h1 has nothing", 60, lambda: not arrays(cluster))
        flip(cluster, 0, 2, 0)
        assert "repaired" in (await scrub(cluster)).message
        cluster.world.check()

    runs.run(main(), LIMIT_S)


@pytest.mark.parametrize(
    "point",
    long_except(
        [
            "md.start_check.done",
            "md.check_status.done",
            "md.read_leg.done",
            "md.hold_writes",
            "md.hold_writes.done",
            "md.write_leg",
            "md.write_leg.done",
            "md.release_writes",
            "md.release_writes.done",
        ],
        "md.hold_writes.done",
        "md.write_leg.done",
    ),
)
def test_the_head_daemon_dies_in_the_middle(point: str) -> None:
    async def main() -> None:
        cluster = await attached()
        before = data(cluster)
        flip(cluster, 0, 0, 3 * MIB)
        flip(cluster, 2, 1, 5 * MIB)
        job = await begun(cluster, f"h1 {point}")
        cluster.world.kill_daemon("h1")
        ended = await cluster.job(job)
        assert ended.state is JobState.DONE
        assert "no majority" not in ended.message
        assert data(cluster) == before
        held = lambda: not any(array.held != (0, 0) for array in arrays(cluster))  # noqa: E731
        await cluster.until("nothing is held", 10, held)
        for grain in range(VOLUME_GRAINS):
            async with asyncio.timeout(5):
                assert await cluster.checker.write("h1", "v", grain)
        cluster.world.check()

    runs.run(main(), LIMIT_S)


def test_the_manager_is_restarted_in_the_middle() -> None:
    async def main() -> None:
        policy = replace(POLICY, sync_rate_max_kib_s=1000)
        cluster = await attached(policy=policy, head="h2")
        flip(cluster, 2, 0, 5)
        cluster.world.tracing = True
        known = len(cluster.world.trace)
        job = await begun(cluster, "h2 md.check_status.done")
        for _ in range(4):
            await asyncio.sleep(7)
            cluster.world.kill_daemon("h1")
        ended = await cluster.job(job)
        assert ended.message == "4.0 KiB differed and were repaired from the majority"
        starts = [line for line in cluster.world.trace[known:] if "md.start_check.done" in line]
        assert len(starts) == 3, "each segment is checked once"
        cluster.world.check()

    runs.run(main(), LIMIT_S)


def test_a_rebuild_goes_first() -> None:
    async def main() -> None:
        policy = replace(POLICY, sync_rate_max_kib_s=1000, rebuild_delay_s=5.0)
        cluster = await attached(policy=policy, copies=2)
        await cluster.create("w", 8 * MIB, 3)
        await cluster.attach("w")
        assert await cluster.checker.write("h1", "w", 0)
        job = await begun(cluster, "h1 md.check_status.done")
        # All three disks have a leg of w; the one that returns has much to catch up on.
        cluster.world.power_cut("s3")
        await cluster.until("w is degraded", 60, lambda: _is(cluster, "degraded", "w"))
        for grain in range(8):
            assert await cluster.checker.write("h1", "w", grain)
        cluster.power_on("s3")
        await cluster.until("w is rebuilt", 60, lambda: _is(cluster, "rebuilding", "w"))
        await asyncio.sleep(2)
        checks = [a for a in arrays(cluster) if a.sync_action == "check"]
        assert not checks
        assert await _says(cluster, job, "waits: ")
        assert (await cluster.job(job)).message == "no difference in 40.0 MiB"
        cluster.world.check()

    runs.run(main(), LIMIT_S)


def test_a_lost_leg_is_waited_for() -> None:
    async def main() -> None:
        policy = replace(POLICY, sync_rate_max_kib_s=4000)
        cluster = await attached(copies=2, policy=policy)
        job = await begun(cluster, "h1 md.check_status.done")
        _, media, _ = leg_of(cluster, 0, 0)
        host = next(n for n, h in cluster.world.hosts.items() if media in h.media)
        cluster.world.power_cut(host)
        waits = lambda: _says(cluster, job, "waits: segment 0 has 1 of 2 legs")  # noqa: E731
        await cluster.until("it waits", 60, waits)
        cluster.power_on(host)
        ended = await cluster.job(job)
        assert ended.message == "no difference in 40.0 MiB"
        cluster.world.check()

    runs.run(main(), LIMIT_S)


async def _says(cluster: SimCluster, job: Job, text: str) -> bool:
    shown: views.JobList = await cluster.ask(requests.ShowJob(job=job.id))
    return text in shown.jobs[0].message


def test_segment_that_stays_degraded_is_skipped() -> None:
    async def main() -> None:
        cluster = await attached(copies=3)
        cluster.world.power_cut("s3")
        await cluster.until("degraded", 60, lambda: _is(cluster, "degraded"))
        ended = await cluster.job(await cluster.start_job(requests.ScrubVolume(volume="v")))
        assert ended.state is JobState.FAILED
        assert ended.message == (
            "skipped segments: 0, 1, 2, the last because"
            " segment 2 has 2 of 3 legs in sync and active"
        )
        cluster.world.check()

    runs.run(main(), 3 * LIMIT_S)


async def _is(cluster: SimCluster, health: str, name: str = "v") -> bool:
    return (await cluster.volume(name)).health == health


def test_scheduled() -> None:
    async def main() -> None:
        cluster = await attached(policy=replace(POLICY, scrub_interval_s=300.0))
        flip(cluster, 0, 0, 3 * MIB)
        assert (await cluster.volume("v")).scrubbed is None
        await cluster.until("it is scrubbed", 400, lambda: _is_scrubbed(cluster, "repaired"))
        await asyncio.sleep(700)
        state = cluster.state()
        jobs = [job for job in state.jobs.values() if job.kind is JobKind.SCRUB]
        assert [job.message for job in sorted(jobs, key=lambda job: job.started_s)] == [
            "4.0 KiB differed and were repaired from the majority",
            "no difference in 40.0 MiB",
            "no difference in 40.0 MiB",
        ]
        cluster.world.check()

    runs.run(main(), LIMIT_S)


def test_disabled_schedule_runs_no_scrub_until_it_is_changed() -> None:
    async def main() -> None:
        cluster = await attached(policy=replace(POLICY, scrub_interval_s=0.0))
        await asyncio.sleep(1000)
        assert not any(job.kind is JobKind.SCRUB for job in cluster.state().jobs.values())
        cluster.members["h1"].retune(replace(POLICY, scrub_interval_s=60.0), TUNING)
        await cluster.until("it is scrubbed", 30, lambda: _is_scrubbed(cluster, "no difference"))
        cluster.world.check()

    runs.run(main(), LIMIT_S)


async def _is_scrubbed(cluster: SimCluster, text: str) -> bool:
    result = (await cluster.volume("v")).scrubbed
    return result is not None and text in result.message
