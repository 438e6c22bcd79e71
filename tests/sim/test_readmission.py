"""Disks return to a recovered cluster after further faults."""

import asyncio

import pytest

from tests.sim.disaster.site import Site
from tests.sim.fixtures.majorities import (
    become_whole,
    copied,
    power_cut,
    read,
    recover_on,
    remove,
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


async def join_again(cluster, host):
    reinstall(cluster, host)
    token = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
    await join(cluster, host, token.token, replace=True)


@simulated(three_hosts)
async def test_segments_return_to_a_volume_that_a_head_is_assembling(cluster):
    await written(cluster, "n3", without="n2")
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=16 * MIB))
    await copied(cluster, "n2")
    power_cut(cluster, "n1", "n3")
    await recover_on(cluster, "n2")
    assert cluster.attached_on("v") == "n3"
    await join_again(cluster, "n3")
    cluster.power_on("n1")
    await become_whole(cluster)
    assert await read(cluster, "n3") == {1}


@pytest.mark.parametrize("host", ["reinstalled", "booted"])
@simulated(three_hosts)
async def test_forced_attach_waits_for_a_disk_that_has_just_returned(cluster, host):
    await written(cluster, "n3", without="n1")
    power_cut(cluster, "n2")
    await write(cluster, "n3", 2)
    power_cut(cluster, "n1", "n3")
    cluster.power_on("n2")
    await recover_on(cluster, "n2")
    await asyncio.sleep(2 * DEAD_S)
    if host == "booted":
        cluster.power_on("n3")
    else:
        await join_again(cluster, "n3")

    async def is_announced():
        return "wait until it is readmitted" in (await cluster.volume("v")).message

    await cluster.until("the disk's return is shown", 10, is_announced)
    await cluster.attach(head="n2", force=True)
    assert await read(cluster, "n2") == {2}


@simulated(lambda: Site(1, hosts=3))
async def test_managers_without_the_ca_refuse_to_recover(site):
    await site.until("all are named", 30, lambda: all(m.manager for m in site.members.values()))
    power_cut(site, "n1")
    await asyncio.sleep(2 * DEAD_S)
    for host in ("n2", "n3"):
        result = await site.run(host, "cluster recover --again --allow-missing")
        assert f"{host} has no copy of the cluster's CA" in result.output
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


@simulated(lambda: Site(1, hosts=3))
async def test_recovery_runs_where_it_is_typed(site):
    await written(site, "n3", copies=3)
    power_cut(site, "n1")
    site.world.shared.dead.add("n2")
    site.world.stores["n2"].copy = {}
    await asyncio.sleep(2 * DEAD_S)
    assert "n3 becomes the only manager" in "".join((await recover_on(site, "n3")).notes)


@pytest.mark.default_cases("n1")
@pytest.mark.parametrize("kept", ["n1", "n3"])
@simulated(three_hosts)
async def test_recovery_on_a_removed_manager_is_reported_by_both_sides(cluster, kept):
    await written(cluster, "n1", without="n2")
    power_cut(cluster, "n3")
    await write(cluster, "n1", 1)
    await remove(cluster, "n3")
    await cluster.until("v is redundant", 300, cluster.redundant)
    power_cut(cluster, "n1", "n2")
    cluster.power_on("n3")
    await recover_on(cluster, "n3")
    await cluster.attach(head="n3", force=True)
    await write(cluster, "n3", 3)
    cluster.power_on("n1", "n2")

    async def reports(host, other):
        status = await cluster.ask(requests.ShowStatus(), by=host)
        return f"a second copy of this cluster runs on {other}" in "".join(status.problems)

    await cluster.until("n3 reports it", 60, lambda: reports("n3", "n1"))
    await cluster.until("n1 reports it", 60, lambda: reports("n1", "n3"))
    cluster.manager, others = kept, ["n3"] if kept == "n1" else ["n1", "n2"]
    await cluster.until("n1 has the volume", 60, lambda: cluster.world.hosts["n1"].has_volume("v"))
    power_cut(cluster, *others)
    for host in others:
        await join_again(cluster, host)
    if kept == "n1":
        await become_whole(cluster, "disks-unknown")
        await cluster.ask(requests.BeginRecovery())
        await cluster.ask(requests.FinishRecovery())
    await become_whole(cluster, "split-brain")
    assert await read(cluster, kept) == {int(kept[1])}
    (second,) = (each.name for each in cluster.state().volumes.values() if each.split_from)
    await cluster.attach(second, "n2")
    assert await read(cluster, "n2", second) == {int(others[0][1])}
