"""The snapshots and rollbacks of a main volume cover its followers at one instant."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.instants import (
    HEAD,
    MEMBERS,
    commit,
    commits,
    create_group,
    detach,
    is_one_instant,
    join,
    keep_committing,
    refused,
    snapshots,
)
from tests.sim.fixtures.moves import must
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.shapes import converged, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.simulator.faults import Fault, FaultKind


def two_hosts() -> SimCluster:
    return converged(7, 2, disks=1)


async def with_snapshot(cluster: SimCluster) -> None:
    """The snapshot x has commit 1, and the volumes commit 2."""
    await create_group(cluster, thin=True)
    await commit(cluster, 1)
    await cluster.do(requests.CreateSnapshot(volume="db", name="x"))
    await commit(cluster, 2)


@simulated(two_hosts)
async def test_rollback_returns_all_members_to_one_instant(cluster: SimCluster) -> None:
    await create_group(cluster)
    writer = cluster.spawn(keep_committing(cluster))
    cluster.world.plan = ScriptedFaults({(HEAD, "pools.write_back", 2): Fault(FaultKind.DELAY, 2)})
    assert "snapshots db@x, wal@x are created" in await must(cluster, "snapshot create db@x")
    writer.cancel()
    await commit(cluster, 9999)
    await refused(cluster, "snapshot rollback db@x", "volume db is attached")
    await detach(cluster)
    assert "rolled volumes db, wal back" in await must(cluster, "snapshot rollback db@x")
    numbers = await commits(cluster)
    assert 1 < numbers[0] < 9999
    assert is_one_instant(numbers)
    await detach(cluster)
    await must(cluster, "snapshot rollback db@before-x")
    assert await commits(cluster) == [9999, 9999]


@pytest.mark.long
@simulated(lambda: converged(7, 3, disks=1))
async def test_members_of_all_kinds(cluster: SimCluster) -> None:
    for head in cluster.heads:
        await cluster.load_key(head)
    await join(cluster, "db", "")
    await join(cluster, "parity", layout=Layout.RAID5, legs=3)
    await join(cluster, "secret", encrypt=True)
    writer = cluster.spawn(keep_committing(cluster, names := ("db", "parity", "secret")))
    await must(cluster, "snapshot create db@x")
    writer.cancel()
    await commit(cluster, 9999, names)
    await detach(cluster, names)
    await must(cluster, "snapshot rollback db@x")
    numbers = await commits(cluster, names)
    assert is_one_instant(numbers)
    assert 1 < numbers[0] < 9999


@simulated(two_hosts)
async def test_rollback_changes_all_members_or_none(cluster: SimCluster) -> None:
    await with_snapshot(cluster)
    await join(cluster, "new", thin=True)
    await detach(cluster, (*MEMBERS, "new"))
    await refused(cluster, "snapshot rollback wal@x", "volume wal follows db")
    await refused(cluster, "snapshot rollback db@x", "volume new follows db, but has no snapshot")
    assert "not in this snapshot" in await must(cluster, "snapshot create new@x")
    await refused(cluster, "snapshot rollback db@x", "no snapshot of the same instant as db@x")
    await must(cluster, "volume set new --no-follow")
    await must(cluster, "volume set wal --protect")
    await refused(cluster, "snapshot rollback db@x", "volume wal is protected")
    assert await snapshots(cluster, "db") == ["x"]
    await must(cluster, "snapshot rollback db@x --alone")
    assert await commits(cluster) == [1, 2]


@pytest.mark.long
@simulated(two_hosts)
async def test_rollback_survives_a_power_cut_and_a_recovery(cluster: SimCluster) -> None:
    await with_snapshot(cluster)
    await detach(cluster)
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    await recover(cluster)
    await must(cluster, "snapshot rollback db@x")
    cluster.world.plan = ScriptedFaults({(HEAD, "pools.take_step", 1): Fault(FaultKind.POWER_CUT)})
    await cluster.start_job(requests.AttachVolume(volume="db", head=HEAD))
    await cluster.until("the power is off", 30, lambda: not cluster.world.hosts[HEAD].powered)
    cluster.power_on(HEAD)
    await cluster.until("db is attached", 120, lambda: cluster.attached_on("db"))
    assert await commits(cluster) == [1, 1]


@simulated(two_hosts)
async def test_deletion_covers_only_the_same_instant(cluster: SimCluster) -> None:
    await with_snapshot(cluster)
    await must(cluster, "volume attach wal@x")
    await refused(cluster, "snapshot delete db@x", "snapshot wal@x is attached")
    await must(cluster, "volume detach wal@x")
    await must(cluster, "snapshot create --alone db@y wal@y")
    assert "db@x (also of wal)" in await must(cluster, "snapshot delete db@x db@y")
    assert (await snapshots(cluster, "db"), await snapshots(cluster, "wal")) == ([], ["y"])


@pytest.mark.long
@simulated(two_hosts)
async def test_scripts_may_still_name_every_member(cluster: SimCluster) -> None:
    await create_group(cluster, thin=True)
    assert "snapshots db@a, wal@a are created" in await must(cluster, "snapshot create wal@a db@a")
    await must(cluster, "snapshot create --atomic wal@b db@b")
    await must(cluster, "snapshot delete db@a wal@a")
    assert await snapshots(cluster, "wal") == ["b"]


@simulated(two_hosts)
async def test_request_waits_for_the_snapshots_of_another(cluster: SimCluster) -> None:
    await create_group(cluster, thin=True)
    cluster.world.plan = ScriptedFaults({(HEAD, "pools.write_back", 1): Fault(FaultKind.DELAY, 2)})
    await cluster.start_job(requests.CreateSnapshot(volume="db", name="a"))
    await must(cluster, "snapshot create db@b")
    assert await snapshots(cluster, "wal") == ["a", "b"]


@simulated(two_hosts)
async def test_schedule_keeps_the_same_instants(cluster: SimCluster) -> None:
    await create_group(cluster, thin=True)
    await must(cluster, "volume set db --snapshot-every 1m --keep 2")
    output = await must(cluster, "volume set wal --snapshot-every 70s --keep 1")
    assert "by the schedule of db" in output
    await asyncio.sleep(10)
    (first,) = await snapshots(cluster, "wal")
    await must(cluster, f"volume attach wal@{first}")
    await asyncio.sleep(200)
    kept = await snapshots(cluster, "db")
    assert (kept[0], len(kept)) == (first, 3)
    assert await snapshots(cluster, "wal") == kept


@pytest.mark.long
@simulated(two_hosts)
async def test_failing_schedule_keeps_nothing_and_pauses(cluster: SimCluster) -> None:
    await create_group(cluster, thin=True)
    point = (HEAD, "pools.take_step.suspend")
    plan = cluster.world.plan = ScriptedFaults({(*point, 2): Fault(FaultKind.FAIL)})
    await must(cluster, "volume set db --snapshot-every 1h")
    await asyncio.sleep(120)
    assert plan.passed[point] == 2
    assert await snapshots(cluster, "db") == await snapshots(cluster, "wal") == []
    assert "volume db gets no snapshots by its schedule" in str(await cluster.status())
    assert (await cluster.events()).count("snapshot-failed") == 1
    await cluster.until("it is repeated", 400, lambda: snapshots(cluster, "wal"))
    await asyncio.sleep(10)
    assert not (await cluster.status()).worst_problems


@pytest.mark.long
@simulated(two_hosts)
async def test_clones_of_one_snapshot_match(cluster: SimCluster) -> None:
    await with_snapshot(cluster)
    await must(cluster, "volume clone db@x test")
    await must(cluster, "volume clone wal@x test-wal")
    await must(cluster, "volume set test-wal --follow test")
    assert await commits(cluster, ("test", "test-wal")) == [1, 1]
    assert "only if they are of one snapshot" in await must(cluster, "volume clone wal other")
