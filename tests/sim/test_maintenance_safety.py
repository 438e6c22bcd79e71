"""A host is declared safe to switch off only if it is, and is empty after `--empty`."""

import asyncio

import pytest

from tests.sim.cluster import APART, THREE_MANAGERS, TOGETHER, SimCluster
from tests.sim.fixtures.hosts import maintain, still_running
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import INSTANT, converged, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB, TIB


async def hosts_of(cluster: SimCluster) -> set[str]:
    return {leg.node for each in (await cluster.volume("v")).segments for leg in each.legs}


@pytest.mark.parametrize("first", ["switched off", "still on", "lost"])
@simulated(lambda: SimCluster(1, THREE_MANAGERS))
async def test_second_of_three_managers_waits_for_the_first(
    cluster: SimCluster, first: str
) -> None:
    if first != "lost":
        await cluster.do(maintain("m3", until_back=True))
    if first != "still on":
        cluster.world.power_cut("m3")
        await asyncio.sleep(10)
    job = await cluster.start_job(maintain("m2", until_back=True))
    assert "manager m3" in await still_running(cluster, job)
    if first == "still on":
        await cluster.ask(requests.ResumeNode(node=NodeId("m3")))
    else:
        cluster.power_on("m3")
    assert (await cluster.job(job)).state is JobState.DONE


@pytest.mark.parametrize("hosts", [("m1", "m2", "m3"), ("s1", "s2", "s3")])
@simulated(lambda: SimCluster(2, THREE_MANAGERS))
async def test_queued_hosts_are_released_one_at_a_time(
    cluster: SimCluster, hosts: tuple[str, str, str]
) -> None:
    await cluster.create(copies=3)
    await cluster.do(maintain(hosts[2]))
    first, second = [await cluster.start_job(maintain(name)) for name in hosts[:2]]
    await cluster.do(maintain(hosts[2], for_s=9000.0))  # an extension releases no other host
    assert hosts[2] in await still_running(cluster, first)
    await cluster.ask(requests.ResumeNode(node=NodeId(hosts[2])))
    async with asyncio.timeout(30):
        assert (await cluster.job(first)).state is JobState.DONE
    assert hosts[0] in await still_running(cluster, second)


@simulated(lambda: converged(9, hosts=2))
async def test_second_host_waits_for_the_missing_copies_of_a_pool(cluster: SimCluster) -> None:
    """The pool has grown with one copy during the first host's maintenance."""
    await cluster.do(requests.CreateVolume(name="v", size_bytes=200 * MIB, thin=True))
    await cluster.attach(head="n1")
    await cluster.do(maintain("n2"))
    for grain in range(40):
        assert await cluster.checker.write("n1", "v", grain)
    job = await cluster.start_job(maintain("n1"))
    assert "n2" in await still_running(cluster, job)
    await cluster.ask(requests.ResumeNode(node=NodeId("n2")))
    assert (await cluster.job(job)).state is JobState.DONE
    assert await cluster.redundant()


@simulated(lambda: SimCluster(3, THREE_MANAGERS))
async def test_forced_maintenance_names_its_consequences(cluster: SimCluster) -> None:
    await cluster.do(maintain("m3"))
    job = await cluster.do(maintain("m2", force=True))
    assert "the managers have no majority" in job.message
    await cluster.create(copies=1, size_bytes=8 * MIB)
    (host,) = await hosts_of(cluster)
    assert "v is unavailable" in (await cluster.do(maintain(host, force=True))).message


