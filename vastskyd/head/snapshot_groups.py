"""Creates the snapshots of several volumes at one instant.

Each member runs its own step, and waits for the others at every stage. A group pauses its volumes
only once: if that fails, the manager deletes its snapshots.
"""

import asyncio
from collections import defaultdict
from functools import lru_cache

from vastskyd.head.planning.pool_actions import TakeStep, ThinDeviceError
from vastskyd.model.cluster.pools import GroupMember
from vastskyd.model.errors import VastskyError
from vastskyd.ports.thin_pools import ThinPools

# Longer than the interval between passes, so that members that are ready meet.
_READY_S = 2.0
# Longer than a suspend may take, so that the slow member's error is reported.
_STAGE_S = 6.0
_REMEMBERED = 256


class _Attempt:
    def __init__(self, group: tuple[GroupMember, ...]) -> None:
        self.stages: dict[str, asyncio.Barrier] = defaultdict(lambda: asyncio.Barrier(len(group)))
        self.failure = ""


class SnapshotGroups:
    def __init__(self, pools: ThinPools) -> None:
        self._pools = pools
        self._attempt = lru_cache(_REMEMBERED)(_Attempt)

    async def take(self, action: TakeStep) -> bool:
        """Runs one member's step. Returns False if other members are not ready for it."""
        attempt, has_begun = self._attempt(action.group), False

        async def meet(stage: str) -> None:
            nonlocal has_begun
            async with asyncio.timeout(_STAGE_S if has_begun else _READY_S):
                await attempt.stages[stage].wait()
            has_begun = True

        if attempt.failure or not action.volume:
            raise ThinDeviceError(attempt.failure or "its head has restarted", action.step.number)
        try:
            await self._pools.take_in_group(action.pool, action.step, action.volume, meet)
        except (TimeoutError, VastskyError) as error:
            if has_begun:
                attempt.failure = attempt.failure or str(error) or "a volume did not pause in time"
                raise ThinDeviceError(attempt.failure, action.step.number) from error
            if isinstance(error, VastskyError):
                raise
        return has_begun
