"""Write-back volumes on disks that lose every unflushed write with the power."""

import asyncio
import random
from collections.abc import Awaitable, Callable

import pytest

from tests.sim import runs, shapes
from tests.sim.cluster import APART, REBUILD_DELAY_S, Shape, SimCluster
from tests.sim.fixtures.caches import lose_all_cached_writes
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.pools import has_old_contents, used
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.services import IQN
from tests.sim.fixtures.write_back import (
    BACK,
    CACHED,
    FLUSHED,
    GRAINS,
    HEAD,
    IDLE_S,
    MANAGER,
    PAIR,
    PLACE,
    THROUGH,
    Rig,
    new_volume,
)
from tests.sim.served import served_on
from tests.sim.shapes import simulate
from vastskyd.head.legs.bitmap_delays import USUAL_S
from vastskyd.head.observer import observe
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode, Encryption, Layout, Transport
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.blocks import IoError, PowerLostError


def run(
    body: Callable[[Rig], Awaitable[None]],
    copies: int = 2,
    cache: CacheMode = BACK,
    shape: Shape = APART,
) -> None:
    async def main(cluster: SimCluster) -> None:
        rig = Rig(cluster)
        await rig.start(copies, cache)
        await body(rig)

    simulate(main, lambda: SimCluster(1, shape))


simulated = runs.decorator(run)


# --- without faults -----------------------------------------------------------------------


@pytest.mark.parametrize(("cache", "flushes"), [(BACK, 1), (THROUGH, 51)])
def test_disks_see_only_the_applications_flushes(cache: CacheMode, flushes: int) -> None:
    async def body(rig: Rig) -> None:
        await rig.write()  # md marks the array and the region as dirty
        caches = [rig.media(host).cache for host in rig.hosts]
        before = [each.flushes for each in caches]
        for _ in range(50):
            await rig.write()
        await rig.head.flush("v")
        assert [each.flushes for each in caches] == [count + flushes for count in before]
        assert rig.durable() == [CACHED, CACHED]

    run(body, cache=cache)


@simulated(cache=THROUGH)
async def test_mode_changes_online_without_a_resync(rig: Rig) -> None:
    cluster = rig.cluster
    writer = cluster.spawn(cluster.checker.keep_writing(HEAD, "v", PLACE, 0.05))
    for cache in (BACK, THROUGH) * 4:
        await cluster.ask(requests.SetVolumeCache(volume="v", cache=cache))
        await rig.until_modes(*[cache is BACK] * 2)
        await asyncio.sleep(1)
    writer.cancel()
    await cluster.until("it is not cached", 10, lambda: not cluster.state_of("v").cached)
    await rig.write()
    assert rig.durable() == [CACHED, CACHED]
    assert "leg-lost" not in await cluster.events()


@simulated()
async def test_return_to_write_through_resyncs_a_rebooted_leg(rig: Rig) -> None:
    await rig.write()
    rig.world.kill_daemon(HEAD, down_s=20)
    await rig.reboot(rig.hosts[0])
    await rig.cluster.ask(requests.SetVolumeCache(volume="v", cache=THROUGH))
    await rig.until_event("leg-in-sync")
    assert rig.durable() == [CACHED, CACHED]


@simulated()
async def test_return_to_write_through_notices_a_lost_cache(rig: Rig) -> None:
    """All legs lose theirs. A single one would be resynced anyway, because it has restarted."""
    await rig.write()
    for host in rig.hosts:
        rig.world.power_cut(host)
    await rig.cluster.ask(requests.SetVolumeCache(volume="v", cache=THROUGH))
    rig.cluster.power_on(*rig.hosts)
    await rig.until_event("cache-lost")


# --- the caches survive -------------------------------------------------------------------


