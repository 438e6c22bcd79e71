"""Follows the volumes whose queued writes this head must not release.

Their attachments have ended, but a user that cannot be killed would see the writes succeed.
"""

import asyncio
import logging
from collections.abc import Iterable
from typing import NamedTuple

from vastskyd.head.planning.actions import DeviceAction, EndWriters
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import UnstoppableError, VastskyError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.model.state.reported_state import WithheldWrites
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

# Each search reads the open files of all processes.
SEARCH_AGAIN_S = 5.0
_SLOW_SEARCH_S = 1.0


class _Refusal(NamedTuple):
    volume: VolumeId
    users: str
    repeat_s: float


class Withheld:
    def __init__(self, kernel: Kernel, clock: Clock) -> None:
        self._kernel = kernel
        self._clock = clock
        self._refusals: dict[str, _Refusal] = {}  # by the name of the device

    async def end_writers(self, volume: VolumeId, action: EndWriters) -> None:
        """Runs the action, and records its outcome."""
        try:
            await self._search(action)
        except UnstoppableError as error:
            repeat_s = self._clock.monotonic_s() + SEARCH_AGAIN_S
            self._refusals[action.dm_name] = _Refusal(volume, error.users, repeat_s)
            raise
        except VastskyError as error:
            users = f"an unknown user, since the search has failed ({error.message:.500})"
            self._refusals[action.dm_name] = _Refusal(volume, users, 0.0)
            raise
        if self._refusals.pop(action.dm_name, None):
            log.info("%s has no more users that cannot be killed", action.dm_name)

    async def _search(self, action: EndWriters) -> None:
        """Frees the local legs' extents if the search fails or is slow."""
        search = asyncio.create_task(action.run(self._kernel))
        try:
            await asyncio.wait((search,), timeout=_SLOW_SEARCH_S)
            if not search.done() or search.exception():
                for leg in action.local:
                    await self._park(leg)
            await search
        finally:
            await cancel_all(search)

    async def _park(self, leg: LegName) -> None:
        try:
            await self._kernel.dm.park_leg(leg)
        except VastskyError as error:  # a hung disk must not hide the result of the search
            log.warning("%s", error.message)

    def postpones(self, actions: Iterable[DeviceAction]) -> bool:
        """Returns whether these actions were refused too recently to repeat them."""
        searches = (each.dm_name for each in actions if isinstance(each, EndWriters))
        refusals = filter(None, map(self._refusals.get, searches))
        return any(each.repeat_s > self._clock.monotonic_s() for each in refusals)

    def amend(self, spec: VolumeSpec, plan: Plan, observed: ObservedDevices) -> Plan:
        """Lets a detach end if all of the volume's devices are those of an earlier attachment."""
        if spec.attached or spec.id not in self.volumes():
            return plan
        return plan if spec.epoch in observed.epochs(spec.id) else Plan(plan.actions, None)

    def forget_removed(self, observed: ObservedDevices) -> None:
        if self._refusals:
            present = {*observed.volume_ids(), *(use.volume for use in observed.uses)}
            self._refusals = {
                name: each
                for name, each in self._refusals.items()
                if each.volume in present or not observed.covers(each.volume)
            }

    def volumes(self) -> set[VolumeId]:
        return {each.volume for each in self._refusals.values()}

    def report(self) -> tuple[WithheldWrites, ...]:
        users = {each.volume: each.users for each in self._refusals.values()}
        return tuple(WithheldWrites(volume=each, users=users[each]) for each in sorted(users))
