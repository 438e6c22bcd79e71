"""`status` names a storage host's error if a leg cannot be exported."""

import asyncio

import msgspec
import pytest

from tests.sim.cluster import APART, POLICY, SimCluster
from tests.sim.fixtures.services import serve_on_n1
from tests.sim.shapes import converged, simulated
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.exports import FakeExports
from vastskyd.storage.export_failures import LASTING_S
from vastskyd.transports.nbd.target import OPEN_TIMEOUT_S

CREATE = requests.CreateVolume(name="v", size_bytes=8 * MIB, copies=3)
ATTACH = requests.AttachVolume(volume="v", head="n1")
DEFAULT_TIMEOUT = msgspec.structs.replace(POLICY, attach_timeout_s=Policy().attach_timeout_s)


def fail_on_n3(monkeypatch, step):
    works = getattr(FakeExports, step)

    async def fail(target, *arguments, **options):
        if target._host.name == "n3":
            raise DeviceError(f"{step} is denied", hint="see udev")
        await works(target, *arguments, **options)

    monkeypatch.setattr(FakeExports, step, fail)


def deny_slowly(monkeypatch, is_denied):
    """Like the real server, an export waits for udev before it fails."""
    works = FakeExports.add

    async def add(target, export, *arguments, **options):
        if is_denied(target._host.name, export):
            await asyncio.sleep(OPEN_TIMEOUT_S)
            raise DeviceError("add is denied", hint="see udev")
        await works(target, export, *arguments, **options)

    monkeypatch.setattr(FakeExports, "add", add)


async def attach_many(cluster, count):
    for number in range(count):
        await cluster.create(f"v{number}", 8 * MIB, 3)
        await cluster.attach(f"v{number}", "n1")


def exports_on_n3(cluster, head):
    server = cluster.world.hosts["n3"].servers.get(head)
    return server.exports if server else ()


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


@simulated(lambda: converged(1, 3, disks=1))
async def test_many_slow_failures_are_reported_as_early_as_one(cluster, monkeypatch):
    await attach_many(cluster, 12)
    deny_slowly(monkeypatch, lambda host, _: host == "n3")
    cluster.world.hosts["n3"].kill_export_server("n1")
    await cluster.until("it is reported", LASTING_S + 15, lambda: is_reported(cluster, "add"))
    monkeypatch.undo()


@simulated(lambda: converged(1, 3, disks=1))
async def test_slow_failures_delay_no_fence_and_retries_delay_no_export(cluster, monkeypatch):
    await attach_many(cluster, 12)
    await cluster.create("other", 8 * MIB, 3)
    await cluster.attach("other", "n2")
    deny_slowly(monkeypatch, lambda host, export: (host, export.head) == ("n3", "n1"))
    cluster.world.hosts["n3"].kill_export_server("n1")
    await asyncio.sleep(2)
    detach = await cluster.start_job(requests.DetachVolume(volume="other"))
    within_s = 2 * OPEN_TIMEOUT_S
    await cluster.until("n2 is fenced", within_s, lambda: not exports_on_n3(cluster, "n2"))
    await cluster.job(detach)
    await asyncio.sleep(13 * OPEN_TIMEOUT_S)  # each export has failed once
    await cluster.start_job(requests.AttachVolume(volume="other", head="n2"))
    await cluster.until("it is exported", within_s, lambda: exports_on_n3(cluster, "n2"))
    monkeypatch.undo()


@simulated(lambda: converged(1, 3, disks=1))
async def test_each_failing_export_is_attempted_again(cluster, monkeypatch):
    await attach_many(cluster, 4)
    attempted = []
    deny_slowly(monkeypatch, lambda host, export: host == "n3" and not attempted.append(export))
    cluster.world.hosts["n3"].kill_export_server("n1")
    await cluster.until("8 attempts", 20 * OPEN_TIMEOUT_S, lambda: len(attempted) == 8)
    extents = [each.extent for each in attempted]
    assert len(set(extents[:4])) == len(set(extents[4:])) == 4
    monkeypatch.undo()


@simulated(lambda: converged(1, 3, disks=1))
async def test_the_role_rests_between_slow_failures(cluster, monkeypatch):
    await attach_many(cluster, 1)
    began_s, loop = [], asyncio.get_running_loop()
    deny_slowly(monkeypatch, lambda host, _: host == "n3" and not began_s.append(loop.time()))
    cluster.world.hosts["n3"].kill_export_server("n1")
    await cluster.until("8 attempts", 20 * OPEN_TIMEOUT_S, lambda: len(began_s) == 8)
    assert began_s[-1] - began_s[0] > 7 * OPEN_TIMEOUT_S + 1
    monkeypatch.undo()


@simulated(lambda: converged(1, 3, disks=1))
async def test_a_standby_server_waits_until_every_export_was_attempted(cluster, monkeypatch):
    await attach_many(cluster, 5)
    await serve_on_n1(cluster)
    host, attempted = cluster.world.hosts["n3"], set()
    deny_slowly(monkeypatch, lambda name, each: name == "n3" and not attempted.add(each.extent))
    host.kill_export_server("n1")
    await cluster.ask(requests.SetStandby(volume="v", heads=("n2",)))
    await cluster.until("it has started", 8 * OPEN_TIMEOUT_S, lambda: "n2" in host.servers)
    assert len(attempted) == 6
    monkeypatch.undo()


@simulated(lambda: converged(1, 3, disks=1))
async def test_the_report_ends_when_the_disk_is_pulled(cluster, monkeypatch):
    await cluster.do(CREATE)
    await cluster.do(ATTACH)
    fail_on_n3(monkeypatch, "add")
    host = cluster.world.hosts["n3"]
    host.kill_export_server("n1")
    await cluster.until("it is reported", 60, lambda: is_reported(cluster, "add"))
    host.pull(host.media[0].serial)
    await asyncio.sleep(10)
    assert not await is_reported(cluster, "add")


@pytest.mark.parametrize("ending", ["repair", "detach"])
@simulated(lambda: converged(1, 3, disks=1))
async def test_separate_short_failures_are_not_reported(cluster, monkeypatch, ending):
    await cluster.do(CREATE)
    for _ in range(2):
        fail_on_n3(monkeypatch, "add")
        attach = await cluster.start_job(ATTACH)
        await asyncio.sleep(LASTING_S - 5)
        assert not await is_reported(cluster, "add")
        if ending == "repair":
            monkeypatch.undo()
        await cluster.job(attach)
        await cluster.detach()
        monkeypatch.undo()


@pytest.mark.parametrize("segments", [1, 16])
@simulated(lambda: SimCluster(1, APART, policy=DEFAULT_TIMEOUT, disk_bytes=512 * MIB))
async def test_a_failed_attach_names_the_cause(cluster, monkeypatch, segments):
    await cluster.create("v", segments * 16 * MIB, 3)
    deny_slowly(monkeypatch, lambda *_: True)
    job = await cluster.start_job(requests.AttachVolume(volume="v", head="h1"))
    await cluster.until("it has failed", 200, lambda: cluster.state().jobs[job.id].hint)
    hint = cluster.state().jobs[job.id].hint
    assert hint.startswith("`vastskyctl volume show v` shows")
    assert 's1, which has one of its legs, reported "exporting fails: export of extent ' in hint
    assert "add is denied; see udev" in hint
    monkeypatch.undo()
