"""The real daemons in a simulated cluster: what happens, and what goes wrong, one at a time."""

import asyncio

import pytest

from tests.sim.cluster import APART, TOGETHER, Shape, SimCluster, data_grain
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.fault_scenarios import (  # noqa: F401 - pytest collects them here
    test_a_crash_anywhere,
    test_a_disk_pulled_under_writes_is_missing_and_not_failed,
    test_a_disk_that_fails_is_rebuilt_elsewhere_at_once,
    test_a_disk_that_moves_to_another_host_takes_its_data_along,
    test_a_disk_that_was_pulled_and_plugged_in_again_serves_again,
    test_a_fenced_head_that_reaches_one_leg_acknowledges_nothing,
    test_a_head_that_is_gone_is_fenced,
    test_a_pulled_disk_is_rebuilt_elsewhere_at_once,
    test_a_storage_host_that_returns_soon_brings_its_legs_back,
    test_a_storage_host_without_power_is_replaced,
    test_a_volume_in_use_is_not_detached,
    test_bad_block_fails_only_its_extent,
    test_create_continues_elsewhere_when_its_node_dies,
    test_delete_with_a_node_offline_succeeds_and_cleans_up_later,
    test_detach_with_both_legs_unreachable_ends_and_says_why,
    test_from_disks_to_a_volume_and_back,
    test_head_reassembles_its_volume_after_a_power_cut,
    test_the_disk_of_the_last_leg_comes_back,
)
from tests.sim.fixtures.volumes import at_the_end
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError, NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind


@pytest.mark.parametrize("seed", long_except(range(4), 0))
def test_assembling_or_stopping_an_array_reports_no_lost_leg(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create(copies=3)
        for number in range(20):
            head = cluster.heads[number % 2]
            await cluster.attach(head=head)
            await cluster.checker.write(head, "v", number)
            await cluster.detach()
        assert not {"leg-lost", "leg-in-sync"} & set(await cluster.events())
        assert await cluster.redundant()

    simulate(body, lambda: SimCluster(seed))


@pytest.mark.parametrize("shape", [APART, TOGETHER], ids=["apart", "together"])
def test_bad_block_of_a_single_copy_reaches_the_application(shape: Shape) -> None:
    """An error for that grain, and for no other; once the disk has mended it, for none."""

    async def body(cluster: SimCluster) -> None:
        head = cluster.heads[0]
        await cluster.create(size_bytes=16 * MIB, copies=1)
        await cluster.attach(head=head)
        for number in range(16):
            assert await cluster.checker.write(head, "v", number)
        (segment,) = cluster.state_of("v").segments
        extent = cluster.state().extents[segment.legs[0].extent]
        serial = cluster.state().disks[extent.disk].serial
        hosts = cluster.world.hosts.values()
        (media,) = [m for host in hosts for m in host.media if m.serial == serial]
        grain = data_grain(extent, with_array=False) + 5
        media.bad[grain] = None
        for _ in range(2):
            async with asyncio.timeout(30):
                assert not await cluster.checker.write(head, "v", 5)
            await cluster.until("others work", 30, lambda: cluster.checker.write(head, "v", 6))
        del media.bad[grain]
        await cluster.until("it works", 30, lambda: cluster.checker.write(head, "v", 5))
        await at_the_end(cluster, head)

    simulate(body, lambda: SimCluster(14, shape))


@simulated(lambda: SimCluster(12))
async def test_a_volume_stays_when_its_user_leaves_right_after_a_refused_detach(
    cluster: SimCluster,
) -> None:
    await cluster.create()
    await cluster.attach()
    host = cluster.world.hosts["h1"]
    host.mount("v", "/srv/data")
    stack = dict(host.kernel.blocks)
    # The head still looks for users again while the refusal is on its way.
    late = Fault(FaultKind.DELAY, 0.5)
    cluster.world.plan = ScriptedFaults({("h1", "dm.holders", n): late for n in range(2, 9)})
    job = await cluster.job(await cluster.start_job(requests.DetachVolume(volume="v")))
    assert job.error_code == "Busy"
    assert "mounted on /srv/data" in job.message
    host.unmount("v", "/srv/data")
    await asyncio.sleep(2)
    assert host.kernel.blocks == stack
    await cluster.detach()
    await cluster.delete()


@simulated(lambda: SimCluster(14))
async def test_only_wiped_ranges_count_as_zeroed(cluster: SimCluster) -> None:
    """Released before its host had heard of it."""
    for host in cluster.world.hosts.values():
        for media in host.media:
            media.data |= dict.fromkeys(range(2, 100), 99)
    for name in ("s1", "s2", "s3"):
        cluster.world.network.partition((name,))
    await cluster.start_job(requests.CreateVolume(name="v", size_bytes=40 * MIB))
    await cluster.delete()
    cluster.world.heal()
    await cluster.nothing_left()
    await cluster.create()
    await cluster.attach()
    for number in range(40):
        assert await cluster.checker.read("h1", "v", number)
    await cluster.detach()
    await cluster.delete()
    await cluster.nothing_left()


def test_a_retired_disk_can_be_enrolled_again() -> None:
    async def body(cluster: SimCluster) -> None:
        path = "/dev/disk/by-id/s1-0"
        await cluster.do(requests.RetireDisk(disk=f"s1:{path}"))
        again = requests.EnrolDisk(node=NodeId("s1"), path=path)
        await cluster.until("offered", 10, lambda: refused(cluster, again))
        await cluster.do(requests.EnrolDisk(node=NodeId("s1"), path=path, wipe=True))
        await cluster.create(copies=3)
        await cluster.delete()
        await cluster.nothing_left()

    async def refused(cluster: SimCluster, request: requests.EnrolDisk) -> bool:
        try:
            await cluster.ask(request)
        except NotFoundError:
            return False
        except ConflictError as error:
            return "which the manager does not know" in error.message
        return False

    simulate(body, lambda: SimCluster(15))
