"""Tests blocks that no leg can read, and legs that lack blocks."""

import asyncio

import pytest

from tests.metrics.host_fixtures import of
from tests.metrics.scraping import Scraper
from tests.sim.backups import BACK_UP, add_target, fails
from tests.sim.cluster import APART, SimCluster, data_grain
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.replicas import (
    GRAINS,
    Replica,
    apart,
    masks,
    replaced,
    replicas,
    unreadable,
)
from tests.sim.shapes import simulated
from tests.sim.sharing import SLOW_COPIES
from vastskyd.head.observer import observe
from vastskyd.head.planning.lost_blocks import needlessly_protected
from vastskyd.head.planning.observed import LegFailure
from vastskyd.head.planning.recovery import BadBlocks
from vastskyd.head.planning.teardown import plan_teardown
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import ConflictError, DeviceError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.blocks import MediumError
from vastskyd.simulator.kernel.raid1 import Raid1Array

BAD = 2
NAMED = "1.0 MiB at byte 2097152"
LONG = pytest.mark.long


def without_spare() -> SimCluster:
    store = ((Role.STORAGE,), 1)
    return SimCluster(1, {"h1": APART["h1"], "s1": store, "s2": store})


async def shows(cluster: SimCluster, *ranges: str) -> None:
    async def is_shown() -> bool:
        return tuple(map(str, (await cluster.volume("v")).lost_ranges)) == ranges

    await cluster.until(f"{ranges} are lost", 90, is_shown)


def pull(cluster: SimCluster, leg: Replica) -> None:
    cluster.world.hosts[leg.disk.node].pull(leg.media.serial)


def array(cluster: SimCluster) -> Raid1Array:
    blocks = cluster.world.hosts["h1"].kernel.blocks.values()
    return next(each for each in blocks if isinstance(each, Raid1Array))


async def lose_a_block(cluster: SimCluster) -> Replica:
    """Rebuilds from a last leg with a bad sector, and returns that leg."""
    last, other = await replicas(cluster)
    last.damage(BAD)
    pull(cluster, other)
    await shows(cluster, NAMED)
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    return last


@simulated(apart)
async def test_a_rebuild_loses_one_block_until_it_is_overwritten(cluster: SimCluster) -> None:
    await lose_a_block(cluster)
    assert await unreadable(cluster) == {BAD}
    assert NAMED in "".join((await cluster.status()).problems)
    scraper = Scraper(cluster)
    with scraper.endpoint:
        pages = [scraper.scrape(host) for host in cluster.world.hosts]
    assert [n for page in pages for n in of(page, "vastsky_volume_lost_bytes")] == [MIB]
    assert (await cluster.volume("v")).segments[0].kept
    with pytest.raises(ConflictError, match=NAMED):
        await cluster.do(requests.SetLayout(volume="v", layout=Layout.MIRROR))
    await cluster.until("the mask is gone", 10, lambda: not masks(cluster))
    await cluster.detach()
    await shows(cluster, NAMED)
    await cluster.attach("v", "h2")
    assert await unreadable(cluster, "h2") == {BAD}
    assert await cluster.checker.write("h2", "v", BAD)
    assert not await unreadable(cluster, "h2")
    await shows(cluster)
    assert (await cluster.events()).count("data-lost") == 1
    assert not (await cluster.volume("v")).segments[0].kept


@simulated(apart)
async def test_a_pool_names_the_volume_and_its_snapshots(cluster: SimCluster) -> None:
    await replicas(cluster, thin=True)
    await cluster.do(requests.CreateSnapshot(volume="v", name="old"))
    tag = cluster.checker.grain("v", BAD).acked
    disks = ((host, each) for host in cluster.world.hosts.values() for each in host.media)
    (_, last), (host, other) = (each for each in disks if tag in each[1].data.values())
    last.unreadable |= {grain: None for grain, has in last.data.items() if has == tag}
    host.pull(other.serial)
    await shows(cluster, NAMED, f"{NAMED} of snapshot old")
    assert await unreadable(cluster) == {BAD}
    assert await cluster.checker.write("h1", "v", BAD)
    await shows(cluster, f"{NAMED} of snapshot old")


@simulated(apart)
async def test_an_overwrite_survives_a_crash(cluster: SimCluster) -> None:
    await lose_a_block(cluster)
    await cluster.detach()
    await cluster.attach("v", "h2")
    await asyncio.sleep(1)
    assert await cluster.checker.write("h2", "v", BAD)
    cluster.world.power_cut("h2")
    await cluster.do(requests.FailoverVolume(volume="v", head="h1"))
    assert not await unreadable(cluster)


