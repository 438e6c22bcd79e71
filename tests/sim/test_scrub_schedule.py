"""Scheduled scrubs stay out of the administrator's way."""

import asyncio
import time

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, TUNING, SimCluster
from tests.sim.shapes import all_roles, simulated
from tests.tiers import long_except
from vastskyd.config.settings import config_of
from vastskyd.model.api import requests
from vastskyd.model.units import MIB
from vastskyd.node.tuning import tuning


@pytest.mark.parametrize("reached", long_except(("attachment", "scrub"), "scrub"))
@simulated(lambda: SimCluster(1, all_roles(2)))
async def test_a_compaction_ends_the_scrub(cluster: SimCluster, reached: str) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, thin=True))
    await cluster.attach(head="n1")
    await cluster.detach()
    old = cluster.state_of("v").id
    cluster.members["n1"].retune(replace(POLICY, scrub_interval_s=60), TUNING)
    async with asyncio.timeout(300):
        while not getattr(cluster.state_of("v"), reached):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
    job = await cluster.start_job(requests.CompactVolume(volume="v"))
    assert cluster.state_of("v").scrub is None
    assert (await cluster.job(job)).state == "done"
    await cluster.until("the source is gone", 120, lambda: old not in cluster.state().volumes)


@simulated(lambda: SimCluster(1, all_roles(2)))
async def test_scheduled_scrubs_begin_only_in_their_hours(cluster: SimCluster) -> None:
    def allow(*from_now: int) -> None:
        hour = time.localtime(cluster.state_of("v").created_s).tm_hour
        policy, _ = tuning(config_of({"scrub.start_hours": [(hour + n) % 24 for n in from_now]}))
        cluster.members["n1"].retune(replace(policy, scrub_interval_s=10), TUNING)

    for name in ("v", "detached"):
        await cluster.do(requests.CreateVolume(name=name, size_bytes=8 * MIB))
        await cluster.attach(name, "n1")
    await cluster.detach("detached")
    allow(-1, 2)
    await asyncio.sleep(90)
    assert not any(each.scrubbed for each in cluster.state().volumes.values())
    await cluster.do(requests.ScrubVolume(volume="v"))
    allow(0, 1)
    await cluster.until("it is scrubbed", 300, lambda: cluster.state_of("detached").scrubbed)
