"""The faults of a soak test, and their random choice."""

import random
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from tools.cluster import load
from tools.cluster.cluster import Cluster
from tools.lab.uml.guest import UmlGuest

NETWORKS = ("A", "B")


@dataclass(frozen=True)
class Fault:
    """`heal` reverses `begin`, unless the host recovers automatically."""

    host: str
    kind: str
    begin: Callable[[], object]
    heal: Callable[[], object] = lambda: None
    detail: str = ""
    is_one_network: bool = False
    reboots: bool = False

    def __str__(self) -> str:
        return f"{self.host}: {self.kind} {self.detail}".rstrip()


@dataclass(frozen=True)
class Faults:
    cluster: Cluster
    rng: random.Random
    cut_power: Callable[[str], None]

    def losing_a_leg(self) -> Fault:
        kinds = [
            self._power_cut,
            self._hang,
            self._reboot,
            self._kill_servers,
            self._unplug_disk,
            self._throttle_disk,
            self._partition,
            partial(self._cut_networks, count=2),
        ]
        return self.rng.choice(kinds)(self.rng.choice(self.cluster.hosts.stores))

    def keeping_all_legs(self) -> Fault:
        if self.rng.random() < 0.25:
            return self._power_cut(self.rng.choice(self.cluster.hosts.heads))
        if self.rng.random() < 0.25:
            return self._saturate_disk(self.rng.choice(self.cluster.hosts.stores))
        kind = self.rng.choice([self._kill_daemon, self._kill_daemon, self._cut_networks])
        return kind(self.rng.choice(self.cluster.all))

    def _power_cut(self, host: str) -> Fault:
        power_on = partial(self.cluster.power_on, host)
        return Fault(host, "power cut", partial(self.cut_power, host), power_on, reboots=True)

    def _hang(self, host: str) -> Fault:
        return Fault(host, "hang", self.cluster[host].pause, self.cluster[host].resume)

    def _reboot(self, host: str) -> Fault:
        return Fault(host, "reboot", partial(self.cluster.reboot, host), reboots=True)

    def _kill_daemon(self, host: str) -> Fault:
        return Fault(host, "vastskyd killed", partial(self.cluster.kill_daemon, host))

    def _kill_servers(self, host: str) -> Fault:
        kill = partial(self.cluster[host].run, "pkill -KILL qemu-storage || test $? = 1")
        return Fault(host, "export servers killed", kill)

    def _unplug_disk(self, host: str) -> Fault:
        guest = self.cluster[host]
        disk = self.rng.choice(guest.disks)
        unplug, plug = partial(guest.unplug_disk, disk), partial(guest.plug_disk, disk)
        return Fault(host, "unplugged disk", unplug, plug, disk)

    def _throttle_disk(self, host: str) -> Fault:
        guest = self.cluster[host]
        disk, rate = self.rng.choice(guest.disks), self.rng.choice((2048, 8192, 65536))
        throttle, release = partial(guest.slow_disk, disk, rate), partial(guest.slow_disk, disk, 0)
        return Fault(host, "throttled disk", throttle, release, f"{disk} at {rate} B/s")

    def _saturate_disk(self, host: str) -> Fault:
        """The readers stop automatically."""
        guest = self.cluster[host]
        disk = self.rng.choice(guest.disks)

        def begin() -> None:
            load.make_hard_disk(guest, disk)
            load.begin_reading(guest, disk, seconds=15, jobs=16)

        return Fault(host, "saturated disk", begin, partial(guest.slow_disk, disk, 0), disk)

    def _partition(self, host: str) -> Fault:
        """Separates the host from one other host only."""
        other = self.rng.choice([each for each in self.cluster.all if each != host])
        cut = partial(self.cluster.cut_off, host, other)
        rejoin = partial(self.cluster.join_again, host)
        return Fault(host, "partition", cut, rejoin, f"from {other}")

    def _cut_networks(self, host: str, count: int = 1) -> Fault:
        guest, networks = self.cluster[host], self.rng.sample(NETWORKS, count)
        ways = [("carrier loss", guest.cut_link), ("packet loss", guest.cut_silently)]
        kind, cut = self.rng.choice(ways)
        if isinstance(guest, UmlGuest):  # its interfaces cannot lose their carrier
            kind, cut = ways[1]

        def on_each(action: Callable[[str], None]) -> None:
            for network in networks:
                action(network)

        detail = f"on {' and '.join(networks)}"
        begin, heal = partial(on_each, cut), partial(on_each, guest.restore)
        return Fault(host, kind, begin, heal, detail, is_one_network=count == 1)
