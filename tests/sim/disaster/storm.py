"""The disaster storm: faults beyond the guarantee, repaired by following the product's advice."""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable
from unittest.mock import patch

from tests.sim.disaster.administrator import Administrator
from tests.sim.disaster.ledger import GRAINS, READ_WITHIN_S, Ledger
from tests.sim.disaster.site import Site
from tests.sim.fixtures.managers import settle_on
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import VastskyError
from vastskyd.model.units import MIB
from vastskyd.simulator import loop

VOLUMES = {
    "pair": "--copies 2",
    "triple": "--copies 3",
    "sparse": "--thin",
    "striped": "--layout raid5 --legs 3",
}
HEALTHY_WITHIN_S = 1500.0


def _changes(volume: str, rng: random.Random) -> list[list[requests.ChangeRequest]]:
    layout = rng.choice((Layout.RAID1, Layout.MIRROR))
    return [
        [requests.GrowVolume(volume=volume, size_bytes=16 * MIB)],
        [requests.CreateSnapshot(volume=volume)],
        [requests.SetLabels(volume=volume, add=(f"n={n}",), remove=()) for n in range(12)],
        [requests.SetLayout(volume=volume, layout=layout, copies=2)],
        [requests.CloneVolume(volume=volume, name=f"{volume}_clone")],
        [requests.DetachVolume(volume=volume), requests.CompactVolume(volume=volume)],
        [requests.AttachVolume(volume=volume, head="", force=True)],
    ]


