"""Views, status, metrics and XML-RPC report the size, health and fault tolerance of volumes."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.parity import create_parity, hosts_of, parity_cluster
from tests.sim.shapes import converged, simulate, simulated
from tests.xmlrpc.client_fixtures import Client
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB


async def tolerance(cluster: SimCluster) -> int | None:
    """Returns the number of volume v, which the status and the metrics must agree with."""
    hosts = (await cluster.volume("v")).tolerated_failures
    assert (await cluster.status()).tolerated_failures == hosts
    assert metric(cluster, "vastsky_volume_tolerated_failures") == hosts
    return hosts


def metric(cluster: SimCluster, name: str) -> float:
    families = filter(None, cluster.members[cluster.manager].manager.metrics())
    return next(value for each in families if each.metric.name == name for _, value in each.series)


async def power_off(cluster: SimCluster, host: str) -> views.VolumeView:
    online = (await cluster.status()).nodes_online

    async def is_noticed() -> bool:
        return (await cluster.status()).nodes_online < online

    cluster.world.power_cut(host)
    await cluster.until(f"{host} is unreachable", 20, is_noticed)
    return await cluster.volume("v")


@simulated(lambda: parity_cluster(hosts=5))
async def test_sizes_and_tolerance_of_raid6_as_hosts_fail(cluster: SimCluster) -> None:
    asked = requests.ExplainPlacement(size_bytes=16 * MIB, layout=Layout.RAID6)
    planned = await cluster.ask(asked)
    assert (planned.data_legs, planned.parity_legs, planned.tolerated_failures) == (3, 2, 2)
    await create_parity(cluster, layout=Layout.RAID6)
    view, status = await cluster.volume("v"), await cluster.status()
    assert (view.data_legs, view.parity_legs, view.health) == (3, 2, "redundant")
    assert view.raw_bytes == planned.raw_bytes == status.used_bytes
    assert status.volume_bytes == 16 * MIB
    assert [each.journal for each in view.segments] == [each.index for each in view.journals]
    assert [note.partition(":")[0] for note in status.notes] == ["no spare host for volume v"]
    assert (await tolerance(cluster), metric(cluster, "vastsky_volume_copies")) == (2, 3)
    listed = await Client(cluster).volume("v")
    assert (listed["redundancy"], listed["fault"]) == (3, False)
    for host, health, hosts in (("n2", "degraded", 1), ("n3", "degraded", 0)):
        view = await power_off(cluster, host)
        assert (view.health, await tolerance(cluster)) == (health, hosts)
        assert "cop" not in f"{view.message} {(await cluster.status()).problems}"
    view = await power_off(cluster, "n4")
    assert (view.health, await tolerance(cluster)) == ("unavailable", 0)
    assert view.message.startswith("segment 0: 2 of 5 legs, and it needs 3; without n")


@simulated(lambda: parity_cluster(disks=2))
async def test_lost_journal_copy_degrades_the_volume(cluster: SimCluster) -> None:
    await create_parity(cluster, legs=3)
    await cluster.join("n4", Role.STORAGE, disks=1, disk_bytes=1024 * MIB)
    assert (await cluster.status()).notes == (), "there is a spare host"
    disk = cluster.state().disk_of(cluster.state_of("v").journals[0].legs[0].extent)
    assert disk is not None
    await cluster.do(requests.RetireDisk(disk=disk.id))  # moves the copy to the spare host
    volume = cluster.state_of("v")
    with_legs = hosts_of(cluster, volume.segments[0])
    (host,) = set(hosts_of(cluster, volume.journals[0])).difference(with_legs)
    view = await power_off(cluster, host)
    assert all(leg.reachable for leg in view.segments[0].legs)
    assert (view.health, await tolerance(cluster)) == ("degraded", 0)
    assert view.message.startswith(f"the journal of segment 0: 1 of 2 legs; without {host}:")
    assert (await Client(cluster).volume("v"))["fault"]


@simulated(parity_cluster)
async def test_lost_host_degrades_the_volume_before_its_leg_times_out(cluster: SimCluster) -> None:
    await create_parity(cluster)
    await cluster.attach(head="n1")
    volume = cluster.state_of("v")
    (host,) = {"n1", "n2", "n3"} - set(hosts_of(cluster, volume.journals[0]))
    view = await power_off(cluster, host)
    assert all(leg.condition == "active" for leg in view.segments[0].legs)
    assert (view.health, await tolerance(cluster)) == ("degraded", 0)
    assert view.message.startswith(f"segment 0: I/O waits until {host}:")


@pytest.mark.parametrize(("hosts", "tolerated"), [(1, 0), (3, 2)])
def test_tolerance_of_a_mirror_counts_hosts(hosts: int, tolerated: int) -> None:
    async def body(cluster: SimCluster) -> None:
        planned = await cluster.ask(requests.ExplainPlacement(size_bytes=8 * MIB, copies=3))
        await cluster.create("single", 8 * MIB, copies=1)
        assert (await cluster.status()).tolerated_failures is None
        await cluster.create("v", 8 * MIB, copies=3)
        assert (await cluster.volume("v")).tolerated_failures == tolerated
        assert (await cluster.status()).tolerated_failures == tolerated
        assert planned.tolerated_failures == tolerated
        await cluster.delete("v")
        status = await cluster.status()
        assert (status.tolerated_failures, status.volume_bytes) == (None, 8 * MIB)

    simulate(body, lambda: converged(0, hosts, disks=3 // hosts))


@pytest.mark.long
@simulated(lambda: parity_cluster(hosts=4))
async def test_widening_reports_progress_and_stays_redundant(cluster: SimCluster) -> None:
    await create_parity(cluster, size_bytes=32 * MIB, legs=3)
    await cluster.attach(head="n1")
    job = await cluster.start_job(requests.SetLayout(volume="v", layout=Layout.RAID5, legs=4))
    show, done, positions = requests.ShowJob(job=job.id), [], set()
    while (job := (await cluster.ask(show)).jobs[0]).state is JobState.RUNNING:
        done.append(job.done_bytes)
        positions.add(job.message.partition(":")[0])
        view = await cluster.volume("v")
        assert (view.health, view.tolerated_failures) == ("redundant", 1), view.message
        legs = [leg for each in (*view.segments, *view.journals) for leg in each.legs]
        assert all(leg.done_bytes <= leg.total_bytes for leg in legs if leg.total_bytes)
        await asyncio.sleep(0.05)
    assert {"segment 1 of 2", "segment 2 of 2"} <= positions
    assert done == sorted(done)
    assert len(set(done)) > 2
    assert [each.data_legs for each in (await cluster.volume("v")).segments] == [3, 3]


@simulated(lambda: parity_cluster(7, 5))
async def test_a_rebuilt_leg_counts_as_redundant_only_when_it_is_in_sync(
    cluster: SimCluster,
) -> None:
    """While it is joining, I/O would wait for another lost leg instead of dropping it."""
    await create_parity(cluster, legs=3)
    await cluster.attach()
    hosts = hosts_of(cluster, cluster.state_of("v").segments[0])
    lost = next(each for each in hosts if each != cluster.manager)
    await power_off(cluster, lost)
    await cluster.ask(requests.FailNode(node=NodeId(lost)))
    states = set()
    async with asyncio.timeout(120):
        while (view := await cluster.volume("v")).health != "redundant":
            states |= {leg.state for leg in view.segments[0].legs}
            await asyncio.sleep(0.002)
    assert view.tolerated_failures == 1
    assert "joining" in states


@simulated(parity_cluster)
async def test_returning_mirror_leg_counts_as_redundant_only_when_it_is_in_sync(
    cluster: SimCluster,
) -> None:
    """While it is joining, the volume could not be attached without the other leg."""
    await cluster.create("v", 8 * MIB, copies=2)
    await cluster.attach(head="n1")
    lost = max(hosts_of(cluster, cluster.state_of("v").segments[0]))
    await power_off(cluster, lost)
    assert await cluster.checker.write("n1", "v", 0)
    cluster.power_on(lost)
    states = set()
    async with asyncio.timeout(120):
        while (view := await cluster.volume("v")).health != "redundant":
            states |= {leg.state for leg in view.segments[0].legs}
            await asyncio.sleep(0.002)
    assert view.tolerated_failures == 1
    assert "joining" in states


@pytest.mark.parametrize("copies", [2, pytest.param(3, marks=pytest.mark.long)])
@simulated(parity_cluster)
async def test_a_leg_counts_while_the_head_uses_it_without_its_daemon(
    cluster: SimCluster, copies: int
) -> None:
    """Health and tolerance also agree while the head waits for that leg's timeout."""
    await cluster.create("v", 8 * MIB, copies=copies)
    await cluster.attach(head="n1")
    host = max(hosts_of(cluster, cluster.state_of("v").segments[0]))
    cluster.world.kill_daemon(host, 600)
    await asyncio.sleep(5)
    assert await cluster.checker.write("n1", "v", 0)
    assert await cluster.redundant()
    assert await tolerance(cluster) == copies - 1
    cluster.world.power_cut(host)
    cluster.spawn(cluster.checker.write("n1", "v", 0))
    async with asyncio.timeout(30):
        while (view := await cluster.volume("v")).health == "redundant":
            assert view.tolerated_failures == copies - 1
            await asyncio.sleep(0.05)
    assert (view.health, view.tolerated_failures) == ("degraded", copies - 2)
    assert f"without {host}:" in view.message
