"""What systemd's watchdog goes by: a role that does not get on is known, one that waits is not one.
In virtual time."""

import asyncio
import logging
from itertools import pairwise
from typing import cast

import pytest

from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures.storage_host import Store, spec
from tests.sim.fixtures.storage_host import sim as storage_sim
from tests.sim.fixtures.volumes import LIMIT_S, attached
from tests.sim.shapes import simulated
from vastskyd import program
from vastskyd.kernel.clock import SystemClock
from vastskyd.model.api.views import LocalView
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import ExportServerSpec, StorageDesiredState
from vastskyd.node.daemon import Host
from vastskyd.ports.transport import ExportServer
from vastskyd.ports.watchdog import STEP_MAX_S, Watchdog
from vastskyd.simulator import loop

AWAY_S = 1200.0


class LoopClock(SystemClock):
    """Of the virtual loop that runs."""

    def monotonic_s(self) -> float:
        return asyncio.get_running_loop().time()


async def watched(cluster: SimCluster, for_s: float) -> set[str]:
    """Whatever was held for stuck meanwhile, as host/loop."""
    found: set[str] = set()
    for _ in range(int(for_s)):
        for name, member in cluster.members.items():
            found |= {f"{name}/{each}" for each in member.progress.stuck()}
        await asyncio.sleep(1)
    return found


@simulated(lambda: SimCluster(1, APART))
async def test_waiting_for_the_network_or_a_peer_is_not_stuck(cluster: SimCluster) -> None:
    await attached(cluster)
    everybody = [*cluster.world.hosts]
    cluster.world.partition(cluster.manager)
    assert await watched(cluster, AWAY_S) == set()
    cluster.world.heal()
    cluster.world.power_cut("s1")
    assert await watched(cluster, AWAY_S) == set()
    assert set(cluster.members) == set(everybody)


@simulated(lambda: SimCluster(1, APART))
async def test_only_the_role_whose_iteration_hangs_is_stuck(cluster: SimCluster) -> None:
    await attached(cluster)
    storage = cluster.members["s1"]._storage
    assert storage is not None

    async def never() -> None:
        await asyncio.Event().wait()

    storage._disks.activity = never  # type: ignore[assignment,method-assign]
    await asyncio.sleep(10)
    assert await watched(cluster, STEP_MAX_S - 20) == set()
    assert await watched(cluster, 60) == {"s1/storage"}
    assert cluster.members["s1"].progress.stuck()["storage"] > STEP_MAX_S


@simulated(lambda: SimCluster(1, APART))
async def test_manager_whose_iteration_hangs_is_stuck(cluster: SimCluster) -> None:
    keeper = cluster.members[cluster.manager].manager
    assert keeper is not None
    manager = keeper._current
    await manager._polls._pass_done.acquire()  # type: ignore[union-attr]
    assert await watched(cluster, STEP_MAX_S + 30) == {f"{cluster.manager}/manager"}


def test_slow_steps_count_as_progress() -> None:
    """Every export server has to be stopped the hard way, and there are more than fit the bound."""

    async def body(store: Store) -> None:
        async def slow(_: ExportServer) -> None:
            await asyncio.sleep(45)
            raise DeviceError("it does not stop")

        store.ports.exports.ensure_server = slow  # type: ignore[method-assign,assignment]
        servers = tuple(
            ExportServerSpec(
                head=NodeId(f"head{number}"), port=10900 + number, addresses=("10.0.0.9",),
                encryption=Encryption.NONE,
            )
            for number in range(20)
        )  # fmt: skip
        progress, began_s = Watchdog(LoopClock()), asyncio.get_running_loop().time()
        store.role._exporter.servers._exports = progress.watch(store.role._exports)
        extents = tuple(spec(head=each.head) for each in servers)

        async def converge() -> None:
            with progress.loop("storage"):
                await store.role.converge(StorageDesiredState(extents=extents, servers=servers), 1)

        turn = asyncio.create_task(converge())
        while not turn.done():
            assert progress.stuck() == {}
            await asyncio.sleep(1)
        await turn
        assert asyncio.get_running_loop().time() - began_s > 2 * STEP_MAX_S

    storage_sim(body)


def test_finished_loop_is_not_watched() -> None:
    async def main() -> None:
        progress = Watchdog(LoopClock())
        with progress.loop("one"):
            await asyncio.sleep(STEP_MAX_S + 1)
            assert progress.stuck() == {"one": STEP_MAX_S + 1}
            progress.alive()
            assert progress.stuck() == {}
        await asyncio.sleep(STEP_MAX_S + 1)
        assert progress.stuck() == {}

    loop.run(main(), LIMIT_S)


class OneLoop:
    """A host of which one loop works, as long as `works`."""

    def __init__(self) -> None:
        self.progress = Watchdog(LoopClock())
        self.works = True

    async def run(self) -> None:
        with self.progress.loop("storage"):
            while True:
                if self.works:
                    self.progress.alive()
                await asyncio.sleep(1)

    def stuck(self) -> dict[str, float]:
        return self.progress.stuck()

    def is_fenced_if_hung(self) -> bool:
        return False

    def local(self) -> LocalView:
        return LocalView(version="1", node="", cluster_name="", roles=(), connected=False)


@pytest.mark.parametrize(("limit", "expected"), [("30000000", [10, 30]), ("", [])])
def test_the_watchdog_is_shorter_while_a_hang_would_cost_a_fence(
    monkeypatch: pytest.MonkeyPatch, limit: str, expected: list[int]
) -> None:
    monkeypatch.setenv("WATCHDOG_USEC", limit)
    told: list[str] = []

    async def main() -> None:
        now_s, host = asyncio.get_running_loop().time, OneLoop()
        monkeypatch.setattr(program, "notify", told.append)
        monkeypatch.setattr(host, "is_fenced_if_hung", lambda: 15 < now_s() < 50)
        task = asyncio.create_task(program._keep_watchdog(cast(Host, host)))
        await asyncio.sleep(100)
        task.cancel()

    loop.run(main(), LIMIT_S)
    limits = [each for each in told if each.startswith("WATCHDOG_USEC")]
    assert limits == [f"WATCHDOG_USEC={each}000000" for each in expected]


def test_stuck_host_stops_notifying_systemd(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("WATCHDOG_USEC", "30000000")
    told: list[tuple[float, str]] = []

    async def main() -> None:
        now_s = asyncio.get_running_loop().time
        monkeypatch.setattr(program, "notify", lambda state: told.append((now_s(), state)))
        host = OneLoop()
        tasks = [
            asyncio.create_task(host.run()),
            asyncio.create_task(program._keep_watchdog(cast(Host, host))),
        ]
        await asyncio.sleep(100)
        host.works = False
        await asyncio.sleep(STEP_MAX_S + 100)
        host.works = True
        await asyncio.sleep(100)
        for task in tasks:
            task.cancel()

    loop.run(main(), LIMIT_S)
    alive_s = [at_s for at_s, state in told if "WATCHDOG=1" in state]
    gaps = {a: b - a for a, b in pairwise(alive_s) if b - a > 11}
    assert len(gaps) == 1
    ((last_s, gap_s),) = gaps.items()
    assert 100 + STEP_MAX_S - 11 < last_s <= 100 + STEP_MAX_S
    assert gap_s > 30  # by then systemd has ended it
    assert "STATUS=stuck: storage" in {state for _, state in told}
    said = [r.getMessage() for r in caplog.records if r.levelno == logging.CRITICAL]
    assert len(said) == 1
    assert said[0].startswith("storage: hung for 30")
