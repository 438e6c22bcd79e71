"""Tests the requests for shared volumes, with programs that write on all users."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY
from tests.sim.fixtures.services import IQN, KINDS, ended
from tests.sim.shapes import INSTANT, LARGE_TUNING
from tests.sim.shares import new_share
from tests.sim.sharing import (
    GRAINS,
    HEADS,
    SLOW_COPIES,
    TWO_HOSTS,
    Rig,
    attach,
    detach,
    device_of,
    move,
    run,
    simulated,
)
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.api.statistics import ShowStatistics
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import CacheMode, Encryption
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB, TIB
from vastskyd.simulator.cluster import Shape


@pytest.mark.default_cases("raid1")
@pytest.mark.parametrize("kind", long_except(KINDS, "raid1", "thin", "raid5"))
def test_head_changes_under_io(kind: str) -> None:
    async def body(rig: Rig) -> None:
        await rig.start("h1", "h2", **KINDS[kind])
        devices = [device_of(rig.cluster, host) for host in ("h1", "h2")]
        for head in ("h2", "h3", "h1"):
            assert (await rig.cluster.do(move(head))).message == f"volume v attached on {head}"
            assert await rig.users() == {"h1": "attached", "h2": "attached"}
            await rig.all_proceed(within_s=2)
        assert devices == [device_of(rig.cluster, host) for host in ("h1", "h2")]
        assert device_of(rig.cluster, "h3") is None
        assert await rig.cluster.redundant()
        assert "head-fenced" not in await rig.cluster.events()
        await rig.finish()

    run(body, encryption=Encryption.NONE if "transport" in KINDS[kind] else Encryption.TLS)


@pytest.mark.default_cases("two-hosts")
@pytest.mark.parametrize("shape", [HEADS, TWO_HOSTS], ids=["apart", "two-hosts"])
def test_head_follows_a_migrating_guest(shape: Shape) -> None:
    async def body(rig: Rig) -> None:
        await rig.start("h1")
        for source, target in (("h1", "h2"), ("h2", "h1"), ("h1", "h2")):
            await rig.use(target)
            await rig.leave(source)  # the next migration begins during the hand-over
            assert device_of(rig.cluster, source) is None
        await rig.head_is("h2")
        await rig.all_proceed()
        assert await rig.users() == {"h2": "attached"}
        await rig.programs.pop("h2").stop()
        await rig.cluster.checker.read_all("h2", "v")
        await rig.cluster.do(detach("h2"))
        await rig.cluster.delete()
        await rig.cluster.nothing_left()

    run(body, shape)


@simulated()
async def test_second_host_needs_also(rig: Rig) -> None:
    cluster = rig.cluster
    await rig.start("h1")
    with pytest.raises(BusyError, match="is attached on h1"):
        await cluster.ask(attach("h2"))
    await rig.use("h2")
    with pytest.raises(BusyError, match="is attached on h2"):
        await cluster.ask(attach("h1"))
    for host in ("h1", "h2"):
        await cluster.do(attach(host, also=True))
    assert (await cluster.do(detach("h3"))).message == "volume v is not attached on h3"
    listed = await cluster.ask(requests.ListVolumes(head="h2"))
    assert [each.name for each in listed.volumes] == ["v"]
    assert [each.state for each in cluster.members["h2"].local_volumes()] == ["active"]
    assert (await cluster.ask(ShowStatistics(volume="v"))).head == "h1"
    await rig.finish()


@simulated()
async def test_unshared_volume_keeps_one_writer_and_its_stack(rig: Rig) -> None:
    cluster = rig.cluster
    await cluster.create()
    await cluster.attach("v", "h1")
    assert not any("link" in name or "base" in name for name in cluster.stacks("h1"))
    assert await cluster.checker.write("h1", "v", 0)
    with pytest.raises(ConflictError, match="is not shared"):
        await cluster.ask(attach("h2", also=True))
    with pytest.raises(BusyError, match="is attached on h1"):
        await cluster.ask(requests.SetShared(volume="v", shared=True))
    await cluster.detach()
    await cluster.ask(requests.SetShared(volume="v", shared=True))
    with pytest.raises(ConflictError, match="is not attached"):
        await cluster.ask(move("h2"))
    for host in ("h1", "h2"):
        await cluster.do(attach(host, also=True))
    await cluster.checker.read_all("h2", "v")
    await cluster.detach()
    await cluster.ask(requests.SetShared(volume="v", shared=False))
    await cluster.attach("v", "h2")
    await cluster.checker.read_all("h2", "v")


@simulated()
async def test_open_device_is_not_detached(rig: Rig) -> None:
    await rig.start("h1", "h2")
    for host in ("h1", "h2"):
        job = await ended(rig, detach(host))
        assert (job.error_code, f"in use on {host}: opened by" in job.message) == ("Busy", True)
    await rig.programs.pop("h1").stop()
    assert "in use on h2" in (await ended(rig, detach())).message
    await rig.head_is("h2")
    await rig.all_proceed()
    assert await rig.users() == {"h2": "attached"}
    await rig.finish()


@simulated()
async def test_volume_with_two_users_is_neither_served_nor_cached(rig: Rig) -> None:
    cluster = rig.cluster
    await cluster.ask(requests.SetClusterCache(cache=CacheMode.WRITE_BACK))
    await rig.start("h1", "h2")
    view = await cluster.volume("v")
    assert "it is used on h2" in view.cache_note
    assert not any(leg.write_back for segment in view.segments for leg in segment.legs)
    served = (
        requests.ServeVolume(volume="v", initiators=(IQN,)),
        requests.ServeMount(volume="v"),
        requests.ShareVolume(volume="v", address=new_share().address, smb=True),
    )
    for request in served:
        with pytest.raises(ConflictError, match="both shared between hosts and served"):
            await cluster.ask(request)
    await cluster.create("w")
    await cluster.ask(replace(served[0], volume="w"))
    with pytest.raises(ConflictError, match="both shared between hosts and served"):
        await cluster.ask(requests.SetShared(volume="w", shared=True))


@pytest.mark.default_cases("raid1")
@pytest.mark.parametrize("kind", ["raid1", "thin"])
@simulated()
async def test_growth_and_rename_reach_all_users(rig: Rig, kind: str) -> None:
    cluster = rig.cluster
    await rig.start("h1", "h2", "h3", **KINDS[kind])
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=2 * GRAINS * MIB))
    for number, host in enumerate(rig.programs, start=2 * GRAINS - 3):
        assert await cluster.checker.write(host, "v", number)
    await rig.all_proceed()
    for program in rig.programs.values():
        await program.stop()
    for name in ("w", "v"):
        await cluster.ask(requests.RenameVolume(volume="v" if name == "w" else "w", name=name))
        await cluster.until(
            "all have the name",
            10,
            lambda name=name: all(device_of(cluster, host, name) for host in rig.programs),
        )
    await rig.finish()


def test_large_volume_moves_and_grows() -> None:
    async def body(rig: Rig) -> None:
        cluster = rig.cluster
        await rig.start("h1", "h2", size_bytes=16 * TIB)
        await cluster.do(move("h2"))
        await cluster.do(requests.GrowVolume(volume="v", size_bytes=17 * TIB))
        assert await cluster.checker.write("h1", "v", 17 * TIB // MIB - 1)
        await cluster.checker.read_all("h2", "v")

    policy = replace(POLICY, segment_max_bytes=4 * TIB)
    run(body, TWO_HOSTS, disk_bytes=20 * TIB, policy=policy, hardware=INSTANT, tuning=LARGE_TUNING)


@simulated(policy=SLOW_COPIES)
async def test_snapshots_and_clones_follow_the_head(rig: Rig) -> None:
    cluster, snapshots = rig.cluster, rig.cluster.checker.snapshots
    await rig.start("h1", "h2")
    await snapshots.make("v", "first")
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot="first"))
    rig.world.hosts["h1"].mount("v@first")
    job = await ended(rig, move("h2"))
    assert "stays on h1, where it is in use: mounted on /srv" in job.message
    await rig.all_proceed()
    rig.world.hosts["h1"].unmount("v@first")
    clone = await cluster.start_job(requests.CloneVolume(volume="v", name="c", snapshot="first"))
    for request in (attach("h1", "c"), attach("h3", "c", also=True), move("h2", "c")):
        await cluster.do(request)
    written = [await cluster.checker.write("h3", "c", number) for number in range(4)]
    await cluster.do(move("h2"))
    await snapshots.check("h2", "v", "first")
    assert all(written)
    assert cluster.state().jobs[clone.id].state is JobState.RUNNING
    assert (await cluster.job(clone)).state is JobState.DONE
    await cluster.checker.read_all("h1", "c")
    await rig.all_proceed()


@simulated()
async def test_maintenance_moves_the_head_under_io(rig: Rig) -> None:
    await rig.start("h1", "h2")
    job = await rig.cluster.do(requests.MaintainNode(node=NodeId("h1")))
    assert rig.cluster.attached_on("v") == "h2"
    assert "Still attached there: v (through h2)" in job.message
    await rig.all_proceed()
    with pytest.raises(ConflictError, match="h1 is in maintenance"):
        await rig.cluster.ask(move("h1"))
    rig.world.power_cut("h1")
    await rig.programs["h2"].proceeds(2)
    rig.cluster.power_on("h1")
    await rig.finish()


@simulated()
async def test_shutdown_notice_begins_no_hand_over(rig: Rig) -> None:
    await rig.start("h1", "h2")
    await rig.cluster.do(requests.MaintainNode(node=NodeId("h1"), shutting_down=True))
    await rig.all_proceed()
    assert "volume-moving" not in await rig.cluster.events()


@simulated()
async def test_user_is_removed_from_the_cluster_only_when_dead(rig: Rig) -> None:
    await rig.start("h1", "h2")
    with pytest.raises(ConflictError, match="has volumes attached: v") as refused:
        await rig.cluster.ask(requests.RemoveNode(node=NodeId("h2")))
    assert "`vastskyctl node replace" in refused.value.hint
    rig.world.power_cut("h2")
    await asyncio.sleep(45)
    await rig.cluster.ask(requests.RemoveNode(node=NodeId("h2")))
    await rig.all_proceed(but=("h2",))
    assert await rig.users() == {"h1": "attached"}
    await rig.finish()
