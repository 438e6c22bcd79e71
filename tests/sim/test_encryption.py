"""Encrypted volumes: keys, formatting, and their combination with the other features."""

import asyncio
from typing import Any
from unittest.mock import patch

import pytest

from tests.sim import backups, runs, shapes
from tests.sim.cluster import KEY, SimCluster, data_grain
from tests.sim.encryption import plaintext
from tests.sim.fixtures.encrypted import GRAINS, KEY_ID, OTHER_KEY, Body, new_volume
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.fixtures.services import serve
from tests.sim.shares import new_share, served, share_view
from tests.sim.sharing import device_of
from vastskyd.model.api import requests
from vastskyd.model.api.statistics import ShowStatistics
from vastskyd.model.cluster.backups import RESTORE_PREFIX
from vastskyd.model.cluster.keys import HEADER_BYTES, id_of_key
from vastskyd.model.errors import ConflictError, DamagedError, DeniedError, InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.model.ondisk.disk_metadata_slots import choose
from vastskyd.model.units import MIB, TIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.blocks import IoError, PowerLostError
from vastskyd.simulator.kernel.devicemapper.crypt import FakeCrypt, header, is_header
from vastskyd.simulator.kernel.devicemapper.tables import CipherTable
from vastskyd.simulator.kernel.disks import FakeMedia

HEAD, MANAGER = NodeId("h2"), NodeId("h1")


def simulate(body: Body, seed: int = 1, *, with_keys: bool = True) -> None:
    def build() -> SimCluster:
        cluster = SimCluster(seed, disk_bytes=512 * MIB)
        cluster.encrypted = with_keys
        return cluster

    async def checked(cluster: SimCluster) -> None:
        await body(cluster)
        assert not plaintext(cluster)

    shapes.simulate(checked, build)


simulated = runs.decorator(simulate)


def attach(head: NodeId = HEAD, name: str = "v") -> requests.AttachVolume:
    return requests.AttachVolume(volume=name, head=head)


async def written(cluster: SimCluster, **options: Any) -> None:
    await cluster.do(new_volume(**options))
    await cluster.do(attach())
    await backups.write(cluster, *range(GRAINS))


def header_places(cluster: SimCluster) -> list[tuple[FakeMedia, int]]:
    state = cluster.state()
    media = {each.serial: each for host in cluster.world.hosts.values() for each in host.media}
    return [
        (media[state.disk_of(leg.extent).serial], data_grain(state.extents[leg.extent]))
        for leg in cluster.state_of("v").segments[0].legs
    ]


def headers(cluster: SimCluster) -> set[int]:
    return {media.data.get(grain, 0) for media, grain in header_places(cluster)}


def put_header(cluster: SimCluster, content: int) -> None:
    for media, grain in header_places(cluster):
        media.data[grain] = content


async def lose_key(cluster: SimCluster, head: str) -> None:
    cluster.world.hosts[head].key_ids.clear()
    cluster.world.kill_daemon(head)

    async def is_known() -> bool:
        nodes = (await cluster.ask(requests.ListNodes())).nodes
        return all(node.version and (node.id != head or not node.key_ids) for node in nodes)

    await cluster.until("the manager knows", 20, is_known)


async def problems(cluster: SimCluster) -> list[str]:
    return [each.message for each in (await cluster.status()).worst_problems]


# --- keys ---------------------------------------------------------------------------------


@simulated(with_keys=False)
async def test_only_the_clusters_key_is_loaded_and_only_on_heads(cluster: SimCluster) -> None:
    with pytest.raises(ConflictError, match="has no key"):
        await cluster.ask(new_volume())
    with pytest.raises(InvalidError, match="typo"):
        await cluster.load_key(HEAD, KEY[:-1] + "f")
    with pytest.raises(ConflictError, match="head role"):
        await cluster.load_key("s1")
    with pytest.raises(InvalidError, match="16 hexadecimal"):
        await cluster.ask(requests.SetKey(key_id="../" * 5 + "a"))
    assert not (await cluster.status()).key_id
    await cluster.load_key(HEAD)
    with pytest.raises(ConflictError, match=f"uses key {KEY_ID}, not"):
        await cluster.load_key(MANAGER, OTHER_KEY)
    assert not cluster.world.hosts[MANAGER].key_ids
    await written(cluster)
    state = cluster.state()
    assert KEY[-64:] not in repr((*state.volumes.values(), state.the_cluster()))
    assert KEY[-64:] not in repr(await cluster.ask(requests.ListEvents()))


