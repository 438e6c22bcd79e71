"""Services get standby heads, and neither a command nor `status` misleads about them."""

import asyncio

import pytest

from tests.sim.fixtures.moves import (
    FIRST,
    HEADS,
    NETWORK,
    SECOND,
    SOURCE,
    must,
    three_hosts,
    until_on,
)
from tests.sim.served import ADDRESS, UNIT
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests

MOUNT = "volume serve v --mount --mkfs"
SERVICES = [
    f"{MOUNT} --unit {UNIT}",
    f"{MOUNT} --address {ADDRESS}",
    f"volume serve v --initiator iqn.2026-01.org.example:a --address {ADDRESS}",
]


async def create(cluster, options: str = f"--attach {SOURCE}") -> None:
    await asyncio.sleep(10)
    await must(cluster, f"volume create v 8M {options}")


async def missing(cluster) -> list[str]:
    status = await cluster.ask(requests.ShowStatus())
    return [each for each in status.problems if "no usable standby head" in each]


@pytest.mark.parametrize("command", long_except(SERVICES, SERVICES[0]))
@simulated(three_hosts)
async def test_a_service_fails_over_without_being_told(cluster, command: str) -> None:
    await create(cluster)
    await must(cluster, command)
    own, first, second = cluster.state_of("v").standby
    assert (own, {first, second}) == (SOURCE, {FIRST, SECOND})
    await until_on(cluster, SOURCE)
    cluster.world.power_cut(SOURCE)
    await cluster.until("it has moved", 120, lambda: cluster.attached_on("v") in (first, second))


@pytest.mark.long
@pytest.mark.parametrize(
    ("before", "standby"),
    [
        ([f"volume set v --standby {FIRST}"], (FIRST,)),
        ([SERVICES[1], "volume set v --no-standby"], ()),
    ],
)
@simulated(three_hosts)
async def test_a_choice_of_standby_heads_is_kept(cluster, before, standby) -> None:
    await create(cluster)
    for command in (*before, SERVICES[0]):
        await must(cluster, command)
    assert cluster.state_of("v").standby == standby


@pytest.mark.long
@pytest.mark.parametrize(
    "commands",
    [
        ["volume create v 8M", MOUNT],
        ["policy create all --no-standby", "volume create v 8M", SERVICES[0]],
    ],
)
@simulated(three_hosts)
async def test_a_plain_mount_and_a_policy_get_no_standby_heads(cluster, commands) -> None:
    await asyncio.sleep(10)
    for command in commands:
        await must(cluster, command)
    assert cluster.state_of("v").standby == ()


@pytest.mark.long
@simulated(three_hosts)
async def test_a_followers_address_gives_its_detached_group_standby_heads(cluster) -> None:
    await create(cluster, "")
    await must(cluster, "volume create w 8M --follow v")
    await must(cluster, f"volume serve w --mount --mkfs --address {ADDRESS} --host-network")
    assert cluster.state_of("v").standby == cluster.state_of("w").standby
    assert set(cluster.state_of("v").standby) == set(HEADS)


@simulated(three_hosts)
async def test_status_notes_a_service_without_standby_heads(cluster) -> None:
    async def notes() -> list[str]:
        status = await cluster.ask(requests.ShowStatus())
        return [each for each in status.notes if "no standby heads" in each]

    await create(cluster)
    for command in (MOUNT, SERVICES[0]):
        await must(cluster, command)
        assert not await notes()
    await must(cluster, "volume set v --no-standby")
    (note,) = await notes()
    assert "services of v " in note
    await must(cluster, f"volume set v --standby {SOURCE} --standby {FIRST}")
    assert not await notes()


@pytest.mark.long
@simulated(three_hosts)
async def test_a_second_address_does_not_undo_no_standby(cluster) -> None:
    await create(cluster)
    for command in (SERVICES[0], "volume set v --no-standby", "volume create w 8M --follow v"):
        await must(cluster, command)
    await must(cluster, f"volume serve w --mount --mkfs --address {ADDRESS} --host-network")
    assert cluster.state_of("v").standby == ()


@pytest.mark.long
@simulated(three_hosts)
async def test_a_detached_volume_is_served_before_any_head_allows_its_unit(cluster) -> None:
    await create(cluster, "")
    assert "cannot fail over" in await must(cluster, f"{MOUNT} --unit later.service")
    assert cluster.state_of("v").standby == ()


@pytest.mark.long
@simulated(three_hosts)
async def test_status_names_a_service_that_no_other_head_can_run(cluster) -> None:
    for head in (FIRST, SECOND):
        cluster.world.hosts[head].kernel.networks = ("198.51.100.0/24",)
    await asyncio.sleep(60)
    await create(cluster)
    await must(cluster, SERVICES[1])
    await until_on(cluster, SOURCE)
    (problem,) = await missing(cluster)
    assert "--standby HEAD" in problem
    await must(cluster, "volume set v --no-standby")
    assert not await missing(cluster)


@simulated(three_hosts)
async def test_status_advises_no_change_while_a_standby_head_is_off(cluster) -> None:
    await create(cluster, f"--attach {SOURCE} --standby {FIRST}")
    cluster.world.power_cut(FIRST)
    await asyncio.sleep(60)
    expected = "no usable standby head for v while a standby head is unreachable"
    assert await missing(cluster) == [expected]


@pytest.mark.long
@simulated(three_hosts)
async def test_a_share_accepts_its_head_among_its_standby_heads(cluster) -> None:
    await asyncio.sleep(10)
    heads = f"--head {SOURCE} --standby {FIRST} --standby {SOURCE}"
    await must(cluster, f"share create v 64M --nfs {NETWORK} --address {ADDRESS} {heads}")
    assert cluster.state_of("v").standby == (SOURCE, FIRST)


@pytest.mark.long
@pytest.mark.parametrize("after_s", [0.0, 0.3, 1.0])
@simulated(lambda: three_hosts(hosts=5))
async def test_maintenance_names_a_standby_head_that_fails_meanwhile(cluster, after_s) -> None:
    await create(cluster, f"--attach {SOURCE} --standby n5")
    await must(cluster, SERVICES[0])
    cluster.world.power_cut("n5")
    await asyncio.sleep(after_s)
    job = await cluster.job(await cluster.start_job(requests.MaintainNode(node=SOURCE)))
    assert "n5" in job.message.partition("Still attached there: v (")[2]
