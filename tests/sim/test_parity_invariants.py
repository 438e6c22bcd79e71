"""Situations for the invariants of parity arrays. tools/mutants/parity.py relies on them."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.parity_arrays import (
    GRAINS,
    array_of,
    by_role,
    fail_over,
    locate,
    run,
    simulated,
    verify,
    without,
)
from tests.sim.invariants import Invariants
from tests.sim.parity import hosts_of
from tests.sim.parity_invariants import IDLE_LOOK_EVERY_S, SUSPENDED_MAX_S
from vastskyd.model.units import MIB

pytestmark = pytest.mark.long


@simulated()
async def test_a_torn_row_does_not_change_the_block_beside_the_write(cluster: SimCluster) -> None:
    """The write reaches one of its two legs, and the row's other block is lost with the head."""
    head, _, other = by_role(cluster)
    world, stripes = cluster.world, array_of(cluster, head).stripes
    slot = hosts_of(cluster, cluster.state_of("v").segments[0]).index(head)
    row = next(row for row in range(1, 4) if stripes.slot(row, 0) == slot)
    number = 2 * row  # the row's second block, since the array begins with a guard
    assert await cluster.checker.write(head, "v", number)
    for network in range(len(world.hosts[head].addresses)):
        world.network.cut_data(head, other, network)
    write = cluster.spawn(cluster.checker.write(head, "v", number))
    await asyncio.sleep(0.5)
    world.power_cut(head)
    assert not await write
    world.heal()
    await fail_over(cluster)


@simulated()
async def test_a_write_to_a_row_that_is_being_rebuilt_survives_a_replay(
    cluster: SimCluster,
) -> None:
    """If the write bypassed the journal, the replay would restore the one before it."""
    Invariants(cluster)
    head, _, other = by_role(cluster)
    world, checker, array = cluster.world, cluster.checker, array_of(cluster, head)
    await without(cluster, other)
    world.hosts[other].media[0].slow_s = 0.3
    cluster.power_on(other)
    await cluster.until("rebuilding", 60, lambda: array.window)
    number = GRAINS // 2 - 1
    assert await checker.write(head, "v", number)
    await cluster.until("its row is rebuilt", 60, lambda: number + 1 in array.window)
    assert await checker.write(head, "v", number)
    world.power_cut(head)
    world.hosts[other].media[0].slow_s = 0.0
    cluster.power_on(head)
    await cluster.until("it is back", 60, lambda: world.hosts[head].has_volume("v"))
    await verify(cluster)


def test_a_row_that_does_not_match_its_parity_is_noticed() -> None:
    async def body(cluster: SimCluster) -> None:
        media, first = locate(cluster, cluster.state_of("v").segments[0].legs[0].extent)
        media.data[first + 3] = 12345
        Invariants(cluster)
        await asyncio.sleep(1)

    with pytest.raises(AssertionError, match=r"RowsRestoreTheirData.*row 3"):
        run(body)


def test_writes_that_stay_suspended_are_noticed() -> None:
    async def body(cluster: SimCluster) -> None:
        Invariants(cluster)
        head = cluster.attached_on("v")
        cluster.world.kill_daemon(head, down_s=600)
        journal = array_of(cluster, head).journal.member.block
        await cluster.world.ports(head).kernel.md.hold_writes(journal.path, 0, MIB)
        await asyncio.sleep(SUSPENDED_MAX_S + 2 * IDLE_LOOK_EVERY_S)

    with pytest.raises(AssertionError, match="NothingStaysSuspended"):
        run(body)