@simulated()
async def test_replaced_key_stays_with_its_volumes(cluster: SimCluster) -> None:
    await written(cluster)
    await cluster.detach()
    await cluster.ask(requests.SetKey(key_id=id_of_key(OTHER_KEY), replace=True))
    await lose_key(cluster, MANAGER)
    await cluster.load_key(MANAGER, OTHER_KEY)
    await cluster.do(new_volume("w"))
    await cluster.attach("w", MANAGER)
    with pytest.raises(ConflictError, match="which h1 lacks"):
        await cluster.ask(attach(MANAGER))
    await cluster.load_key(MANAGER)
    await cluster.do(attach(MANAGER))
    await cluster.checker.read_all(MANAGER, "v")
    assert (await cluster.status()).key_id == id_of_key(OTHER_KEY)


@simulated()
async def test_head_without_the_key_is_refused_skipped_and_reported(cluster: SimCluster) -> None:
    await written(cluster, standby=(MANAGER,))
    await lose_key(cluster, MANAGER)
    assert await problems(cluster) == [
        f"node h1 lacks key {KEY_ID}, and cannot unlock volume v",
        "no usable standby head for v",
    ]
    for request in (
        requests.FailoverVolume(volume="v", head=MANAGER),
        requests.SetStandby(volume="v", heads=(MANAGER,)),
        new_volume("w", standby=(MANAGER,)),
    ):
        with pytest.raises(ConflictError, match="which h1 lacks"):
            await cluster.ask(request)
    cluster.world.power_cut(HEAD)
    await asyncio.sleep(60)
    assert cluster.owner("v") == HEAD
    await cluster.load_key(MANAGER)
    await cluster.until("it fails over", 60, lambda: cluster.attached_on("v") == MANAGER)
    await cluster.checker.read_all(MANAGER, "v")


@simulated()
async def test_head_that_reboots_without_its_key_waits_for_it(cluster: SimCluster) -> None:
    await written(cluster)
    before, host = headers(cluster), cluster.world.hosts[HEAD]
    cluster.world.power_cut(HEAD)
    host.key_ids.clear()
    cluster.power_on(HEAD)
    await asyncio.sleep(40)
    assert not host.has_volume("v")
    view = await cluster.volume("v")
    assert (view.health, "is not loaded" in view.message) == ("unavailable", True)
    await cluster.load_key(HEAD)
    await cluster.until("it has its device", 5, lambda: host.has_volume("v"))
    await cluster.checker.read_all(HEAD, "v")
    assert headers(cluster) == before


@simulated()
async def test_attach_is_accepted_before_the_heads_first_report(cluster: SimCluster) -> None:
    await cluster.do(new_volume())
    cluster.world.kill_daemon(MANAGER)
    await cluster.do(attach(MANAGER))


@simulated()
async def test_repair_needs_no_key(cluster: SimCluster) -> None:
    await written(cluster)
    await cluster.detach()
    for head in cluster.heads:
        await lose_key(cluster, head)
    await cluster.do(requests.SetCopies(volume="v", copies=3), 300)
    await cluster.load_key(HEAD)
    await cluster.do(attach())
    await cluster.checker.read_all(HEAD, "v")


# --- formatting ---------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("content", "code"), [(0, DamagedError.code), (header("f" * 16, 7), DeniedError.code)]
)
@simulated()
async def test_unreadable_header_is_refused_and_never_replaced(
    cluster: SimCluster, content: int, code: str
) -> None:
    await written(cluster)
    await cluster.detach()
    (intact,) = headers(cluster)
    put_header(cluster, content)
    began_s = cluster.world.now_s()
    job = await backups.fails(cluster, attach(), code)
    assert "LUKS header" in job.message
    assert cluster.world.now_s() - began_s < 15
    await cluster.until("no device is left", 30, lambda: not cluster.stacks(HEAD))
    assert headers(cluster) == {content}
    put_header(cluster, intact)
    await cluster.until("it is detached", 30, lambda: not cluster.owner("v"))
    await cluster.do(attach())
    await cluster.checker.read_all(HEAD, "v")


