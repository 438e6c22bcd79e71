"""A host that has left the cluster does not report its jobs as running forever."""

import asyncio
from unittest.mock import Mock

from tests.waiting import until
from vastskyd.dbus import job_objects
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.errors import RemovedError, UnreachableError


async def test_jobs_end_when_the_host_is_removed_and_not_before(cluster, monkeypatch):
    error, asked = UnreachableError, []

    async def refuse(request):
        asked.append(request)
        await asyncio.sleep(0)
        raise error("there is no session")

    async def states(wait_s):
        shown = [await tracker.show(requests.ShowJob(job=job, wait_s=wait_s)) for job in started]
        return [each.jobs[0].state for each in shown]

    monkeypatch.setattr(job_objects, "RETRY_S", 0)
    monkeypatch.setattr(cluster, "forward", refuse)
    objects, here = {}, cluster.local().node
    exported = Mock(get=objects.get, put=objects.__setitem__, remove=objects.pop)
    tracker = job_objects.JobTracker(cluster, exported)
    started = {
        "replacement": requests.ReplaceNode(node=here),
        "maintenance": requests.MaintainNode(node=here),
        "other": requests.ReplaceNode(node="elsewhere"),
    }
    for name, request in started.items():
        node, kind, state = request.node, JobKind.MAINTAIN, JobState.RUNNING
        job = Job(id=name, kind=kind, subject=node, about=node, state=state, started_s=0)
        tracker.track(job, request)
    await until(lambda: len(asked) > 30)
    assert await states(0) == [JobState.RUNNING] * 3
    error = RemovedError
    assert await states(10) == [JobState.DONE, JobState.FAILED, JobState.FAILED]
    assert exported.send_completed.call_count == 3
    await tracker.close()
