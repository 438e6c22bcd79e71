"""Lost blocks return when their disk can read them again. The checker refuses any wrong read."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import APART, SimCluster, data_grain
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.releases import omit_adapters
from tests.sim.fixtures.replicas import (
    Replica,
    apart,
    masks,
    replaced,
    replicas,
    unreadable,
)
from tests.sim.shapes import simulated
from tests.sim.sharing import SLOW_COPIES
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel import md as simulated_md
from vastskyd.simulator.kernel import raid1, rewrites
from vastskyd.simulator.kernel.raid1 import Raid1Array

BAD = 2
LONG = pytest.mark.long


def with_spares() -> SimCluster:
    return SimCluster(1, {**APART, "s4": APART["s1"]})


def one_host() -> SimCluster:
    return SimCluster(1, {"h1": (tuple(Role), 2)}, copies_apart=FailureDomain.DISK)


def head_with_a_disk() -> SimCluster:
    return SimCluster(1, {"h1": (tuple(Role), 1), "s1": ((Role.STORAGE,), 2)}, policy=SLOW_COPIES)


def array(cluster: SimCluster) -> Raid1Array:
    blocks = cluster.world.hosts["h1"].kernel.blocks.values()
    return min((each for each in blocks if isinstance(each, Raid1Array)), key=lambda md: md.uuid)


async def is_lost(cluster: SimCluster) -> None:
    await cluster.until("a block is lost", 90, lambda: cluster.state_of("v").lost_ranges)


async def returns(cluster: SimCluster, head: str = "h1", within_s: float = 60) -> None:
    await cluster.until("it returns", within_s, lambda: not cluster.state_of("v").lacks_blocks)
    assert not await unreadable(cluster, head)


async def lose_in_a_rebuild(cluster: SimCluster) -> Replica:
    """Returns the rebuild's source. The replaced leg is stale."""
    source, other = await replicas(cluster)
    cluster.world.hosts[other.disk.node].pull(other.media.serial)
    source.media.worn[data_grain(source.extent) + BAD] = None
    assert await cluster.checker.write("h1", "v", BAD)
    await is_lost(cluster)
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    return source


async def move(cluster: SimCluster, leg: Replica) -> None:
    await cluster.start_job(requests.RetireDisk(disk=leg.disk.id))
    await replaced(cluster, leg)


async def fail_reads_of_a_rebuild(cluster: SimCluster, **fields: object) -> Replica:
    own, other = sorted(await replicas(cluster, **fields), key=lambda leg: leg.disk.node)
    cluster.world.hosts["s1"].pull(other.media.serial)
    await cluster.until("it is rebuilding", 90, lambda: array(cluster).sync_action == "recover")
    own.media.fails_reads = True
    return own


@pytest.mark.parametrize("thin", [False, pytest.param(True, marks=LONG)])
@simulated(head_with_a_disk)
async def test_read_errors_of_a_whole_disk_in_a_rebuild(cluster: SimCluster, thin: bool) -> None:
    own = await fail_reads_of_a_rebuild(cluster, thin=thin)
    await asyncio.sleep(120)
    assert not any(member.bad for member in array(cluster).members)
    own.media.fails_reads = False
    await cluster.until("it is rebuilt", 90, cluster.redundant)
    assert "no difference" in (await cluster.do(requests.ScrubVolume(volume="v"))).message
    assert not await unreadable(cluster)
    assert not cluster.state().disks[own.disk.id].bad_sectors


