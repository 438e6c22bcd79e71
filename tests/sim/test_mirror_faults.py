"""Faults that dm-mirror handles badly when left to itself."""

import asyncio

import msgspec

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.legs import GRAINS, Mirrored, content, copies_on, host_of, media_of, segment
from tests.sim.fixtures.recovery import HOSTS
from tests.sim.shapes import simulated
from vastskyd.head.shutdown import HeadShutdown
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.nbd import NbdBlock

IMPATIENT = msgspec.structs.replace(POLICY, attach_timeout_s=10.0)


@simulated(lambda: Mirrored(1))
async def test_a_leg_that_is_lost_during_the_resync_does_not_end_the_resync(
    cluster: SimCluster,
) -> None:
    await cluster.create(size_bytes=GRAINS * MIB, copies=3)
    await cluster.attach()
    first, second, third = sorted(segment(cluster).in_sync())
    for network in range(2):
        cluster.world.network.cut_data("h1", host_of(cluster, second), network)
    for grain in range(GRAINS):
        cluster.spawn(cluster.checker.write("h1", "v", grain))
    await asyncio.sleep(0.5)
    cluster.world.power_cut("h1")
    cluster.world.heal()
    media_of(cluster, second).slow_s = 1.0
    cluster.power_on("h1")
    await cluster.until(
        "the resync runs", 60, lambda: content(cluster, first)[0] == content(cluster, second)[0]
    )
    assert content(cluster, first) != content(cluster, second)
    cluster.world.power_cut(host_of(cluster, third))
    host = cluster.world.hosts["h1"]
    await cluster.until("attached", 120, lambda: host.has_volume("v"))
    assert len(copies_on(cluster, "h1").legs) == 2
    assert content(cluster, first) == content(cluster, second)


@simulated(lambda: Mirrored(1, policy=IMPATIENT))
async def test_attach_waits_for_a_resync_that_outlasts_its_timeout(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=GRAINS * MIB)
    await cluster.attach(head="h2")
    first, second = sorted(segment(cluster).in_sync())
    for network in range(2):
        cluster.world.network.cut_data("h2", host_of(cluster, second), network)
    for grain in range(GRAINS):
        cluster.spawn(cluster.checker.write("h2", "v", grain))
    await asyncio.sleep(0.5)
    cluster.world.power_cut("h2")
    cluster.world.heal()
    await asyncio.sleep(15)
    for extent in (first, second):
        media_of(cluster, extent).slow_s = 0.8
    began_s = cluster.world.now_s()
    await cluster.attach(head="h1")
    assert cluster.world.now_s() - began_s > 1.5 * IMPATIENT.attach_timeout_s
    assert content(cluster, first) == content(cluster, second)


class LateExport:
    """Host a cannot export its disk at first."""

    def __init__(self) -> None:
        self.failures = 0

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        if (host, point) != ("a", "exports.add") or self.failures == 3:
            return None
        self.failures += 1
        return Fault(FaultKind.FAIL)


@simulated(lambda: Mirrored(2, HOSTS, LateExport()))
async def test_a_head_reaches_its_own_disk_through_nbd(cluster: SimCluster) -> None:
    """NBD reports every error as one that dm-multipath queues, so no failed flush reaches the
    mirror. The leg survives a restart of the export server."""
    await cluster.create(size_bytes=GRAINS * MIB)
    await cluster.attach(head="a")
    host = cluster.world.hosts["a"]
    assert sum(isinstance(each, NbdBlock) for each in host.kernel.blocks.values()) == 2
    assert await cluster.checker.write("a", "v", 1)
    host.kill_export_server(host.node)
    assert await cluster.checker.write("a", "v", 2)
    await cluster.checker.read_all("a", "v")
    assert "leg-lost" not in await cluster.events()


@simulated(lambda: Mirrored(3, HOSTS))
async def test_a_mounted_volume_outlives_the_export_server_at_shutdown(cluster: SimCluster) -> None:
    """Run by hand, `vastskyd --let-go` keeps a volume in use."""
    await cluster.create(size_bytes=GRAINS * MIB)
    await cluster.attach(head="a")
    host = cluster.world.hosts["a"]
    host.mount("v")
    cluster.world.kill_daemon("a", down_s=600)
    ports = cluster.world.ports("a")
    await HeadShutdown(ports.kernel, ports.clock).run()
    host.kill_export_server(host.node, asked=True)
    assert await asyncio.wait_for(cluster.checker.write("a", "v", 1), 10)
    first, second = (content(cluster, leg.extent) for leg in segment(cluster).legs)
    assert first == second
