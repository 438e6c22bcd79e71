"""An overwrite of a lost block survives although md keeps its entry, or gets it back."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from tests.sim.cluster import SimCluster, data_grain
from tests.sim.fixtures.releases import downgrade
from tests.sim.fixtures.replicas import Replica, apart, replaced, replicas, unreadable
from tests.sim.shapes import simulated
from vastskyd.head.bad_blocks.extent_reader import ExtentReader
from vastskyd.manager.state.context import disk_name
from vastskyd.model.api import requests
from vastskyd.model.errors import DeviceError
from vastskyd.simulator.kernel import raid1
from vastskyd.simulator.kernel.md import FakeMd

BAD = 2
LONG = pytest.mark.long


async def is_lost(cluster: SimCluster) -> None:
    await cluster.until("a block is lost", 90, lambda: cluster.state_of("v").lost_ranges)


async def lose_in_a_resync(cluster: SimCluster) -> list[Replica]:
    """Returns the leg with the bad sector, and the returning one. The head is h2."""
    holder, returning = await replicas(cluster)
    await cluster.detach()
    await cluster.attach("v", "h2")
    cluster.world.power_cut(returning.disk.node)
    assert await cluster.checker.write("h2", "v", BAD)
    holder.damage(BAD)
    cluster.power_on(returning.disk.node)
    await is_lost(cluster)
    return [holder, returning]


async def lose_in_a_rebuild(cluster: SimCluster, *grains: int) -> list[Replica]:
    """Returns the rebuild's source, and the kept leg, whose host is down."""
    source, kept = await replicas(cluster)
    cluster.world.power_cut(kept.disk.node)
    assert await cluster.checker.write("h1", "v", 7)
    source.media.worn = dict.fromkeys(data_grain(source.extent) + each for each in grains)
    await replaced(cluster, kept)
    await is_lost(cluster)
    return [source, kept]


@pytest.mark.parametrize("is_overwritten", [True, pytest.param(False, marks=LONG)])
@simulated(apart)
async def test_a_returned_leg_shows_an_overwrite_after_a_crash(
    cluster: SimCluster, is_overwritten: bool
) -> None:
    (holder, _), world = await lose_in_a_resync(cluster), cluster.world
    await cluster.until("it is in sync", 200, cluster.redundant)
    world.power_cut(holder.disk.node)
    for number in (0, 1, BAD)[: 2 + is_overwritten]:
        await asyncio.sleep(1)
        assert await cluster.checker.write("h2", "v", number)
    world.power_cut("h2")
    for host in (holder.disk.node, "h2"):
        cluster.power_on(host)
    await asyncio.sleep(60)
    assert await unreadable(cluster, "h2") == (set() if is_overwritten else {BAD})


@pytest.mark.parametrize("older", [("s3",), pytest.param((), marks=LONG)], ids=["mixed", "new"])
@simulated(apart)
async def test_no_head_of_the_previous_release_meets_a_list(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, older: tuple[str, ...]
) -> None:
    """It would leave a sector listed that is overwritten and then lost again."""
    await downgrade(cluster, monkeypatch, *older)
    await lose_in_a_resync(cluster)
    await cluster.until("it is in sync", 200, cluster.redundant)
    blocks = cluster.world.hosts["h2"].kernel.blocks.values()
    arrays = (each for each in blocks if isinstance(each, raid1.Raid1Array))
    is_listed = any(member.listed for array in arrays for member in array.members)
    assert is_listed == bool(cluster.state().minimum_level) == (not older)


@pytest.mark.parametrize("step", [16, pytest.param(1, marks=LONG)])
@simulated(apart)
async def test_a_salvage_keeps_an_overwrite_that_a_full_log_hides(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, step: int
) -> None:
    """The checker refuses the kept leg's copy of block 4."""
    monkeypatch.setattr(raid1, "_MARKED_MAX", step)
    _, kept = await lose_in_a_rebuild(cluster, 1, 2, 3, 4, 5)
    await cluster.until("it is rebuilt", 120, cluster.redundant)
    cluster.power_on(kept.disk.node)
    await asyncio.sleep(20)
    with monkeypatch.context() as full:
        full.setattr(raid1, "_LOG_MAX", 2)
        for number in (2, 4):
            assert await cluster.checker.write("h1", "v", number)
    assert 4 in await unreadable(cluster)
    await cluster.job(await cluster.start_job(requests.SalvageVolume(volume="v")))
    assert not await unreadable(cluster) & {3, 4}


