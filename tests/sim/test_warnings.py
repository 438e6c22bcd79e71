"""Dry runs report what a job would wait for, and commands when they rely on a host that may go."""

import asyncio

import msgspec
import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import maintain
from tests.sim.fixtures.protection import hosts
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Role
from vastskyd.model.units import MIB


async def dry_run(cluster: SimCluster, request: requests.ChangeRequest) -> str:
    return "\n".join((await cluster.ask(msgspec.structs.replace(request, dry_run=True))).warnings)


@pytest.mark.parametrize(
    ("spare_mib", "expected"),
    [(0, "no other"), (64, "the other disks lack space for 44.0 MiB of legs"), (128, "")],
)
@simulated(lambda: hosts(2))
async def test_dry_runs_report_a_shortage(
    cluster: SimCluster, spare_mib: int, expected: str
) -> None:
    await cluster.create("v", 64 * MIB)
    if spare_mib:
        await cluster.join("spare", Role.STORAGE, disks=1, disk_bytes=spare_mib * MIB)
    retire = requests.RetireDisk(disk=cluster.state().disks_of("n2")[0].id)
    for request in (retire, maintain("n2", empty=True)):
        found = await dry_run(cluster, request)
        assert (expected in found, bool(found)) == (True, bool(expected)), found


@simulated(lambda: hosts(2))
async def test_dry_runs_report_an_unreachable_host(cluster: SimCluster) -> None:
    await cluster.create("v", 16 * MIB)
    await cluster.attach(head="n2")
    snapshot = requests.CreateSnapshot(volume="v", name="s")
    assert not await dry_run(cluster, snapshot)
    cluster.world.power_cut("n2")
    await asyncio.sleep(10)
    assert "n2, which is unreachable" in await dry_run(cluster, requests.DetachVolume(volume="v"))
    assert "no other complete copy of v" in await dry_run(cluster, maintain("n1"))


@simulated(lambda: hosts(2))
async def test_commands_warn_of_a_host_in_maintenance(cluster: SimCluster) -> None:
    await cluster.create("v", 16 * MIB)
    await cluster.do(maintain("n2"))
    attach = requests.AttachVolume(volume="v", head="n2")
    assert (await dry_run(cluster, attach)).startswith("n2 is in maintenance")
    single = requests.SetCopies(volume="v", copies=1)
    assert not await dry_run(cluster, single)
    await cluster.start_job(requests.RetireDisk(disk=cluster.state().disks_of("n1")[0].id))
    warnings = (await cluster.ask(single)).important_warnings
    assert warnings == ("volume v will need n2, which is in maintenance",)


@simulated(lambda: hosts(2))
async def test_name_of_a_volume_is_no_obstacle(cluster: SimCluster) -> None:
    await cluster.create("unreachable", 16 * MIB)
    await cluster.attach("unreachable", "n2")
    assert not await dry_run(cluster, requests.DetachVolume(volume="unreachable"))
