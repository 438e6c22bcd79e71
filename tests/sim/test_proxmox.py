"""Tests the attachments of the Proxmox VE plugin when a node has lost power."""

import asyncio

import pytest

from tests.sim import shapes
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.csi import SLOW_POLICY, slow_clones
from tests.sim.hypervisors import SimHost
from tests.sim.shapes import simulated
from tests.sim.sharing import HEADS, TWO_HOSTS
from vastskyd.drivers.proxmox import handle
from vastskyd.model.api import requests
from vastskyd.model.errors import BusyError, UnreachableError
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator.cluster import Shape

LIMIT_S = 50  # Proxmox's storage lock expires after 60 s


async def call(cluster: SimCluster, host: str, operation: str, snapshot: str = "") -> None:
    await asyncio.wait_for(handle(SimHost(cluster, host), operation, "v", snapshot), LIMIT_S)


async def start_guest(cluster: SimCluster) -> None:
    options = {"shared": True, "for_guest": True, "thin": True}
    await cluster.do(requests.CreateVolume(name="v", size_bytes=24 * MIB, **options))
    await call(cluster, "h1", "claim")
    cluster.world.hosts["h1"].mount("v", "guest")
    assert await cluster.checker.write("h1", "v", 0)
    await cluster.do(requests.CreateSnapshot(volume="v", name="a"))


@pytest.mark.default_cases("guest")
@pytest.mark.parametrize(
    "activation", [("claim",), ("share",), ("share", "a")], ids=["guest", "template", "snapshot"]
)
@simulated(lambda: SimCluster(1, TWO_HOSTS, disk_bytes=GIB))
async def test_disk_of_a_dead_node_is_activated_on_another(
    cluster: SimCluster, activation: tuple[str, ...]
) -> None:
    await start_guest(cluster)
    with pytest.raises(BusyError, match="is in use"):
        await call(cluster, "h2", "claim")
    cluster.world.power_cut("h1")
    await call(cluster, "h2", *activation)
    assert await cluster.checker.read("h2", "v", 0)


@pytest.mark.default_cases("source")
@pytest.mark.parametrize(
    ("shape", "dead"),
    [(TWO_HOSTS, "h1"), (HEADS, "h1"), (HEADS, "h3")],
    ids=["two-hosts", "source", "target"],
)
def test_disk_of_a_dead_node_is_deleted(shape: Shape, dead: str) -> None:
    async def main(cluster: SimCluster) -> None:
        await start_guest(cluster)
        with pytest.raises(BusyError, match="is in use"):
            await call(cluster, "h2", "vacate")
        if "h3" in shape:
            await call(cluster, "h3", "migrate")
        cluster.world.hosts["h1"].unmount("v", "guest")
        cluster.world.power_cut(dead)
        await call(cluster, "h2", "vacate")
        await SimHost(cluster, "h2").ask(requests.DeleteVolume(volume="v"), requests.JobStarted)

    shapes.simulate(main, lambda: SimCluster(1, shape, disk_bytes=GIB))


@pytest.mark.default_cases("recovered")
@pytest.mark.parametrize("first", ["h1", "h2"], ids=["recovered", "elsewhere"])
@slow_clones
@simulated(lambda: SimCluster(1, HEADS, disk_bytes=GIB, policy=SLOW_POLICY))
async def test_linked_clone_outlives_the_node_with_its_template(
    cluster: SimCluster, first: str
) -> None:
    options = {"shared": True, "for_guest": True, "labels": ("proxmox=s",)}
    await cluster.do(requests.CreateVolume(name="base", size_bytes=16 * MIB, **options))
    await handle(SimHost(cluster, "h1"), "share", "base")
    await cluster.world.hosts["h1"].write("base", 15, 7)
    await cluster.start_job(requests.CloneVolume(volume="base", name="v"))
    await call(cluster, first, "claim")
    cluster.world.power_cut("h1")
    async with asyncio.timeout(75):  # the HA manager starts a guest only twice on a node
        await handle(SimHost(cluster, "h2"), "claim", "v")
        assert await cluster.world.hosts["h2"].read("v", 15) == 7


