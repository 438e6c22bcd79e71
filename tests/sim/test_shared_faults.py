"""Tests shared volumes under faults. Programs on the surviving users must see no error."""

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass, field

import pytest

from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.services import KINDS, ended
from tests.sim.sharing import (
    GRAINS,
    SLOW_COPIES,
    TWO_HOSTS,
    Program,
    Rig,
    attach,
    detach,
    device_of,
    move,
    run,
    simulated,
)
from tests.tiers import Select, long_except, sweep
from vastskyd.head.observer import observe
from vastskyd.head.planning.actions import EndWriters, FailLegIo, HoldLegIo
from vastskyd.head.planning.teardown import plan_teardown
from vastskyd.head.shutdown import GENTLY_S, HeadShutdown
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.device_names import LegName, is_abandoned
from vastskyd.model.errors import LateError, NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.blocks import IoError, PowerLostError
from vastskyd.simulator.kernel.nbd import FakeNbd
from vastskyd.simulator.kernel.write_cache import Media, WriteCache
from vastskyd.simulator.world import Hardware

SPARE = GRAINS  # a grain that no program writes, in volumes of SIZE
SIZE = (GRAINS + 4) * MIB
_QUERIES = ("devices", "status", "arrays", "wait_change", "exports.exports", "exports.servers")


def _legs(rig: Rig) -> list[str]:
    state = rig.cluster.state()
    legs = (leg for segment in state.volume("v").segments for leg in segment.legs)
    return sorted({state.disk_of(leg.extent).node for leg in legs})


# --- a fault at every step of a hand-over ------------------------------------------------------


@dataclass
class _AtStep:
    """Counts the host's steps that change something, and injects the fault at one of them."""

    host: str
    fault: Fault | None = None
    number: int = -1
    steps: list[str] = field(default_factory=list)

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        if host != self.host or any(query in point for query in _QUERIES):
            return None
        self.steps.append(point)
        is_fatal = self.fault == Fault(FaultKind.FAIL) and point.startswith("store.")
        return self.fault if len(self.steps) - 1 == self.number and not is_fatal else None


def _hand_over(plan: _AtStep, kind: str) -> None:
    async def body(rig: Rig) -> None:
        cluster = rig.cluster
        await rig.start("h1", "h2", "h3", **KINDS[kind])
        rig.world.plan = plan
        await ended(rig, move("h2"))
        plan.host, victim = "", plan.host
        is_cut = plan.fault is not None and plan.fault.kind is FaultKind.POWER_CUT
        await rig.all_proceed(but=(victim,) if is_cut else ())
        await cluster.until("all hosts are back", 60, cluster._all_online)
        await rig.finish()

    run(body, reboot_s=20.0)


@pytest.mark.default_cases("thin-old-power-cut-one", "thin-new-fail-one", "thin-user-crash-one")
@sweep
@pytest.mark.parametrize("fault", [FaultKind.CRASH, FaultKind.POWER_CUT, FaultKind.FAIL])
@pytest.mark.parametrize("host", ["h1", "h2", "h3", "m"], ids=["old", "new", "user", "manager"])
@pytest.mark.parametrize("kind", long_except(["raid1", "thin"], "thin"))
def test_fault_at_every_step_of_a_hand_over(
    kind: str, host: str, fault: FaultKind, select: Select
) -> None:
    counted = _AtStep(host)
    _hand_over(counted, kind)
    for number, point in select(list(enumerate(counted.steps))):
        try:
            _hand_over(_AtStep(host, Fault(fault), number), kind)
        except AssertionError as error:
            raise AssertionError(f"step {number}, {point}: {error}") from error


@dataclass
class _Trigger:
    """Calls `act` when h1 first reaches `point`."""

    point: str
    act: Callable[[], None]
    has_fired: bool = False

    def at(self, host: str, point: str, now_s: float) -> None:
        if (host, point) == ("h1", self.point) and not self.has_fired:
            self.has_fired = True
            self.act()


