"""A protected volume is neither deleted nor overwritten, whichever request asks for it."""

import asyncio
from pathlib import Path

import grpc
import pytest

from tests.sim import backups, stores
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.csi import Driver, run_drivers
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.shapes import all_roles, simulate
from tests.sim.shares import new_share
from tests.sim.sharing import TWO_HOSTS
from vastskyd.drivers.csi.service import status_of
from vastskyd.model.api import requests
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.volume_target import FakeVolumeTarget

DELETE = requests.DeleteVolume(volume="v")
FORMAT = requests.ServeMount(volume="v", mkfs=True)


async def protect(cluster: SimCluster, name: str = "v", *, protected: bool = True) -> None:
    await cluster.ask(requests.SetProtected(volume=name, protected=protected))


async def refused(cluster: SimCluster, *changes: requests.ChangeRequest) -> None:
    for request in changes:
        with pytest.raises(ConflictError, match="is protected"):
            await cluster.ask(request)


async def create(cluster: SimCluster, name: str = "v", **options: object) -> None:
    await cluster.do(requests.CreateVolume(name=name, size_bytes=8 * MIB, **options))


@stores.simulated(hosts=2)
async def test_destructive_requests_are_refused_until_cleared(cluster: SimCluster) -> None:
    await create(cluster, protected=True, standby=("n1",))
    await cluster.attach(head="n1")
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    await refused(cluster, requests.ScrubVolume(volume="v", keep="n1"))
    await cluster.detach()
    await cluster.do(requests.CloneVolume(volume="v", name="c"))
    assert not (await cluster.volume("c")).protected
    await refused(
        cluster,
        DELETE,
        requests.DeleteVolume(volume=cluster.state_of("v").id, when_unused=True),
        requests.RollBackVolume(volume="v", snapshot="s"),
        requests.ReplaceVolume(volume="v", replacement="c"),
        requests.ReplaceVolume(volume="c", replacement="v"),
        requests.AdoptStore(name="s", address="192.0.2.9/24", index="c", sets=("1=v",)),
        requests.SetVolume(volume="v", add_labels=(INCOMPLETE_IMPORT,)),
    )
    await cluster.do(requests.SetVolume(volume="v", protected=False))
    await cluster.ask(requests.ReplaceVolume(volume="v", replacement="c"))
    await cluster.do(DELETE)


@stores.simulated(hosts=2)
async def test_only_a_new_or_blank_volume_is_formatted(cluster: SimCluster) -> None:
    await create(cluster, protected=True)
    await cluster.ask(FORMAT)
    await cluster.attach(head="n1")
    await cluster.until("it is formatted", 60, lambda: cluster.state_of("v").serving.mount.created)
    await cluster.ask(FORMAT)
    await cluster.detach()
    await cluster.ask(requests.StopServing(volume="v"))
    await protect(cluster, protected=False)
    await cluster.ask(FORMAT)
    await protect(cluster)
    assert cluster.state_of("v").serving.mount.if_blank
    await protect(cluster, protected=False)
    await cluster.ask(FORMAT)
    assert not cluster.state_of("v").serving.mount.if_blank
    await cluster.ask(requests.StopServing(volume="v"))
    await protect(cluster)
    await cluster.ask(FORMAT)
    assert cluster.state_of("v").serving.mount.if_blank
    await cluster.attach(head="n1")
    await cluster.until("it is formatted", 60, lambda: cluster.state_of("v").serving.mount.created)
    assert not cluster.state_of("v").serving.mount.if_blank


def test_an_encrypted_volume_is_checked_below_dm_crypt(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: SimCluster) -> None:
        await create(cluster, protected=True, encrypt=True)
        await cluster.attach(head="n1")
        await cluster.ask(FORMAT)
        await cluster.until("formatted", 60, lambda: cluster.state_of("v").serving.mount.created)
        assert started[0].serving.mount.if_blank
        assert started[0].cipher_device not in ("", started[0].device)

    def encrypted() -> SimCluster:
        cluster = SimCluster(1, all_roles(2))
        cluster.encrypted = True
        return cluster

    started, serve = [], FakeVolumeTarget.serve
    monkeypatch.setattr(
        FakeVolumeTarget, "serve", lambda *both: started.append(both[1]) or serve(*both)
    )
    simulate(body, encrypted)


def test_lifting_the_protection_ends_a_long_check(monkeypatch: pytest.MonkeyPatch) -> None:
    async def read_for_hours(target, volume) -> str:
        await asyncio.sleep(36000 * volume.serving.mount.if_blank)
        return await serve(target, volume)

    async def body(cluster: SimCluster) -> None:
        await create(cluster, protected=True)
        await cluster.attach(head="n1")
        await cluster.ask(FORMAT)
        await asyncio.sleep(10)
        await protect(cluster, protected=False)
        await cluster.ask(FORMAT)
        await cluster.until("formatted", 60, lambda: cluster.state_of("v").serving.mount.created)

    serve = FakeVolumeTarget.serve
    monkeypatch.setattr(FakeVolumeTarget, "serve", read_for_hours)
    simulate(body, lambda: SimCluster(1, all_roles(2)))


