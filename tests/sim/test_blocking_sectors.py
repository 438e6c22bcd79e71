"""Tests the bad sectors of parity and `mirror` volumes that have no redundancy left."""

import asyncio
import re
from functools import partial

import pytest

from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures.losses import BAD, NAMED, until_lost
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
from vastskyd.manager.rules.legs import redundancy
from vastskyd.manager.state.context import disk_name
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.units import MIB

LONG = pytest.mark.long


async def degraded(cluster: SimCluster, layout: Layout, **fields: object) -> list[Replica]:
    """Returns the legs. The first is lost, and the second has a bad sector."""
    legs = await replicas(cluster, layout=layout, **fields)
    cluster.world.power_cut(legs[0].disk.node)
    assert await cluster.checker.write("h1", "v", 0)
    legs[1].damage(BAD)
    return legs


async def named(cluster: SimCluster) -> list:
    return [each for each in (await cluster.volume("v")).errors if each.kind == "sector-unreadable"]


async def until_named(cluster: SimCluster, leg: Replica, limit_s: float = 20):
    await cluster.until("it is named", limit_s, lambda: named(cluster))
    (problem,), (grain,) = await named(cluster), leg.media.unreadable
    blocks = f"blocks {256 * grain} to {256 * grain + 255} of {disk_name(leg.disk)}"
    assert blocks in problem.message
    assert blocks in "".join((await cluster.status()).problems)
    return problem


async def until_cleared(cluster: SimCluster, limit_s: float = 15) -> None:
    async def is_clear() -> bool:
        return not await named(cluster)

    await cluster.until("it is no longer named", limit_s, is_clear)


@pytest.mark.parametrize("error_s", [0, pytest.param(7, marks=LONG)])
@simulated(apart)
async def test_a_parity_sector_is_named_until_it_is_readable(cluster, error_s) -> None:
    _, leg, *_ = await degraded(cluster, Layout.RAID5)
    leg.media.error_s = error_s
    read = cluster.spawn(unreadable(cluster, limit_s=900))
    problem = await until_named(cluster, leg, 20 + 15 * error_s)
    assert "affecting 2.0 MiB at byte 5242880" in problem.message
    assert re.search("automatically.*Giving up a block", problem.hint)
    for _ in range(40):
        await asyncio.sleep(2.3)
        assert await named(cluster) == [problem]
    cluster.world.kill_daemon("h1", 1)
    await asyncio.sleep(5)
    await until_named(cluster, leg, 20 + 15 * error_s)
    leg.media.unreadable.clear()
    await until_cleared(cluster, 15 + 8 * error_s)
    assert not await read
    assert "data-lost" not in await cluster.events()


@simulated(apart)
async def test_a_disk_that_fails_all_reads_has_no_bad_sector(cluster) -> None:
    _, leg, *_ = await degraded(cluster, Layout.RAID5)
    leg.media.unreadable.clear()
    leg.media.fails_reads = True
    read = cluster.spawn(unreadable(cluster, limit_s=90))
    for _ in range(20):
        await asyncio.sleep(1)
        assert not await named(cluster)
    leg.media.fails_reads = False
    assert not await read


@simulated(apart)
async def test_the_source_of_a_mirrors_rebuild_is_named_and_not_masked(cluster) -> None:
    lost, leg = await degraded(cluster, Layout.MIRROR)
    await replaced(cluster, lost)
    problem = await until_named(cluster, leg)
    assert problem.message.endswith(NAMED)
    assert re.search("volume salvage v.*Giving up a block", problem.hint)
    assert not masks(cluster)
    leg.media.unreadable.clear()
    await until_cleared(cluster)
    await cluster.until("it is rebuilt", 60, cluster.redundant)


@simulated(apart)
async def test_a_block_of_raid1_is_not_to_be_overwritten_on_its_disk(cluster) -> None:
    cluster.world.hosts["h1"].kernel.logs_bad_blocks = False
    _, leg = await degraded(cluster, Layout.RAID1)
    cluster.spawn(unreadable(cluster, limit_s=900))
    assert (await until_named(cluster, leg)).hint.endswith("restore a backup to a new volume")


