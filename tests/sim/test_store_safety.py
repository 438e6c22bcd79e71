"""Tests that the jobs and the status of an object store are true while its parts are down."""

import asyncio

import pytest

from tests.sim.backups import add_target
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.services import NO_INDEX, REVOKE, problems
from tests.sim.stores import (
    gateways,
    new_key,
    new_set,
    new_store,
    removal,
    simulate,
    simulated,
    store_view,
    until_state,
)
from vastskyd.head.volume_server import VolumeServer
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.objects.services import ObjectService
from vastskyd.model.errors import BusyError, DeviceError, UnreachableError
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.model.units import GIB
from vastskyd.simulator.kernel.gateways import FakeGateways

pytestmark = pytest.mark.long


async def ended(cluster: SimCluster, request: requests.ChangeRequest) -> Job:
    async with asyncio.timeout(300):
        return await cluster.job(await cluster.start_job(request))


def keys_of(cluster: SimCluster, volume: str) -> list[str]:
    return [key.name for key in gateways(cluster)[volume][1].config.keys]


@pytest.mark.parametrize("stopped", ["set is removed", "set is detached", "index", "anchor"])
@simulated()
async def test_a_revocation_fails_while_a_gateway_that_should_have_stopped_has_the_key(
    cluster: SimCluster, stopped
) -> None:
    await cluster.do(new_store(head="n1", **NO_INDEX if stopped == "anchor" else {}))
    await cluster.do(new_set(head="n3", standby=()))
    for name in ("alice", "bob"):
        await cluster.do(new_key(name))
    cluster.world.kill_daemon("n3", down_s=3600)
    volume = "media-set-2" if stopped.startswith("set") else "media-index"
    is_removed = stopped == "set is removed"
    await ended(
        cluster, removal(2, force=True) if is_removed else requests.DetachVolume(volume=volume)
    )
    job = await ended(cluster, REVOKE)
    assert "alice" in keys_of(cluster, "media-set-2")
    assert (job.error_code, "set 2" in job.message) == (UnreachableError.code, True)
    cluster.world.start_again("n3")
    await cluster.until("the host is back", 60, cluster._all_online)
    await cluster.do(requests.RemoveStoreKey(store="media", name="bob"))


@simulated()
async def test_a_removed_set_whose_mount_is_busy_has_no_gateway(cluster: SimCluster) -> None:
    """It would reopen the set in the index, and the next attempt deletes it without a drain."""
    await cluster.do(new_store(head="n1"))
    await cluster.do(new_key())
    await cluster.do(new_set(head="n3"))
    steps = cluster.world.hosts["n3"].kernel.steps[cluster.state_of("media-set-2").id]
    steps.programs.append("bash")
    assert (await ended(cluster, removal(2))).state is JobState.FAILED
    await asyncio.sleep(30)
    assert "media-set-2" not in gateways(cluster)
    assert "objects set remove media 2" in (await problems(cluster))["store-degraded"]
    assert (await store_view(cluster)).sets[1].state == "stopped"
    await cluster.do(REVOKE)
    cluster.world.hosts["n3"].kernel.steps[cluster.state_of("media-set-2").id].programs.clear()
    await cluster.do(removal(2))
    assert not await problems(cluster)


@pytest.mark.parametrize("reboots", [False, True])
@simulated()
async def test_a_set_without_its_disks_is_reported_and_delays_no_change(
    cluster: SimCluster, reboots: bool
) -> None:
    await cluster.do(new_store(head="n1", copies=3))
    await cluster.do(new_set(head="n2", standby=(), copies=1))
    cluster.world.power_cut("n3")
    if reboots:
        cluster.world.power_cut("n2")
        await asyncio.sleep(5)
        cluster.power_on("n2")
    await asyncio.sleep(40)
    view = await until_state(cluster, "degraded", 1)
    assert ("not assembled" if reboots else "writes on n2 wait") in view.message
    assert "has not reached set 2" in (await cluster.do(new_key(), 10)).message
    await cluster.do(new_set(head="n1"), 20)
    assert (await ended(cluster, REVOKE)).state == ("done" if reboots else "failed")


