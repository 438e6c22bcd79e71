"""Backups, standby volumes and settings follow a volume that gets a new id, and no other volume."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import IN, VOLUME, new_context
from tests.manager.reconcile_fixtures import cluster as records_with
from tests.sim import shapes
from tests.sim.backups import (
    BACK_UP,
    URL,
    add_target,
    assert_contents,
    assert_restores,
    contents,
    fails,
    listed,
    prepare,
    problems,
    simulate,
    simulated,
    start_copying,
    status_of,
    succeeds,
    write,
)
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.legs import scrub
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover, says_so
from tests.tiers import long_except
from vastskyd.manager.rebuild.settings import settle_identities
from vastskyd.manager.state.identities import inherited_plans
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import AttachmentState, CacheMode
from vastskyd.model.errors import BusyError, ConflictError, InvalidError
from vastskyd.model.export_names import served_target
from vastskyd.model.units import MIB
from vastskyd.model.volume_fields import VOLUME_FIELDS, Kept

STANDBY = requests.RestoreBackup(backup="v", name="s", every_s=86400.0)
UPDATE = requests.UpdateStandby(volume="s")
RESTORE = requests.RestoreBackup(backup="v", name="r")
REPLACE = requests.ReplaceVolume(volume="v", replacement="r")
COMPACT = requests.CompactVolume(volume="v")
SCHEDULE = requests.SetBackupSchedule(volume="v", every_s=300, keep_last=1)
CHANGES = ["compacted", "replaced"]


async def idle(cluster: SimCluster) -> None:
    def is_idle() -> bool:
        state = cluster.state()
        return not (state.backup_tasks or any(v.attachment for v in state.volumes.values()))

    await cluster.until("all volumes are idle", 120, is_idle)


async def change_id(cluster: SimCluster, how: str) -> None:
    await cluster.detach()
    await idle(cluster)
    if how == "compacted":
        await cluster.do(COMPACT)
    else:
        await cluster.do(RESTORE)
        await cluster.ask(REPLACE)


async def scheduled_backup(cluster: SimCluster) -> None:
    def last() -> str:
        return cluster.state_of("v").backups[0].last_backup

    before = last()
    await cluster.until("a backup", 400, lambda: last() != before)


@pytest.mark.parametrize("how", long_except(CHANGES, "replaced"))
@simulated()
async def test_retention_and_standby_follow(cluster: SimCluster, how: str) -> None:
    await prepare(cluster)
    await cluster.ask(SCHEDULE)
    await scheduled_backup(cluster)
    await cluster.do(STANDBY)
    old = cluster.state_of("v").id
    await change_id(cluster, how)
    view = await cluster.volume("v")
    assert view.id != view.identity == old
    await cluster.attach(head="n1")
    await write(cluster, 0)
    await scheduled_backup(cluster)
    (backup,) = await listed(cluster, volume=view.id)
    assert (backup.volume_id, backup.name) == (old, (await status_of(cluster)).last_backup)
    for name in (old, view.id):
        await cluster.do(requests.VerifyBackups(volume=name, compare=True))
    assert not (await cluster.ask(requests.ListBackupTargets())).targets[0].retained
    assert not await problems(cluster)
    await cluster.do(requests.PromoteVolume(volume="s"))
    await assert_contents(cluster, "s", contents(cluster))
    await assert_restores(cluster, contents(cluster), view.id, "latest")


@pytest.mark.parametrize("how", CHANGES)
@simulated()
async def test_fields_are_kept_as_classified(cluster: SimCluster, how: str) -> None:
    settings = {"labels": ("csi=ext4",), "local_copy": True, "cache": CacheMode.WRITE_BACK}
    await prepare(cluster, **settings)
    await scrub(cluster)
    await cluster.do(BACK_UP)
    await cluster.detach()
    for request in (
        requests.SetShared(volume="v", shared=True),
        requests.SetStandby(volume="v", heads=("n1",)),
        requests.SetSnapshotSchedule(volume="v", every_s=86400),
    ):
        await cluster.ask(request)
    await idle(cluster)
    for snapshot in cluster.state_of("v").pool.snapshots:
        await cluster.do(requests.DeleteSnapshot(volume="v", snapshot=snapshot.name))
    old = cluster.state_of("v")
    await change_id(cluster, how)
    new, expected = cluster.state_of("v"), replace(old, identity=old.id)
    expected = replace(expected, backups=inherited_plans(old))
    kept = {Kept.ALWAYS} if how == "replaced" else set(Kept) - {Kept.NEVER}
    names = [name for name, field in VOLUME_FIELDS.items() if field.kept in kept]
    assert {n: getattr(new, n) for n in names} == {n: getattr(expected, n) for n in names}


@pytest.mark.long
@simulated()
async def test_replaced_volume_cannot_touch_the_backups_of_its_successor(
    cluster: SimCluster,
) -> None:
    target = await prepare(cluster)
    iscsi = requests.ServeVolume(volume="v", initiators=("iqn.2026-01.org.example:a",))
    await cluster.ask(iscsi)
    await cluster.ask(SCHEDULE)
    await scheduled_backup(cluster)
    await cluster.do(RESTORE)
    await cluster.do(requests.CreateBackup(volume="r"))
    old, new, good = cluster.state_of("v"), cluster.state_of("r"), list(target.backups)
    await cluster.detach()
    await idle(cluster)
    await cluster.ask(REPLACE)
    await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=0))
    former = cluster.state_of(f"replaced-{old.id}")
    serving = replace(old.serving, target=served_target(old.id))
    assert (former.serving, cluster.state_of("v").serving) == (None, serving)
    await cluster.ask(replace(SCHEDULE, volume=former.name))
    await asyncio.sleep(700)
    assert target.backups[:-1] == good
    assert target.backups[-1].volume.id not in (old.id, new.id)
    retained = (await cluster.ask(requests.ListBackupTargets())).targets[0].retained
    assert {each.volume_id for each in retained} == {old.id, new.id}


@pytest.mark.long
@pytest.mark.parametrize("how", CHANGES)
@pytest.mark.parametrize("database", ["lost", "older"])
@simulated()
async def test_identity_survives_a_rebuild(cluster: SimCluster, how: str, database: str) -> None:
    await prepare(cluster)
    await cluster.ask(SCHEDULE)
    await scheduled_backup(cluster)
    old, store = cluster.state_of("v").id, cluster.world.stores[cluster.manager]
    older = store.load()
    await change_id(cluster, how)
    await asyncio.sleep(RECORDED_S)
    if database == "lost":
        await lose(cluster)
        await recover(cluster)
        await add_target(cluster)
        await cluster.ask(SCHEDULE)
    else:
        await lose(cluster)
        cluster.world.kill_daemon(cluster.manager)
        store.restored = older
        await cluster.until("the manager is in recovery mode", 20, lambda: says_so(cluster))
        await recover(cluster)
    await scheduled_backup(cluster)
    assert [each.volume_id for each in await listed(cluster)] == [old]
    assert [v.name for v in cluster.state().volumes.values() if v.backups] == ["v"]


@pytest.mark.parametrize("is_certain", [True, False])
def test_rebuild_leaves_an_identity_to_one_volume(is_certain: bool) -> None:
    records = new_context(records_with((IN,), AttachmentState.ATTACHED), NodeStatuses()).records
    identity = VOLUME if is_certain else "c" * 24
    records.put(old := replace(records.volumes[VOLUME], identity="" if is_certain else identity))
    records.put(new := replace(old, id="b" * 24, name="r", segments=(), identity=identity))
    assert len(list(settle_identities(records))) == (1 if is_certain else 2)
    found = [records.volumes[each.id].repository for each in (old, new)]
    assert identity != found[0] != found[1]
    assert (found[1] == identity) == is_certain


@pytest.mark.parametrize("how", long_except(["created", "renamed"], "created"))
def test_update_fails_after_a_volume_has_taken_the_name(how: str) -> None:
    async def body(cluster: SimCluster) -> None:
        target = await prepare(cluster)
        await cluster.do(BACK_UP)
        await cluster.do(STANDBY)
        await write(cluster, 0)
        await cluster.do(BACK_UP)
        await cluster.detach()
        await cluster.ask(requests.RenameVolume(volume="v", name="broken"))
        new = requests.CreateVolume(name="v", size_bytes=16 * MIB)
        await cluster.do(new if how == "created" else replace(RESTORE, name="v"))
        await cluster.do(BACK_UP)
        for request in (UPDATE, requests.PromoteVolume(volume="s")):
            assert cluster.state_of("v").id in (await fails(cluster, request, "Conflict")).message
        assert "standby-failed" in [each.kind for each in (await cluster.status()).worst_problems]
        assert cluster.state_of("s").origin.backup == target.backups[1].found.name
        await assert_restores(cluster, target.backups[2].grains, name="latest")
        # The original is still in use.
        await cluster.do(requests.CreateBackup(volume="broken"))
        assert "broken@" in (await cluster.do(UPDATE)).message

    simulate(body)


@shapes.simulated(lambda: shapes.converged(1, 2))
async def test_name_of_two_sites_is_ambiguous(one: SimCluster) -> None:
    two = shapes.converged(2, 2)
    await two.enrol_all()
    two.world.backup_targets[URL] = await prepare(one)
    await add_target(two)
    await one.do(BACK_UP)
    await two.do(replace(RESTORE, name="v"))
    await two.do(BACK_UP)
    await one.do(BACK_UP)
    for site in (one, two):
        job = await fails(site, STANDBY, "Conflict")
        assert all(each.state_of("v").id in job.hint for each in (one, two))
    await one.do(replace(STANDBY, backup=two.state_of("v").id))
    await one.do(BACK_UP)
    assert "equals the latest" in (await one.do(UPDATE)).message


@pytest.mark.long
@simulated()
async def test_refusals(cluster: SimCluster) -> None:
    await prepare(cluster)
    await cluster.do(BACK_UP)
    for request in (RESTORE, STANDBY):
        await cluster.do(request)
    await cluster.do(requests.CreateVolume(name="g", size_bytes=16 * MIB, for_guest=True))
    with pytest.raises(BusyError, match="v is attached"):
        await cluster.ask(REPLACE)
    await cluster.detach()
    job = await start_copying(cluster, requests.CreateBackup(volume="v", full=True))
    with pytest.raises(BusyError, match="backup job"):
        await cluster.ask(REPLACE)
    await succeeds(cluster, job)
    await cluster.ask(requests.ServeVolume(volume="r", initiators=("iqn.2026-01.org.a:b",)))
    for name, text in (("s", "standby"), ("g", "--for-guest"), ("r", "services")):
        with pytest.raises(ConflictError, match=text):
            await cluster.ask(replace(REPLACE, replacement=name))
    with pytest.raises(InvalidError):
        await cluster.ask(replace(REPLACE, replacement="v"))