@pytest.mark.default_cases("linear-all-cut-off-dm.flush")
@pytest.mark.parametrize("point", ["uses.stop", "dm.flush"])
@pytest.mark.parametrize("how", ["disk-pulled", "all-cut-off"])
@pytest.mark.parametrize(
    "kind", long_except(["raid1", "thin", "mirror", "linear", "raid5"], "linear")
)
@simulated()
async def test_legs_fail_during_a_hand_over(rig: Rig, kind: str, how: str, point: str) -> None:
    hosts, pulled = rig.world.hosts, {}

    def strike() -> None:
        name = _legs(rig)[0]
        if how == "disk-pulled":
            pulled[name] = hosts[name].pull(hosts[name].media[0].serial)
        else:
            rig.world.partition("s1", "s2", "s3")

    await rig.start("h1", "h2", **KINDS[kind])
    for program in rig.programs.values():
        program.may_fail = lambda: kind == "linear"
        program.pause_s = 0.5
    trigger = rig.world.plan = _Trigger(point, strike)
    moving = rig.cluster.spawn(ended(rig, move("h2")))
    await asyncio.sleep(25)
    assert trigger.has_fired
    rig.world.heal()
    for name, media in pulled.items():
        hosts[name].insert(media)
    await rig.all_proceed()
    await moving
    await rig.finish()


# --- the head fails ----------------------------------------------------------------------------


@pytest.mark.default_cases("raid1")
@pytest.mark.parametrize("kind", long_except(list(KINDS)[:5], "raid1", "thin"))
@simulated()
async def test_users_outlive_their_head(rig: Rig, kind: str) -> None:
    await rig.start("h1", "h2", "h3", **KINDS[kind])
    rig.world.power_cut("h1")
    await rig.all_proceed(but=("h1",), within_s=30)
    assert rig.cluster.attached_on("v") == "h2"
    assert await rig.users() == {"h2": "attached", "h3": "attached"}
    rig.cluster.power_on("h1")
    await rig.finish()


def test_second_of_two_hosts_takes_over() -> None:
    async def body(rig: Rig) -> None:
        await rig.start("h1", "h2", thin=True)
        rig.world.power_cut("h1")
        await rig.programs["h2"].proceeds(30)
        rig.cluster.power_on("h1")
        await rig.cluster.until("h1 is back", 60, rig.cluster._all_online)
        await rig.use("h1")
        await rig.cluster.until("it is redundant", 120, rig.cluster.redundant)
        await rig.finish()

    run(body, TWO_HOSTS, hardware=Hardware(cached_heads=True))


@simulated()
async def test_head_that_reboots_at_once_serves_its_users_again(rig: Rig) -> None:
    await rig.start("h1", "h2", thin=True)
    rig.world.power_cut("h1")
    rig.cluster.power_on("h1")
    await rig.programs["h2"].proceeds(30)
    assert rig.cluster.attached_on("v") == "h1"
    await rig.finish()


@pytest.mark.parametrize("how", ["paused", "cut-off", "failover"])
@simulated()
async def test_replaced_head_acknowledges_nothing_and_loses_its_use(rig: Rig, how: str) -> None:
    await rig.start("h1", "h2", "h3", thin=True)
    if how == "failover":
        await rig.cluster.do(requests.FailoverVolume(volume="v"))
    else:
        (rig.world.freeze if how == "paused" else rig.world.partition)("h1")
        await rig.head_is("h2")
    await rig.all_proceed(but=("h1",))
    rig.world.thaw("h1")
    rig.world.heal()
    await rig.cluster.until("h1 has let go", 60, lambda: not rig.cluster.stacks("h1"))
    assert rig.programs["h1"].is_dead
    await rig.finish()


@simulated()
async def test_fenced_head_stops_answering_a_user_that_has_not_heard_of_it(rig: Rig) -> None:
    await rig.start("h1", "h2", "h3")
    rig.world.kill_daemon("h3", down_s=30.0)
    await rig.cluster.do(requests.FailoverVolume(volume="v", head="h2"))
    await rig.all_proceed(but=("h1",))
    await rig.finish()


