"""The backups of a main volume cover its followers at one instant, and are restored together."""

import asyncio

import pytest

from tests.sim import shapes
from tests.sim.backups import (
    URL,
    add_target,
    fails,
    listed,
    problems,
    simulate,
    simulated,
    status_of,
    succeeds,
)
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.instants import (
    HEAD,
    MEMBERS,
    OTHER,
    back_up,
    backed_up_group,
    commit,
    commits,
    create_group,
    detach,
    is_one_instant,
    join,
    keep_committing,
    labels,
    refused,
)
from tests.sim.fixtures.moves import must
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.served import hosts
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.simulator.backup_targets import FakeTarget
from vastskyd.simulator.faults import Fault, FaultKind

BACK_UP = requests.CreateBackup(volume="db")
RESTORED = ("r", "r-wal")


async def kill_run_of(cluster: SimCluster, name: str) -> None:
    runs = cluster.world.hosts[HEAD].backup_runs

    def running() -> list:
        return [r for r in runs.values() if r.work.volume and r.work.volume.name == name
                and not r.status.ended]  # fmt: skip

    await cluster.until(f"{name} is copied", 900, running)
    running()[0].kill(DeviceError("it broke"))


async def can_write(cluster: SimCluster, members: tuple[str, ...] = MEMBERS) -> bool:
    try:
        await commit(cluster, 1, members)
    except NotFoundError:
        return False
    return all(map(cluster.attached_on, members))


def names(cluster: SimCluster) -> list[str]:
    return sorted(each.name for each in cluster.state().volumes.values())


@simulated()
async def test_one_command_restores_the_group_at_one_instant(cluster: SimCluster) -> None:
    target = await add_target(cluster)
    target.grain_s = 2.0
    await create_group(cluster)
    writer = cluster.spawn(keep_committing(cluster))
    output = await must(cluster, "backup create db")
    writer.cancel()
    assert [each.found.volume for each in target.backups] == ["wal", "db"]
    assert "on nas, with its follower wal; " in output
    assert "volume wal now has a thin pool" in output
    db, wal = await listed(cluster)
    assert (db.followers, wal.follows, wal.made_s) == ((wal.volume_id,), db.volume_id, db.made_s)
    assert "FOLLOWS" in await must(cluster, "backup list")
    assert "with its follower r-wal" in await must(cluster, "backup restore db r")
    assert (await cluster.volume("r")).followers == ("r-wal",)
    numbers = await commits(cluster, RESTORED)
    assert numbers[0] > 1
    assert is_one_instant(numbers)


@pytest.mark.parametrize("followers", [1, 2])
@pytest.mark.long
@simulated()
async def test_restored_group_replaces_the_original(cluster: SimCluster, followers: int) -> None:
    members = ("db", "wal", "idx")[: 1 + followers]
    await backed_up_group(cluster, members)
    identity = (await cluster.volume("wal")).identity
    await commit(cluster, 2, members)
    await must(cluster, "backup restore db r")
    await join(cluster, "new", thin=True)
    await detach(cluster, (*members, "new"))
    await refused(cluster, "volume replace db r", "r has no follower r-new")
    await must(cluster, "volume set new --no-follow")
    await must(cluster, "volume set wal --protect")
    await refused(cluster, "volume replace db r", "volume wal is protected")
    await must(cluster, "volume set wal --no-protect")
    assert "warning" not in await must(cluster, "volume replace db r")
    assert (await cluster.volume("db")).followers == tuple(sorted(members[1:]))
    assert (await cluster.volume("wal")).identity == identity
    assert await commits(cluster, members) == [1] * len(members)


@pytest.mark.long
def test_group_is_restored_on_another_cluster() -> None:
    targets: list[FakeTarget] = []

    async def first(cluster: SimCluster) -> None:
        targets.append(await backed_up_group(cluster))
        await must(cluster, "volume rename wal log")
        await cluster.until("it has that name", 30, lambda: can_write(cluster, ("db", "log")))
        await back_up(cluster, 2, ("db", "log"))

    async def second(cluster: SimCluster) -> None:
        cluster.world.backup_targets[URL] = targets[0]
        await add_target(cluster)
        await must(cluster, "backup restore db db")
        assert (await cluster.volume("log")).follows == "db"
        assert await commits(cluster, ("db", "log")) == [2, 2]

    simulate(first)
    simulate(second, lambda: shapes.converged(2, 2))


@pytest.mark.long
@simulated()
async def test_names_of_restored_followers(cluster: SimCluster) -> None:
    await backed_up_group(cluster)
    await cluster.create("r-wal")
    await refused(cluster, "backup restore db r", "--follower wal=NAME")
    await refused(cluster, "backup restore db r --follower log=x", "its followers are wal")
    await refused(cluster, "backup restore db r --follower wal", "write FOLLOWER=NAME")
    request = requests.RestoreBackup(backup="db", name="s", named_only=True)
    assert "--follower wal=s-wal" in (await fails(cluster, request, "Invalid")).hint
    await must(cluster, "backup restore db r --follower wal=log")
    await must(cluster, "backup restore db single --alone")
    assert names(cluster) == ["db", "log", "r", "r-wal", "single", "wal"]
    assert (await cluster.volume("log")).follows == "r"