@simulated()
async def test_export_server_restart_needs_no_resync_and_no_manager(rig: Rig) -> None:
    rig.world.kill_daemon(MANAGER, down_s=60)
    await rig.write()
    for host in rig.hosts:
        rig.world.hosts[host].kill_export_server(NodeId(HEAD))
    async with asyncio.timeout(4):  # before md marks the array as clean
        await rig.head.flush("v")
    assert rig.durable() == [CACHED, CACHED]
    assert "leg-lost" not in await rig.cluster.events()


@simulated()
async def test_network_outage_of_all_legs_loses_nothing(rig: Rig) -> None:
    await rig.write()
    rig.world.partition(HEAD)
    flush = rig.cluster.spawn(rig.head.flush("v"))
    await asyncio.sleep(20)
    rig.world.heal()
    await flush
    await rig.until_redundant()
    assert rig.durable() == [CACHED, CACHED]
    assert "cache-lost" not in await rig.cluster.events()


# --- one leg loses its cache --------------------------------------------------------------


@pytest.mark.parametrize("down", ["", HEAD, MANAGER])
@simulated()
async def test_rebooted_leg_is_never_read_before_its_resync(rig: Rig, down: str) -> None:
    await rig.write()
    if down:
        rig.world.kill_daemon(down, down_s=20)
    await rig.reboot(rig.hosts[0])
    assert rig.stored() == [FLUSHED, CACHED]
    assert await asyncio.gather(*(rig.head.read("v", PLACE) for _ in range(4))) == [CACHED] * 4
    await rig.head.flush("v")
    await rig.until_event("leg-in-sync")
    assert rig.durable() == [CACHED, CACHED]
    await rig.until_modes(True, True)


@simulated()
async def test_resync_copies_only_the_regions_that_were_dirty(rig: Rig) -> None:
    for grain in range(GRAINS):
        await rig.head.write("v", grain, FLUSHED)
    await asyncio.sleep(IDLE_S + 120)  # until the bitmap is clear
    await rig.write()
    before = rig.media(rig.hosts[1]).done
    await rig.reboot(rig.hosts[0])
    await rig.until_event("leg-in-sync")
    assert rig.stored() == [CACHED, CACHED]
    assert rig.media(rig.hosts[1]).done - before < GRAINS


@simulated()
async def test_resync_copies_a_region_that_only_the_lost_leg_has_marked(rig: Rig) -> None:
    """A queued write keeps the array active, while md clears the other bit on the survivor."""
    await rig.head.write("v", PLACE + 1, CACHED)
    await rig.write()
    rig.world.kill_daemon(HEAD, down_s=5 * USUAL_S)
    await rig.reboot(rig.hosts[0])
    await rig.head.write("v", PLACE + 1, CACHED)
    await rig.until_event("leg-in-sync")
    assert rig.stored() == [CACHED, CACHED]


@simulated()
async def test_disk_that_is_plugged_in_again_below_an_idle_connection_is_resynced(rig: Rig) -> None:
    rig.world.kill_daemon(MANAGER, down_s=20)
    await rig.write()
    host = rig.world.hosts[rig.hosts[0]]
    host.insert(host.pull(host.media[0].serial))
    await asyncio.sleep(4)
    assert await asyncio.gather(*(rig.head.read("v", PLACE) for _ in range(4))) == [CACHED] * 4
    await rig.until_event("leg-in-sync")
    assert rig.stored() == [CACHED, CACHED]


@simulated()
async def test_failed_flush_is_not_retried(rig: Rig) -> None:
    await rig.write()
    media = rig.media(rig.hosts[0])
    media.power_cut(random.Random())
    media.failed = True
    kernel = rig.head.kernel
    flush = rig.cluster.spawn(rig.head.flush("v"))
    await kernel.changed.wait()  # the path has failed
    media.failed = False
    await flush
    await rig.until_event("leg-in-sync")
    assert rig.durable() == [CACHED, CACHED]


