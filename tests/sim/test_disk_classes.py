"""Disk classes: who proposes and stores them, and when a volume may leave its own."""

from functools import partial

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import TO_HDD, create
from tests.sim.fixtures.rebalancing import (
    KINDS,
    REBALANCE,
    copying,
    hosts,
    second_run_moves_nothing,
    settled,
    used_volume,
)
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.moves import add_disk, classes_of, plan, redundancy_kept
from tests.sim.parity import fill
from tests.sim.shapes import simulate, simulated
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import ConflictError, InvalidError, NoSpaceError
from vastskyd.model.ondisk.disk_metadata_slots import choose
from vastskyd.model.units import MIB

OUTSIDE = "legs of v are on disks of another class; `vastskyctl cluster rebalance` moves them"


async def add_hdds(cluster: SimCluster) -> None:
    for host in cluster.world.hosts:
        await add_disk(cluster, host, rotational=True)


async def listed(cluster: SimCluster) -> dict[str, str]:
    found: views.DiskList = await cluster.ask(requests.ListDisks())
    return {disk.serial: disk.disk_class for disk in found.disks}


async def is_reported_outside(cluster: SimCluster) -> bool:
    is_noted = any(note.startswith(OUTSIDE) for note in (await cluster.status()).notes)
    assert is_noted == (await cluster.volume("v")).outside_class
    return is_noted


@simulated(partial(hosts, 2))
async def test_classes_and_settings_survive_a_database_rebuild(cluster: SimCluster) -> None:
    await add_hdds(cluster)
    spare = await add_disk(cluster, "n2")
    await cluster.ask(requests.SetDiskClass(disk=spare, disk_class="cold-2"))
    await cluster.do(create("v", 32, "hdd", local_copy=True, near="n2"))
    wanted = {"n1-0": "ssd", "n2-0": "ssd", "n1-1": "hdd", "n2-1": "hdd", "n2-2": "cold-2"}
    assert await listed(cluster) == wanted
    await lose(cluster)
    await recover(cluster)
    assert await listed(cluster) == wanted
    volume = cluster.state_of("v")
    assert (volume.disk_class, volume.local_copy, volume.home) == ("hdd", True, "n2")


def test_disks_of_an_older_host_get_a_class_when_it_is_upgraded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def body(cluster: SimCluster) -> None:
        assert await listed(cluster) == {"n1-0": "", "n2-0": ""}
        with pytest.raises(InvalidError, match="no disk has class ssd"):
            await cluster.ask(create("v", 16))
        await cluster.create()
        monkeypatch.undo()
        cluster.world.kill_daemon("n2")
        slots = cluster.world.hosts["n2"].media[0].slots

        def stored() -> bool:
            return bool(choose(tuple(slots)).description.disk_class == "ssd")

        await cluster.until("the class is stored", 60, stored)

    monkeypatch.setattr("vastskyd.storage.enrolled_disks._proposed_class", lambda _: "")
    simulate(body, partial(hosts, 2))


@simulated(partial(hosts, 2, disk_bytes=288 * MIB))
async def test_new_space_is_in_the_class_or_is_refused(cluster: SimCluster) -> None:
    await add_hdds(cluster)
    await add_disk(cluster, "n1", rotational=True)
    await cluster.do(create("v", 32, "hdd"))
    await cluster.attach()
    await cluster.do(requests.GrowVolume(volume="v", size_bytes=48 * MIB))
    await cluster.do(requests.CloneVolume(volume="v", name="w"), 600)
    assert classes_of(cluster, "v") == classes_of(cluster, "w") == {"hdd"}
    await cluster.do(create("s", 128))
    for request in (create("x", 128), requests.GrowVolume(volume="s", size_bytes=256 * MIB)):
        with pytest.raises(NoSpaceError, match="only disks of class ssd") as refused:
            await cluster.ask(request)
        assert "--class ssd" in refused.value.hint
    asked = requests.ExplainPlacement(size_bytes=128 * MIB, disk_class="ssd")
    found: views.Placement = await cluster.ask(asked)
    assert not found.fits
    assert [each.reason for each in found.disks].count("its class is not ssd") == 3


@pytest.mark.parametrize("name", ["SSD", "-a", "a b", "x" * 33, ""])
@simulated(partial(hosts, 1))
async def test_malformed_class_is_refused(cluster: SimCluster, name: str) -> None:
    with pytest.raises(InvalidError, match="is not a class name"):
        await cluster.ask(requests.SetDiskClass(disk="n1:/dev/disk/by-id/n1-0", disk_class=name))