@pytest.mark.parametrize("member", MEMBERS)
@pytest.mark.long
@simulated()
async def test_failed_backup_is_not_paired_with_another_instant(
    cluster: SimCluster, member: str
) -> None:
    target = await backed_up_group(cluster)
    await commit(cluster, 2)
    target.grain_s = 2.0
    job = await cluster.start_job(BACK_UP)
    await kill_run_of(cluster, member)
    assert ("volume wal: " in (await fails(cluster, job, "Device")).message) == (member == "wal")
    assert await problems(cluster) == ["backup-failed"]
    assert len(labels(target, "db")) == 1
    await must(cluster, "backup restore db r")
    output = await must(cluster, "backup restore wal log")
    assert ("not all members" in output) == (member == "db")
    assert await commits(cluster, (*RESTORED, "log")) == [1, 1, 1]


@simulated()
async def test_restore_takes_the_latest_time_that_all_members_have(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    await back_up(cluster, 2)
    first, last = labels(target, "db")
    assert "can no longer be restored" in await must(cluster, f"backup delete wal@{last}")
    await refused(cluster, f"backup restore db@{last} r", "another member has no backup")
    output = await must(cluster, "backup restore db r")
    assert f"db@{first}" in output
    assert f"have the later {last}" in output
    assert await commits(cluster, RESTORED) == [1, 1]
    assert "with its follower wal" in await must(cluster, f"backup delete db@{first}")
    assert (labels(target, "db"), labels(target, "wal")) == ([last], [])
    assert not (await status_of(cluster, "wal")).last_backup


@pytest.mark.long
@simulated()
async def test_failed_restore_of_a_follower_leaves_no_member(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    target.damaged.add(cluster.state_of("wal").id)
    await refused(cluster, "backup restore db r", "volume r-wal: ")
    await cluster.until("both are deleted", 120, lambda: names(cluster) == list(MEMBERS))
    assert [bool((await status_of(cluster, each)).damage) for each in MEMBERS] == [False, True]


@pytest.mark.parametrize(
    ("kind", "point"),
    long_except(
        [(kind, point) for kind in (FaultKind.FAIL, FaultKind.POWER_CUT)
         for point in ("take_step.suspend", "take_step.copy")],
        (FaultKind.FAIL, "take_step.copy"),
    ),
)  # fmt: skip
@simulated()
async def test_no_member_is_backed_up_if_one_snapshot_fails(
    cluster: SimCluster, kind: FaultKind, point: str
) -> None:
    target = await add_target(cluster)
    await create_group(cluster, thin=True)
    cluster.world.plan = ScriptedFaults({(HEAD, f"pools.{point}", 2): Fault(kind)})
    job = await cluster.start_job(BACK_UP)
    if kind is FaultKind.POWER_CUT:
        await cluster.until("the power is off", 30, lambda: not cluster.world.hosts[HEAD].powered)
        cluster.power_on(HEAD)
    assert "no snapshot of the group was kept" in (await cluster.job(job)).hint
    assert target.backups == []
    await cluster.until("both work", 120, lambda: can_write(cluster))
    await back_up(cluster, 2)


@pytest.mark.long
@simulated()
async def test_cancelling_one_job_cancels_the_group(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    await commit(cluster, 2)
    target.grain_s = 60.0
    job = await cluster.start_job(BACK_UP)
    await asyncio.sleep(10)
    assert "wal@" in await must(cluster, f"job show {job.id}")
    await refused(cluster, "backup create wal", f"job wait {job.id}")
    (follower,) = (each for each in cluster.state().backup_tasks.values() if each.leader)
    await must(cluster, f"job cancel {follower.id}")
    await fails(cluster, job, "Cancelled")
    assert await problems(cluster) == []


@pytest.mark.long
@simulated()
async def test_detached_group_and_scripts_that_name_every_member(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    await commit(cluster, 2)
    await detach(cluster)
    await must(cluster, "backup create wal db")
    _, time = labels(target, "wal")
    await must(cluster, "backup restore db r")
    assert await commits(cluster, RESTORED) == [2, 2]
    await must(cluster, f"backup delete db@{time} wal@{time}")
    assert "not in this backup" in await must(cluster, "backup create wal")


@pytest.mark.long
@simulated()
async def test_backup_continues_on_the_next_head(cluster: SimCluster) -> None:
    target = await backed_up_group(cluster)
    await commit(cluster, 2)
    target.grain_s = 30.0
    job = await cluster.start_job(BACK_UP)
    await asyncio.sleep(10)
    await commit(cluster, 3)
    await detach(cluster)
    for name in MEMBERS:
        await cluster.attach(name, OTHER)
    await succeeds(cluster, job)
    await must(cluster, "backup restore db r")
    assert await commits(cluster, RESTORED) == [2, 2]


@pytest.mark.long
@simulated()
async def test_group_takes_one_place_in_the_queue(cluster: SimCluster) -> None:
    (await add_target(cluster)).grain_s = 20.0
    await create_group(cluster, members := ("db", "wal", "idx"), thin=True)
    await commit(cluster, 1, members)
    for name in ("a", "b"):
        await join(cluster, name, "", thin=True)
    await must(cluster, "backup schedule db --every 1d")
    await must(cluster, "backup schedule a b --every 1d")
    await asyncio.sleep(5)
    assert len(cluster.state().backup_tasks) == len(members) + 1

    async def are_backed_up() -> bool:
        return len(await listed(cluster)) == len(members) + 2

    await cluster.until("all are backed up", 600, are_backed_up)


@pytest.mark.long
@simulated()
async def test_retention_keeps_the_same_times_despite_failures(cluster: SimCluster) -> None:
    target = await add_target(cluster)
    await create_group(cluster, thin=True)
    await must(cluster, "backup schedule db --every 5m --keep-last 2")
    assert "by the schedule of db" in await must(cluster, "backup schedule wal --every 6m")
    await cluster.until("there are two", 400, lambda: len(labels(target, "db")) == 2)
    kept = labels(target, "db")
    await asyncio.sleep(5)
    await kill_run_of(cluster, "db")
    assert labels(target, "wal")[:-1] == kept
    await cluster.until("the retry", 700, lambda: labels(target, "db")[0] == kept[1])
    await cluster.until(
        "the failed one expires", 700, lambda: labels(target, "wal") == labels(target, "db")
    )
    assert (await status_of(cluster, "wal")).every_s == 300


@pytest.mark.long
@simulated()
async def test_backups_of_a_former_follower_expire_with_the_group(cluster: SimCluster) -> None:
    target = await add_target(cluster)
    await create_group(cluster, members := ("db", "wal", "idx"), thin=True)
    await must(cluster, "backup schedule db --every 15m --keep-last 2")
    await cluster.until("the first", 60, lambda: labels(target, "db"))
    (first,) = labels(target, "db")
    for name in members[1:]:
        assert "no longer backed up" in await must(cluster, f"volume set {name} --no-follow")
    await must(cluster, "backup schedule wal --every 5m --keep-last 1")
    await asyncio.sleep(1000)
    assert labels(target, "wal")[:-1] == [first]
    assert "r-idx and r-wal" in await must(cluster, f"backup restore db@{first} r")
    await cluster.until("it expires", 900, lambda: first not in labels(target, "db"))
    await asyncio.sleep(10)
    assert (len(labels(target, "wal")), labels(target, "idx")) == (1, [first])
    assert (await status_of(cluster, "idx")).last_backup == f"idx@{first}"
    await must(cluster, "backup schedule db wal --off")


@pytest.mark.long
@simulated()
async def test_nothing_expires_while_a_follower_is_damaged(cluster: SimCluster) -> None:
    target = await add_target(cluster)
    await create_group(cluster, thin=True)
    await must(cluster, "backup schedule db --every 5m --keep-last 1")
    await cluster.until("the first", 60, lambda: labels(target, "db"))
    target.damaged.add(cluster.state_of("wal").id)
    await refused(cluster, "backup verify wal", "damaged")
    await asyncio.sleep(350)
    assert len(labels(target, "wal")) == 2
    await must(cluster, "backup schedule db --off")
    assert (await cluster.volume("wal")).backups == ()


@pytest.mark.long
@simulated(lambda: hosts(3))
async def test_nothing_expires_while_a_follower_is_missing(cluster: SimCluster) -> None:
    target = await add_target(cluster)
    await must(cluster, "volume create db 8M --thin --copies 1 --near n2 --attach n2")
    await must(cluster, "volume create wal 8M --thin --copies 1 --near n3 --follow db")
    await must(cluster, "backup schedule db --every 5m --keep-last 1")
    await cluster.until("the first", 120, lambda: labels(target, "db"))
    complete = labels(target, "db")
    await must(cluster, "volume detach db")
    await asyncio.sleep(RECORDED_S)
    cluster.world.power_cut("n3")
    await lose(cluster)
    await recover(cluster, without=("n3",))
    await add_target(cluster)
    await must(cluster, "backup schedule db --every 5m --keep-last 1")
    await asyncio.sleep(400)
    assert labels(target, "db") == labels(target, "wal") == complete
    await must(cluster, "volume set db --no-follow")
    await cluster.until("backups continue", 400, lambda: labels(target, "db") != complete)
    await must(cluster, "backup schedule db --off")
