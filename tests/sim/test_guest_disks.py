"""Tests guest disks: their exact sizes, their sectors, and the mark that udev reads."""

import asyncio

import pytest

from tests.sim import backups, shapes
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import are_on, with_4kn_disks
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.services import device, grow
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.manager.derived import desired_state
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import BusyError, ConflictError, InvalidError, NoSpaceError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import KIB, MIB, TIB

EFI_BYTES = 528 * KIB
ODD_BYTES = 20 * MIB + 512
KINDS = {
    "raid1": {},
    "thin": {"thin": True},
    "linear": {"copies": 1},
    "mirror": {"layout": Layout.MIRROR},
    "raid5": {"layout": Layout.RAID5},
}


def guest(size_bytes: int = ODD_BYTES, **more: object) -> requests.CreateVolume:
    return requests.CreateVolume(name="v", size_bytes=size_bytes, for_guest=True, **more)


@pytest.mark.default_cases("raid1")
@pytest.mark.parametrize("kind", long_except(KINDS, "raid1", "thin"))
@simulated(lambda: shapes.converged(1, 3))
async def test_size_stays_exact_through_growth_snapshots_and_clones(
    cluster: SimCluster, kind: str
) -> None:
    await cluster.do(guest(EFI_BYTES - 100, **KINDS[kind]))
    await cluster.attach(head="n2")
    assert device(cluster) == (EFI_BYTES, True)
    await backups.write(cluster, 0)
    segments = len(cluster.state_of("v").segments)
    await grow(cluster, EFI_BYTES + 512)
    assert device(cluster) == (EFI_BYTES + 512, True)
    assert len(cluster.state_of("v").segments) == segments
    await cluster.checker.snapshots.make("v", "small")
    await cluster.checker.snapshots.check("n2", "v", "small")
    await grow(cluster, ODD_BYTES)
    await backups.write(cluster, 1, 20)
    await cluster.job(await cluster.checker.snapshots.clone("v", "w", "n3"))
    await cluster.do(requests.FailoverVolume(volume="v", head="n1"))
    for name in ("v", "w"):
        assert device(cluster, name) == (ODD_BYTES, True)
        await cluster.checker.read_all(cluster.attached_on(name), name)
    await cluster.do(requests.CloneVolume(volume="v", snapshot="small", name="x"))
    assert (await cluster.volume("x")).size_bytes == EFI_BYTES + 512


@pytest.mark.parametrize("thin", [False, True], ids=["thick", "thin"])
@simulated(lambda: shapes.converged(1, 2))
async def test_shared_guest_disk_is_hidden_and_exact_on_all_users(
    cluster: SimCluster, thin: bool
) -> None:
    await cluster.do(guest(EFI_BYTES, shared=True, thin=thin))
    for host in ("n1", "n2"):
        await cluster.do(requests.AttachVolume(volume="v", head=NodeId(host), also=True))
    for size_bytes in (EFI_BYTES, EFI_BYTES + 512, ODD_BYTES):
        await grow(cluster, size_bytes)
        assert {device(cluster, host=each) for each in ("n1", "n2")} == {(size_bytes, True)}
    assert await cluster.checker.write("n2", "v", 20)
    await cluster.do(requests.DetachVolume(volume="v", head="n1"))
    await cluster.checker.read_all("n2", "v")


