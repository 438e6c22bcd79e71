"""Shared volumes use write-back while their only user is their head."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.sim import runs, sharing
from tests.sim.cache_invariant import caching_hosts, watch_caches
from tests.sim.fixtures.caches import lose_all_cached_writes
from tests.sim.sharing import HEADS, TWO_HOSTS, Rig, attach, detach, device_of, move
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode
from vastskyd.model.record import Record
from vastskyd.simulator.cluster import Shape

SWITCHES = pytest.mark.parametrize(
    "change", [attach("h2", also=True), move("h2")], ids=["second-use", "hand-over"]
)


def run(body: Callable[[Rig], Awaitable[None]], shape: Shape = HEADS, **settings: object) -> None:
    """Starts with a program on h1, which nearly always has unflushed writes."""

    async def main(rig: Rig) -> None:
        watch_caches(rig.cluster)
        lose_all_cached_writes(rig.cluster)
        rig.cluster.write_back = True
        rig.cluster.checker.before_flush = lambda: asyncio.sleep(1.0)
        await rig.start("h1", cache=CacheMode.WRITE_BACK, **settings)
        await body(rig)

    sharing.run(main, shape)


simulated = runs.decorator(run)


def caching(rig: Rig) -> list[str]:
    return sorted(set(caching_hosts(rig.cluster, rig.cluster.state_of("v"))))


async def until_write_back(rig: Rig) -> list[str]:
    await rig.cluster.until("it is write-back", 90, lambda: len(caching(rig)) >= 2)
    return caching(rig)


async def reboot(rig: Rig, *hosts: str) -> None:
    for host in hosts:
        rig.world.power_cut(host)
    await asyncio.sleep(0.1)
    rig.cluster.power_on(*hosts)


@pytest.mark.default_cases("two-hosts")
@pytest.mark.parametrize("shape", [HEADS, TWO_HOSTS], ids=["apart", "two-hosts"])
def test_write_back_pauses_for_a_migration(shape: Shape) -> None:
    async def body(rig: Rig) -> None:
        await until_write_back(rig)
        began_s = rig.world.now_s()
        await rig.use("h2")
        assert rig.world.now_s() - began_s < 3
        assert "it is used on h2" in (await rig.cluster.volume("v")).cache_note
        await rig.leave("h1")
        await rig.head_is("h2")
        await until_write_back(rig)
        await rig.all_proceed()
        assert not (await rig.cluster.volume("v")).cache_note
        assert "leg-lost" not in await rig.cluster.events()
        await rig.finish()

    run(body, shape)


@SWITCHES
@simulated()
async def test_change_waits_for_a_leg_that_cannot_switch(rig: Rig, change: Record) -> None:
    stores = await until_write_back(rig)
    rig.world.kill_daemon(stores[0], down_s=30)
    job = rig.cluster.spawn(rig.cluster.do(change))
    await asyncio.sleep(2)
    rig.world.kill_daemon("m")
    await asyncio.sleep(10)
    await rig.all_proceed()
    assert (device_of(rig.cluster, "h2"), rig.cluster.attached_on("v")) == (None, "h1")
    assert "write-back" in str(await rig.cluster.ask(requests.ListJobs()))
    await job
    await reboot(rig, *stores)
    await rig.all_proceed()
    await rig.finish()


@pytest.mark.default_cases("second-use")
@SWITCHES
@simulated()
async def test_change_continues_without_a_dead_storage_host(rig: Rig, change: Record) -> None:
    dead, *_ = await until_write_back(rig)
    rig.world.power_cut(dead)
    await rig.cluster.do(change)
    await rig.all_proceed()
    rig.cluster.power_on(dead)
    await rig.finish()


@pytest.mark.default_cases("hand-over-plain")
@pytest.mark.parametrize("thin", [False, True], ids=["plain", "thin"])
@SWITCHES
def test_program_does_not_outlive_its_cached_writes(change: Record, thin: bool) -> None:
    async def body(rig: Rig) -> None:
        await reboot(rig, *await until_write_back(rig))
        job = await rig.cluster.do(change)
        await rig.cluster.until("it is killed", 60, lambda: rig.programs["h1"].is_dead)
        assert job.message.endswith("attached on h2")
        assert "cache-lost" in await rig.cluster.events()
        await rig.finish()

    run(body, thin=thin)


@simulated()
async def test_lost_caches_do_not_undo_a_detach(rig: Rig) -> None:
    stores = await until_write_back(rig)
    await rig.programs.pop("h1").stop()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("vastskyd.head.uses.Uses._begin", lambda *_: None)  # a slow removal
        job = rig.cluster.spawn(rig.cluster.do(detach("h1")))
        await reboot(rig, *stores)
        await asyncio.sleep(20)
    await rig.cluster.until("it is detached", 60, job.done)
    assert not await rig.users()


@simulated()
async def test_second_user_survives_the_head_and_all_caches(rig: Rig) -> None:
    stores = await until_write_back(rig)
    await rig.use("h2")
    await rig.all_proceed()
    rig.world.power_cut("h1")
    await reboot(rig, *stores)
    await rig.head_is("h2")
    await rig.all_proceed(but=("h1",))
    await until_write_back(rig)
    rig.cluster.power_on("h1")
    await rig.finish()


@simulated(standby=("h2",))
async def test_failover_keeps_flushed_writes_and_kills_the_old_program(rig: Rig) -> None:
    stores = await until_write_back(rig)
    rig.world.partition("h1")
    await reboot(rig, *stores)
    await rig.head_is("h2")
    rig.world.heal()
    await rig.cluster.until("it is killed", 60, lambda: rig.programs["h1"].is_dead)
    await rig.finish()


@simulated()
async def test_restart_of_the_manager_keeps_the_mode(rig: Rig) -> None:
    server = rig.world.hosts[(await until_write_back(rig))[0]].servers["h1"]
    before = dict(server.exports)
    rig.world.kill_daemon("m")
    await asyncio.sleep(15)
    assert server.exports == before
    await rig.finish()
