"""Heads keep a served volume's units from starting without it, and report what they cannot do."""

import asyncio

from msgspec.structs import replace

from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.shapes import simulated
from vastskyd.config.settings import Config
from vastskyd.model.api import requests
from vastskyd.model.state.needs import GuardReport
from vastskyd.node.cluster_node import Tuning

TUNING = Tuning(Config().timeouts.leg_timeout_s, 600.0, allowed_units=("db.service",))
SERVE = requests.ServeMount(volume="v", mkfs=True, units=("db.service",))


async def guarded(cluster: SimCluster) -> dict[str, list[str]]:
    await asyncio.sleep(25)
    found = {name: each.kernel.guards.conditions for name, each in cluster.world.hosts.items()}
    return {name: [f"{c.unit}={c.path}" for c in each] for name, each in found.items() if each}


@simulated(lambda: SimCluster(1, TOGETHER, tuning=TUNING))
async def test_a_condition_lasts_while_a_volume_is_served_at_its_path(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.do(requests.AttachVolume(volume="v", head="n2"))
    await cluster.ask(requests.SetStandby(volume="v", heads=("n2",)))
    await cluster.ask(SERVE)
    expected = ["db.service=/srv/vastsky/v"]
    assert await guarded(cluster) == {"n2": expected}
    await cluster.ask(requests.SetStandby(volume="v", heads=("n3",)))
    assert await guarded(cluster) == {"n2": expected, "n3": expected}
    await cluster.ask(requests.ServeMount(volume="v", no_units=True))  # to upgrade its package
    cluster.world.kill_daemon("n3")
    assert await guarded(cluster) == {"n2": expected, "n3": expected}
    await cluster.ask(requests.StopServing(volume="v"))
    assert await guarded(cluster) == {}


@simulated(lambda: SimCluster(1, TOGETHER, tuning=replace(TUNING, allowed_mount_points=("/data",))))
async def test_an_own_mount_point_is_sealed_unless_it_is_a_services(cluster: SimCluster) -> None:
    async def sealing() -> list[str]:
        await asyncio.sleep(25)
        hosts = cluster.world.hosts.items()
        return [name for name, each in hosts if each.kernel.guards.sealed == ("/data",)]

    await cluster.create()
    await cluster.do(requests.AttachVolume(volume="v", head="n2"))
    await cluster.ask(requests.SetStandby(volume="v", heads=("n3",)))
    plain = requests.ServeMount(volume="v", mount_point="/data")
    await cluster.ask(replace(plain, mkfs=True))
    assert await sealing() == ["n2", "n3"]
    await cluster.ask(requests.SetStandby(volume="v", heads=()))
    cluster.world.kill_daemon("n3")
    assert await sealing() == ["n2", "n3"], "its programs may still expect the volume"
    await cluster.ask(requests.StopServing(volume="v"))
    assert await sealing() == []
    await cluster.ask(requests.SetStandby(volume="v", heads=("n3",)))
    await cluster.ask(plain)
    assert await sealing() == ["n2", "n3"]
    await cluster.ask(replace(plain, units=("db.service",)))
    assert await sealing() == []
    await cluster.ask(requests.ServeMount(volume="v", no_units=True))  # to upgrade its package
    assert await sealing() == []


@simulated(lambda: SimCluster(1, TOGETHER, tuning=TUNING))
async def test_status_reports_the_faults_of_a_guard(cluster: SimCluster) -> None:
    async def kinds() -> list[str]:
        await asyncio.sleep(15)
        return [each.kind for each in (await cluster.ask(requests.ShowStatus())).worst_problems]

    await cluster.create()
    await cluster.do(requests.AttachVolume(volume="v", head="n2"))
    usual, kernel = await kinds(), cluster.world.hosts["n3"].kernel
    kernel.guards = GuardReport(unsealed=("/srv/vastsky",))
    assert await kinds() == usual, "no volume is mounted there"
    await cluster.ask(replace(SERVE, units=()))
    assert "mount-unguarded" in await kinds()
    kernel.guards = GuardReport(misplaced=("/srv/vastsky/v",))
    assert {*await kinds()} & {"mount-unguarded", "files-misplaced"} == {"files-misplaced"}
