"""Volumes whose devices get their names late."""

import asyncio

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.volumes import at_the_end, writing
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.ids import NodeId

HEAD = "h1"


@simulated(lambda: SimCluster(7))
async def test_a_volume_is_attached_once_programs_find_it_under_its_name(
    cluster: SimCluster,
) -> None:
    kernel = cluster.world.hosts[HEAD].kernel
    await cluster.create()
    kernel.udev_is_stopped = True
    job = await cluster.start_job(requests.AttachVolume(volume="v", head=NodeId(HEAD)))
    waiting = asyncio.create_task(cluster.job(job))
    await asyncio.sleep(30)
    assert not waiting.done()
    kernel.udev_is_stopped = False
    async with asyncio.timeout(20):
        assert (await waiting).state is JobState.DONE
    writing(cluster, HEAD)
    await asyncio.sleep(2)
    kernel.udev_is_stopped = True  # what has its name keeps it
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(7))
async def test_a_rename_warns_if_the_head_cannot_rename_the_device(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach("v", "h2")
    assert not (await cluster.ask(requests.RenameVolume(volume="v", name="w"))).warnings
    await cluster.until("it is renamed", 5, lambda: cluster.world.hosts["h2"].has_volume("w"))
    cluster.world.kill_daemon("h2", 20)
    await asyncio.sleep(2)
    (warning,) = (await cluster.ask(requests.RenameVolume(volume="w", name="x"))).warnings
    assert warning.startswith("h2 is unreachable, so /dev/vastsky/w stays")
    assert cluster.world.hosts["h2"].has_volume("w")
