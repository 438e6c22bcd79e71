"""A storm of power cuts on attached parity volumes, aimed at writes, rebuilds and replays."""

import asyncio
import contextlib
import random

from tests.sim.parity import parity_arrays
from tests.sim.storm import NAMES, ParityStorm, next_request
from vastskyd.model.api import requests
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record

AIM_MAX_S = 10.0


class PowerStorm(ParityStorm):
    """Some disks are slow, so that the legs of a row are written at different times."""

    storm_s = 150.0

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.probabilities = {}
        self.world.reboot_s = None

    def _more(self) -> list[asyncio.Task[None]]:
        return [self.cluster.spawn(self._cut(number)) for number in range(1 + self.seed % 2)]

    async def _hands(self) -> None:
        rng = self.world.rng("hands")
        disks = [media for host in self.world.hosts.values() for media in host.media]
        while self.world.now_s() < self.ends_s:
            for media in disks:
                media.slow_s = rng.choice((0.0, 0.0, 0.02, 0.2))
            await asyncio.sleep(20)
        for media in disks:
            media.slow_s = 0.0

    async def _use(self, name: str) -> None:
        """Keeps one volume attached, and sometimes moves or converts it."""
        rng = self.world.rng(f"user:{name}")
        while name == NAMES[0] and self.world.now_s() < self.ends_s:
            with contextlib.suppress(TimeoutError, VastskyError):
                async with asyncio.timeout(30):
                    request = self._next_request(rng, name)
                    self.world.log(f"asks for {request}")
                    await self.cluster.job(await self.cluster.start_job(request))
            await asyncio.sleep(rng.uniform(0, 40) if self.cluster.owner(name) else 0.5)

    def _next_request(self, rng: random.Random, name: str) -> Record:
        cluster, head = self.cluster, NodeId(rng.choice(self.cluster.heads))
        if cluster.state().volume_named(name) is not None and not cluster.owner(name):
            return requests.AttachVolume(volume=name, head=head)
        request = next_request(cluster, rng, name, 2)
        is_kept = isinstance(
            request, requests.CreateVolume | requests.SetLayout | requests.ScrubVolume
        )
        return request if is_kept else requests.FailoverVolume(volume=name, head=head)

    async def _cut(self, number: int) -> None:
        rng = self.world.rng(f"cut:{number}")
        await asyncio.sleep(5)
        while self.world.now_s() < self.ends_s:
            await asyncio.sleep(rng.uniform(0, 20))
            await self._aim(rng)
            head = self.cluster.owner(NAMES[0])
            host = head if head and rng.random() < 0.5 else rng.choice(list(self.world.hosts))
            self.world.power_cut(host)
            await asyncio.sleep(rng.choice((1, 5, 15, 25, 45)))
            self.cluster.power_on(host)

    async def _aim(self, rng: random.Random) -> None:
        """Waits for a while until an array starts or syncs."""
        for _ in range(int(AIM_MAX_S / 0.05)):
            arrays = [a for host in self.cluster.heads for a in parity_arrays(self.cluster, host)]
            if any(not array.writable or array.sync_action != "idle" for array in arrays):
                break
            await asyncio.sleep(0.05)
        await asyncio.sleep(rng.choice((0.0, 0.01, 0.1, 1.0)) * rng.random())