@LONG
@simulated(apart)
async def test_a_leg_whose_list_cannot_be_written_is_replaced(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(FakeMd, "list_bad_blocks", AsyncMock(side_effect=DeviceError("I/O error")))
        holder, returning = await lose_in_a_resync(cluster)

        def is_replaced() -> bool:
            assert cluster.state_of("v").segments[0].in_sync() == (holder.extent.id,)
            return not cluster.state().leg_of(returning.extent)

        await cluster.until("it is replaced", 60, is_replaced)
    await cluster.until("it is rebuilt", 120, cluster.redundant)
    assert await unreadable(cluster, "h2") == {BAD}


@LONG
@simulated(apart)
async def test_a_brief_error_of_the_list_costs_no_rebuild(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(FakeMd, "list_bad_blocks", attempt := AsyncMock(side_effect=DeviceError("")))
        _, returning = await lose_in_a_resync(cluster)
        await cluster.until("it has failed", 60, lambda: attempt.called)
        await asyncio.sleep(3)
    await cluster.until("it is in sync", 30, cluster.redundant)
    assert cluster.state().leg_of(returning.extent)


@LONG
@pytest.mark.parametrize(("owner", "name"), [(FakeMd, "hold_writes"), (ExtentReader, "read")])
@simulated(apart)
async def test_a_leg_joins_despite_the_faults_of_others(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, owner: type, name: str
) -> None:
    monkeypatch.setattr(owner, name, AsyncMock(side_effect=DeviceError("no answer")))
    await lose_in_a_rebuild(cluster, BAD)
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    assert (await cluster.events()).count("leg-replaced") == 1
    assert await unreadable(cluster) == {BAD}


@LONG
@pytest.mark.parametrize(("error_s", "read_after_s"), [(0, 0), (7, 0), (7, 10), (30, 10)])
@simulated(apart)
async def test_the_leg_with_the_bad_sector_returns_with_its_copy(
    cluster: SimCluster, error_s: float, read_after_s: float
) -> None:
    """After `read_after_s`, the head has tried the sector again, and knows that it is bad."""
    source, _ = await lose_in_a_rebuild(cluster, BAD)
    await cluster.until("it is rebuilt", 120, cluster.redundant)
    await asyncio.sleep(read_after_s)
    cluster.world.power_cut(source.disk.node)
    assert await cluster.checker.write("h1", "v", 0)
    await cluster.until(
        "it is behind", 30, lambda: len(cluster.state_of("v").segments[0].in_sync()) == 1
    )
    source.media.error_s = error_s
    cluster.power_on(source.disk.node)
    await cluster.until("it is in sync", 300, cluster.redundant)
    assert cluster.state().leg_of(source.extent)
    source.media.worn.clear()
    await cluster.do(requests.ScrubVolume(volume="v"))
    assert not await unreadable(cluster)


@LONG
@simulated(apart)
async def test_a_listed_sector_that_goes_bad_does_not_prevent_an_attach(
    cluster: SimCluster,
) -> None:
    _, returning = await lose_in_a_resync(cluster)
    await cluster.until("it is in sync", 200, cluster.redundant)
    await cluster.detach()
    returning.damage(BAD)
    await asyncio.wait_for(cluster.attach("v", "h1"), 15)
    assert await unreadable(cluster) == {BAD}


@simulated(apart)
async def test_status_names_a_returned_leg_before_it_advises_an_overwrite(
    cluster: SimCluster,
) -> None:
    """The resync copies a whole region of the bitmap, including a block that nobody has written."""
    source, returning = await replicas(cluster)
    cluster.world.power_cut(returning.disk.node)
    assert await cluster.checker.write("h1", "v", 0)
    blocks = cluster.world.hosts["h1"].kernel.blocks.values()
    array = next(b for b in blocks if isinstance(b, raid1.Raid1Array) and b.copies == 2)
    await array.set_bits(1 << (BAD + 1))  # the first bit is the guard's
    source.damage(BAD)
    cluster.power_on(returning.disk.node)
    await is_lost(cluster)
    await cluster.until("it is in sync", 200, cluster.redundant)
    disk = disk_name(returning.disk)
    advice, _, _ = "".join((await cluster.status()).problems).partition("as a last resort")
    assert f"an older version: try `vastskyctl volume salvage v --from {disk}`;" in advice
    cluster.world.power_cut(source.disk.node)
    await cluster.checker.write("h1", "v", 0)
    await cluster.until("it leaves", 60, lambda: cluster.state().extents[source.extent.id].left_s)
    cluster.power_on(source.disk.node)
    await cluster.until("both are in sync", 200, cluster.redundant)
    await is_lost(cluster)
    advice = "".join((await cluster.status()).problems)
    assert f"--from {disk}`" in advice
    assert f"--from {disk_name(source.disk)}`" in advice
    await cluster.do(requests.SalvageVolume(volume="v", source=disk))
    assert not await unreadable(cluster)
