"""Volumes that move: by an administrator's word, or because their head is unreachable."""

import asyncio

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.failover_scenarios import (  # noqa: F401 - pytest collects them here
    _cut_off_and_moved,
    test_a_failover_from_a_head_that_works,
    test_a_head_that_others_reach_keeps_its_volume,
    test_a_volume_goes_to_its_standby_head_when_its_own_loses_power,
    test_a_volume_whose_last_head_was_not_fenced_can_be_attached,
    test_failover_attach_is_retried_after_its_timeout,
    test_new_manager_waits_for_hosts_before_a_failover,
    test_volume_stays_with_its_last_head_until_it_is_fenced,
)
from tests.sim.fixtures.volumes import at_the_end, attached
from tests.sim.shapes import simulated
from tests.sim.survey import Watch
from vastskyd.model.api import requests


@simulated(lambda: SimCluster(38))
async def test_legs_left_unequal_by_a_fenced_head_are_repaired(cluster: SimCluster) -> None:
    """It has let go of one by itself, and nobody else was ever told: by the records all are in
    sync (liveness 5009)."""
    await attached(cluster, copies=3, head="h2")
    await asyncio.sleep(10)
    await _cut_off_and_moved(cluster, "s1", "s2")
    await cluster.start_job(requests.DetachVolume(volume="v"))
    await asyncio.sleep(20)
    for task in cluster.checker.tasks:
        task.cancel()
    cluster.world.heal()
    await cluster.until("detached", 60, lambda: not cluster.owner("v"))
    assert not await cluster.redundant()
    watch = Watch(cluster)
    assert watch.legs_differ()
    await cluster.until("mended", 60, cluster.redundant)
    assert not watch.legs_differ()
    assert not cluster.owner("v")
    await cluster.attach(head="h1")
    await at_the_end(cluster, "h1")
