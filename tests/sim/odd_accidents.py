"""Accidents of single calls: the kernel answers with what nobody expects, and disks cannot be
listed, one or all."""

import asyncio
from typing import TYPE_CHECKING

from vastskyd.simulator.faults import Fault, FaultKind

if TYPE_CHECKING:
    from tests.sim.accidents import Accidents

# A write of a description that fails twice is a disk that has failed, for good.
POINTS = ("dm.", "md.", "nbd.", "exports.", "kernel.", "disks.list", "disks.activity", "smart.")


async def step_ends_oddly(accidents: "Accidents") -> None:
    """Several times in a row, perhaps: what is tried again fails again."""
    rng = accidents.rng
    for _ in range(rng.randint(1, 3)):
        host = rng.choice(list(accidents.world.hosts))
        point = rng.choice(POINTS)
        for _ in range(rng.choice((1, 1, 2, 8))):
            accidents.plots.next(host, point, Fault(FaultKind.ODD))
    await asyncio.sleep(rng.uniform(5, 60))
    accidents.plots.clear()


async def disks_cannot_be_listed(accidents: "Accidents") -> None:
    """Those of one host, whose vastskyd may be started anew meanwhile."""
    host = accidents.rng.choice([h.name for h in accidents.world.hosts.values() if h.media])
    for _ in range(200):
        accidents.plots.next(host, "disks.list", Fault(FaultKind.FAIL))
    if accidents.rng.random() < 0.5:
        accidents.world.kill_daemon(host)
    await asyncio.sleep(accidents.rng.choice((10.0, 60.0, 600.0)))
    accidents.plots.clear()


async def disk_cannot_be_looked_at(accidents: "Accidents") -> None:
    """One alone; its host may be started anew meanwhile, and does not know it then."""
    hosts = [host for host in accidents.world.hosts.values() if host.media]
    host = accidents.rng.choice(hosts)
    media = accidents.rng.choice(host.media)
    media.unseen = True
    if accidents.rng.random() < 0.5:
        accidents.world.kill_daemon(host.name)
    await asyncio.sleep(accidents.rng.choice((10.0, 60.0, 600.0)))
    media.unseen = False
