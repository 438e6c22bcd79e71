"""Tests that shares, exports, standby heads and schedules survive the loss of the database."""

import asyncio

import pytest

from tests.sim import shapes
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.recovery import RECORDED_S, lose, reboot_all, recover, says_so, settings
from tests.sim.fixtures.services import IQN
from tests.sim.shapes import simulate, simulated
from tests.sim.shares import ADDRESS, add_user, new_share, served
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.nt_hash import nt_hash
from vastskyd.model.ondisk import disk_metadata_codec
from vastskyd.model.units import MIB, TIB


@simulated(lambda: SimCluster(1))
async def test_services_continue_through_a_rebuild(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="h2"))
    await cluster.do(add_user())
    await cluster.ask(requests.SetSnapshotSchedule(volume="docs", every_s=86400.0, keep=3))
    for name in ("exported", "stopped", "plain"):
        await cluster.create(name, 8 * MIB)
    for name in ("exported", "stopped"):
        await cluster.ask(requests.ServeVolume(volume=name, initiators=(IQN,)))
    await asyncio.sleep(RECORDED_S)
    await cluster.ask(requests.StopServing(volume="stopped"))
    await asyncio.sleep(10 * RECORDED_S)
    before = settings(cluster)
    (steps,) = cluster.world.hosts["h2"].kernel.steps.values()
    starts = steps.starts
    await lose(cluster)
    assert not (await recover(cluster)).notes
    await asyncio.sleep(10)
    assert settings(cluster) == before
    assert (steps.reachable, steps.starts) == (True, starts)
    cluster.world.power_cut("h2")
    await cluster.until("the share fails over", 60, lambda: served(cluster, "h1"))


