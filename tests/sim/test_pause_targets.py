"""Limits the longest write after each common event of docs/reference/failures.md."""

import asyncio
from collections.abc import Awaitable, Callable
from itertools import cycle, islice

import pytest
from msgspec.structs import replace

from tests.sim.cluster import TUNING
from tests.sim.fixtures.hosts import maintain
from tests.sim.fixtures.pauses import KINDS, SHAPE, Writers, measure
from tests.sim.shapes import all_roles
from tests.tiers import long_except
from vastskyd.model.cluster.records import Layout
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB
from vastskyd.simulator.cluster import with_default_managers
from vastskyd.simulator.loop import EPOCH_S

NO_PAUSE_S = 0.1
MIRRORED = [kind for kind in KINDS if kind != "raid5"]
FEW = ("two", "raid5")
sizes = pytest.mark.parametrize("volumes", long_except([len(FEW), len(KINDS), 50], len(FEW)))


def on_volumes(volumes: int, body: Callable[[Writers], Awaitable[None]], **options: object) -> None:
    kinds = list(islice(cycle(dict.fromkeys((*FEW, *KINDS))), volumes))
    options.setdefault("shape", with_default_managers(SHAPE))
    measure(body, kinds, disk_bytes=16 * GIB, **options)  # type: ignore[arg-type]


async def shut_down(writers: Writers, host: str) -> float:
    """Returns how long the host has waited for the heads."""
    cluster, began_s = writers.cluster, writers.cluster.world.now_s()
    cluster.world.hosts[host].kernel.is_shutting_down = True
    await cluster.world.daemons[host].door.spawn(cluster.members[host].departure.finish())
    cluster.world.power_cut(host)
    return cluster.world.now_s() - began_s


@sizes
def test_restart_of_any_daemon(volumes: int) -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        for host in ("h1", "s1", "m"):
            writers.cluster.world.kill_daemon(host)
            await asyncio.sleep(4)
        assert writers.longest_s() < NO_PAUSE_S
        assert not await writers.lost_legs()

    on_volumes(volumes, body)


@sizes
@pytest.mark.parametrize(
    ("host", "managers"), long_except([("n1", 1), ("n3", 1), ("n1", 3), ("n3", 3)], ("n1", 1))
)
def test_planned_reboot(volumes: int, host: str, managers: int) -> None:
    """n1 is the leader."""

    async def body(writers: Writers) -> None:
        await writers.start(pause_s=0.1 if volumes < 50 else 0.5)
        assert await shut_down(writers, host) < 3
        await asyncio.sleep(10)
        assert writers.longest_s() < NO_PAUSE_S
        if volumes < 50:
            writers.cluster.power_on(host)
            await writers.verify()

    on_volumes(volumes, body, shape=all_roles(3, disks=1, managers=managers), head="n2")


@sizes
def test_crash_of_a_storage_host(volumes: int) -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        writers.cluster.world.power_cut(writers.hosts_of("two-0")[0])
        await asyncio.sleep(10)
        assert 3 < writers.longest_s(*MIRRORED) < 4
        assert writers.longest_s("raid5") < 7

    on_volumes(volumes, body)


@sizes
def test_disk_that_disappears(volumes: int) -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        host = writers.cluster.world.hosts[writers.hosts_of("two-0")[0]]
        host.pull(host.media[0].serial)
        await asyncio.sleep(10)
        assert await writers.lost_legs()
        assert writers.longest_s() < 1

    on_volumes(volumes, body)


@sizes
@pytest.mark.parametrize("latency_s", long_except([1.4, 2.5, 5, 7, 600], 600))
def test_slow_or_hung_disk(volumes: int, latency_s: float) -> None:
    async def body(writers: Writers) -> None:
        await writers.start(pause_s=2)
        writers.slow_down(latency_s, writers.hosts_of("two-0")[0])
        await asyncio.sleep(45)
        assert writers.longest_s() < 30

    on_volumes(volumes, body)


@sizes
def test_failover_while_a_disk_hangs(volumes: int) -> None:
    async def body(writers: Writers) -> None:
        assert await writers.fail_over("h2", lambda: writers.slow_down(600, "s1")) < 20

    on_volumes(volumes, body)


@pytest.mark.long
def test_reboot_of_a_host_that_is_already_in_maintenance() -> None:
    async def body(writers: Writers) -> None:
        await writers.cluster.do(maintain("n1"))
        await writers.start()
        await shut_down(writers, "n1")
        await asyncio.sleep(10)
        assert writers.longest_s() < NO_PAUSE_S
        writers.cluster.power_on("n1")
        await writers.verify()

    measure(body, ["two"], shape=all_roles(2, disks=1), head="n2")


def test_shutdown_keeps_the_last_working_leg() -> None:
    async def body(writers: Writers) -> None:
        cluster, (departs, fails) = writers.cluster, writers.hosts_of("two-0")
        await writers.start()
        cluster.world.power_cut(fails)
        await asyncio.sleep(2)
        await cluster.ask(maintain(departs, shutting_down=True))
        await asyncio.sleep(5)
        assert writers.longest_s() < 7
        assert (await cluster.volume("two-0")).health == "degraded"

    measure(body, ["two"])


@pytest.mark.long
def test_legs_return_if_the_host_does_not_shut_down() -> None:
    async def body(writers: Writers) -> None:
        await writers.start()
        await writers.cluster.ask(maintain("s1", shutting_down=True))
        await writers.cluster.until("dropped", 2, writers.lost_legs)
        await writers.cluster.until("back", 70, lambda: writers.cluster.redundant("three-0"))

    measure(body, ["three"])


@pytest.mark.parametrize(
    ("kind", "fault"), long_except([("two", "daemon"), ("raid5", "host")], ("two", "daemon"))
)
def test_short_outage_costs_no_leg(kind: str, fault: str) -> None:
    """A host whose kernel answers gets the whole timeout, and the setting applies in any case."""

    async def body(writers: Writers) -> None:
        cluster, host = writers.cluster, writers.hosts_of(f"{kind}-0")[0]
        await writers.start()
        if fault == "daemon":
            cluster.world.kill_daemon(host, down_s=2)
            cluster.world.hosts[host].kill_export_server(NodeId("h1"))
        else:
            cluster.world.freeze(host)
            await asyncio.sleep(20)
            cluster.world.thaw(host)
        await asyncio.sleep(15)
        assert writers.longest_s() > 2.5
        (segment,) = cluster.state_of(f"{kind}-0").segments
        assert all(leg.since_s < EPOCH_S + 3 for leg in segment.legs)

    measure(body, [kind], tuning=replace(TUNING, leg_timeout_s=5, parity_leg_timeout_s=30))


@pytest.mark.long
def test_single_copy_waits_for_a_silent_host_as_long_as_for_any() -> None:
    async def body(writers: Writers) -> None:
        name = await writers.add("two", copies=1, layout=Layout.LINEAR)
        await writers.start()
        writers.cluster.world.partition(*writers.hosts_of(name))
        await asyncio.sleep(5.5)
        writers.cluster.world.heal()
        await asyncio.sleep(3)
        assert 5 < writers.longest_s() < 7

    measure(body, [])
