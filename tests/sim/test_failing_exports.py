"""`status` names a storage host's error if a leg cannot be exported."""

import asyncio

import pytest

from tests.sim.shapes import converged, simulated
from vastskyd.model.api import requests
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.exports import FakeExports
from vastskyd.storage.export_failures import LASTING_S

CREATE = requests.CreateVolume(name="v", size_bytes=8 * MIB, copies=3)
ATTACH = requests.AttachVolume(volume="v", head="n1")


def fail_on_n3(monkeypatch, step):
    works = getattr(FakeExports, step)

    async def fail(target, *arguments, **options):
        if target._host.name == "n3":
            raise DeviceError(f"{step} is denied", hint="see udev")
        await works(target, *arguments, **options)

    monkeypatch.setattr(FakeExports, step, fail)


async def is_reported(cluster, step):
    return any(
        problem.startswith("node n3: exporting fails: export ")
        and problem.endswith(f" n1: {step} is denied; see udev; retrying")
        for problem in (await cluster.ask(requests.ShowStatus())).problems
    )


@pytest.mark.parametrize("ending", ["repair", "detach"])
@pytest.mark.parametrize("step", ["add", "ensure_server"])
@simulated(lambda: converged(1, 3, disks=1))
async def test_a_lasting_failure_is_reported_until_it_ends(cluster, monkeypatch, step, ending):
    await cluster.do(CREATE)
    fail_on_n3(monkeypatch, step)
    attach = await cluster.start_job(ATTACH)
    await asyncio.sleep(LASTING_S - 5)
    assert not await is_reported(cluster, step)
    await cluster.until("it is reported", 30, lambda: is_reported(cluster, step))
    await cluster.job(attach)
    if ending == "repair":
        monkeypatch.undo()
        await cluster.until("it is redundant", 60, cluster.redundant)
    else:
        await cluster.detach()
    await asyncio.sleep(10)
    assert not await is_reported(cluster, step)


@simulated(lambda: converged(1, 3, disks=1))
async def test_the_latest_failure_is_reported(cluster, monkeypatch):
    await cluster.do(CREATE)
    fail_on_n3(monkeypatch, "add")
    await cluster.start_job(ATTACH)
    await cluster.until("the export is reported", 60, lambda: is_reported(cluster, "add"))
    monkeypatch.undo()
    fail_on_n3(monkeypatch, "ensure_server")
    cluster.world.hosts["n3"].kill_export_server("n1")
    await cluster.until("the server is reported", 90, lambda: is_reported(cluster, "ensure_server"))
    monkeypatch.undo()
    await cluster.until("it is redundant", 60, cluster.redundant)


@simulated(lambda: converged(1, 3, disks=1))
async def test_the_report_ends_when_a_running_server_is_configured(cluster, monkeypatch):
    await cluster.do(CREATE)
    await cluster.do(ATTACH)
    fail_on_n3(monkeypatch, "ensure_server")
    cluster.world.kill_daemon("n3")
    await cluster.until("it is reported", 90, lambda: is_reported(cluster, "ensure_server"))
    monkeypatch.undo()
    await asyncio.sleep(10)
    assert not await is_reported(cluster, "ensure_server")
