"""A storm in which the records are lost, from SQLite or etcd, and rebuilt as soon as possible."""

import asyncio
import contextlib

from tests.sim.storm import CALM_S, NAMES, STORM_S, ParityStorm, Storm
from vastskyd.model.api import requests
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId


class LossyStorm(Storm):
    """Nothing is ever gone on without: what is missing is waited for."""

    def _more(self) -> list[asyncio.Task[None]]:
        return [self.cluster.spawn(self._lose())]

    async def _lose(self) -> None:
        rng = self.world.rng("loss")
        await asyncio.sleep(rng.uniform(5, STORM_S - 10))
        self.lost = True
        self.world.log("the records are lost")
        for manager in self.cluster.managers:
            self.world.kill_daemon(manager)
        self.cluster.records.lose()
        self.world.shared.opening += 1  # a late commit must not bring some records back
        while self.lost:
            await asyncio.sleep(rng.uniform(1, 10))
            await self._try()

    async def _try(self) -> bool:
        try:
            async with asyncio.timeout(30):
                await self.cluster.ask(requests.FinishRecovery())
        except VastskyError as error:
            self.world.log(f"recovery: {error.message}")
            self.lost = not self.cluster.state().cluster
        except TimeoutError:
            self.lost = not self.cluster.state().cluster
        else:
            self.lost = False
        return not self.lost

    async def _mend(self) -> None:
        """Hosts that nobody spoke of, and that were away, are taken in."""
        cluster = self.cluster
        await cluster.until("there are records", CALM_S, lambda: not self.lost)
        # No disk tells, so the administrator does.
        await cluster.ask(requests.SetCopiesApart(copies_apart=self.copies_apart))
        nodes = cluster.state().nodes
        if not all(
            NodeId(name) in nodes and not nodes[NodeId(name)].unseen for name in self.world.hosts
        ):
            with contextlib.suppress(VastskyError):
                await cluster.ask(requests.BeginRecovery())
            await cluster.until("all is taken in", CALM_S, self._try)
        await self._delete_again()

    async def _delete_again(self) -> None:
        """A volume whose disks were all away when it was deleted is back, if the records were lost
        before they heard of it. Another may have got its name meanwhile."""
        for volume in list(self.cluster.state().volumes.values()):
            if volume.name not in NAMES:
                await self.cluster.delete(volume.name)


class LossyParityStorm(LossyStorm, ParityStorm):
    pass


run = LossyStorm.run_seed
