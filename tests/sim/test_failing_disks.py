"""Disks that say they are failing: their legs move while they can still be read, and there are
never fewer of them in sync than the volume has copies."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial

import msgspec
import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, REBUILD_DELAY_S, SimCluster
from tests.sim.fixtures.disks import (
    HEAD,
    SPREAD,
    Redundancy,
    is_empty,
    is_of_one_size,
    is_ok,
    media_of,
    says,
    spread_with_policy,
    state_of,
)
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.volumes import SMALL, Recorder, at_the_end, attached, legs_on
from tests.sim.shapes import simulate, simulated
from tests.sim.survey import Watch
from tests.tiers import Select, long_except, sweep
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.smart import SmartHealth, SmartLimits
from vastskyd.model.errors import BusyError, ConflictError, ExistsError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind, NoFaults
from vastskyd.simulator.kernel.disks import FAILING, WELL, FakeMedia

FOUND_S = 45.0
STORES = ("s1", "s2", "s3", "s4")


@pytest.mark.parametrize("copies", long_except([2, 3], 2))
@simulated(spread_with_policy)
async def test_failing_disk_is_evacuated_without_losing_redundancy(
    cluster: SimCluster, copies: int
) -> None:
    await attached(cluster, copies, HEAD)
    assert await legs_on(cluster, "s1")
    await asyncio.sleep(8)
    looks = Redundancy(cluster, copies)
    look = cluster.spawn(looks.run())
    watch = cluster.spawn(Watch(cluster).run())
    media_of(cluster, "s1").smart = FAILING
    said = "disk s1:/dev/disk/by-id/s1-0 is failing: SMART predicts a failure (its reliability"
    await cluster.until("it is said", FOUND_S, lambda: says(cluster, said))
    await cluster.until("its legs are elsewhere", 120, lambda: is_empty(cluster, "s1"))
    await cluster.until("all is whole", 60, cluster.redundant)
    await cluster.until("no place is left over", 30, lambda: is_of_one_size(cluster))
    assert looks.most == copies + 1
    before = cluster.checker.acknowledged
    await asyncio.sleep(8)
    assert cluster.checker.acknowledged > before
    look.cancel()
    watch.cancel()
    events = await cluster.events()
    assert {"disk-failing", "leg-moving", "leg-in-sync", "leg-moved"} <= set(events)
    assert "leg-lost" not in events
    assert await says(cluster, "no volume uses it any more")
    assert await state_of(cluster, "s1-0") is DiskState.FAILING
    await cluster.until("it is wiped", 60, lambda: _is_wiped(cluster))
    await cluster.do(requests.RetireDisk(disk="s1:/dev/disk/by-id/s1-0"))
    cluster.world.hosts["s1"].pull("s1-0")
    await cluster.until("nothing is left to say", 30, lambda: is_ok(cluster))
    await at_the_end(cluster, HEAD)


def _is_wiped(cluster: SimCluster) -> bool:
    failing = [d.id for d in cluster.state().disks.values() if d.state is DiskState.FAILING]
    return not any(extent.disk in failing for extent in cluster.state().extents.values())


@simulated(spread_with_policy)
async def test_legs_move_one_after_the_other(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    most = 0
    media_of(cluster, "s1").smart = FAILING
    while not await is_empty(cluster, "s1"):
        segments = cluster.state_of("v").segments
        most = max(most, sum(len(segment.legs) > 2 for segment in segments))
        await asyncio.sleep(0.05)
    assert most == 1
    await at_the_end(cluster, HEAD)


def test_failing_disk_is_reported_and_used_until_there_is_a_spare() -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster, 3, "h1")
        await asyncio.sleep(8)
        looks = cluster.spawn(Redundancy(cluster, 3).run())
        media_of(cluster, "s1").smart = FAILING
        said = "no other storage host is available for the legs of v, which continue to use it"
        await cluster.until("it is said", FOUND_S, lambda: says(cluster, said))
        before = cluster.checker.acknowledged
        await asyncio.sleep(60)
        assert cluster.checker.acknowledged > before
        assert await legs_on(cluster, "s1")
        cluster.world.hosts["s1"].insert(FakeMedia("s1-new", 128 * MIB))
        await asyncio.sleep(10)
        await cluster.do(requests.EnrolDisk(node=NodeId("s1"), path="/dev/disk/by-id/s1-new"))
        await cluster.until(
            "its legs are on the new one",
            120,
            lambda: _serials(cluster) == {"s1-new", "s2-0", "s3-0"},
        )
        await cluster.until("all is whole", 60, cluster.redundant)
        looks.cancel()
        await at_the_end(cluster, "h1")

    three = {name: parts for name, parts in SPREAD.items() if name != "s4"}
    simulate(body, lambda: SimCluster(63, three))


def _serials(cluster: SimCluster) -> set[str]:
    disks = [cluster.state().disk_of(leg.extent) for _, _, leg in cluster.state().legs()]
    return {disk.serial for disk in disks if disk is not None}


@simulated(spread_with_policy)
async def test_nothing_is_placed_on_a_failing_disk(cluster: SimCluster) -> None:
    media_of(cluster, "s1").smart = FAILING
    await cluster.until("marked", FOUND_S, lambda: _is(cluster, "s1-0", DiskState.FAILING))
    for name in ("a", "b", "c"):
        await cluster.create(name, 8 * MIB)
    assert "s1-0" not in _serials(cluster)


async def _is(cluster: SimCluster, serial: str, state: DiskState) -> bool:
    return await state_of(cluster, serial) is state


@simulated(spread_with_policy)
async def test_detached_volume_moves_automatically(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach(head=HEAD)
    for number in range(40):
        await cluster.checker.write(HEAD, "v", number)
    await cluster.detach()
    media_of(cluster, "s1").smart = FAILING
    said = "the legs of v are moved off it as soon as a head is available"
    await cluster.until("it is said", FOUND_S, lambda: says(cluster, said))
    assert await legs_on(cluster, "s1")
    await cluster.until("its legs are elsewhere", 120, lambda: is_empty(cluster, "s1"))
    await cluster.until("all is whole", 60, cluster.redundant)
    await cluster.attach(head="h2")
    await cluster.checker.read_all("h2", "v")


@simulated(spread_with_policy)
async def test_a_volume_of_one_copy_is_named(cluster: SimCluster) -> None:
    await cluster.create(copies=1)
    for name in STORES:
        media_of(cluster, name).smart = FAILING
    said = "the only copy of v is on it: add another with `vastskyctl volume set v --copies 2`"
    await cluster.until("it is said", FOUND_S, lambda: says(cluster, said))
    await cluster.attach(head=HEAD)
    assert await cluster.checker.write(HEAD, "v", 1)
    await cluster.checker.read_all(HEAD, "v")


@pytest.mark.parametrize("asleep", [True, False])
@simulated(spread_with_policy)
async def test_disk_passes_smart_again(cluster: SimCluster, asleep: bool) -> None:
    media = media_of(cluster, "s1")
    media.smart = FAILING
    await cluster.until("marked", FOUND_S, lambda: _is(cluster, "s1-0", DiskState.FAILING))
    media.smart, media.asleep = WELL, asleep
    await asyncio.sleep(FOUND_S)
    assert await _is(cluster, "s1-0", DiskState.FAILING) is asleep
    media.asleep = False
    await cluster.until("well", FOUND_S, lambda: _is(cluster, "s1-0", DiskState.ONLINE))
    assert await is_ok(cluster)


@simulated(spread_with_policy)
async def test_a_warning_is_shown_and_not_acted_on(cluster: SimCluster) -> None:
    await attached(cluster, 2, HEAD)
    legs = _serials(cluster)
    media = media_of(cluster, "s1")
    media.smart = msgspec.structs.replace(WELL, reallocated=8, temperature_c=71)
    said = "disk s1:/dev/disk/by-id/s1-0: its reallocated sectors grew from 0 to 8"
    await cluster.until("it is said", FOUND_S, lambda: says(cluster, said))
    assert await says(cluster, "its temperature is 71 °C")
    await asyncio.sleep(60)
    assert (await cluster.events()).count("disk-warning") == 2
    assert await _is(cluster, "s1-0", DiskState.ONLINE)
    assert _serials(cluster) == legs
    shown = await cluster.ask(requests.ListDisks(disk="s1:/dev/disk/by-id/s1-0"))
    (view,) = shown.disks
    assert view.volumes == ("v",)
    assert (view.smart.health, view.smart.reallocated) == (SmartHealth.PASSED, 8)
    assert len(view.smart.warnings) == 2
    await at_the_end(cluster, HEAD)


def test_thresholds_come_from_the_policy() -> None:
    async def body(cluster: SimCluster) -> None:
        media_of(cluster, "s1").smart = msgspec.structs.replace(WELL, reallocated=8)
        await asyncio.sleep(FOUND_S)
        assert await is_ok(cluster)

    quiet = replace(POLICY, smart=SmartLimits(reallocated=9))
    simulate(body, lambda: spread_with_policy(quiet))


@pytest.mark.parametrize("asleep", [True, False])
@simulated(spread_with_policy)
async def test_a_failing_disk_is_not_enrolled_unless_told_to(
    cluster: SimCluster, asleep: bool
) -> None:
    bad = FakeMedia("bad", 128 * MIB, smart=FAILING, asleep=asleep)
    cluster.world.hosts["s1"].insert(bad)
    await asyncio.sleep(10)
    request = requests.EnrolDisk(node=NodeId("s1"), path="/dev/disk/by-id/bad")
    job = await cluster.job(await cluster.start_job(request))
    assert job.error_code == ConflictError.code
    assert "bad reports that it is failing (SMART): its reliability is degraded" in job.message
    assert job.hint.endswith("`vastskyctl disk enrol /dev/disk/by-id/bad --ignore-smart`")
    assert len(cluster.state().disks) == len(STORES)
    await cluster.do(msgspec.structs.replace(request, failing=True))
    await asyncio.sleep(FOUND_S)
    assert await _is(cluster, "bad", DiskState.ONLINE)
    assert await says(cluster, "it is used although SMART predicts a failure")


@simulated(spread_with_policy)
async def test_enrolment_warns_of_long_retries(cluster: SimCluster) -> None:
    for name, is_long in (("desktop", True), ("nas", False)):
        smart = replace(WELL, long_retries=is_long)
        cluster.world.hosts["s1"].insert(FakeMedia(name, 128 * MIB, smart=smart))
        await asyncio.sleep(10)
        request = requests.EnrolDisk(node=NodeId("s1"), path=f"/dev/disk/by-id/{name}")
        job = await cluster.job(await cluster.start_job(request))
        assert (f"scterc,70,70 {request.path}`" in job.message) == is_long
    assert await is_ok(cluster)


@simulated(spread_with_policy)
async def test_smart_is_overruled_for_enrolled_disks(cluster: SimCluster) -> None:
    for host in STORES:
        media_of(cluster, host).smart = FAILING
    await cluster.until("all are failing", FOUND_S, lambda: not cluster.state().indexes.online)
    first, second, reported, _ = cluster.state().disks.values()
    with pytest.raises(ExistsError) as refused:
        await cluster.ask(requests.EnrolDisk(node=first.node, path=first.path, failing=True))
    assert f"disk set {first.id} --ignore-smart" in refused.value.hint
    await cluster.ask(requests.FailDisk(disk=reported.id))
    for disk in (first, second, reported):
        await cluster.ask(requests.SetSmartIgnored(disk=disk.id, ignored=True))
    await cluster.create("v", 8 * MIB)
    assert cluster.state().indexes.online == {first.id, second.id}
    await cluster.ask(requests.SetSmartIgnored(disk=first.id, ignored=False))
    assert cluster.state().indexes.online == {second.id}


# --- more goes wrong meanwhile ------------------------------------------------------------


async def _the_failing_one_dies(cluster: SimCluster) -> None:
    media_of(cluster, "s1").failed = True


async def _the_other_leg_dies(cluster: SimCluster) -> None:
    (host,) = [n for n in ("s2", "s3", "s4") if await _holds_whole_leg(cluster, n)][:1]
    cluster.world.power_cut(host)
    await asyncio.sleep(REBUILD_DELAY_S / 2)
    cluster.power_on(host)


async def _holds_whole_leg(cluster: SimCluster, host: str) -> bool:
    view = await cluster.volume("v")
    return any(leg.node == host and leg.state == "in-sync" for s in view.segments for leg in s.legs)


async def _the_new_leg_dies(cluster: SimCluster) -> None:
    view = await cluster.volume("v")
    hosts = [leg.node for s in view.segments for leg in s.legs if leg.state == "rebuilding"]
    for host in hosts[:1]:
        cluster.world.power_cut(host)
        await asyncio.sleep(REBUILD_DELAY_S + 30)
        cluster.power_on(host)


async def _the_head_loses_power(cluster: SimCluster) -> None:
    cluster.world.power_cut(HEAD)
    await asyncio.sleep(5)
    cluster.power_on(HEAD)


async def _the_manager_is_killed(cluster: SimCluster) -> None:
    cluster.world.kill_daemon("m")


@pytest.mark.parametrize(
    "happens",
    long_except(
        [
            _the_failing_one_dies,
            _the_other_leg_dies,
            _the_new_leg_dies,
            _the_head_loses_power,
            _the_manager_is_killed,
        ],
        _the_failing_one_dies,
        _the_new_leg_dies,
    ),
)
@pytest.mark.parametrize("after_s", long_except([0.0, 0.6, 1.5], 0.6))
@simulated(spread_with_policy)
async def test_something_else_fails_during_the_move(
    cluster: SimCluster, happens: Callable[[SimCluster], Awaitable[None]], after_s: float
) -> None:
    await attached(cluster, 2, HEAD)
    await asyncio.sleep(8)
    media_of(cluster, "s1").smart = FAILING
    await cluster.until("a leg moves", 60, lambda: _moves(cluster))
    await asyncio.sleep(after_s)
    await happens(cluster)
    await cluster.until("its legs are elsewhere", 240, lambda: is_empty(cluster, "s1"))
    await cluster.until("all is whole", 120, cluster.redundant)
    await cluster.until("no place is left over", 30, lambda: is_of_one_size(cluster))
    if media_of(cluster, "s1").failed:
        await cluster.until("retired", 60, lambda: _is_retired(cluster))
    await at_the_end(cluster, HEAD)


async def _is_retired(cluster: SimCluster) -> bool:
    """A disk that died is given up once that is found out; one that was left by then, at once."""
    with contextlib.suppress(BusyError):
        await cluster.do(requests.RetireDisk(disk="s1:/dev/disk/by-id/s1-0"))
        return True
    return False


async def _moves(cluster: SimCluster) -> bool:
    return "leg-moving" in await cluster.events()


async def _move_everything(plan: Recorder | ScriptedFaults, cluster: SimCluster) -> None:
    await cluster.create(size_bytes=SMALL)
    await cluster.attach(head=HEAD)
    for number in range(16):
        await cluster.checker.write(HEAD, "v", number)
    (host, *_) = [n for n in STORES if await legs_on(cluster, n)]
    cluster.world.plan = plan
    media_of(cluster, host).smart = FAILING
    stop = cluster.spawn(cluster.checker.keep_writing(HEAD, "v", 16, 0.3))
    await cluster.until("moved", 120, lambda: is_empty(cluster, host))
    await cluster.until("redundant", 90, cluster.redundant)
    cluster.world.plan = NoFaults()
    await cluster.until("no place is left over", 30, lambda: is_of_one_size(cluster))
    media_of(cluster, host).smart = WELL
    stop.cancel()
    await cluster.checker.read_all(HEAD, "v")
    await asyncio.sleep(2)
    await cluster.detach()
    await cluster.delete()
    await cluster.nothing_left()


@pytest.mark.parametrize(
    ("host", "prefixes"),
    long_except([(HEAD, ("dm.", "md.")), ("m", ("store.",))], ("m", ("store.",))),
    ids=["head", "manager"],
)
@sweep
def test_a_crash_anywhere_in_the_move_of_a_leg(
    select: Select, host: str, prefixes: tuple[str, ...]
) -> None:
    recorder = Recorder()
    simulate(partial(_move_everything, recorder), spread_with_policy)
    places = recorder.places(host, prefixes)
    assert places
    for place in select(places):
        plan = ScriptedFaults({place: Fault(FaultKind.CRASH)})
        try:
            simulate(partial(_move_everything, plan), spread_with_policy)
        except Exception as error:
            raise AssertionError(f"crash at {place}: {error}") from error
