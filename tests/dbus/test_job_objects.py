"""Tests waiting for jobs with a limited number of open requests to the manager."""

import asyncio

import msgspec
import pytest

from tests.dbus.fake_cluster import FakeCluster, job
from vastskyd.dbus import job_objects
from vastskyd.dbus.exported_objects import ExportedObjects
from vastskyd.dbus.job_objects import JobTracker
from vastskyd.dbus.object_paths import Kind, ObjectRef
from vastskyd.dbus.variants import record_in, record_out
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.ids import JobId
from vastskyd.model.record import Record

RUNNING, DONE = job(), job(state=JobState.DONE)
FASTER = msgspec.structs.replace(RUNNING, rate_bytes=7)
WAIT = requests.ShowJob(job=JobId("j1"), wait_s=20.0, seen=RUNNING)


class SlowManager(FakeCluster):
    """Answers requests with `wait_s` only when the job has changed."""

    def __init__(self) -> None:
        super().__init__()
        self.now = RUNNING
        self.news = asyncio.Event()
        self.waiting = self.most = 0

    async def forward(self, request: Record) -> Record:
        self.asked.append(request)
        assert isinstance(request, requests.ShowJob)
        if request.wait_s:
            self.waiting += 1
            self.most = max(self.most, self.waiting)
            await self.news.wait()
            self.waiting -= 1
        return views.JobList(jobs=(self.now,))


@pytest.fixture
def manager() -> SlowManager:
    return SlowManager()


@pytest.fixture
def tracker(manager: SlowManager, monkeypatch: pytest.MonkeyPatch) -> JobTracker:
    monkeypatch.setattr(job_objects, "WAITS_MAX", 3)
    monkeypatch.setattr(job_objects, "POLL_S", 0.02)
    return JobTracker(manager, ExportedObjects(lambda _: None))


async def test_few_requests_wait_at_the_manager_and_all_are_answered(
    manager: SlowManager, tracker: JobTracker
) -> None:
    waiting = [asyncio.create_task(tracker.show(WAIT)) for _ in range(20)]
    await asyncio.sleep(0.1)
    assert manager.most == 3
    assert not any(task.done() for task in waiting)
    manager.now = FASTER  # the rate alone is no change
    await asyncio.sleep(0.1)
    assert not any(task.done() for task in waiting)
    manager.now = DONE
    _, others = await asyncio.wait(waiting, timeout=0.1)
    assert len(others) == 3
    manager.news.set()
    assert {each.jobs for each in await asyncio.gather(*waiting)} == {(DONE,)}
    assert (manager.most, manager.waiting) == (3, 0)


async def test_request_without_waiting_is_not_limited(
    manager: SlowManager, tracker: JobTracker
) -> None:
    waiting = [asyncio.create_task(tracker.show(WAIT)) for _ in range(3)]
    await asyncio.sleep(0)
    shown = await asyncio.wait_for(tracker.show(requests.ShowJob(job=JobId("j1"))), 1.0)
    assert shown.jobs == (RUNNING,)
    manager.news.set()
    await asyncio.gather(*waiting)


async def test_polling_ends_after_the_requested_time(
    manager: SlowManager, tracker: JobTracker
) -> None:
    waiting = [asyncio.create_task(tracker.show(WAIT)) for _ in range(3)]
    await asyncio.sleep(0)
    short = requests.ShowJob(job=JobId("j1"), wait_s=0.05)
    assert (await asyncio.wait_for(tracker.show(short), 1.0)).jobs == (RUNNING,)
    manager.news.set()
    await asyncio.gather(*waiting)


async def test_followed_jobs_count_as_waiting_requests(
    manager: SlowManager, tracker: JobTracker
) -> None:
    """Jobs above the limit are polled."""
    for number in range(10):
        tracker.track(job(name=f"j{number}"))
    await asyncio.sleep(0.1)
    assert manager.most == 3
    await tracker.close()


@pytest.mark.parametrize("own", [True, False])
async def test_rounded_times_are_no_change_of_a_job(
    manager: SlowManager, tracker: JobTracker, own: bool
) -> None:
    """D-Bus rounds to microseconds. Wait must not return at once because of that."""
    manager.now = begun = job(started_s=1764485601.1234567)
    seen = record_in(Job, record_out(begun))
    assert seen != begun
    if own:
        tracker.track(begun)
    waiting = [
        asyncio.create_task(tracker.show(requests.ShowJob(job=begun.id, wait_s=20.0, seen=seen)))
    ]
    for _ in range(3):  # the last request polls
        waiting += [asyncio.create_task(tracker.show(msgspec.structs.replace(WAIT, seen=seen)))]
    await asyncio.sleep(0.1)
    assert not any(task.done() for task in waiting)
    manager.now = DONE
    manager.news.set()
    assert {each.jobs for each in await asyncio.gather(*waiting)} == {(DONE,)}
    await tracker.close()


async def test_a_requested_job_displaces_the_last_queued_scrub(
    manager: SlowManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(job_objects, "OWN_MAX", 4)
    tracker = JobTracker(manager, exported := ExportedObjects(lambda _: None))
    scrubs = {
        "own": {"started_by": "root on n1"},
        "busy": {"done_bytes": 1},
        "first": {},
        "last": {},
    }
    for started_s, (name, own) in enumerate((*scrubs.items(), ("found", {}))):
        members = {"started_by": "", "done_bytes": 0, "started_s": started_s, **own}
        tracker.track(msgspec.structs.replace(job(name=name), kind=JobKind.SCRUB, **members))
    tracker.track(RUNNING, requests.DeleteVolume(volume="data"))
    names = (*scrubs, "found", RUNNING.id)
    assert [each for each in names if not exported.get(ObjectRef(Kind.JOB, each))] == [
        "last",
        "found",
    ]
    await tracker.close()