@pytest.mark.parametrize("is_fenced", [True, False])
@simulated(lambda: SimCluster(1, APART, policy=SLOW_COPIES))
async def test_a_teardown_records_no_bad_blocks(cluster: SimCluster, is_fenced: bool) -> None:
    source, other = await replicas(cluster)
    pull(cluster, other)
    await cluster.until("it is rebuilding", 90, lambda: array(cluster).sync_action == "recover")
    kernel, volume = cluster.world.ports("h1").kernel, cluster.state_of("v").id
    cluster.world.kill_daemon("h1", 60)
    observed = await observe(kernel)
    failures = {source.extent.id: LegFailure(False, "no path")}
    if not is_fenced:
        await kernel.dm.hold_leg(observed.legs[source.extent.id].name)
        await kernel.dm.remove(observed.volumes[volume].dm_name)
    for action in plan_teardown(volume, await observe(kernel), failures, force=is_fenced):
        await action.run(kernel)
        await asyncio.sleep(1.5)
    media = (each for host in cluster.world.hosts.values() for each in host.media)
    assert not any(getattr(found, "bad", ()) for each in media for found in each.meta.values())


@simulated(apart)
async def test_legs_whose_sectors_stay_bad_are_moved(cluster: SimCluster) -> None:
    legs = await replicas(cluster)
    for leg, grain in zip(legs, (1, 3), strict=True):
        leg.media.worn[data_grain(leg.extent) + grain] = None
    assert "no difference" in (await cluster.do(requests.ScrubVolume(volume="v"))).message
    assert not await unreadable(cluster)
    await cluster.until(
        "both have moved", 120, lambda: not any(cluster.state().leg_of(leg.extent) for leg in legs)
    )
    assert not await unreadable(cluster)
    assert not {"leg-lost", "data-lost"} & set(await cluster.events())


