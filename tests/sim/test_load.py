"""The load of volumes, disks and nodes, as `top` and the web console request it."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulate, simulated
from vastskyd.model.api import requests, views
from vastskyd.model.api.requests import LoadOrder, ShowLoad
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.blocks import IoTotals
from vastskyd.simulator.kernel.statistics import FakeBlockStatistics


async def attach(cluster: SimCluster, **heads: str) -> None:
    for name, head in heads.items():
        await cluster.create(name, 8 * MIB)
        await cluster.attach(name, head)


async def measure(cluster: SimCluster, *meanwhile, sort=LoadOrder.IOPS) -> views.ClusterLoad:
    """Runs the coroutines within the second of the measurement."""
    answer = cluster.spawn(cluster.ask(ShowLoad(sort=sort)))
    await asyncio.sleep(0.2)
    await asyncio.gather(*meanwhile)
    assert not answer.done()
    return await answer


def iops(loads: tuple[views.Load, ...]) -> list[tuple[str, int]]:
    return [(each.name, each.iops) for each in loads]


@simulated(lambda: SimCluster(1))
async def test_load_matches_the_io_and_is_sorted(cluster: SimCluster) -> None:
    await attach(cluster, idle="h1", read="h1", written="h2")
    await cluster.create("detached", 8 * MIB)
    h1, h2 = cluster.world.hosts["h1"], cluster.world.hosts["h2"]
    reads = [h1.read("read", 0) for _ in range(9)]
    load = await measure(cluster, *reads, *(h2.write("written", n, 1) for n in range(4)))
    assert iops(load.volumes) == [("read", 9), ("written", 4), ("idle", 0)]
    assert iops(load.heads) == [("h1", 9), ("h2", 4)]
    read, written, idle = load.volumes
    assert (read.rate_bytes, read.write_rate_bytes) == (pytest.approx(9 * MIB, rel=0.02), 0)
    assert written.write_rate_bytes == written.rate_bytes == pytest.approx(4 * MIB, rel=0.02)
    assert (0 < read.latency_s < 0.1, idle.latency_s, load.unknown) == (True, None, ())
    assert {each.id for each in load.disks} == set(cluster.state().disks)
    assert sum(d.iops for d in load.disks) == sum(n.iops for n in load.storage) == 9 + 2 * 4

    slow = (await cluster.volume("idle")).segments[0].legs[0]
    cluster.world.hosts[slow.node].kernel.find(slow.disk_path).media.slow_s = 0.05
    load = await measure(cluster, h1.write("idle", 0, 1), sort=LoadOrder.LATENCY)
    assert (load.volumes[0].name, load.disks[0].name) == ("idle", slow.disk_path)
    assert load.disks[0].latency_s == pytest.approx(0.05)


@simulated(lambda: SimCluster(2))
async def test_restarted_counters_and_renames_cause_no_false_rates(cluster: SimCluster) -> None:
    await attach(cluster, one="h1", two="h1")
    head = cluster.world.hosts["h1"]
    await asyncio.gather(*(head.read("two", 0) for _ in range(50)))

    async def take_over_the_name() -> None:
        await cluster.ask(requests.RenameVolume(volume="one", name="old"))
        await cluster.ask(requests.RenameVolume(volume="two", name="one"))
        await cluster.until("renamed", 0.7, lambda: not head.has_volume("two"))

    assert {each.iops for each in (await measure(cluster, take_over_the_name())).volumes} == {0}

    async def restart() -> None:
        head._volume("one").io = IoTotals()

    assert iops((await measure(cluster, restart())).volumes) == [("old", 0)]


@pytest.mark.parametrize("fault", ["freeze", "power_cut"])
def test_a_host_that_cannot_answer_is_unknown(fault: str) -> None:
    async def body(cluster: SimCluster) -> None:
        await attach(cluster, one="h1", two="h2")
        getattr(cluster.world, fault)("h2")
        async with asyncio.timeout(3.5):
            load = await cluster.ask(ShowLoad())
        assert (iops(load.volumes), iops(load.heads)) == ([("one", 0)], [("h1", 0)])
        (why,) = load.unknown
        assert why.startswith("h2 ")

    simulate(body, lambda: SimCluster(3))


def test_hosts_measure_only_on_request_and_once_for_all(monkeypatch: pytest.MonkeyPatch) -> None:
    readings = []
    counters = FakeBlockStatistics.counters

    def counted(statistics: FakeBlockStatistics, devices: list[str]) -> object:
        readings.append(devices)
        return counters(statistics, devices)

    async def body(cluster: SimCluster) -> None:
        await attach(cluster, one="h1")
        manager = cluster.members[cluster.manager].manager
        first, *others = (cluster.spawn(manager.execute(ShowLoad())) for _ in range(20))
        await asyncio.sleep(0.2)
        first.cancel()
        assert all(load.volumes for load in await asyncio.gather(*others))
        await asyncio.sleep(120)
        assert len(readings) == 2 * len(cluster.world.hosts)

    monkeypatch.setattr(FakeBlockStatistics, "counters", counted)
    simulate(body, lambda: SimCluster(4))


@simulated(lambda: SimCluster(5))
async def test_shared_and_encrypted_volumes_are_counted_once(cluster: SimCluster) -> None:
    for head in cluster.heads:
        await cluster.load_key(head)
    await cluster.do(requests.CreateVolume(name="both", size_bytes=8 * MIB, shared=True))
    await cluster.do(requests.CreateVolume(name="crypt", size_bytes=8 * MIB, encrypt=True))
    await cluster.attach("crypt", "h2")
    await cluster.attach("both", "h1")
    await cluster.do(requests.AttachVolume(volume="both", head=NodeId("h2"), also=True))
    h1, h2 = cluster.world.hosts["h1"], cluster.world.hosts["h2"]
    load = await measure(cluster, h1.read("both", 0), h2.read("both", 0), h2.read("crypt", 0))
    assert iops(load.volumes) == [("both", 2), ("crypt", 1)]