@simulated(head_with_a_disk)
async def test_a_rebuild_resumes_after_a_full_log(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    describe = simulated_md._describe

    def with_short_page(md: Raid1Array) -> object:
        found = describe(md)
        cut = {
            leg: ((log[0][0], min(log[0][1], log[0][0] + 3 * MIB)),)
            for leg, log in found.bad_blocks.items()
        }
        return replace(found, bad_blocks=cut, logs_bad_blocks=cut == found.bad_blocks)

    monkeypatch.setattr(simulated_md, "_describe", with_short_page)
    omit_adapters(cluster.world)
    own = await fail_reads_of_a_rebuild(cluster)
    await cluster.until("it is suspended", 30, lambda: cluster.state_of("v").segments[0].unreadable)
    own.media.fails_reads = False
    await returns(cluster)
    await cluster.until("it is rebuilt", 90, cluster.redundant)
    assert not await unreadable(cluster)


@simulated(head_with_a_disk)
async def test_read_errors_of_a_whole_disk_lose_no_block(cluster: SimCluster) -> None:
    own, _ = sorted(await replicas(cluster), key=lambda leg: leg.disk.node)
    own.media.fails_reads = True
    assert not await unreadable(cluster)
    await asyncio.sleep(3)
    own.media.fails_reads = False
    await cluster.until("it is redundant", 120, cluster.redundant)
    assert not cluster.state_of("v").lacks_blocks
    assert not await unreadable(cluster)


@pytest.mark.default_cases("move")
@pytest.mark.parametrize(
    "steps",
    ["nothing", "move", "restart", "detach", "crash", "reboot", "move detach crash"],
)
@simulated(with_spares)
async def test_the_last_holder_is_remembered(cluster: SimCluster, steps: str) -> None:
    source, head, world = await lose_in_a_rebuild(cluster), "h1", cluster.world
    if "move" in steps:
        await move(cluster, source)
    if "restart" in steps:
        world.kill_daemon("h1", 2)
    if "detach" in steps or "crash" in steps:
        await cluster.detach()
        await cluster.attach("v", head := "h2")
        held = [h.extents for h in cluster.state_of("v").holders[0].holdings]
        assert any(source.extent.id in each for each in held)
    if "crash" in steps:
        assert await cluster.checker.write("h2", "v", 0)
        world.power_cut("h2")
        await cluster.do(requests.FailoverVolume(volume="v", head=(head := "h1")))
    if "reboot" in steps:
        world.power_cut(source.disk.node)
        assert await cluster.checker.write("h1", "v", 0)
        cluster.power_on(source.disk.node)
    await asyncio.sleep(20)
    assert await unreadable(cluster, head) == {BAD}
    source.media.worn.clear()
    await returns(cluster, head, 120)
    await cluster.until("all is in sync", 60, cluster.redundant)


@pytest.mark.parametrize("cured", [pytest.param(0, marks=LONG), 1])
@simulated(apart)
async def test_either_leg_can_return_a_block_that_both_failed(
    cluster: SimCluster, cured: int
) -> None:
    legs = await replicas(cluster)
    for leg in legs:
        leg.damage(BAD)
    assert await unreadable(cluster) == {BAD}
    await is_lost(cluster)
    legs[cured].media.unreadable.clear()
    await returns(cluster)


@LONG
@simulated(apart)
async def test_a_layout_change_continues_when_the_block_returns(cluster: SimCluster) -> None:
    legs = await replicas(cluster)
    for leg in legs:
        leg.damage(BAD)
    job = await cluster.start_job(requests.SetLayout(volume="v", layout=Layout.MIRROR))
    await is_lost(cluster)
    legs[0].media.unreadable.clear()
    assert (await cluster.job(job)).state == "done"
    await returns(cluster)


@simulated(apart)
async def test_a_scrub_tries_at_once(cluster: SimCluster) -> None:
    source = await lose_in_a_rebuild(cluster)
    source.media.error_s = 1.2  # the next attempt is then minutes away
    await asyncio.sleep(20)
    source.media.worn.clear()
    await cluster.do(requests.ScrubVolume(volume="v"))
    assert not cluster.state_of("v").lost_ranges


@simulated(apart)
async def test_a_mask_is_removed_from_a_readable_block(cluster: SimCluster) -> None:
    (leg,) = await replicas(cluster, copies=1)
    first = data_grain(leg.extent, with_array=False)
    leg.media.unreadable.update(dict.fromkeys((first + BAD, first + BAD + 1)))
    assert await unreadable(cluster, limit_s=10) == {BAD, BAD + 1}
    del leg.media.unreadable[first + BAD + 1]

    def lost() -> list[int]:
        return [each.length_bytes for each in cluster.state_of("v").lost_ranges]

    await cluster.until("one has returned", 30, lambda: lost() == [MIB])
    assert await unreadable(cluster, limit_s=10) == {BAD}
    leg.media.unreadable.clear()
    await returns(cluster)
    await cluster.until("the mask is gone", 10, lambda: not masks(cluster))


@simulated(one_host)
async def test_legs_that_differ_after_unobserved_write_errors_supply_nothing(
    cluster: SimCluster,
) -> None:
    omit_adapters(cluster.world)
    legs = await replicas(cluster)
    cluster.world.kill_daemon("h1", 2)
    for leg, is_acknowledged in zip(legs, (True, False), strict=True):
        leg.media.full = True
        assert await cluster.checker.write("h1", "v", BAD) is is_acknowledged
    for leg in legs:
        leg.media.full = False
    await asyncio.sleep(20)
    assert await unreadable(cluster) == {BAD}


@LONG
@simulated(apart)
async def test_no_leg_is_trusted_without_a_record(cluster: SimCluster) -> None:
    source = await lose_in_a_rebuild(cluster)
    await cluster.detach()
    await asyncio.sleep(15)
    await lose(cluster)
    await recover(cluster)
    source.media.worn.clear()
    await cluster.attach("v", "h1")
    await cluster.do(requests.ScrubVolume(volume="v"))
    assert await unreadable(cluster) == {BAD}


@pytest.mark.parametrize("moment", ["before", "during", "killed"])
@simulated(with_spares)
async def test_a_rewrite_never_undoes_a_write(
    cluster: SimCluster, moment: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, writes = await lose_in_a_rebuild(cluster), []
    await move(cluster, source)
    owner, name = (rewrites, "suspend_users") if moment == "before" else (Raid1Array, "rewrite")
    original = getattr(owner, name)

    async def late(*arguments: object) -> None:
        writes.append(cluster.spawn(cluster.checker.write("h1", "v", BAD)))
        if moment == "killed":
            cluster.world.kill_daemon("h1", 1)
        await asyncio.wait(writes, timeout=15 if moment == "killed" else 1)
        await original(*arguments)

    monkeypatch.setattr(owner, name, late)
    source.media.worn.clear()
    await cluster.until("it is rewritten", 60, lambda: writes)
    assert await asyncio.wait_for(writes[0], 30)
    await asyncio.sleep(20)
    await returns(cluster)


@simulated(apart)
async def test_a_reboot_does_not_undo_an_overwrite_that_the_holder_missed(
    cluster: SimCluster,
) -> None:
    legs, world = await replicas(cluster), cluster.world
    await cluster.detach()
    await cluster.attach("v", "h2")
    for leg in legs:
        leg.damage(BAD)
    assert await unreadable(cluster, "h2") == {BAD}
    await is_lost(cluster)
    away = min(legs, key=lambda leg: leg.extent.id)  # the holder that is asked first
    world.power_cut(away.disk.node)
    for number in (0, 1, BAD):
        await asyncio.sleep(1)
        assert await cluster.checker.write("h2", "v", number)
    world.power_cut("h2")
    away.media.unreadable.clear()
    for host in (away.disk.node, "h2"):
        cluster.power_on(host)
    await asyncio.sleep(60)
    await returns(cluster, "h2")


@simulated(one_host)
async def test_a_failed_write_that_was_never_reported_costs_nothing(cluster: SimCluster) -> None:
    legs = await replicas(cluster)
    cluster.world.kill_daemon("h1", 60)
    for leg in legs:
        leg.media.full = True
    write = cluster.spawn(cluster.checker.write("h1", "v", BAD))
    await asyncio.wait([write], timeout=20)
    assert not write.done()
    cluster.world.power_cut("h1")
    for leg in legs:
        leg.media.full = False
    cluster.power_on("h1")
    await asyncio.sleep(30)
    await returns(cluster)


@simulated(apart)
async def test_an_administrators_suspension_is_left_alone(cluster: SimCluster) -> None:
    await replicas(cluster)
    await rewrites.suspend_users(array(cluster))
    write = cluster.spawn(cluster.checker.write("h1", "v", 0))
    await asyncio.wait([write], timeout=20)
    assert not write.done()
    await rewrites.resume_users(array(cluster))
    assert await write


@simulated(apart)
async def test_a_growing_pool_is_not_resumed_in_a_busy_loop(cluster: SimCluster) -> None:
    await replicas(cluster, thin=True)
    tag = cluster.checker.grain("v", BAD).acked
    disks = [each for host in cluster.world.hosts.values() for each in host.media]
    for each in disks:
        each.unreadable |= {grain: None for grain, has in each.data.items() if has == tag}
    assert not await cluster.checker.read("h1", "v", BAD)
    await is_lost(cluster)
    for each in disks:
        each.unreadable.clear()
    await returns(cluster)


@simulated(with_spares)
async def test_a_holder_may_refuse_writes(cluster: SimCluster) -> None:
    source = await lose_in_a_rebuild(cluster)
    source.media.fails_writes = True
    await cluster.ask(requests.SetProtected(volume="v", protected=True))
    await replaced(cluster, source)
    source.media.worn.clear()
    await returns(cluster, within_s=120)
    assert cluster.state().disks[source.disk.id].state == "failed"


@simulated(with_spares)
async def test_a_write_that_a_full_log_hides_is_not_undone(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, other = await replicas(cluster)
    source.media.worn = dict.fromkeys(data_grain(source.extent) + n for n in range(1, 6))
    cluster.world.hosts[other.disk.node].pull(other.media.serial)
    await is_lost(cluster)
    await cluster.until("it is rebuilt", 90, cluster.redundant)
    await move(cluster, source)
    monkeypatch.setattr(raid1, "_LOG_MAX", 2)
    for number in (2, 4):
        assert await cluster.checker.write("h1", "v", number)
    source.media.worn.clear()
    await asyncio.sleep(60)
    assert 4 in await unreadable(cluster)


@simulated(apart)
async def test_failed_attempts_do_not_hide_a_new_error(cluster: SimCluster) -> None:
    legs = await replicas(cluster)
    for leg in legs:
        leg.damage(BAD)
    assert await unreadable(cluster) == {BAD}
    await asyncio.sleep(3)  # the first attempt has failed
    for leg in legs:
        leg.damage(0)
    reads = cluster.spawn(unreadable(cluster, limit_s=60))
    await cluster.until("the reads end", 15, reads.done)
    assert reads.result() == {0, BAD}
    for leg in legs:
        leg.media.unreadable.clear()
    await returns(cluster)