@simulated()
async def test_fenced_head_kills_its_servers_before_any_io_fails(rig: Rig) -> None:
    """A user would pass such an error on to its programs, instead of waiting for the next head."""
    await rig.start("h1", "h2")
    observed = await observe(rig.world.ports("h1").kernel)
    actions = plan_teardown(rig.cluster.state_of("v").id, observed, {}, force=True)
    kinds = [type(action) for action in actions]
    assert HoldLegIo in kinds
    assert kinds.index(HoldLegIo) < kinds.index(EndWriters) < kinds.index(FailLegIo)
    await rig.finish()


@simulated()
async def test_hand_over_waits_for_a_lost_manager(rig: Rig) -> None:
    cluster = rig.cluster
    await rig.start("h1", "h2")
    job = await cluster.start_job(move("h2"))
    async with asyncio.timeout(10):
        while any("vastsky-leg" in name for name in cluster.stacks("h1")):  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    rig.world.power_cut("m")
    await asyncio.sleep(300)
    assert [each.state for each in cluster.members["h2"].local_volumes()] == ["stalled"]
    cluster.power_on("m")
    assert (await cluster.job(job)).state is JobState.DONE
    await rig.all_proceed()
    await rig.finish()


@simulated()
async def test_failed_hand_over_returns_to_the_old_head(rig: Rig) -> None:
    await rig.start("h1", "h2")
    for store in ("s1", "s2", "s3"):
        for network in (0, 1):
            rig.world.network.cut_data("h2", store, network)
    job = await rig.cluster.do(requests.MaintainNode(node=NodeId("h1")), 200)
    assert "v (it did not run on h2: " in job.message
    await rig.head_is("h1")
    await rig.all_proceed()
    await rig.finish()


class _LosesAll(WriteCache):
    def power_cut(self, media: Media, rng: random.Random) -> None:
        class Unlucky(random.Random):
            def random(self) -> float:
                return 0.0

        super().power_cut(media, Unlucky())


def test_hand_over_flushes_what_the_old_head_has_cached() -> None:
    """The only copy is on a disk of the old head. A flush on the next head would not reach it."""

    async def body(rig: Rig) -> None:
        cluster = rig.cluster
        await rig.start(layout=Layout.LINEAR, copies=1, size_bytes=8 * MIB)
        (old,) = _legs(rig)
        new, host = "h2" if old == "h1" else "h1", rig.world.hosts[old]
        host.media[0].cache = _LosesAll()
        await cluster.do(attach(old))
        await host.write("v", 3, 77)
        await cluster.do(move(new))
        await host.flush("v")
        host.media[0].power_cut(random.Random())
        assert await host.read("v", 3) == 77

    run(body, TWO_HOSTS, hardware=Hardware(cached_heads=True))


