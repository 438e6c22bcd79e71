"""Reads the only source of a resync ahead of md, if its media errors reach md without a mask.

When md meets such an error, it writes garbage over that block of the returning leg, which may be
the last good copy (drivers/md/raid1.c, sync_request_write). It skips blocks that are logged.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from vastskyd.head.planning.actions import AddMember
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.lost_blocks import Resync, unmasked_resync
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.model.state.reported_state import LegCondition, LegStatus, VolumeStatus
from vastskyd.ports.host import Clock
from vastskyd.ports.md import Md
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# The segment has no redundancy meanwhile.
_CHECK_MAX_S = 300.0
_BLOCKS_MAX = 64
_REPORTED_AFTER_S = 2.0
_LOG_POLL_S = 0.1


@dataclass
class _Check:
    task: asyncio.Task[None]
    began_s: float


class SourceChecks:
    """`run_alone` is that of the Scrubber. `changed` is called with an extent after each step."""

    def __init__(
        self,
        md: Md,
        clock: Clock,
        run_alone: Callable[[str, Callable[[], Awaitable[None]]], None],
        changed: Callable[[str], None],
    ) -> None:
        self._md = md
        self._clock = clock
        self._run_alone = run_alone
        self._changed = changed
        self.checks: dict[VolumeId, dict[ExtentId, _Check]] = {}

    async def stop(self) -> None:
        await cancel_all(*(check.task for of in self.checks.values() for check in of.values()))

    def forget(self, volume: VolumeId) -> None:
        for check in self.checks.pop(volume, {}).values():
            check.task.cancel()

    def amend(self, volume: VolumeSpec, plan: Plan, observed: ObservedDevices) -> Plan:
        """Returns the plan without the legs whose source is being read."""
        before, checks = self.checks.get(volume.id, {}), {}
        for add in (each for each in plan.actions if isinstance(each, AddMember)):
            if resync := unmasked_resync(volume, add, observed):
                known = before.pop(add.extent, None)
                check = checks[add.extent] = known or self._begin(resync)
                if not check.task.done():
                    plan = replace(plan, actions=tuple(a for a in plan.actions if a is not add))
        self.forget(volume.id)
        if checks:
            self.checks[volume.id] = checks
        return plan

    def with_progress(self, status: VolumeStatus) -> VolumeStatus:
        """Reports a long check as part of the resync, so that its leg is not replaced as stuck."""
        if not (checks := self.checks.get(status.id)):
            return status
        since_s = self._clock.monotonic_s() - _REPORTED_AFTER_S

        def shown(leg: LegStatus) -> LegStatus:
            check = checks.get(leg.extent)
            is_long = check and not check.task.done() and check.began_s < since_s
            return replace(leg, condition=LegCondition.RECOVERING) if is_long else leg

        segments = (replace(each, legs=tuple(map(shown, each.legs))) for each in status.segments)
        return replace(status, segments=tuple(segments))

    def _begin(self, resync: Resync) -> _Check:
        task = asyncio.create_task(self._check(resync))
        task.add_done_callback(lambda _: self._changed(resync.add.extent))
        return _Check(task, self._clock.monotonic_s())

    async def _check(self, resync: Resync) -> None:
        add, source, path, _ = resync
        what, found = f"read the source of leg {add.extent}", 0
        start: int | None = 0
        try:
            async with asyncio.timeout(_CHECK_MAX_S):
                while start is not None and found < _BLOCKS_MAX:
                    start, bad = await self._md.read_source(add.array, source, path, add.leg, start)
                    found, logged = found + (bad is not None), asyncio.Event()
                    while bad is not None and not logged.is_set():
                        self._run_alone(add.array, partial(self._log, resync, bad, logged))
                        await self._clock.sleep(_LOG_POLL_S)
                    self._changed(add.extent)
        except TimeoutError:
            log.info("%s: stopped after %d s", what, _CHECK_MAX_S)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.warning("%s: %s", what, as_vastsky_error(what, raised).message)

    async def _log(self, resync: Resync, at: int, logged: asyncio.Event) -> None:
        add, source, path, size_bytes = resync
        try:
            await self._md.hold_writes(add.array, 0, size_bytes)
            await self._md.log_unreadable(add.array, source, path, at)
        finally:
            logged.set()
