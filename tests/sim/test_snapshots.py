"""Snapshots of volumes that programs use, while hosts fail; rollbacks, schedules, and pools that
get full."""

import asyncio

import msgspec
import pytest

from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.hosts import SlowStep
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.snapshots import GRAINS, HEAD, OTHER, busy, make, stop_writing, take
from tests.sim.fixtures.volumes import at_the_end, attached, writing
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.manager.commands import snapshots
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    InvalidError,
    NoSpaceError,
    NotFoundError,
)
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind


def acknowledged(cluster: SimCluster) -> dict[int, int]:
    return {number: grain.acked for number, grain in cluster.checker.grains["v"].items()}


def made_of(layout: Layout) -> SimCluster:
    cluster = SimCluster(41, APART, disk_bytes=256 * MIB)
    cluster.layout = layout
    return cluster


@pytest.mark.default_cases("raid1")
@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.MIRROR, Layout.LINEAR])
def test_a_volume_in_use_gets_snapshots(layout: Layout) -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster, 1 if layout is Layout.LINEAR else 2, HEAD)
        for name in ("monday", "tuesday"):
            await make(cluster, name)
            await asyncio.sleep(5)
        await cluster.checker.snapshots.check_all(HEAD, "v")
        view = await cluster.volume("v")
        assert [snapshot.name for snapshot in view.snapshots] == ["monday", "tuesday"]
        assert view.space_bytes > view.size_bytes == 40 * MIB
        await at_the_end(cluster, HEAD)

    simulate(body, lambda: made_of(layout))


@simulated(lambda: SimCluster(42))
async def test_snapshots_move_with_their_volume(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await make(cluster)
    await asyncio.sleep(5)
    cluster.world.power_cut(HEAD)
    await cluster.insist(requests.FailoverVolume(volume="v", head=OTHER))
    await cluster.until("it fails over", 60, lambda: cluster.attached_on("v") == OTHER)
    await cluster.checker.read_all(OTHER, "v")
    await cluster.checker.snapshots.check_all(OTHER, "v")
    cluster.power_on(HEAD)
    await at_the_end(cluster, OTHER)


@pytest.mark.parametrize("after_s", long_except([0.2, 1, 2, 3, 4, 5, 6, 8, 10], 3))
@simulated(lambda: SimCluster(43))
async def test_a_head_without_power_leaves_a_whole_snapshot_or_none(
    cluster: SimCluster, after_s: float
) -> None:
    """Whatever its head was doing, the next one makes what is missing."""
    await attached(cluster, 2, HEAD)
    making = cluster.spawn(make(cluster))
    await asyncio.sleep(after_s)
    cluster.world.power_cut(HEAD)
    await cluster.insist(requests.FailoverVolume(volume="v", head=OTHER))
    await cluster.until("it fails over", 60, lambda: cluster.attached_on("v") == OTHER)
    await making
    await cluster.checker.read_all(OTHER, "v")
    writing(cluster, OTHER)
    await asyncio.sleep(3)
    await cluster.checker.snapshots.check_all(OTHER, "v")
    cluster.power_on(HEAD)
    await at_the_end(cluster, OTHER)


@pytest.mark.parametrize("after_s", long_except([0.3, 1.1, 2.2, 3.3, 4.4, 6.6], 2.2))
@simulated(lambda: SimCluster(44))
async def test_snapshot_resumes_after_the_daemon_is_killed(
    cluster: SimCluster, after_s: float
) -> None:
    await attached(cluster, 2, HEAD)
    making = cluster.spawn(make(cluster))
    await asyncio.sleep(after_s)
    cluster.world.kill_daemon(HEAD)
    await making
    await cluster.checker.snapshots.check_all(HEAD, "v")
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(45))
async def test_a_detached_volume_has_the_snapshot_at_its_next_attachment(
    cluster: SimCluster,
) -> None:
    await attached(cluster, 2, HEAD)
    await stop_writing(cluster)
    await cluster.detach()
    await make(cluster, "monday")
    await make(cluster, "again")
    await cluster.attach(head=OTHER)
    await cluster.checker.read_all(OTHER, "v")
    for number in range(GRAINS):
        assert await cluster.checker.write(OTHER, "v", number)
    await cluster.checker.snapshots.check_all(OTHER, "v")
    await at_the_end(cluster, OTHER)


