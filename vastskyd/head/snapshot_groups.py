"""Creates the snapshots of several volumes at one instant.

Each member runs its own step, and waits for the others at every stage. A group pauses its volumes
only once: if that fails, the manager deletes its snapshots.
"""

import asyncio
from collections import defaultdict
from functools import lru_cache

from vastskyd.head.planning.pool_actions import TakeStep, ThinDeviceError
from vastskyd.model.cluster.pools import GroupMember
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import VastskyError
from vastskyd.ports.host import Clock
from vastskyd.ports.thin_pools import ThinPools

# A member that was written back longer ago may have too much dirty data for a short freeze.
_FRESH_S = 5.0
# Longer than a commit or a suspend may take, so that the slow member's error is reported.
_STAGE_S = 6.0
_REMEMBERED = 256


class _Attempt:
    def __init__(self, group: tuple[GroupMember, ...]) -> None:
        self.stages: dict[str, asyncio.Barrier] = defaultdict(lambda: asyncio.Barrier(len(group)))
        self.failure = ""
        self.written_s: dict[PoolName, float] = {}
        self.is_refreshed = False


class SnapshotGroups:
    def __init__(self, pools: ThinPools, clock: Clock) -> None:
        self._clock = clock
        self._pools = pools
        self._attempt = lru_cache(_REMEMBERED)(_Attempt)

    async def take(self, action: TakeStep) -> bool:
        """Advances one member's step, and returns whether it made progress. It does not wait for
        the write-backs of others, because the head must extend the member's pool meanwhile."""
        attempt = self._attempt(action.group)
        if attempt.failure or not action.volume:
            raise ThinDeviceError(attempt.failure or "its head has restarted", action.step.number)
        if action.pool not in attempt.written_s:
            await self._write_back(attempt, action)
            return True
        return len(attempt.written_s) == len(action.group) and await self._pause(attempt, action)

    async def _write_back(self, attempt: _Attempt, action: TakeStep) -> None:
        """If the last member is late, all are written back once more, now at the same time."""
        await self._pools.write_back(action.pool, action.step, action.volume)
        now_s = attempt.written_s[action.pool] = self._clock.monotonic_s()
        is_stale = now_s - min(attempt.written_s.values()) > _FRESH_S
        if len(attempt.written_s) == len(action.group) and is_stale and not attempt.is_refreshed:
            attempt.written_s, attempt.is_refreshed = {}, True

    async def _pause(self, attempt: _Attempt, action: TakeStep) -> bool:
        has_begun = False

        async def meet(stage: str) -> None:
            nonlocal has_begun
            async with asyncio.timeout(_STAGE_S):
                await attempt.stages[stage].wait()
            has_begun = True

        try:
            await self._pools.take_in_group(action.pool, action.step, action.volume, meet)
        except (TimeoutError, VastskyError) as error:
            if has_begun:
                attempt.failure = attempt.failure or str(error) or "a volume did not pause in time"
                raise ThinDeviceError(attempt.failure, action.step.number) from error
            attempt.written_s.pop(action.pool, None)
            attempt.is_refreshed = False
            if isinstance(error, VastskyError):
                raise
        return has_begun
