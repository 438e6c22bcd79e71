"""An hour in which managers are lost one after the other, and volumes are made, moved and
repaired."""

import asyncio
import contextlib
import random

import pytest

from tests.sim import runs
from tests.sim.cluster import THREE_MANAGERS, SimCluster
from tests.sim.storm import GRAINS, carry_out, next_request
from vastskyd.model.api import requests
from vastskyd.model.errors import VastskyError
from vastskyd.model.units import MIB

HOUR_S = 3600.0
UNDECIDED_MOST_S = 10.0
NAMES = ("v", "w")
KEEPERS = ("s1", "s2", "s3")


async def lose_managers(cluster: SimCluster, rng: random.Random) -> None:
    """One at a time, and mostly the one that leads."""
    world = cluster.world
    while True:
        await asyncio.sleep(rng.uniform(5, 40))
        leader = world.shared.leader
        name = rng.choice((leader, leader, *cluster.managers))
        lasts_s = rng.choice((1.0, 3.0, 8.0, 60.0))
        match rng.randrange(4):
            case 0:
                world.power_cut(name)
            case 1:
                world.freeze(name)
            case 2:
                world.partition(name)
            case _:
                world.kill_daemon(name, lasts_s)
        await asyncio.sleep(lasts_s)
        world.heal()
        world.thaw(name)
        cluster.power_on(name)


async def lose_copies(cluster: SimCluster, rng: random.Random) -> None:
    while True:
        await asyncio.sleep(rng.uniform(60, 400))
        name = rng.choice(KEEPERS)
        cluster.world.power_cut(name)
        await asyncio.sleep(rng.choice((5.0, 120.0)))
        cluster.power_on(name)


async def administrate(cluster: SimCluster, rng: random.Random, name: str) -> None:
    while True:
        with contextlib.suppress(VastskyError, TimeoutError):
            async with asyncio.timeout(120):
                await carry_out(cluster, next_request(cluster, rng, name, copies=2))
        await asyncio.sleep(rng.uniform(0, 30))


async def use(cluster: SimCluster, rng: random.Random, name: str) -> None:
    while True:
        await asyncio.sleep(rng.uniform(0.1, 3))
        if head := cluster.attached_on(name):
            await cluster.checker.write(head, name, rng.randrange(GRAINS))
            await cluster.checker.read(head, name, rng.randrange(GRAINS))


async def ask_all_the_time(cluster: SimCluster) -> None:
    """Raises TimeoutError when nobody decides for too long."""
    while True:
        running = [name for name in KEEPERS if name in cluster.world.daemons]
        async with asyncio.timeout(UNDECIDED_MOST_S):
            await cluster.ask(requests.ShowStatus(), by=running[0])
        await asyncio.sleep(0.5)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
def test_an_hour_with_managers_that_come_and_go(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        rng = cluster.world.rng
        tasks = [
            asyncio.create_task(lose_managers(cluster, rng("managers"))),
            asyncio.create_task(lose_copies(cluster, rng("copies"))),
            asyncio.create_task(ask_all_the_time(cluster)),
        ]
        for name in NAMES:
            tasks.append(asyncio.create_task(administrate(cluster, rng(f"user:{name}"), name)))
            tasks.append(asyncio.create_task(use(cluster, rng(f"program:{name}"), name)))
        ended, _ = await asyncio.wait(tasks, timeout=HOUR_S, return_when=asyncio.FIRST_COMPLETED)
        for task in ended:
            task.result()
        for task in tasks:
            task.cancel()
        cluster.world.heal()
        for name in cluster.world.hosts:
            cluster.world.thaw(name)
            cluster.power_on(name)
        await asyncio.sleep(60)
        cluster.world.check()
        for name in NAMES:
            if await cluster.find(name) is None:
                continue
            if not cluster.attached_on(name):
                await cluster.attach(name, cluster.heads[0])
            head = cluster.attached_on(name)
            await cluster.until(f"{name} is whole", 300, lambda n=name: cluster.redundant(n))
            await cluster.checker.read_all(head, name)

    async def main() -> None:
        cluster = SimCluster(seed, THREE_MANAGERS, disk_bytes=512 * MIB)
        await cluster.enrol_all()
        await body(cluster)

    runs.run(main(), 2 * HOUR_S)