class DisasterStorm:
    def __init__(self, seed: int) -> None:
        self.rng = rng = random.Random(f"{seed}:disasters")
        self.site = Site(seed, hosts=rng.choice((3, 3, 3, 4, 5)))
        self.world = self.site.world
        self.ledger = Ledger(self.world, rng.sample(list(VOLUMES), 2), with_parity=["striped"])
        self.administrator = Administrator(self.site, self.ledger, is_hasty=rng.random() < 0.4)
        self._repairs: list[asyncio.Task[None]] = []

    @classmethod
    def run_seed(cls, seed: int, trace: list[str] | None = None) -> None:
        async def main() -> None:
            storm = cls(seed)
            storm.world.tracing = trace is not None
            try:
                await storm.run()
            finally:
                if trace is not None:
                    trace.extend(storm.world.trace)

        # That note's request would shift all later timing, and with it the seeds that found faults.
        with patch("vastskyd.cli.commands.cluster.group.advise_two_hosts"):
            loop.run(main())

    async def run(self) -> None:
        await self._set_up()
        writing = self.world.spawn(self.ledger.keep_writing())
        await self._administer(self.world.spawn(self.strike()))
        writing.cancel()
        await self._verify()
        self.world.check()

    async def _set_up(self) -> None:
        await self.site.enrol_all()
        await settle_on(self.site, "n1", "n2", "n3")
        for name in self.ledger.volumes:
            head, other = self.rng.sample(self.site.running(), 2)
            standby = self.rng.choice(("", "--standby any", f"--standby {other}"))
            command = f"volume create {name} 8M {VOLUMES[name]} --attach {head} {standby}"
            result = await self.site.run(head, command)
            assert not result.code, result.output
            for grain in GRAINS:
                await self.ledger.write(head, name, grain)

    async def _administer(self, disasters: asyncio.Task[None]) -> None:
        """Returns when the cluster was healthy twice in a row after the last disaster."""
        rng, healthy = self.world.rng("visits"), 0
        while healthy < 2:
            await asyncio.sleep(rng.uniform(5, 40))
            is_over = disasters.done()
            healthy = healthy + 1 if await self.administrator.attend() and is_over else 0
            self.world.check()
            is_late = self.world.now_s() - self.site.changed_s > HEALTHY_WITHIN_S
            assert not is_late, f"the cluster does not become healthy:\n{self.administrator.status}"
        disasters.result()

    async def _verify(self) -> None:
        listed = await self.site.ask(requests.ListVolumes(), by=self.administrator.seat)
        heads = {volume.name: volume.head for volume in listed.volumes}
        for name in self.ledger.volumes:
            head, found = heads.get(name, ""), self.ledger.heads_of(name)
            assert found == head.split(), (
                f"{name} has the head {head!r}, but is a device on {found}"
            )
            async with asyncio.timeout(READ_WITHIN_S):
                await self.ledger.check(name, head)

    # --- disasters --------------------------------------------------------------------------------

    def _disasters(self) -> dict[Callable[[], Awaitable[None]], int]:
        """Returns each disaster with its weight."""
        return {
            self._lose_majority: 6,
            self._lose_host: 2,
            self._lose_all_power: 2,
            self._lose_system_disks: 1,
            self._damage_record: 2,
            self._partition: 6,
            self._reboot_seat: 3,
            self._change_seat: 1,
        }

    async def strike(self) -> None:
        """Returns when every host that will return has returned."""
        weights = self._disasters()
        self._repairs += [self.world.spawn(self._change(name)) for name in self.ledger.volumes]
        for disaster in self.rng.choices([*weights], [*weights.values()], k=self.rng.randint(2, 5)):
            await self._await_moment()
            self._note(disaster.__name__)
            await disaster()
        await asyncio.gather(*self._repairs)

    async def _change(self, volume: str) -> None:
        """Asks any host for changes, as an unsuspecting user would."""
        rng = self.world.rng(f"changes of {volume}")
        for change in rng.sample(_changes(volume, rng), rng.randrange(5)):
            if await self.site.recovering.wait_for(rng.uniform(0, 200)):
                await asyncio.sleep(rng.uniform(0, 20))
            host = rng.choice((self.administrator.seat, *self.world.hosts))
            with contextlib.suppress(VastskyError):
                for request in change:
                    await self._request(host, request)

    async def _request(self, host: str, request: requests.ChangeRequest) -> None:
        if isinstance(request, requests.AttachVolume):
            await self.administrator.force_attach(request.volume)
            return
        await self.site.answer(host, request)
        self.world.log(f"{host} has accepted {request}")
        await asyncio.sleep(1)

    async def _await_moment(self) -> None:
        """Half of the time, aims at a recovery, a readmission or a change of managers."""
        if self.site.changed_s and self.rng.random() < 0.5:
            for _ in range(self.rng.randint(1, 3)):
                await self.site.recovering.wait_for(120)
            await asyncio.sleep(self.rng.uniform(0, self.rng.choice((1, 6, 20))))
        else:
            await asyncio.sleep(self._some_time_s())

    def _some_time_s(self) -> float:
        return self.rng.uniform(1, self.rng.choice((30, 120, 300)))

    def _note(self, what: str) -> None:
        self.site.changed_s = self.world.now_s()
        self.world.log(f"disaster: {what}")

    def _repair(self, after_s: float, action: Callable[..., None], *hosts: str) -> None:
        async def repair() -> None:
            await asyncio.sleep(after_s)
            self._note(" ".join((action.__name__, *hosts)))
            action(*hosts)

        self._repairs.append(self.world.spawn(repair()))

    def destroy(self, host: str) -> None:
        self._note(f"{host} is destroyed")
        self.world.power_cut(host)
        self.site.destroyed.add(host)
        self.ledger.destroy(host)

    async def _lose(self, hosts: list[str]) -> None:
        """Each host is destroyed, or returns with or without its system disk."""
        together_s = self.rng.choice((0, 60 + self._some_time_s()))
        apart_s = self.rng.choice((0, 0, 20))
        for host in hosts:
            self._note(f"{host} is lost")
            self.world.power_cut(host)
            fate = self.rng.random()
            if fate < 0.2 and {"n1", "n2", "n3"} - self.site.destroyed - {host}:
                self.destroy(host)
            else:
                action = self.site.reinstall if fate < 0.35 else self.site.boot
                self._repair(together_s or self._some_time_s(), action, host)
            await asyncio.sleep(self.rng.uniform(0, apart_s))

    def _some(self, hosts: list[str], count: int) -> list[str]:
        return self.rng.sample(hosts, min(count, len(hosts)))

    def _managers(self) -> list[str]:
        members = self.site.members
        return [host for host in self.site.running() if host in members and members[host].manager]

    async def _lose_majority(self) -> None:
        await self._lose(self._some(self._managers(), 2))

    async def _lose_host(self) -> None:
        await self._lose(self._some(self.site.running(), 1))

    async def _lose_all_power(self) -> None:
        await self._lose(self._some(self.site.running(), len(self.world.hosts)))

    async def _lose_system_disks(self) -> None:
        for host in self.rng.choice((self._managers(), self.site.running())):
            self.world.power_cut(host)
            self._repair(self._some_time_s(), self.site.reinstall, host)

    async def _damage_record(self) -> None:
        """Truncates a record, and restarts the managers so that it is read."""
        records = self.site.records.records
        kind = self.rng.choice(("volumes", "extents", "disks", "nodes", "cluster"))
        for key in self._some(sorted(records.get(kind, ())), 1):
            self._note(f"record {kind}/{key} is damaged")
            records[kind][key] = records[kind][key][:20]
        for host in self._managers():
            self.world.kill_daemon(host)

    async def _partition(self) -> None:
        """Cuts the administrator's host off, alone or with another one."""
        others = self._some(self.site.running(), self.rng.randint(0, 1))
        self.world.partition(self.administrator.seat, *others)
        self._repair(self.rng.uniform(30, 300), self.world.heal)

    async def _change_seat(self) -> None:
        """The administrator continues elsewhere, perhaps on the other side of a partition."""
        self.administrator.seat = self.rng.choice(list(self.world.hosts))

    async def _reboot_seat(self) -> None:
        if (host := self.administrator.seat) in self.site.running():
            self.world.power_cut(host)
            self._repair(self.rng.uniform(5, 30), self.site.boot, host)