@simulated(lambda: shapes.converged(2, 2, disk_bytes=20 * TIB, hardware=shapes.INSTANT))
async def test_largest_volume_has_an_exact_size_on_two_hosts(cluster: SimCluster) -> None:
    await cluster.do(guest(16 * TIB - 512), 3600)
    await cluster.attach(head="n2")
    assert device(cluster) == (16 * TIB - 512, True)
    await backups.write(cluster, 16 * TIB // MIB - 1)


@simulated(lambda: SimCluster(3))
async def test_other_volumes_keep_their_rounding_and_their_minimum(cluster: SimCluster) -> None:
    with pytest.raises(InvalidError, match="too small for a volume"):
        await cluster.create(size_bytes=4 * MIB)
    with pytest.raises(InvalidError, match="too small for a guest disk"):
        await cluster.ask(guest(100))
    await cluster.create(size_bytes=ODD_BYTES)
    await cluster.attach()
    assert device(cluster) == (21 * MIB, False)
    await grow(cluster, 21 * MIB + 1)
    assert device(cluster) == (22 * MIB, False)


@simulated(lambda: SimCluster(4, disk_bytes=320 * MIB))
async def test_setting_changes_only_while_detached(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.do(requests.CloneVolume(volume="v", name="w", for_guest=True))
    assert (await cluster.volume("w")).for_guest
    for wanted in (True, False):
        await cluster.ask(requests.SetForGuest(volume="v", for_guest=wanted))
        await cluster.attach()
        assert device(cluster) == (40 * MIB, wanted)
        await cluster.ask(requests.SetForGuest(volume="v", for_guest=wanted))
        with pytest.raises(BusyError, match="is attached on h1"):
            await cluster.ask(requests.SetForGuest(volume="v", for_guest=not wanted))
        await cluster.detach()


@pytest.mark.parametrize("thin", [False, True], ids=["thick", "thin"])
@simulated(lambda: with_4kn_disks("s2", "s3", "s4"))
async def test_guest_disk_uses_only_512_byte_sectors(cluster: SimCluster, thin: bool) -> None:
    with pytest.raises(NoSpaceError, match="only disks with sectors of 512 bytes"):
        await cluster.ask(guest(thin=thin))
    await cluster.create("large-sectors", 8 * MIB)
    assert (await cluster.volume("large-sectors")).sector_bytes == 4096
    await cluster.do(guest(8 * MIB, copies=1, thin=thin))
    assert await are_on(cluster, "s1")
    for request in (
        requests.SetForGuest(volume="large-sectors", for_guest=True),
        requests.CloneVolume(volume="large-sectors", name="w", for_guest=True),
    ):
        with pytest.raises(ConflictError, match="needs sectors of 512 bytes"):
            await cluster.ask(request)


@backups.simulated()
async def test_backup_restores_a_guest_disk(cluster: SimCluster) -> None:
    await cluster.do(guest(EFI_BYTES))
    await cluster.attach(head="n2")
    await backups.write(cluster, 0)
    await backups.add_target(cluster)
    await cluster.do(backups.BACK_UP, 900)
    await cluster.do(requests.RestoreBackup(backup="v", name="r"), 900)
    await cluster.attach("r", "n1")
    assert device(cluster, "r") == (EFI_BYTES, True)
    assert await cluster.world.hosts["n1"].read("r", 0) == backups.contents(cluster)[0]


@backups.simulated(lambda: with_4kn_disks("s2", "s3", "s4"))
async def test_guest_disk_that_is_restored_to_large_sectors_has_whole_sectors(
    cluster: SimCluster,
) -> None:
    await cluster.do(guest(EFI_BYTES + 512, copies=1))
    await backups.add_target(cluster)
    await cluster.do(backups.BACK_UP, 900)
    job = await cluster.do(requests.RestoreBackup(backup="v", name="r", copies=2), 900)
    assert "now has 4096-byte sectors" in job.message
    await cluster.attach("r")
    assert device(cluster, "r") == (EFI_BYTES + 4096, True)
    await grow(cluster, EFI_BYTES + 4096 + 512, "r")
    assert device(cluster, "r") == (EFI_BYTES + 8192, True)


@pytest.mark.parametrize("is_stored", [True, False], ids=["stored", "omitted"])
def test_database_rebuild(monkeypatch: pytest.MonkeyPatch, is_stored: bool) -> None:
    """If the disks lack the setting, the device that is in use must still be able to change."""

    async def body(cluster: SimCluster) -> None:
        await cluster.do(guest(labels=("vm=17",)))
        await cluster.attach(head="h2")
        await backups.write(cluster, 20)
        await cluster.ask(requests.SetLabels(volume="v", add=("os",), remove=()))
        await asyncio.sleep(3)
        await lose(cluster)
        await recover(cluster)
        view = await cluster.volume("v")
        assert (view.size_bytes, view.for_guest) == (ODD_BYTES, is_stored)
        assert view.labels == (("os", "vm=17") if is_stored else ())
        await cluster.start_job(requests.GrowVolume(volume="v", size_bytes=24 * MIB))
        await cluster.until("it has grown", 60, lambda: device(cluster) == (24 * MIB, True))
        await cluster.checker.read_all("h2", "v")

    if not is_stored:
        monkeypatch.setattr(desired_state, "settings_of", lambda _: None)
    simulate(body, lambda: SimCluster(5))
