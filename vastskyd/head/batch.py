"""Describes the actions that are running on a head, and their effect on a volume's status."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

import msgspec

from vastskyd.head.planning.assembly import Plan
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import VastskyError
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)


class Background:
    """Runs the actions that belong to no volume's batch, one at a time for each subject. `changed`
    is called when one has succeeded."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self.tasks: dict[str, asyncio.Task[None]] = {}

    def start(self, what: str, act: Callable[[], Awaitable[None]]) -> None:
        running = self.tasks.get(what)
        if running is None or running.done():
            self.tasks[what] = asyncio.create_task(self._tried(what, act), name=what)

    def forget_finished(self) -> None:
        self.tasks = {what: task for what, task in self.tasks.items() if not task.done()}

    async def _tried(self, what: str, act: Callable[[], Awaitable[None]]) -> None:
        try:
            await act()
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.warning("%s: %s", what, as_vastsky_error(what, raised).message)
        else:
            self._changed()


class Batch(msgspec.Struct, frozen=True):
    """The running actions of a volume, planned from the desired state `revision`.

    `exposes`: the volume's device is being created, so the volume is not reported as active until
    udev has created its link. `snapshots` are the thin device ids that wait likewise. `legs` are
    the legs whose multipath devices the actions change.
    """

    task: asyncio.Task[None]
    revision: int
    legs: frozenset[LegName]
    exposes: bool
    snapshots: frozenset[int | None]


def explained(
    plan: Plan, act: Batch | None, snapshot_users: tuple[str, ...], problem: VastskyError | None
) -> Plan:
    """Returns the plan with a status that reflects the running batch, and the last one's result."""
    if act is not None and act.exposes:
        plan = plan.assembling("its device is being created")
    if act is not None and plan.status and (pool := plan.status.pool):
        plan = plan.with_pool(snapshots=tuple(sorted(set(pool.snapshots) - act.snapshots)))
    if snapshot_users:
        plan = plan.with_pool(users=snapshot_users)
    if problem is None or plan.status is None or plan.status.error_code:
        return plan
    return plan.explained(problem)
