"""Legs that come back, and legs that are made anew: how much is written to them, and when they
are in the set."""

import asyncio
import re

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.leg_scenarios import (  # noqa: F401 - pytest collects them here
    test_a_leg_is_in_the_set_once_it_has_everything,
)
from tests.sim.fixtures.legs import GRAINS, content, host_of, segment, written
from tests.sim.shapes import simulated
from vastskyd.head.legs.bitmap_delays import USUAL_S
from vastskyd.model.api import requests, views
from vastskyd.ports.md import MemberState
from vastskyd.simulator.kernel.array import FakeArray


@simulated(lambda: SimCluster(61))
async def test_returning_leg_gets_only_the_missed_writes(cluster: SimCluster) -> None:
    await written(cluster)
    await asyncio.sleep(2 * USUAL_S + 1)  # until these writes are no longer recent
    away = segment(cluster).legs[1].extent
    cluster.world.power_cut(host_of(cluster, away))
    for grain in (3, 5):
        assert await cluster.checker.write("h1", "v", grain)
    cluster.power_on(host_of(cluster, away))
    await cluster.until("redundant", 30, cluster.redundant)
    jobs: views.JobList = await cluster.ask(requests.ListJobs())
    (job,) = [job for job in jobs.jobs if job.kind == "rebuild"]
    said = re.search(r"([\d.]+) MiB were written to it", job.message)
    assert said is not None, job.message
    assert float(said[1]) <= 2
    legs = [content(cluster, leg.extent) for leg in segment(cluster).legs]
    assert legs[0] == legs[1]


@simulated(lambda: SimCluster(63))
async def test_an_array_of_an_older_release_gets_a_new_bitmap_under_writes(
    cluster: SimCluster,
) -> None:
    await written(cluster)
    blocks = cluster.world.hosts["h1"].kernel.blocks.values()
    (array,) = [block for block in blocks if isinstance(block, FakeArray)]
    array.slow_bitmap = True
    task = cluster.spawn(cluster.checker.keep_writing("h1", "v", GRAINS, 0.7))
    cluster.world.kill_daemon("h1")
    await cluster.until("its bitmap is replaced", 30, lambda: not array.slow_bitmap)
    task.cancel()
    await cluster.until("redundant", 30, cluster.redundant)
    assert all(member.state is MemberState.IN_SYNC for member in array.members)
