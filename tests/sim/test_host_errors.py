"""What a host could not do ends the job by the host's own error, with its hint."""

import asyncio
from dataclasses import dataclass

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import ENROL, PATH, plugged_in
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind

ATTACH = requests.AttachVolume(volume="v", head=NodeId("h2"))
DETACH = requests.DetachVolume(volume="v")


@dataclass
class Failing:
    """A point of one host that fails whenever it is passed."""

    host: str
    point: str

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        return Fault(FaultKind.FAIL) if (host, point) == (self.host, self.point) else None


async def failed(cluster: SimCluster, request: requests.ChangeRequest) -> Job:
    job = await cluster.job(await cluster.start_job(request))
    assert job.state is JobState.FAILED
    return job


@pytest.mark.parametrize(
    ("found", "hint"),
    [
        ("ext4 filesystem",
         f"on s1: to destroy its contents: `vastskyctl disk enrol {PATH} --wipe`"),
        ("in use: held by md0",
         f"on s1: `lsblk -f {PATH}` shows what uses it; release it first"),
    ],
)  # fmt: skip
@simulated(lambda: SimCluster(84))
async def test_refused_enrolment_has_a_hint(cluster: SimCluster, found: str, hint: str) -> None:
    media = await plugged_in(cluster)
    if user := found.partition("in use: ")[2]:  # after the manager looked
        cluster.world.hosts["s1"].kernel.find(PATH).open(user)
    else:
        media.found = found
    job = await failed(cluster, ENROL)
    assert (job.error_code, job.hint) == ("Conflict", hint)
    assert f"is not empty: {found}" in job.message


@simulated(lambda: SimCluster(85))
async def test_an_enrolment_of_a_disk_that_is_pulled_meanwhile(cluster: SimCluster) -> None:
    await plugged_in(cluster)
    cluster.world.hosts["s1"].pull("extra")
    job = await failed(cluster, ENROL)
    assert job.error_code == "NotFound"
    assert job.hint == "on s1: `vastskyctl disk list --all` lists its disks"


@simulated(lambda: SimCluster(86))
async def test_disk_fails_during_enrolment(cluster: SimCluster) -> None:
    await plugged_in(cluster)
    cluster.world.plan = Failing("s1", "disks.write_slot")
    assert (await failed(cluster, ENROL)).error_code == "Device"


@simulated(lambda: SimCluster(87))
async def test_a_head_that_cannot_build_or_take_down_a_volume(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=8 * MIB)
    cluster.world.plan = Failing("h2", "md.create")
    job = await failed(cluster, ATTACH)
    assert (job.error_code, "md.create: failed" in job.message) == ("Device", True)
    cluster.world.plan = Failing("h2", "nothing")
    await asyncio.sleep(30)  # what there is of it is taken down
    await cluster.do(ATTACH)
    cluster.world.plan = Failing("h2", "md.stop")
    job = await failed(cluster, DETACH)
    assert (job.error_code, "md.stop: failed" in job.message) == ("Device", True)


@simulated(lambda: SimCluster(88))
async def test_waiting_for_legs_is_not_a_head_error(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=8 * MIB)
    for host in ("s1", "s2"):
        cluster.world.power_cut(host)
    job = await failed(cluster, ATTACH)
    assert job.error_code == "Unreachable"
    assert "restore the missing hosts" in job.hint


@simulated(lambda: SimCluster(89))
async def test_a_scrub_that_its_head_cannot_do(cluster: SimCluster) -> None:
    await cluster.create(size_bytes=8 * MIB)
    await cluster.do(ATTACH)
    cluster.world.plan = Failing("h2", "md.start_check")
    job = await failed(cluster, requests.ScrubVolume(volume="v"))
    assert (job.error_code, "md.start_check: failed" in job.message) == ("Device", True)
