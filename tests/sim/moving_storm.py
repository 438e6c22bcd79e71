"""Storms in which legs keep moving: between classes, to heads, and to even out the disks."""

import asyncio
import contextlib
import random

import msgspec

from tests.sim.cache_storm import CacheStorm
from tests.sim.lossy_storm import LossyStorm
from tests.sim.moves import add_disk, all_extents
from tests.sim.storm import CALM_S, NAMES, ParityStorm, Storm
from vastskyd.manager.rules.legs.balance import MOVING_JOBS
from vastskyd.manager.state.space.marks import has_marks
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import VastskyError
from vastskyd.model.record import Record
from vastskyd.simulator.kernel.write_cache import Media

CLASSES = ("ssd", "hdd")


class MovingStorm(Storm):
    """Each storage host has a disk of either class. Copying is slow enough for faults to hit it."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.cluster.policy = msgspec.structs.replace(
            self.cluster.policy,
            local_copy_delay_s=3.0,
            sync_rate_min_kib_s=8192,
            sync_rate_max_kib_s=8192,
        )
        for manager in self.cluster.managers:
            self.world.kill_daemon(manager)

    async def _storm(self) -> None:
        for host in self.world.hosts.values():
            if host.media:
                await add_disk(self.cluster, host.name, rotational=True)
        await super()._storm()

    def _more(self) -> list[asyncio.Task[None]]:
        return [*super()._more(), self.cluster.spawn(self._keep_moving())]

    async def _keep_moving(self) -> None:
        rng = self.world.rng("moves")
        while self.world.now_s() < self.ends_s:
            await asyncio.sleep(rng.uniform(0.5, 6))
            if self.lost:
                continue
            request = self._next_move(rng)
            self.world.log(f"asks for {request}")
            with contextlib.suppress(VastskyError, TimeoutError):
                async with asyncio.timeout(10):
                    await self.cluster.ask(request)

    def _next_move(self, rng: random.Random) -> Record:
        state, name, drawn = self.cluster.state(), rng.choice(NAMES), rng.random()
        if drawn < 0.45:
            return requests.SetVolumeClass(volume=name, disk_class=rng.choice((*CLASSES, "")))
        if drawn < 0.6:
            return requests.SetLocalCopy(volume=name, local_copy=rng.random() < 0.8)
        if drawn < 0.7 and state.disks:
            disk = rng.choice(sorted(state.disks))
            return requests.SetDiskClass(disk=disk, disk_class=rng.choice(CLASSES))
        if drawn < 0.8 and (jobs := self._moving_jobs()):
            return requests.CancelJob(job=rng.choice(jobs))
        return requests.Rebalance()

    def _moving_jobs(self) -> list[str]:
        jobs = self.cluster.state().jobs.values()
        return [job.id for job in jobs if job.kind in MOVING_JOBS and job.state is JobState.RUNNING]

    async def _mend(self) -> None:
        """Gives the disks their classes back, so that every requested move is possible."""
        await super()._mend()
        cluster = self.cluster
        for host in self.world.hosts.values():
            for media in filter(self._is_known, host.media):
                name = f"{host.name}:/dev/disk/by-id/{media.serial}"
                request = requests.SetDiskClass(disk=name, disk_class=CLASSES[media.rotational])
                await cluster.until(f"{name} is known", CALM_S, lambda r=request: self._asks(r))
        for job in self._moving_jobs():
            with contextlib.suppress(VastskyError, TimeoutError):
                async with asyncio.timeout(CALM_S):
                    await cluster.job(cluster.state().jobs[job])
            await self._give_up_if_impossible(job)

    def _is_known(self, media: Media) -> bool:
        return True

    async def _asks(self, request: Record) -> bool:
        try:
            await self.cluster.ask(request)
        except VastskyError:
            return False
        return True

    async def _give_up_if_impossible(self, job: str) -> None:
        """The volume may have got a single copy meanwhile, or more than its class has disks for."""
        (shown,) = (await self.cluster.ask(requests.ShowJob(job=job))).jobs
        if shown.state is JobState.RUNNING:
            reasons = ("single copy", "class lacks disks", "has failed 3 times")
            assert any(reason in shown.message for reason in reasons), shown
            await self.cluster.ask(requests.CancelJob(job=job))

    async def _calm(self) -> None:
        cluster = self.cluster
        await cluster.until("all jobs end", CALM_S, self._idle)
        await asyncio.sleep(CALM_S / 2)  # for repairs and local copies
        await cluster.do(requests.Rebalance(), CALM_S)
        assert not any(map(has_marks, cluster.state().volumes.values()))
        before = all_extents(cluster)
        await cluster.do(requests.Rebalance(), CALM_S)
        assert all_extents(cluster) == before, "a second run has moved legs"
        await super()._calm()


class LossyMovingStorm(MovingStorm, LossyStorm):
    def _is_known(self, media: Media) -> bool:
        """The rebuilt records lack an empty disk that was unplugged at the time."""
        return any(disk.serial == media.serial for disk in self.cluster.state().disks.values())


class ParityMovingStorm(MovingStorm, ParityStorm):
    pass


class CacheMovingStorm(MovingStorm, CacheStorm):
    pass
