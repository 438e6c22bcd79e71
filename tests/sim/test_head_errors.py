"""A job that waits for a head names the error at which the head fails."""

import asyncio

import pytest

from tests.sim import shapes
from tests.sim.backups import succeeds
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.volumes import attached
from tests.tiers import long_except
from vastskyd.head.planning.actions import AssembleArray, CreateArray
from vastskyd.head.planning.parity_actions import StartParity
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB

CAUSE = "mdadm: the array's name is taken"
JOBS = {
    "attach": requests.AttachVolume(volume="v", head="n1"),
    "grow": requests.GrowVolume(volume="v", size_bytes=96 * MIB),
    "snapshot": requests.CreateSnapshot(volume="v", name="s"),
    "layout": requests.SetLayout(volume="v", layout=Layout.RAID5),
}


@pytest.mark.parametrize("kind", long_except(JOBS, "grow"))
@shapes.simulated(lambda: shapes.converged(1, 3))
async def test_job_names_why_an_array_cannot_be_started(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    async def refuse(*_: object) -> None:
        raise DeviceError(CAUSE)

    await attached(cluster, copies=2, head="n1")
    if kind == "attach":
        await cluster.detach()
    with monkeypatch.context() as patch:
        for action in (CreateArray, AssembleArray, StartParity):
            patch.setattr(action, "run", refuse)
        job = await cluster.start_job(JOBS[kind])
        await asyncio.sleep(20)
        (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
        assert CAUSE in shown.message, shown.message
    await succeeds(cluster, job)
