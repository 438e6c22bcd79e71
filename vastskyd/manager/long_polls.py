"""Answers the requests that wait until a job or a view has changed."""

import asyncio
import contextlib
from collections.abc import Callable

from vastskyd.manager.change_queue import ChangeQueue
from vastskyd.manager.derived import views
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests
from vastskyd.model.api import views as answers
from vastskyd.model.api.requests.base import long_poll_s
from vastskyd.model.ids import JobId
from vastskyd.ports.host import Clock


class LongPolls:
    """Each poll checks its condition again after every pass of the manager."""

    def __init__(
        self, clock: Clock, context: Callable[[], PlanningContext], changes: ChangeQueue
    ) -> None:
        self._clock = clock
        self._context = context
        self._changes = changes
        self._pass_done = asyncio.Condition()
        # It starts at a new value after a restart.
        self._view_revision = int(clock.now_s() * 1000)

    def note_change(self) -> None:
        """Notes that a view may have changed."""
        self._view_revision += 1

    async def wake(self) -> None:
        async with self._pass_done:
            self._pass_done.notify_all()

    async def watch_job(self, request: requests.ShowJob) -> answers.JobList:
        deadline_s = self._clock.monotonic_s() + long_poll_s(request.wait_s)
        while True:
            shown = views.show_job(self._context(), JobId(request.job))
            if not shown.jobs[0].goes_on_as(request.seen) or not await self._next_pass(deadline_s):
                return shown

    async def watch_revision(self, request: requests.ShowRevision) -> requests.Revision:
        deadline_s = self._clock.monotonic_s() + long_poll_s(request.wait_s)
        while self._view_revision == request.known and await self._next_pass(deadline_s):
            pass
        return requests.Revision(revision=self._view_revision)

    async def _next_pass(self, deadline_s: float) -> bool:
        """Waits for the end of a pass. Returns False after the deadline."""
        if (left_s := deadline_s - self._clock.monotonic_s()) <= 0:
            return False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(left_s), self._pass_done:
                await self._pass_done.wait()
        return not self._changes.has_ended
