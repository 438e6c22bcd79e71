"""Runs the backup work in a head's desired state, and the listings that users request."""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any

import msgspec

from vastskyd.model.cluster.backups import BackupRun, Operation, Work
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import BusyError, DeviceError, InvalidError
from vastskyd.model.protocol.host_inventory import HostInventory
from vastskyd.model.state.backup_state import (
    BackupsDesiredState,
    BackupsReportedState,
    RunInput,
    RunStatus,
)
from vastskyd.ports.backup_runner import BackupRunner
from vastskyd.ports.host import Clock
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.thin_pools import ThinPools
from vastskyd.ports.unexpected_errors import as_vastsky_error

_log = logging.getLogger(__name__)

_TICK_S = 1.0
_RETRY_S = 5.0
_BUSY_TIMEOUT_S = 3600.0
_LISTINGS_MAX = 2
_LISTING_POLL_S = 0.1
# After this time a listing is answered as not ended. D-Bus clients wait 25 s by default.
_ANSWER_S = 20.0
# A listing that nobody has asked for this long is stopped.
_ABANDONED_S = 15.0


class BackupRuns:
    """Implements ports.Service. `changed` is called when something has finished in the
    background."""

    def __init__(
        self, runner: BackupRunner, pools: ThinPools, clock: Clock, changed: Callable[[], None]
    ) -> None:
        self._runner = runner
        self._pools = pools
        self._clock = clock
        self._changed = changed
        self._starting: dict[str, asyncio.Task[None]] = {}
        self._removing: dict[str, asyncio.Task[None]] = {}
        self._not_started: dict[str, RunStatus] = {}
        # Each listing's run, and when it was last asked for.
        self._listings: dict[Work, tuple[str, float]] = {}
        self._is_idle = False
        self.problems: dict[str, str] = {}

    def disks_changed(self) -> None:
        """Does nothing: backups use volumes."""

    async def introduce(self, inventory: HostInventory) -> HostInventory:
        return inventory

    async def stop(self) -> None:
        """Stops the background tasks. Runs continue."""
        await cancel_all(*self._starting.values(), *self._removing.values())

    def rest_s(self, most_s: float) -> float:
        return most_s if self._is_idle else min(most_s, _TICK_S)

    async def converge(
        self, desired: BackupsDesiredState | None, revision: int
    ) -> tuple[BackupsReportedState, int]:
        """Starts a run only when all others that are no longer wanted have stopped."""
        if desired is None:
            return BackupsReportedState(), 0
        if self._is_idle and not desired.runs and not self._listings:
            return BackupsReportedState(), revision
        self._forget_finished()
        found = {each.id: each for each in await self._runner.statuses()} | self._not_started
        wanted = {run.id: run for run in desired.runs}
        listed = {run for run, _ in self._listings.values()}
        for run in (found.keys() | self._starting.keys()) - wanted.keys() - listed:
            if run not in self._removing:
                self._removing[run] = self._spawn(self._remove(run))
        started = {run for run, status in found.items() if status.started}
        for run in sorted(wanted.keys() - started - self._starting.keys()):
            if not self._removing or wanted[run].work.operation is Operation.OPEN:
                self._starting[run] = self._spawn(self._start(wanted[run]))
        self._is_idle = not (found or wanted or listed or self._starting or self._removing)
        runs = tuple(found[run] for run in sorted(started & wanted.keys()))
        return BackupsReportedState(runs=runs), revision

    def _forget_finished(self) -> None:
        self._starting = {run: task for run, task in self._starting.items() if not task.done()}
        self._removing = {run: task for run, task in self._removing.items() if not task.done()}
        oldest_s = self._clock.monotonic_s() - _ABANDONED_S
        self._listings = {work: each for work, each in self._listings.items() if each[1] > oldest_s}

    def _spawn(self, coro: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        task = asyncio.create_task(coro, name="backup run")
        task.add_done_callback(lambda _: self._changed())
        return task

    async def _start(self, run: BackupRun) -> None:
        try:
            await self._runner.start(run.id, await self._input(run))
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"backup run {run.id}", raised)
            self._not_started[run.id] = RunStatus(
                id=run.id, ended=True, error_code=error.code, message=error.message, hint=error.hint
            )

    async def _input(self, run: BackupRun) -> RunInput:
        work = run.work
        if not work.device or work.volume is None:
            return RunInput(work=work)
        pool = PoolName(work.volume.id, run.epoch)
        mapped = await self._ranges(pool, work.device, None)
        try:
            changed = await self._ranges(pool, work.device, work.base) if work.base else ()
        except DeviceError as error:  # a lost base would otherwise fail every later backup too
            _log.warning("the backup of %s reads all data: %s", work.volume.name, error.message)
            return RunInput(work=msgspec.structs.replace(work, base=0), mapped=mapped)
        return RunInput(work=work, mapped=mapped, changed=changed)

    async def _ranges(
        self, pool: PoolName, device: int, since: int | None
    ) -> tuple[tuple[int, int], ...]:
        """Outlasts the comparisons that users request, which take minutes in a large pool."""
        deadline_s = self._clock.monotonic_s() + _BUSY_TIMEOUT_S
        while True:
            try:
                found = await self._pools.changed_ranges(pool, device, since)
            except BusyError:
                if self._clock.monotonic_s() >= deadline_s:
                    raise
                await self._clock.sleep(_TICK_S)
            else:
                return tuple((each.offset_bytes, each.length_bytes) for each in found)

    async def _remove(self, run: str) -> None:
        if (starting := self._starting.get(run)) is not None:
            starting.cancel()
            await asyncio.wait((starting,))
        try:
            await self._runner.remove(run)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"backup run {run}", raised)
            self.problems["a backup job cannot be stopped"] = error.message
            await self._clock.sleep(_RETRY_S)
        else:
            self.problems["a backup job cannot be stopped"] = ""
            self._not_started.pop(run, None)

    async def read_backups(self, work: Work) -> RunStatus:
        """Returns one page of a target's backups, or a status that has not ended, in which case
        the same request continues to wait. Listings do not wait for other work."""
        if work.operation is not Operation.LIST:
            raise InvalidError(f"{work.operation} is not a listing")
        deadline_s = self._clock.monotonic_s() + _ANSWER_S
        while work not in self._listings and len(self._listings) >= _LISTINGS_MAX:
            if self._clock.monotonic_s() >= deadline_s:
                raise BusyError("too many backup targets are being read", hint="try again soon")
            await self._clock.sleep(_LISTING_POLL_S)
        if work not in self._listings:
            new = BackupRun(id=f"list-{self._clock.new_token(8)}", work=work)
            self._listings[work] = new.id, self._clock.monotonic_s()
            self._starting[new.id] = self._spawn(self._start(new))
        return await self._wait(work, deadline_s)

    async def _wait(self, work: Work, deadline_s: float) -> RunStatus:
        run, _ = self._listings[work]
        while (now_s := self._clock.monotonic_s()) < deadline_s:
            if self._listings.get(work, ("",))[0] != run:
                break  # an equal request has taken the result
            self._listings[work] = run, now_s
            for status in (*await self._runner.statuses(), *self._not_started.values()):
                if status.id == run and status.ended:
                    self._listings.pop(work, None)
                    self._is_idle = False
                    return status
            await self._clock.sleep(_LISTING_POLL_S)
        return RunStatus(id=run)