@simulated()
async def test_last_leg_is_write_through(rig: Rig) -> None:
    rig.world.power_cut(rig.hosts[0])
    await rig.until_event("leg-lost")
    await rig.until_modes(False, False)
    assert "the last in-sync leg" in (await rig.cluster.volume("v")).cache_note
    await rig.write()
    await rig.reboot(rig.hosts[1])
    await rig.head.flush("v")
    assert await rig.head.read("v", PLACE) == CACHED


@simulated(copies=3)
async def test_flush_waits_until_the_manager_has_removed_the_leg(rig: Rig) -> None:
    """Otherwise the next head could resync from the leg that lacks the flushed write."""
    rig.world.kill_daemon(MANAGER, down_s=20)
    await rig.write()
    rig.world.power_cut(rig.hosts[0])
    await rig.head.flush("v")
    assert len(rig.cluster.state_of("v").segments[0].in_sync()) == 2


@simulated()
async def test_next_head_resyncs_what_a_dropped_leg_has_lost(rig: Rig) -> None:
    await rig.write()
    rig.world.power_cut(rig.hosts[0])
    await rig.head.flush("v")
    await rig.cluster.ask(requests.SetVolumeCache(volume="v", cache=THROUGH))
    await rig.until_modes(False, False)
    await rig.cluster.detach()
    await rig.cluster.attach(head=MANAGER)
    rig.cluster.power_on(rig.hosts[0])
    await rig.until_event("leg-in-sync")
    assert rig.stored() == [CACHED, CACHED]


@simulated(copies=3)
async def test_surplus_leg_is_removed(rig: Rig) -> None:
    await rig.write()
    await rig.cluster.do(requests.SetCopies(volume="v", copies=2))
    await rig.head.flush("v")
    await rig.until_modes(True, True)
    assert rig.durable() == [CACHED, CACHED]


# --- several hosts lose power -------------------------------------------------------------


@simulated(copies=3)
async def test_legs_are_equal_after_the_head_and_a_storage_host_lost_power(rig: Rig) -> None:
    """md has marked only the surviving leg as clean. The array is degraded, so that leg has the
    highest event count; a complete array decrements the count when it becomes clean."""
    rig.world.power_cut(rig.hosts[2])
    await rig.head.write("v", PLACE, FLUSHED)
    await rig.head.flush("v")
    await asyncio.sleep(IDLE_S)
    await rig.write()
    rig.world.kill_daemon(HEAD, down_s=60)
    rig.world.power_cut(rig.hosts[0])
    await asyncio.sleep(IDLE_S)
    rig.world.power_cut(HEAD)
    rig.cluster.power_on(rig.hosts[0])
    await asyncio.sleep(5)
    assert rig.stored()[:2] == [FLUSHED, CACHED]
    await rig.cluster.attach(head=MANAGER)
    await asyncio.sleep(IDLE_S)
    assert len(set(rig.stored()[:2])) == 1
    rig.cluster.power_on(rig.hosts[2])
    await rig.until_redundant()
    assert len(set(rig.stored())) == 1


@simulated()
async def test_flush_fails_if_all_legs_have_lost_their_caches(rig: Rig) -> None:
    await rig.write()
    await rig.reboot(*rig.hosts)
    flush = asyncio.ensure_future(rig.head.flush("v"))
    await rig.cluster.until("the flush ends", 60, flush.done)
    assert isinstance(flush.exception(), IoError | PowerLostError)
    assert "cache-lost" in await rig.cluster.events()
    await rig.cluster.until("it is attached again", 60, lambda: rig.cluster.attached_on("v"))
    assert await rig.head.read("v", PLACE) == FLUSHED


@pytest.mark.parametrize("returns", [True, False])
@simulated()
async def test_unreachable_leg_is_awaited_when_the_other_has_lost_its_cache(
    rig: Rig, returns: bool
) -> None:
    await rig.write()
    rig.world.partition(rig.hosts[1])
    await rig.reboot(rig.hosts[0])
    flush = asyncio.ensure_future(rig.head.flush("v"))
    await asyncio.sleep(REBUILD_DELAY_S / 2)
    assert not flush.done()
    if returns:
        rig.world.heal()
        await flush
        await rig.until_event("leg-in-sync")
        assert rig.durable() == [CACHED, CACHED]
    else:
        with pytest.raises((IoError, PowerLostError)):
            await asyncio.wait_for(flush, 2 * REBUILD_DELAY_S)


