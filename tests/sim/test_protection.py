"""`status` reports missing protection while all volumes are healthy, and stops when it is back."""

import asyncio

import pytest

from tests.sim.cluster import APART, REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.hosts import maintain, skip
from tests.sim.fixtures.protection import has_problems, hosts
from tests.sim.served import problem_kinds
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.units import MIB
from vastskyd.simulator.peers import SimPeers


async def largest_bytes(cluster: SimCluster) -> int:
    placement: views.Placement = await cluster.ask(requests.ExplainPlacement(size_bytes=8 * MIB))
    return placement.largest_bytes


@simulated(lambda: hosts(2))
async def test_a_nearly_full_cluster(cluster: SimCluster) -> None:
    """No third host could take a leg, so a lack of space for rebuilds is no problem."""
    await cluster.create("v", 64 * MIB)
    assert not await problem_kinds(cluster)
    await cluster.create("w", await largest_bytes(cluster))
    assert "nearly full" in (await has_problems(cluster, "cluster-lacks-space")).popitem()[1]
    await cluster.delete("w")
    await has_problems(cluster)


@simulated(lambda: hosts(1))
async def test_free_space_on_one_host_does_not_hide_a_full_one(cluster: SimCluster) -> None:
    await cluster.join("big", Role.STORAGE, disks=1, disk_bytes=1024 * MIB)
    await cluster.ask(requests.SetCopiesApart(copies_apart=FailureDomain.HOST))
    await cluster.create("v", await largest_bytes(cluster))
    (message,) = (await has_problems(cluster, "cluster-lacks-space")).values()
    assert message.startswith("some hosts are nearly full")


@pytest.mark.parametrize(("size_mib", "fits"), [(80, True), (96, False)])
@simulated(lambda: SimCluster(1, APART))
async def test_the_rebuild_warning_predicts_what_happens(
    cluster: SimCluster, size_mib: int, fits: bool
) -> None:
    await cluster.create("v", size_mib * MIB)
    await cluster.attach()
    found = await has_problems(cluster, *(() if fits else ("rebuild-lacks-space",)))
    cluster.world.power_cut("s1" if fits else found["rebuild-lacks-space"].split()[1])
    await asyncio.sleep(REBUILD_DELAY_S + 20)
    assert await cluster.redundant() is fits


@simulated(lambda: hosts(2))
async def test_the_rebuild_warning_knows_which_hosts_share_segments(cluster: SimCluster) -> None:
    await cluster.create("v", 64 * MIB)
    await cluster.join("small", Role.STORAGE, disks=1, disk_bytes=64 * MIB)
    await has_problems(cluster, "rebuild-lacks-space")
    await cluster.join("large", Role.STORAGE, disks=1, disk_bytes=128 * MIB)
    await cluster.do(maintain("large"))
    await has_problems(cluster, within_s=1)


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("n2", "on n2 (3 d ahead) differs"),
        ("n1", "on n2 (3 d behind) and n3 (3 d behind)"),
    ],
)
@simulated(lambda: hosts(3))
async def test_clock_skew(cluster: SimCluster, host: str, expected: str) -> None:
    await skip(cluster, 3600)
    assert not await problem_kinds(cluster)
    cluster.world.hosts[host].skew_s += 3 * 86_400 + 60
    await asyncio.sleep(31)
    assert expected in (await problem_kinds(cluster))["clock-skew"]
    cluster.world.hosts[host].skew_s = 3605
    await has_problems(cluster)


@simulated(lambda: hosts(2))
async def test_two_machines_with_one_identity(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SimPeers, "duplicates", lambda _: {"n2": ("10.0.0.2", "10.0.0.9")})
    found = await has_problems(cluster, "node-duplicate")
    assert found["node-duplicate"].endswith("10.0.0.2 is connected, and 10.0.0.9 is refused")


@pytest.mark.parametrize(
    ("managers", "copies", "layout", "blocking"),
    [(1, 2, "raid1", "n1"), (1, 3, "raid1", ""), (1, 3, "mirror", "n1"), (3, 2, "raid1", "")],
)
def test_the_only_manager_is_named(managers: int, copies: int, layout: str, blocking: str) -> None:
    async def body(cluster: SimCluster) -> None:
        cluster.layout = Layout(layout)
        await cluster.create("v", 48 * MIB, copies)
        status = await cluster.status()
        assert (status.health, status.blocking_manager) == ("ok", blocking)
        assert any("three managers" in note for note in status.notes) is bool(blocking)

    simulate(body, lambda: hosts(3, managers=managers))


@pytest.mark.parametrize("is_attached", [False, True])
@pytest.mark.parametrize("host", long_except(["s1", "s2", "s3"], "s3"))
@simulated(lambda: SimCluster(1, APART))
async def test_copies_in_maintenance_are_removed_first(
    cluster: SimCluster, host: str, is_attached: bool
) -> None:
    await cluster.create("v", 16 * MIB, copies=3)
    await cluster.attach()
    if not is_attached:
        await cluster.detach()
    await cluster.do(maintain(host))
    await cluster.do(requests.SetCopies(volume="v", copies=1))
    assert (await cluster.volume("v")).segments[0].legs[0].node != host
    await has_problems(cluster)


@simulated(lambda: SimCluster(1, APART))
async def test_a_host_in_maintenance_becomes_indispensable(cluster: SimCluster) -> None:
    await cluster.create("v", 16 * MIB)
    kept, lost = (leg.node for leg in (await cluster.volume("v")).segments[0].legs)
    await cluster.do(maintain(kept))
    cluster.world.power_cut(lost)
    found = await has_problems(cluster, "node-needed", "node-unreachable")
    assert found["node-needed"].startswith(f"node {kept} is in maintenance, but v would")
    cluster.power_on(lost)
    await has_problems(cluster)
