"""Tests a head with a parity volume through power cuts, lost hosts and fencing."""

import asyncio
from itertools import permutations

import msgspec
import pytest

from tests.sim.cluster import LEG_TIMEOUT_S, SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.parity_arrays import (
    _HOSTS,
    Writers,
    array_of,
    by_role,
    fail_over,
    locate,
    refuse_data,
    reported,
    run,
    scrub,
    simulated,
    verify,
    without,
)
from tests.sim.fixtures.releases import no_adapters  # noqa: F401
from tests.sim.parity import fill, hosts_of, parity_arrays
from tests.tiers import long_except
from vastskyd.head.shutdown import GENTLY_S, HeadShutdown
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.state.reported_state import VolumeCondition
from vastskyd.simulator.faults import Fault, FaultKind

BEYOND_TIMEOUTS_S = 6 * LEG_TIMEOUT_S


async def cut_in_a_write(cluster: SimCluster, head: str) -> None:
    """Cuts the head's power while rows are on some legs only: one of them is slow."""
    media = cluster.world.hosts[by_role(cluster)[-1]].media[0]
    media.slow_s = 0.3
    writers = Writers(cluster)
    await asyncio.sleep(cluster.world.rng("cut").uniform(0.05, 2))
    cluster.world.power_cut(head)
    media.slow_s = 0
    await writers.stop()


