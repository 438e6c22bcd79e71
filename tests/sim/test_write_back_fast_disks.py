"""Write-back is used only on disks with slow flushes, so that it costs nothing on the others."""

import asyncio

import msgspec
import pytest

from tests.sim import runs
from tests.sim.cluster import APART, POLICY, SimCluster
from tests.sim.fixtures.caches import lose_all_cached_writes
from tests.sim.fixtures.slow_flushes import is_direct
from tests.sim.fixtures.write_back import BACK, CACHED, HEAD, MANAGER, PAIR, PLACE, Rig
from tests.sim.shapes import all_roles, simulate
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.units import MIB

DEFAULTS = msgspec.structs.replace(POLICY, write_back_on_fast_disks=False)
FAST_NOTE = "not used for legs on disks with fast flushes"


def build(shape, slow=(), **options):
    cluster = SimCluster(1, shape, policy=DEFAULTS, **options)
    lose_all_cached_writes(cluster)
    for host in slow:
        cluster.world.hosts[host].media[0].flush_s = 0.008
    return cluster


def run(body, shape=PAIR, slow=(), copies=2):
    async def main(cluster):
        rig = Rig(cluster)
        await rig.start(copies, BACK)
        await body(rig)

    simulate(main, lambda: build(shape, slow))


simulated = runs.decorator(run)


def use_policy(cluster, policy):
    cluster.policy = policy
    cluster.members[MANAGER].manager.set_policy(policy)


@simulated()
async def test_fast_disks_are_used_as_with_write_through(rig):
    assert await rig.modes() == [False, False]
    assert await is_direct(rig.cluster, HEAD)
    assert (await rig.cluster.volume("v")).cache_note == FAST_NOTE
    await rig.write()
    assert rig.durable() == [CACHED, CACHED]


@simulated(APART, copies=3)
async def test_head_drops_a_fast_leg_without_the_manager(rig):
    for host in (MANAGER, "s1"):
        rig.world.power_cut(host)
    await asyncio.wait_for(rig.write(), 10)
    rig.cluster.power_on(MANAGER, "s1")
    await rig.until_redundant()


@pytest.mark.parametrize("lost", [("s1",), ("s2",), ("s1", "s2")], ids="+".join)
@simulated({name: APART[name] for name in (MANAGER, HEAD, "s1", "s2")}, slow=("s1",))
async def test_mixed_volume_keeps_unflushed_writes_on_its_fast_leg(rig, lost):
    assert await rig.modes() == [host == "s1" for host in rig.hosts]
    assert (await rig.cluster.volume("v")).cache_note == FAST_NOTE
    await rig.write()
    await rig.reboot(*lost)
    await rig.head.flush("v")
    assert await rig.head.read("v", PLACE) == CACHED
    await rig.until_redundant()
    await rig.head.flush("v")
    assert rig.durable() == [CACHED, CACHED]
    assert "cache-lost" not in await rig.cluster.events()


@pytest.mark.parametrize("slow", [HEAD, MANAGER])
def test_legs_of_a_mixed_volume_are_equal_after_both_hosts_lost_power(slow):
    async def body(rig):
        assert await rig.modes() == [host == slow for host in rig.hosts]
        await rig.write()
        await rig.reboot(HEAD, MANAGER)
        await asyncio.sleep(30)
        await rig.until_redundant()
        await rig.head.flush("v")
        assert len(set(rig.durable())) == 1

    run(body, slow=(slow,))


@simulated()
async def test_setting_switches_fast_disks_online_without_a_resync(rig):
    """The second half is what an upgrade from 0.5.0 does."""
    use_policy(rig.cluster, POLICY)
    await rig.until_modes(True, False)  # a directly mapped leg stays so
    await rig.cluster.detach()
    await rig.cluster.attach(head=HEAD)
    await rig.until_modes(True, True)
    await rig.write()
    use_policy(rig.cluster, DEFAULTS)
    await rig.until_modes(False, False)
    await rig.cluster.until("it is mapped directly", 60, lambda: is_direct(rig.cluster, HEAD))
    await rig.head.flush("v")
    assert rig.durable() == [CACHED, CACHED]
    assert "leg-lost" not in await rig.cluster.events()


@simulated(APART, slow=("s2",))
async def test_mode_follows_a_leg_to_another_kind_of_disk(rig):
    async def move_from(host):
        disk = next(each for each in rig.cluster.state().disks.values() if each.node == host)
        await rig.cluster.do(requests.RetireDisk(disk=disk.id))

    assert sorted(rig.hosts) == ["s1", "s3"]
    await move_from("s1")
    await rig.until_modes(True, False)
    await rig.cluster.join("s4", *APART["s1"][0], disks=1, disk_bytes=128 * MIB)
    await move_from("s2")
    await rig.until_modes(False, False)
    await rig.cluster.until("it is not cached", 30, lambda: not rig.cluster.state_of("v").cached)


def test_single_host_keeps_write_back_to_notice_failed_flushes():
    async def body(cluster):
        await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * MIB, cache=BACK))
        await cluster.attach(head="n1")
        assert not await is_direct(cluster, "n1")
        assert not (await cluster.volume("v")).cache_note

    simulate(body, lambda: build(all_roles(1), copies_apart=FailureDomain.DISK))
