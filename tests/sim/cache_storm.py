"""Storms with write-back volumes, in which hosts lose power while their disks cache writes."""

import asyncio
import random
from collections.abc import Awaitable

from tests.sim.cache_invariant import watch_caches
from tests.sim.clone_storm import CloneStorm
from tests.sim.lossy_storm import LossyStorm
from tests.sim.served_storm import ServedStorm
from tests.sim.shared_storm import SharedStorm
from tests.sim.sharing import detach
from tests.sim.storm import Storm
from vastskyd.model.record import Record


class CacheStorm(Storm):
    """Programs pause between a write and its flush. A write counts as acknowledged once that has
    succeeded, so every later read checks that flushed writes survive. The final scrub checks that
    the legs are equal."""

    write_back = True

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.cluster.checker.before_flush = self._pause
        self._pauses = self.world.rng("pauses")

    def _pause(self) -> Awaitable[None]:
        return asyncio.sleep(self._pauses.choice((0.0, 0.3, 2.0, 8.0)))

    def _more(self) -> list[asyncio.Task[None]]:
        return [*super()._more(), self.cluster.spawn(self._cut_power())]

    async def _cut_power(self) -> None:
        """Hits one or two hosts, which may be back before their legs time out."""
        rng = self.world.rng("power")
        while True:
            await asyncio.sleep(rng.uniform(10, 30))
            if self.world.now_s() >= self.ends_s:
                return
            hosts = rng.sample(sorted(self.world.hosts), rng.choice((1, 1, 2)))
            for host in hosts:
                self.world.power_cut(host)
            await asyncio.sleep(rng.choice((0.1, 1.0, 7.0)))
            self.cluster.power_on(*hosts)


class LossyCacheStorm(CacheStorm, LossyStorm):
    pass


class CacheCloneStorm(CloneStorm):
    write_back = True


class ServedCacheStorm(ServedStorm):
    write_back = True


class SharedCacheStorm(SharedStorm, CacheStorm):
    first_users = 1

    async def _storm(self) -> None:
        watch_caches(self.cluster)
        await super()._storm()

    def _request(self, rng: random.Random, name: str) -> Record:
        """Volumes often return to a single user."""
        volume = self.cluster.state().volume_named(name)
        if volume is not None and len(volume.uses) > 1 and rng.random() < 0.5:
            return detach(rng.choice(volume.uses).node, name)
        return super()._request(rng, name)
