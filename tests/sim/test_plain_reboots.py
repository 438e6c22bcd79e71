"""Shutdowns without maintenance, on three hosts that are all managers."""

import asyncio
import logging
from collections.abc import Sequence
from itertools import cycle, islice
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from tests.sim.cluster import TUNING, SimCluster
from tests.sim.fixtures.hosts import SlowStep, begin_shutdown, maintain, shut_down
from tests.sim.fixtures.managers import leader
from tests.sim.fixtures.pauses import KINDS, Writers
from tests.sim.fixtures.reboots import HOSTS, device, is_on, on_three, resign, set_standby
from tests.sim.served import mounted, steps_on
from tests.tiers import long_except
from vastskyd.head.blocked_volumes import BLOCKED_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.node.shutdown.departure import REPEAT_S, STALLED_S

PAUSE_S = 4.0
UNSHARED = [kind for kind in KINDS if kind != "shared"]


@pytest.mark.parametrize("host", long_except(["n1", "n3"], "n1"))
def test_a_service_moves_while_another_volumes_user_is_stopping(
    host: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        others = set(HOSTS) - {host}
        await mounted(cluster, host, units=())
        await set_standby(writers, "n2")
        (slow := device(cluster, host, "two-0")).open("a slow program")
        caplog.clear()
        begin_shutdown(cluster, host)
        await cluster.until(
            "served", PAUSE_S, lambda: any(steps_on(cluster, h).reachable for h in others)
        )
        assert leader(cluster) != host
        for grain in range(12):
            assert await cluster.checker.write(host, "two-0", grain)
            await asyncio.sleep(5)
        slow.close("a slow program")
        await cluster.until("it follows", REPEAT_S + PAUSE_S, lambda: is_on(cluster, "two-0", "n2"))
        await shut_down(cluster, [host], reboots=True)
        assert [job.kind for job in cluster.state().jobs.values()].count(JobKind.MAINTAIN) == 1
        assert not [each.message for each in caplog.records if each.levelno >= logging.ERROR]
        assert {"node-unreachable", "maintenance-ended"}.isdisjoint(await cluster.events())
        cluster.power_on(host)
        await writers.verify("n2")

    on_three(body, ["two"], host)


def test_a_move_to_a_former_head_logs_no_error(caplog: pytest.LogCaptureFixture) -> None:
    """The departing host has stopped its export server for that head."""

    async def body(writers: Writers, cluster: SimCluster) -> None:
        await set_standby(writers, "n3", "n2")
        await cluster.ask(requests.MaintainNode(node="n2"))
        await cluster.until("it moves", 30, lambda: is_on(cluster, "three-0", "n3"))
        await cluster.ask(requests.ResumeNode(node="n2"))
        await asyncio.sleep(30)
        caplog.clear()
        begin_shutdown(cluster, "n3")
        await cluster.until("it returns", PAUSE_S, lambda: is_on(cluster, "three-0", "n2"))
        assert "no export server" not in caplog.text
        assert not [each.message for each in caplog.records if each.levelno >= logging.ERROR]

    on_three(body, ["three"], "n2")


@pytest.mark.parametrize("count", long_except([4, 2 * len(UNSHARED)], 4))
def test_idle_volumes_have_moved_when_the_daemon_exits(count: int) -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        await set_standby(writers, "n2")
        for name in writers.names:
            assert await cluster.checker.write("n1", name, 0)
        cluster.world.plan = SlowStep("n1", "exports.ensure_server")  # systemd is busy
        begin_shutdown(cluster, "n1")
        began_s = cluster.world.now_s()
        await cluster.members["n1"].departure.finish()
        assert cluster.world.now_s() - began_s < PAUSE_S
        for name in writers.names:
            assert is_on(cluster, name, "n2")
            await cluster.checker.read_all("n2", name)

    on_three(body, list(islice(cycle(UNSHARED), count)), "n1")


@pytest.mark.parametrize("leaves", long_except([True, False], True))
def test_an_attach_unit_detaches_its_volume_before_any_move(leaves: bool) -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        await set_standby(writers, "n3")
        await cluster.ask(requests.SetStandby(volume="two-2", heads=()))
        cluster.members["n2"].departure.unit_volumes = ["two-0", "two-2", "deleted"]
        begin_shutdown(cluster, "n2")
        await asyncio.sleep(PAUSE_S)
        assert is_on(cluster, "two-0", "n2")
        if leaves:
            await cluster.do(requests.DetachVolume(volume="two-0"))
        else:
            await cluster.members["n2"].departure.finish()
        await cluster.until("others move", PAUSE_S, lambda: is_on(cluster, "two-1", "n3"))

    on_three(body, ["two"] * 3, "n2", compared=False)


def test_volumes_move_before_the_managers_lose_their_majority() -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        await set_standby(writers, "n2")
        await shut_down(cluster, ["n3", "n1"], reboots=True)
        async with asyncio.timeout(1):
            assert await cluster.checker.write("n2", "three-0", 0)

    on_three(body, ["three"], "n1")


@pytest.mark.parametrize("kinds", long_except([["three"], [*KINDS]], ["three"]))
def test_other_heads_do_not_notice_the_leaders_reboot(kinds: Sequence[str]) -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        await writers.start(pause_s=0.2)
        await shut_down(cluster, ["n1"], reboots=True)
        await asyncio.sleep(8)
        assert await writers.lost_legs()
        assert writers.longest_s() < 0.5

    on_three(body, kinds, "n2")


def test_a_service_that_cannot_move_is_not_restarted(caplog: pytest.LogCaptureFixture) -> None:
    async def body(_: Writers, cluster: SimCluster) -> None:
        await mounted(cluster, "n2", units=())
        await cluster.ask(requests.SetStandby(volume="v", heads=()))
        begin_shutdown(cluster, "n2")
        await asyncio.sleep(12)
        assert "destructive" not in caplog.text

    on_three(body, [], "n2")


def test_a_first_report_to_a_new_leader_is_no_return(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(_: Writers, cluster: SimCluster) -> None:
        with monkeypatch.context() as slow:
            slow.setattr(cluster.members["n1"]._agent, "_report", AsyncMock(return_value=False))
            await resign(cluster)
            notice = cluster.spawn(cluster.ask(maintain("n1", shutting_down=True), by="n1"))
            await asyncio.sleep(3)
        cluster.members["n1"]._agent.session_up()
        await notice
        await asyncio.sleep(3)
        assert cluster.state().node("n1").maintenance

    on_three(body, [], "n2")


@pytest.mark.parametrize("apart_s", long_except([0, 0.2, 0.5, 1, 2], 0))
def test_all_hosts_shut_down_together(apart_s: float) -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        async def stop(number: int) -> None:
            await asyncio.sleep(number * apart_s)
            async with asyncio.timeout(2 * STALLED_S):
                await shut_down(cluster, [HOSTS[number]], reboots=True)

        await set_standby(writers, *HOSTS)
        for name in writers.names:
            assert await cluster.checker.write("n1", name, 0)
        await asyncio.gather(*map(stop, range(3)))
        for host in HOSTS:
            cluster.power_on(host)
        await asyncio.sleep(10)
        for name in writers.names:
            await cluster.until("redundant", 120, lambda n=name: cluster.redundant(n))
            await cluster.checker.read_all(cluster.attached_on(name), name)

    on_three(body, ["two", "raid5"], "n1")


@pytest.mark.parametrize("open_s", long_except([0, 3], 3))
def test_a_joint_shutdown_costs_no_resync(open_s: float) -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        for name in writers.names:
            assert await cluster.checker.write("n2", name, 0)
            device(cluster, "n2", name).open("a program")
        begin_shutdown(cluster, "n2")
        others = asyncio.gather(
            shut_down(cluster, ["n1"], reboots=True), shut_down(cluster, ["n3"], reboots=True)
        )
        await asyncio.sleep(open_s)
        for name in writers.names:
            device(cluster, "n2", name).close("a program")
        await asyncio.sleep(1.5 * open_s)
        await asyncio.gather(others, shut_down(cluster, ["n2"], reboots=True))
        for host in HOSTS:
            cluster.power_on(host)
        await asyncio.sleep(10)
        await writers.verify()
        assert not await writers.lost_legs()

    on_three(body, ["cached", "raid5"], "n2")


def test_a_slow_head_outlasts_another_host_that_shuts_down() -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        await writers.start()
        device(cluster, "n2", "three-0").open("a slow program")
        begin_shutdown(cluster, "n2")
        await shut_down(cluster, ["n1"], reboots=True)
        await asyncio.sleep(8)
        assert writers.longest_s() < 0.5

    on_three(body, ["three"], "n2")


# --- blocked volumes ------------------------------------------------------------------------


async def block(cluster: SimCluster, host: str, name: str) -> asyncio.Task[bool]:
    """Isolates the host, and returns a write that waits there."""
    assert await cluster.checker.write(host, name, 0)
    cluster.world.partition(host)
    return cluster.spawn(cluster.checker.write(host, name, 1))


@pytest.mark.parametrize("restarts", [False, True], ids=["guided", "no-desired-state"])
@pytest.mark.parametrize("kind", long_except([*KINDS, "use"], "two"))
def test_an_isolated_head_fails_its_held_writes(kind: str, restarts: bool) -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        (name,) = writers.names
        if kind == "use":
            await cluster.do(requests.AttachVolume(volume=name, head="n1", also=True))
        write = await block(cluster, "n1", name)
        if restarts:
            cluster.world.kill_daemon("n1")
        await asyncio.sleep(15)
        begin_shutdown(cluster, "n1")
        await asyncio.sleep(BLOCKED_S)
        assert not write.done()
        assert not await asyncio.wait_for(write, 10)
        await cluster.until("removed", 5, lambda: device(cluster, "n1", name) is None)
        await asyncio.wait_for(shut_down(cluster, ["n1"], reboots=True), 5)
        cluster.world.heal()
        cluster.power_on("n1")
        await asyncio.sleep(10)
        await writers.verify()

    on_three(body, ["shared" if kind == "use" else kind], "n2" if kind == "use" else "n1")


def test_a_volume_that_was_given_up_is_neither_assembled_nor_detached_cleanly() -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        write = await block(cluster, "n1", "two-0")
        begin_shutdown(cluster, "n1")
        assert not await asyncio.wait_for(write, 2 * BLOCKED_S)
        cluster.world.heal()
        await asyncio.sleep(10)
        assert device(cluster, "n1", "two-0") is None
        await set_standby(writers, "n2")
        await asyncio.sleep(5)
        assert "volume-detached" not in await cluster.events()
        await shut_down(cluster, ["n1"], reboots=True)
        await cluster.until("it fails over", 20, lambda: is_on(cluster, "two-0", "n2"))
        await cluster.checker.read_all("n2", "two-0")

    on_three(body, ["two"], "n1")


def test_short_outages_during_a_shutdown_fail_no_write() -> None:
    async def body(_: Writers, cluster: SimCluster) -> None:
        begin_shutdown(cluster, "n1")
        for _outage in range(2):
            write = await block(cluster, "n1", "three-0")
            await asyncio.sleep(20)
            cluster.world.heal()
            assert await write
            await asyncio.sleep(15)

    on_three(body, ["three"], "n1")


@pytest.mark.long
def test_a_shutdown_respects_a_long_leg_timeout() -> None:
    async def body(writers: Writers, cluster: SimCluster) -> None:
        await writers.start()
        begin_shutdown(cluster, "n2")
        cluster.world.power_cut("n3")
        await asyncio.sleep(80)
        assert BLOCKED_S < writers.longest_s() < 79

    on_three(body, ["three"], "n2", tuning=replace(TUNING, leg_timeout_s=100))
