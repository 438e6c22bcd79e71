"""Whatever fails meanwhile, each snapshot and backup of a group is of one instant."""

import asyncio
import random
from contextlib import suppress

import pytest

from tests.sim import shapes
from tests.sim.backups import add_target, simulate
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.instants import (
    HEAD,
    OTHER,
    commit,
    commits,
    create_group,
    detach,
    is_one_instant,
    keep_committing,
    labels,
    snapshots,
)
from tests.sim.fixtures.moves import must
from vastskyd.model.api import requests
from vastskyd.model.errors import BusyError, ConflictError, DeviceError
from vastskyd.simulator.faults import Fault, FaultKind

MEMBERS = ("db", "idx", "wal")
POINTS = ("write_back", "take_in_group", "take_step.suspend", "take_step.copy", "take_step.resume")
KINDS = (*[FaultKind.DELAY] * 6, FaultKind.CRASH, FaultKind.FAIL)


def random_faults(rng: random.Random) -> ScriptedFaults:
    places = [(HEAD, f"pools.{point}", number) for point in POINTS for number in range(1, 30)]
    chosen = rng.sample(places, 20)
    return ScriptedFaults({each: Fault(rng.choice(KINDS), rng.uniform(0.1, 3)) for each in chosen})


async def disturb(cluster: SimCluster, rng: random.Random) -> None:
    match rng.choice(("snapshot", "snapshot", "backup", "backup", "run", "manager", "head")):
        case "snapshot":
            await cluster.start_job(requests.CreateSnapshot(volume="db"))
        case "backup":
            await cluster.start_job(requests.CreateBackup(volume="db"))
        case "run":
            for run in cluster.world.hosts[HEAD].backup_runs.values():
                run.kill(DeviceError("it broke"))
        case "manager":
            cluster.world.kill_daemon(OTHER, down_s=rng.uniform(1, 5))
        case "head":
            cluster.world.kill_daemon(HEAD, down_s=rng.uniform(1, 5))


async def check_snapshots(cluster: SimCluster) -> None:
    names = await snapshots(cluster, "db")
    assert names
    for member in MEMBERS:
        assert await snapshots(cluster, member) == names
    for name in names:
        await detach(cluster, MEMBERS)
        await must(cluster, f"snapshot rollback db@{name}")
        assert is_one_instant(await commits(cluster, MEMBERS)), name


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_snapshots_and_backups_under_random_faults(seed: int) -> None:
    rng = random.Random(seed)

    async def body(cluster: SimCluster) -> None:
        target = await add_target(cluster)
        target.grain_s = 3.0
        await create_group(cluster, MEMBERS, thin=rng.random() < 0.5)
        await commit(cluster, 1, MEMBERS)
        writer = cluster.spawn(keep_committing(cluster, MEMBERS, pause_s=0.5))
        cluster.world.plan = random_faults(rng)
        await must(cluster, "volume set db --snapshot-every 1m --keep 2")
        await must(cluster, "backup schedule db --every 1d")
        for _ in range(10):
            with suppress(BusyError, ConflictError):
                await disturb(cluster, rng)
            await asyncio.sleep(rng.uniform(0, 12))
        cluster.world.plan = ScriptedFaults({})
        await must(cluster, "volume set db --snapshot-every 0")
        await must(cluster, "backup schedule db --off")
        await cluster.until("all is done", 900, lambda: is_idle(cluster))
        await must(cluster, "backup create db")
        await must(cluster, "snapshot create db")
        writer.cancel()
        for number, label in enumerate(labels(target, "db")):
            await must(cluster, f"backup restore db@{label} r{number}")
            restored = [f"r{number}", *(f"r{number}-{each}" for each in MEMBERS[1:])]
            assert is_one_instant(await commits(cluster, restored)), label
        await check_snapshots(cluster)

    simulate(body, lambda: shapes.converged(seed, 2, disk_bytes=4 << 30))


def is_idle(cluster: SimCluster) -> bool:
    pools = [cluster.state_of(each).pool for each in MEMBERS]
    return not (cluster.state().backup_tasks or any(each.steps or each.group for each in pools))
