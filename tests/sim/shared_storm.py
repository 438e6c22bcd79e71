"""Storms with shared volumes. Programs keep them open on all users, and must see no I/O error
unless they are killed, or the volume itself has failed."""

import asyncio
import contextlib
import random
from functools import partial

from msgspec.structs import replace

from tests.sim.lossy_storm import LossyStorm
from tests.sim.sharing import Program, attach, detach, device_of, move
from tests.sim.storm import CALM_S, GRAINS, NAMES, ParityStorm, Storm
from vastskyd.model.api import requests
from vastskyd.model.cluster.uses import UseState
from vastskyd.model.device_names import UseName
from vastskyd.model.errors import NoSpaceError, VastskyError
from vastskyd.model.record import Record


class SharedStorm(Storm):
    storm_s = 120.0
    first_users = 2

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._programs: list[Program] = []
        self._is_over = False

    async def _storm(self) -> None:
        """The first volume is in use from the start."""
        rng, name = self.world.rng("start"), NAMES[0]
        with contextlib.suppress(NoSpaceError):  # it may have more copies than there are hosts
            await self.cluster.do(self._request(rng, name))
            for host in self.cluster.heads[: self.first_users]:
                await self.cluster.do(attach(host, name, also=True))
        await super()._storm()

    def _more(self) -> list[asyncio.Task[None]]:
        return [*super()._more(), self.cluster.spawn(self._restart_guests())]

    async def _restart_guests(self) -> None:
        """Cuts a host off, and takes a volume from it."""
        rng = self.world.rng("guests")
        while self.world.now_s() + 60 < self.ends_s and len(self.cluster.heads) > 1:
            await asyncio.sleep(rng.uniform(5, 40))
            old, new = rng.sample(self.cluster.heads[:2], 2)
            self.world.partition(old)
            await asyncio.sleep(rng.uniform(6, 10))
            with contextlib.suppress(TimeoutError, VastskyError):
                async with asyncio.timeout(rng.uniform(1, 10)):
                    # The job fails if the storm detaches the volume meanwhile.
                    await self.cluster.job(await self.cluster.start_job(attach(new, NAMES[0])))
            self.world.heal()

    def _request(self, rng: random.Random, name: str) -> Record:
        usual, host = super()._request(rng, name), rng.choice(self.cluster.heads)
        if isinstance(usual, requests.CreateVolume):
            return replace(usual, shared=True, thin=rng.random() < 0.4)
        if not self.cluster.owner(name):
            return usual
        also = attach(host, name, also=True)
        return rng.choice(
            (usual, also, also, move(host, name), move(host, name), detach(host, name))
        )

    async def _program(self, name: str, number: int) -> None:
        """Runs programs, one after the other, on one of the first three heads."""
        cluster, rng = self.cluster, self.world.rng(f"program:{name}:{number}")
        if number >= len(cluster.heads):
            return
        host, grains = cluster.heads[number], range(number, GRAINS, 3)
        own_reads = any(self.world.hosts[each].media for each in cluster.heads)
        while not self._is_over:
            if self._is_user(host, name):
                program = Program(cluster, host, grains, name, pause_s=0.3, own_reads=own_reads)
                program.may_fail = partial(self._may_fail, name)
                self._programs.append(program)
                await asyncio.sleep(rng.uniform(2, 40))
                program.ask_to_stop()
                await program.ended()
                await asyncio.sleep(rng.uniform(0, 6))
            await asyncio.sleep(0.2)

    def _is_user(self, host: str, name: str) -> bool:
        volume, device = (
            self.cluster.state().volume_named(name),
            device_of(self.cluster, host, name),
        )
        return (
            volume is not None
            and device is not None
            and any(
                (use.node, use.state) == (host, UseState.ATTACHED)
                and device.uuid == UseName(volume.id, use.number).dm_uuid()
                for use in volume.uses
            )
        )

    def _may_fail(self, name: str) -> bool:
        """A volume without redundancy returns errors while its disk is pulled."""
        volume = self.cluster.state().volume_named(name)
        return volume is None or any(len(each.in_sync()) < 2 for each in volume.segments)

    async def _calm(self) -> None:
        cluster = self.cluster
        self._is_over = True
        for program in self._programs:
            await program.stop(CALM_S)
        await cluster.until("all jobs end", CALM_S, self._idle)
        for name in NAMES:
            await cluster.until(f"{name} has settled", CALM_S, partial(self._has_settled, name))
            view = await cluster.find(name)
            if view is not None and view.users and "attach it again" not in view.message:
                for user in view.users:
                    await cluster.checker.read_all(user.node, name)
            if view is not None:
                await cluster.detach(name)
        await super()._calm()

    async def _has_settled(self, name: str) -> bool:
        view = await self.cluster.find(name)
        if view is None or not view.head or "attach it again" in view.message:
            return True
        return {view.attachment, *(user.state for user in view.users)} == {"attached"}


class LossySharedStorm(SharedStorm, LossyStorm):
    pass


class SharedParityStorm(SharedStorm, ParityStorm):
    pass
