"""Dialogs and notifications show what the manager says, and forms keep other users' changes."""

import pytest
from msgspec.structs import replace

from tests.cockpit.browser import Browser
from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import MORE, ask, create, volume
from vastskyd.dbus import interface_types
from vastskyd.manager import service
from vastskyd.manager.features.backups import listing
from vastskyd.manager.rules.hosts import maintenance
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.backups import UnreadableVolume
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.record import Record
from vastskyd.simulator.live.host import SimulatedHost

pytestmark = pytest.mark.long

NAS = requests.AddBackupTarget(name="nas", url="/mnt/nas", password="secret")
FOLLOW = requests.SetFollow(volume="wal", main="db")
PLANNED = "dialog .planned li"
IQN = "iqn.2026-01.org.example:a"


def group_with_snapshot(host: SimulatedHost) -> None:
    host.do(create("db"))
    host.do(create("wal"))
    ask(host, FOLLOW, requests.CreateSnapshot(volume="db", name="monday"))


def save(page: Browser) -> None:
    page.click("Save")
    page.await_closed_dialog()


def test_snapshot_dialogs_name_the_group(host: SimulatedHost, show: Show) -> None:
    group_with_snapshot(host)
    shown = show(host)
    page = shown.go("volumes/db")
    page.click("Roll back")
    rollback = "Roll back volume {0}, and save its contents as {0}@before-monday"
    page.texts(PLANNED, [rollback.format("db"), rollback.format("wal")])
    page.click("Cancel")
    page.click("Delete", css="td button")
    page.texts(PLANNED, ["Delete snapshot db@monday", "Delete snapshot wal@monday"])
    page.click("Cancel")

    page = shown.go("volumes/wal")
    page.click("Delete", css="td button")
    page.find("dialog .warnings", "group can no longer be rolled back to db@monday")
    page.click("Delete")
    page.find(".notification .warning", "group can no longer be rolled back to db@monday")


def test_backup_dialogs_name_the_group(host: SimulatedHost, show: Show) -> None:
    group_with_snapshot(host)
    host.do(create("new-wal"))
    ask(host, requests.SetVolume(volume="db", add_labels=("kept",)))
    ask(host, NAS, requests.CreateBackup(volume="db"))
    db = volume(host, "db")
    name = db.backups[0].last_backup
    page = show(host).go(f"backups/nas?volume={db.id}")  # without the follower's backups
    page.click(f"Restore: {name}")
    page.fill("Name of the new volume", "new")
    page.find("[role=alert]", "name new-wal is taken")
    page.fill("New name of follower wal", "log")
    page.texts(PLANNED, ["Create volume new", "Create volume log"])
    assert_command(page, f"backup restore {name} new --from nas --follower wal=log")
    page.click("Restore")
    page.find(".notification", "with its follower")
    assert volume(host, "log").follows == "new"

    page.click(f"Delete: {name}")
    page.texts(PLANNED, [f"Delete backup {name}", f"Delete backup {name.replace('db', 'wal')}"])
    page.click("Delete")
    page.find(".notification", "is deleted from nas, with its follower wal")
    page.click("Jobs")
    page.find("tbody th", f"Deleting backup data of {name}")
    page.find("tbody pre", "vastskyctl volume set new --label kept")


def test_other_damage_on_the_target_prevents_no_restore(
    host: SimulatedHost, show: Show, monkeypatch: pytest.MonkeyPatch
) -> None:
    damage = UnreadableVolume(
        target="nas", volume="x", volume_id="x", error_code="Damaged", message="bad", hint=""
    )
    group_with_snapshot(host)
    ask(host, NAS, requests.CreateBackup(volume="db"))
    monkeypatch.setattr(
        listing,
        "VolumeBackupList",
        lambda **members: replace(views.VolumeBackupList(**members), unreadable=(damage,)),
    )
    db, wal = volume(host, "db"), volume(host, "wal")
    name = db.backups[0].last_backup
    page = show(host).go(f"backups/nas?volume={db.id}")
    page.click(f"Restore: {name}")
    page.fill("Name of the new volume", "new")
    page.texts(PLANNED, ["Create volume new", "Create volume new-wal"])
    page.click("Cancel")

    ask(host, requests.DeleteBackup(backup=name.replace("db", "wal")))  # or it is only unlisted
    page.click(f"Delete: {name}")
    page.texts(PLANNED, [f"Delete backup {name}", f"Delete backup {name.replace('db', wal.id)}"])


