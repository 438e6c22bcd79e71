"""Storms in which commands name several disks, nodes or volumes, and clocks are stepped."""

import asyncio
import contextlib
import random
from collections.abc import Sequence

import msgspec

from tests.sim.cache_storm import CacheStorm
from tests.sim.moves import add_disk
from tests.sim.storm import CALM_S, NAMES, ParityStorm, Storm
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import EVACUATING
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.errors import VastskyError
from vastskyd.model.record import Record
from vastskyd.simulator.kernel.disks import FAILING, WELL

STEPS_S = (5.0, 300.0, 3600.0, 3 * 86_400.0)
# The requests that need no bookkeeping by the programs that verify the data.
_FOR_ALL_VOLUMES = (
    requests.AttachVolume,
    requests.DetachVolume,
    requests.FailoverVolume,
    requests.ScrubVolume,
    requests.SetCopies,
    requests.SetLayout,
    requests.SetVolumeTransport,
)


def several[T](rng: random.Random, objects: Sequence[T]) -> list[T]:
    return rng.sample(objects, rng.randint(min(2, len(objects)), len(objects)))


class BulkStorm(Storm):
    """Each disk gets a successor, so that all of the old ones can be emptied. The clocks stay wrong
    after the storm."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.cluster.policy = msgspec.structs.replace(
            self.cluster.policy, sync_rate_min_kib_s=8192, sync_rate_max_kib_s=8192
        )
        for manager in self.cluster.managers:
            self.world.kill_daemon(manager)
        self._old = [media for host in self.world.hosts.values() for media in host.media]

    async def _storm(self) -> None:
        for host in self.world.hosts.values():
            for _ in range(len(host.media)):
                await add_disk(self.cluster, host.name)
        await super()._storm()

    def _more(self) -> list[asyncio.Task[None]]:
        return [*super()._more(), *map(self.cluster.spawn, (self._command(), self._step_clocks()))]

    async def _step_clocks(self) -> None:
        rng = self.world.rng("clocks")
        while self.world.now_s() < self.ends_s:
            await asyncio.sleep(rng.uniform(1, 20))
            step_s = rng.choice((-1, 1)) * rng.choice(STEPS_S)
            for name in several(rng, list(self.world.hosts)):
                self.world.log(f"the clock of {name} is stepped by {step_s:+.0f} s")
                self.world.hosts[name].skew_s += step_s

    async def _command(self) -> None:
        rng = self.world.rng("bulk")
        await asyncio.sleep(rng.uniform(0, 25))  # so that there are legs to move
        while self.world.now_s() < self.ends_s:
            for request in self._next_requests(rng):
                self.world.log(f"asks for {request}")
                with contextlib.suppress(VastskyError, TimeoutError):
                    async with asyncio.timeout(10):
                        await self.cluster.ask(request)
            await asyncio.sleep(rng.uniform(0.5, 10))

    def _next_requests(self, rng: random.Random) -> Sequence[Record]:
        state, drawn = self.cluster.state(), rng.random()
        media, nodes = several(rng, self._old), several(rng, sorted(state.nodes))
        serials = {each.serial for each in media}
        disks = [disk.id for disk in state.disks.values() if disk.serial in serials]
        if drawn < 0.2:
            return [requests.RetireDisk(disk=disk) for disk in disks]
        if drawn < 0.35:
            undo = rng.random() < 0.3
            return [requests.FailDisk(disk=disk, undo=undo) for disk in disks]
        if drawn < 0.45:
            self.world.log(f"SMART predicts the failure of {sorted(serials)}")
            for each in media:
                each.smart = FAILING
            return []
        if drawn < 0.55:
            return [requests.CancelJob(job=job) for job in several(rng, self._retirements())]
        if drawn < 0.7:
            empty = rng.random() < 0.7
            return [requests.MaintainNode(node=node, empty=empty) for node in nodes[:2]]
        if drawn < 0.8:
            return [requests.ResumeNode(node=node) for node in nodes]
        request = self._request(rng, rng.choice(NAMES))
        names = NAMES if isinstance(request, _FOR_ALL_VOLUMES) else ()
        return [msgspec.structs.replace(request, volume=name) for name in names]

    def _retirements(self) -> list[str]:
        jobs = self.cluster.state().jobs.values()
        return [j.id for j in jobs if j.kind is JobKind.RETIRE and j.state is JobState.RUNNING]

    async def _mend(self) -> None:
        """Waits until only single copies are left on the evacuated disks, and then keeps these."""
        await super()._mend()
        cluster = self.cluster
        for node in list(cluster.state().nodes):
            await cluster.ask(requests.ResumeNode(node=node))
        await cluster.until("the evacuated disks are empty", CALM_S, self._is_evacuated)
        for media in self._old:
            media.smart = WELL
        for job in self._retirements():
            with contextlib.suppress(VastskyError):
                await cluster.ask(requests.CancelJob(job=job))

    def _is_evacuated(self) -> bool:
        state = self.cluster.state()
        return not any(
            LAYOUTS[volume.layout_of(segment)].redundant
            for disk in state.disks.values()
            if disk.state in EVACUATING
            for volume, segment, _ in state.legs_on(disk.id)
        )


class ParityBulkStorm(BulkStorm, ParityStorm):
    pass


class CacheBulkStorm(BulkStorm, CacheStorm):
    pass
