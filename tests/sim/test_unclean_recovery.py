"""Recovery after a head loses power, where the head has one of the replicas on its own disk."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.legs import GRAINS, content, host_of, read_hosts, segment
from tests.sim.fixtures.recovery import HOSTS, PATIENT
from tests.sim.fixtures.releases import omit_adapters
from tests.sim.refusing import refuse_writes
from tests.sim.shapes import simulated
from vastskyd.manager.state.context import DEAD_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import AttachmentState, Layout, Role
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.disks import FakeMedia
from vastskyd.simulator.kernel.write_cache import WriteCache


async def written_on_second_leg(cluster: SimCluster) -> tuple[str, str]:
    """Attaches the volume on the host of md's second slot. Returns that host and the other."""
    omit_adapters(cluster.world)
    await cluster.create(size_bytes=GRAINS * MIB)
    other, head = (host_of(cluster, leg.extent) for leg in segment(cluster).legs)
    await cluster.attach(head=head)
    await cluster.until("local reads", 30, lambda: read_hosts(cluster, head) == {head})
    for grain in range(GRAINS):
        assert await cluster.checker.write(head, "v", grain)
    return head, other


@pytest.mark.parametrize("next_head", ["same", "other", "diskless"])
@simulated(lambda: SimCluster(1, HOSTS, policy=PATIENT))
async def test_a_block_reads_the_same_before_and_after_the_resync(
    cluster: SimCluster, next_head: str
) -> None:
    head, other = await written_on_second_leg(cluster)
    for network in range(2):
        cluster.world.network.cut_data(head, other, network)
    cluster.spawn(cluster.checker.write(head, "v", GRAINS - 1))
    await asyncio.sleep(0.5)
    cluster.world.power_cut(head)
    cluster.world.heal()
    first, second = (content(cluster, leg.extent) for leg in segment(cluster).legs)
    assert first != second
    cluster.power_on(head)
    target = {"same": head, "other": other, "diskless": "m"}[next_head]
    if target != head:
        await cluster.do(requests.FailoverVolume(volume="v", head=target))
    host = cluster.world.hosts[target]
    await cluster.until("attached", 60, lambda: host.has_volume("v"))
    during = await host.read("v", GRAINS - 1)
    legs = segment(cluster).legs
    await cluster.until(
        "the legs are equal",
        120,
        lambda: content(cluster, legs[0].extent) == content(cluster, legs[1].extent),
    )
    assert {await host.read("v", GRAINS - 1) for _ in range(4)} == {during}


async def only_the_stale_leg_returns(cluster: SimCluster) -> tuple[str, str]:
    head, other = await written_on_second_leg(cluster)
    await lose_both_after_a_refused_write(cluster, head, other)
    return head, other


async def lose_both_after_a_refused_write(cluster: SimCluster, head: str, other: str) -> None:
    """The head's disk refuses a write while vastskyd is stopped. Then both hosts lose power, and
    only the head returns."""
    cluster.world.kill_daemon(head, down_s=600)
    media = cluster.world.hosts[head].media[0]
    refuse_writes(media, 0)
    assert await cluster.checker.write(head, "v", 3)
    cluster.world.power_cut(head)
    cluster.world.power_cut(other)
    media.unwritable.clear()
    assert len(segment(cluster).in_sync()) == 2
    await asyncio.sleep(20)
    cluster.power_on(head)
    await asyncio.sleep(20)


@pytest.mark.parametrize("moves", [False, True], ids=["same-head", "failover"])
@simulated(lambda: SimCluster(2, HOSTS, policy=PATIENT))
async def test_the_former_heads_leg_alone_does_not_start_the_volume(
    cluster: SimCluster, moves: bool
) -> None:
    head, other = await only_the_stale_leg_returns(cluster)
    target = "m" if moves else head
    if moves:
        with pytest.raises(AssertionError, match=f"{head} may be stale.*--force"):
            await cluster.do(requests.FailoverVolume(volume="v", head=target))
    else:
        await asyncio.sleep(90)
        problems = " ".join((await cluster.status()).problems)
        assert f"{head} may be stale" in problems
        assert "--force" in problems
    assert not cluster.world.hosts[target].has_volume("v")
    cluster.power_on(other)
    await asyncio.sleep(20)
    await cluster.attach(head=target)
    await cluster.until("attached", 60, lambda: cluster.world.hosts[target].has_volume("v"))
    await cluster.checker.read_all(target, "v")
    await cluster.until("redundant", 120, cluster.redundant)
    assert cluster.state_of("v").unclean_heads == ()


@simulated(lambda: SimCluster(3, HOSTS, policy=PATIENT))
async def test_force_starts_the_volume_from_that_leg(cluster: SimCluster) -> None:
    head, _ = await only_the_stale_leg_returns(cluster)
    await cluster.attach(head=head, force=True)
    assert await cluster.checker.write(head, "v", 3)
    assert "attach-forced" in await cluster.events()


