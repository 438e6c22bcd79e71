"""Helpers for the simulation tests of backups."""

import asyncio
from collections.abc import Awaitable, Callable

from tests.sim import runs, shapes
from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.units import MIB
from vastskyd.simulator.backup_targets import FakeTarget

URL = "/mnt/nas"
PASSWORD = "correct horse battery"
BACK_UP = requests.CreateBackup(volume="v")
GRAINS = 8


def simulate(
    body: Callable[[SimCluster], Awaitable[None]],
    build: Callable[[], SimCluster] = lambda: shapes.converged(1, 2),
) -> None:
    """Also checks the manager's invariants after each pass, and that nothing is left at the end."""

    async def checked(cluster: SimCluster) -> None:
        await body(cluster)
        await cluster.until("nothing of a job is left", 120, lambda: not leftovers(cluster))

    shapes.simulate(checked, build)


simulated = runs.decorator(simulate)


async def add_target(cluster: SimCluster, name: str = "nas", url: str = URL) -> FakeTarget:
    await cluster.do(requests.AddBackupTarget(name=name, url=url, password=PASSWORD))
    return cluster.world.backup_targets[url]


async def prepare(cluster: SimCluster, head: str = "n2", **settings: object) -> FakeTarget:
    """Adds the target, and attaches the volume v with data in its first grains."""
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * MIB, **settings))
    await cluster.attach(head=head)
    await write(cluster, *range(GRAINS))
    return await add_target(cluster)


async def write(cluster: SimCluster, *grains: int, volume: str = "v") -> None:
    for grain in grains:
        assert await cluster.checker.write(cluster.attached_on(volume), volume, grain)


def contents(cluster: SimCluster, volume: str = "v") -> dict[int, int]:
    return {at: grain.acked for at, grain in cluster.checker.grains[volume].items() if grain.acked}


async def start_copying(cluster: SimCluster, request: requests.ChangeRequest = BACK_UP) -> Job:
    """Returns the job when it has copied a part of the data, and slows it down."""
    cluster.world.backup_targets[URL].grain_s = 3.0
    job = await cluster.start_job(request)

    async def has_progress() -> bool:
        return (await shown(cluster, job)).done_bytes > 0

    await cluster.until("the job copies", 120, has_progress)
    return job


async def shown(cluster: SimCluster, job: Job) -> Job:
    return (await cluster.ask(requests.ShowJob(job=job.id))).jobs[0]


async def ended(cluster: SimCluster, job: Job, within_s: float = 900) -> Job:
    async with asyncio.timeout(within_s):
        return await cluster.job(job)


async def succeeds(cluster: SimCluster, job: Job) -> Job:
    job = await ended(cluster, job)
    assert job.state is JobState.DONE, job.message
    return job


async def fails(cluster: SimCluster, request: requests.ChangeRequest | Job, code: str) -> Job:
    job = request if isinstance(request, Job) else await cluster.start_job(request)
    job = await ended(cluster, job)
    assert job.error_code == code, job.message
    return job


async def listed(cluster: SimCluster, **options: object) -> list[views.VolumeBackup]:
    found, after = [], ""
    while True:
        page = await cluster.ask(requests.ListBackups(after=after, **options))
        found += page.backups
        if not (after := page.next):
            return found


async def status_of(cluster: SimCluster, volume: str = "v") -> views.BackupStatus:
    (status,) = (await cluster.volume(volume)).backups
    return status


async def problems(cluster: SimCluster) -> list[str]:
    found = (await cluster.status()).worst_problems
    return [each.kind for each in found if each.kind.startswith("backup-")]


async def assert_restores(
    cluster: SimCluster, expected: dict[int, int], backup: str = "v", name: str = "r"
) -> None:
    await cluster.do(requests.RestoreBackup(backup=backup, name=name), 900)
    await assert_contents(cluster, name, expected)


async def assert_contents(cluster: SimCluster, name: str, expected: dict[int, int]) -> None:
    head = next(each for each in cluster.heads if cluster.world.hosts[each].powered)
    await cluster.attach(name, head)
    for grain in {*expected, *range(GRAINS + 4)}:
        assert await cluster.world.hosts[head].read(name, grain) == expected.get(grain, 0), grain
    await cluster.detach(name)


def leftovers(cluster: SimCluster) -> list[str]:
    """Returns the tasks, runs, devices, thin devices and volumes that jobs have left behind."""
    state = cluster.state()
    found = [f"task {task}" for task in state.backup_tasks.values()]
    for volume in state.volumes.values():
        devices = set(() if volume.pool is None else volume.pool.backups)
        if volume.restoring or volume.backup_source or (cluster.mended_on(volume.name)):
            found.append(f"volume {volume.name}")
        if devices != {plan.base for plan in volume.backups if plan.base}:
            found.append(f"thin devices {devices} of {volume.name}")
    for host in cluster.world.hosts.values():
        if host.powered:
            found += [f"run {run} on {host.name}" for run in host.backup_runs]
            names = (getattr(block, "dm_name", "") for block in host.kernel.blocks.values())
            found += [name for name in names if ".backup-" in name or ".restore-" in name]
    return found
