"""The disaster storm on virtual machines, which are also reverted, cloned and given wrong clocks.

Images are taken of a healthy cluster, and restored once they are old enough to be detected. The
other disasters strike during the repair.
"""

import asyncio
from collections.abc import Awaitable, Callable

from tests.sim.disaster.images import DatabaseImage, DiskImage
from tests.sim.disaster.storm import DisasterStorm
from tests.sim.fixtures.reversions import DETECTED_S

_DAY_S = 86400.0


class VirtualStorm(DisasterStorm):
    def _disasters(self) -> dict[Callable[[], Awaitable[None]], int]:
        return {**super()._disasters(), self._set_clock: 8}

    async def strike(self) -> None:
        first = self.rng.choice((self._revert_disk, self._roll_back_managers, self._clone_host))
        self._note(first.__name__)
        await first()
        await super().strike()

    async def _age(self) -> None:
        volume = self.rng.choice(self.ledger.volumes)
        command = self.rng.choice(("status", "volume grow {} 16M", "snapshot create {}@early"))
        await self.site.run(self.administrator.seat, command.format(volume))
        await asyncio.sleep(DETECTED_S + self.rng.uniform(0, 60))

    async def _reboot(self, hosts: list[str], meanwhile: Callable[[], None]) -> None:
        """Returns when the hosts have had time to meet a manager."""
        for host in hosts:
            self.world.power_cut(host)
        await asyncio.sleep(self.rng.choice((1, 10, 25)))
        meanwhile()
        for host in hosts:
            self.site.boot(host)
        self._note(f"{', '.join(hosts)} rebooted")
        await asyncio.sleep(15)

    async def _revert_disk(self) -> None:
        image = DiskImage(self.site, self.rng.choice(self.site.running()))
        await self._age()
        await self._reboot([image.host], image.restore)

    async def _roll_back_managers(self) -> None:
        image = DatabaseImage(self.site)
        await self._age()
        await self._reboot(self._managers(), image.restore)

    async def _clone_host(self) -> None:
        """The administrator joins the clone, but replaces its disk only after the original's next
        reboot."""
        image = DiskImage(self.site, self.rng.choice(self.site.running()))
        clone = self.site.add_spare(beside=image.host)
        blank, host = DiskImage(self.site, clone), self.world.hosts[clone]
        image.restore(clone)
        copied = list(host.media[0].slots)
        (original,) = self.site.state().disks_of(self.world.hosts[image.host].node)
        await self._age()
        await self._reboot([image.host], lambda: None)
        if disk := self.site.state().disks.get(original.id):  # else it was retired
            assert disk.node == image.host, "a copy has replaced its original"
            assert host.media[0].slots == copied, "a copy was changed"
            await self._reboot([clone], blank.restore)

    async def _set_clock(self) -> None:
        def correct_clock(name: str) -> None:
            self.world.hosts[name].skew_s = 0.0

        skew_s = self.rng.choice((-1, 1)) * self.rng.choice((3600, 30 * _DAY_S, 730 * _DAY_S))
        for host in self._some(self.site.running(), self.rng.choice((1, 1, 5))):
            self._note(f"the clock of {host} is off by {skew_s:.0f} s")
            self.world.hosts[host].skew_s = skew_s
            self._repair(self._some_time_s(), correct_clock, host)