@pytest.mark.default_cases("4-True", "10-False")
@pytest.mark.parametrize("thin", [False, True])
@pytest.mark.parametrize("after_ms", [0, 2, 4, 7, 10, 15, 25, 40])
def test_power_cut_while_formatting(
    after_ms: int, thin: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_header, began = FakeCrypt._write_header, list[asyncio.Event]()

    async def announced(*arguments: Any) -> None:
        began[0].set()
        await write_header(*arguments)

    async def body(cluster: SimCluster) -> None:
        began.append(asyncio.Event())
        await cluster.do(new_volume(thin=thin, standby=(MANAGER,)))
        await cluster.start_job(attach())
        await began[0].wait()
        await asyncio.sleep(after_ms / 1000)
        cluster.world.power_cut(HEAD)
        await cluster.until("it fails over", 90, lambda: cluster.attached_on("v") == MANAGER)
        await backups.write(cluster, 0, GRAINS - 1)
        cluster.power_on(HEAD)
        await cluster.until("it is redundant", 90, cluster.redundant)
        await cluster.detach()
        assert thin or [is_header(each) for each in headers(cluster)] == [True]
        await cluster.until("all nodes are online", 30, cluster._all_online)
        await cluster.do(attach())
        await cluster.checker.read_all(HEAD, "v")

    monkeypatch.setattr(FakeCrypt, "_write_header", announced)
    simulate(body, after_ms)


@simulated()
async def test_writes_survive_although_the_manager_has_not_recorded_the_header(
    cluster: SimCluster,
) -> None:
    host = cluster.world.hosts[HEAD]
    await cluster.do(new_volume(standby=(MANAGER,)))
    cluster.world.plan = ScriptedFaults({(HEAD, "crypt.format", 1): Fault(FaultKind.DELAY, 2)})
    await cluster.start_job(attach())
    await cluster.until(
        "it is to be formatted", 30, lambda: any("cipher" in n for n in cluster.stacks(HEAD))
    )
    await asyncio.sleep(1)
    cluster.world.network.cut_control(MANAGER, HEAD)
    await cluster.until("it has its device", 30, lambda: host.has_volume("v"))
    assert await cluster.checker.write(HEAD, "v", 3)
    assert cluster.state_of("v").unformatted
    cluster.world.power_cut(HEAD)
    await cluster.until("it fails over", 90, lambda: cluster.attached_on("v") == MANAGER)
    await cluster.checker.read_all(MANAGER, "v")


@simulated()
async def test_volume_without_a_header_gets_no_snapshot(cluster: SimCluster) -> None:
    await cluster.do(new_volume())
    await backups.add_target(cluster)
    for request in (
        requests.CreateSnapshot(volume="v"),
        requests.CloneVolume(volume="v", name="c"),
        requests.CreateBackup(volume="v"),
    ):
        with pytest.raises(ConflictError, match="never attached"):
            await cluster.ask(request)


# --- other features -----------------------------------------------------------------------


@pytest.mark.parametrize("thin", [False, True])
@simulated()
async def test_users_see_the_size_without_the_header(cluster: SimCluster, thin: bool) -> None:
    host = cluster.world.hosts[HEAD]
    await written(cluster, thin=thin)
    with pytest.raises(IoError, match="beyond its end"):
        await host.read("v", GRAINS)
    await cluster.checker.snapshots.make("v", "s")
    with pytest.raises(ConflictError, match=r"has 12\.0 MiB, and cannot shrink"):
        await cluster.ask(requests.GrowVolume(volume="v", size_bytes=(GRAINS - 1) * MIB))
    job = await cluster.do(requests.GrowVolume(volume="v", size_bytes=GRAINS * MIB))
    assert job.message == "volume v has 12.0 MiB already"
    job = await cluster.do(requests.GrowVolume(volume="v", size_bytes=20 * MIB))
    assert job.message == "volume v has 20.0 MiB now"
    await backups.write(cluster, 19)
    view = await cluster.volume("v")
    assert (view.size_bytes, view.snapshots[0].size_bytes) == (20 * MIB, GRAINS * MIB)
    assert (await cluster.status()).volume_bytes == 20 * MIB
    assert (await cluster.ask(ShowStatistics(volume="v"))).data_bytes
    await cluster.checker.snapshots.check(HEAD, "v", "s")


def test_header_does_not_lower_the_maximum_size() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.load_key("n1")
        largest = requests.CreateVolume(name="v", size_bytes=16 * TIB, encrypt=True, dry_run=True)
        await cluster.ask(largest)

    options = {"disk_bytes": 17 * TIB, "hardware": shapes.INSTANT, "policy": shapes.LARGE_POLICY}
    shapes.simulate(body, lambda: shapes.converged(1, 2, **options))


@simulated()
async def test_snapshots_rollback_clones_and_rename(cluster: SimCluster) -> None:
    host, snapshots = cluster.world.hosts[HEAD], cluster.checker.snapshots
    await written(cluster)
    assert not host._volume("v").table.discards
    await snapshots.make("v", "s")
    assert host._volume("v").table.discards
    before = backups.contents(cluster)
    await backups.write(cluster, 0, 5)
    request = requests.ListChanges(volume="v", since="s", snapshot="")
    changes = (await cluster.members[HEAD].list_changes(request)).changes
    assert [(c.offset_bytes, c.length_bytes) for c in changes] == [(0, MIB), (5 * MIB, MIB)]
    job = await snapshots.clone("v", "c", MANAGER)
    await backups.write(cluster, 1, volume="c")
    await backups.succeeds(cluster, job)
    await cluster.checker.read_all(MANAGER, "c")
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot="s"))
    await cluster.ask(requests.RenameVolume(volume="v", name="w"))
    await cluster.until("both are renamed", 9, lambda: all(map(host.has_volume, ("w", "w@s"))))
    await cluster.detach("w")
    assert not cluster.stacks(HEAD)
    await cluster.ask(requests.RollBackVolume(volume="w", snapshot="s"))
    await backups.assert_contents(cluster, "w", before)