@simulated(lambda: SimCluster(1, TWO_HOSTS, disk_bytes=GIB))
async def test_release_waits_for_qemu_to_exit(cluster: SimCluster) -> None:
    await start_guest(cluster)
    await call(cluster, "h2", "migrate")
    cluster.world.hosts["h2"].mount("v", "target")
    await asyncio.wait_for(call(cluster, "h2", "unshare"), 5)
    with pytest.raises(BusyError, match="in use on h2"):
        await call(cluster, "h2", "release")
    releasing = cluster.spawn(call(cluster, "h2", "release"))
    await asyncio.sleep(5)
    cluster.world.hosts["h2"].unmount("v", "target")
    await releasing
    assert [user.node for user in (await cluster.volume("v")).users] == ["h1"]


@simulated(lambda: SimCluster(1, HEADS, disk_bytes=GIB))
async def test_active_disk_is_activated_without_the_manager(cluster: SimCluster) -> None:
    await start_guest(cluster)
    cluster.world.power_cut("m")
    await call(cluster, "h1", "claim")
    for host, operation in (("h2", "claim"), ("h1", "migrate")):
        with pytest.raises(UnreachableError):
            await handle(SimHost(cluster, host), operation, "v")


WORK = {
    "snapshot": requests.CreateSnapshot(volume="v", name="b"),
    "resize": requests.GrowVolume(volume="v", size_bytes=48 * MIB),
    "clone": requests.CloneVolume(volume="v", name="copy"),
    "restore": requests.CloneVolume(volume="v", snapshot="a", name="copy"),
}


@pytest.mark.default_cases("snapshot-head")
@pytest.mark.parametrize("lost", ["head", "later", "user", "both"])
@pytest.mark.parametrize("work", WORK)
@simulated(lambda: SimCluster(1, HEADS, disk_bytes=GIB))
async def test_no_work_waits_for_a_lost_node(cluster: SimCluster, work: str, lost: str) -> None:
    await start_guest(cluster)
    await cluster.ask(requests.SetLabels(volume="v", add=("proxmox=s",), remove=()))
    if lost in ("user", "both"):
        await call(cluster, "h3", "migrate")
    cluster.world.hosts["h1"].unmount("v", "guest")
    nodes = {"user": ["h3"], "both": ["h1", "h3"]}.get(lost, ["h1"])
    for node in nodes:
        cluster.world.power_cut(node)
    await asyncio.sleep(10)
    early = cluster.spawn(cluster.do(WORK[work])) if lost == "later" else None
    await asyncio.sleep(2)
    for node in nodes:
        await cluster.ask(requests.FailNode(node=node))
    await asyncio.wait_for(early or cluster.do(WORK[work]), 10)
    for node in nodes:
        cluster.world.power_on(node, cluster.world._factories[node])
    await call(cluster, "h2", "claim")
    assert await cluster.checker.read("h2", "v", 0)


@simulated(lambda: SimCluster(1, HEADS, disk_bytes=GIB))
async def test_lost_head_does_not_shorten_the_wait_for_another_user(cluster: SimCluster) -> None:
    await start_guest(cluster)
    await cluster.ask(requests.SetLabels(volume="v", add=("proxmox=s",), remove=()))
    await call(cluster, "h3", "migrate")
    for node in ("h1", "h3"):
        cluster.world.power_cut(node)
    await asyncio.sleep(10)
    await cluster.ask(requests.FailNode(node="h1"))
    await cluster.start_job(WORK["snapshot"])
    await asyncio.sleep(15)
    assert "head-fenced" not in await cluster.events()


@simulated(lambda: SimCluster(1, HEADS, disk_bytes=GIB))
async def test_lost_head_keeps_a_disk_that_nothing_waits_for(cluster: SimCluster) -> None:
    await start_guest(cluster)
    await cluster.ask(requests.SetLabels(volume="v", add=("proxmox=s",), remove=()))
    cluster.world.power_cut("h1")
    await asyncio.sleep(10)
    await cluster.ask(requests.FailNode(node="h1"))
    await asyncio.sleep(5)
    assert "head-fenced" not in await cluster.events()
