"""Any surviving manager recovers the cluster, and hosts that return rejoin it."""

import pytest

from tests.sim.backups import add_target
from tests.sim.fixtures.majorities import (
    HOSTS,
    become_whole,
    copied,
    heads_of,
    power_cut,
    preview,
    read,
    recover_on,
    rejoined,
    remove,
    three_hosts,
    write,
    written,
)
from tests.sim.fixtures.managers import leader, new_cluster, settle_on
from tests.sim.shapes import INSTANT, all_roles, converged, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.histories import History, next_history
from vastskyd.model.cluster.identity import ManagerHost
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.protocol.peer_requests import CompareHistory
from vastskyd.model.units import MIB, TIB


@pytest.mark.default_cases("n1-running-2", "n2-rebooted-3")
@pytest.mark.parametrize("copies", [2, 3])
@pytest.mark.parametrize("state", ["running", "rebooted"])
@pytest.mark.parametrize("survivor", HOSTS)
@simulated(three_hosts)
async def test_returning_managers_join_the_recovered_cluster(cluster, survivor, state, copies):
    lost = [each for each in HOSTS if each != survivor]
    without = lost[1] if copies == 2 else ""
    await written(cluster, survivor, without=without, copies=copies, standby=(lost[0],))
    power_cut(cluster, *lost, *[survivor] * (state == "rebooted"))
    cluster.power_on(survivor)
    view = await preview(cluster, survivor)
    assert not view.recovering
    assert [each.name for each in view.volumes] == ["v"]
    assert f"{', '.join(lost)} must be switched off" in view.warnings[0]
    await recover_on(cluster, survivor)
    head = "HEAD" if state == "rebooted" else survivor
    assert f"volume attach v {head} --force" in (await cluster.volume("v")).message
    await cluster.attach(head=survivor, force=True)
    await write(cluster, survivor, 2)
    epoch = cluster.state_of("v").epoch
    cluster.power_on(*lost)
    await become_whole(cluster)
    assert (heads_of(cluster), cluster.state_of("v").epoch) == ([survivor], epoch)
    power_cut(cluster, survivor)
    await cluster.until("v fails over", 90, lambda: cluster.attached_on("v") == lost[0])
    assert await read(cluster, lost[0]) == {2}