@simulated(lambda: SimCluster(4, HOSTS, policy=PATIENT))
async def test_the_other_hosts_leg_alone_starts_the_volume(cluster: SimCluster) -> None:
    head, other = await written_on_second_leg(cluster)
    cluster.world.power_cut(head)
    await cluster.do(requests.FailoverVolume(volume="v", head=other), 30)
    await cluster.checker.read_all(other, "v")


@simulated(lambda: SimCluster(5, HOSTS, policy=PATIENT))
async def test_a_detach_after_the_reboot_does_not_make_the_leg_trusted(cluster: SimCluster) -> None:
    head, _ = await only_the_stale_leg_returns(cluster)
    await cluster.detach()
    with pytest.raises(AssertionError, match=f"{head} may be stale"):
        await cluster.attach(head=head)


@simulated(lambda: SimCluster(6, HOSTS, policy=PATIENT))
async def test_after_an_orderly_detach_the_former_heads_leg_is_enough(cluster: SimCluster) -> None:
    head, other = await written_on_second_leg(cluster)
    await cluster.detach()
    cluster.world.power_cut(other)
    await cluster.attach(head=head)
    await cluster.checker.read_all(head, "v")


@simulated(lambda: SimCluster(7, HOSTS))
async def test_the_heads_own_disk_runs_without_its_write_cache(cluster: SimCluster) -> None:
    """md would ignore a flush that fails there."""
    for host in "ab":
        cluster.world.hosts[host].media[0].cache = WriteCache()
    head, other = await written_on_second_leg(cluster)
    assert cluster.world.hosts[head].media[0].cache is None
    assert cluster.world.hosts[other].media[0].cache is not None


async def refuses_to_attach(cluster: SimCluster, head: str) -> None:
    await cluster.until("detached", 90, lambda: not cluster.owner("v"))
    with pytest.raises(AssertionError, match=f"{head} may be stale"):
        await cluster.attach(head=head)


@simulated(lambda: SimCluster(8, HOSTS, policy=PATIENT))
async def test_a_power_cut_during_the_detach_leaves_the_leg_suspect(cluster: SimCluster) -> None:
    head, other = await written_on_second_leg(cluster)
    detach = cluster.spawn(cluster.ask(requests.DetachVolume(volume="v"), by="m"))
    while cluster.attached_on("v"):  # noqa: ASYNC110
        await asyncio.sleep(0.0001)
    await lose_both_after_a_refused_write(cluster, head, other)
    await detach
    await refuses_to_attach(cluster, head)


async def lost_while_attaching(cluster: SimCluster) -> None:
    """Host a creates the device while the manager is down."""
    omit_adapters(cluster.world)
    await cluster.create(size_bytes=GRAINS * MIB)
    await cluster.attach(head="a")
    await cluster.detach()
    await cluster.ask(requests.AttachVolume(volume="v", head="a"))
    while not cluster.world.hosts["a"].has_volume("v"):  # noqa: ASYNC110
        await asyncio.sleep(0.0005)
    cluster.world.kill_daemon("m", down_s=5)
    assert cluster.state_of("v").attachment.state is AttachmentState.ATTACHING
    await lose_both_after_a_refused_write(cluster, "a", "b")


@pytest.mark.parametrize("then", ["fails", "forced"])
@simulated(lambda: SimCluster(9, HOSTS, policy=PATIENT))
async def test_a_power_cut_before_the_attach_is_recorded_leaves_the_leg_suspect(
    cluster: SimCluster, then: str
) -> None:
    await lost_while_attaching(cluster)
    assert not cluster.world.hosts["a"].has_volume("v")
    if then == "fails":
        await refuses_to_attach(cluster, "a")
    else:
        await cluster.attach(head="a", force=True)
        assert await cluster.checker.write("a", "v", 3)


@simulated(lambda: SimCluster(10, HOSTS, policy=PATIENT))
async def test_a_move_for_maintenance_does_not_make_the_leg_trusted(cluster: SimCluster) -> None:
    head, _ = await only_the_stale_leg_returns(cluster)
    await cluster.ask(requests.SetStandby(volume="v", heads=("m",)))
    await cluster.ask(requests.MaintainNode(node=head, force=True))
    await asyncio.sleep(30)
    assert cluster.owner("v") == "m"
    assert not cluster.world.hosts["m"].has_volume("v")


@simulated(lambda: SimCluster(11, HOSTS, policy=PATIENT))
async def test_a_reboot_is_forgotten_once_the_volume_has_run_again(cluster: SimCluster) -> None:
    head, _ = await written_on_second_leg(cluster)
    cluster.world.power_cut(head)
    cluster.power_on(head)
    await cluster.until("it runs", 60, lambda: cluster.world.hosts[head].has_volume("v"))
    await cluster.until("redundant", 120, cluster.redundant)
    await cluster.detach()
    assert cluster.state_of("v").unclean_heads == ()


