"""Exports jobs as objects of this host, and follows each job until it ends."""

import asyncio
import logging
import time
from collections.abc import Callable

from msgspec.structs import replace

from vastskyd.dbus.backend import Cluster
from vastskyd.dbus.exported_objects import ExportedObjects
from vastskyd.dbus.object_paths import Kind, ObjectRef
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.errors import NotFoundError, RemovedError
from vastskyd.model.ids import JobId
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

OWN_MAX = 200  # exported jobs
KEPT_S = 600.0  # after a job's end
PAUSE_S = 0.5  # between two signals about a job
RETRY_S = 1.0
_WATCH_S = 30.0
# The session with the manager allows 256 requests in flight, which this host also needs for other
# purposes.
WAITS_MAX = 64
POLL_S = 1.0  # polling interval of requests above WAITS_MAX


class JobTracker:
    """Tracks exported jobs with one task for each. `close` ends the tasks, but not the jobs.

    `before_end` is called before a client can see a job's end, to update the job's objects.
    """

    def __init__(
        self,
        cluster: Cluster,
        exported: ExportedObjects,
        before_end: Callable[[], object] = lambda: None,
    ) -> None:
        self._before_end = before_end
        self._cluster = cluster
        self._exported = exported
        self._tasks: dict[JobId, asyncio.Task[None]] = {}
        self._changed = asyncio.Condition()
        self._waits = asyncio.Semaphore(WAITS_MAX)
        # The job that removes this host. It is followed without pauses, to get its result at once.
        self._replacement: JobId | None = None

    def track(self, job: Job, request: object = None) -> None:
        """Exports the job, unless it is exported already or there are too many running jobs."""
        if isinstance(request, requests.ReplaceNode) and job.subject == self._cluster.local().node:
            self._replacement = job.id
        if job.state is not JobState.RUNNING:
            self._before_end()
        if job.id in self._tasks or not self._free_slot(is_requested=request is not None):
            return
        self._exported.put(_ref(job.id), job)
        task = asyncio.create_task(self._follow(job), name=f"watch job {job.id}")
        self._tasks[job.id] = task
        task.add_done_callback(lambda ended: self._forget(job.id, ended))

    def _forget(self, job: JobId, ended: asyncio.Task[None]) -> None:
        if self._tasks.get(job) is ended:
            del self._tasks[job]
        if not ended.cancelled() and (fault := ended.exception()) is not None:
            log.error("cannot track job %s any longer", job, exc_info=fault)
            self._exported.remove(_ref(job))

    def _free_slot(self, *, is_requested: bool) -> bool:
        """Evicts the job that ended first if OWN_MAX is reached. Returns whether a slot is free.

        A client may await the signal of a job that it has requested. Such a job also displaces a
        scrub or rebuild, which can queue for days, and which `ObjectSync` finds again.
        """
        if len(self._tasks) < OWN_MAX:
            return True
        jobs = [job for known in self._tasks if (job := self._job(known)) is not None]
        ended = [job for job in jobs if job.state is not JobState.RUNNING]
        queued = [job for job in jobs if job.kind in (JobKind.SCRUB, JobKind.REBUILD)]
        if ended:
            evicted = min(ended, key=lambda job: job.ended_s)
        elif queued and is_requested:
            evicted = min(queued, key=_claim_to_slot)
        else:
            return False
        self._tasks.pop(evicted.id).cancel()
        self._exported.remove(_ref(evicted.id))
        return True

    def _job(self, job: JobId) -> Job | None:
        known = self._exported.get(_ref(job))
        return known if isinstance(known, Job) else None

    async def show(self, request: requests.ShowJob) -> views.JobList:
        """Returns the job's state from its exported object if there is one, otherwise from the
        manager."""
        job = self._job(request.job)
        if job is None:
            return await self._ask(request)
        # min() first: wait_s may be NaN, which max() then replaces by 0.
        limit_s = max(0.0, min(request.wait_s, requests.LONG_POLL_MAX_S))
        try:
            async with asyncio.timeout(limit_s), self._changed:
                while job.goes_on_as(request.seen):
                    await self._changed.wait()
                    job = self._job(request.job) or job
        except TimeoutError:
            pass
        return views.JobList(jobs=(job,))

    async def close(self) -> None:
        await cancel_all(*self._tasks.values())

    async def _follow(self, job: Job) -> None:
        """Updates the exported job until it has ended, and removes it after KEPT_S."""
        ref = _ref(job.id)
        try:
            while job.state is JobState.RUNNING:
                job = await self._next(job)
                self._exported.put(ref, job)
                async with self._changed:
                    self._changed.notify_all()
                if job.state is JobState.RUNNING and job.id != self._replacement:
                    await asyncio.sleep(PAUSE_S)
        except NotFoundError as error:  # a rebuilt database has no jobs
            self._exported.send_completed(ref, error.code, error.message, error.hint)
        else:
            self._exported.send_completed(ref, job.error_code, job.message, job.hint)
            await asyncio.sleep(KEPT_S)
        self._exported.remove(ref)

    def _after_removal(self, job: Job) -> Job:
        """Ends a job that this host cannot ask for. Only a replacement's result is known."""
        ended = replace(job, ended_s=time.time(), hint="")
        if job.id == self._replacement:
            message = f"{job.about} is replaced, and has left the cluster"
            return replace(ended, state=JobState.DONE, message=message, done_bytes=job.total_bytes)
        return replace(
            ended,
            state=JobState.FAILED,
            error_code=RemovedError.code,
            message="this host has left the cluster",
            hint=f"the job may continue: run `vastskyctl job wait {job.id}` on another host",
        )

    async def _next(self, job: Job) -> Job:
        """Returns the job when it has changed. Retries while the manager is unreachable."""
        while True:
            request = requests.ShowJob(job=job.id, wait_s=_WATCH_S, seen=job)
            try:
                answer = await self._ask(request)
            except NotFoundError:
                raise
            except RemovedError:
                return self._after_removal(job)
            except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
                log.debug("job %s: %s", job.id, as_vastsky_error(f"job {job.id}", raised).message)
                await asyncio.sleep(RETRY_S)
                continue
            if answer.jobs:
                return answer.jobs[0]
            await asyncio.sleep(RETRY_S)

    async def _ask(self, request: requests.ShowJob) -> views.JobList:
        """Asks the manager. Polls it if WAITS_MAX requests are waiting there already."""
        if not request.wait_s > 0:
            return await self._ask_once(request)
        if not self._waits.locked():
            async with self._waits:
                return await self._ask_once(request)
        end_s = time.monotonic() + min(request.wait_s, requests.LONG_POLL_MAX_S)
        while True:
            shown = await self._ask_once(requests.ShowJob(job=request.job))
            left_s = end_s - time.monotonic()
            if left_s <= 0 or not all(job.goes_on_as(request.seen) for job in shown.jobs):
                return shown
            await asyncio.sleep(min(POLL_S, left_s))

    async def _ask_once(self, request: requests.ShowJob) -> views.JobList:
        answer = await self._cluster.forward(request)
        shown = answer if isinstance(answer, views.JobList) else views.JobList(jobs=())
        if any(job.state is not JobState.RUNNING for job in shown.jobs):
            self._before_end()
        return shown


def _claim_to_slot(job: Job) -> tuple[bool, bool, float]:
    """It is weakest for a job that no user has started, and that is likely to end last."""
    return bool(job.started_by), job.done_bytes > 0, -job.started_s


def _ref(job: JobId) -> ObjectRef:
    return ObjectRef(Kind.JOB, job)
