"""Disks return to a recovered cluster after further faults."""

import asyncio

from tests.sim.disaster.site import Site
from tests.sim.fixtures.majorities import (
    become_whole,
    copied,
    power_cut,
    read,
    recover_on,
    three_hosts,
    write,
    written,
)
from tests.sim.fixtures.managers import leader
from tests.sim.shapes import simulated
from vastskyd.manager.state.context import DEAD_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import JOINING_ROLES
from vastskyd.model.units import MIB
from vastskyd.simulator.reinstallation import join, reinstall


@simulated(three_hosts)
async def test_segments_return_to_a_volume_that_a_head_is_assembling(cluster):
    await written(cluster, "n3", without="n2")
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=16 * MIB))
    await copied(cluster, "n2")
    power_cut(cluster, "n1", "n3")
    await recover_on(cluster, "n2")
    assert cluster.attached_on("v") == "n3"
    reinstall(cluster, "n3")
    await join(
        cluster,
        "n3",
        (await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))).token,
        replace=True,
    )
    cluster.power_on("n1")
    await become_whole(cluster)
    assert await read(cluster, "n3") == {1}


@simulated(three_hosts)
async def test_forced_attach_waits_for_a_disk_that_has_just_returned(cluster):
    await written(cluster, "n3", without="n1")
    power_cut(cluster, "n2")
    await write(cluster, "n3", 2)
    power_cut(cluster, "n1", "n3")
    cluster.power_on("n2")
    await recover_on(cluster, "n2")
    reinstall(cluster, "n3")
    token = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
    await join(cluster, "n3", token.token, replace=True)
    status_of = cluster.members["n2"].manager.status_of
    await cluster.until("n3 reports its disk", 10, lambda: status_of("n3").disks)
    await cluster.attach(head="n2", force=True)
    assert await read(cluster, "n2") == {2}


@simulated(lambda: Site(1, hosts=3))
async def test_managers_without_the_ca_refuse_to_recover(site):
    await site.until("all are named", 30, lambda: all(m.manager for m in site.members.values()))
    power_cut(site, "n1")
    await asyncio.sleep(2 * DEAD_S)
    for host in ("n2", "n3"):
        result = await site.run(host, "cluster recover --again --allow-missing")
        assert "n2 has no copy of the cluster's CA" in result.output
    site.power_on("n1")
    await become_whole(site)


@simulated(lambda: Site(1, hosts=3))
async def test_last_old_manager_is_told_to_recover(site):
    await written(site, "n1")
    power_cut(site, "n2", "n3")
    await recover_on(site, "n1")
    site.power_on("n2")
    await site.until("n2 follows n1", 30, lambda: site.members["n2"].manager is None)
    power_cut(site, "n1")
    site.power_on("n3")
    assert "`vastskyctl cluster recover --again`" in (await site.run("n3", "status")).output


@simulated(lambda: Site(1, hosts=3))
async def test_leader_restores_its_ca_files_also_in_a_recovery(site):
    await written(site, "n1", copies=3)
    host = leader(site)
    files = site.ca_files.pop(host)
    await site.until("the files are back", 30, lambda: site.ca_files.get(host) == files)
    await copied(site, host)
    power_cut(site, *site.running())
    del site.ca_files[host]
    site.power_on(host)
    await recover_on(site, host)
    assert site.ca_files.get(host) == files
