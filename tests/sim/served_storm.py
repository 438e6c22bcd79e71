"""A storm during which volumes are mounted, exported, and given each other's addresses and units.

The fakes check that no address or unit is used twice on a head, and that no I/O fails while clients
can reach a volume. Afterwards exactly the wanted services run.
"""

import asyncio
import contextlib
import random

from tests.sim.cross.scenario import IQN
from tests.sim.served import OTHER_UNIT, UNIT, WITH_UNITS
from tests.sim.storm import CALM_S, NAMES, Storm
from vastskyd.model.api import requests
from vastskyd.model.errors import VastskyError
from vastskyd.model.record import Record

_ADDRESSES = ("", "192.0.2.10/24", "192.0.2.11/24")


class ServedStorm(Storm):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.cluster.tuning = WITH_UNITS

    def _more(self) -> list[asyncio.Task[None]]:
        for member in self.cluster.members.values():
            member.retune(self.cluster.policy, WITH_UNITS)
        return [self.cluster.spawn(self._serve(name)) for name in NAMES]

    async def _serve(self, name: str) -> None:
        rng = self.world.rng(f"serve:{name}")
        while self.world.now_s() < self.ends_s:
            await asyncio.sleep(rng.uniform(0, 6))
            with contextlib.suppress(VastskyError, TimeoutError):
                async with asyncio.timeout(10):
                    await self.cluster.ask(_next_request(rng, name))
            for host in self.world.hosts.values():
                for steps in host.kernel.steps.values():
                    steps.running &= rng.random() < 0.9

    async def _calm(self) -> None:
        await self.cluster.until("all jobs end", CALM_S, self._idle)
        await self.cluster.until("exactly the wanted services run", CALM_S, self._is_as_wanted)
        await super()._calm()
        assert not any(host.kernel.served for host in self.world.hosts.values())

    def _is_as_wanted(self) -> bool:
        wanted = {
            (head, volume.id): (volume.serving, True)
            for volume in self.cluster.state().volumes.values()
            if volume.serving is not None and (head := self.cluster.owner(volume.name))
        }
        running = {
            (name, volume): (served.serving, host.kernel.steps[volume].running)
            for name, host in self.world.hosts.items()
            for volume, served in host.kernel.served.items()
            if host.kernel.steps[volume].reachable
        }
        return running == wanted


def _next_request(rng: random.Random, name: str) -> Record:
    address, drawn = rng.choice(_ADDRESSES), rng.random()
    addressing = {"address": address, "no_address": not address}
    if drawn < 0.15:
        return requests.StopServing(volume=name)
    if drawn < 0.3:
        return requests.ServeVolume(volume=name, initiators=(IQN,), **addressing)
    units = tuple(rng.sample((UNIT, OTHER_UNIT), rng.randrange(2)))
    return requests.ServeMount(
        volume=name, units=units, no_units=not units, mkfs=rng.random() < 0.3, **addressing
    )


run = ServedStorm.run_seed
