"""Tests that a clock that was wrong for a while has no lasting effects."""

import asyncio
import re

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.disaster.site import Site
from tests.sim.fixtures.majorities import power_cut, recover_on, written
from tests.sim.shapes import all_roles, simulated
from tests.tiers import long_except
from vastskyd.manager.features.objects.certificates import new_ca
from vastskyd.model.api import requests
from vastskyd.model.protocol.certificates import DAY_S

on_two_hosts = simulated(lambda: SimCluster(1, all_roles(2, disks=1)))


def move_clocks(cluster, days):
    for host in cluster.world.hosts.values():
        host.skew_s += days * DAY_S


@on_two_hosts
async def test_scrubs_continue(cluster):
    await cluster.create("v")
    await cluster.attach("v", "n1")
    move_clocks(cluster, 730)
    await cluster.until("it is scrubbed", 900, lambda: cluster.state_of("v").scrubbed)
    last = cluster.state_of("v").scrubbed
    move_clocks(cluster, -730)
    await cluster.until("it is scrubbed again", 900, lambda: cluster.state_of("v").scrubbed != last)


@pytest.mark.parametrize("days", long_except((0.1, 730), 0.1))
@pytest.mark.parametrize("then", long_except(("off", "on", "resumed", "new manager"), "off"))
@on_two_hosts
async def test_maintenance_keeps_its_duration(cluster, days, then):
    move_clocks(cluster, days)
    await cluster.do(requests.MaintainNode(node="n2", for_s=3600 if then == "resumed" else 50))
    if then != "on":
        power_cut(cluster, "n2")
    await asyncio.sleep(10)
    if then == "resumed":
        await cluster.ask(requests.ResumeNode(node="n2"))
    move_clocks(cluster, -days)
    if then == "new manager":
        cluster.world.kill_daemon("n1")
    await asyncio.sleep(30)
    status = await cluster.status()
    assert re.search(r"(for|within) \d+ s", str((status.problems, status.notes)))
    await cluster.until("it ends", 30, lambda: not cluster.state().node("n2").maintenance)


@pytest.mark.long
@on_two_hosts
async def test_a_clock_that_was_briefly_behind_does_not_shorten_a_maintenance(cluster):
    await cluster.do(requests.MaintainNode(node="n2", for_s=60))
    for days in (-730, 730):
        move_clocks(cluster, days)
        await asyncio.sleep(20)
    await cluster.do(requests.MaintainNode(node="n2", for_s=60))
    await asyncio.sleep(50)
    assert "maintenance-ended" not in await cluster.events()


@on_two_hosts
async def test_ca_of_a_store_is_valid_after_the_correction(cluster):
    context = cluster.members["n1"].manager._current._context
    now_s = context().wall_s
    move_clocks(cluster, 730)
    assert new_ca(context(), "s").begins_s < now_s


@simulated(lambda: Site(1, hosts=3))
async def test_new_history_is_later_than_those_on_the_disks(site):
    await written(site, "n3", copies=3)
    power_cut(site, "n1", "n2")
    await recover_on(site, "n3")
    await site.detach("v")  # the disk stores the number with its next change
    before = site.state().the_cluster().history.number
    site.reinstall("n3")
    move_clocks(site, -0.5)
    for command in ("cluster init --from-disks", "cluster recover --allow-missing"):
        assert not (result := await site.run("n3", command)).code, result.output
    assert site.state().the_cluster().history.number > before