@simulated(lambda: SimCluster(56))
async def test_first_snapshot_of_a_single_copy_needs_no_further_host(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=8 * MIB, copies=1)
    await cluster.attach(head=HEAD)
    await cluster.do(take())
    legs = [leg for each in (await cluster.volume("v")).segments for leg in each.legs]
    assert len(legs) > 1
    assert len({leg.node for leg in legs}) == 1


@simulated(lambda: SimCluster(56))
async def test_attach_does_not_wait_for_a_snapshots_space(cluster: SimCluster) -> None:
    """The snapshot is made later, and nobody was told an earlier time."""
    await cluster.create()
    job = await cluster.start_job(take())
    extents = {leg.extent for s in cluster.state_of("v").growing for leg in s.legs}
    disks = [cluster.state().disk_of(extent) for extent in sorted(extents)]
    slow = next(disk.node for disk in disks if disk is not None)
    cluster.world.plan = SlowStep(slow, "disks.wipe")
    await cluster.attach(head=HEAD)
    assert cluster.state().jobs[job.id].state is JobState.RUNNING
    assert await cluster.checker.write(HEAD, "v", 0)
    assert (await cluster.job(job)).state is JobState.DONE
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot="monday"))
    read = cluster.checker.snapshots.read(HEAD, "v", "monday", 0)
    assert await read == cluster.checker.grains["v"][0].acked
    await at_the_end(cluster, HEAD)


def test_changes_of_a_detached_volume_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "SNAPSHOTS_MAX", 4)
    monkeypatch.setattr(snapshots, "STEPS_MAX", 8)

    async def body(cluster: SimCluster) -> None:
        await cluster.create()
        await make(cluster)
        back = requests.RollBackVolume(volume="v", snapshot="monday")
        for _ in range(3):
            await cluster.ask(back)
        for request in (back, take("more")):
            with pytest.raises(ConflictError, match="4 snapshots"):
                await cluster.ask(request)
        for name in ("before-monday", "before-monday-2", "before-monday-3"):
            await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot=name))
        await make(cluster, "one")
        with pytest.raises(ConflictError, match="8 changes"):
            await cluster.ask(take("two"))
        await cluster.attach(head=HEAD)
        await make(cluster, "two")
        await at_the_end(cluster, HEAD)

    simulate(body, lambda: SimCluster(57))


