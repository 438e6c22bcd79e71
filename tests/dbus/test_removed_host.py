"""A job that removes this host is not reported as running forever."""

import asyncio
from unittest.mock import Mock

import pytest

from tests.waiting import until
from vastskyd.dbus import job_objects
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.errors import UnreachableError


async def test_only_a_job_about_this_host_is_given_up(cluster, monkeypatch):
    async def refuse(request):
        await asyncio.sleep(0)
        raise UnreachableError("there is no session")

    monkeypatch.setattr(job_objects, "REMOVED_S", 0)
    monkeypatch.setattr(cluster, "forward", refuse)
    objects = {}
    exported = Mock(get=objects.get, put=objects.__setitem__, remove=objects.pop)
    tracker = job_objects.JobTracker(cluster, exported)
    for name, node in (("other", "elsewhere"), ("own", cluster.local().node)):
        tracker.track(
            Job(
                id=name,
                kind=JobKind.MAINTAIN,
                subject=node,
                about=node,
                state=JobState.RUNNING,
                started_s=0,
            )
        )
    await until(lambda: exported.send_completed.called)
    with pytest.raises(UnreachableError):
        await tracker.show(requests.ShowJob(job="own"))
    assert (await tracker.show(requests.ShowJob(job="other"))).jobs[0].state == "running"
    await tracker.close()