@simulated()
async def test_a_job_fails_if_the_index_cannot_be_assembled(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n2", standby=()))
    cluster.world.network.cut_data("n1", "n2", 0)
    for host in ("n2", "n3"):
        cluster.world.power_cut(host)
    await asyncio.sleep(5)
    cluster.power_on("n2")
    await asyncio.sleep(20)
    assert "the index: it is starting on n2: " in (await store_view(cluster)).message
    assert (await ended(cluster, new_key())).error_code == UnreachableError.code


def test_an_adoption_waits_for_every_set(monkeypatch: pytest.MonkeyPatch) -> None:
    """Unlike a new set, an adopted one has objects."""

    async def without_second_set(gateways: FakeGateways, service: ObjectService) -> None:
        if service.set_id == 2:
            await asyncio.sleep(20)
            raise DeviceError("it belongs to another set")
        await wait(gateways, service)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_store())
        await cluster.do(new_set())
        for volume, name in (("media-index", "i"), ("media-set-1", "a"), ("media-set-2", "b")):
            await cluster.do(requests.CloneVolume(volume=volume, name=name))
        monkeypatch.setattr(FakeGateways, "wait_for_index", without_second_set)
        sets = ("1=a", "2=b")
        job = await cluster.start_job(
            requests.AdoptStore(name="copy", address="192.0.2.21/24", index="i", sets=sets)
        )
        await asyncio.sleep(15)
        assert (await store_view(cluster, "copy")).state == "starting"
        assert "set 2 of copy: it belongs to another set" in (await cluster.job(job)).message

    wait = FakeGateways.wait_for_index
    simulate(body, disk_bytes=2 * GIB)


@simulated()
async def test_a_deleted_volume_is_not_adopted(cluster: SimCluster) -> None:
    """It would be wiped after its last snapshot."""
    for name in "ia":
        await cluster.create(name, GIB // 64)
        await cluster.attach(name, cluster.heads[0])
        await cluster.do(requests.CreateSnapshot(volume=name, name="s"))
        await cluster.detach(name)
    index = (await cluster.do(requests.DeleteVolume(volume="i", when_unused=True))).subject
    with pytest.raises(BusyError, match="was deleted, and remains"):
        await cluster.start_job(
            requests.AdoptStore(name="m", address="192.0.2.21/24", index=index, sets=("1=a",))
        )


def test_a_backup_of_a_stopped_store_blocks_its_deletion_and_needs_no_secrets(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    readers: list[VolumeSpec] = []

    def noted(server: VolumeServer, desired, *rest) -> None:
        readers.extend(each for each in desired.volumes if not each.exposed)
        look(server, desired, *rest)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_store())
        await add_target(cluster)
        await cluster.detach("media-set-1")
        job = await cluster.start_job(requests.CreateBackup(volume="media-set-1"))
        deletion = requests.DeleteVolume(volume="media-set-1")
        for request in (requests.DeleteStore(store="media"), removal(1, force=True), deletion):
            with pytest.raises(BusyError, match="is being backed up"):
                await cluster.ask(request)
        assert (await cluster.job(job)).state is JobState.DONE
        assert {each.objects for each in readers} == {None}

    look = VolumeServer.look
    monkeypatch.setattr(VolumeServer, "look", noted)
    simulate(body)


@simulated(disk_bytes=2 * GIB)
async def test_scheduled_backups_of_a_store_take_their_snapshots_on_time(
    cluster: SimCluster,
) -> None:
    """A set's snapshot is useless unless it is from the hour after the index's."""
    await cluster.do(new_store(head="n2"))
    for _ in range(2):
        await cluster.do(new_set(head="n2"))
    target = await add_target(cluster)
    target.grain_s = 60.0
    names = list(gateways(cluster))
    for name in names:
        assert await cluster.checker.write("n2", name, 0)
    for name in names:
        await cluster.ask(requests.SetBackupSchedule(volume=name, every_s=86400))
    await asyncio.sleep(45)
    assert not target.backups
    assert all(cluster.state_of(name).pool for name in names)
