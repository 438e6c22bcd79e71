"""Backups and restores while hosts fail and volumes move."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.sim import shapes
from tests.sim.backups import (
    BACK_UP,
    GRAINS,
    add_target,
    assert_contents,
    assert_restores,
    contents,
    ended,
    fails,
    leftovers,
    listed,
    prepare,
    problems,
    simulate,
    simulated,
    start_copying,
    status_of,
    succeeds,
    write,
)
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import declare_lost, reboot_head
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import BusyError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

RESTORE = requests.RestoreBackup(backup="v", name="r", head="n2")
Fault = Callable[[SimCluster], Awaitable[object]]


async def restart_head(cluster: SimCluster) -> None:
    cluster.world.kill_daemon("n2")


async def restart_manager(cluster: SimCluster) -> None:
    cluster.world.kill_daemon(cluster.world.shared.leader or "n1", 10)


async def lose_head(cluster: SimCluster) -> None:
    cluster.world.power_cut("n2")
    await asyncio.sleep(15)
    await cluster.attach(head="n1")


async def fail_over(cluster: SimCluster) -> None:
    await cluster.do(requests.FailoverVolume(volume="v", head="n1"))


async def detach(cluster: SimCluster) -> None:
    await cluster.detach()


# With the number of runs that the backup needs.
FAULTS: dict[str, tuple[Fault, int]] = {
    "restart-head": (restart_head, 1),
    "restart-manager": (restart_manager, 1),
    "reboot-head": (reboot_head, 2),
    "lose-head": (lose_head, 2),
    "failover": (fail_over, 2),
    "detach": (detach, 2),
}


def three(seed: int = 1) -> SimCluster:
    return shapes.converged(seed, 3, managers=3)


@pytest.mark.parametrize("fault", long_except(FAULTS, "detach"))
@simulated()
async def test_backup_completes_with_the_contents_of_its_start(
    cluster: SimCluster, fault: str
) -> None:
    target = await prepare(cluster)
    expected = contents(cluster)
    job = await start_copying(cluster)
    await write(cluster, GRAINS - 1)
    await FAULTS[fault][0](cluster)
    runs = []

    def has_ended() -> bool:
        runs.extend(task.runs for task in cluster.state().backup_tasks.values())
        return not cluster.state().backup_tasks

    await cluster.until("the backup ends", 600, has_ended)
    await succeeds(cluster, job)
    assert [each.grains for each in target.backups] == [expected]
    assert max(runs) == FAULTS[fault][1]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(40))
def test_fault_at_any_moment_of_a_backup(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        rng = cluster.world.rng("test")
        target = await prepare(cluster, thin=seed % 3 == 0)
        target.grain_s = 0.2
        if seed % 2:
            await cluster.do(BACK_UP)
            await write(cluster, 1, 2, 3, 9)
        job = await cluster.start_job(BACK_UP)
        await asyncio.sleep(rng.uniform(0, 4))
        await FAULTS[rng.choice(sorted(FAULTS))][0](cluster)
        if (await ended(cluster, job)).state is JobState.FAILED:  # the new pool had no space left
            await cluster.do(BACK_UP, 900)
        await cluster.do(BACK_UP, 900)
        assert target.backups[-1].read_grains == 0
        assert target.backups[-1].grains == target.backups[-2].grains == contents(cluster)

    simulate(body, lambda: three(seed))


@pytest.mark.long
@pytest.mark.parametrize("seed", range(40))
def test_fault_at_any_moment_of_a_restore(seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        rng = cluster.world.rng("test")
        target = await prepare(cluster, "n1", thin=seed % 3 == 0)
        await cluster.do(BACK_UP)
        target.grain_s = 0.2
        job = await cluster.start_job(RESTORE)
        await asyncio.sleep(rng.uniform(0, 6))
        if (fault := rng.choice((restart_head, restart_manager, reboot_head, None))) is not None:
            await fault(cluster)
            await succeeds(cluster, job)
        else:
            cluster.world.power_cut("n2")
        if (await ended(cluster, job)).state is JobState.DONE:
            cluster.power_on("n2") if fault is None else None
            await asyncio.sleep(10)
            await assert_contents(cluster, "r", contents(cluster))
        else:
            assert await cluster.find("r") is None
            cluster.power_on("n2")

    simulate(body, lambda: three(seed))


@pytest.mark.long
@simulated(lambda: shapes.converged(1, 3))
async def test_restore_whose_head_dies_leaves_no_volume(cluster: SimCluster) -> None:
    target = await prepare(cluster, "n1")
    await cluster.do(BACK_UP)
    job = await start_copying(cluster, RESTORE)
    cluster.world.power_cut("n2")
    await fails(cluster, job, "Unreachable")
    await cluster.until("it is deleted", 60, lambda: len(cluster.state().volumes) == 1)
    target.grain_s = 0
    await assert_restores(cluster, contents(cluster))


@pytest.mark.long
@pytest.mark.parametrize("request_", [BACK_UP, RESTORE], ids=["backup", "restore"])
@pytest.mark.parametrize("cause", ["target", "killed"])
@simulated()
async def test_failure_while_copying_leaves_the_last_backup_and_nothing_else(
    cluster: SimCluster, request_: requests.ChangeRequest, cause: str
) -> None:
    target = await prepare(cluster)
    await cluster.do(BACK_UP)
    await write(cluster, *range(6))
    job = await start_copying(cluster, request_)
    if cause == "target":
        target.error = UnreachableError("the target does not answer")
    else:
        (run,) = cluster.world.hosts["n2"].backup_runs.values()
        run.kill()
    await fails(cluster, job, "Unreachable" if cause == "target" else "Device")
    await cluster.until("nothing is left", 60, lambda: not leftovers(cluster))
    target.error = None
    assert len(await listed(cluster)) == len(cluster.state().volumes) == 1
    assert await problems(cluster) == (["backup-failed"] if request_ is BACK_UP else [])
    await cluster.do(BACK_UP)
    assert target.backups[-1].read_grains == 6


@pytest.mark.long
@pytest.mark.parametrize("head", ["n1", "n2"])
@simulated()
async def test_attach_has_priority_over_the_backup_of_a_detached_volume(
    cluster: SimCluster, head: str
) -> None:
    target = await prepare(cluster)
    await cluster.detach()
    expected = contents(cluster)
    job = await start_copying(cluster)
    with pytest.raises(BusyError, match="is being backed up"):
        await cluster.ask(requests.DeleteVolume(volume="v"))
    await cluster.do(requests.AttachVolume(volume="v", head=NodeId(head)), 8)
    await write(cluster, GRAINS - 1)
    await succeeds(cluster, job)
    assert target.backups[0].grains == expected


@pytest.mark.long
@pytest.mark.parametrize("attached", [True, False])
@simulated()
async def test_backup_and_restore_with_one_of_two_hosts_down(
    cluster: SimCluster, attached: bool
) -> None:
    await prepare(cluster, "n1")
    if not attached:
        await cluster.detach()
    cluster.world.power_cut("n2")
    await asyncio.sleep(60)
    await cluster.do(BACK_UP, 600)
    job = await fails(cluster, requests.RestoreBackup(backup="v", name="r"), "NoSpace")
    assert "--copies" in job.hint
    await cluster.do(requests.RestoreBackup(backup="v", name="r", copies=1))
    await assert_contents(cluster, "r", contents(cluster))


@pytest.mark.long
@simulated(lambda: shapes.converged(1, 2, disks=1, disk_bytes=176 * MIB))
async def test_base_is_given_up_before_writes_block(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=64 * MIB)
    await cluster.attach(head="n1")
    await add_target(cluster)
    await cluster.do(BACK_UP)
    async with asyncio.timeout(120):
        await write(cluster, *range(64))
    assert not (await status_of(cluster)).incremental
    events = (await cluster.ask(requests.ListEvents())).events
    assert "backup-base-deleted" in [each.kind for each in events]


@pytest.mark.long
@simulated()
async def test_rebuild_of_the_records_keeps_schedules_and_bases_and_ends_a_backup(
    cluster: SimCluster,
) -> None:
    target = await prepare(cluster)
    await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=86400, at="03:00"))
    await cluster.do(BACK_UP)
    await write(cluster, *range(6))
    await start_copying(cluster)
    await cluster.ask(requests.BeginRecovery())
    await asyncio.sleep(2)
    await cluster.ask(requests.FinishRecovery())
    await cluster.until("nothing is left", 60, lambda: not leftovers(cluster))
    assert (await status_of(cluster)).at == "03:00"
    await cluster.do(requests.VerifyBackups(volume="v", compare=True))
    await cluster.do(BACK_UP)
    assert target.backups[-1].grains == contents(cluster)
    assert target.backups[-1].read_grains == GRAINS  # the old records may have missed a repair


@pytest.mark.long
@simulated(lambda: shapes.converged(1, 3))
async def test_restore_does_not_wait_for_a_head_that_is_declared_lost(cluster: SimCluster) -> None:
    await prepare(cluster, "n1")
    await cluster.do(BACK_UP)
    job = await start_copying(cluster, RESTORE)
    await declare_lost(cluster, "n2")
    await cluster.until("it is deleted", 10, lambda: len(cluster.state().volumes) == 1)
    await fails(cluster, job, "Unreachable")
