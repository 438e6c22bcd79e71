"""Legs that share a rack are reported if another could take them, and rebalancing moves them."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.protection import has_problems, hosts
from tests.sim.fixtures.rebalancing import KINDS, REBALANCE, second_run_moves_nothing
from tests.sim.moves import plan
from tests.sim.served import problem_kinds
from tests.sim.shapes import all_roles, simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.units import MIB


async def set_racks(cluster: SimCluster, racks: dict[str, str]) -> None:
    for node, rack in racks.items():
        await cluster.do(requests.SetNode(node=node, rack=rack))


async def hosts_of(cluster: SimCluster) -> list[str]:
    return [leg.node for leg in (await cluster.volume("v")).segments[0].legs]


@pytest.mark.parametrize("kind", long_except(KINDS, "raid1"))
def test_rebalancing_separates_the_legs(kind: str) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * MIB, **KINDS[kind]))
        used = await hosts_of(cluster)
        await set_racks(cluster, dict.fromkeys(cluster.world.hosts, "a"))
        assert not await problem_kinds(cluster)
        others = [each for each in cluster.world.hosts if each not in used]
        await set_racks(cluster, {each: each for each in others})
        found = await has_problems(cluster, "rack-shared")
        assert found["rack-shared"] == "legs of v share a rack"
        await cluster.attach()
        assert (await plan(cluster)).legs >= len(used) - 1
        await cluster.do(REBALANCE)
        assert len(set(await hosts_of(cluster)).intersection(used)) == 1
        await has_problems(cluster)
        await second_run_moves_nothing(cluster)

    simulate(body, lambda: hosts(5 if kind == "raid5" else 3, disk_bytes=512 * MIB))


@simulated(lambda: hosts(3))
async def test_a_rack_without_suitable_disks_is_no_alternative(cluster: SimCluster) -> None:
    for node in ("n1", "n2"):
        disk = cluster.state().disks_of(node)[0].id
        await cluster.ask(requests.SetDiskClass(disk=disk, disk_class="fast"))
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * MIB, disk_class="fast"))
    await cluster.create("three", 16 * MIB, copies=3)
    await set_racks(cluster, {"n1": "a", "n2": "a", "n3": "b"})
    assert not await problem_kinds(cluster)
    assert not (await plan(cluster)).legs


@pytest.mark.parametrize("racks", long_except(("aab", "aabb", "bbaa"), "aab"))
def test_an_evacuation_keeps_the_racks_apart(racks: str) -> None:
    rack_of = {f"n{number}": rack for number, rack in enumerate(racks, 1)}

    async def body(cluster: SimCluster) -> None:
        await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB))
        await cluster.attach(head="n1")
        legs = (await cluster.volume("v")).segments[0].legs
        (leaving,) = (leg for leg in legs if rack_of[leg.node] == "b")
        await cluster.do(requests.RetireDisk(disk=f"{leaving.node}:{leaving.disk_path}"))
        used = await hosts_of(cluster)
        assert sorted(rack_of[each] for each in used) == ["a", "b"]
        assert (leaving.node in used) == (racks.count("b") == 1)

    simulate(body, lambda: SimCluster(0, all_roles(len(racks), 2), racks=rack_of))
