"""Lets random events overlap on a group. Its database must return with all acknowledged writes,
and `watched_members` checks that it never starts without its followers."""

import asyncio
import random
from contextlib import suppress

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.groups import (
    MEMBERS,
    array_fault,
    assert_settled,
    group_head,
    start_group,
    watched_members,  # noqa: F401
)
from tests.sim.fixtures.hosts import maintain
from tests.sim.fixtures.moves import HEADS, NETWORK, SOURCE, STANDBY, three_hosts
from tests.sim.served import kernel_of, steps_on
from tests.sim.shapes import simulate
from tests.tiers import long_except
from vastskyd.manager.rules.attachment import failback
from vastskyd.model.api import requests
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import VolumeId
from vastskyd.model.record import Record
from vastskyd.simulator.faults import Fault, FaultKind

EVENTS = 10
KINDS = (
    "move", "failover", "maintenance", "crash", "restart", "cable", "shell", "service", "array",
    "reattach",
)  # fmt: skip


class Storm:
    """Each event ends after a random time. Only one host is without power at a time."""

    def __init__(self, cluster: SimCluster, seed: int) -> None:
        self._cluster, self._rng = cluster, random.Random(seed)

    async def run(self) -> None:
        tasks = []
        for _ in range(EVENTS):
            rng, owner = self._rng, self._cluster.owner("v") or SOURCE
            kind, host = rng.choice(KINDS), rng.choice((owner, owner, *HEADS))
            lasts_s = rng.choice((1, 10, 50, 100))
            tasks.append(self._cluster.spawn(self._event(kind, host, lasts_s)))
            await asyncio.sleep(rng.choice((0.1, 1, 4, 15, 40)))
            await self._cluster.until("there is a manager", 120, self._has_manager)
        await asyncio.gather(*tasks)

    async def _has_manager(self) -> bool:
        with suppress(VastskyError):
            return bool(await self._cluster.status())
        return False

    async def _try(self, request: Record) -> None:
        with suppress(VastskyError):  # the other events are good reasons for a refusal
            await self._cluster.ask(request)

    async def _event(self, kind: str, host: str, lasts_s: float) -> None:
        cluster, world, rng = self._cluster, self._cluster.world, self._rng
        kernel, is_whole = kernel_of(cluster, host), all(h.powered for h in world.hosts.values())
        match kind:
            case "move":
                await self._try(requests.MoveVolume(volume="v", head=rng.choice(HEADS)))
            case "failover":
                await self._try(requests.FailoverVolume(volume="v"))
            case "reattach":
                await self._try(requests.DetachVolume(volume="v"))
                await asyncio.sleep(lasts_s / 10)
                await self._try(requests.AttachVolume(volume="v", head=host))
            case "maintenance":
                await self._try(maintain(host))
                await asyncio.sleep(lasts_s)
                await self._try(requests.ResumeNode(node=host))
            case "crash" if is_whole:
                world.power_cut(host)
                await asyncio.sleep(lasts_s)
                cluster.power_on(host)
                kernel_of(cluster, host).networks = (NETWORK,)
            case "restart" if is_whole:
                world.kill_daemon(host, min(lasts_s, 10))
            case "cable":
                kernel.without_carrier.add(NETWORK)
                await asyncio.sleep(lasts_s)
                kernel.without_carrier.clear()
            case "shell":
                (programs := steps_on(cluster, host, "wal").programs).append("bash")
                await asyncio.sleep(lasts_s)
                programs.clear()
            case "service":
                name = rng.choice(MEMBERS[:2])
                kernel.unservable.add(cluster.state_of(name).id)
                steps_on(cluster, host, name).running = False
                await asyncio.sleep(lasts_s)
                kernel.unservable.clear()
            case "array":
                array_fault(cluster, host, rng.choice(MEMBERS), Fault(FaultKind.FAIL))
                await asyncio.sleep(lasts_s)
                world.plan.clear()


async def keep_writing(cluster: SimCluster, database: VolumeId) -> None:
    """Writes to all members on each head that runs the database, even on a fenced one."""
    for number in range(10_000):
        for host in HEADS:
            steps = kernel_of(cluster, host).steps.get(database)
            if cluster.world.hosts[host].powered and steps and steps.running:
                for name in MEMBERS:
                    cluster.spawn(cluster.checker.write(host, name, 1 + number % 4))
        await asyncio.sleep(3)


@pytest.mark.parametrize("seed", long_except(range(1, 25), 1))
def test_database_returns_with_its_writes(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """With odd seeds it also fails back, soon enough to meet the other events."""
    monkeypatch.setattr(failback, "WAITS_S", (2.0, 5.0, 10.0))

    async def scenario(cluster: SimCluster) -> None:
        await start_group(cluster, f"--standby {SOURCE} {STANDBY}")
        await cluster.ask(requests.SetFailback(volume="v", failback=bool(seed % 2)))
        for host in HEADS:
            kernel_of(cluster, host).service_stop_s = seed % 3 * 4
        writer = cluster.spawn(keep_writing(cluster, cluster.state_of("v").id))
        await Storm(cluster, seed).run()
        await cluster.ask(requests.SetFailback(volume="v", failback=False))
        await asyncio.sleep(60)
        if not cluster.owner("v"):  # a detach has outlasted the attach that followed it
            assert not any(map(cluster.owner, MEMBERS))
            await cluster.attach("v", SOURCE)
        await cluster.until("the database runs", 200, lambda: group_head(cluster))
        writer.cancel()
        await assert_settled(cluster, group_head(cluster))

    simulate(scenario, lambda: three_hosts(seed))