@simulated(without_spare)
async def test_a_scrub_never_spreads_a_logged_block(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept, other = await replicas(cluster)
    await cluster.create("filler", 79 * MIB)  # no leg can move
    (member,) = (m for m in array(cluster).members if kept.extent.id in m.block.uuid)
    member.bad = frozenset({1 + BAD})  # after the guard
    kept.media.data[data_grain(kept.extent) + BAD] = 999
    other.media.data[data_grain(other.extent) + 5] = 998
    monkeypatch.setattr(BadBlocks, "piece_from", lambda *_: None)  # the entry stays
    await cluster.do(requests.ScrubVolume(volume="v", keep=kept.disk.node))
    assert not await unreadable(cluster)


@LONG
@simulated(apart)
async def test_a_layout_change_waits_for_a_lost_block(cluster: SimCluster) -> None:
    for leg in await replicas(cluster):
        leg.damage(BAD)
    job = await cluster.start_job(requests.SetLayout(volume="v", layout=Layout.MIRROR))
    await shows(cluster, NAMED)
    await asyncio.sleep(10)
    assert NAMED in (await cluster.ask(requests.ShowJob(job=job.id))).jobs[0].message
    assert await cluster.checker.write("h1", "v", BAD)
    assert (await cluster.job(job)).state == "done"
    assert not await unreadable(cluster)


@simulated(apart)
async def test_a_returning_leg_keeps_the_last_good_copy(cluster: SimCluster) -> None:
    await return_to_a_bad_sector(cluster, *await replicas(cluster))


async def return_to_a_bad_sector(cluster: SimCluster, last: Replica, away: Replica) -> None:
    cluster.world.power_cut(away.disk.node)
    assert await cluster.checker.write("h1", "v", 7)
    await array(cluster).set_bits(1 << 1 + BAD)  # md's bitmap is coarse
    last.damage(BAD)
    cluster.power_on(away.disk.node)
    await shows(cluster, NAMED)
    await cluster.until("it is back", 60, cluster.redundant)
    assert await unreadable(cluster) == {BAD}
    assert away.is_intact()


def head_with_a_disk() -> SimCluster:
    return SimCluster(1, {"h1": (tuple(Role), 1), "s1": ((Role.STORAGE,), 1)})


@LONG
@simulated(head_with_a_disk)
async def test_a_mask_on_the_heads_own_disk_spares_it_too(cluster: SimCluster) -> None:
    last, away = sorted(await replicas(cluster), key=lambda leg: leg.disk.node)
    last.media.plain_errors = True
    await return_to_a_bad_sector(cluster, last, away)


@simulated(head_with_a_disk)
async def test_a_resync_reads_its_source_once(cluster: SimCluster) -> None:
    own, _ = sorted(await replicas(cluster), key=lambda leg: leg.disk.node)
    (source,) = (m.block for m in array(cluster).members if own.extent.id in m.block.uuid)
    (extent,) = source.below()
    cluster.world.power_cut("s1")
    for number in range(GRAINS):
        assert await cluster.checker.write("h1", "v", number)
    before = extent.io.reads
    cluster.power_on("s1")
    await cluster.until("it is back", 60, cluster.redundant)
    assert GRAINS <= extent.io.reads - before < 2 * GRAINS


@simulated(apart)
async def test_a_database_rebuild_keeps_the_last_good_copy(cluster: SimCluster) -> None:
    last, old = await replicas(cluster)
    last.damage(BAD)
    cluster.world.power_cut(old.disk.node)
    await shows(cluster, NAMED)
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    cluster.power_on(old.disk.node)
    await cluster.detach()
    await asyncio.sleep(15)
    await lose(cluster)
    await recover(cluster)
    await cluster.attach("v", "h1")
    await shows(cluster, NAMED)
    await asyncio.sleep(5)
    assert old.is_intact()
    assert await cluster.checker.write("h1", "v", BAD)
    await cluster.until("it is wiped", 30, lambda: not old.is_intact())


@simulated(apart)
async def test_a_backup_names_the_range_that_it_finds_lost(cluster: SimCluster) -> None:
    for leg in await replicas(cluster):
        leg.damage(BAD)
    await add_target(cluster)
    assert NAMED in (await fails(cluster, BACK_UP, DeviceError.code)).message


@simulated(apart)
async def test_a_move_keeps_the_last_good_copy(cluster: SimCluster) -> None:
    last, away = await replicas(cluster)
    await return_to_a_bad_sector(cluster, last, away)
    await cluster.start_job(requests.RetireDisk(disk=away.disk.id))
    await replaced(cluster, away)
    await asyncio.sleep(15)
    assert away.is_intact()


@simulated(apart)
async def test_a_scrub_continues_beyond_a_lost_block(cluster: SimCluster) -> None:
    first, second = await replicas(cluster)
    for leg, grain in ((first, BAD), (second, BAD), (first, 7)):
        leg.damage(grain)
    await cluster.do(requests.ScrubVolume(volume="v"))
    assert len(first.media.unreadable) == 1
    await shows(cluster, NAMED)


@simulated(without_spare)
async def test_a_damaged_leg_is_no_copy_for_maintenance(cluster: SimCluster) -> None:
    worn, whole = await replicas(cluster)
    await cluster.create("filler", 79 * MIB)  # no leg can move
    worn.media.worn[data_grain(worn.extent) + BAD] = None
    assert not await unreadable(cluster)
    await cluster.until("it is damaged", 5, lambda: cluster.state().extents[worn.extent.id].damaged)
    job = await cluster.start_job(requests.MaintainNode(node=whole.disk.node))
    await asyncio.sleep(5)
    (job,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert "no other complete copy" in job.message


@simulated(apart)
async def test_an_only_copy_still_names_the_block_that_was_not_written(cluster: SimCluster) -> None:
    (leg,) = await replicas(cluster, copies=1)
    for grain in (BAD, 7):
        leg.media.unreadable[data_grain(leg.extent, with_array=False) + grain] = None
    assert await unreadable(cluster, limit_s=10) == {BAD, 7}
    assert await cluster.checker.write("h1", "v", 7)
    await shows(cluster, NAMED)
    assert "sector-repaired" not in await cluster.events()


@simulated(apart)
async def test_a_rebuild_is_repeated_if_md_has_logged_a_block_twice(cluster: SimCluster) -> None:
    worn, other = await replicas(cluster)
    (member,) = (m for m in array(cluster).members if worn.extent.id in m.block.uuid)
    member.bad = frozenset({1 + BAD})
    other.damage(BAD)
    await cluster.start_job(requests.RetireDisk(disk=worn.disk.id))
    await replaced(cluster, worn)
    assert await unreadable(cluster) == {BAD}


@pytest.mark.parametrize("is_logged_late", [False, True])
@simulated(lambda: SimCluster(1, APART, policy=SLOW_COPIES))
async def test_an_overwrite_does_not_hide_that_a_block_was_logged_twice(
    cluster: SimCluster, is_logged_late: bool
) -> None:
    worn, other = await replicas(cluster)
    md, reached, may_fail = array(cluster), asyncio.Event(), asyncio.Event()
    (member,) = (m for m in md.members if worn.extent.id in m.block.uuid)
    member.bad = frozenset(() if is_logged_late else {1 + BAD})
    read = md._read_first

    async def fail_once(grain: int) -> object:
        if grain != 1 + BAD or reached.is_set():
            return await read(grain)
        reached.set()
        await may_fail.wait()
        raise MediumError(other.extent.id)

    md._read_first = fail_once
    await cluster.start_job(requests.RetireDisk(disk=worn.disk.id))
    await cluster.until("the rebuild is at the block", 60, reached.is_set)
    member.bad = frozenset({1 + BAD})
    await cluster.until(
        "the entry is known", 60, lambda: cluster.state().extents[worn.extent.id].damaged
    )
    cluster.world.kill_daemon("h1", 2)
    may_fail.set()
    assert await cluster.checker.write("h1", "v", BAD)
    await replaced(cluster, worn)
    for leg in cluster.state_of("v").segments[0].legs:
        assert Replica(cluster, cluster.state().extents[leg.extent]).contents()[BAD + 1]
    assert not await unreadable(cluster)


@simulated(lambda: SimCluster(1, APART, policy=SLOW_COPIES))
async def test_a_restart_does_not_hide_that_a_block_was_logged_twice(cluster: SimCluster) -> None:
    worn, other = await replicas(cluster)
    (member,) = (m for m in array(cluster).members if worn.extent.id in m.block.uuid)
    member.bad = frozenset({1 + BAD})
    other.damage(BAD)
    log = array(cluster)._log

    def log_unseen(members: list, grain: int) -> bool:
        array(cluster)._log = log
        cluster.world.kill_daemon("h1", 2)
        return log(members, grain)

    array(cluster)._log = log_unseen
    await cluster.start_job(requests.RetireDisk(disk=worn.disk.id))
    await replaced(cluster, worn)
    for leg in cluster.state_of("v").segments[0].legs:
        assert Replica(cluster, cluster.state().extents[leg.extent]).contents()[BAD + 1]


@pytest.mark.parametrize("writes_early", [False, True])
@simulated(lambda: SimCluster(1, APART, policy=SLOW_COPIES))
async def test_a_protected_target_ends_up_complete(cluster: SimCluster, writes_early: bool) -> None:
    worn, other = await replicas(cluster)
    md = array(cluster)
    for leg, grain in ((worn, 0), (other, 0), (worn, BAD)):
        leg.damage(grain)
    for member in md.members:
        member.bad = frozenset({1, 1 + BAD} if worn.extent.id in member.block.uuid else {1})
    await cluster.until("it is known", 60, lambda: cluster.state().extents[worn.extent.id].damaged)
    await cluster.start_job(requests.RetireDisk(disk=worn.disk.id))
    await cluster.until(
        "it has the entry", 60, lambda: any(m.protected and m.bad for m in md.members)
    )
    seen = await observe(cluster.world.ports("h1").kernel)
    assert not needlessly_protected(cluster.state_of("v").segments[0], *seen.arrays.values(), seen)
    if not writes_early:
        await cluster.until("it is released", 60, lambda: not any(m.protected for m in md.members))
    assert await cluster.checker.write("h1", "v", 0)
    await replaced(cluster, worn)
    await cluster.until("the old leg has left", 10, lambda: len(md.members) == 2)
    assert not any(member.bad for member in md.members)
    assert (await cluster.events()).count("leg-damaged") == 1


@pytest.mark.parametrize(
    ("copies", "is_logged"), [(3, True), pytest.param(2, True, marks=LONG), (2, False)]
)
@simulated(lambda: SimCluster(1, {**APART, "s4": ((Role.STORAGE,), 1)}, policy=SLOW_COPIES))
async def test_a_target_skips_nothing_where_all_its_sources_fail(
    cluster: SimCluster, copies: int, is_logged: bool
) -> None:
    worn, *others = await replicas(cluster, copies=copies)
    md, is_over = array(cluster), asyncio.Event()
    (member,) = (m for m in md.members if worn.extent.id in m.block.uuid)
    read, log = md._read_first, md._log

    async def meet_the_block(grain: int) -> object:
        if grain == 1 + BAD:
            md._read_first, member.bad = read, frozenset({grain} if is_logged else ())
            for leg in (worn, *others):
                leg.damage(BAD)
        return await read(grain)

    def log_unseen(members: list, grain: int) -> bool:
        md._log = log
        cluster.world.kill_daemon("h1", 40)
        is_over.set()
        return log(members, grain)

    md._read_first, md._log = meet_the_block, log_unseen
    await cluster.start_job(requests.RetireDisk(disk=worn.disk.id))
    await cluster.until("md logs the block", 60, is_over.is_set)
    await cluster.until("md's rebuild ends", 30, lambda: md.sync_action == "idle")
    for name in (LegName.parse(each.block.uuid) for each in md.in_sync()):
        assert Replica(cluster, cluster.state().extents[name.extent]).contents()[BAD + 1]
    await replaced(cluster, worn)
    assert await unreadable(cluster) == {BAD}
    assert {leg.extent.id for leg in others} < set(cluster.state_of("v").segments[0].in_sync())