@simulated(lambda: SimCluster(4, TOGETHER))
async def test_only_manager_is_told_which_writes_will_block(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.create("w", copies=3)
    for name in ("v", "w"):
        await cluster.attach(name, "n2")
    assert "n1" in await hosts_of(cluster)
    job = await cluster.do(maintain("n1"))
    assert "the only manager" in job.message
    assert "writes to v block" in job.message
    cluster.world.power_cut("n1")
    async with asyncio.timeout(30):
        assert await cluster.checker.write("n2", "w", 0)
    cluster.power_on("n1")


@pytest.mark.parametrize("use", ["attached", "detached", "never attached", "reduced from two"])
@simulated(lambda: SimCluster(5, APART))
async def test_empty_moves_single_copies(cluster: SimCluster, use: str) -> None:
    await cluster.create(copies=2 if use == "reduced from two" else 1)
    if use != "never attached":
        await cluster.attach()
        for grain in (0, 5, 9):
            assert await cluster.checker.write("h1", "v", grain)
    if use == "reduced from two":
        await cluster.do(requests.SetCopies(volume="v", copies=1))
    if use == "detached":
        await cluster.detach()
    if use == "attached":
        cluster.checker.tasks.append(
            cluster.spawn(cluster.checker.keep_writing("h1", "v", 10, 0.05))
        )
    emptied = min(await hosts_of(cluster))
    await cluster.do(maintain(emptied, empty=True))
    assert emptied not in await hosts_of(cluster)
    cluster.world.power_cut(emptied)
    await cluster.attach()
    await cluster.checker.read_all("h1", "v")
    assert (await cluster.volume("v")).copies == 1


@simulated(lambda: SimCluster(6, APART))
async def test_empty_does_not_blame_space_if_a_volume_needs_every_host(cluster: SimCluster) -> None:
    await attached(cluster, copies=3)
    job = await cluster.start_job(maintain("s1", empty=True))
    message = await still_running(cluster, job)
    assert "no other host can take the legs of v" in message
    assert "delete volumes" not in message


@pytest.mark.parametrize("force", [False, True])
@simulated(lambda: SimCluster(6, APART))
async def test_empty_waits_and_names_a_single_copy_that_fits_nowhere(
    cluster: SimCluster, force: bool
) -> None:
    await attached(cluster, copies=1)
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=300 * MIB))
    job = await cluster.start_job(maintain("s1", empty=True, force=force))
    await asyncio.sleep(60)
    assert "no other host has space for v" in await still_running(cluster, job)
    await cluster.join("s4", *APART["s1"][0], disks=1, disk_bytes=256 * MIB)
    assert (await cluster.job(job)).state is JobState.DONE
    assert "s1" not in await hosts_of(cluster)


@pytest.mark.default_cases("clone")
@pytest.mark.parametrize("kind", ["snapshot", "thin", "clone source", "clone"])
@simulated(lambda: converged(7, hosts=2))
async def test_empty_moves_single_copies_with_thin_pools_on_two_hosts(
    cluster: SimCluster, kind: str
) -> None:
    request = requests.CreateVolume(name="v", size_bytes=16 * MIB, copies=1, thin=kind == "thin")
    await cluster.do(request)
    emptied = min(await hosts_of(cluster))
    other = "n2" if emptied == "n1" else "n1"
    await cluster.attach(head=other)
    assert await cluster.checker.write(other, "v", 3)
    if kind == "snapshot":
        await cluster.do(requests.CreateSnapshot(volume="v", name="a"))
    if "clone" in kind:
        await cluster.start_job(requests.CloneVolume(volume="v", name="w"))
    if kind == "clone":
        emptied = other
    await cluster.do(maintain(emptied, empty=True), within_s=300)
    state = cluster.state()
    assert emptied not in {state.disk_of(leg.extent).node for _, _, leg in state.legs()}
    await cluster.checker.read_all(other, "v")


@pytest.mark.long
@simulated(lambda: converged(8, hosts=2, disk_bytes=20 * TIB, hardware=INSTANT))
async def test_empty_moves_a_single_copy_of_16_tib(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=16 * TIB, copies=1)
    await cluster.attach(head="n1")
    assert await cluster.checker.write("n1", "v", 3)
    emptied = max(await hosts_of(cluster))
    await cluster.do(maintain(emptied, empty=True), within_s=3000)
    assert emptied not in await hosts_of(cluster)
    await cluster.checker.read_all("n1", "v")
