"""Tests what test_move_matrix.py does not enumerate of the moves of a group."""

import asyncio
import re

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.applications import problem_of
from tests.sim.fixtures.groups import (
    MEMBERS,
    array_fault,
    assert_settled,
    group_head,
    start_group,
    until_group_on,
    watched_members,  # noqa: F401
)
from tests.sim.fixtures.hosts import maintain, shut_down, still_running
from tests.sim.fixtures.moves import (
    FIRST,
    HEADS,
    NETWORK,
    SECOND,
    SOURCE,
    STANDBY,
    ctl,
    heads_so_far,
    must,
    three_hosts,
)
from tests.sim.served import kernel_of, problem_kinds, steps_on
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.simulator.faults import Fault, FaultKind

FAIL = Fault(FaultKind.FAIL)
OTHER_NETWORK = "198.51.100.0/24"


def owners(cluster: SimCluster) -> set[str]:
    return {cluster.owner(name) for name in MEMBERS}


async def start_with_two_networks(cluster: SimCluster) -> None:
    for each in HEADS:
        kernel_of(cluster, each).networks = (NETWORK, OTHER_NETWORK)
    await start_group(cluster)
    await must(cluster, "volume serve wal --mount --address 198.51.100.7/24 --host-network")
    await asyncio.sleep(20)


@simulated(three_hosts)
async def test_group_is_attached_moved_and_detached_as_a_whole(cluster: SimCluster) -> None:
    await start_group(cluster)
    kernel_of(cluster, SOURCE).service_stop_s = 10
    move = cluster.spawn(must(cluster, f"volume move v {FIRST}"))
    await asyncio.sleep(8)
    assert cluster.attached_on("wal") == cluster.attached_on("raw") == SOURCE
    assert f"volumes v, raw, wal attached on {FIRST}" in await move
    assert group_head(cluster) == FIRST
    assert "volumes v, raw, wal detached" in await must(cluster, "volume detach v")
    assert owners(cluster) == {""}
    array_fault(cluster, SECOND, "raw", Fault(FaultKind.DELAY, 20))
    await must(cluster, f"volume attach v {SECOND}")
    assert cluster.attached_on("raw") == SECOND
    await assert_settled(cluster, SECOND)


@simulated(three_hosts)
async def test_followers_are_fenced_in_the_same_commit(cluster: SimCluster) -> None:
    await start_group(cluster)
    await cluster.start_job(requests.FailoverVolume(volume="v", head=FIRST))
    assert owners(cluster) == {FIRST}
    await assert_settled(cluster, FIRST)


@pytest.mark.default_cases("move-wal")
@pytest.mark.parametrize("name", MEMBERS[1:])
@pytest.mark.parametrize(
    "command",
    [
        f"volume move v {FIRST}",
        "volume detach v",
        f"node maintain {SOURCE}",
        f"node replace {SOURCE}",
        "cluster stop",
    ],
    ids=["move", "detach", "maintain", "replace", "stop"],
)
@simulated(lambda: three_hosts(hosts=4))
async def test_follower_in_use_keeps_the_group(
    cluster: SimCluster, command: str, name: str
) -> None:
    await start_group(cluster)
    if name == "wal":
        steps_on(cluster, SOURCE, name).programs.append("bash")
    else:
        cluster.world.hosts[SOURCE].mount(name)
    result = await ctl(cluster, command)
    assert bool(result.code) == ("maintain" not in command), result.output
    assert re.search(rf"\b{name}(:| \(| on )", result.output), result.output
    assert ("bash" if name == "wal" else "mounted on /srv") in result.output
    await until_group_on(cluster, SOURCE, 15)
    await assert_settled(cluster, SOURCE)
    assert set(await heads_so_far(cluster)) == {SOURCE}


@pytest.mark.long
@simulated(three_hosts)
async def test_follower_in_use_pauses_automatic_moves(cluster: SimCluster) -> None:
    await start_group(cluster)
    steps_on(cluster, SOURCE, "wal").programs.append("bash")
    kernel_of(cluster, SOURCE).without_carrier.add(NETWORK)
    await asyncio.sleep(300)
    assert await heads_so_far(cluster) == [SOURCE, SOURCE]
    steps_on(cluster, SOURCE, "wal").programs.clear()
    await until_group_on(cluster, FIRST, 400)