@pytest.mark.parametrize("then", ["reboot", "detach"])
@shapes.simulated(used)
async def test_pool_commits_no_mapping_to_a_lost_write(cluster: SimCluster, then: str) -> None:
    """The thin metadata is on a segment that still works. If md acknowledged the pool's flush, the
    new block would show what the disks held before."""
    head = cluster.world.hosts[HEAD]
    lose_all_cached_writes(cluster)
    await cluster.do(requests.CreateVolume(name="v", size_bytes=GIB // 4, thin=True, cache=BACK))
    await cluster.attach(head=HEAD)
    with_metadata = [each for each in cluster.state_of("v").segments if each.map_bytes]
    last = sum(each.length_bytes - each.map_bytes for each in with_metadata) // MIB
    for number in range(last):
        await head.write("v", number, FLUSHED)
    await head.flush("v")
    await asyncio.sleep(IDLE_S)
    places = [{leg.node for leg in each.legs} for each in (await cluster.volume("v")).segments]
    hosts = places[len(with_metadata)]
    assert hosts not in places[: len(with_metadata)]
    assert has_old_contents(cluster)
    await head.write("v", last, CACHED)
    for host in hosts:
        cluster.world.power_cut(host)
    if then == "detach":
        await cluster.detach()
    cluster.power_on(*hosts)
    if then == "detach":
        await cluster.attach(head=HEAD)
    await asyncio.sleep(IDLE_S)
    assert [await head.read("v", number) for number in (last - 1, last)] == [FLUSHED, 0]


# --- legs on the head's own disks ---------------------------------------------------------


@simulated(shape=PAIR)
async def test_own_disk_keeps_its_cache(rig: Rig) -> None:
    assert await rig.modes() == [True, True]
    await rig.write()
    assert rig.durable() == [FLUSHED, FLUSHED]


@simulated(shape=PAIR)
async def test_own_leg_that_lost_its_cache_with_the_head_is_resynced(rig: Rig) -> None:
    await rig.write()
    await rig.reboot(HEAD)
    assert sorted(rig.stored()) == [FLUSHED, CACHED]
    await asyncio.sleep(2 * IDLE_S)
    await rig.until_modes(True, True)
    assert len(set(rig.stored())) == 1


@simulated(shape=PAIR)
async def test_own_disk_that_is_plugged_in_again_is_resynced(rig: Rig) -> None:
    await rig.write()
    rig.head.insert(rig.head.pull(rig.head.media[0].serial))
    await rig.head.flush("v")
    await rig.until_event("leg-in-sync")
    assert rig.durable() == [CACHED, CACHED]


@simulated(shape=PAIR)
async def test_own_leg_is_used_directly_after_the_return_to_write_through(rig: Rig) -> None:
    await rig.write()
    await rig.cluster.ask(requests.SetVolumeCache(volume="v", cache=THROUGH))
    await asyncio.sleep(IDLE_S)
    observed = await observe(rig.world.ports(HEAD).kernel)
    assert sorted(map(observed.is_local, observed.legs.values())) == [False, True]
    assert rig.durable() == [CACHED, CACHED]
    assert "leg-lost" not in await rig.cluster.events()


@simulated(shape=PAIR)
async def test_own_leg_is_not_used_directly_while_it_is_exported(rig: Rig) -> None:
    """A direct write could overtake one that the export server still holds."""
    calls = ((HEAD, "exports.remove", number) for number in range(1, 1000))
    rig.world.plan = ScriptedFaults(dict.fromkeys(calls, Fault(FaultKind.FAIL)))
    await rig.cluster.ask(requests.SetVolumeCache(volume="v", cache=THROUGH))
    await asyncio.sleep(IDLE_S)
    assert not rig.cluster.state_of("v").cached
    observed = await observe(rig.world.ports(HEAD).kernel)
    assert not any(map(observed.is_local, observed.legs.values()))


@simulated(cache=THROUGH, shape=PAIR)
async def test_writes_do_not_wait_for_a_broken_leg_when_the_other_has_lost_its_cache(
    rig: Rig,
) -> None:
    """The own leg is still direct, and its disk is back before the other leg's loss is known."""
    await rig.cluster.ask(requests.SetVolumeCache(volume="v", cache=BACK))
    await rig.until_modes(True, False)
    rig.world.power_cut(MANAGER)
    media = rig.head.pull(rig.head.media[0].serial)
    write = asyncio.ensure_future(rig.write())
    await asyncio.sleep(10)
    rig.head.insert(media)
    rig.cluster.power_on(MANAGER)
    await rig.cluster.until("the write ends", 60, write.done)
    assert isinstance(write.exception(), IoError | PowerLostError)
    await rig.cluster.until("it is attached again", 60, lambda: rig.cluster.attached_on("v"))
    assert await rig.head.read("v", PLACE) == FLUSHED


@simulated(cache=THROUGH, shape=PAIR)
async def test_own_leg_becomes_write_back_at_the_next_attach(rig: Rig) -> None:
    await rig.cluster.ask(requests.SetVolumeCache(volume="v", cache=BACK))
    await rig.until_modes(True, False)
    await asyncio.sleep(IDLE_S)
    view = await rig.cluster.volume("v")
    assert view.health == "redundant"
    assert "until the volume is attached again" in view.cache_note
    await rig.cluster.detach()
    await rig.cluster.attach(head=HEAD)
    await rig.until_modes(True, True)


# --- where write-back is not used ---------------------------------------------------------


@simulated()
async def test_volume_is_served_only_after_its_legs_are_write_through(rig: Rig) -> None:
    rig.world.kill_daemon(rig.hosts[0], down_s=10)
    await rig.cluster.ask(requests.ServeVolume(volume="v", initiators=(IQN,)))
    await rig.cluster.until("it is served", 60, lambda: served_on(rig.cluster, HEAD))
    await rig.write()
    assert rig.durable() == [CACHED, CACHED]
    assert "it is served" in (await rig.cluster.volume("v")).cache_note


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"layout": Layout.MIRROR}, "its layout is mirror"),
        ({"layout": Layout.RAID5}, "its layout is raid5"),
        ({"copies": 1}, "its layout is linear|only one copy"),
        ({"transport": Transport.ISCSI}, "its transport is iscsi"),
    ],
)
@shapes.simulated(lambda: SimCluster(1, encryption=Encryption.NONE, disk_bytes=512 * MIB))
async def test_request_is_refused_and_default_falls_back(
    cluster: SimCluster, options: dict[str, object], why: str
) -> None:
    with pytest.raises(ConflictError, match=why):
        await cluster.do(new_volume(cache=BACK, **options))
    await cluster.create("older", 8 * MIB)
    await cluster.ask(requests.SetClusterCache(cache=BACK))
    await cluster.do(new_volume(**options))
    await cluster.attach(head=HEAD)
    view = await cluster.volume("v")
    assert (view.cache, view.cache_note.startswith("not used, because")) == (BACK, True)
    assert not any(leg.write_back for leg in view.segments[0].legs)
    assert (await cluster.volume("older")).cache is THROUGH


@simulated()
async def test_setting_survives_a_database_rebuild(rig: Rig) -> None:
    await lose(rig.cluster)
    await recover(rig.cluster)
    await asyncio.sleep(IDLE_S)
    assert (await rig.cluster.volume("v")).cache is BACK
    await rig.until_modes(True, True)
