"""Tests creating, changing and deleting shares."""

import asyncio
import logging
import re

import msgspec
import pytest

from tests.sim import backups, shapes
from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.shapes import simulate, simulated
from tests.sim.shares import ADDRESS, LAN, add_user, new_share, served, share_view
from tests.tiers import long_except
from vastskyd.manager.commands import dispatch
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.serving import NfsNetwork
from vastskyd.model.cluster.shares import USERS_MAX
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    InvalidError,
    NoSpaceError,
    NotFoundError,
    UnreachableError,
)
from vastskyd.model.nt_hash import nt_hash
from vastskyd.model.ondisk import disk_metadata_codec
from vastskyd.model.units import GIB, TIB


async def uninstall(cluster: SimCluster, head: str, **packages: str) -> None:
    cluster.world.hosts[head].kernel.missing_packages = packages
    await asyncio.sleep(15)


@simulated(lambda: SimCluster(1, TOGETHER))
async def test_a_share_is_created_fails_over_and_back_and_is_deleted(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="n2"))
    serving = served(cluster, "n2").serving
    assert (serving.address, serving.mount.create) == (ADDRESS, False)
    view = await share_view(cluster)
    assert (view.state, view.head, view.standby) == ("serving", "n2", ("n1", "n3"))
    assert (view.nfs_source, view.smb_source) == ("192.0.2.10:/docs", "//192.0.2.10/docs")
    await cluster.do(requests.FailoverVolume(volume="docs", head="n3"))
    await cluster.until("n3 serves it", 30, lambda: served(cluster, "n3"))
    cluster.world.power_cut("n3")
    await cluster.until("it is back on n2", 60, lambda: served(cluster, "n2"))
    cluster.power_on("n3")
    await cluster.do(requests.DeleteShare(volume="docs"))
    assert not served(cluster, "n2")
    await cluster.until("nothing is left", 60, lambda: not cluster.leftovers())


REFUSED = [
    ({"name": "Global"}, InvalidError, "reserves"),
    ({"name": "v"}, ExistsError, "a volume v already"),
    ({"address": ""}, InvalidError, "needs an address"),
    ({"address": "192.0.2.10"}, InvalidError, "prefix length"),
    ({"gateway": "198.51.100.1"}, InvalidError, "cannot be the gateway"),
    ({"nfs": (), "smb": False}, InvalidError, "NFS, SMB or both"),
    ({"nfs": (views.NfsAccess(network="*(rw)"),)}, InvalidError, "not an IP network"),
    ({"nfs": (views.NfsAccess(network="2001:db8::/64"),)}, InvalidError, "cannot reach"),
    ({"nfs": (LAN, LAN)}, InvalidError, "twice"),
    ({"size_bytes": GIB}, NoSpaceError, ""),
    ({"head": "s1"}, ConflictError, "head role"),
    ({"head": "nowhere"}, NotFoundError, "nowhere"),
    ({"head": "h2"}, ConflictError, "h2 .* lacks samba"),
    ({"standby": ("h2",)}, ConflictError, "h2 .* lacks samba"),
]


@simulated(lambda: SimCluster(2))
async def test_a_refused_share_leaves_nothing_behind(cluster: SimCluster) -> None:
    await cluster.create()
    await uninstall(cluster, "h2", smb="samba")
    before = cluster.state()
    for changes, error, message in REFUSED:
        with pytest.raises(error, match=message or None):
            await cluster.ask(new_share(**changes))
    await cluster.ask(new_share(dry_run=True))
    after = cluster.state()
    assert (after.volumes, after.extents) == (before.volumes, before.extents)
    await uninstall(cluster, "h1", smb="samba")
    with pytest.raises(ConflictError, match="lacks samba"):
        await cluster.ask(new_share())