@pytest.mark.parametrize("layout", long_except(_HOSTS))
def test_a_detach_stops_the_journal_and_keeps_all_legs(layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        head = cluster.attached_on("v")
        await cluster.detach()
        await cluster.until("no devices", 5, lambda: not cluster.stacks(head))
        await cluster.attach("v", "m1")
        await verify(cluster)
        assert "leg-lost" not in await cluster.events()

    run(body, layout=layout)


CUTS = [(layout, seed) for layout in _HOSTS for seed in range(8)]


async def until_a_window_is_open(cluster: SimCluster, head: str) -> None:
    """A rebuild's window lasts for milliseconds, so `cluster.until` can miss all of them."""
    for _ in range(60_000):
        if array_of(cluster, head).window:
            return
        await asyncio.sleep(0.001)
    pytest.fail("no rebuild has started")


@pytest.mark.parametrize(("layout", "seed"), long_except(CUTS, (Layout.RAID5, 1)))
def test_power_cut_of_a_head_with_a_leg_and_a_journal_copy(layout: Layout, seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        head = cluster.attached_on("v")
        if seed:
            await cut_in_a_write(cluster, head)
        else:
            cluster.world.power_cut(head)
        await fail_over(cluster)
        cluster.power_on(head)
        await verify(cluster)

    run(body, seed, layout)


@pytest.mark.parametrize(("layout", "seed"), long_except(CUTS))
def test_power_cut_during_a_rebuild(layout: Layout, seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        head, *_, other = by_role(cluster)
        await without(cluster, other)
        media = cluster.world.hosts[other].media[0]
        media.slow_s = 0.2  # or the rebuild can complete between two polls
        cluster.power_on(other)
        await cluster.until("rebuilding", 60, lambda: array_of(cluster, head).window)
        await cut_in_a_write(cluster, head)
        media.slow_s = 0
        assert len(cluster.state_of("v").segments[0].in_sync()) < _HOSTS[layout]
        if layout is Layout.RAID5:  # its leg is needed
            await asyncio.sleep(30)
            cluster.power_on(head)
        await fail_over(cluster)
        cluster.power_on(head)
        await verify(cluster)

    run(body, seed, layout)


@pytest.mark.parametrize("seed", long_except(range(4)))
def test_power_cut_during_the_replay(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        head, second, slow = by_role(cluster)
        await cut_in_a_write(cluster, head)
        cluster.world.hosts[slow].media[0].slow_s = 0.3
        await cluster.start_job(requests.FailoverVolume(volume="v", head=second))
        await cluster.until("replaying", 60, lambda: parity_arrays(cluster, second))
        await asyncio.sleep(0.1 * seed)
        assert not array_of(cluster, second).running
        cluster.world.power_cut(second)
        cluster.world.hosts[slow].media[0].slow_s = 0
        cluster.power_on(second)
        await cluster.until("attached", 120, lambda: cluster.attached_on("v") == second)
        await cluster.checker.read_all(second, "v")
        cluster.power_on(head)
        await verify(cluster)

    run(body, seed)


@pytest.mark.parametrize("returns", long_except((False, True)))
@pytest.mark.parametrize("seed", long_except(range(1, 4)))
def test_a_leg_fails_during_the_replay(seed: int, returns: bool) -> None:
    """md ignores the errors of the replay's writes. If the leg `returns`, it is indispensable."""

    async def body(cluster: SimCluster) -> None:
        head, _, slow = by_role(cluster)
        await cut_in_a_write(cluster, head)
        if not returns:
            cluster.world.power_on(head)  # its vastskyd starts after the failover
        cluster.world.hosts[slow].media[0].slow_s = 0.3
        await cluster.start_job(requests.FailoverVolume(volume="v", head="m1"))
        cluster.world.start_again(head)
        await cluster.until("replaying", 60, lambda: parity_arrays(cluster, "m1"))
        array = array_of(cluster, "m1")
        await cluster.until("bound", 5, lambda: len(array.members) == (2 if returns else 3))
        await asyncio.sleep(0.3)
        assert not array.running
        cluster.world.power_cut(slow)
        cluster.world.hosts[slow].media[0].slow_s = 0
        if returns:
            await asyncio.sleep(BEYOND_TIMEOUTS_S + 20)
            cluster.power_on(slow)
        await cluster.until("attached", 55, lambda: cluster.attached_on("v"))
        await cluster.checker.read_all("m1", "v")
        cluster.power_on(head, slow)
        await verify(cluster)

    run(body, seed)


@pytest.mark.long
@pytest.mark.usefixtures("no_adapters")
@simulated()
async def test_a_rebuilt_leg_counts_although_the_manager_has_not_recorded_it(
    cluster: SimCluster,
) -> None:
    head, _, other = by_role(cluster)
    await without(cluster, other)
    cluster.power_on(other)
    await until_a_window_is_open(cluster, head)
    cluster.world.network.cut_control("m1", head)
    await cluster.until("rebuilt", 60, lambda: not array_of(cluster, head).degraded())
    refuse_data(cluster, head)
    await fill(cluster)
    assert array_of(cluster, head).degraded()
    cluster.world.power_cut(head)
    cluster.world.heal()
    await fail_over(cluster)


@pytest.mark.long
@simulated()
async def test_a_leg_that_returns_within_the_longer_timeout_is_kept(cluster: SimCluster) -> None:
    writers, segment = Writers(cluster), cluster.state_of("v").segments[0]
    head, *_, host = by_role(cluster)
    began_s = cluster.world.now_s()
    cluster.world.kill_daemon(host, down_s=LEG_TIMEOUT_S + 1)  # a silent host gets no more time
    cluster.world.hosts[host].kill_export_server(head)
    await fill(cluster)
    assert cluster.world.now_s() - began_s > LEG_TIMEOUT_S
    await writers.progress()
    await writers.stop()
    assert cluster.state_of("v").segments[0] == segment


ORDERS = [(Layout.RAID5, order) for order in permutations(range(3), 2)]
ORDERS += [(Layout.RAID6, order) for order in ((0, 1, 4), (4, 0, 1))]
ABSENCES = [(layout, order, apart_s) for layout, order in ORDERS for apart_s in (0, 30)]


@pytest.mark.parametrize(
    ("layout", "order", "apart_s"), long_except(ABSENCES, (Layout.RAID5, (2, 0), 0))
)
@pytest.mark.parametrize("first_back", long_except((0, -1), 0))
def test_io_waits_while_too_many_hosts_are_down(
    layout: Layout, order: tuple[int, ...], apart_s: float, first_back: int
) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.detach()
        await cluster.attach("v", "m1")
        hosts = [by_role(cluster)[number] for number in order]
        writers = Writers(cluster)
        for host in hosts:
            cluster.world.power_cut(host)
            await asyncio.sleep(apart_s)
        await asyncio.sleep(1)
        acknowledged = cluster.checker.acknowledged
        await asyncio.sleep(2 * BEYOND_TIMEOUTS_S)
        assert cluster.checker.acknowledged == acknowledged
        cluster.power_on(hosts[first_back])
        if first_back == 0 and apart_s:  # its leg was dropped, and is stale
            await asyncio.sleep(20)
            assert cluster.checker.acknowledged == acknowledged
        elif layout is Layout.RAID5:
            await writers.progress()
        cluster.power_on(*hosts)
        await writers.progress()
        await writers.stop()
        assert not writers.errors
        await verify(cluster)

    run(body, layout=layout)


@pytest.mark.parametrize("seed", long_except(range(4)))
def test_a_stale_leg_makes_the_new_head_wait_for_another(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        head, _, stale = by_role(cluster)
        world, writers = cluster.world, Writers(cluster)
        world.network.cut_control("m1", head)
        for network in range(len(world.hosts[head].addresses)):
            world.network.cut_data(head, stale, network)
        await cluster.until("dropped", 60, lambda: array_of(cluster, head).degraded())
        await writers.progress()
        world.power_cut(head)
        await writers.stop()
        world.heal()
        assert len(cluster.state_of("v").segments[0].in_sync()) == 3
        job = await cluster.start_job(requests.FailoverVolume(volume="v", head="m1"))
        await asyncio.sleep(30)
        assert not cluster.attached_on("v")
        assert f"are up to date; waiting for {head}" in (await reported(cluster, "m1"))[1]
        cluster.power_on(head)
        assert not (await cluster.job(job)).error_code
        await verify(cluster)

    run(body, seed)


@pytest.mark.parametrize("after_s", long_except((0, 10, 17, 18, 19, 21, 25)))
@simulated()
async def test_the_old_head_lives_and_drops_a_leg_while_it_is_fenced(
    cluster: SimCluster, after_s: float
) -> None:
    head, _, dropped = by_role(cluster)
    world, writers = cluster.world, Writers(cluster)
    for network in range(len(world.hosts[head].addresses)):
        world.network.cut_data(head, dropped, network)
    await asyncio.sleep(after_s)
    await cluster.do(requests.FailoverVolume(volume="v", head="m1"))
    await writers.stop()
    await cluster.until("the old head has stopped", 30, lambda: not cluster.stacks(head))
    world.heal()
    await verify(cluster)


@pytest.mark.long
@simulated()
async def test_a_head_that_stops_by_force_records_no_failures(cluster: SimCluster) -> None:
    """The legs still accept writes, as when a host shuts down."""
    head, _, gone = by_role(cluster)
    world, writers = cluster.world, Writers(cluster)
    world.kill_daemon(head, down_s=600)
    world.power_cut(gone)
    await asyncio.sleep(10)
    ports, began_s = world.ports(head), world.now_s()
    await HeadShutdown(ports.kernel, ports.clock).run()
    assert world.now_s() - began_s < GENTLY_S
    assert not parity_arrays(cluster, head)
    await writers.stop()
    world.power_cut(head)
    cluster.power_on(head, gone)
    await cluster.until("assembled", 60, lambda: cluster.checker.write(head, "v", 0))
    await verify(cluster)
    assert "leg-lost" not in await cluster.events()


@pytest.mark.parametrize("pool", long_except((False, True)))
@pytest.mark.parametrize("gone", [(1,), (2,), (1, 2)])
@simulated()
async def test_detach_while_hosts_are_down(
    cluster: SimCluster, gone: tuple[int, ...], pool: bool
) -> None:
    if pool:
        await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    hosts = [by_role(cluster)[number] for number in gone]
    for host in hosts:
        cluster.world.power_cut(host)
    await cluster.detach()
    cluster.power_on(*hosts)
    await asyncio.sleep(5)
    await cluster.attach("v", "m1")
    await verify(cluster)


@pytest.mark.usefixtures("no_adapters")
@pytest.mark.parametrize("layout", long_except(_HOSTS))
def test_own_disk_refuses_a_write_without_redundancy(layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        head, *others = by_role(cluster)
        gone = others[-1:] if layout is Layout.RAID5 else others[-2:]
        await without(cluster, *gone)
        media, volume = refuse_data(cluster, head), cluster.state_of("v")
        writers = Writers(cluster)
        await cluster.until("a write fails", 10, lambda: writers.errors)
        await writers.stop()
        await asyncio.sleep(10)
        assert (await reported(cluster, head))[0] == VolumeCondition.FAILED
        assert cluster.state_of("v").segments[0].in_sync() == volume.segments[0].in_sync()
        media.unwritable.clear()
        await cluster.detach()
        await cluster.attach("v", head)
        await cluster.checker.read_all(head, "v")
        cluster.power_on(*gone)
        await verify(cluster)

    run(body, layout=layout)


def test_a_write_that_an_indispensable_own_disk_refuses_waits() -> None:
    async def body(cluster: SimCluster) -> None:
        head, *others = by_role(cluster)
        await without(cluster, others[-1])
        media, writers = refuse_data(cluster, head), Writers(cluster)
        await asyncio.sleep(30)
        media.unwritable.clear()
        await writers.stop()
        assert not writers.errors
        cluster.power_on(others[-1])
        await verify(cluster)

    run(body, layout=Layout.RAID5)


@pytest.mark.parametrize("point", long_except(("window", "md.add.done")))
def test_a_rebuild_survives_the_death_of_vastskyd(point: str) -> None:
    faults = ScriptedFaults({})

    async def body(cluster: SimCluster) -> None:
        head, _, other = by_role(cluster)
        await without(cluster, other)
        writers = Writers(cluster)
        faults.script[head, point, 1] = Fault(FaultKind.CRASH)
        cluster.power_on(other)
        if point == "window":
            await until_a_window_is_open(cluster, head)
            cluster.world.kill_daemon(head, down_s=20)
            await writers.progress(within_s=10)
        await cluster.until("redundant", 120, cluster.redundant)
        assert point == "window" or faults.passed[head, point]
        await writers.stop()
        assert not writers.errors
        await verify(cluster)

    run(body, faults=faults)


@pytest.mark.parametrize("seed", long_except(range(4)))
def test_a_pool_on_parity_survives_a_power_cut(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        head = cluster.attached_on("v")
        await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
        assert len(cluster.state_of("v").journals) > 1
        await cut_in_a_write(cluster, head)
        await fail_over(cluster)
        cluster.power_on(head)
        await verify(cluster)

    run(body, seed)


@simulated()
async def test_a_scrub_rewrites_parity_only_on_request(cluster: SimCluster) -> None:
    media, first = locate(cluster, cluster.state_of("v").segments[0].legs[0].extent)
    media.data[first + 3] = 12345
    assert await scrub(cluster)
    assert await scrub(cluster)
    assert not await scrub(cluster, rewrite_parity=True)
    assert not await scrub(cluster)


@pytest.mark.parametrize("seed", long_except(range(5)))
def test_a_copy_that_restarts_on_torn_rows_gets_right_parity(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        head = cluster.attached_on("v")
        job = await cluster.start_job(requests.SetLayout(volume="v", layout=Layout.RAID5, legs=5))
        await cluster.until(
            "copying", 60, lambda: sum(each.writable for each in parity_arrays(cluster, head)) == 2
        )
        change = cluster.state_of("v").segments[0].change
        assert change is not None
        cluster.world.power_cut(head)
        media, first = locate(cluster, change.legs[seed].extent)
        media.data[first + 1] = 12345
        cluster.power_on(head)
        assert not (await cluster.job(job)).error_code
        assert cluster.state_of("v").segments[0].in_sync() == tuple(e.extent for e in change.legs)
        await verify(cluster)
        arrays = await cluster.world.ports(head).kernel.md.arrays()
        assert sorted(array.level for array in arrays) == [1, 5]

    run(body, seed, hosts=5)


@pytest.mark.parametrize("lost", long_except(("leg", "journal copy", "journal")))
@simulated(hosts=7)
async def test_writes_continue_when_the_target_of_a_copy_loses_hosts(
    cluster: SimCluster, lost: str
) -> None:
    await cluster.detach()
    await cluster.attach("v", "m1")
    sources, writers = by_role(cluster), Writers(cluster)
    job = await cluster.start_job(requests.SetLayout(volume="v", layout=Layout.RAID5, legs=4))
    await cluster.until(
        "copying", 60, lambda: sum(each.writable for each in parity_arrays(cluster, "m1")) == 2
    )
    volume = cluster.state_of("v")
    change = volume.segments[0].change
    assert change is not None
    journal = hosts_of(cluster, volume.journals[-1])
    legs = hosts_of(cluster, msgspec.structs.replace(volume.segments[0], legs=change.legs))
    hosts = {
        "leg": [host for host in legs if host not in journal][:1],
        "journal copy": journal[:1],
        "journal": journal,
    }[lost]
    assert sum(host in sources for host in hosts) <= 1
    for host in hosts:
        cluster.world.power_cut(host)
    await asyncio.sleep(1)
    await writers.progress(within_s=BEYOND_TIMEOUTS_S + 15)
    cluster.power_on(*hosts)
    assert not (await cluster.job(job)).error_code
    await writers.stop()
    assert not writers.errors
    await verify(cluster)
