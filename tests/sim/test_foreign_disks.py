"""A disk with something on it is nobody's to take, unless an administrator says so."""

import asyncio

import msgspec
import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import ENROL, PATH, plugged_in
from tests.sim.shapes import simulated
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.ondisk.disk_metadata_codec import encode
from vastskyd.model.ondisk.disk_metadata_slots import Current, choose
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.disks import FakeMedia


def untouched(media: FakeMedia) -> bool:
    return media.data == {2: 77} and media.found == "ext4 filesystem" and not media.is_member()


@simulated(lambda: SimCluster(81))
async def test_a_disk_with_something_on_it_is_refused_by_the_manager(cluster: SimCluster) -> None:
    media = await plugged_in(cluster, "ext4 filesystem")
    with pytest.raises(ConflictError, match="ext4 filesystem"):
        await cluster.ask(ENROL)
    assert untouched(media)
    await cluster.do(requests.EnrolDisk(node=NodeId("s1"), path=PATH, wipe=True))
    assert media.is_member()


@simulated(lambda: SimCluster(82))
async def test_data_written_after_the_managers_check_is_kept(cluster: SimCluster) -> None:
    media = await plugged_in(cluster)
    media.found = "ext4 filesystem"
    job = await cluster.job(await cluster.start_job(ENROL))
    assert job.state is JobState.FAILED
    assert "ext4 filesystem" in job.message
    assert untouched(media)


async def shown(cluster: SimCluster) -> tuple[dict[DiskId, str], dict[str, str]]:
    """The states of disks of the cluster by id, and what is said of the others by path."""
    said: views.DiskList = await cluster.ask(requests.ListDisks(node=NodeId("s1")))
    states = {disk.id: disk.state for disk in said.disks if disk.id}
    return states, {disk.path: disk.message for disk in said.disks if not disk.id}


@simulated(lambda: SimCluster(83))
async def test_copy_of_a_disk_is_not_mistaken_for_it(cluster: SimCluster) -> None:
    """As dd leaves one, or a second way to the disk; and at boot nobody can know which is which."""
    host = cluster.world.hosts["s1"]
    media = next(each for each in host.media if each.is_member())
    found = choose(tuple(media.slots))
    assert isinstance(found, Current)
    disk = found.description.disk
    twin = FakeMedia("twin", media.size_bytes, data=dict(media.data), slots=list(media.slots))
    host.insert(twin)
    await asyncio.sleep(10)
    states, others = await shown(cluster)
    assert states[disk] == "online"
    assert f"a copy of disk {disk}" in others["/dev/disk/by-id/twin"]
    cluster.world.kill_daemon("s1")
    await asyncio.sleep(30)
    states, others = await shown(cluster)
    assert states[disk] == "missing"
    assert "more than once" in others["/dev/disk/by-id/twin"]
    before = list(twin.slots)
    host.pull("twin")
    await asyncio.sleep(30)
    assert (await shown(cluster))[0][disk] == "online"
    assert twin.slots == before


@simulated(lambda: SimCluster(83))
async def test_a_disk_of_a_newer_release_is_named_and_left_alone(cluster: SimCluster) -> None:
    host = cluster.world.hosts["s1"]
    found = choose(tuple(next(each for each in host.media if each.is_member()).slots))
    assert isinstance(found, Current)
    newer = msgspec.structs.replace(found.description, required_features=("thin",))
    slots = [encode(newer, 9), encode(newer, 10)]
    media = FakeMedia("extra", 128 * MIB, slots=slots.copy())
    host.insert(media)
    await asyncio.sleep(10)
    _, others = await shown(cluster)
    assert others[PATH] == "the disk needs a newer vastskyd: it uses thin"
    with pytest.raises(ConflictError, match="needs a newer vastskyd"):
        await cluster.ask(ENROL)
    assert media.slots == slots