@simulated(lambda: SimCluster(3, TOGETHER))
async def test_heads_are_chosen_by_servers_and_load(cluster: SimCluster) -> None:
    await uninstall(cluster, "n1", smb="samba")
    await cluster.do(new_share("a"))
    await cluster.do(new_share("b", address="192.0.2.11/24"))
    await cluster.do(new_share("c", address="192.0.2.12/24", smb=False, standby=()))
    listed = await cluster.ask(requests.ListShares())
    assert [(each.head, each.standby) for each in listed.shares] == [
        ("n2", ("n3",)),
        ("n3", ("n2",)),
        ("n1", ()),
    ]
    with pytest.raises(ConflictError, match=r"n1 .* lacks samba"):
        await cluster.ask(requests.SetShare(volume="c", smb=True))


@simulated(lambda: SimCluster(4))
async def test_changes_are_applied_when_their_job_ends(cluster: SimCluster) -> None:
    async def change(**changes: object):
        await cluster.do(requests.SetShare(volume="docs", **changes))
        return served(cluster, "h1").serving

    await cluster.do(new_share(head="h1"))
    await uninstall(cluster, "h2", smb="samba")  # must not prevent a change of access
    admin = views.NfsAccess(network="192.0.2.7", root_squash=False)
    reader = msgspec.structs.replace(LAN, read_only=True)
    assert (await change(add_nfs=(reader, admin))).share.nfs == (
        NfsNetwork(network="192.0.2.7/32", root_squash=False),
        NfsNetwork(network=LAN.network, read_only=True),
    )
    assert len((await change(remove_nfs=("192.0.2.7",))).share.nfs) == 1
    with pytest.raises(NotFoundError, match="no NFS network"):
        await change(remove_nfs=("192.0.2.7",))
    assert (await change(gateway="192.0.2.1", nfs=())).share.protocols == ("smb",)
    with pytest.raises(InvalidError, match="NFS, SMB or both"):
        await change(smb=False)
    with pytest.raises(InvalidError, match="cannot be the gateway"):
        await change(address="198.51.100.10/24")
    assert (await change(address="198.51.100.10/24", gateway="")).ip == "198.51.100.10"
    await change(standby=())
    assert cluster.state_of("docs").standby == ("h1",)
    with pytest.raises(InvalidError, match="reserves"):
        await cluster.ask(requests.RenameVolume(volume="docs", name="Homes"))
    await cluster.ask(requests.RenameVolume(volume="docs", name="papers"))
    await cluster.until("it is renamed", 30, lambda: served(cluster, "h1", "papers"))


def test_users_and_their_secrets(caplog: pytest.LogCaptureFixture) -> None:
    async def body(cluster: SimCluster) -> None:
        def users() -> dict[str, str]:
            return {user.name: user.nt_hash for user in served(cluster, "h1").serving.share.users}

        await cluster.do(new_share(head="h1"))
        await cluster.do(add_user("Alice"))
        await cluster.do(add_user("bob", uid=1001, idempotency_key="a"))
        digest = cluster.state().remembered["a"].digest
        assert digest == dispatch._digest(add_user("bob", "another", uid=1001))
        refused = [
            (add_user("ALICE"), ExistsError),
            (add_user("carol", uid=1001), ConflictError),
            (add_user("carol", uid=0), InvalidError),
            (add_user("carol", "hunter2\n"), InvalidError),
            (requests.RemoveShareUser(volume="docs", user="carol"), NotFoundError),
        ]
        shown: list[object] = []
        for request, error in refused:
            with pytest.raises(error) as raised:
                await cluster.ask(request)
            shown += [request, raised.value.message, raised.value.hint]
        await cluster.do(requests.SetSharePassword(volume="docs", user="bob", password="hunter3"))
        assert users() == {"alice": nt_hash("hunter2"), "bob": nt_hash("hunter3")}
        lists = (requests.ListShares, requests.ListVolumes, requests.ListEvents, requests.ListJobs)
        shown += [await cluster.ask(kind()) for kind in (*lists, requests.ShowStatus)]
        shown += [
            member.local_volumes() + member.local_disks() for member in cluster.members.values()
        ]
        text = f"{shown} {caplog.text}".upper()
        assert "USER BOB HAS A NEW PASSWORD" in caplog.text.upper()
        assert not [each for each in ("HUNTER", *users().values()) if each in text]
        stored = msgspec.msgpack.encode([cluster.state_of("docs"), cluster.state().remembered])
        assert b"hunter" not in stored
        await cluster.do(requests.RemoveShareUser(volume="docs", user="Alice"))
        assert list(users()) == ["bob"]

    caplog.set_level(logging.DEBUG, "vastskyd")
    simulate(body, lambda: SimCluster(5))