@simulated(apart)
async def test_a_block_that_parity_still_covers_is_not_to_be_given_up(cluster) -> None:
    cluster.world.hosts["h1"].kernel.has_dm_integrity = False
    for grain, leg in enumerate(await replicas(cluster, layout=Layout.RAID5)):
        leg.damage(grain)
    for grain in range(GRAINS):
        cluster.spawn(cluster.checker.read("h1", "v", grain))
    await cluster.until("it is named", 60, lambda: named(cluster))
    assert len(cluster.state_of("v").segments[0].in_sync()) == 3
    assert not any("Giving up" in each.hint for each in await named(cluster))


@LONG
@pytest.mark.parametrize("end", ["failover", "host"])
@simulated(apart)
async def test_a_sector_that_cannot_be_confirmed_is_forgotten(cluster, end) -> None:
    _, leg, *_ = await degraded(cluster, Layout.RAID5)
    cluster.spawn(unreadable(cluster, limit_s=900))
    await until_named(cluster, leg)
    if end == "host":
        cluster.world.power_cut(leg.disk.node)
    else:
        await cluster.start_job(requests.FailoverVolume(volume="v", head="h2"))
    await until_cleared(cluster)


@pytest.mark.parametrize("remedy", ["overwrite", "salvage", pytest.param("none", marks=LONG)])
@simulated(apart)
async def test_a_mirror_with_one_leg_loses_only_the_block(cluster, remedy) -> None:
    lost, leg = await degraded(cluster, Layout.MIRROR)
    assert await unreadable(cluster, limit_s=1) == {BAD}
    await until_lost(cluster)
    await replaced(cluster, lost)
    cluster.power_on(lost.disk.node)
    await asyncio.sleep(900 if remedy == "none" else 30)  # a rebuild would stall meanwhile
    assert await unreadable(cluster, limit_s=1) == {BAD}
    (problem,) = (await cluster.volume("v")).errors
    assert NAMED in problem.message
    assert "scrub" not in problem.hint
    assert "is not rebuilt" in (await cluster.volume("v")).message
    assert (await cluster.events()).count("leg-replaced") == 1
    if remedy == "overwrite":
        assert await cluster.checker.write("h1", "v", BAD)
    elif remedy == "salvage":
        await cluster.do(requests.SalvageVolume(volume="v"))
    else:
        leg.media.unreadable.clear()
    await cluster.until("it is rebuilt", 330 if remedy == "none" else 60, cluster.redundant)
    assert not await unreadable(cluster)
    assert not (await cluster.volume("v")).errors


@simulated(lambda: SimCluster(1, {name: APART[name] for name in ("h1", "s1", "s2")}))
async def test_a_mirror_with_lost_blocks_delays_no_other_rebuild(cluster) -> None:
    names = [f"w{number}" for number in range(4)]
    for name in names:
        await cluster.create(name, 8 * MIB)
        await cluster.attach(name, "h1")
    lost, _ = await degraded(cluster, Layout.MIRROR)
    assert await unreadable(cluster) == {BAD}
    for name in names:
        assert await cluster.checker.write("h1", name, 0)
    cluster.power_on(lost.disk.node)
    for name in names:
        await cluster.until("it is rebuilt", 60, partial(cluster.redundant, name))


@simulated(apart)
async def test_a_head_starts_no_rebuild_from_a_mask(cluster, monkeypatch) -> None:
    """The manager may have admitted it before it has heard of the mask."""
    monkeypatch.setattr(redundancy, "mirror_obstacle", lambda *_: "")
    lost, _ = await degraded(cluster, Layout.MIRROR)
    assert await unreadable(cluster) == {BAD}
    cluster.power_on(lost.disk.node)
    await asyncio.sleep(30)
    assert masks(cluster)
    assert await unreadable(cluster, limit_s=1) == {BAD}
