"""md never acts alone on the errors of a head's own disk, or on those behind NVMe/TCP."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster, data_grain
from tests.sim.fixtures.caches import with_caches
from tests.sim.fixtures.replicas import GRAINS, Replica, replicas, unreadable
from tests.sim.shapes import simulated
from vastskyd.head.observer import observe
from vastskyd.head.planning.observed import ObservedLeg
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import CacheMode, LegState, Role, Transport
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.raid1 import Raid1Array

HEAD, OTHER = "h1", "s1"


def with_own_disk() -> SimCluster:
    hosts = {HEAD: ((Role.STORAGE, Role.HEAD), 1), OTHER: ((Role.STORAGE,), 1)}
    return SimCluster(1, {**hosts, "m1": ((Role.MANAGER,), 0)})


def one_host() -> SimCluster:
    return SimCluster(1, {HEAD: (tuple(Role), 2)}, copies_apart=FailureDomain.DISK)


def on(host: str, legs: list[Replica]) -> Replica:
    return next(leg for leg in legs if leg.disk.node == host)


def array(cluster: SimCluster) -> Raid1Array:
    blocks = cluster.world.hosts[HEAD].kernel.blocks.values()
    return next(each for each in blocks if isinstance(each, Raid1Array))


def in_sync(cluster: SimCluster) -> int:
    return sum(leg.state is LegState.IN_SYNC for leg in cluster.state_of("v").segments[0].legs)


async def observed_legs(cluster: SimCluster) -> list[ObservedLeg]:
    return list((await observe(cluster.world.ports(HEAD).kernel)).legs.values())


async def waits_for_the_manager(cluster: SimCluster, leg: Replica) -> None:
    cluster.world.network.cut_control("m1", HEAD)
    leg.media.full = True
    write = cluster.spawn(cluster.checker.write(HEAD, "v", 1))
    await asyncio.sleep(5)
    assert not write.done()
    assert len(array(cluster).in_sync()) == in_sync(cluster) == 2
    cluster.world.network.heal()
    await cluster.until("the write completes", 60, write.done)
    assert write.result()
    leg.media.full = False
    await cluster.until("it is redundant", 200, cluster.redundant)
    await cluster.checker.read_all(HEAD, "v")


@pytest.mark.parametrize(("host", "transport"), [(HEAD, Transport.NBD), (OTHER, Transport.NVME)])
@simulated(with_own_disk)
async def test_a_refused_write_waits_for_the_manager(
    cluster: SimCluster, host: str, transport: Transport
) -> None:
    await cluster.ask(requests.SetUnencryptedTransports(allowed=True))
    await waits_for_the_manager(cluster, on(host, await replicas(cluster, transport=transport)))


@simulated(with_own_disk)
async def test_an_attached_volume_gets_adapters_after_an_upgrade(cluster: SimCluster) -> None:
    kernel = cluster.world.hosts[HEAD].kernel
    kernel.has_adapters = False
    legs, before = await replicas(cluster), array(cluster)
    cluster.world.kill_daemon(HEAD, 1)
    kernel.has_adapters = True
    await asyncio.sleep(10)
    assert array(cluster) is before
    assert not any(leg.lacks_adapter for leg in await observed_legs(cluster))
    await waits_for_the_manager(cluster, on(HEAD, legs))


@simulated(with_own_disk)
async def test_a_joining_leg_takes_no_write_alone(cluster: SimCluster) -> None:
    own = on(HEAD, await replicas(cluster))
    cluster.world.power_cut(OTHER)
    assert await cluster.checker.write(HEAD, "v", 1)
    await cluster.until("md has dropped it", 30, lambda: len(array(cluster).in_sync()) == 1)
    cluster.power_on(OTHER)
    async with asyncio.timeout(100):
        while len(array(cluster).in_sync()) < 2:  # noqa: ASYNC110 - before the head has seen it
            await asyncio.sleep(0.005)
    own.media.full = True
    write = cluster.spawn(cluster.checker.write(HEAD, "v", 0))
    await asyncio.sleep(0.02)
    assert not write.done()
    own.media.full = False
    await cluster.until("the write completes", 60, write.done)
    await cluster.until("it is redundant", 200, cluster.redundant)


@simulated(with_own_disk)
async def test_a_resync_spares_the_last_copy_of_a_block(cluster: SimCluster) -> None:
    legs = await replicas(cluster)
    own, other = on(HEAD, legs), on(OTHER, legs)
    await asyncio.sleep(200)
    cluster.world.power_cut(OTHER)
    assert await cluster.checker.write(HEAD, "v", GRAINS - 1)
    await array(cluster).set_bits(0b11111111)
    own.damage(2)
    del own.media.data[data_grain(own.extent) + 2]
    cluster.power_on(OTHER)
    await asyncio.sleep(60)
    assert other.contents()[2] is not None
    assert other.is_intact()
    assert await cluster.checker.write(HEAD, "v", 2)


@simulated(one_host)
async def test_a_write_waits_quietly_while_all_disks_are_full(cluster: SimCluster) -> None:
    legs = await replicas(cluster)
    for leg in legs:
        leg.media.full = True
    write = cluster.spawn(cluster.checker.write(HEAD, "v", 1))
    await asyncio.sleep(60)
    before = cluster.state_of("v"), await cluster.events()
    await asyncio.sleep(120)
    assert (cluster.state_of("v"), await cluster.events()) == before
    assert not write.done()
    problems = " ".join((await cluster.status()).problems)
    assert any(leg.disk.path in problems for leg in legs)
    for leg in legs:
        leg.media.full = False
    await cluster.until("the write completes", 30, write.done)
    assert write.result()
    assert not await unreadable(cluster)


@simulated(with_own_disk)
async def test_a_rebuild_without_a_log_waits_and_names_the_sector(cluster: SimCluster) -> None:
    cluster.world.hosts[HEAD].kernel.logs_bad_blocks = False
    own = on(HEAD, await replicas(cluster))
    cluster.world.power_cut(OTHER)
    assert await cluster.checker.write(HEAD, "v", 2)
    own.damage(2)
    cluster.power_on(OTHER)

    async def is_named() -> bool:
        return any("block" in each.message for each in (await cluster.volume("v")).errors)

    await cluster.until("the sector is named", 90, is_named)
    assert in_sync(cluster) == 1
    own.media.unreadable.clear()
    await cluster.until("it is redundant", 200, cluster.redundant)
    assert not await unreadable(cluster)


@simulated(with_own_disk)
async def test_an_own_disk_whose_cache_stays_on_is_not_mapped_directly(cluster: SimCluster) -> None:
    with_caches(cluster.world)
    cluster.world.hosts[HEAD].media[0].has_fixed_cache = True
    await replicas(cluster)
    observed = await observe(cluster.world.ports(HEAD).kernel)
    assert not any(map(observed.is_local, observed.legs.values()))


@pytest.mark.parametrize("copies", [1, 2])
@simulated(one_host)
async def test_flush_errors_are_ignored_only_without_a_cache(
    cluster: SimCluster, copies: int
) -> None:
    with_caches(cluster.world)
    create = requests.CreateVolume(
        name="v", size_bytes=GRAINS * MIB, copies=copies, cache=CacheMode.WRITE_THROUGH
    )
    await cluster.do(create)
    await cluster.attach("v", HEAD)
    is_mirrored = copies > 1
    assert {leg.ignores_flush_errors for leg in await observed_legs(cluster)} == {is_mirrored}
    assert {each.cache is None for each in cluster.world.hosts[HEAD].media} == {is_mirrored}