@pytest.mark.parametrize("size_bytes", long_except([24 * MIB, 16 * TIB], 24 * MIB))
def test_a_share_on_two_hosts_that_have_both_rebooted(size_bytes: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_share(size_bytes=size_bytes, head="n2"), within_s=3600)
        await cluster.do(add_user())
        await asyncio.sleep(RECORDED_S)
        before = served(cluster, "n2").serving
        await lose(cluster)
        await reboot_all(cluster)
        notes = (await recover(cluster)).notes
        assert notes == ("share docs is stopped; start it with `vastskyctl volume attach docs n2`",)
        await asyncio.sleep(RECORDED_S)  # the head reports its features to the new manager
        await cluster.attach("docs", "n2")
        await cluster.until("it is served", 60, lambda: served(cluster, "n2"))
        assert served(cluster, "n2").serving == before

    disk_bytes = max(size_bytes * 5 // 8, 128 * MIB)
    shapes.simulate(
        body, lambda: shapes.converged(2, 2, disk_bytes=disk_bytes, hardware=shapes.INSTANT)
    )


@pytest.mark.parametrize("returns", [True, False], ids=["outdated", "missing"])
@pytest.mark.parametrize("leg", long_except([0, 1], 0))
@simulated(lambda: SimCluster(3))
async def test_a_password_that_one_disk_has_missed(
    cluster: SimCluster, leg: int, returns: bool
) -> None:
    await cluster.do(new_share(head="h2"))
    await cluster.do(add_user())
    if returns:
        await cluster.detach("docs")
    await asyncio.sleep(RECORDED_S)
    host = (await cluster.volume("docs")).segments[0].legs[leg].node
    cluster.world.power_cut(host)
    await cluster.do(requests.SetSharePassword(volume="docs", user="alice", password="new"))
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    if returns:
        cluster.power_on(host)
    await recover(cluster, without=() if returns else (host,))
    (user,) = cluster.state_of("docs").serving.share.users
    assert user.nt_hash == nt_hash("new")


async def recover_from_an_outdated_disk(cluster: SimCluster, *, detached: bool) -> tuple[str, str]:
    """The disk has missed a removal and a new password. Returns the notes and the missing host."""
    await cluster.do(new_share(head="h2", size_bytes=8 * MIB, nfs=()))
    for name in ("alice", "bob", "carol"):
        await cluster.do(add_user(name))
    if detached:
        await cluster.detach("docs")
    await asyncio.sleep(RECORDED_S)
    outdated, current = (leg.node for leg in (await cluster.volume("docs")).segments[0].legs)
    cluster.world.kill_daemon(outdated, down_s=3600)
    await cluster.do(requests.RemoveShareUser(volume="docs", user="bob"))
    await cluster.do(requests.SetSharePassword(volume="docs", user="alice", password="new"))
    await asyncio.sleep(RECORDED_S)
    cluster.world.kill_daemon(current, down_s=3600)
    await lose(cluster)
    cluster.world.start_again(outdated)
    return " ".join((await recover(cluster, without=(current,))).notes), current


@simulated(lambda: SimCluster(3))
async def test_users_that_the_head_no_longer_has_are_not_revived(cluster: SimCluster) -> None:
    notes, _ = await recover_from_an_outdated_disk(cluster, detached=False)
    assert "alice (uid" in notes
    assert "bob (uid" in notes
    await asyncio.sleep(10)
    share = served(cluster, "h2").serving.share
    assert (share.smb, [user.name for user in share.users]) == (True, ["carol"])


@pytest.mark.parametrize("returns", long_except([False, True], False))
@simulated(lambda: SimCluster(3))
async def test_smb_is_off_if_a_missing_disk_may_have_newer_users(
    cluster: SimCluster, returns: bool
) -> None:
    notes, missing = await recover_from_an_outdated_disk(cluster, detached=True)
    assert "vastskyctl share set docs --smb" in notes
    assert not cluster.state_of("docs").serving.share.smb
    await asyncio.sleep(RECORDED_S)
    if returns:
        cluster.world.start_again(missing)
        await asyncio.sleep(10)
        await cluster.ask(requests.BeginRecovery())
        await recover(cluster)
    else:
        await cluster.attach("docs", "h1", force=True)
        await cluster.do(requests.RemoveShareUser(volume="docs", user="bob"))
        await cluster.do(requests.SetShare(volume="docs", smb=True))
    share = cluster.state_of("docs").serving.share
    assert (share.smb, [user.name for user in share.users]) == (True, ["alice", "carol"])
    assert (share.users[0].nt_hash == nt_hash("new")) == returns


@pytest.mark.long
def test_smb_is_off_if_only_an_older_backup_has_the_users(monkeypatch: pytest.MonkeyPatch) -> None:
    """The disks omit settings that do not fit."""

    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_share(size_bytes=8 * MIB))
        await cluster.do(add_user())
        await cluster.detach("docs")
        store = cluster.world.stores[cluster.manager]
        backup = store.load()
        await cluster.do(requests.RemoveShareUser(volume="docs", user="alice"))
        for number in range(40):
            await cluster.do(add_user(f"user{number}"))
        await asyncio.sleep(RECORDED_S)
        await lose(cluster)
        await reboot_all(cluster)
        store.restored = backup
        await cluster.until("the manager is in recovery mode", 60, lambda: says_so(cluster))
        await recover(cluster)
        assert not cluster.state_of("docs").serving.share.smb

    monkeypatch.setattr(disk_metadata_codec, "BODY_MAX_BYTES", 2500)
    simulate(body, lambda: SimCluster(4))


@simulated(lambda: SimCluster(4))
async def test_the_disks_outrank_an_older_backup(cluster: SimCluster) -> None:
    await cluster.do(new_share())
    await cluster.do(add_user())
    store = cluster.world.stores[cluster.manager]
    backup = store.load()
    await cluster.do(requests.RemoveShareUser(volume="docs", user="alice"))
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    cluster.world.kill_daemon(cluster.manager)
    store.restored = backup
    await cluster.until("the manager is in recovery mode", 20, lambda: says_so(cluster))
    await recover(cluster)
    assert not cluster.state_of("docs").serving.share.users


@simulated(lambda: SimCluster(5))
async def test_an_address_that_two_volumes_record_is_served_once(cluster: SimCluster) -> None:
    await cluster.do(new_share("archive", size_bytes=8 * MIB, copies=1))
    await cluster.detach("archive")
    await asyncio.sleep(RECORDED_S)
    host = (await cluster.volume("archive")).segments[0].legs[0].node
    cluster.world.power_cut(host)
    await asyncio.sleep(15)
    await cluster.ask(requests.UnshareVolume(volume="archive"))
    await cluster.do(new_share(head="h2"))
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    cluster.power_on(host)
    (note,) = (await recover(cluster)).notes
    assert note.startswith("volume archive is no longer served, because volume docs")
    assert cluster.state_of("archive").serving is None
    assert cluster.state_of("docs").serving.address == ADDRESS