def test_a_standby_has_the_followers_of_the_latest_complete_time(
    host: SimulatedHost, show: Show
) -> None:
    group_with_snapshot(host)
    host.do(create("log"))
    back_up = requests.CreateBackup(volume="db")
    ask(host, NAS, back_up, requests.SetFollow(volume="log", main="db"), back_up)
    ask(host, requests.DeleteBackup(backup=volume(host, "wal").backups[0].last_backup))
    page = show(host).go("backups/nas")
    page.click("Create standby: db")
    page.fill("Name of the new volume", "new")
    page.texts(PLANNED, ["Create volume new", "Create volume new-wal"])
    page.click("Create")
    page.find(".notification", "with its follower")


def test_the_results_of_several_jobs_name_their_volumes(host: SimulatedHost, show: Show) -> None:
    for name in ("left", "right"):
        host.do(create(name, attached="host1"))
    page = show(host).go("volumes")
    page.click("Select all", css="input")
    page.click("Scrub", css=".bulk button")
    page.click("Scrub")
    for name in ("left", "right"):
        page.find(".notification", f"{name}: no difference")


def test_warnings_appear_before_and_after_a_change(host: SimulatedHost, show: Show) -> None:
    for name, every_s in (("db", 86400.0), ("wal", 3600.0)):
        host.do(create(name))
        ask(host, requests.SetSnapshotSchedule(volume=name, every_s=every_s, keep=3))
    page = show(host).go("volumes/wal")
    page.click(*MORE)
    page.click("Follow", css="button")
    page.fill("Main volume", "db")
    page.find("dialog .warnings", "schedule of volume wal is suspended")
    page.find(PLANNED, "follows: none → db")
    save(page)
    page.find(".notification .warning", "schedule of volume wal is suspended")
    page.shows("Schedule: Daily, keeping the last 3. It is that of the main volume db.")


def test_maintenance_reports_what_stays(host: SimulatedHost, show: Show) -> None:
    host.do(create("db", attached="host2"))
    ask(host, requests.ServeMount(volume="db", mkfs=True))
    page = show(host).go("hosts/host2")
    page.click("Start maintenance")
    page.click("Start maintenance", css="dialog button")
    page.find(".notification .info", "Still attached there: db")
    page.texts(".notification .good", [])
    page.click("Dismiss")


