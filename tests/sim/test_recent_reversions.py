"""Hosts that return without their latest writes, too soon for a generation to show it."""

import asyncio
from unittest.mock import patch

import pytest

from tests.sim.cluster import data_grain
from tests.sim.disaster.images import DiskImage
from tests.sim.fixtures.reversions import NEW, OLD, Machines, machines
from vastskyd.config.settings import Timeouts
from vastskyd.head.legs.bitmap_delays import GRACE_S, KEEPING_S, USUAL_S
from vastskyd.manager.rules.hosts.ages import BATCH_S
from vastskyd.model.cluster.records import LegState
from vastskyd.node.agent import _IDLE_TICK_S
from vastskyd.simulator.kernel.raid1 import Raid1Array
from vastskyd.storage.disk_ages import ADVANCE_S

long = pytest.mark.long
AGES_S = (1, 4, 8, 12, 16, 20, 24, 30, 40, 50, 60, 70, 90, 120, 150)
BUSY, UNTOUCHED = 3, 6


async def prepare(site: Machines, options: str = "", head: str = "n1") -> list[str]:
    """Returns the hosts with replicas, the head first, once the bitmap is empty."""
    await site.ctl(f"volume create v 8M {options} --attach {head}")
    await site.put(OLD)
    await site.ctl("volume detach v")
    await site.ctl(f"volume attach v {head}")
    return sorted(site.holders(), key=lambda host: host != head)


def array_on(site: Machines, head: str) -> Raid1Array:
    (array,) = (b for b in site.world.hosts[head].kernel.blocks.values() if type(b) is Raid1Array)
    return array


def places(site: Machines, grain: int) -> dict[str, int]:
    state = site.state()
    legs = state.volume("v").segments[0].legs
    extents = (state.extents[leg.extent] for leg in legs if leg.state is LegState.IN_SYNC)
    return {state.disks[each.disk].node: data_grain(each) + grain for each in extents}


def stored(site: Machines) -> list[int]:
    hosts = site.world.hosts
    return [hosts[host].media[0].data.get(at, 0) for host, at in places(site, 0).items()]


async def image_before_a_write(site: Machines, head: str, *hosts: str) -> list[DiskImage]:
    """Takes the images just after an advance of the generations, which is the worst time."""
    await site.world.hosts[head].write("v", BUSY, NEW)
    await asyncio.sleep(-site.world.now_s() % ADVANCE_S + _IDLE_TICK_S + 0.5)
    images = [DiskImage(site, host) for host in hosts]
    await site.put(NEW)
    return images


async def pass_time(site: Machines, head: str, duration_s: int, *, is_busy: bool = True) -> None:
    for _ in range(duration_s):
        if is_busy:
            await site.world.hosts[head].write("v", BUSY, NEW)
        await asyncio.sleep(1)


async def check_repaired(site: Machines, copies: int = 2) -> None:
    assert await site.get() <= {NEW}
    await site.heals()
    assert await site.get() == {NEW}
    assert stored(site) == [NEW] * copies


def test_generation_is_recorded_before_the_bitmap_forgets_a_write() -> None:
    recorded_s = ADVANCE_S + _IDLE_TICK_S + BATCH_S
    kept_s = Timeouts().dead_after_s + _IDLE_TICK_S + GRACE_S + _IDLE_TICK_S
    assert recorded_s + kept_s < USUAL_S


@pytest.mark.parametrize("age_s", AGES_S)
@pytest.mark.parametrize("copies", [2, 3])
@pytest.mark.parametrize("role", ["storage", "head"])
@pytest.mark.default_cases("storage-2-12", "head-2-12")
@machines(3)
async def test_reverted_host_gets_the_latest_data(
    site: Machines, role: str, copies: int, age_s: int
) -> None:
    """An idle array is marked as clean, and a busy one keeps its event count."""
    head, *_, store = await prepare(site, f"--copies {copies}")
    host = head if role == "head" else store
    images = await image_before_a_write(site, head, host)
    await pass_time(site, head, age_s, is_busy=age_s % 8 != 4)
    await site.revert([host], *images)
    await check_repaired(site, copies)


@pytest.mark.parametrize(
    "options",
    [
        "",
        *(pytest.param(each, marks=long) for each in ("--copies 3", "--thin", "--transport iscsi")),
    ],
)
@machines(3)
async def test_host_that_returns_within_the_leg_timeout(site: Machines, options: str) -> None:
    if "iscsi" in options:
        await site.ctl("cluster set --allow-unencrypted-transports")
    head, *_, store = await prepare(site, options)
    (image,) = await image_before_a_write(site, head, store)
    await site.revert([store], image, off_s=0.1)
    assert "leg-lost" in site.event_kinds()
    await site.heals()
    assert await site.get() == {NEW}
    assert len(set(stored(site))) == 1


