"""Volumes of layout mirror, where device-mapper keeps the copies equal."""

import asyncio
from collections.abc import Callable

import pytest

from tests.sim import storm
from tests.sim.cluster import SimCluster
from tests.sim.fixtures import failover_scenarios, fault_scenarios, leg_scenarios
from tests.sim.fixtures.legs import (
    GRAINS,
    Mirrored,
    content,
    copies_on,
    host_of,
    media_of,
    segment,
    written,
)
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.cluster.records import Layout


async def cut_under_a_write(cluster: SimCluster, grain: int) -> None:
    """The head's power fails when only the leg with the log has the write."""
    first, second = sorted(segment(cluster).in_sync())
    for network in range(2):
        cluster.world.network.cut_data("h1", host_of(cluster, second), network)
    cluster.spawn(cluster.checker.write("h1", "v", grain))
    await asyncio.sleep(0.5)
    cluster.world.power_cut("h1")
    cluster.world.heal()
    one, other = content(cluster, first), content(cluster, second)
    assert [n for n in range(GRAINS) if one[n] != other[n]] == [grain]


@simulated(lambda: Mirrored(61))
async def test_after_a_power_cut_only_what_was_written_to_is_copied(cluster: SimCluster) -> None:
    """And before that nobody reads it."""
    await written(cluster)
    first, second = sorted(segment(cluster).in_sync())
    await cut_under_a_write(cluster, 5)
    before = media_of(cluster, second).done
    cluster.power_on("h1")
    host = cluster.world.hosts["h1"]
    await cluster.until("programs can use it", 60, lambda: host.has_volume("v"))
    assert media_of(cluster, second).done - before < GRAINS / 2
    assert content(cluster, first) == content(cluster, second)
    assert copies_on(cluster, "h1").sync == ""
    await cluster.until("redundant", 60, cluster.redundant)
    await cluster.checker.read_all("h1", "v")


@pytest.mark.parametrize("seed", long_except(range(1, 9), 1))
def test_random_faults_converge_without_data_loss(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(SimCluster, "layout", Layout.MIRROR)
    storm.run(seed)


@pytest.mark.parametrize(
    "script",
    [
        fault_scenarios.test_a_pulled_disk_is_rebuilt_elsewhere_at_once,
        fault_scenarios.test_a_storage_host_that_returns_soon_brings_its_legs_back,
        fault_scenarios.test_a_fenced_head_that_reaches_one_leg_acknowledges_nothing,
        failover_scenarios.test_a_volume_goes_to_its_standby_head_when_its_own_loses_power,
        leg_scenarios.test_a_leg_is_in_the_set_once_it_has_everything,
    ],
)
def test_scripted_fault(script: Callable[[], None], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SimCluster, "layout", Layout.MIRROR)
    script()