@stores.simulated(hosts=2)
async def test_a_policy_does_not_prevent_a_replacement(cluster: SimCluster) -> None:
    await create(cluster)
    policy = VolumePolicy(name="all", protected=True, snapshot_every_s=3600, standby=("n1",))
    await cluster.ask(requests.CreatePolicy(policy=policy))
    await create(cluster, "labelled", labels=("app=db",))
    await refused(cluster, requests.ReplaceVolume(volume="v", replacement="labelled"))
    await create(cluster, "restored")
    await cluster.ask(requests.ReplaceVolume(volume="v", replacement="restored"))
    await refused(cluster, DELETE)


@stores.simulated(hosts=2)
async def test_a_replacement_inherits_no_pending_mkfs(cluster: SimCluster) -> None:
    await create(cluster, "raw", protected=True)
    await cluster.attach("raw", "n1")
    await cluster.detach("raw")
    await create(cluster)
    await cluster.ask(FORMAT)
    request = requests.ReplaceVolume(volume="v", replacement="raw")
    await refused(cluster, request)
    await cluster.ask(requests.StopServing(volume="v"))
    await cluster.ask(requests.ServeMount(volume="v"))
    await cluster.ask(request)


@stores.simulated(hosts=2)
async def test_protected_index_protects_the_whole_store(cluster: SimCluster) -> None:
    await cluster.do(stores.new_store())
    await cluster.do(requests.AddStoreSet(store="media", size_bytes=128 * MIB))
    await protect(cluster, "media-index")
    await refused(
        cluster,
        stores.removal(1, force=True),
        requests.DeleteStore(store="media"),
        requests.DeleteStore(store="media", keep_volumes=True),
        requests.RollBackVolume(volume="media-set-1", snapshot="s"),
        requests.ScrubVolume(volume="media-set-1", keep="n1"),
    )
    await cluster.do(stores.removal(2))  # a drain keeps the objects
    await protect(cluster, "media-index", protected=False)
    job = await cluster.start_job(stores.removal(1, force=True))
    await protect(cluster, "media-index")
    assert "media-index is protected" in (await cluster.job(job)).message
    await refused(cluster, stores.removal(1))


@stores.simulated(hosts=2)
async def test_protection_stops_a_deletion_in_progress(cluster: SimCluster) -> None:
    await cluster.do(new_share())
    await protect(cluster, "docs")
    await refused(cluster, deletion := requests.DeleteShare(volume="docs"))
    await protect(cluster, "docs", protected=False)
    job = await cluster.start_job(deletion)
    await protect(cluster, "docs")
    assert "is protected" in (await cluster.job(job)).message
    assert (await cluster.volume("docs")).protected


@pytest.mark.long
@stores.simulated(hosts=2)
async def test_one_protected_set_keeps_its_store(cluster: SimCluster) -> None:
    await cluster.do(stores.new_store())
    await protect(cluster, "media-set-1")
    deletion = requests.DeleteStore(store="media")
    await refused(cluster, deletion, stores.removal(1, force=True))
    await refused(cluster, requests.RollBackVolume(volume="media-index", snapshot="s"))
    await protect(cluster, "media-set-1", protected=False)
    job = await cluster.start_job(deletion)
    await protect(cluster, "media-set-1")
    assert "is protected" in (await cluster.job(job)).message
    assert len(cluster.state().volumes) == 2
    await protect(cluster, "media-set-1", protected=False)
    await cluster.do(deletion)
    assert not cluster.state().volumes


@stores.simulated(hosts=2)
async def test_flag_survives_compaction_and_a_lost_database(cluster: SimCluster) -> None:
    await create(cluster, protected=True, thin=True)
    old, compact = cluster.state_of("v").id, requests.CompactVolume(volume="v")
    await cluster.attach(head="n1")
    await cluster.detach()
    await cluster.start_job(compact)
    await cluster.do(requests.DeleteVolume(volume=f"compacting-{old}"))
    await cluster.until("it is idle", 60, lambda: not cluster.state_of("v").pool.clones)
    await cluster.until("it is detached", 60, lambda: not cluster.state_of("v").attachment)
    await cluster.do(compact)
    await cluster.until("the source is gone", 60, lambda: old not in cluster.state().volumes)
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    await recover(cluster)
    await refused(cluster, DELETE)


@pytest.mark.long
@backups.simulated()
async def test_volume_that_is_updated_cannot_be_protected(cluster: SimCluster) -> None:
    await backups.prepare(cluster)
    await cluster.do(backups.BACK_UP)
    await cluster.do(requests.RestoreBackup(backup="v", name="s", every_s=86400.0))
    with pytest.raises(ConflictError, match="is a standby volume"):
        await protect(cluster, "s")
    await cluster.do(requests.PromoteVolume(volume="s"))
    await protect(cluster, "s")


def test_csi_driver_keeps_the_scheduled_snapshots(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await driver.create("v")
        await driver.stage()
        await cluster.do(requests.SetVolume(volume="v", snapshot_every_s=3600, protected=True))
        await cluster.until("one is due", 90, lambda: cluster.state_of("v").pool)
        await driver.unstage("v")
        with pytest.raises(VastskyError, match="is protected") as raised:
            await driver("DeleteVolume", volume_id="v")
        assert status_of("DeleteVolume", raised.value) is grpc.StatusCode.FAILED_PRECONDITION
        assert (await cluster.volume("v")).snapshots

    run_drivers(tmp_path, body, TWO_HOSTS)
