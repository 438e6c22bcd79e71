"""Tests the moves and problems of a group whose members are changing, or are apart."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.applications import problem_of, serving_head, until_served
from tests.sim.fixtures.groups import start_group
from tests.sim.fixtures.moves import FIRST, SOURCE, ctl, must, start, three_hosts
from tests.sim.served import kernel_of, steps_on
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import VolumeState


async def add_damaged_follower(cluster: SimCluster, name: str) -> None:
    await must(cluster, f"volume create {name} 8M --follow v")
    kernel_of(cluster, SOURCE).needs_fsck.add(cluster.state_of(name).id)
    assert (await ctl(cluster, f"volume serve {name} --mount")).code


@simulated(three_hosts)
async def test_follower_that_is_being_created_delays_no_failover(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await must(cluster, "volume create new 2G --layout raid5 --legs 3 --follow v --no-wait")
    cluster.world.power_cut(SOURCE)
    await until_served(cluster, FIRST, "v", within_s=30)
    assert cluster.state_of("new").state is VolumeState.CREATING


@simulated(three_hosts)
async def test_follower_that_another_head_keeps_is_reported(cluster: SimCluster) -> None:
    await start_group(cluster)
    await must(cluster, "volume detach v")
    await must(cluster, f"volume attach raw {SOURCE}")
    cluster.world.hosts[SOURCE].mount("raw")
    cluster.world.kill_daemon(SOURCE, 25)
    await asyncio.sleep(15)
    expected = f"volume raw is still attached on {SOURCE}, where it is in use: mounted on /srv"
    assert expected in (await ctl(cluster, f"volume attach v {FIRST}")).output
    problem = await problem_of(cluster, "v")
    assert expected in problem.message
    assert "vastskyctl volume set raw --no-follow" in problem.hint
    await must(cluster, "volume set raw --no-follow")
    await until_served(cluster, FIRST, "v", within_s=20)


@pytest.mark.parametrize(("main", "follower"), [("v", "raw"), ("raw", "v")])
@simulated(three_hosts)
async def test_volumes_form_no_group_while_one_moves(
    cluster: SimCluster, main: str, follower: str
) -> None:
    await must(cluster, f"volume create v 8M --attach {SOURCE}")
    await must(cluster, "volume serve v --mount --mkfs")
    await must(cluster, f"volume create raw 8M --attach {FIRST}")
    kernel_of(cluster, SOURCE).service_stop_s = 10
    job = await cluster.start_job(requests.MoveVolume(volume="v", head=FIRST))
    command = f"volume set {follower} --follow {main}"
    assert f"volume v is moving to {FIRST}" in (await ctl(cluster, command)).output
    await cluster.job(job)
    await must(cluster, command)


@simulated(three_hosts)
async def test_status_names_the_new_follower_that_a_unit_waits_for(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await add_damaged_follower(cluster, "wal")
    await asyncio.sleep(10)
    steps_on(cluster, SOURCE).running = False
    await asyncio.sleep(10)
    problem = await problem_of(cluster, "v")
    assert f"volume v does not run on {SOURCE}: volume wal: " in problem.message
    assert "its units wait for wal" in problem.hint
    assert "vastskyctl volume set wal --no-follow" in problem.hint
    await must(cluster, "volume set wal --no-follow")
    await until_served(cluster, SOURCE, "v", within_s=10)


@simulated(three_hosts)
async def test_follower_is_released_while_another_is_not_ready(cluster: SimCluster) -> None:
    await start_group(cluster)
    await add_damaged_follower(cluster, "new")
    for name in ("wal", "raw"):
        await must(cluster, f"volume set {name} --no-follow")
        await asyncio.sleep(1)
        await must(cluster, f"volume detach {name}")
    await asyncio.sleep(10)
    assert serving_head(cluster, "v") == SOURCE
