"""A slow host delays an operation, but causes no rebuild."""

import asyncio

import pytest

from tests.sim.cluster import LEG_TIMEOUT_S, Shape, SimCluster
from tests.sim.fixtures.hosts import SlowStep
from tests.sim.fixtures.legs import Mirrored, host_of, segment
from tests.sim.fixtures.recovery import PATIENT
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

ALL_ROLES: Shape = {
    "n1": ((Role.MANAGER, Role.STORAGE, Role.HEAD), 1),
    "n2": ((Role.STORAGE, Role.HEAD), 1),
}
CHANGES = {
    "grow": requests.GrowVolume(volume="v", size_bytes=48 * MIB),
    "snapshot": requests.CreateSnapshot(volume="v", name="a"),
}


async def no_rebuild(cluster: SimCluster) -> None:
    await cluster.until("redundant", 120, cluster.redundant)
    assert not {"leg-lost", "leg-in-sync", "leg-replaced"} & set(await cluster.events())


@pytest.mark.default_cases("grow-Mirrored")
@pytest.mark.parametrize("kind", [SimCluster, Mirrored])
@pytest.mark.parametrize("change", CHANGES)
def test_a_new_segment_starts_with_all_legs(change: str, kind: type[SimCluster]) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=16 * MIB)
        await cluster.attach(head="n1")
        await asyncio.sleep(30)
        await cluster.do(CHANGES[change])
        await no_rebuild(cluster)

    simulate(body, lambda: kind(1, ALL_ROLES))


STEPS = [("n2", "exports.ensure_server"), ("n2", "exports.add"), ("n1", "nbd.connect")]


@pytest.mark.default_cases("n2-exports.add-SimCluster")
@pytest.mark.parametrize("kind", long_except([SimCluster, Mirrored], SimCluster))
@pytest.mark.parametrize(("host", "point"), STEPS)
def test_attach_and_growth_wait_for_a_slow_leg(
    host: str, point: str, kind: type[SimCluster]
) -> None:
    plan = SlowStep(host, point)

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=32 * MIB)
        for _ in range(2):
            await cluster.attach(head="n1")
            assert await cluster.checker.write("n1", "v", 0)
            await cluster.detach()
        await cluster.attach(head="n1")
        await cluster.do(CHANGES["grow"])
        await no_rebuild(cluster)
        assert plan.hits

    simulate(body, lambda: kind(2, ALL_ROLES, plan))


@simulated(lambda: SimCluster(3, ALL_ROLES))
async def test_a_new_volume_is_attached_without_a_leg_that_the_head_cannot_reach(
    cluster: SimCluster,
) -> None:
    await cluster.create(size_bytes=16 * MIB)
    for network in range(2):
        cluster.world.network.cut_data("n1", "n2", network)
    await cluster.attach(head="n1")
    assert await cluster.checker.write("n1", "v", 0)
    cluster.world.heal()
    await cluster.until("redundant", 120, cluster.redundant)


def test_a_slow_host_is_waited_for_after_a_long_outage() -> None:
    """The head has been waiting for much longer than any of its time limits."""
    plan = SlowStep("", "")

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=16 * MIB)
        await cluster.attach(head="h2")
        hosts = [host_of(cluster, leg.extent) for leg in segment(cluster).legs]
        for host in ("h2", *hosts):
            cluster.world.power_cut(host)
        cluster.power_on("h2")
        await asyncio.sleep(120)
        plan.where = (hosts[0], "exports.add")
        for host in hosts:
            cluster.power_on(host)
            await asyncio.sleep(LEG_TIMEOUT_S)
        await cluster.until("it runs", 60, lambda: cluster.world.hosts["h2"].has_volume("v"))
        await no_rebuild(cluster)
        assert plan.hits

    simulate(body, lambda: SimCluster(4, None, plan, policy=PATIENT))


def test_a_slow_disconnect_does_not_delay_other_steps() -> None:
    plan = SlowStep("h1", "nbd.disconnect")

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=16 * MIB)
        await cluster.attach()
        host = cluster.world.hosts[host_of(cluster, segment(cluster).legs[0].extent)]
        host.kill_export_server(NodeId("h1"))
        await cluster.until("it disconnects", 10, lambda: plan.hits)
        assert await cluster.checker.write("h1", "v", 0)
        await cluster.ask(requests.RenameVolume(volume="v", name="w"))
        await cluster.until("renamed", 2, lambda: cluster.world.hosts["h1"].has_volume("w"))

    simulate(body, lambda: SimCluster(5, None, plan))


@pytest.mark.parametrize("kind", long_except([SimCluster, Mirrored], SimCluster))
@pytest.mark.parametrize("has_pool", [False, True])
def test_waiting_for_a_new_segment_delays_no_rename_or_snapshot(
    has_pool: bool, kind: type[SimCluster]
) -> None:
    plan = SlowStep("", "")

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=16 * MIB)
        await cluster.attach(head="n1")
        if has_pool:
            await cluster.do(CHANGES["snapshot"])
        count = len(cluster.state_of("v").segments)
        plan.where = ("n1", "nbd.connect")
        growth = await cluster.start_job(requests.GrowVolume(volume="v", size_bytes=24 * MIB))
        await cluster.until("the head connects", 30, lambda: plan.hits)
        if has_pool:
            await cluster.do(requests.CreateSnapshot(volume="v", name="b"))
        await cluster.ask(requests.RenameVolume(volume="v", name="w"))
        await cluster.until("renamed", 60, lambda: cluster.world.hosts["n1"].has_volume("w"))
        assert not cluster.state_of("w").segments[count].initialised
        await asyncio.sleep(2)
        assert (await cluster.ask(requests.ShowJob(job=growth.id))).jobs[
            0
        ].state is JobState.RUNNING
        assert (await cluster.job(growth)).state is JobState.DONE
        assert await cluster.checker.write("n1", "w", 23)
        assert "leg-lost" not in await cluster.events()

    simulate(body, lambda: kind(6, ALL_ROLES, plan, disk_bytes=256 * MIB))
