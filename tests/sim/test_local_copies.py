"""A copy on the volume's head: when it moves there, and that rebalancing leaves it there."""

import asyncio
from functools import partial

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.rebalancing import (
    REBALANCE,
    copying,
    hosts,
    second_run_moves_nothing,
    settled,
    used_volume,
)
from tests.sim.health import faults
from tests.sim.moves import add_disk, all_extents, legs_by_disk, redundancy_kept
from tests.sim.parity import fill, hosts_of
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.errors import ConflictError, NotFoundError
from vastskyd.model.units import MIB

LOCAL = requests.SetLocalCopy(volume="v", local_copy=True)
DELAY_S = 600


def has_copy_on(cluster: SimCluster, host: str, name: str = "v") -> bool:
    volume = cluster.state_of(name)
    return all(
        host in hosts_of(cluster, each) and len(each.legs) == len(each.in_sync()) == volume.copies
        for each in volume.segments
    )


async def gets_copy(cluster: SimCluster, host: str) -> None:
    await cluster.until(f"{host} has a copy", 2 * DELAY_S, partial(has_copy_on, cluster, host))
    await settled(cluster)


async def new_head(cluster: SimCluster, name: str, disk_bytes: int = 256 * MIB) -> None:
    await cluster.join(name, Role.STORAGE, Role.HEAD, disks=1, disk_bytes=disk_bytes)


async def move_to(cluster: SimCluster, head: str) -> None:
    await cluster.detach()
    await cluster.attach(head=head)


@pytest.mark.default_cases("raid1")
@pytest.mark.parametrize(
    "kind", long_except(["raid1", "mirror", "thin", "write-back"], "raid1", "write-back")
)
@simulated(partial(hosts, 2))
async def test_copy_moves_to_the_head_after_ten_minutes(cluster: SimCluster, kind: str) -> None:
    await used_volume(cluster, kind)
    await cluster.ask(LOCAL)
    await new_head(cluster, "n3")
    await move_to(cluster, "n3")
    await asyncio.sleep(DELAY_S - 10)
    assert "n3-0" not in legs_by_disk(cluster)
    assert "attached there for 10 min" in (await cluster.volume("v")).local_copy_note
    cluster.spawn(cluster.checker.keep_writing("n3", "v", 64, 0.5))
    with redundancy_kept():
        await copying(cluster)
        assert (await cluster.volume("v")).local_copy_note == "a copy is being moved to n3"
        await gets_copy(cluster, "n3")
    assert not (await cluster.volume("v")).local_copy_note
    await cluster.checker.read_all("n3", "v")


@simulated(partial(hosts, 2))
async def test_head_changes_during_the_move(cluster: SimCluster) -> None:
    await used_volume(cluster)
    await cluster.ask(LOCAL)
    await new_head(cluster, "n3")
    await new_head(cluster, "n4")
    await move_to(cluster, "n3")
    await asyncio.sleep(DELAY_S)
    with redundancy_kept():
        await copying(cluster)
        await move_to(cluster, "n4")
        await asyncio.sleep(DELAY_S - 10)
        assert (legs_by_disk(cluster)["n3-0"], legs_by_disk(cluster)["n4-0"]) == (1, 0)
        await gets_copy(cluster, "n4")
    await cluster.checker.read_all("n4", "v")


@pytest.mark.default_cases("attached")
@pytest.mark.parametrize("use", ["attached", "detached", "passing-through"])
@simulated(partial(hosts, 2))
async def test_rebalancing_leaves_the_copy_on_its_host(cluster: SimCluster, use: str) -> None:
    await used_volume(cluster)
    await cluster.ask(LOCAL)
    await asyncio.sleep(DELAY_S + 60)
    for name in ("n3", "n4"):
        await new_head(cluster, name, 1024 * MIB)
    if use != "attached":
        await cluster.detach()
    if use == "passing-through":
        await cluster.attach(head="n3")
    await cluster.do(REBALANCE, 300)
    assert legs_by_disk(cluster)["n1-0"] == 4 > legs_by_disk(cluster)["n2-0"]
    await add_disk(cluster, "n1")
    await cluster.do(REBALANCE, 300)
    assert legs_by_disk(cluster)["n1-0"] == legs_by_disk(cluster)["n1-1"] == 2
    if use != "attached":
        await cluster.ask(requests.DetachVolume(volume="v"))
        await settled(cluster)
        await cluster.attach(head="n1")
    before = all_extents(cluster)
    await asyncio.sleep(2 * DELAY_S)
    await second_run_moves_nothing(cluster)
    assert all_extents(cluster) == before


@simulated(partial(hosts, 2))
async def test_lack_of_space_is_explained_and_is_no_problem(cluster: SimCluster) -> None:
    await used_volume(cluster)
    await cluster.ask(LOCAL)
    await new_head(cluster, "n3", 64 * MIB)
    await move_to(cluster, "n3")
    await asyncio.sleep(DELAY_S + 120)
    view = await cluster.volume("v")
    assert view.local_copy_note == "n3 has no suitable disk with enough free space"
    assert (view.health, faults(await cluster.status())) == ("redundant", [])
    assert not cluster.members["n1"].manager._current._pending._not_at_rest
    await add_disk(cluster, "n3")
    await gets_copy(cluster, "n3")


@simulated(partial(hosts, 4, disk_bytes=512 * MIB))
async def test_volume_is_created_and_grows_near_its_head(cluster: SimCluster) -> None:
    create = partial(requests.CreateVolume, size_bytes=64 * MIB, near="n3")
    await cluster.do(create(name="w"))
    await cluster.do(create(name="v", local_copy=True, thin=True))
    await cluster.attach(head="n3")
    await fill(cluster)
    await cluster.do(requests.SetCopies(volume="v", copies=3), 600)
    await cluster.do(requests.SetCopies(volume="v", copies=2), 600)
    assert has_copy_on(cluster, "n3", "w")
    assert has_copy_on(cluster, "n3")
    await cluster.do(create(name="more-than-fits", size_bytes=256 * MIB))
    with pytest.raises(NotFoundError, match="no node n9"):
        await cluster.ask(create(name="x", near="n9"))
    with pytest.raises(ConflictError, match="no complete copy"):
        await cluster.ask(create(name="x", layout=Layout.RAID5, local_copy=True))