@pytest.mark.long
@simulated(lambda: SimCluster(6))
async def test_the_number_of_users_is_limited(cluster: SimCluster) -> None:
    await cluster.do(new_share())
    for number in range(USERS_MAX):
        job = await cluster.start_job(add_user(f"u{number}"))
    with pytest.raises(InvalidError, match=f"at most {USERS_MAX} users"):
        await cluster.ask(add_user())
    assert (await cluster.job(job)).state is JobState.DONE


@simulated(lambda: shapes.converged(14, 3, managers=3))
async def test_a_user_is_added_with_several_managers(cluster: SimCluster) -> None:
    """Hosts then add an idempotency key to each request."""
    await cluster.do(new_share())
    await cluster.do(add_user())
    assert (await share_view(cluster)).users


@simulated(lambda: shapes.converged(16, 2))
async def test_a_share_is_backed_up_restored_and_shared_again(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="n2"))
    await backups.add_target(cluster)
    await backups.write(cluster, 0, 1, 2, 3, volume="docs")
    job = await backups.start_copying(cluster, requests.CreateBackup(volume="docs"))
    with pytest.raises(BusyError, match="is being backed up"):
        await cluster.ask(requests.DeleteShare(volume="docs"))
    assert (await cluster.job(job)).state is JobState.DONE
    await cluster.do(requests.DeleteShare(volume="docs"))
    await cluster.do(requests.RestoreBackup(backup="docs", name="docs"))
    await cluster.do(requests.ShareVolume(volume="docs", address=ADDRESS, smb=True))
    assert served(cluster, cluster.attached_on("docs"))


@simulated(lambda: SimCluster(7))
async def test_a_clone_is_shared_beside_its_source(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="h1"))
    await cluster.do(add_user())
    await cluster.do(requests.CloneVolume(volume="docs", name="copy"))
    await cluster.create("empty", size_bytes=8 << 20)
    adopt = requests.ShareVolume(volume="copy", address="192.0.2.11/24", smb=True, head="h2")
    for changes, error, message in (
        ({"address": ADDRESS}, ConflictError, "docs has the address"),
        ({"volume": "docs"}, ExistsError, "a share docs already"),
        ({"volume": "empty"}, ConflictError, "no file system"),
    ):
        with pytest.raises(error, match=message):
            await cluster.ask(msgspec.structs.replace(adopt, **changes))
    await cluster.start_job(adopt)
    assert not cluster.state_of("copy").serving.mount.create
    await cluster.until("h2 serves it", 30, lambda: served(cluster, "h2", "copy"))
    assert not (await share_view(cluster, "copy")).users
    await cluster.ask(requests.UnshareVolume(volume="copy"))
    await cluster.until("it stops", 30, lambda: not served(cluster, "h2", "copy"))
    with pytest.raises(NotFoundError, match="not a share"):
        await cluster.ask(requests.DeleteShare(volume="copy"))
    await cluster.ask(requests.SetStandby(volume="copy", heads=("h2",)))
    await cluster.do(adopt)
    assert (await share_view(cluster, "copy")).standby == ("h1",)
    assert served(cluster, "h2", "copy")
    assert served(cluster, "h1")


@pytest.mark.parametrize("after_s", long_except([0.0, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0], 0.0))
@pytest.mark.parametrize("fault", ["manager", "head"])
@simulated(lambda: SimCluster(8))
async def test_creation_completes_without_its_client(
    cluster: SimCluster, fault: str, after_s: float
) -> None:
    request = new_share(head="h2", idempotency_key="k")
    job = await cluster.start_job(request)
    await asyncio.sleep(after_s)
    if fault == "manager":
        cluster.world.kill_daemon("h1")
    else:
        cluster.world.power_cut("h2")
    assert (await cluster.start_job(request)).id == job.id
    assert (await cluster.job(job)).state is JobState.DONE
    head = "h2" if fault == "manager" else "h1"
    await cluster.until("it is served", 60, lambda: served(cluster, head))