def test_program_does_not_continue_after_a_failed_flush(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fails(_: object) -> bool:
        return False

    async def body(rig: Rig) -> None:
        await rig.start("h1", "h2")
        monkeypatch.setattr(
            "vastskyd.simulator.kernel.devicemapper.dm.FakeDm._flush", staticmethod(fails)
        )
        await rig.cluster.do(move("h2"))
        await rig.programs["h2"].proceeds()
        assert rig.programs["h1"].is_dead
        await rig.finish()

    run(body)


# --- a user fails ------------------------------------------------------------------------------


async def _queue_write_and_cut_off(rig: Rig, host: str) -> "asyncio.Task[None]":
    rig.world.partition(host)
    queued = rig.cluster.spawn(rig.world.hosts[host].write("v", SPARE, 1_000_000))
    await asyncio.sleep(10)
    assert not queued.done()
    return queued


@pytest.mark.parametrize("head", ["h1", "h3"])
@simulated()
async def test_queued_write_of_a_revoked_user_is_never_executed(rig: Rig, head: str) -> None:
    cluster = rig.cluster
    await rig.start("h2", size_bytes=SIZE)
    await cluster.do(move(head))
    queued = await _queue_write_and_cut_off(rig, "h2")
    await rig.use("h1", also=False)
    assert await cluster.checker.write("h1", "v", SPARE)
    rig.world.heal()
    await cluster.until("h2 is back", 60, cluster._all_online)
    await cluster.do(attach("h2", also=True))
    with pytest.raises(PowerLostError):
        await queued
    assert "use-revoked" in await cluster.events()
    await rig.finish()


@simulated()
async def test_exclusive_attach_waits_for_the_requests_of_a_revoked_user(rig: Rig) -> None:
    """Its last write is still in the head's export server."""
    cluster, delays = rig.cluster, [30.0]
    await rig.start(size_bytes=SIZE)
    await cluster.do(attach("h2"))
    await cluster.do(move("h1"))
    rig.world.hosts["h1"].late = lambda: delays.pop() if delays else 0.0
    write = cluster.spawn(cluster.checker.write("h2", "v", SPARE))
    await asyncio.sleep(0.1)
    rig.world.power_cut("h2")
    await write
    await asyncio.sleep(10)
    await cluster.do(attach("h1"))
    assert await cluster.checker.write("h1", "v", SPARE)
    await asyncio.sleep(30)
    await cluster.checker.read_all("h1", "v")


@simulated()
async def test_resent_write_is_not_overtaken_by_its_first_attempt(rig: Rig) -> None:
    cluster, delays = rig.cluster, [20.0]
    await rig.start()
    for host in ("h1", "h2"):
        await cluster.do(attach(host, also=True))
    rig.world.hosts["h1"].late = lambda: delays.pop() if delays else 0.0
    first = cluster.spawn(cluster.checker.write("h2", "v", 0))
    await asyncio.sleep(0.1)
    rig.world.network.cut_data("h1", "h2", 0)
    assert await first
    assert await cluster.checker.write("h2", "v", 0)
    await asyncio.sleep(30)
    await cluster.checker.read_all("h1", "v")


def test_abandoned_connection_cannot_follow_a_newer_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """The link would resend its writes on it, and nothing would have drained the newer one."""
    connect, abandoned = FakeNbd.connect, []

    async def time_out_once(*arguments):
        monkeypatch.setattr(FakeNbd, "connect", connect)
        abandoned.extend(arguments)
        raise LateError("the kernel has not answered")

    async def scenario(rig: Rig) -> None:
        await rig.start()
        await rig.cluster.do(attach("h1", also=True))
        monkeypatch.setattr(FakeNbd, "connect", time_out_once)
        await rig.cluster.do(attach("h2", also=True))
        assert await rig.cluster.checker.write("h2", "v", 0)
        initiator = abandoned[0]
        (newer,) = await initiator.paths()
        await initiator.disconnect(newer.device)
        with pytest.raises(NotFoundError, match="has no export"):
            await connect(*abandoned)
        assert await rig.cluster.checker.write("h2", "v", 0)
        await rig.cluster.checker.read_all("h1", "v")

    run(scenario)


@simulated()
async def test_status_shows_a_user_that_cannot_reach_the_head(rig: Rig) -> None:
    cluster = rig.cluster
    await rig.start("h1", "h2")
    rig.world.kill_daemon("m", down_s=15.0)
    rig.world.network.cut_data("h1", "h2", 0)
    await rig.all_proceed(within_s=10)  # over the other network, without the manager
    rig.world.network.cut_data("h1", "h2", 1)
    await asyncio.sleep(30)
    view = await cluster.volume("v")
    assert (view.health, "I/O on h2 waits for head h1" in view.message) == ("stalled", True)
    assert (await cluster.status()).health == "critical"
    await rig.programs["h1"].proceeds(2)
    rig.world.heal()
    await rig.all_proceed()
    await rig.finish()


@simulated()
async def test_dead_user_delays_nobody_and_gets_its_device_back(rig: Rig) -> None:
    cluster = rig.cluster
    await rig.start("h1", "h2", "h3")
    rig.world.power_cut("h3")
    await rig.all_proceed(but=("h3",), within_s=1)
    await cluster.do(move("h2"), 30)
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=SIZE), 30)
    assert (await rig.users())["h3"] == "unreachable"
    cluster.power_on("h3")
    await cluster.until("h3 has its device", 30, lambda: device_of(cluster, "h3"))
    rig.world.power_cut("h3")
    assert "h3 is unreachable" in (await ended(rig, detach("h3"))).message
    cluster.power_on("h3")
    await rig.finish()


