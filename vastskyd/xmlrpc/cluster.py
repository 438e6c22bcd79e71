"""Sends requests to the manager for an XML-RPC client, and looks up objects by numeric id."""

import asyncio
import errno
import logging
from collections.abc import Awaitable, Callable

import msgspec

from vastskyd.model.api import requests, views
from vastskyd.model.api.paging import joined
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import FailedError, NotFoundError, UnreachableError, from_code
from vastskyd.model.id_numbers import numbered
from vastskyd.model.record import Record
from vastskyd.xmlrpc.arguments import Arguments
from vastskyd.xmlrpc.faults import FaultError

log = logging.getLogger(__name__)

Ask = Callable[[Record], Awaitable[Record]]

# VastSky's clients time out after 300 s.
_JOB_TIMEOUT_S = 270.0
_WAIT_S = 20.0
_RETRY_S = 1.0


class StillRunningError(FaultError):
    """The wait timed out while the job is still running."""


class Cluster:
    """The cluster as seen by one XML-RPC client. `caller` identifies the client in job records."""

    def __init__(self, ask: Ask, caller: str) -> None:
        self._ask = ask
        self.caller = caller

    async def ask[A: Record](self, request: Record, answer: type[A]) -> A:
        if isinstance(request, requests.ChangeRequest):
            request = msgspec.structs.replace(request, asked_by=f"{self.caller} by XML-RPC")
        found = await self._ask(request)
        if not isinstance(found, answer):
            raise FailedError(f"{type(request).__name__} was answered with {type(found).__name__}")
        return found

    async def _all[A: Record](self, request: requests.Paged, answer: type[A]) -> A:
        found = await self.ask(request, answer)
        while token := getattr(found, "next", ""):
            await asyncio.sleep(0)  # a local manager may answer without letting other tasks run
            more = msgspec.structs.replace(request, after=token)
            found = joined(found, await self.ask(more, answer))
        return found

    async def do(self, request: requests.ChangeRequest) -> None:
        """Starts a job and waits for it to finish. Raises the job's error, or StillRunningError."""
        job = (await self.ask(request, requests.JobStarted)).job
        try:
            async with asyncio.timeout(_JOB_TIMEOUT_S):
                while job.state is JobState.RUNNING:
                    job = await self._next_state(job)
        except TimeoutError:
            text = f"job {job.id} is still running"
            raise StillRunningError(errno.ETIMEDOUT, text) from None
        if job.state is JobState.FAILED:
            raise from_code(job.error_code, job.message, job.hint)

    async def _next_state(self, job: Job) -> Job:
        """Waits for the job to change. Returns it unchanged if the manager is unreachable."""
        request = requests.ShowJob(job=job.id, wait_s=_WAIT_S, seen=job)
        try:
            return (await self.ask(request, views.JobList)).jobs[0]
        except UnreachableError as error:
            log.debug("job %s: %s", job.id, error.message)
            await asyncio.sleep(_RETRY_S)
            return job

    # --- objects by number ----------------------------------------------------------------

    async def volumes(self) -> dict[int, views.VolumeView]:
        found = (await self._all(requests.ListVolumes(), views.VolumeList)).volumes
        oldest_first = sorted(found, key=lambda volume: (volume.created_s, volume.id))
        numbers = numbered(volume.id for volume in oldest_first)
        return {numbers[volume.id]: volume for volume in oldest_first}

    async def disks(self) -> dict[int, views.DiskView]:
        """Returns the enrolled disks, grouped by host."""
        found = (await self._all(requests.ListDisks(), views.DiskList)).disks
        enrolled = [disk for disk in found if disk.id]
        numbers = numbered(sorted(disk.id for disk in enrolled))
        enrolled.sort(key=lambda disk: (disk.node, disk.path))
        return {numbers[disk.id]: disk for disk in enrolled}

    async def nodes(self, role: Role) -> dict[int, views.NodeView]:
        found = (await self._all(requests.ListNodes(), views.NodeList)).nodes
        numbers = numbered(sorted(node.id for node in found))
        return {numbers[node.id]: node for node in found if role in node.roles}

    async def volume(self, arguments: Arguments, prefix: str = "") -> tuple[int, views.VolumeView]:
        """Returns the volume that the call specifies by numeric id or, failing that, by name."""
        if not arguments.given(f"{prefix}lvolid"):
            if not arguments.given(f"{prefix}lvolname"):
                raise FaultError(errno.EINVAL, "a volume id or name is required")
            return await self.volume_named(arguments.text(f"{prefix}lvolname"))
        number, volumes = arguments.identifier(f"{prefix}lvolid"), await self.volumes()
        if number not in volumes:
            raise NotFoundError(f"there is no volume lvol-{number:08x}")
        return number, volumes[number]

    async def volume_named(self, name: str) -> tuple[int, views.VolumeView]:
        for number, volume in (await self.volumes()).items():
            if volume.name == name:
                return number, volume
        raise NotFoundError(f"there is no volume {name}")