@pytest.mark.parametrize("how", long_except(["stop", "ups"], "stop"))
@simulated(three_hosts)
async def test_group_stops_and_starts_with_the_cluster(cluster: SimCluster, how: str) -> None:
    await start_group(cluster)
    kernel_of(cluster, SOURCE).service_stop_s = 10
    if how == "stop":
        await must(cluster, "cluster stop")
        assert not kernel_of(cluster, SOURCE).served
    await asyncio.gather(*(shut_down(cluster, [each]) for each in HEADS))
    cluster.power_on(*HEADS)
    for each in HEADS:
        kernel_of(cluster, each).networks = (NETWORK,)
    await cluster.until("it runs", 120, lambda: group_head(cluster))
    await assert_settled(cluster, group_head(cluster))
    assert "head-fenced" not in await cluster.events()


@pytest.mark.parametrize("fault", long_except(["mount", "link"], "mount"))
@simulated(three_hosts)
async def test_main_volume_at_rest_leaves_for_its_follower(cluster: SimCluster, fault: str) -> None:
    await start_with_two_networks(cluster)
    if fault == "mount":
        kernel_of(cluster, SOURCE).unservable.add(cluster.state_of("wal").id)
        steps_on(cluster, SOURCE, "wal").running = False
    else:
        kernel_of(cluster, SOURCE).without_carrier.add(OTHER_NETWORK)
    await until_group_on(cluster, FIRST, 90)


@pytest.mark.parametrize("name", long_except(MEMBERS[1:], "wal"))
@simulated(three_hosts)
async def test_fault_of_a_follower_is_named(cluster: SimCluster, name: str) -> None:
    await start_group(cluster, f"--standby {FIRST}")
    if name == "wal":
        kernel_of(cluster, FIRST).unservable.add(cluster.state_of(name).id)
    else:
        array_fault(cluster, FIRST, name, FAIL)
    expected = f"volume v does not run on {FIRST}: volume {name}: "
    assert expected in (await ctl(cluster, f"volume move v {FIRST}")).output
    await until_group_on(cluster, SOURCE)
    cluster.world.power_cut(SOURCE)
    await asyncio.sleep(60)
    assert (await problem_of(cluster, "v")).message.startswith(expected)


@pytest.mark.long
@simulated(three_hosts)
async def test_failed_attach_of_a_follower_leaves_none_attached(cluster: SimCluster) -> None:
    await start_group(cluster, "")
    await must(cluster, "volume detach v")
    array_fault(cluster, FIRST, "raw", FAIL)
    result = await ctl(cluster, f"volume attach v {FIRST}")
    assert "volume v was not attached: volume raw: " in result.output
    await cluster.until("all are detached", 20, lambda: owners(cluster) == {""})


@pytest.mark.long
@simulated(three_hosts)
async def test_failed_attach_with_standby_heads_keeps_the_head(cluster: SimCluster) -> None:
    await start_group(cluster)
    await must(cluster, "volume detach v")
    array_fault(cluster, FIRST, "raw", FAIL)
    result = await ctl(cluster, f"volume attach v {FIRST}")
    assert f"volume v is not available on {FIRST}: volume raw" in result.output
    assert owners(cluster) == {FIRST}
    await must(cluster, "volume detach v")
    assert owners(cluster) == {""}


@pytest.mark.long
@simulated(three_hosts)
async def test_new_follower_that_fails_moves_no_service(cluster: SimCluster) -> None:
    await start_group(cluster)
    await must(cluster, f"volume create new 8M --attach {FIRST}")
    assert await cluster.checker.write(FIRST, "new", 1)
    await must(cluster, "volume detach new")
    array_fault(cluster, SOURCE, "new", FAIL)
    await must(cluster, "volume set new --follow v")
    await asyncio.sleep(150)
    assert await heads_so_far(cluster) == [SOURCE]