def test_a_late_result_is_shown(
    host: SimulatedHost, show: Show, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = show(host).go("hosts/host3")
    with monkeypatch.context() as slow:
        slow.setattr(maintenance, "_end_job", lambda *_: None)
        page.click("Start maintenance")
        page.click("Start maintenance", css="dialog button")
        page.find(".notification .busy", "(started)")
    host.do(create("wakes-the-manager"))
    page.find(".notification .info", "host3 can be switched off")
    page.hides("(started)")


def test_forms_keep_the_changes_of_others(host: SimulatedHost, show: Show) -> None:
    for name in ("db", "lun"):
        host.do(create(name))
    ask(
        host,
        requests.ServeMount(volume="db", address="192.0.2.10/24", units=("a.service",)),
        requests.ServeVolume(volume="lun", initiators=(IQN,), address="192.0.2.20/24"),
        requests.SetSnapshotSchedule(volume="db", every_s=86400.0, keep=3),
        NAS,
        requests.SetBackupSchedule(volume="lun", every_s=86400.0, keep_daily=7),
    )
    shown = show(host)
    page = shown.go("volumes/db")
    page.click("Settings")
    page.field("noatime").click()
    ask(host, requests.ServeMount(volume="db", address="192.0.2.11/24", units=("b.service",)))
    save(page)
    now = volume(host, "db").service
    assert (now.address, now.units) == ("192.0.2.11/24", ("b.service",))
    assert now.mount_options == ("noatime",)

    page.click("Schedule", css="[aria-label=Snapshots] button")
    page.fill("Snapshots to keep", "5")
    ask(host, requests.SetSnapshotSchedule(volume="db", every_s=3600.0, keep=3))
    save(page)
    assert (volume(host, "db").snapshot_every_s, volume(host, "db").snapshot_keep) == (3600.0, 5)

    page = shown.go("volumes/lun")
    page.click("Schedule: lun to nas")
    page.fill("Weekly", "2")
    ask(host, requests.SetBackupSchedule(volume="lun", every_s=86400.0, keep_daily=30))
    save(page)
    (status,) = volume(host, "lun").backups
    assert (status.keep_daily, status.keep_weekly) == (30, 2)

    page.click("Settings", css="[aria-label*=iSCSI] button")
    page.fill("Floating IP address", "192.0.2.21/24")
    ask(host, requests.ServeVolume(volume="lun", initiators=(f"{IQN}2",)))
    page.click("Save")
    page.shows("CHAP secret")
    lun = volume(host, "lun")
    assert (lun.initiators, lun.served_address) == ((f"{IQN}2",), "192.0.2.21/24")


def test_a_form_does_not_bring_back_a_part_of_a_removed_service(
    host: SimulatedHost, show: Show
) -> None:
    host.do(create("db"))
    ask(host, requests.ServeMount(volume="db", address="192.0.2.10/24", units=("a.service",)))
    page = show(host).go("volumes/db")
    page.click("Settings")
    page.field("noatime").click()
    ask(host, requests.StopServing(volume="db"))
    page.find("[type=submit]").click()
    page.find("dialog [role=alert]", "Volume db is no longer served.")
    assert volume(host, "db").service is None


def test_whole_records_keep_the_changes_of_others(host: SimulatedHost, show: Show) -> None:
    policy = VolumePolicy(name="all", labels=("a",))
    ask(host, requests.CreatePolicy(policy=policy))
    shown = show(host)
    page = shown.go("policies")
    page.click("Edit: all")
    page.fill("Labels", "b")
    ask(host, requests.CreatePolicy(policy=replace(policy, protected=True), replace=True))
    save(page)
    (now,) = host.do(lambda c: c.ask(requests.ListPolicies(), Record)).policies
    assert (now.labels, now.protected) == (("b",), True)

    page = shown.go("hosts/host3")
    page.click("Rack and roles")
    page.field("Head role").click()
    ask(host, requests.SetNode(node="host3", rack="r2"))
    save(page)
    (node,) = host.do(lambda c: c.ask(requests.ListNodes(node="host3"), Record)).nodes
    assert (node.rack, node.roles) == ("r2", ("storage",))


def test_tabs_do_not_show_each_others_remarks(host: SimulatedHost, show: Show) -> None:
    group_with_snapshot(host)
    page = show(host).go("volumes/db")
    page.shows("monday")
    planned = page.run(
        """return (async () => {
            const tabs = [await import("./dbus.js?1"), await import("./dbus.js?2")];
            const snapshot = (tab, name) => tab.callWithRemarks(
                tab.objectPath("volumes", "wal"), "Snapshot", "s", [name], { dry_run: true });
            const calls = ["a", "b", "c", "d"].map((name, n) => snapshot(tabs[n % 2], name));
            return (await Promise.all(calls)).map(each => each.planned);
        })()"""
    )
    assert planned == [[f"create snapshot wal@{name}"] for name in "abcd"]


@pytest.mark.parametrize("is_local", [False, True], ids=["leader", "local"])
def test_beside_the_previous_release(
    host: SimulatedHost, show: Show, monkeypatch: pytest.MonkeyPatch, is_local: bool
) -> None:
    """Its leader names no objects, and its D-Bus service refuses tags."""
    monkeypatch.setattr(service, "with_planned_changes", lambda _old, _new, answer: answer)
    if is_local:
        monkeypatch.delitem(interface_types.CALL_OPTIONS, interface_types.TAG)
    group_with_snapshot(host)
    page = show(host).go("volumes/db")
    page.click("Delete", css="td button")
    page.find("dialog", "This includes its followers: wal.")
    page.click("Delete")
    page.shows("Deleted snapshot db@monday")
    assert not volume(host, "wal").snapshots