def test_snapshot_is_deleted_right_after_its_detach(caplog: pytest.LogCaptureFixture) -> None:
    async def body(cluster: SimCluster) -> None:
        await written(cluster)
        await cluster.checker.snapshots.make("v", "s")
        await cluster.do(requests.AttachSnapshot(volume="v", snapshot="s"))
        await cluster.start_job(requests.DetachSnapshot(volume="v", snapshot="s"))
        await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="s"))
        await cluster.until("it is deleted", 10, lambda: not cluster.state_of("v").pool.steps)
        assert sum("cipher" in name for name in cluster.stacks(HEAD)) == 1

    simulate(body)
    assert "is in use" not in caplog.text


@simulated()
async def test_fenced_head_kills_its_writers_and_removes_all_devices(cluster: SimCluster) -> None:
    host = cluster.world.hosts[HEAD]
    await written(cluster, standby=(MANAGER,))
    await cluster.checker.snapshots.make("v", "s")
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot="s"))
    host.mount("v@s")
    holder = asyncio.ensure_future(host.keep_open("v", asyncio.sleep(120)))
    cluster.world.partition(HEAD)
    write = asyncio.ensure_future(host.write("v", 2, cluster.checker.grain("v", 2).acked))
    await cluster.until("it fails over", 60, lambda: cluster.attached_on("v") == MANAGER)
    cluster.world.heal()
    for program in (write, holder):
        with pytest.raises(PowerLostError):
            await program
    await cluster.until("no device is left", 30, lambda: not cluster.stacks(HEAD))
    await cluster.checker.read_all(MANAGER, "v")


@simulated(with_keys=False)
async def test_share_gets_only_heads_with_the_key(cluster: SimCluster) -> None:
    await cluster.load_key(HEAD)
    await cluster.do(new_share(encrypt=True))
    view = await share_view(cluster)
    assert (view.head, view.standby, view.size_bytes) == (HEAD, (), 24 * MIB)
    assert served(cluster, HEAD).device == cluster.world.hosts[HEAD]._volume("docs").path
    assert served(cluster, HEAD).encrypted


@pytest.mark.parametrize("thin", [False, True])
@simulated()
async def test_backups_hold_ciphertext_and_need_no_key(cluster: SimCluster, thin: bool) -> None:
    await written(cluster, thin=thin)
    target = await backups.add_target(cluster)
    await cluster.do(backups.BACK_UP)
    await backups.write(cluster, 0, GRAINS - 1)
    await cluster.detach()
    for head in cluster.heads:
        await lose_key(cluster, head)
    await cluster.do(backups.BACK_UP)
    stored = target.backups[-1]
    assert stored.read_grains == 2
    assert stored.volume.size_bytes == HEADER_BYTES + GRAINS * MIB
    assert min(stored.grains.values()) > cluster.checker.last_tag
    await cluster.do(requests.RestoreBackup(backup="v", name="r"), 900)
    view = await cluster.volume("r")
    assert (view.key_id, view.size_bytes) == (KEY_ID, GRAINS * MIB)
    await cluster.load_key(MANAGER)
    await backups.assert_contents(cluster, "r", backups.contents(cluster))