@simulated(lambda: SimCluster(46))
async def test_rollback_can_be_undone(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    roll_back = requests.RollBackVolume(volume="v", snapshot="monday")
    await stop_writing(cluster)
    await make(cluster)
    then = acknowledged(cluster)
    with pytest.raises(BusyError, match="is attached"):
        await cluster.ask(roll_back)
    for number in range(GRAINS):
        assert await cluster.checker.write(HEAD, "v", number)
    await cluster.detach()
    await cluster.ask(roll_back)
    await cluster.attach(head=OTHER)
    host = cluster.world.hosts[OTHER]
    assert [await host.read("v", number) for number in then] == [*then.values()]
    await cluster.detach()
    names = [snapshot.name for snapshot in (await cluster.volume("v")).snapshots]
    assert names == ["monday", "before-monday"]
    await cluster.ask(requests.RollBackVolume(volume="v", snapshot="before-monday"))
    await cluster.attach(head=HEAD)
    await cluster.checker.read_all(HEAD, "v")
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(47))
async def test_refused_requests_change_nothing(cluster: SimCluster) -> None:
    await cluster.create()
    of_monday = {"volume": "v", "snapshot": "monday"}
    for request in (
        requests.DeleteSnapshot(**of_monday),
        requests.RollBackVolume(**of_monday),
        requests.AttachSnapshot(**of_monday),
    ):
        with pytest.raises(NotFoundError, match="no snapshot monday"):
            await cluster.ask(request)
    await cluster.do(take())
    with pytest.raises(ExistsError, match="monday already"):
        await cluster.ask(take())
    with pytest.raises(ConflictError, match="not attached"):
        await cluster.ask(requests.AttachSnapshot(**of_monday))
    await cluster.attach(head=HEAD)
    await cluster.do(requests.AttachSnapshot(**of_monday))
    with pytest.raises(BusyError, match="is attached"):
        await cluster.ask(requests.DeleteSnapshot(**of_monday))
    ended = await cluster.do(requests.DetachSnapshot(**of_monday))
    assert ended.message == "snapshot v@monday is detached"
    await cluster.do(requests.AttachSnapshot(**of_monday))
    await cluster.detach()
    await cluster.ask(requests.DeleteSnapshot(**of_monday))
    await cluster.attach(head=HEAD)
    assert not (await cluster.volume("v")).snapshots
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(48))
async def test_a_snapshot_in_use_keeps_its_device(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await cluster.do(take())
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot="monday"))
    block = cluster.checker.snapshots.block(HEAD, "v", "monday")
    block.open("mounted on /old")
    detach = requests.DetachSnapshot(volume="v", snapshot="monday")
    ended = await cluster.job(await cluster.start_job(detach))
    assert ended.state is JobState.FAILED
    assert "mounted on /old" in ended.message
    block.close("mounted on /old")
    await cluster.do(detach)
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(58, disk_bytes=512 * MIB))
async def test_pool_grows_once_although_its_head_is_slow(cluster: SimCluster) -> None:
    """Until the head uses what the pool got, its reports say that there is little."""
    await attached(cluster, 2, HEAD)
    await make(cluster)
    await stop_writing(cluster)
    slow = Fault(FaultKind.DELAY, delay_s=20.0)
    cluster.world.plan = ScriptedFaults({(HEAD, "pools.ensure_pool", 1): slow})
    writes = [cluster.checker.write(HEAD, "v", number) for number in range(GRAINS)]
    await asyncio.gather(*writes)
    await asyncio.sleep(60)
    assert (await cluster.events()).count("pool-grown") <= 2
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(54))
async def test_a_fenced_head_takes_a_snapshot_from_its_users(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await make(cluster)
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot="monday"))
    block = cluster.checker.snapshots.block(HEAD, "v", "monday")
    block.open("opened by a backup (pid 7)")
    await cluster.do(requests.FailoverVolume(volume="v", head=OTHER))
    await cluster.until("it is given up", 30, lambda: "wreck" in block.dm_name)
    block.close("opened by a backup (pid 7)")
    await cluster.until("nothing stays there", 30, lambda: not cluster.stacks(HEAD))
    await cluster.checker.snapshots.check_all(OTHER, "v")
    await at_the_end(cluster, OTHER)


