"""A volume with all its legs is not healthy if it has an error, or is not served yet."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.losses import NAMED, damage_all_copies, lose_on_all_legs
from tests.sim.fixtures.replicas import apart, replicas
from tests.sim.fixtures.services import problems, serve
from tests.sim.shapes import simulated
from vastskyd.drivers.csi.catalog import volume_condition
from vastskyd.model.api import requests, views
from vastskyd.model.units import MIB


@simulated(apart)
async def test_every_view_shows_a_lost_block(cluster: SimCluster) -> None:
    await replicas(cluster)
    await cluster.create("a", 8 * MIB)
    await lose_on_all_legs(cluster)
    (view,) = (await cluster.ask(requests.ListVolumes(unwell=True))).volumes
    assert (view.health, [each.kind for each in view.errors]) == ("redundant", ["data-lost"])
    assert NAMED in view.message
    assert volume_condition(view)["volume_condition"]["abnormal"]
    assert (await cluster.ask(requests.CountVolumes())).unwell == 1
    ordered = await cluster.ask(requests.ListVolumes(sort=requests.VolumeOrder.HEALTH))
    assert [each.name for each in ordered.volumes] == ["v", "a"]
    status = await cluster.status()
    assert status.volume_healths == views.VolumeHealths(redundant=1, faulty=1)
    assert (status.volumes_redundant, status.count_healthy()) == (2, 1)


@pytest.mark.long
@simulated(apart)
async def test_the_advice_after_a_compaction_keeps_the_volume(cluster: SimCluster) -> None:
    """Its source is deleted, so it can be neither scrubbed nor copied again."""
    await replicas(cluster, thin=True)
    damage_all_copies(cluster)
    await cluster.detach()
    job = await cluster.job(await cluster.start_job(requests.CompactVolume(volume="v")))
    assert "overwrite their whole pool blocks in v." in job.hint
    assert "scrub" not in job.hint


@pytest.mark.parametrize("is_planned", [False, pytest.param(True, marks=pytest.mark.long)])
@simulated(apart)
async def test_a_move_lasts_until_the_volume_is_served(
    cluster: SimCluster, is_planned: bool
) -> None:
    await replicas(cluster, standby=("h2",))
    await serve(cluster)
    kernel = cluster.world.hosts["h2"].kernel
    kernel.unservable.add(cluster.state_of("v").id)
    if is_planned:
        await cluster.do(requests.MaintainNode(node="h1"))
    else:
        await cluster.start_job(requests.FailoverVolume(volume="v", head="h2"))
    assert (await cluster.volume("v")).health == ("redundant" if is_planned else "unavailable")

    async def is_reported() -> bool:
        return "services have not" in (await problems(cluster)).get("volume-unavailable", "")

    await cluster.until("the service is missed", 90, is_reported)
    kernel.unservable.clear()
    await cluster.until("it is served", 90, cluster.redundant)
    await cluster.until("the move has ended", 5, lambda: not cluster.state_of("v").attachment.due_s)
