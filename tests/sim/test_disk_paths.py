"""Tests disks that are reachable through several paths, in one host or in two."""

import asyncio
import re
from contextlib import suppress
from unittest.mock import patch

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.disaster.terminal import vastskyctl
from tests.sim.parity import fill
from tests.sim.shapes import converged, simulated
from tests.tiers import long_except
from vastskyd.manager.commands import disks
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.errors import ConflictError, DeviceError, ExistsError, InvalidError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.disk_port import FakeDisks
from vastskyd.simulator.kernel.disks import DiskBlock, FakeMedia


class SecondPath(DiskBlock):
    stable_path = "/dev/disk/by-path/second-port"


def pair() -> SimCluster:
    return converged(1, 2, disks=1)


async def connect(cluster: SimCluster, host: str, media: FakeMedia) -> None:
    """Adds /dev/sdz, which the host lists before its other disks."""
    kernel = cluster.world.hosts[host].kernel
    others = dict(kernel.blocks)
    kernel.blocks.clear()
    kernel.blocks.update({"sdz": SecondPath(kernel, "sdz", media)} | others)
    kernel.notify(disks=True)
    await asyncio.sleep(3)


async def wipe(cluster: SimCluster, host: str) -> str:
    job = await cluster.start_job(requests.EnrolDisk(node=host, path="/dev/sdz", wipe=True))
    return (await cluster.job(job)).message


def disk_of(cluster: SimCluster, host: str) -> FakeMedia:
    return cluster.world.hosts[host].media[0]


@simulated(pair)
async def test_a_second_path_is_the_same_disk(cluster: SimCluster) -> None:
    await cluster.create("v", 8 * MIB)
    await cluster.attach("v", "n1")
    await fill(cluster)
    (before,) = cluster.state().disks_of("n2")
    await connect(cluster, "n2", disk_of(cluster, "n2"))
    assert "nothing was wiped" in await wipe(cluster, "n2")
    cluster.world.kill_daemon("n2")
    await asyncio.sleep(25)
    (after,) = (await cluster.ask(requests.ListDisks(node="n2"))).disks
    assert (after.state, after.path) == (DiskState.ONLINE, before.path)
    await cluster.checker.read_all("n1", "v")


@simulated(pair)
async def test_a_path_from_another_host_is_not_wiped(cluster: SimCluster) -> None:
    await connect(cluster, "n1", disk_of(cluster, "n2"))
    for is_wiped in (False, True):
        with pytest.raises(ConflictError, match="another path to n2:") as refused:
            await cluster.ask(requests.EnrolDisk(node="n1", path="/dev/sdz", wipe=is_wiped))
        assert "--wipe" not in refused.value.hint


@pytest.mark.parametrize("host", ["n1", "n2"])
@simulated(pair)
async def test_a_path_whose_probe_fails_is_not_wiped(cluster: SimCluster, host: str) -> None:
    media = disk_of(cluster, "n2")
    media.unseen = True
    await connect(cluster, host, media)
    assert "may be another path" in await wipe(cluster, host)
    assert len(cluster.state().disks) == 2


@simulated(pair)
async def test_a_disk_that_another_host_has_just_enrolled_is_not_wiped(cluster: SimCluster) -> None:
    (old,), media = cluster.state().disks_of("n2"), disk_of(cluster, "n2")
    await cluster.do(requests.RetireDisk(disk=old.id))
    await connect(cluster, "n1", media)
    await cluster.do(requests.EnrolDisk(node="n2", path=old.path, wipe=True))
    with suppress(ConflictError):
        await wipe(cluster, "n1")
    assert len(cluster.state().disks) == 2


