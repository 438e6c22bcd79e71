"""Tests heads whose kernel does not check the alignment of direct I/O."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.parity import create_parity, fill, parity_cluster
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.device_names import ChangeName
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock

N1, N2, N3 = NodeId("n1"), NodeId("n2"), NodeId("n3")
FAULT = "misaligned direct I/O"


async def affect(cluster: SimCluster, *hosts: str) -> None:
    async def is_shown() -> bool:
        nodes = (await cluster.ask(requests.ListNodes())).nodes
        return {node.id for node in nodes if FAULT in node.kernel_fault} == set(hosts)

    for host in hosts:
        cluster.world.hosts[host].kernel.checks_alignment = False
        cluster.world.kill_daemon(host)
    await cluster.until("the fault is shown", 30, is_shown)


def is_copying(cluster: SimCluster, host: str) -> bool:
    blocks = cluster.world.hosts[host].kernel.blocks.values()
    return any(isinstance(each, DmBlock) and ChangeName.parse(each.uuid) for each in blocks)


@simulated(parity_cluster)
async def test_unsafe_requests_are_refused(cluster: SimCluster) -> None:
    for name, copies in (("old", 1), ("single", 1), ("v", 2), ("source", 2)):
        await cluster.create(name, 8 * MIB, copies)
    await create_parity(cluster, "mirror", layout=Layout.MIRROR)
    await create_parity(cluster, "shared", layout=Layout.RAID1, shared=True)
    await create_parity(cluster, "spare", layout=Layout.RAID1, standby=(N3,))
    await cluster.attach("old", N3)
    await affect(cluster, N3)
    await cluster.attach("shared", N2)
    await cluster.attach("v", N3)
    (problem,) = (each for each in (await cluster.status()).problems if FAULT in each)
    assert "volume old;" in problem
    await cluster.start_job(requests.CloneVolume(volume="source", name="clone"))
    for request in (
        requests.AttachVolume(volume="clone", head=N3),
        requests.AttachVolume(volume="single", head=N3),
        requests.AttachVolume(volume="mirror", head=N3),
        requests.AttachVolume(volume="shared", head=N3, also=True),
        requests.MoveVolume(volume="shared", head=N3),
        requests.FailoverVolume(volume="shared", head=N3),
        requests.SetStandby(volume="single", heads=(N3,)),
        requests.CreateVolume(name="w", size_bytes=8 * MIB, copies=1, standby=(N3,)),
        requests.SetShared(volume="spare", shared=True),
        requests.SetLayout(volume="spare", layout=Layout.MIRROR),
        requests.SetLayout(volume="v", layout=Layout.RAID5),
        requests.SetCopies(volume="old", copies=2),
        requests.CloneVolume(volume="old", name="w"),
    ):
        with pytest.raises(ConflictError, match=FAULT):
            await cluster.ask(request)


@simulated(parity_cluster)
async def test_failover_skips_an_affected_standby(cluster: SimCluster) -> None:
    await create_parity(cluster, layout=Layout.MIRROR, standby=(N3, N1))
    await cluster.attach("v", N2)
    await affect(cluster, N3)
    cluster.world.power_cut(N2)
    await cluster.until("it fails over", 60, lambda: cluster.owner("v") != N2)
    assert cluster.owner("v") == N1


@simulated(parity_cluster)
async def test_a_layout_change_runs_only_while_the_volume_is_detached(cluster: SimCluster) -> None:
    await affect(cluster, N1, N2, N3)
    await cluster.create("v", 16 * MIB)
    await cluster.attach("v", N3)
    await fill(cluster)
    await cluster.detach()
    job = await cluster.start_job(requests.SetLayout(volume="v", layout=Layout.RAID5))
    async with asyncio.timeout(60):
        while not (heads := [n for n in (N1, N2, N3) if is_copying(cluster, n)]):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    await cluster.attach("v", heads[0])
    assert cluster.state_of("v").segments[0].change is None
    await cluster.until("the copy ends", 5, lambda: not is_copying(cluster, heads[0]))
    assert FAULT in str(await cluster.volume("v"))
    await cluster.detach()
    await asyncio.wait_for(cluster.job(job), 120)
    assert cluster.state_of("v").segments[0].parity
    await cluster.attach("v", N3)
    await cluster.checker.read_all(N3, "v")


@pytest.mark.long
@simulated(parity_cluster)
async def test_large_pages_are_reported_but_are_no_fault(cluster: SimCluster) -> None:
    cluster.world.hosts["n3"].kernel.has_large_pages = True
    cluster.world.kill_daemon("n3")
    await asyncio.sleep(10)
    nodes = (await cluster.ask(requests.ListNodes())).nodes
    (node,) = (each for each in nodes if "bad-block-log" in each.unsupported)
    assert (node.id, node.kernel_fault) == (N3, "")
    await cluster.create("m")
    await cluster.attach("m", "n3")
    await create_parity(cluster, "p")
    with pytest.raises(ConflictError, match="pages larger than 4 KiB"):
        await cluster.attach("p", "n3")
