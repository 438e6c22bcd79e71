"""A saturated disk or network slows its volumes down, and costs no connection or leg."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.pauses import SHAPE, Writers, measure
from tests.sim.fixtures.saturation import keep_busy
from tests.sim.fixtures.transports import only_nbd, transport  # noqa: F401 - a fixture
from tests.tiers import long_except
from vastskyd.model.cluster.records import Role, Transport
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.nbd import NbdBlock


def connections(writers: Writers) -> set[NbdBlock]:
    blocks = writers.cluster.world.hosts[writers.head].kernel.blocks.values()
    return {block for block in blocks if isinstance(block, NbdBlock) and block.alive}


async def burst(writers: Writers, name: str, grains: int) -> None:
    writes = (writers.cluster.checker.write(writers.head, name, each) for each in range(grains))
    assert all(await asyncio.gather(*writes))


@pytest.mark.parametrize("limit", long_except(["disk", "network", "network, no daemon"], "disk"))
def test_own_load(limit: str) -> None:
    """A write accesses its disk twice over NBD, and otherwise once."""

    async def body(writers: Writers) -> None:
        name, world = await writers.add("three", size_bytes=128 * MIB), writers.cluster.world
        before, host = connections(writers), world.hosts["s1"]
        if limit != "disk":
            host.kernel.interface.rate = 12
        else:
            host.media[0].queue.rate = 24 if SimCluster.transport is Transport.NBD else 12
        if limit == "network, no daemon":
            world.kill_daemon("s1", down_s=60)
        await burst(writers, name, 128)
        assert writers.longest_s() > 10
        assert connections(writers) == before

    measure(body, [])


def check_load_of_other_hosts(kind: str) -> None:
    """The head sees no progress at all."""

    async def body(writers: Writers) -> None:
        await writers.start()
        before, host = connections(writers), writers.hosts_of(f"{kind}-0")[0]
        await keep_busy(writers.cluster.world.hosts[host], wait_s=8, for_s=30, rate=28)
        assert writers.longest_s() > 8
        assert connections(writers) == before
        assert not {"leg-lost", "disk-slow"} & set(await writers.cluster.events())
        await writers.verify()

    measure(body, [kind])


@pytest.mark.parametrize("kind", long_except(["two", "thin", "raid5", "mirror"], "two"))
def test_load_of_other_hosts(kind: str) -> None:
    check_load_of_other_hosts(kind)


@pytest.mark.long
@only_nbd
def test_load_of_other_hosts_with_write_back() -> None:
    check_load_of_other_hosts("cached")


@pytest.mark.long
def test_equally_busy_disk_keeps_its_leg_while_its_host_does_not_answer() -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        world, hosts = writers.cluster.world, writers.hosts_of("two-0")
        world.kill_daemon(hosts[0], down_s=15)
        await asyncio.gather(*(keep_busy(world.hosts[host], 10, 30) for host in hosts))
        assert not await writers.lost_legs()

    measure(body, ["two"])


def test_disk_with_a_low_rate_is_reported_and_keeps_its_leg() -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        host = writers.cluster.world.hosts[writers.hosts_of("two-0")[0]]
        await keep_busy(host, wait_s=2, for_s=20, rate=14)
        assert {"leg-lost", "disk-slow"} & set(await writers.cluster.events()) == {"disk-slow"}

    measure(body, ["two"])


@pytest.mark.long
def test_lasting_load_costs_no_leg() -> None:
    async def body(writers: Writers) -> None:
        name = await writers.add("two")
        await writers.start()
        await keep_busy(writers.cluster.world.hosts[writers.hosts_of(name)[0]], wait_s=4, for_s=90)
        assert not await writers.lost_legs()
        await writers.verify()

    measure(body, [])


@pytest.mark.parametrize("hung", long_except(["disk", "server"], "disk"))
def test_load_does_not_hide_a_hang(hung: str) -> None:
    async def body(writers: Writers) -> None:
        cluster, host = writers.cluster, writers.cluster.world.hosts["s1"]
        await writers.start()
        cluster.spawn(keep_busy(host, wait_s=0.5, for_s=20))
        if hung == "disk":
            host.media[1].slow_s = 600
        else:
            host.late = lambda: 600
        await asyncio.sleep(12)
        assert await writers.lost_legs()
        assert writers.longest_s() < 9

    measure(body, ["three", "three"], shape={**SHAPE, "s1": ((Role.STORAGE,), 2)})


@pytest.mark.parametrize(
    ("head", "load_s", "rate"),
    long_except([("h1", 4, 16), ("h1", 30, 16), ("s1", 30, 16), ("h1", 4, 0)], ("s1", 30, 16)),
)
def test_other_leg_does_not_delay_dropping_a_hung_one(head: str, load_s: int, rate: int) -> None:
    """The other leg's disk is or was busy. Without a rate, both disks were slow."""

    async def body(writers: Writers) -> None:
        await writers.start()
        loaded, hung = sorted(writers.hosts_of("two-0"))
        if rate:
            writers.cluster.spawn(keep_busy(writers.cluster.world.hosts[loaded], 4, load_s, rate))
        else:
            writers.slow_down(4, loaded, hung)
        await asyncio.sleep(8)
        writers.slow_down(0, loaded, hung)
        await asyncio.sleep(7)
        writers.reset()
        writers.slow_down(600, hung)
        await asyncio.sleep(16)
        assert await writers.lost_legs()
        assert writers.longest_s() < 14

    measure(body, ["two"], shape={**SHAPE, "s1": ((Role.HEAD, Role.STORAGE), 1)}, head=head)


@pytest.mark.long
def test_busy_disk_does_not_excuse_a_lost_request_for_long() -> None:
    async def body(writers: Writers) -> None:
        await writers.start(pause_s=0.05)
        delays = iter([600.0])
        writers.cluster.world.hosts["s1"].late = lambda: next(delays, 0.0)
        await asyncio.sleep(32)
        assert 20 < writers.longest_s() < 30

    measure(body, ["three", "three"], compared=False)
