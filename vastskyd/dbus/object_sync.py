"""Keeps the exported objects up to date: this host's disks, attachments and jobs."""

import asyncio
import logging
import time

from vastskyd.dbus.backend import Cluster
from vastskyd.dbus.exported_objects import ExportedObjects
from vastskyd.dbus.job_objects import JobTracker
from vastskyd.dbus.object_paths import Kind, ObjectRef, ref_of
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import KINDS, Job, Trait
from vastskyd.model.errors import VastskyError

log = logging.getLogger(__name__)

PAUSE_S = 0.5  # between two updates, so that one signal reports many changes
# The shortest interval between two requests to the manager for jobs that other hosts started.
_POLL_S = 5.0
_IDLE_POLL_S = 60.0
FIRST_POLL_S = 5.0  # time for the session with the manager to begin
_TICK_S = 10.0  # the update interval when nothing changes on this host


class ObjectSync:
    """Updates the exported objects while `run` is running."""

    def __init__(self, cluster: Cluster, exported: ExportedObjects, jobs: JobTracker) -> None:
        self._cluster = cluster
        self._exported = exported
        self._jobs = jobs
        self._polled_s = _ago(_IDLE_POLL_S - FIRST_POLL_S)
        self._poll_due = asyncio.Event()

    def update(self) -> views.LocalView:
        """Updates the exported disks and attachments, and returns the state of this host."""
        view = self._cluster.local()
        self._exported.put_host(view)
        self._exported.replace(Kind.DISK, _by_ref(view.disks))
        self._exported.replace(Kind.ATTACHMENT, _by_ref(view.volumes))
        return view

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_host(), name="own objects")
            group.create_task(self._find_jobs(), name="rebuilds of own attachments")

    async def _follow_host(self) -> None:
        while True:
            view = self.update()
            if view.node and time.monotonic() - self._polled_s >= _poll_interval_s(view):
                self._polled_s = time.monotonic()
                self._poll_due.set()
            await asyncio.sleep(PAUSE_S)
            try:
                async with asyncio.timeout(_TICK_S):
                    await self._cluster.changed()
            except TimeoutError:
                continue

    async def _find_jobs(self) -> None:
        """Exports this host's jobs. Runs separately, because the manager may be unreachable."""
        while True:
            await self._poll_due.wait()
            self._poll_due.clear()
            try:
                answer = await self._cluster.forward(
                    requests.ListJobs(running=True, limit=requests.PAGE_MAX)
                )
            except VastskyError as error:
                log.debug("jobs: %s", error.message)
                self._polled_s = _ago(_poll_interval_s(self._cluster.local()) - _POLL_S)
                continue
            view = self._cluster.local()
            for job in answer.jobs if isinstance(answer, views.JobList) else ():
                if _is_own(job, view):
                    self._jobs.track(job)


def _ago(duration_s: float) -> float:
    return time.monotonic() - duration_s


def _is_own(job: Job, view: views.LocalView) -> bool:
    """Whether the job rebuilds or scrubs a volume attached here, or was started on this host.

    Jobs started here are exported at once, and need to be found only after a restart of vastskyd.
    """
    attached = any(volume.id == job.subject for volume in view.volumes)
    is_here = attached and Trait.ON_HEAD in KINDS[job.kind].traits
    return is_here or job.started_by.endswith(f" on {view.node}")


def _poll_interval_s(view: views.LocalView) -> float:
    busy = any(volume.state != "active" for volume in view.volumes)
    return _POLL_S if busy else _IDLE_POLL_S


def _by_ref(
    records: tuple[views.DiskView, ...] | tuple[views.LocalVolume, ...],
) -> dict[ObjectRef, views.DiskView | views.LocalVolume]:
    return {ref: record for record in records if (ref := ref_of(record)) is not None}
