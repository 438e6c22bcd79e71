"""The guide's procedures for enlarged disks, reinstalled and renumbered hosts, and a tiebreaker."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, TOGETHER, SimCluster
from tests.sim.fixtures.managers import have
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import JOINING_ROLES, Role
from vastskyd.model.protocol import peer_requests
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.disks import DiskBlock

ALL = tuple(TOGETHER)
PAIR = {"n1": (tuple(Role), 1), "n2": (JOINING_ROLES, 1)}
PATIENT = replace(POLICY, rebuild_delay_s=3600)


async def written(cluster, head, copies=2):
    await cluster.create(size_bytes=8 * MIB, copies=copies)
    await cluster.attach(head=head)
    assert await cluster.checker.write(head, "v", 1)


def enlarge(host, size_mib):
    """The new space has old contents."""
    for block in host.kernel.blocks.values():
        if isinstance(block, DiskBlock):
            block.media.data |= dict.fromkeys(range(block.size_bytes // MIB, size_mib), 99)
            block.size_bytes = block.media.size_bytes = size_mib * MIB


@simulated(lambda: SimCluster(1, PAIR, disk_bytes=64 * MIB))
async def test_enlarged_disk_is_used_and_reads_as_zeros(cluster):
    await written(cluster, "n1")
    before = await cluster.status()
    for host in cluster.world.hosts.values():
        enlarge(host, 128)

    async def has_grown():
        return (await cluster.status()).free_bytes == before.free_bytes + 128 * MIB

    await cluster.until("the capacity has grown", 60, has_grown)
    assert (await cluster.events()).count("disk-grown") == 2
    assert {d.size_bytes for d in (await cluster.ask(requests.ListDisks())).disks} == {128 * MIB}
    await cluster.create("large", 64 * MIB)
    await cluster.attach("large", "n2")
    assert not any([await host.read("large", grain) for grain in range(64)])
    await cluster.checker.read_all("n1", "v")


@simulated(lambda: SimCluster(1, PAIR))
async def test_rebuild_that_waits_for_space_uses_an_enlarged_disk(cluster):
    await cluster.create(size_bytes=64 * MIB)
    await cluster.attach(head="n1")
    await cluster.join("n3", Role.STORAGE, disks=1, disk_bytes=64 * MIB)
    cluster.world.power_cut("n2")
    await asyncio.sleep(3 * POLICY.rebuild_delay_s)
    assert not await cluster.redundant()
    enlarge(cluster.world.hosts["n3"], 128)
    await cluster.until("redundant", 90, cluster.redundant)


async def join_again(cluster, name, leader, **options):
    """Does what `vastskyctl join` does, and boots the host."""
    host, before = cluster.world.hosts[name], cluster.members[name].identity
    token = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
    request = peer_requests.Join(
        secret=token.token, node=name, roles=(), addresses=host.addresses, port=before.port,
        rack="", replace=True, **options,
    )  # fmt: skip
    joined = await cluster.members[leader].manager.admit(request)
    cluster.identities[name] = replace(
        before, roles=joined.roles, addresses=host.addresses, manager=joined.manager,
        manager_addresses=joined.manager_addresses, managers=(),
    )  # fmt: skip
    await asyncio.sleep(5)  # until it connects
    cluster.power_on(name)


@pytest.mark.parametrize("name", long_except(["n3", "n1"], "n3"))
@pytest.mark.parametrize("change", long_except(["reinstalled", "renumbered"], "renumbered"))
@simulated(lambda: SimCluster(1, TOGETHER))
async def test_host_returns_with_its_legs(cluster, change, name):
    """n1 is the only manager, and hands that role over first."""
    await written(cluster, "n2", copies=3)
    await cluster.create("own", 48 * MIB)
    await cluster.attach("own", name)
    assert await cluster.checker.write(name, "own", 1)
    await cluster.create("spread", 48 * MIB)
    await cluster.attach("spread", "n2")
    assert name in {leg.node for s in (await cluster.volume("spread")).segments for leg in s.legs}
    extents = set(cluster.state().extents)
    if name == "n1":
        await have(cluster, *ALL)
        await have(cluster, "n2")
        cluster.manager = "n2"
    await cluster.do(requests.MaintainNode(node=name))
    cluster.world.power_cut(name)
    assert await cluster.checker.write("n2", "v", 2)
    await asyncio.sleep(2 * POLICY.rebuild_delay_s)
    if change == "renumbered":
        cluster.world.hosts[name].addresses = ("10.0.0.99", "10.0.1.99")
    key = "new key" if change == "reinstalled" else cluster.state().nodes[name].key
    await join_again(cluster, name, cluster.manager, csr_pem=key)
    for volume, head in (("v", "n2"), ("own", name)):
        await cluster.until("redundant", 90, lambda volume=volume: cluster.redundant(volume))
        await cluster.checker.read_all(head, volume)
    assert set(cluster.state().extents) == extents
    await cluster.ask(requests.ResumeNode(node=name))
    if name == "n1":
        await have(cluster, *ALL)


@pytest.mark.parametrize("lost", long_except(["n1", "n2", "n3"], "n1"))
@simulated(lambda: SimCluster(1, PAIR | {"n3": ((Role.HEAD,), 0)}, policy=PATIENT))
async def test_two_storage_hosts_and_a_tiebreaker_survive_any_host(cluster, lost):
    await have(cluster, *ALL)
    await written(cluster, "n1")
    await cluster.ask(requests.SetStandby(volume="v", heads=("n2",)))
    cluster.world.power_cut(lost)
    head = "n2" if lost == "n1" else "n1"
    await cluster.until("attached", 120, lambda: cluster.attached_on("v") == head)
    assert await asyncio.wait_for(cluster.checker.write(head, "v", 2), 60)
    cluster.power_on(lost)
    await cluster.until("redundant", 120, cluster.redundant)
    await cluster.checker.read_all(head, "v")