@pytest.mark.default_cases("raid1")
@pytest.mark.parametrize("kind", KINDS)
@simulated(partial(hosts, disk_bytes=320 * MIB))
async def test_change_of_class_moves_all_legs(cluster: SimCluster, kind: str) -> None:
    await used_volume(cluster, kind)
    await add_hdds(cluster)
    cluster.spawn(cluster.checker.keep_writing("n1", "v", 64, 0.5))
    with redundancy_kept():
        job = await cluster.do(TO_HDD, 1800)
    assert job.message == "volume v is stored on disks of class hdd"
    assert classes_of(cluster) == {"hdd"}
    assert not await is_reported_outside(cluster)
    await cluster.checker.read_all("n1", "v")


@simulated(partial(hosts, 2))
async def test_change_of_class_is_refused_if_it_cannot_complete(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.create("alone", copies=1)
    await add_disk(cluster, "n1", rotational=True)
    await add_disk(cluster, "n1", rotational=True)
    with pytest.raises(NoSpaceError, match="cannot move volume v to class hdd"):
        await cluster.ask(TO_HDD)
    with pytest.raises(ConflictError, match="single copy"):
        await cluster.ask(requests.SetVolumeClass(volume="alone", disk_class="hdd"))
    assert not any(volume.disk_class for volume in cluster.state().volumes.values())


@simulated(partial(hosts, 2))
async def test_cancelled_change_is_completed_by_rebalancing_or_reverted(
    cluster: SimCluster,
) -> None:
    await used_volume(cluster)
    await add_hdds(cluster)
    job = await cluster.start_job(TO_HDD)
    await copying(cluster)
    await cluster.ask(requests.CancelJob(job=job.id))
    await settled(cluster)
    assert await is_reported_outside(cluster)
    await cluster.do(REBALANCE, 600)
    assert classes_of(cluster) == {"hdd"}
    job = await cluster.start_job(requests.SetVolumeClass(volume="v", disk_class="ssd"))
    await copying(cluster)
    await cluster.do(TO_HDD, 600)
    assert "superseded" in (await cluster.job(job)).message
    assert classes_of(cluster) == {"hdd"}


@pytest.mark.default_cases("raid5-retired")
@pytest.mark.parametrize("cause", ["lost", "retired"])
@pytest.mark.parametrize("layout", [Layout.RAID1, Layout.RAID5])
@simulated(hosts)
async def test_repair_takes_another_class_and_rebalancing_returns(
    cluster: SimCluster, layout: Layout, cause: str
) -> None:
    await add_hdds(cluster)
    await cluster.do(
        create("v", 32, layout=layout, **{"legs" if layout != "raid1" else "copies": 3})
    )
    await cluster.attach()
    await fill(cluster)
    if cause == "lost":
        cluster.world.hosts["n3"].pull("n3-0")
        await fill(cluster)
        await cluster.until("it is repaired", 300, partial(cluster.redundant, "v"))
    await cluster.do(requests.RetireDisk(disk="n3:/dev/disk/by-id/n3-0"), 600)
    await settled(cluster)
    assert "hdd" in classes_of(cluster)
    assert await is_reported_outside(cluster)
    assert "its class lacks disks" in (await plan(cluster)).notes[0]
    await add_disk(cluster, "n3")
    await cluster.do(REBALANCE, 600)
    assert classes_of(cluster) == {"ssd"}
    await second_run_moves_nothing(cluster)
    await cluster.checker.read_all("n1", "v")


@simulated(partial(hosts, 2))
async def test_pool_takes_another_class_rather_than_block_writes(cluster: SimCluster) -> None:
    await cluster.do(create("filler", 128))
    await add_hdds(cluster)
    await cluster.do(create("v", 96, thin=True))
    assert classes_of(cluster) == {"ssd"}
    await cluster.attach()
    writes = cluster.spawn(fill(cluster))
    await cluster.until("all writes complete", 300, writes.done)
    assert classes_of(cluster) == {"ssd", "hdd"}
    assert await is_reported_outside(cluster)


@simulated(partial(hosts, 2, disk_bytes=320 * MIB))
async def test_change_of_class_waits_for_a_clone_that_is_being_copied(cluster: SimCluster) -> None:
    await cluster.do(create("source", 32))
    await cluster.attach("source")
    await add_hdds(cluster)
    await cluster.start_job(requests.CloneVolume(volume="source", name="v"))
    await cluster.do(TO_HDD, 600)
    assert classes_of(cluster) == {"hdd"}


def test_changing_a_disk_reports_its_volumes() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(create("v", 16))
        for name in ("hdd", "ssd"):
            await cluster.ask(
                requests.SetDiskClass(disk="n2:/dev/disk/by-id/n2-0", disk_class=name)
            )

            async def follows(*, wanted: bool = name == "hdd") -> bool:
                return (await cluster.volume("v")).outside_class is wanted

            await cluster.until("the volume's view follows", 2, follows)
            assert await is_reported_outside(cluster) == (name == "hdd")
            assert (await cluster.status()).health == "ok"

    simulate(body, partial(hosts, 2))
