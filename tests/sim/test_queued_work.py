"""What the administrator is told while work waits for its turn."""

import asyncio
import re
import time
from contextlib import suppress
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, TUNING, SimCluster
from tests.sim.fixtures.hosts import skip
from tests.sim.shapes import all_roles, simulate, simulated
from tests.tiers import long_except
from vastskyd.manager.rules.legs import scrub
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.errors import BusyError, DeviceError, NoSpaceError
from vastskyd.model.units import MIB
from vastskyd.storage.wiper import Wiper

SLOW = replace(POLICY, sync_rate_max_kib_s=1024, rebuilds_per_disk=1)


def slow(hosts: int = 2) -> SimCluster:
    return SimCluster(1, all_roles(hosts, 1), policy=SLOW, disk_bytes=256 * MIB)


@pytest.mark.parametrize("cause", long_except(("pulled", "copies"), "pulled"))
@simulated(lambda: slow(3))
async def test_the_destination_of_a_rebuild_is_not_blamed(cluster: SimCluster, cause: str) -> None:
    await cluster.create("v", 64 * MIB)
    await cluster.attach("v", "n1")
    if cause == "pulled":
        cluster.world.hosts["n3"].pull("n3-0")
    else:
        await cluster.start_job(requests.SetCopies(volume="v", copies=3))
    said = ""
    for _ in range(12):
        await asyncio.sleep(1)
        for view in (await cluster.volume("v"), *cluster.members["n1"].local_volumes()):
            said += f"{view.message};"
    assert not re.search("without [^;]*n[12]" if cause == "pulled" else "without", said)
    assert "waits for its rebuild on n" in said


@simulated(slow)
async def test_a_head_does_not_blame_a_host_that_has_returned(cluster: SimCluster) -> None:
    def message() -> str:
        return cluster.members["n1"].local_volumes()[0].message

    await cluster.create("v", 48 * MIB)
    await cluster.attach("v", "n1")
    cluster.world.power_cut("n2")
    for grain in range(48):
        await cluster.checker.write("n1", "v", grain)
    assert message() == "without the leg on n2"
    cluster.power_on("n2")
    await asyncio.sleep(10)
    assert message() == "waits for the rebuild of the leg on n2"
    cluster.world.power_cut("n2")
    await asyncio.sleep(15)
    assert message() == "without the leg on n2"


async def two_volumes(cluster: SimCluster) -> None:
    for name in "vw":
        await cluster.create(name, 16 * MIB)
        await cluster.attach(name, "n1")


async def problems(cluster: SimCluster) -> dict[str, str]:
    return {each.kind: each.message for each in (await cluster.status()).worst_problems}


@simulated(lambda: SimCluster(1, all_roles(2), policy=SLOW))
async def test_a_move_within_a_host_is_no_problem(cluster: SimCluster) -> None:
    await cluster.create("v", 16 * MIB)
    await cluster.attach("v", "n1")
    leg = (await cluster.volume("v")).segments[0].legs[0]
    await cluster.start_job(requests.RetireDisk(disk=f"{leg.node}:{leg.disk_path}"))
    await asyncio.sleep(5)
    assert len(cluster.state_of("v").segments[0].legs) == 3
    assert "copies-together" not in await problems(cluster)


