"""A storm in which volumes are cloned, and the clones used and deleted."""

import asyncio
import random
from functools import partial

from msgspec.structs import replace

from tests.sim.storm import CALM_S, GRAINS, NAMES, ParityStorm, Storm, carry_out
from vastskyd.model.api import requests
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

CLONES = ("a", "b")


class CloneStorm(Storm):
    disk_bytes = 768 * MIB

    def _more(self) -> list[asyncio.Task[None]]:
        self.least: dict[str, dict[int, int]] = {}
        return [self.cluster.spawn(self._clone(name)) for name in CLONES]

    async def _clone(self, name: str) -> None:
        """Somebody who tries things out on clones, and throws them away."""
        rng = self.world.rng(f"clone:{name}")
        while self.world.now_s() < self.ends_s:
            await asyncio.sleep(rng.uniform(0, 10))
            try:
                async with asyncio.timeout(rng.uniform(5, 60)):
                    await self._use_clone(name, rng)
            except TimeoutError:
                self.world.log("asks no longer")
            except VastskyError as error:
                self.world.log(f"is answered: {error.message}")

    async def _use_clone(self, name: str, rng: random.Random) -> None:
        cluster = self.cluster
        if await cluster.find(name) is None:
            source = rng.choice(NAMES)
            cluster.checker.forget(name)
            self.least[name] = cluster.checker.snapshots.acknowledged(source)
            request = requests.CloneVolume(volume=source, name=name, copies=rng.choice((0, 1, 2)))
            is_larger = self.world.rng(f"larger:{name}:{self.world.now_s()}").random() < 0.5
            if is_larger:
                size_bytes = (await cluster.volume(source)).size_bytes + 2 * MIB + 512
                request = replace(request, size_bytes=size_bytes, for_guest=True)
            self.world.log(f"asks for {request}")
            await cluster.start_job(request)
            if is_larger:
                await cluster.start_job(
                    requests.GrowVolume(volume=name, size_bytes=size_bytes + MIB)
                )
        elif cluster.owner(name):
            await carry_out(cluster, requests.DetachVolume(volume=name))
            if rng.random() < 0.3:
                await carry_out(cluster, requests.DeleteVolume(volume=name))
            return
        head = rng.choice(cluster.heads)
        await carry_out(cluster, requests.AttachVolume(volume=name, head=NodeId(head)))
        if cluster.attached_on(name) != head:
            return
        self._learn(name)
        for _ in range(rng.randrange(20)):
            number = rng.randrange(GRAINS)
            await cluster.checker.write(head, name, number)
            await cluster.checker.read(head, name, rng.randrange(GRAINS))

    def _learn(self, name: str) -> None:
        """From its first attachment on, a clone has something between what its source had when it
        was asked for, and now."""
        least = self.least.pop(name, None)
        if least is None:
            return
        checker = self.cluster.checker
        for number in range(GRAINS):
            grain = checker.grain(name, number)
            grain.acked = least.get(number, 0)
            grain.maybe |= set(range(grain.acked, checker.last_tag + 1))

    async def _mend(self) -> None:
        """All clones become whole, also without a user. Then they are deleted."""
        cluster = self.cluster
        for name in NAMES:
            view = await cluster.find(name)
            if view is not None and "detach it and attach it again" in view.message:
                await cluster.until(f"{name} is detached", CALM_S, partial(self._detached, name))
        await cluster.until("all jobs end", CALM_S, self._idle)
        for name in CLONES:
            if await cluster.find(name) is None:
                continue
            await cluster.until(f"{name} is detached", CALM_S, partial(self._detached, name))
            for head in cluster.heads:
                await cluster.attach(name, head)
                self._learn(name)
                await cluster.checker.read_all(head, name)
                is_redundant = partial(cluster.redundant, name)
                await cluster.until(f"{name} is redundant", CALM_S, is_redundant)
                await cluster.checker.read_all(head, name)
                await cluster.until(f"{name} is detached", CALM_S, partial(self._detached, name))
            await cluster.delete(name)

    async def _detached(self, name: str) -> bool:
        """A request that nobody waits for any more may still use it."""
        await carry_out(self.cluster, requests.DetachVolume(volume=name))
        return not self.cluster.owner(name)


class ParityCloneStorm(ParityStorm, CloneStorm):
    pass


run = CloneStorm.run_seed