@simulated(three_hosts)
async def test_returning_head_never_assembles_its_stale_legs(cluster):
    await written(cluster, "n2", copies=3)
    power_cut(cluster, "n2", "n3")
    await recover_on(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    await write(cluster, "n1", 2)
    cluster.power_on("n2", "n3")

    def has_rejoined():
        assert cluster.stacks("n2") == []
        return not cluster.state().node("n2").unseen

    await cluster.until("n2 has rejoined", 60, has_rejoined)
    await become_whole(cluster)
    assert await read(cluster, "n1") == {2}


@simulated(three_hosts)
async def test_lost_volume_is_named_and_returns_with_its_hosts(cluster):
    await written(cluster, "n1", without="n1", labels=("team=pay",))
    created_s = cluster.state_of("v").created_s
    power_cut(cluster, "n2", "n3")
    view = await preview(cluster, "n1")
    assert (view.lost, view.in_use) == (("v",), ("v",))
    with pytest.raises(ConflictError) as refused:
        await recover_on(cluster, "n1")
    assert "--allow-missing --abandon v`" in refused.value.hint
    await recover_on(cluster, "n1", "v")
    await cluster.until("the head releases it", 60, lambda: not cluster.stacks("n1"))
    assert "`vastskyctl volume delete v`" in (await cluster.volume("v")).message
    cluster.power_on("n2", "n3")
    await become_whole(cluster)
    await cluster.attach(head="n1")
    assert await read(cluster, "n1") == {1}
    assert (cluster.state_of("v").labels, cluster.state_of("v").created_s) == (
        ("team=pay",),
        created_s,
    )


@pytest.mark.default_cases("spread")
@pytest.mark.parametrize(
    "options",
    [{"size_bytes": 48 * MIB}, {"thin": True}, {"layout": Layout.RAID5}, {"copies": 3}],
    ids=["spread", "thin", "parity", "three"],
)
@simulated(three_hosts)
async def test_waiting_volume_resumes_when_hosts_return_one_by_one(cluster, options):
    await written(cluster, "n3", **options)
    power_cut(cluster, "n2", "n3")
    await recover_on(cluster, "n1")
    cluster.power_on("n2")
    await rejoined(cluster, "n2")
    cluster.power_on("n3")
    await become_whole(cluster)
    assert await read(cluster, "n3") == {1}


@simulated(three_hosts)
async def test_new_hosts_replace_those_that_are_lost_for_good(cluster):
    await written(cluster, "n2", "spread", size_bytes=48 * MIB)
    await written(cluster, "n1", copies=3)
    power_cut(cluster, "n2", "n3")
    assert (await recover_on(cluster, "n1")).lost == ("spread",)
    await cluster.attach(head="n1", force=True)
    await cluster.ask(requests.FailNode(node="n2"))
    await cluster.do(requests.DeleteVolume(volume="spread"))
    await remove(cluster, "n2", "n3")
    for name in ("n4", "n5"):
        await cluster.join(name, Role.STORAGE, Role.HEAD, disks=1, disk_bytes=128 * MIB)
    await cluster.until("v is redundant", 300, cluster.redundant)

    async def has_three_managers():
        return (await cluster.status()).managers == ("n1", "n4", "n5")

    await cluster.until("it has three managers", 300, has_three_managers)
    assert await read(cluster, "n1") == {1}


@simulated(lambda: new_cluster(all_roles(3, disks=1) | {"s": ((Role.STORAGE,), 0)}))
async def test_a_refusal_names_the_manager_on_which_to_recover(cluster):
    await copied(cluster, *HOSTS)
    cluster.world.network.cut_control("n1", "n2")
    power_cut(cluster, "n3")
    with pytest.raises(ConflictError, match="n2 is reachable") as refused:
        await recover_on(cluster, "n1")
    assert "run the recovery on n2" in refused.value.hint


async def stops_leading(cluster, reason):
    async def says_so():
        assert "n2" not in heads_of(cluster)
        return reason in "".join((await cluster.ask(requests.ShowStatus(), by="n2")).problems)

    await cluster.until("the old leader has stopped", 60, says_so)
    with pytest.raises(ConflictError, match="has other managers"):
        await cluster.ask(requests.AttachVolume(volume="v", head="n2", force=True), by="n2")
    assert cluster.stacks("n2") == []


@simulated(three_hosts)
async def test_removed_managers_stop_leading(cluster):
    await written(cluster, "n2", copies=3)
    power_cut(cluster, "n2", "n3")
    await recover_on(cluster, "n1")
    with pytest.raises(ConflictError, match="only copy of v that is known to be current"):
        await remove(cluster, "n2")
    await cluster.attach(head="n1", force=True)
    await remove(cluster, "n2", "n3")
    cluster.power_on("n2", "n3")
    await stops_leading(cluster, "this host is not a member")
    with pytest.raises(ConflictError, match="has other managers"):
        await cluster.ask(requests.FinishRecovery(without_missing=True), by="n2")


@simulated(lambda: new_cluster(all_roles(3, disks=1) | {"s": ((Role.STORAGE,), 0)}))
async def test_any_host_with_a_later_history_stops_the_old_managers(cluster):
    await written(cluster, "n1", copies=3, standby=("n2",))
    power_cut(cluster, "n2", "n3")
    await recover_on(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    await write(cluster, "n1", 2)
    power_cut(cluster, "n1")
    cluster.power_on("n2", "n3")
    await stops_leading(cluster, "s reports that it was recovered on n1")
    cluster.power_on("n1")
    await become_whole(cluster)
    assert await read(cluster, "n1") == {2}


@simulated(lambda: new_cluster(all_roles(3, disks=1) | {"s": ((Role.STORAGE,), 0)}))
async def test_restricted_host_cannot_invent_a_history(cluster):
    await written(cluster, "n1")
    itself = ManagerHost(node="s", addresses=cluster.world.hosts["s"].addresses, port=1)
    history = next_history(History(), "s", 1.0, "not the key")
    claim = CompareHistory(history=history, managers=(itself,), reaches_manager=True)
    before = dict(cluster.identities)
    for host in HOSTS:
        await cluster.members[host]._route("s", claim)
    assert cluster.identities == before
    await cluster.create("w")


@simulated(three_hosts)
async def test_unfinished_recovery_ends_when_the_majority_returns(cluster):
    await written(cluster, "n1", copies=3)
    power_cut(cluster, "n2", "n3")
    await preview(cluster, "n1")
    await cluster.ask(requests.BeginRecovery())
    cluster.power_on("n2", "n3")
    await become_whole(cluster)
    assert cluster.state().the_cluster().history.number == 0


@simulated(three_hosts)
async def test_running_hosts_recover_from_the_loss_of_all_etcd_data(cluster):
    await written(cluster, "n1")
    cluster.world.shared.damaged.update(HOSTS)
    assert not (await recover_on(cluster, "n2")).missing
    await become_whole(cluster)
    assert await read(cluster, "n1") == {1}


@pytest.mark.default_cases("cluster")
@pytest.mark.parametrize("kind", ["cluster", "volumes", "nodes", "extents", "generation"])
@simulated(three_hosts)
async def test_damaged_record_is_rebuilt_and_the_managers_stay(cluster, kind):
    await cluster.ask(requests.CreatePolicy(policy=VolumePolicy(name="all")))
    await written(cluster, "n1")
    before, rows = cluster.state(), cluster.world.shared.records.records[kind]
    rows.update({key: content[:5] for key, content in rows.items()})
    cluster.world.kill_daemon(leader(cluster))
    assert "cannot be read" in (await preview(cluster, "n3")).why
    assert "`vastskyctl cluster recover`" in (await cluster.status()).problems[0]
    await cluster.ask(requests.FinishRecovery())
    assert cluster.state().the_cluster().managers == HOSTS
    await become_whole(cluster)
    assert cluster.state().the_cluster().policies == before.the_cluster().policies
    assert await read(cluster, "n1") == {1}


@simulated(three_hosts)
async def test_host_that_failed_long_before_brings_back_nothing_obsolete(cluster):
    await written(cluster, "n1", "deleted", without="n1")
    await cluster.detach("deleted")
    await written(cluster, "n1", without="n1")
    power_cut(cluster, "n2")
    await cluster.delete("deleted")
    await write(cluster, "n1", 2)
    await cluster.until("v is rebuilt on n1", 200, cluster.redundant)
    await copied(cluster, "n1")
    power_cut(cluster, "n3")
    await recover_on(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    await write(cluster, "n1", 3)
    cluster.power_on("n2")
    await rejoined(cluster, "n2")
    assert [each.name for each in cluster.state().volumes.values()] == ["v"]


@simulated(three_hosts)
async def test_schedules_survive_also_for_a_lost_volume(cluster):
    await written(cluster, "n2", without="n3")
    await add_target(cluster)
    await cluster.ask(requests.SetBackupSchedule(volume="v", target="nas", every_s=86400.0))
    await written(cluster, "n3", "w", copies=3)
    power_cut(cluster, *HOSTS)
    cluster.power_on("n3")
    await recover_on(cluster, "n3")
    cluster.power_on("n1", "n2")
    await become_whole(cluster)
    assert [(each.target, each.schedule.every_s) for each in cluster.state_of("v").backups] == [
        ("nas", 86400.0)
    ]


@pytest.mark.long
@pytest.mark.parametrize(
    ("count", "size_bytes"), [(100, 8 * MIB), (1, 16 * TIB)], ids=["many", "large"]
)
@simulated(
    lambda: converged(1, 3, disks=1, disk_bytes=20 * TIB, hardware=INSTANT, auto_managers=True)
)
async def test_large_cluster_becomes_whole(cluster, count, size_bytes):
    names = [f"v{number}" for number in range(count)]
    names, detached = names[:10], names[10:]
    for name in detached:
        await cluster.create(name, size_bytes, copies=3)
    for name in names:
        await written(cluster, "n1", name, size_bytes=size_bytes, copies=3)
    power_cut(cluster, "n2", "n3")
    await recover_on(cluster, "n1")
    for name in names:
        await cluster.attach(name, "n1", force=True)
        await write(cluster, "n1", 2, name)
    cluster.power_on("n2", "n3")
    await become_whole(cluster)
    assert (await cluster.status()).volumes_redundant == count
    for name in names:
        assert await read(cluster, "n1", name) == {2}


async def recover_on_stale_host(cluster):
    power_cut(cluster, "n2", "n3")
    cluster.power_on("n1")
    await recover_on(cluster, "n1")


@simulated(three_hosts)
async def test_names_and_deletions_that_the_survivor_has_missed_apply(cluster):
    for name in ("v", "w", "deleted"):
        await written(cluster, "n2", name, copies=3)
        await cluster.detach(name)
    power_cut(cluster, "n1")
    await cluster.delete("deleted")
    await cluster.ask(requests.RenameVolume(volume="v", name="old"))
    await cluster.ask(requests.RenameVolume(volume="w", name="v"))
    await cluster.attach(head="n2")
    names = {each.id: each.name for each in cluster.state().volumes.values()}
    await recover_on_stale_host(cluster)
    cluster.power_on("n2", "n3")
    await become_whole(cluster)
    assert {each.id: each.name for each in cluster.state().volumes.values()} == names


@simulated(three_hosts)
async def test_volume_that_the_survivor_knows_as_unwritten_needs_force(cluster):
    await settle_on(cluster, *HOSTS)
    await cluster.do(requests.MaintainNode(node="n3"))
    await cluster.create(size_bytes=8 * MIB)
    await cluster.ask(requests.ResumeNode(node="n3"))
    power_cut(cluster, "n1")
    await cluster.ask(requests.FailNode(node="n1"))
    await cluster.attach(head="n2")
    await write(cluster, "n2", 2)
    await recover_on_stale_host(cluster)
    assert "--force" in (await cluster.volume("v")).message
    cluster.power_on("n2", "n3")
    await become_whole(cluster)
    await cluster.attach(head="n1")
    assert await read(cluster, "n1") == {2}


@simulated(three_hosts)
async def test_host_returns_without_its_disk(cluster):
    await written(cluster, "n1", without="n3")
    (disk,) = cluster.state().disks_of("n2")
    power_cut(cluster, "n2", "n3")
    await recover_on(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    cluster.world.hosts["n2"].media.pop()
    cluster.power_on("n2", "n3")
    await become_whole(cluster, "disk-unseen")
    assert f"`vastskyctl disk retire {disk.id}`" in (await cluster.status()).problems[0]
    await cluster.do(requests.RetireDisk(disk=disk.id))
    await become_whole(cluster)


@pytest.mark.default_cases("partly")
@pytest.mark.parametrize("lost", ["entirely", "partly"])
@simulated(three_hosts)
async def test_lost_volume_keeps_its_hosts_and_its_new_name(cluster, lost):
    await written(cluster, "n2", without="n1")
    if lost == "partly":
        await cluster.do(requests.GrowVolume(volume="v", size_bytes=16 * MIB))
    await cluster.detach()
    await copied(cluster, "n1")
    power_cut(cluster, "n2", "n3")
    view = await recover_on(cluster, "n1")
    assert (view.lost, view.volumes[0].legs_seen) == (("v",), lost == "partly")
    for host in ("n2", "n3"):
        with pytest.raises(ConflictError) as refused:
            await remove(cluster, host)
        assert "`vastskyctl volume delete v`" in refused.value.hint
        (disk,) = cluster.state().disks_of(host)
        with pytest.raises(BusyError, match="may hold data of v"):
            await cluster.ask(requests.RetireDisk(disk=disk.id))
    await cluster.ask(requests.RenameVolume(volume="v", name="w"))
    with pytest.raises(ConflictError, match="is waiting for disks"):
        await cluster.ask(requests.SetLabels(volume="w", add=("state=lost",), remove=()))
    cluster.power_on("n2")
    await rejoined(cluster, "n2")
    cluster.power_on("n3")
    await become_whole(cluster)
    assert [each.name for each in cluster.state().volumes.values()] == ["w"]