@pytest.mark.parametrize("pause_s", long_except([0.2, 10.0], 10.0))
@simulated(lambda: SimCluster(49, disk_bytes=512 * MIB))
async def test_a_schedule_makes_snapshots_and_keeps_the_last(
    cluster: SimCluster, pause_s: float
) -> None:
    await attached(cluster, 2, HEAD, pause_s)
    await cluster.do(take("mine"))
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=120, keep=2))

    async def names() -> list[str]:
        return [each.name for each in (await cluster.volume("v")).snapshots]

    await asyncio.sleep(700)
    first = await names()
    assert first[0] == "mine"
    assert len(first) == 3
    await asyncio.sleep(300)
    assert len(await names()) == 3
    assert await names() != first
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=0))
    last = await names()
    await asyncio.sleep(300)
    assert await names() == last
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(50, disk_bytes=256 * MIB))
async def test_a_volume_with_snapshots_grows(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await make(cluster)
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=56 * MIB))
    assert await cluster.checker.write(HEAD, "v", 55)
    await cluster.checker.snapshots.check_all(HEAD, "v")
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(51))
async def test_writes_wait_while_the_pool_is_full(cluster: SimCluster) -> None:
    """Each snapshot keeps what is written over, until no disk has space for more."""
    await attached(cluster, 2, HEAD)
    for number in range(12):
        await cluster.do(take(f"s{number}"))
        writes = [cluster.checker.write(HEAD, "v", grain) for grain in range(GRAINS)]
        try:
            async with asyncio.timeout(60):
                await asyncio.gather(*writes)
        except TimeoutError:
            break
    else:
        pytest.fail("there was always space")

    async def stalled() -> bool:
        view = await cluster.volume("v")
        return view.health == "stalled" and "no free space" in view.message

    await cluster.until("it says so", 20, stalled)
    for snapshot in (await cluster.volume("v")).snapshots[:-1]:
        await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot=snapshot.name))
    await cluster.until("writes go on", 60, lambda: not busy(cluster))
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(55, disk_bytes=80 * MIB))
async def test_first_snapshot_is_refused_without_space(cluster: SimCluster) -> None:
    await attached(cluster, 3, HEAD)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=60))
    with pytest.raises(NoSpaceError, match="first snapshot of volume v"):
        await cluster.ask(take())

    async def said() -> bool:
        return any("gets no snapshots" in each for each in (await cluster.status()).problems)

    await cluster.until("it says so", 60, said)
    await at_the_end(cluster, HEAD)


def test_a_schedule_that_cannot_be_kept_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vastskyd.manager.rules.pools.snapshot_schedule.SNAPSHOTS_MAX", 3)

    async def body(cluster: SimCluster) -> None:
        await attached(cluster, 2, HEAD)
        for name in ("monday", "tuesday", "wednesday"):
            await make(cluster, name)
        await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=60))

        async def said() -> bool:
            problems = (await cluster.status()).problems
            return any("gets no snapshots by its schedule: it has 3" in each for each in problems)

        await cluster.until("it says so", 90, said)
        first = (await cluster.volume("v")).snapshots[0]
        await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot=first.name))
        await cluster.until("it is made", 60, lambda: any_automatic(cluster))
        assert not await said()

    simulate(body, lambda: SimCluster(56))


async def any_automatic(cluster: SimCluster) -> bool:
    return any(each.automatic for each in (await cluster.volume("v")).snapshots)


@pytest.mark.parametrize("in_use", [True, False])
@simulated(lambda: SimCluster(52))
async def test_snapshots_are_found_after_the_records_are_lost(
    cluster: SimCluster, in_use: bool
) -> None:
    await attached(cluster, 2, HEAD)
    await make(cluster)
    await asyncio.sleep(3)
    if not in_use:
        await stop_writing(cluster)
        await cluster.detach()
    await lose(cluster)
    await recover(cluster)
    if not in_use:
        await cluster.attach(head=HEAD)
    await cluster.until("it is redundant", 60, cluster.redundant)
    await cluster.checker.read_all(HEAD, "v")
    await cluster.checker.snapshots.check_all(HEAD, "v")
    await cluster.do(take("after"))
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(53, disk_bytes=512 * MIB))
async def test_thin_volume_allocates_space_on_write(cluster: SimCluster) -> None:
    size_bytes = 1024 * MIB  # more than there is
    await cluster.do(requests.CreateVolume(name="v", size_bytes=size_bytes, thin=True))
    await cluster.attach(head=HEAD)
    view = await cluster.volume("v")
    assert view.thin
    assert view.space_bytes < view.size_bytes == size_bytes
    for number in (0, 5, 1023):
        assert await cluster.checker.write(HEAD, "v", number)
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=2 * size_bytes))
    assert await cluster.checker.write(HEAD, "v", 2047)
    for number in range(100, 220):
        assert await cluster.checker.write(HEAD, "v", number)

    async def has_grown() -> bool:
        return (await cluster.volume("v")).space_bytes > view.space_bytes

    await cluster.until("it has more space", 30, has_grown)
    await make(cluster)
    await cluster.checker.snapshots.check_all(HEAD, "v")
    await at_the_end(cluster, HEAD)