@simulated(slow)
async def test_a_scrub_queues_for_hours(cluster: SimCluster) -> None:
    await two_volumes(cluster)
    _, job = [await cluster.start_job(requests.ScrubVolume(volume=name)) for name in "vw"]
    for host in cluster.world.hosts.values():
        host.skew_s += 2 * scrub.WAIT_MAX_S
    await asyncio.sleep(8)
    (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
    assert shown.message.startswith("waits: its disks are busy")
    with pytest.raises(BusyError, match="has a waiting scrub") as refused:
        await cluster.ask(requests.ScrubVolume(volume="w"))
    assert f"job cancel {job.id}" in refused.value.hint
    cluster.world.kill_daemon("n1")  # a short obstacle after the long wait
    await cluster.until("it is scrubbed", 120, lambda: cluster.state_of("w").scrubbed)


@simulated(slow)
async def test_a_late_report_does_not_reorder_scrubs(cluster: SimCluster) -> None:
    await two_volumes(cluster)
    for name in "vw":
        await cluster.start_job(requests.ScrubVolume(volume=name))
        await asyncio.sleep(1)
    context, first = cluster.members["n1"].manager._current._context(), cluster.state_of("v")
    reports = {"v": None, "w": scrub._scrub_status(context, first)}
    assert reports["w"]
    with patch.object(scrub, "_scrub_status", lambda _, volume: reports[volume.name]):
        assert scrub.admitted_scrubs(context, {}) == {first.id}


@pytest.mark.long
@simulated(slow)
async def test_scrubs_do_not_queue_beyond_their_hours(cluster: SimCluster) -> None:
    await two_volumes(cluster)
    hour = time.localtime(cluster.state_of("v").created_s).tm_hour
    policy = replace(SLOW, scrub_start_hours=(hour, (hour + 1) % 24))
    for host in cluster.world.hosts.values():
        host.skew_s += SLOW.scrub_interval_s
    cluster.members["n1"].retune(policy, TUNING)
    await cluster.until("it begins", 400, lambda: cluster.state_of("v").scrub)
    await skip(cluster, 3 * 3600)
    assert [bool(cluster.state_of(name).scrubbed) for name in "vw"] == [True, False]
    assert not cluster.state_of("w").scrub_order
    await skip(cluster, 21 * 3600)
    await cluster.until("it has its turn", 400, lambda: cluster.state_of("w").scrubbed)


@pytest.mark.long
@simulated(slow)
async def test_a_detached_volume_says_that_its_scrub_waits(cluster: SimCluster) -> None:
    await two_volumes(cluster)
    for name in "vw":
        await cluster.detach(name)
    for host in cluster.world.hosts.values():
        host.skew_s += SLOW.scrub_interval_s
    cluster.world.kill_daemon("n1")  # a new manager examines both at once
    await asyncio.sleep(10)
    await cluster.until("both begin", 400, lambda: all(cluster.state_of(v).scrub for v in "vw"))
    await asyncio.sleep(1)
    said = {(await cluster.volume(name)).message.partition(" on ")[0] for name in "vw"}
    assert said == {"being scrubbed", "waits for its scrub"}


@pytest.fixture
def frequent_scans(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scrub, "_OVERDUE_SCAN_S", 5)


@pytest.mark.usefixtures("frequent_scans")
@simulated(slow)
async def test_an_overdue_scrub_is_reported(cluster: SimCluster) -> None:
    for name, copies in (("v", 2), ("single", 1)):
        await cluster.create(name, 8 * MIB, copies)
        await cluster.attach(name, "n1")
    await cluster.create("unused", 8 * MIB)
    hour = time.localtime(cluster.state_of("v").created_s).tm_hour
    cluster.members["n1"].retune(replace(SLOW, scrub_start_hours=((hour + 12) % 24,)), TUNING)
    await skip(cluster, 2 * SLOW.scrub_interval_s)
    await asyncio.sleep(30)
    assert (await problems(cluster))["scrub-overdue"].startswith("no scrub of v has")
    await cluster.do(requests.ScrubVolume(volume="v"))
    assert "scrub-overdue" not in await problems(cluster)


@pytest.mark.usefixtures("frequent_scans")
@pytest.mark.parametrize("change", long_except(("copies", "attach"), "copies"))
@simulated(slow)
async def test_a_first_scrub_has_time_to_complete(cluster: SimCluster, change: str) -> None:
    await cluster.create("v", 48 * MIB, 1 if change == "copies" else 2)
    if change == "copies":
        await cluster.attach("v", "n1")
    await skip(cluster, 3 * SLOW.scrub_interval_s)
    with patch.object(scrub, "AGAIN_S", 30):
        if change == "copies":
            await cluster.start_job(requests.SetCopies(volume="v", copies=2))
        else:
            await cluster.attach("v", "n1")
        for is_overdue in (False, True):
            await asyncio.sleep(20)
            assert ("scrub-overdue" in await problems(cluster)) == is_overdue


@pytest.mark.usefixtures("frequent_scans")
@pytest.mark.parametrize("skipped", long_except(("111", "101"), "111"))
def test_a_segment_that_is_always_skipped_is_overdue(
    monkeypatch: pytest.MonkeyPatch, skipped: str
) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create("v", 20 * MIB)
        await cluster.attach("v", "n1")
        monkeypatch.setattr(scrub, "WAIT_MAX_S", 1)
        for index in map(int, skipped):
            monkeypatch.setattr(scrub, "_obstacle", lambda *a, i=index: "x" * (a[2].segment == i))
            await skip(cluster, POLICY.scrub_interval_s)
            assert cluster.state_of("v").scrubbed.skipped == (index,)
        assert ("scrub-overdue" in await problems(cluster)) == (skipped == "111")
        monkeypatch.undo()
        await cluster.do(requests.ScrubVolume(volume="v"))
        assert "scrub-overdue" not in await problems(cluster)

    simulate(body, lambda: SimCluster(1, all_roles(2, 1)))


@simulated(
    lambda: SimCluster(1, all_roles(2, 1), policy=replace(POLICY, segment_max_bytes=1 << 30))
)
async def test_a_lack_of_space_mentions_the_wipe(cluster: SimCluster) -> None:
    size_bytes = (await cluster.status()).free_bytes // 2 - 10 * MIB
    await cluster.create("v", size_bytes)
    assert "wiped" not in (await problems(cluster))["cluster-lacks-space"]
    for host in cluster.world.hosts.values():
        host.media[0].zero_bytes_s = 1e6
    await cluster.delete("v")
    assert "MiB are being wiped" in (await problems(cluster))["cluster-lacks-space"]
    with pytest.raises(NoSpaceError, match="MiB are being wiped"):
        await cluster.create("v", size_bytes)
    explained = await cluster.ask(requests.ExplainPlacement(size_bytes=size_bytes))
    assert "MiB are being wiped" in explained.reason
    assert explained.hint.startswith("wait for the wipe")


@simulated(
    lambda: SimCluster(1, all_roles(2, 1), policy=replace(POLICY, segment_max_bytes=1 << 30))
)
async def test_a_failing_wipe_promises_no_space(cluster: SimCluster) -> None:
    size_bytes = (await cluster.status()).free_bytes // 2 - 10 * MIB
    await cluster.create("v", size_bytes)
    with patch.object(Wiper, "_wipe_chunk", side_effect=DeviceError("Input/output error")):
        await cluster.delete("v")
        await asyncio.sleep(130)
        with pytest.raises(NoSpaceError) as refused:
            await cluster.create("v", size_bytes)
        for text in ((await problems(cluster))["cluster-lacks-space"], refused.value.message):
            assert "will then be free" not in text
            assert "wiping fails on n1:" in text
        assert "wait for the wipe" not in refused.value.hint
    await asyncio.sleep(130)
    await cluster.create("v", size_bytes)


@pytest.mark.long
@simulated(lambda: SimCluster(1, all_roles(1, 2), copies_apart=FailureDomain.DISK))
async def test_notes_on_placement_mention_the_wipe(cluster: SimCluster) -> None:
    await cluster.create("v", 16 * MIB)
    await cluster.join("n2", Role.STORAGE, Role.HEAD, disks=1, disk_bytes=128 * MIB)
    names = [f"full{number}" for number in range(40)]
    with suppress(NoSpaceError):
        for name in names:
            await cluster.create(name, 12 * MIB, copies=1)
    for host in cluster.world.hosts.values():
        for media in host.media:
            media.zero_bytes_s = 1e4
    for name in names:
        if (view := await cluster.find(name)) and view.segments[0].legs[0].node == "n2":
            await cluster.delete(name)
    await cluster.attach("v", "n1")
    (note,) = (each for each in (await cluster.status()).notes if "share hosts" in each)
    assert "MiB are being wiped" in note
    assert "being wiped" in str((await cluster.ask(requests.PlanRebalance())).notes)
    with pytest.raises(NoSpaceError, match="MiB are being wiped"):
        await cluster.ask(requests.SetLayout(volume="v", layout=Layout.MIRROR))