# --- the volume stalls or fails ----------------------------------------------------------------


@simulated()
async def test_hosts_use_each_others_volumes_while_a_leg_is_held(rig: Rig) -> None:
    cluster = rig.cluster
    await rig.start("h1", "h2", copies=1, layout=Layout.LINEAR, size_bytes=GRAINS * MIB)
    await cluster.do(requests.CreateVolume(name="w", size_bytes=16 * MIB, shared=True, copies=3))
    for host in ("h2", "h1"):
        await cluster.do(attach(host, "w", also=True))
    other = Program(cluster, "h1", range(16), "w", own_reads=True)
    rig.world.partition(_legs(rig)[0])
    await asyncio.sleep(10)
    await other.proceeds(10)
    job = await ended(rig, move("h2"))
    assert job.message == "volume v stays on h1: its writes wait for a leg"
    rig.world.heal()
    await rig.all_proceed()


@simulated(policy=SLOW_COPIES)
async def test_move_during_a_rebuild(rig: Rig) -> None:
    cluster = rig.cluster
    await rig.start("h1", "h2")
    change = await cluster.start_job(requests.SetCopies(volume="v", copies=3))
    await asyncio.sleep(3)
    await cluster.do(move("h2"))
    assert cluster.state().jobs[change.id].state is JobState.RUNNING
    assert (await cluster.job(change)).state is JobState.DONE
    await rig.finish()


@simulated(disk_bytes=160 * MIB)
async def test_full_pool_holds_all_users_and_the_move(rig: Rig) -> None:
    cluster = rig.cluster
    await rig.start(thin=True, size_bytes=512 * MIB, copies=3)
    for host in ("h1", "h2"):
        await cluster.do(attach(host, also=True))

    async def fill(host: str, grains: range) -> None:
        for number in grains:
            assert await cluster.checker.write(host, "v", number)

    fills = [cluster.spawn(fill(f"h{n + 1}", range(n, 200, 2))) for n in range(2)]

    async def is_stalled() -> bool:
        return (await cluster.volume("v")).health == "stalled"

    await cluster.until("the pool is full", 120, is_stalled)
    await asyncio.sleep(30)
    assert "its writes wait for space in its pool" in (await ended(rig, move("h2"))).message
    for name in ("t1", "t2", "t3"):
        await cluster.join(name, Role.STORAGE, disks=1, disk_bytes=512 * MIB)
    await asyncio.wait_for(asyncio.gather(*fills), 300)
    await cluster.do(move("h2"))
    await cluster.checker.read_all("h1", "v")


@pytest.mark.parametrize("host", ["h1", "h2"], ids=["head", "user"])
@simulated()
async def test_errors_of_the_volume_reach_its_programs(rig: Rig, host: str) -> None:
    cluster = rig.cluster
    await rig.start(copies=1, layout=Layout.LINEAR, size_bytes=8 * MIB)
    for each in ("h1", "h2"):
        await cluster.do(attach(each, also=True))
    media = rig.world.hosts[_legs(rig)[0]].media[0]
    media.failed = True
    write = asyncio.ensure_future(rig.world.hosts[host].write("v", 0, 1))
    await cluster.until("the write ends", 120, write.done)
    assert isinstance(write.exception(), IoError)