@simulated(lambda: SimCluster(9))
async def test_a_failed_start_is_reported_and_can_be_corrected(cluster: SimCluster) -> None:
    kernel = cluster.world.hosts["h1"].kernel
    job = await cluster.start_job(new_share(head="h1"))
    kernel.missing_packages = {"smb": "samba"}
    job = await cluster.job(job)
    assert job.state is JobState.FAILED
    assert "h1 cannot serve it: smb has failed" in job.message
    view = await share_view(cluster)
    assert (view.state, view.message) == ("failed", "smb has failed")
    await cluster.do(requests.SetShare(volume="docs", smb=False))
    assert served(cluster, "h1")


@simulated(lambda: SimCluster(10))
async def test_changes_while_the_head_is_down_or_the_volume_is_detached(
    cluster: SimCluster,
) -> None:
    await cluster.do(new_share(head="h2", standby=()))
    cluster.world.power_cut("h2")
    job = await cluster.job(await cluster.start_job(add_user()))
    assert (job.error_code, "the settings are stored" in job.hint) == ("Unreachable", True)
    with pytest.raises(UnreachableError, match="h2 is unreachable"):
        await cluster.ask(requests.DeleteShare(volume="docs"))
    cluster.power_on("h2")
    await cluster.until("h2 serves it again", 60, lambda: served(cluster, "h2"))
    assert served(cluster, "h2").serving.share.users
    await cluster.detach("docs")
    assert "when it is attached" in (await cluster.do(add_user("bob"))).message
    assert (await share_view(cluster)).state == "stopped"
    await cluster.do(requests.DeleteShare(volume="docs"))
    assert not cluster.state().volumes


@simulated(lambda: SimCluster(11))
async def test_a_volume_that_is_in_use_on_its_head_is_not_deleted(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="h1"))
    (steps,) = cluster.world.hosts["h1"].kernel.steps.values()
    steps.programs = ("bash",)
    job = await cluster.job(await cluster.start_job(requests.DeleteShare(volume="docs")))
    assert (job.error_code, "bash" in job.message) == ("Busy", True)
    steps.programs = ()
    await asyncio.sleep(120)
    assert await cluster.find("docs")


@simulated(lambda: shapes.converged(12, 2))
async def test_a_share_is_deleted_while_it_is_created(cluster: SimCluster) -> None:
    cluster.world.freeze("n2")
    job = await cluster.start_job(new_share())
    assert (await share_view(cluster)).state == "starting"
    await cluster.do(requests.DeleteShare(volume="docs"))
    assert (await cluster.job(job)).state is JobState.FAILED
    assert not cluster.state().volumes


@pytest.mark.long
@pytest.mark.parametrize("thin", [False, True])
@shapes.simulated(lambda: shapes.converged(13, 2, disk_bytes=10 * TIB, hardware=shapes.INSTANT))
async def test_a_share_of_16_tib_on_two_hosts(cluster: SimCluster, thin: bool) -> None:
    await cluster.do(new_share(size_bytes=16 * TIB, thin=thin, head="n2"), within_s=3600)
    assert served(cluster, "n2").size_bytes == 16 * TIB
    await cluster.do(requests.FailoverVolume(volume="docs"))
    await cluster.until("n1 serves it", 60, lambda: served(cluster, "n1"))
    await cluster.do(requests.DeleteShare(volume="docs"))


@simulated(lambda: SimCluster(1))
async def test_only_the_requests_for_shares_remove_one(cluster: SimCluster) -> None:
    """StopServing has a lesser polkit action, and its command asks for no confirmation."""
    await cluster.do(new_share())
    with pytest.raises(ConflictError) as raised:
        await cluster.ask(requests.StopServing(volume="docs"))
    assert "share delete docs --keep-volume" in raised.value.hint


