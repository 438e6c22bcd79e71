"""What is asked to be changed: only tried, asked twice, cancelled; by whom; why it would fit."""

import pytest

from tests.sim import runs
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulate, simulated
from vastskyd.manager.commands import dispatch
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.errors import ConflictError, ExistsError, InvalidError, NoSpaceError
from vastskyd.model.ids import JobId, NodeId
from vastskyd.model.units import MIB

CREATE = requests.CreateVolume(name="v", size_bytes=24 * MIB, asked_by="root on h1")


@simulated(lambda: SimCluster(1))
async def test_jobs_record_their_requester_including_the_cluster(cluster: SimCluster) -> None:
    job = await cluster.do(CREATE)
    assert job.started_by == "root on h1"
    await cluster.attach(head="h1")
    assert (await _jobs(cluster, JobKind.ATTACH))[-1].started_by == ""


@simulated(lambda: SimCluster(2))
async def test_a_dry_run_checks_and_changes_nothing(cluster: SimCluster) -> None:
    commits = cluster.world.stores["h1"].commits
    tried = requests.CreateVolume(name="v", size_bytes=24 * MIB, dry_run=True, idempotency_key="k")
    answer: requests.JobStarted = await cluster.ask(tried)
    assert (answer.job.id, answer.job.about) == ("", "v")
    with pytest.raises(NoSpaceError):
        await cluster.ask(requests.CreateVolume(name="v", size_bytes=2**40, dry_run=True))
    assert cluster.world.stores["h1"].commits == commits
    await cluster.do(CREATE)
    with pytest.raises(ExistsError):
        await cluster.ask(tried)
    await cluster.ask(requests.DeleteVolume(volume="v", dry_run=True))
    assert cluster.available("v")
    await cluster.ask(requests.DeleteVolume(volume="v", idempotency_key="k"))  # "k" is still new


@simulated(lambda: SimCluster(3))
async def test_the_same_key_twice_is_done_once_also_by_the_next_manager(
    cluster: SimCluster,
) -> None:
    keyed = requests.CreateVolume(name="v", size_bytes=24 * MIB, idempotency_key="k1")
    first = await cluster.start_job(keyed)
    assert [each.job for each in cluster.state().remembered.values()] == [first.id]
    assert (await cluster.start_job(keyed)).id == first.id
    cluster.world.kill_daemon("h1")
    assert (await cluster.start_job(keyed)).id == first.id
    assert (await cluster.job(first)).state is JobState.DONE
    await cluster.delete()
    assert (await cluster.start_job(keyed)).id == first.id  # done once, though it is gone
    with pytest.raises(ConflictError, match="another request"):
        await cluster.ask(
            requests.CreateVolume(name="w", size_bytes=24 * MIB, idempotency_key="k1")
        )
    with pytest.raises(InvalidError, match="takes no idempotency key"):
        await cluster.ask(requests.CreateToken(roles=(), idempotency_key="k1"))
    with pytest.raises(InvalidError, match="printable"):
        await cluster.ask(requests.RemoveNode(node=NodeId("h2"), idempotency_key="x" * 129))
    removed = requests.RemoveNode(node=NodeId("h2"), idempotency_key="k2")
    assert [(await cluster.ask(removed)).changed for _ in range(2)] == [True, False]


@simulated(lambda: SimCluster(3))
async def test_the_only_manager_can_be_removed_as_its_hint_says(cluster: SimCluster) -> None:
    removal = requests.RemoveNode(node=NodeId("h1"))
    with pytest.raises(ConflictError) as refused:
        await cluster.ask(removal)
    assert "cluster set --manager" in refused.value.hint
    for managers in (("h1", "h2", "s1"), ("h2",)):
        await cluster.do(requests.SetManagers(managers=managers))
    await cluster.ask(removal)
    assert "h1" not in cluster.state().nodes


def test_latest_job_and_key_remain_after_the_clock_was_set_back(monkeypatch) -> None:
    monkeypatch.setattr(dispatch, "REMEMBERED_MAX", 2)
    monkeypatch.setattr("vastskyd.manager.state.context.JOBS_MAX", 2)

    async def body(cluster: SimCluster) -> None:
        for name in "abcd":
            if name == "c":
                cluster.world.hosts[cluster.manager].skew_s -= 3600
            await cluster.do(
                requests.CreateVolume(name=name, size_bytes=MIB * 16, idempotency_key=name)
            )
        assert {"c", "d"} <= {job.about for job in cluster.state().jobs.values()}
        assert sorted(cluster.state().remembered) == ["c", "d"]

    simulate(body, lambda: SimCluster(4))


