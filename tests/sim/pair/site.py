"""Two heads with the default settings, a standby manager, and a served volume on each."""

import asyncio
import contextlib

from tests.sim.certified import CertifiedCluster
from tests.sim.disaster import ledger, site
from tests.sim.shapes import all_roles
from vastskyd.config.settings import Timeouts
from vastskyd.manager.state.cluster_state import Transaction, load
from vastskyd.manager.state.context import Policy
from vastskyd.model.api import requests
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import VastskyError
from vastskyd.model.units import GIB
from vastskyd.node.cluster_node import Tuning
from vastskyd.simulator.loop import Signal, SimClock

NETWORK = "192.0.2.0/24"
OTHER = {"n1": "n2", "n2": "n1"}
BOOT_S = 20.0


def device_of(host, agent="fence_ipmilan"):
    return FenceDevice(agent=agent, options={"plug": host, "password": "secret-of-the-device"})


class PairSite(site.Site):
    """n1 is the first manager, and `manager` the present one. `stores` adds storage hosts."""

    def __init__(self, seed=1, *, stores=0):
        shape = all_roles(2, disks=1) | {f"s{n + 1}": ((Role.STORAGE,), 1) for n in range(stores)}
        tuning = Tuning(Timeouts().leg_timeout_s, 600.0)
        CertifiedCluster.__init__(
            self, seed, shape, policy=Policy(), tuning=tuning, disk_bytes=GIB // 2,
            auto_managers=True,
        )  # fmt: skip
        records = Transaction(load(self.records.load()))
        for node in list(records.nodes.values()):
            records.update(node, key=f"key 0 of {node.id}")
        self.records.commit(records.puts(), records.deletes())
        self.destroyed, self.changed_s, self._restarted_s = set(), 0.0, 0.0
        self.recovering, self._clock = Signal(), SimClock(self.world.rng("idempotency keys"))
        self.ledger = ledger.Ledger(self.world, ("a", "b"), ())
        self.devices = self.world.fence_devices
        self.devices.switch_on = lambda host: self.world.spawn(self._boot_later(host))
        for name in OTHER:
            self.world.hosts[name].kernel.networks = (NETWORK,)

    @property
    def standby(self):
        return OTHER[self.manager]

    def boot(self, host):
        if not self.world.hosts[host].powered:
            super().boot(host)
            self.world.hosts[host].kernel.networks = (NETWORK,)

    async def _boot_later(self, host):
        await asyncio.sleep(BOOT_S)
        self.boot(host)

    async def set_up(self, *, fenced=False, volumes=True):
        """With `fenced`, the tests of the devices leave n2 as the manager."""
        await self.enrol_all()
        await self.answer("n1", requests.SetStandbyManager(node="n2"))
        await self.await_health()
        for host in ("n2", "n1") if fenced else ():
            await self.answer("n1", requests.SetFenceDevices(node=host, devices=(device_of(host),)))
        for host in ("n2", "n1") if fenced else ():
            await self.answer(OTHER[host], requests.FenceNode(node=host))
            await self.until(f"{host} is back", 120, self.is_synchronized)
        self.devices.fences.clear()
        if volumes:
            await self.add_service("a", self.manager, 10)
            await self.add_service("b", self.standby, 11, "--thin")
        await self.await_health()

    async def add_service(self, name, head, number, options=""):
        for command in (
            f"volume create {name} 16M --standby n1 --standby n2 --attach {head} {options}",
            f"volume serve {name} --mount --mkfs --address 192.0.2.{number}/24",
        ):
            result = await self.run(head, command)
            assert not result.code, result.output

    async def shown_status(self):
        """Returns the status on the manager, or None if it does not answer."""
        with contextlib.suppress(VastskyError):
            return await self.answer(self.manager, requests.ShowStatus())
        return None

    async def is_synchronized(self):
        status = await self.shown_status()
        return status is not None and status.standby_copy == "synchronized"

    async def await_health(self, within_s=300):
        async def is_healthy():
            self.last_status = status = await self.shown_status()
            is_whole = status and status.nodes_online == len(self.world.hosts)
            return is_whole and not status.problems and status.standby_copy == "synchronized"

        try:
            await self.until("the pair is healthy", within_s, is_healthy)
        except AssertionError as error:
            raise AssertionError(f"not healthy: {self.last_status}") from error

    async def write_on(self, host, *volumes, within_s=60):
        """Returns how long it takes until the host has acknowledged a write to each volume."""

        async def write(volume):
            while True:
                before = len(self.ledger.writes)
                if host in self.ledger.heads_of(volume):
                    await self.ledger.write(host, volume, 0)
                recent = list(self.ledger.writes.values())[before:]
                if any(w.is_acknowledged and (w.head, w.volume) == (host, volume) for w in recent):
                    return
                await asyncio.sleep(0.1)

        began_s = self.world.now_s()
        writes = [self.world.spawn(write(volume)) for volume in volumes]
        _, pending = await asyncio.wait(writes, timeout=within_s)
        for each in pending:
            each.cancel()
        assert not pending, f"{host} does not write to {volumes}: {await self.shown_status()}"
        return self.world.now_s() - began_s

    async def check_writes(self):
        for volume in self.ledger.volumes:
            await self.ledger.check(volume, self.ledger.heads_of(volume)[0])
        self.world.check()

    def event_kinds(self):
        return [each.kind for each in self.state().events.values()]