async def changes(
    cluster: SimCluster, since: str, snapshot: str = "", on: str = HEAD, **paged: int
) -> tuple[set[int], int]:
    """Returns the places that changed, and how many pages told of them."""
    request = requests.ListChanges(volume="v", since=since, snapshot=snapshot, **paged)
    places, pages = set[int](), 0
    while not pages or request.after:
        door = cluster.world.daemons[on].door
        found = await door.spawn(cluster.members[on].list_changes(request))
        for each in found.changes:
            begin = each.offset_bytes // MIB
            places |= set(range(begin, begin + each.length_bytes // MIB))
        request = msgspec.structs.replace(request, after=found.next)
        pages += 1
    return places, pages


@simulated(lambda: SimCluster(57))
async def test_changes_are_what_was_written_between_snapshots(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await asyncio.sleep(2)
    await stop_writing(cluster)
    host = cluster.world.hosts[HEAD]
    await make(cluster, "monday")
    for place in (3, 4, 9, 20):
        await host.write("v", place, 10**6 + place)
    await make(cluster, "tuesday")
    await host.write("v", 30, 10**6)
    assert await changes(cluster, "monday", "tuesday") == ({3, 4, 9, 20}, 1)
    assert await changes(cluster, "monday", "tuesday", limit=1) == ({3, 4, 9, 20}, 3)
    assert await changes(cluster, "tuesday") == ({30}, 1)
    assert await changes(cluster, "monday", limit=2) == ({3, 4, 9, 20, 30}, 2)
    assert await changes(cluster, "", "tuesday") == (set(range(GRAINS)), 1)


@simulated(lambda: SimCluster(60))
async def test_changes_include_concurrent_writes(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    contents = []
    for name in ("monday", "tuesday"):
        await make(cluster, name)
        await cluster.do(requests.AttachSnapshot(volume="v", snapshot=name))
        read = cluster.checker.snapshots.read
        contents.append([await read(HEAD, "v", name, place) for place in range(GRAINS)])
        later = cluster.checker.acknowledged + 2
        await cluster.until("more writes", 10, lambda n=later: cluster.checker.acknowledged > n)
    differ = {place for place in range(GRAINS) if contents[0][place] != contents[1][place]}
    assert differ
    assert differ <= (await changes(cluster, "monday", "tuesday"))[0]
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(58))
async def test_changes_are_listed_on_the_volumes_head(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    with pytest.raises(ConflictError, match="no snapshots"):
        await changes(cluster, "")
    await make(cluster)
    with pytest.raises(ConflictError, match="not attached to this host"):
        await changes(cluster, "monday", on=OTHER)
    with pytest.raises(NotFoundError, match="no snapshot tuesday"):
        await changes(cluster, "monday", "tuesday")
    with pytest.raises(InvalidError):
        await changes(cluster, "monday", limit=0)
    found = await asyncio.gather(*(changes(cluster, "monday") for _ in range(9)))
    assert all(each == found[0] for each in found)
    await at_the_end(cluster, HEAD)


@simulated(lambda: SimCluster(59))
async def test_copy_of_a_snapshot_is_recognised(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    await make(cluster)
    (monday,) = (await cluster.volume("v")).snapshots
    copy = requests.CreateSnapshot(volume="v", name="copy", content=f"{24 * 'a'}.7")
    await cluster.do(copy)
    contents = [each.content for each in (await cluster.volume("v")).snapshots]
    assert contents == [monday.content, f"{24 * 'a'}.7"]
    with pytest.raises(InvalidError):
        await cluster.ask(requests.CreateSnapshot(volume="v", content="x" * 100))
    await at_the_end(cluster, HEAD)