@simulated()
async def test_database_rebuild_keeps_keys_and_headers(cluster: SimCluster) -> None:
    await written(cluster)
    await cluster.do(new_volume("unused"))
    await cluster.detach()
    await lose(cluster)
    await recover(cluster)
    assert (await cluster.status()).key_id == KEY_ID
    assert [cluster.state_of(name).unformatted for name in ("v", "unused")] == [False, True]
    await cluster.until("all nodes are online", 15, cluster._all_online)
    await cluster.until("they have reported", 15, lambda: cluster.redundant("v"))
    for name in ("v", "unused"):
        await cluster.attach(name, HEAD)
        await backups.write(cluster, 1, volume=name)
        await cluster.checker.read_all(HEAD, name)


async def rebuild_during_restore(cluster: SimCluster, thin: bool) -> None:
    await written(cluster, thin=thin)
    await cluster.detach()
    await backups.add_target(cluster)
    await cluster.do(backups.BACK_UP)
    restore = requests.RestoreBackup(backup="v", name="r", head=HEAD)
    await backups.start_copying(cluster, restore)
    await lose(cluster)
    await recover(cluster)
    await asyncio.sleep(30)
    plain = device_of(cluster, HEAD, RESTORE_PREFIX + cluster.state_of("r").id)
    assert plain is None, "the device without dm-crypt remains"


@pytest.mark.parametrize("thin", [False, True])
@simulated()
async def test_database_rebuild_during_a_restore_leaves_no_unencrypted_device(
    cluster: SimCluster, thin: bool
) -> None:
    await rebuild_during_restore(cluster, thin)
    assert device_of(cluster, HEAD, "r") is None, "an incomplete restore has no device"


@pytest.mark.parametrize("thin", [False, True])
@simulated()
async def test_restore_that_the_disks_did_not_record_gets_dm_crypt_after_a_rebuild(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch, thin: bool
) -> None:
    """Disks omit settings that do not fit, and the volume then looks like any attached one."""
    monkeypatch.setattr("vastskyd.manager.derived.desired_state.settings_of", lambda _: None)
    await rebuild_during_restore(cluster, thin)
    device = device_of(cluster, HEAD, "r")
    assert device is not None
    assert isinstance(device.table, CipherTable)
    assert await cluster.checker.write(HEAD, "r", 0)

    # The remedy in docs/reference/known-issues.md.
    await cluster.detach("r")
    await cluster.delete("r")
    (await backups.add_target(cluster)).grain_s = 0.0
    await cluster.do(requests.RestoreBackup(backup="v", name="r", head=HEAD), 900)
    await cluster.attach("r", HEAD)
    expected = backups.contents(cluster)
    assert expected
    assert {at: await cluster.world.hosts[HEAD].read("r", at) for at in expected} == expected


def test_its_disks_require_the_feature() -> None:
    async def body(cluster: SimCluster) -> None:
        await written(cluster)
        slots = tuple(header_places(cluster)[0][0].slots)
        assert "encryption" in choose(slots).description.required_features

    simulate(body)


@simulated()
async def test_initiators_can_trim_once_the_volume_has_a_pool(cluster: SimCluster) -> None:
    await written(cluster)
    await serve(cluster)
    host = cluster.world.hosts[HEAD]
    exports = host.kernel.served.values()
    await cluster.until("it is served", 5, lambda: [e.discards for e in exports] == [False])
    await cluster.checker.snapshots.make("v", "s")
    await cluster.until("it can be trimmed", 5, lambda: [e.discards for e in exports] == [True])
    assert host._volume("v").table.discards


@simulated()
async def test_crypt_device_is_reloaded_on_the_new_layout(cluster: SimCluster) -> None:
    """Otherwise it keeps the cache flags of the former legs."""
    await written(cluster, copies=1)
    ensure, below = FakeCrypt.ensure, []

    async def recording(self: FakeCrypt, name: str, uuid: str, table: Any) -> None:
        below[:] = self._kernel.find(table.below).below()
        await ensure(self, name, uuid, table)

    with patch.object(FakeCrypt, "ensure", recording):
        await cluster.do(requests.SetCopies(volume="v", copies=2))
        await asyncio.sleep(5)
    assert {each.name[:2] for each in below} == {"md"}