@pytest.mark.parametrize("kind", ["linear", "raid1"])
@simulated()
async def test_read_ahead_that_a_suspended_leg_fails_is_not_an_error(rig: Rig, kind: str) -> None:
    """The fake has no read-ahead, so the test fails the link's path as the kernel would."""
    await rig.start("h1", "h2", **KINDS[kind])
    kernel = rig.world.hosts["h1"].kernel
    (link,) = device_of(rig.cluster, "h1").below()
    legs = [each for each in kernel.blocks.values() if LegName.parse(getattr(each, "uuid", ""))]
    failures = []

    async def read_ahead() -> None:
        while True:
            if any(leg.suspended for leg in legs) and not link.table.failed:
                link.table.failed[link.table.paths[0].name] = None
                failures.append(rig.world.now_s())
                kernel.notify()
            await asyncio.sleep(0.01)

    reading = asyncio.create_task(read_ahead())
    for _ in range(2):
        rig.world.partition("s1", "s2", "s3")
        await asyncio.sleep(10)
        rig.world.heal()
        await rig.all_proceed()
    reading.cancel()
    assert len(failures) >= 2
    await rig.finish()


# --- the database is lost ----------------------------------------------------------------------


@pytest.mark.default_cases("0.05")
@pytest.mark.parametrize("moving_s", [None, 0.0, 0.05, 0.2, 0.5])
@simulated()
async def test_uses_survive_a_rebuild_of_the_database(rig: Rig, moving_s: float | None) -> None:
    await rig.start("h1", "h2", "h3", thin=True)
    if moving_s is not None:
        await rig.cluster.start_job(move("h2"))
        await asyncio.sleep(moving_s)
    await lose(rig.cluster)
    await recover(rig.cluster)
    await rig.all_proceed()
    await rig.cluster.do(move("h3"))
    await rig.all_proceed()
    await rig.finish()


@simulated()
async def test_rebuild_keeps_a_missing_user_and_revives_no_revoked_one(rig: Rig) -> None:
    cluster = rig.cluster
    await rig.start("h2", size_bytes=SIZE)
    await cluster.do(move("h1"))
    queued = await _queue_write_and_cut_off(rig, "h2")
    await rig.use("h1", also=False)
    await rig.use("h3")
    assert await cluster.checker.write("h1", "v", SPARE)
    rig.world.kill_daemon("h3", down_s=200.0)
    await lose(cluster)
    rig.world.heal()
    await recover(cluster, without=("h3",))
    with pytest.raises(PowerLostError):
        await asyncio.wait_for(queued, 60)
    await rig.all_proceed(but=("h2",))
    assert await rig.users() == {"h1": "attached", "h3": "unreachable"}
    await cluster.checker.read_all("h1", "v")


# --- shutdown ----------------------------------------------------------------------------------


async def _let_go(rig: Rig, host: str) -> list[str]:
    """Runs the shutdown of a host whose vastskyd has stopped. Returns the devices that remain."""
    rig.world.restart_s, began_s = None, rig.world.now_s()
    rig.world.kill_daemon(host)
    ports = rig.world.ports(host)
    await HeadShutdown(ports.kernel, ports.clock).run()
    assert rig.world.now_s() - began_s < GENTLY_S
    return [name for name in rig.cluster.stacks(host) if not is_abandoned(name)]


@simulated()
async def test_head_shuts_down_while_another_host_writes(rig: Rig) -> None:
    await rig.start("h1", "h2", thin=True)
    await rig.programs["h1"].stop()
    assert await _let_go(rig, "h1") == []
    rig.world.power_cut("h1")
    await rig.programs["h2"].proceeds(30)


@pytest.mark.parametrize("has_path", [True, False])
@simulated()
async def test_user_shuts_down_with_an_open_device(rig: Rig, has_path: bool) -> None:
    await rig.start("h1", "h2")
    if has_path:
        assert "vastsky-volume-v" in await _let_go(rig, "h2")
        await rig.all_proceed()
        return
    rig.world.partition("h2")
    await asyncio.sleep(5)
    assert await _let_go(rig, "h2") == []
    await rig.programs["h2"].stop()
    assert rig.programs["h2"].is_dead
