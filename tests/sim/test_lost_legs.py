"""Each refusal names the next step for a volume whose legs are permanently lost."""

import asyncio
from functools import partial

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.volumes import attached
from tests.sim.parity import create_parity, fill, hosts_of
from tests.sim.shapes import simulated
from vastskyd.manager.state.context import DEAD_S
from vastskyd.model.api import requests
from vastskyd.model.errors import BusyError, ConflictError

FORCE = "`vastskyctl volume attach v h1 --force`"
DELETE = "`vastskyctl volume delete v`"


async def lose(cluster: SimCluster, *hosts: str, standby: tuple[str, ...] = ()) -> None:
    await attached(cluster, 3, "h2")
    await cluster.ask(requests.SetStandby(volume="v", heads=standby))
    for host in hosts:
        cluster.world.power_cut(host)
    await asyncio.sleep(2 * DEAD_S)


async def advises(cluster: SimCluster, step: str) -> bool:
    return any(step in each for each in (await cluster.status()).problems)


@pytest.mark.parametrize(("hosts", "step"), [("s1 s2", FORCE), ("s1 s2 s3", DELETE)])
@simulated(lambda: SimCluster(1))
async def test_failed_attach_names_the_next_step(
    cluster: SimCluster, hosts: str, step: str
) -> None:
    await lose(cluster, "h2", *hosts.split())
    job = await cluster.job(await cluster.start_job(requests.AttachVolume(volume="v", head="h1")))
    assert step in job.hint


@simulated(lambda: SimCluster(1))
async def test_failover_without_a_quorum_suggests_force(cluster: SimCluster) -> None:
    await lose(cluster, "h2", "s1", "s2", standby=("h1",))
    status = await cluster.status()
    assert status.health == "critical"
    assert any(FORCE in each for each in status.problems)
    with pytest.raises(ConflictError) as refusal:
        await cluster.ask(requests.RemoveNode(node="s1"))
    assert FORCE in refusal.value.hint
    await cluster.attach(head="h1", force=True)
    await cluster.ask(requests.RemoveNode(node="s1"))


@pytest.mark.parametrize("standby", [(), ("h1",)])
@simulated(lambda: SimCluster(1))
async def test_volume_that_is_lost_with_its_head_can_be_deleted(
    cluster: SimCluster, standby: tuple[str, ...]
) -> None:
    await lose(cluster, "h2", "s1", "s2", "s3", standby=standby)
    with pytest.raises(BusyError) as refusal:
        await cluster.delete()
    assert "`vastskyctl node fail h2`" in refusal.value.hint
    await cluster.ask(requests.FailNode(node="h2"))
    await cluster.delete()
    cluster.power_on("h2", "s1", "s2", "s3")
    await cluster.nothing_left()


@simulated(lambda: SimCluster(1))
async def test_volume_with_legs_is_not_deleted_under_a_failed_head(cluster: SimCluster) -> None:
    await lose(cluster, "h2")
    await cluster.ask(requests.FailNode(node="h2"))
    with pytest.raises(BusyError, match="is attached on h2"):
        await cluster.delete()


@simulated(lambda: SimCluster(1))
async def test_attach_with_a_stale_parity_leg_names_the_next_step(cluster: SimCluster) -> None:
    await create_parity(cluster)
    await cluster.attach()
    cluster.world.power_cut("s1")
    await fill(cluster, step=8)
    await cluster.detach()
    cluster.world.power_cut("s2")
    cluster.power_on("s1")
    attach = requests.AttachVolume(volume="v", head="h1", force=True)
    job = await cluster.job(await cluster.start_job(attach))
    assert "needs 2 current legs" in job.message
    assert DELETE in job.hint


@simulated(lambda: SimCluster(1))
async def test_detach_with_blocked_io_names_the_next_step(cluster: SimCluster) -> None:
    await lose(cluster, "s1", "s2", "s3")
    job = await cluster.job(await cluster.start_job(requests.DetachVolume(volume="v")))
    assert "`vastskyctl volume failover v HEAD`" in job.hint


@simulated(lambda: SimCluster(1))
async def test_parity_leg_that_only_md_knows_as_stale(cluster: SimCluster) -> None:
    await create_parity(cluster)
    await cluster.attach(head="h2")
    await fill(cluster, step=8)
    (spare,) = {"s1", "s2", "s3"} - {*hosts_of(cluster, cluster.state_of("v").journals[0])}
    cluster.world.partition("h1", spare)
    await fill(cluster, step=1)
    cluster.world.power_cut("h2")
    cluster.world.power_cut(min({"s1", "s2", "s3"} - {spare}))
    peers = cluster.world.daemons["h1"].ports.peers
    await cluster.until("h2 is unreachable", 10, lambda: "h2" not in peers.connected())
    cluster.world.heal()
    for force, step in ((False, FORCE), (True, DELETE)):
        attach = requests.AttachVolume(volume="v", head="h1", force=force)
        job = await cluster.start_job(attach)
        await cluster.until("status advises", 50, partial(advises, cluster, step))
        assert step in (await cluster.job(job)).hint
        await cluster.until("v is detached", 30, lambda: not cluster.owner("v"))