@simulated(lambda: SimCluster(12, HOSTS, policy=PATIENT))
async def test_a_detached_volume_with_only_the_suspect_leg_is_unavailable(
    cluster: SimCluster,
) -> None:
    head, _ = await only_the_stale_leg_returns(cluster)
    await cluster.detach()
    view = await cluster.volume("v")
    assert view.health == "unavailable"
    assert f"{head} may be stale" in view.message


@simulated(lambda: SimCluster(13, HOSTS, policy=PATIENT))
async def test_attach_waits_for_a_head_that_cannot_assemble_the_volume(cluster: SimCluster) -> None:
    head, other = await only_the_stale_leg_returns(cluster)
    with pytest.raises(AssertionError, match=f"{head} may be stale"):
        await cluster.attach(head=head)
    assert cluster.attached_on("v") == head
    cluster.power_on(other)
    await cluster.attach(head=head)
    await cluster.checker.read_all(head, "v")


@simulated(lambda: SimCluster(14, HOSTS, policy=PATIENT))
async def test_the_host_of_the_only_trusted_leg_is_removed_only_after_a_forced_attach(
    cluster: SimCluster,
) -> None:
    head, other = await only_the_stale_leg_returns(cluster)
    await cluster.detach()
    await asyncio.sleep(DEAD_S)
    with pytest.raises(ConflictError, match="only copy of v that is known") as raised:
        await cluster.ask(requests.RemoveNode(node=other))
    assert "--force" in raised.value.hint
    await cluster.attach(head=head, force=True)
    await cluster.ask(requests.RemoveNode(node=other))


@pytest.mark.parametrize("moves", [False, True], ids=["same-head", "other-head"])
@simulated(lambda: SimCluster(15, HOSTS, policy=PATIENT, disk_bytes=320 * MIB))
async def test_the_head_of_a_clone_source_is_suspect_too(cluster: SimCluster, moves: bool) -> None:
    """It has no device, but writes to the clone go to its pool."""
    omit_adapters(cluster.world)
    await cluster.create(size_bytes=GRAINS * MIB)
    await cluster.attach(head="a")
    await cluster.detach()
    await cluster.checker.snapshots.clone("v", "w", "m")
    head = cluster.mended_on("v")
    (other,) = {"a", "b"} - {head}
    assert cluster.state_of("v").pool.clones
    cluster.world.power_cut(head)
    cluster.world.power_cut(other)
    await asyncio.sleep(20)
    if moves:
        await cluster.ask(requests.AttachVolume(volume="v", head="m"))
    cluster.power_on(head)
    await asyncio.sleep(20)
    assert all(len(each.in_sync()) == 2 for each in cluster.state_of("v").segments)
    view = await cluster.volume("v")
    assert view.health == "unavailable"
    assert f"{head} may be stale" in view.message
    await cluster.attach(head="m" if moves else head, force=True)


@simulated(lambda: SimCluster(16, HOSTS, policy=PATIENT))
async def test_the_manager_gives_no_head_only_a_suspect_leg(cluster: SimCluster) -> None:
    """A head of release 0.3.0 would start from it."""
    await only_the_stale_leg_returns(cluster)
    await cluster.ask(requests.FailoverVolume(volume="v", head="m"))
    await asyncio.sleep(30)
    assert cluster.state_of("v").attachment.state is AttachmentState.FENCING


async def reboot_head_during_io_errors(cluster: SimCluster, head: str, storage: str) -> FakeMedia:
    """Returns the disk of `storage`, which fails all requests while the head assembles the
    volume."""
    cluster.world.power_cut(head)
    media = cluster.world.hosts[storage].media[0]
    media.failed = True
    cluster.power_on(head)
    await asyncio.sleep(20)
    return media


@simulated(lambda: SimCluster(3, HOSTS, policy=PATIENT))
async def test_an_indispensable_leg_is_tried_again_after_io_errors(cluster: SimCluster) -> None:
    omit_adapters(cluster.world)
    await cluster.create(size_bytes=GRAINS * MIB)
    await cluster.attach(head="a")
    assert await cluster.checker.write("a", "v", 0)
    media = await reboot_head_during_io_errors(cluster, "a", "b")
    assert not cluster.world.hosts["a"].has_volume("v")
    media.failed = False
    await cluster.until("attached", 120, lambda: cluster.world.hosts["a"].has_volume("v"))
    await cluster.checker.read_all("a", "v")


@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.MIRROR])
@simulated(lambda: SimCluster(3, {**HOSTS, "h": ((Role.HEAD,), 0)}, policy=PATIENT))
async def test_a_leg_with_io_errors_does_not_block_the_assembly(
    cluster: SimCluster, layout: Layout
) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=GRAINS * MIB, layout=layout))
    await cluster.attach(head="h")
    assert await cluster.checker.write("h", "v", 0)
    await reboot_head_during_io_errors(cluster, "h", "b")
    await cluster.until("attached", 120, lambda: cluster.world.hosts["h"].has_volume("v"))
    await cluster.checker.read_all("h", "v")
