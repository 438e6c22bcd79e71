"""`status` names a storage host's error if a leg cannot be exported."""

import asyncio

import pytest

from tests.sim.shapes import converged, simulated
from vastskyd.model.api import requests
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.exports import FakeExports
from vastskyd.storage.export_failures import LASTING_S

PROBLEM = "node n3: an export cannot be added: permission denied; see udev; retrying"


async def is_reported(cluster):
    return PROBLEM in (await cluster.ask(requests.ShowStatus())).problems


@pytest.mark.parametrize("ending", ["repair", "detach"])
@pytest.mark.parametrize("step", ["add", "ensure_server"])
@simulated(lambda: converged(1, 3, disks=1))
async def test_a_lasting_failure_is_reported_until_it_ends(cluster, monkeypatch, step, ending):
    works = getattr(FakeExports, step)

    async def fail_on_n3(target, *arguments, **options):
        if target._host.name == "n3":
            raise DeviceError("permission denied", hint="see udev")
        await works(target, *arguments, **options)

    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, copies=3))
    monkeypatch.setattr(FakeExports, step, fail_on_n3)
    attach = await cluster.start_job(requests.AttachVolume(volume="v", head="n1"))
    await asyncio.sleep(LASTING_S - 5)
    assert not await is_reported(cluster)
    await cluster.until("it is reported", 30, lambda: is_reported(cluster))
    await cluster.job(attach)
    if ending == "repair":
        monkeypatch.undo()
        await cluster.until("it is redundant", 60, cluster.redundant)
    else:
        await cluster.detach()
    await asyncio.sleep(10)
    assert not await is_reported(cluster)