@simulated(three_hosts)
async def test_head_that_is_unready_for_a_follower_is_skipped(cluster: SimCluster) -> None:
    await start_with_two_networks(cluster)
    kernel_of(cluster, FIRST).without_carrier.add(OTHER_NETWORK)
    await asyncio.sleep(15)
    cluster.world.power_cut(SOURCE)
    await until_group_on(cluster, SECOND, 30)
    assert await heads_so_far(cluster) == [SOURCE, SECOND]


@pytest.mark.long
@simulated(three_hosts)
async def test_cancelled_move_returns_the_group(cluster: SimCluster) -> None:
    await start_group(cluster)
    array_fault(cluster, FIRST, "raw", Fault(FaultKind.DELAY, 25))
    job = await cluster.start_job(requests.MoveVolume(volume="v", head=FIRST))
    assert "volume raw" in await still_running(cluster, job)
    await cluster.ask(requests.CancelJob(job=job.id))
    await until_group_on(cluster, SOURCE)
    await assert_settled(cluster, SOURCE)


@pytest.mark.long
@simulated(three_hosts)
async def test_follower_of_a_detached_volume_moves_alone(cluster: SimCluster) -> None:
    await start_group(cluster)
    await must(cluster, "volume detach v")
    await must(cluster, f"volume attach raw {SOURCE}")
    await cluster.do(maintain(SOURCE))
    assert [cluster.owner(name) for name in MEMBERS] == ["", "", FIRST]
    await must(cluster, f"volume attach v {FIRST}")
    await assert_settled(cluster, FIRST)


@pytest.mark.long
@simulated(lambda: three_hosts(hosts=5))
async def test_group_waits_for_the_quorum_of_a_follower(cluster: SimCluster) -> None:
    await must(cluster, "volume create raw 8M --copies 1")
    store = (await cluster.volume("raw")).segments[0].legs[0].node
    head, target = sorted({"n3", "n4", "n5"} - {store})[-2:]
    await must(cluster, f"volume create v 8M --copies 3 --attach {head}")
    await must(cluster, "volume set raw --follow v")
    await cluster.until("it follows", 20, lambda: cluster.attached_on("raw"))
    cluster.world.kill_daemon(store, 100)
    await asyncio.sleep(20)
    refusal = await ctl(cluster, f"volume move v {target}")
    assert "volume raw: too few in-sync legs" in refusal.output


@pytest.mark.parametrize("cause", long_except(["crash", "failover"], "failover"))
@simulated(three_hosts)
async def test_shared_disks_fail_over_together(cluster: SimCluster, cause: str) -> None:
    """Alone, `data` would fail over to its other user."""
    await must(cluster, f"volume create v 8M --shared {STANDBY} --attach {SOURCE}")
    await must(cluster, "volume create data 8M --shared --follow v")
    assert not cluster.owner("data")
    await must(cluster, f"volume attach data {SOURCE}")
    await must(cluster, f"volume attach data {SECOND} --also")
    if cause == "crash":
        cluster.world.power_cut(SOURCE)
    else:
        await must(cluster, "volume failover v")
    await cluster.until("both have moved", 30, lambda: cluster.attached_on("data") == FIRST)
    assert cluster.owner("v") == FIRST
    assert await cluster.checker.write(SECOND, "data", 1)
    assert "volume-unavailable" not in await problem_kinds(cluster)


@pytest.mark.long
@simulated(three_hosts)
async def test_status_advises_to_fail_over_the_main_volume(cluster: SimCluster) -> None:
    await start_group(cluster, "")
    cluster.world.power_cut(SOURCE)
    await asyncio.sleep(30)
    problems = (await cluster.status()).worst_problems
    hints = [each.hint for each in problems if each.kind == "volume-unknown"]
    assert ["volume failover v HEAD" in each for each in hints] == [True] * len(MEMBERS)
    await must(cluster, f"volume failover v {FIRST}")
    await assert_settled(cluster, FIRST)