def test_remembered_keys_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatch, "REMEMBERED_MAX", 3)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(CREATE)
        for number in range(6):
            await cluster.ask(
                requests.SetStandby(volume="v", heads=(), idempotency_key=f"k{number}")
            )
        assert sorted(cluster.state().remembered) == ["k3", "k4", "k5"]
        monkeypatch.setattr(dispatch, "REMEMBERED_S", 0.0)
        other = requests.SetStandby(volume="v", heads=(NodeId("h1"),), idempotency_key="k5")
        assert (await cluster.ask(other)).changed  # so long ago that it is a new one
        assert not cluster.state().remembered

    simulate(body, lambda: SimCluster(4))


@simulated(lambda: SimCluster(5))
async def test_creating_can_be_cancelled(cluster: SimCluster) -> None:
    cluster.world.power_cut("s1")  # so that it cannot come to its end
    job = await cluster.start_job(requests.CreateVolume(name="v", size_bytes=24 * MIB, copies=3))
    await _cancel(cluster, job)
    with pytest.raises(ConflictError, match="has ended already"):
        await cluster.ask(requests.CancelJob(job=job.id))
    cluster.power_on("s1")
    await cluster.nothing_left()


@simulated(lambda: SimCluster(6))
async def test_attaching_can_be_cancelled(cluster: SimCluster) -> None:
    await cluster.create(copies=3)
    cluster.world.power_cut("s1")
    cluster.world.power_cut("s2")
    job = await cluster.start_job(requests.AttachVolume(volume="v", head=NodeId("h2")))
    await _cancel(cluster, job)
    await cluster.until("it is off its head", 30, lambda: not cluster.owner("v"))
    cluster.power_on("s1", "s2")
    await cluster.attach(head="h1")
    await cluster.detach()
    await cluster.delete()
    await cluster.nothing_left()


@simulated(lambda: SimCluster(7))
async def test_a_scrub_can_be_cancelled(cluster: SimCluster) -> None:
    await attached(cluster, head="h2")
    job = await cluster.start_job(requests.ScrubVolume(volume="v"))
    await _cancel(cluster, job)
    await cluster.do(requests.ScrubVolume(volume="v"), 600)  # its head is free for the next


@simulated(lambda: SimCluster(8))
async def test_jobs_that_would_restart_cannot_be_cancelled(cluster: SimCluster) -> None:
    await attached(cluster, head="h2")
    (leg,) = cluster.state_of("v").segments[0].legs[:1]
    disk = cluster.state().disk_of(leg.extent)
    assert disk is not None
    cluster.world.power_cut(disk.node)
    await cluster.until("it is rebuilt", 200, lambda: _running(cluster, JobKind.REBUILD))
    (job, *_) = await _jobs(cluster, JobKind.REBUILD)
    with pytest.raises(ConflictError, match="would start again"):
        await cluster.ask(requests.CancelJob(job=job.id))


@simulated(lambda: SimCluster(9))
async def test_a_placement_is_explained_disk_by_disk(cluster: SimCluster) -> None:
    asked = requests.ExplainPlacement(size_bytes=32 * MIB, copies=3)
    fits: views.Placement = await cluster.ask(asked)
    assert fits.fits
    assert all(disk.takes_bytes for disk in fits.disks)
    cluster.world.power_cut("s2")
    cluster.world.power_cut("s3")
    await cluster.until("they are missed", 30, lambda: _explained(cluster, asked, fits=False))
    why: views.Placement = await cluster.ask(asked)
    assert "3 copies need 3 storage hosts" in why.reason
    said = {str(disk.node): disk.reason for disk in why.disks}
    assert said["s2"] == "its node s2 is unreachable"
    assert said["s1"].startswith("has space")


def test_lists_come_in_pages() -> None:
    async def main() -> None:
        cluster = SimCluster(10)
        await cluster.enrol_all()
        nodes: list[str] = []
        after = ""
        while True:
            shown: views.NodeList = await cluster.ask(requests.ListNodes(limit=2, after=after))
            nodes += [node.id for node in shown.nodes]
            after = shown.next
            if not after:
                break
        assert nodes == ["h1", "h2", "s1", "s2", "s3"]
        jobs = await cluster.ask(requests.ListJobs(limit=1))
        later = await cluster.ask(requests.ListJobs(after=jobs.next))
        assert len({job.id for job in (*jobs.jobs, *later.jobs)}) == 3

    runs.run(main(), 600)


async def _cancel(cluster: SimCluster, job: Job) -> None:
    await cluster.ask(requests.CancelJob(job=JobId(job.id)))
    ended = await cluster.job(job)
    assert (ended.state, ended.error_code) == (JobState.FAILED, "Cancelled")


async def _jobs(cluster: SimCluster, kind: JobKind) -> list[Job]:
    shown: views.JobList = await cluster.ask(requests.ListJobs())
    return [job for job in shown.jobs if job.kind is kind]


async def _running(cluster: SimCluster, kind: JobKind) -> bool:
    return any(job.state is JobState.RUNNING for job in await _jobs(cluster, kind))


async def _explained(cluster: SimCluster, asked: requests.ExplainPlacement, *, fits: bool) -> bool:
    answer: views.Placement = await cluster.ask(asked)
    return answer.fits is fits