@pytest.mark.parametrize("is_comparable", [True, False])
@simulated(pair)
async def test_only_a_proven_copy_is_wiped(
    cluster: SimCluster, is_comparable: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> bool:
        raise DeviceError("the path is in standby")

    if not is_comparable:
        monkeypatch.setattr(FakeDisks, "is_same_disk", fail)
    media = disk_of(cluster, "n2")
    await connect(cluster, "n2", FakeMedia(media.serial, media.size_bytes, slots=list(media.slots)))
    with suppress(ConflictError):
        await wipe(cluster, "n2")
    assert len(cluster.state().disks) == 2 + is_comparable


@simulated(pair)
async def test_the_drive_of_an_enrolled_partition_is_not_wiped(cluster: SimCluster) -> None:
    disk_of(cluster, "n2").drive = "/dev/sdz"
    await connect(cluster, "n2", FakeMedia("drive", 512 * MIB, found="GPT partition table"))
    assert "a partition of" in await wipe(cluster, "n2")


@simulated(pair)
async def test_a_second_path_to_a_foreign_disk_in_use_is_not_wiped(cluster: SimCluster) -> None:
    host, media = cluster.world.hosts["n2"], FakeMedia("root", 512 * MIB, found="LVM")
    host.insert(media, told=False)
    host.kernel.find("/dev/disk/by-id/root").users.append("held by dm-0 (vg-root)")
    await connect(cluster, "n2", media)
    assert "vg-root" in await wipe(cluster, "n2")
    assert media.found == "LVM"


async def swap(cluster: SimCluster, host: str) -> requests.EnrolDisk:
    """Replaces the host's disk by an empty one with the same path and serial number."""
    cluster.world.hosts[host].pull(f"{host}-0")
    await asyncio.sleep(15)
    cluster.world.hosts[host].insert(FakeMedia(f"{host}-0", 512 * MIB))
    await asyncio.sleep(5)
    return requests.EnrolDisk(node=host, path=f"/dev/disk/by-id/{host}-0", wipe=True)


@pytest.mark.parametrize("state", long_except(("attached", "detached"), "attached"))
@simulated(pair)
async def test_a_replacement_may_have_the_same_path(cluster: SimCluster, state: str) -> None:
    await cluster.create("v", 8 * MIB)
    await cluster.attach("v", "n1")
    if state == "detached":
        await cluster.detach()
    (old,) = cluster.state().disks_of("n2")
    await cluster.do(enrol := await swap(cluster, "n2"))
    assert "nothing was wiped" in (await cluster.start_job(enrol)).message
    await cluster.until("it is rebuilt", 120, lambda: cluster.redundant("v"))
    assert f"disk retire {old.id}" in (await cluster.status()).worst_problems[0].hint
    for request in (requests.RetireDisk, requests.ListDisks):
        with pytest.raises(InvalidError, match="2 disks have the name"):
            await cluster.ask(request(disk=f"n2:{old.path}"))
    assert old.id in (await vastskyctl(cluster.ask, f"disk retire {old.serial}")).output
    with pytest.raises(ConflictError) as refused:
        await cluster.ask(requests.RemoveNode(node="n2"))
    assert re.search(r"disk retire \w+`", refused.value.hint)
    await cluster.do(requests.RetireDisk(disk=old.id))
    assert not (await cluster.status()).problems


@simulated(pair)
async def test_a_last_copy_without_metadata_is_no_replacement(cluster: SimCluster) -> None:
    await cluster.create("v", 8 * MIB, copies=1)
    (host,) = (leg.node for leg in (await cluster.volume("v")).segments[0].legs)
    await cluster.attach("v", "n1")
    await cluster.detach()
    with pytest.raises(ExistsError, match="may still be disk"):
        await cluster.ask(await swap(cluster, host))


@simulated(pair)
async def test_a_replaced_disk_with_a_last_copy_is_not_called_obsolete(cluster: SimCluster) -> None:
    await cluster.create("v", 8 * MIB, copies=1)
    (host,) = (leg.node for leg in (await cluster.volume("v")).segments[0].legs)
    await cluster.attach("v", "n1")
    await cluster.detach()
    with patch.object(disks, "_is_replaced", lambda *_: True):  # as with another serial number
        await cluster.do(await swap(cluster, host))
    hint = (await cluster.status()).worst_problems[0].hint
    assert hint == "do not erase the old disk: it still holds legs of v"
