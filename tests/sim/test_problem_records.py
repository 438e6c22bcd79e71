"""Tests the problems that status lists as records: each with its object, and effects under their
cause."""

import asyncio

import pytest

from tests.sim.cluster import APART, REBUILD_DELAY_S, SimCluster
from tests.sim.health import faults
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.api.views import ClusterStatus, Problem, SubjectType
from vastskyd.model.cluster.events import Severity


async def problems(cluster: SimCluster) -> list[Problem]:
    status = await cluster.ask(requests.ShowStatus(brief=True))
    assert isinstance(status, ClusterStatus)
    assert not status.problems
    whole = await cluster.status()
    assert len(whole.problems) == whole.problem_count
    return list(status.worst_problems)


@simulated(lambda: SimCluster(7, APART))
async def test_volumes_degraded_by_a_host_are_counted_under_it(cluster: SimCluster) -> None:
    for name in ("v", "w"):
        await cluster.create(name)
    on_s1 = [name for name in ("v", "w") if await has_leg_on(cluster, name, "s1")]
    assert not await problems(cluster)
    cluster.world.power_cut("s1")
    await cluster.until("it is counted", 30, lambda: counted(cluster, len(on_s1)))
    (problem,) = await problems(cluster)
    assert (problem.kind, problem.severity) == ("node-unreachable", Severity.WARNING)
    assert (problem.subject_type, problem.subject) == (SubjectType.NODE, "s1")
    await asyncio.sleep(REBUILD_DELAY_S)
    cluster.power_on("s1")
    await cluster.until("all is well", 120, lambda: is_well(cluster))


async def has_leg_on(cluster: SimCluster, name: str, node: str) -> bool:
    view = await cluster.volume(name)
    return any(leg.node == node for segment in view.segments for leg in segment.legs)


async def counted(cluster: SimCluster, volumes: int) -> bool:
    found = await problems(cluster)
    return [each.volumes for each in found] == [volumes]


async def is_well(cluster: SimCluster) -> bool:
    return not faults(await cluster.status())


@simulated(lambda: SimCluster(8, APART))
async def test_unrepairable_volume_is_listed_separately(cluster: SimCluster) -> None:
    """With two storage hosts, no third one can take the copy of the lost one."""
    await cluster.create(copies=3)
    cluster.world.power_cut("s1")
    await cluster.until("no room", 2 * REBUILD_DELAY_S, lambda: lists(cluster, "v"))
    found = {each.kind: each for each in await problems(cluster)}
    assert found["volume-degraded"].subject == cluster.state_of("v").id
    assert "is available for a rebuild" in found["volume-degraded"].message
    assert found["node-unreachable"].volumes == 0
    assert "`vastskyctl node remove s1`" in found["node-unreachable"].hint


async def lists(cluster: SimCluster, name: str) -> bool:
    return name in [each.about for each in await problems(cluster)]


@pytest.mark.parametrize("copies", [1, 2])
@simulated(lambda: SimCluster(9, APART))
async def test_unavailable_volumes_come_first(cluster: SimCluster, copies: int) -> None:
    await cluster.create(copies=copies)
    for leg in (await cluster.volume("v")).segments[0].legs:
        cluster.world.power_cut(leg.node)
    await cluster.until("it is seen", 30, lambda: lists(cluster, "v"))
    first, *_ = await problems(cluster)
    assert (first.kind, first.severity) == ("volume-unavailable", Severity.ERROR)