@pytest.mark.parametrize("does_head_restart", [True, pytest.param(False, marks=long)])
@machines(2)
async def test_only_manager_is_reverted_after_a_long_stop(
    site: Machines, does_head_restart: bool
) -> None:
    """Nothing records a generation, and nothing lets the head drop the leg."""
    await prepare(site, head="n2")
    site.world.kill_daemon("n1", down_s=1000)
    images = await image_before_a_write(site, "n2", "n1")
    await pass_time(site, "n2", 3 * USUAL_S)
    site.world.power_cut("n1")
    if does_head_restart:
        await asyncio.sleep(10)
        site.world.kill_daemon("n2")
    await site.revert(["n1"], *images)
    await check_repaired(site)
    await site.until("bits expire", 60, lambda: array_on(site, "n2").bitmap_delay_s == USUAL_S)


@long
@machines(2)
async def test_storage_host_is_reverted_after_its_vastskyd_has_stopped(site: Machines) -> None:
    await prepare(site)
    site.world.kill_daemon("n2", down_s=1000)
    images = await image_before_a_write(site, "n1", "n2")
    await pass_time(site, "n1", 3 * USUAL_S)
    await site.revert(["n2"], *images)
    await check_repaired(site)


@long
@machines(2)
async def test_head_keeps_its_bits_while_its_vastskyd_is_stopped(site: Machines) -> None:
    await prepare(site)
    await site.members["n1"]._head.stop()
    assert array_on(site, "n1").bitmap_delay_s == KEEPING_S


@long
@machines(3)
async def test_reversion_during_a_scrub(site: Machines) -> None:
    head, store = await prepare(site)
    await site.ctl("volume scrub v --no-wait")
    array = array_on(site, head)
    array.set_rate(1)
    assert array.start_check()
    images = await image_before_a_write(site, head, store)
    await pass_time(site, head, 16)
    array.set_rate(200_000)
    await site.revert([store], *images)
    await check_repaired(site)


@long
@machines(3)
async def test_reverted_head_returns_after_a_failover(site: Machines) -> None:
    head, store = await prepare(site)
    await site.ctl(f"volume set v --standby {store}")
    images = await image_before_a_write(site, head, head)
    await asyncio.sleep(8)
    await site.revert([head], *images, off_s=200)
    assert site.world.hosts[store].has_volume("v")
    await site.ctl("volume set v --no-standby")
    await check_repaired(site)


@pytest.mark.parametrize("index", [pytest.param(1, marks=long), pytest.param(2, marks=long)])
@machines(3)
async def test_storage_host_is_reverted_while_the_head_crashes(site: Machines, index: int) -> None:
    hosts = await prepare(site, "--copies 3")
    images = await image_before_a_write(site, hosts[0], hosts[index])
    await site.revert([hosts[0], hosts[index]], *images)
    await check_repaired(site, 3)


@machines(2)
async def test_plain_reboot_copies_only_the_recent_regions(site: Machines) -> None:
    await site.fill(head="n1")
    disk, at = site.world.hosts["n2"].media[0], places(site, UNTOUCHED)["n2"]
    disk.data[at] = NEW
    await site.revert(["n2"], off_s=0.1)
    await site.heals()
    assert disk.data[at] == NEW
    assert site.event_kinds().isdisjoint({"disk-reverted", "leg-replaced"})


@machines(2)
async def test_new_connection_or_daemon_is_no_restart(site: Machines) -> None:
    await site.fill(head="n1")
    for host in ("n1", "n2"):
        site.world.kill_daemon(host)
        await asyncio.sleep(5)
    initiator = site.world.ports("n1").kernel.initiator
    (path,) = (each for each in await initiator.paths() if each.name.network >= 0)
    await initiator.disconnect(path.device, at_once=True)
    await site.put(NEW)
    await asyncio.sleep(10)
    assert "leg-lost" not in site.event_kinds()


@long
@machines(2)
async def test_unfinished_resync_keeps_its_source_after_a_clean_detach(site: Machines) -> None:
    """The other host reboots later than the reverted head, but has no array running then."""
    head, store = await prepare(site)
    images = await image_before_a_write(site, head, head)
    with patch.object(Raid1Array, "start_sync"):
        await site.revert([head], *images)
        await site.until("it is attached", 60, lambda: site.world.hosts[head].has_volume("v"))
        assert await site.get() == {NEW}
        await site.ctl("volume detach v")
        await site.revert([store])
    await site.ctl(f"volume attach v {head}")
    await check_repaired(site)