@simulated(lambda: SimCluster(1))
async def test_heads_outside_the_network_are_refused_and_not_chosen(cluster: SimCluster) -> None:
    cluster.world.hosts["h1"].kernel.networks = ("192.0.2.0/25",)
    cluster.world.hosts["h2"].kernel.networks = ("192.0.2.0/24",)
    await asyncio.sleep(15)
    for heads in ({"head": "h1"}, {"standby": ("h1",)}):
        with pytest.raises(ConflictError, match="h1 has no interface") as raised:
            await cluster.ask(new_share(**heads))
        assert "192.0.2.0/25" in raised.value.hint
    assert not cluster.state().volumes
    await cluster.do(new_share())
    assert cluster.state_of("docs").standby == ("h2",)
    with pytest.raises(ConflictError, match="h2 has no interface"):
        await cluster.ask(requests.SetShare(volume="docs", address="192.0.2.10/25"))


@simulated(lambda: SimCluster(1))
async def test_a_share_moves_only_to_a_head_in_its_network(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="h2", standby=("h1",)))
    standby = cluster.world.hosts["h1"].kernel
    standby.networks = ("198.51.100.0/24",)
    await asyncio.sleep(15)
    await cluster.detach("docs")
    with pytest.raises(ConflictError, match="h1 has no interface"):
        await cluster.attach("docs", "h1")
    await cluster.attach("docs", "h2")
    for request in (
        requests.SetStandby(volume="docs", heads=("h1",)),
        requests.FailoverVolume(volume="docs", head="h1"),
    ):
        with pytest.raises(ConflictError, match="h1 has no interface"):
            await cluster.ask(request)
    cluster.world.power_cut("h2")
    await asyncio.sleep(30)
    assert cluster.state_of("docs").attachment.head == "h2"
    standby.networks = ("192.0.2.0/24",)
    await cluster.until("it fails over", 60, lambda: served(cluster, "h1"))


def test_settings_that_a_disk_cannot_store_are_a_problem(monkeypatch: pytest.MonkeyPatch) -> None:
    async def problems(cluster: SimCluster) -> str:
        await asyncio.sleep(10)
        return " ".join(each.message for each in (await cluster.status()).worst_problems)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_share(size_bytes=8 * 2**20))
        networks = tuple(views.NfsAccess(network=f"10.0.{n}.0/24") for n in range(32))
        await cluster.do(requests.SetShare(volume="docs", nfs=networks))
        for number in range(30):
            await cluster.ask(add_user(f"user{number}"))
        assert "settings of docs" in await problems(cluster)
        await cluster.ask(requests.UnshareVolume(volume="docs"))
        assert not await problems(cluster)

    monkeypatch.setattr(disk_metadata_codec, "BODY_MAX_BYTES", 2500)
    shapes.simulate(body, lambda: SimCluster(1))


@pytest.mark.long
@simulated(lambda: SimCluster(1, TOGETHER))
async def test_each_adoption_starts_a_history_that_a_failover_keeps(cluster: SimCluster) -> None:
    """With a new history, the head discards the NFS records, and checks the top directory."""
    await cluster.do(new_share(head="n2"))
    histories = [served(cluster, "n2").history]
    for _ in range(2):
        await cluster.ask(requests.UnshareVolume(volume="docs"))
        await cluster.do(requests.ShareVolume(volume="docs", address=ADDRESS, nfs=(LAN,)))
        histories.append(served(cluster, "n2").history)
    assert len(set(histories)) == 3
    assert all(re.fullmatch(r"[0-9a-f]{24}\.[0-9]+", each) for each in histories)
    await cluster.do(requests.SetShare(volume="docs", smb=True))
    await cluster.do(requests.FailoverVolume(volume="docs", head="n3"))
    await cluster.until("n3 serves it", 30, lambda: served(cluster, "n3"))
    assert served(cluster, "n3").history == histories[-1]
