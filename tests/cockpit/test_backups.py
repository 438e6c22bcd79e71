"""The pages of backups, against a simulated cluster."""

import pytest
from msgspec.structs import replace

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import create
from tests.cockpit.scripted_cluster import ScriptedCluster
from tests.dbus.fake_backups import FIRST, UNREADABLE
from vastskyd.model.api import requests, views
from vastskyd.model.backup_access import BackupCredentials
from vastskyd.model.errors import NoSpaceError, UnreachableError
from vastskyd.simulator.live.host import SimulatedHost

pytestmark = pytest.mark.long


def volume(host: SimulatedHost, name: str) -> views.VolumeView:
    request = requests.ListVolumes(volume=name)
    return host.do(lambda cluster: cluster.ask(request, views.VolumeList)).volumes[0]


def test_from_a_new_target_to_a_restored_volume(host: SimulatedHost, show: Show) -> None:
    host.do(create("data", attached="host1"))
    page = show(host).go("backups")
    page.click("Add target")
    page.fill("Name", "nas")
    page.fill("Location", "/mnt/nas")
    password = page.find("dialog .credentials code").text
    page.click("Add")
    page.find("dialog .invalid", "Select this to continue.")
    page.field("I have stored this password").click()
    assert_command(page, "backup target add nas /mnt/nas")
    page.click("Add")
    page.click("Back up now")
    target = host.do(lambda cluster: cluster.world.backup_targets["/mnt/nas"])
    assert target.password == password
    assert password not in page.text()
    page.fill("Volume", "data")
    assert_command(page, "backup create data --to nas")
    page.click("Back up")
    page.find("table[aria-label=Volumes] td", "Backed up")

    page.click("Show backups")
    name = volume(host, "data").backups[0].last_backup
    page.click("Verify: data")
    assert_command(page, "backup verify data --from nas")
    page.click("Verify")
    page.find("td[data-label=Verified] time")
    page.click(f"Restore: {name}")
    page.fill("Name of the new volume", "data")
    page.find("[role=alert]", "a volume data already")
    page.fill("Name of the new volume", "restored")
    assert_command(page, f"backup restore {name} restored --from nas")
    page.click("Restore")
    page.click(f"Delete: {name}")
    page.until("it is restored", lambda: volume(host, "restored").state == "available")
    assert_command(page, f"backup delete {name} --from nas")
    page.click("Delete")
    page.shows("No backups yet")
    assert target.backups == []

    page.click("Remove")
    assert_command(page, "backup target remove nas --force")
    page.click("Remove")
    page.shows("Add a folder, an S3 bucket")


def test_schedule_and_failure_on_the_volume_page(host: SimulatedHost, show: Show) -> None:
    host.do(create("data", attached="host1"))
    add = requests.AddBackupTarget(name="nas", url="/mnt/nas", password="secret")
    host.do(lambda cluster: cluster.run_job(add))
    page = show(host).go("volumes/data")
    zone = page.run("return Intl.DateTimeFormat().resolvedOptions().timeZone")
    page.click("Add schedule")
    page.fill("Time of day", "25:00")
    page.shows("Enter a time such as 02:00")
    page.fill("Time of day", "3:30 am")
    page.fill("Weekly", "0")
    assert_command(
        page,
        f"backup schedule data --to nas --every 1d --at 03:30 --time-zone {zone} --keep-daily 7"
        " --keep-monthly 6",
    )
    page.click("Save")
    page.shows(f"Daily (03:30 {zone})", "Keeps 7 daily, 6 monthly")
    page.click("Add schedule")
    page.find("[role=alert]", "already has a schedule for nas")
    page.click("Cancel")
    (status,) = volume(host, "data").backups
    assert (status.at, status.keep_daily, status.keep_weekly) == ("03:30", 7, 0)

    target = host.do(lambda cluster: cluster.world.backup_targets["/mnt/nas"])
    target.error = NoSpaceError("<i>nas</i> is full")
    host.do(lambda cluster: cluster.ask(requests.CreateBackup(volume="data"), requests.JobStarted))
    page.find("table[aria-label=Backups] td", "<i>nas</i> is full")
    page.click("Schedule: data to nas")
    page.field("Frequency").type("No schedule")
    assert_command(page, "backup schedule data --to nas --off")
    page.click("Save")
    page.shows("Not backed up")


def test_credentials_reach_the_daemon_but_not_the_command(show: Show) -> None:
    cluster = ScriptedCluster()
    page = show(cluster).go("backups/nas")
    page.click("Change")
    page.field("Type").type("S3")
    page.fill("Location", "s3:https://s3.example.com/b")
    page.fill("Access key ID", "ID")
    page.fill("Secret access key", "secret-key ")
    page.fill("CA certificate", "line one\nline two")
    page.fill("Password", "secret-word")
    page.fill("Repeat the password", "secret-word")
    assert_command(
        page,
        "backup target add nas s3:https://s3.example.com/b --s3-access-key ID --ca-file FILE"
        " --replace",
    )
    credentials = BackupCredentials(
        s3_access_key="ID", s3_secret_key="secret-key", ca_certificate="line one\nline two\n"
    )
    wanted = requests.AddBackupTarget(
        name="nas", url="s3:https://s3.example.com/b", password="secret-word",
        credentials=credentials, replace=True, dry_run=True,
    )  # fmt: skip
    sent = (requests.AddBackupTarget,)
    page.until(
        "it is checked",
        lambda: wanted in [replace(r, asked_by="") for r in cluster.received if type(r) in sent],
    )


def test_the_target_is_read_on_request_and_in_steps(show: Show) -> None:
    cluster = ScriptedCluster()
    cluster.backups = tuple(replace(FIRST, name=f"data@{n:04}", id=f"{n:04}") for n in range(700))
    cluster.unreadable = (UNREADABLE,)
    page = show(cluster).go("backups/nas")
    page.shows("data@0599", "Show more")

    def count(kind: type) -> int:
        return sum(type(each) is kind for each in cluster.received)

    before = count(requests.ListBackupTargets)
    page.run("return import('./store.js').then(module => module.refresh())")
    page.until("the page is refreshed", lambda: count(requests.ListBackupTargets) > before)
    page.click("Show more")
    page.shows("data@0699", "data@0000", "backups of volume mail could not be read", "is damaged")
    assert count(requests.ListBackups) == 4
    cluster.refusals["nas"] = UnreachableError("the NAS does not answer")
    page.click("Reload backups")
    page.shows("The backups could not be read", "NAS does not answer", "Backup target nas")


def test_standby_volume_and_bulk_schedule(host: SimulatedHost, show: Show) -> None:
    host.do(create("data", attached="host1"))
    target = requests.AddBackupTarget(name="nas", url="/mnt/nas", password="x")
    host.do(lambda cluster: cluster.run_job(target))
    host.do(lambda cluster: cluster.run_job(requests.CreateBackup(volume="data")))
    console = show(host)
    page = console.go("backups/nas")
    page.click("Create standby: data")
    page.fill("Name of the new volume", "copy")
    assert_command(page, "backup restore data copy --from nas --standby --every 1h")
    page.click("Create")
    page.await_closed_dialog()
    console.go("backups")
    page.click("Update: copy")
    assert_command(page, "backup update copy")
    page.click("Update")
    page.await_closed_dialog()
    console.go("volumes/copy")
    page.shows("Data from")
    page.click("Promote: copy")
    assert_command(page, "volume promote copy")
    page.click("Promote")
    page.shows("Not backed up")

    console.go("volumes")
    page.find("thead [type=checkbox]").click()
    page.click("Schedule backups")
    page.field("Frequency").type("Weekly")
    page.field("Weekday").type("Sunday")
    page.click("Schedule backups")
    page.until("both have it", lambda: weekdays(host) == ["Sun", "Sun"])


def weekdays(host: SimulatedHost) -> list[str]:
    return [each.weekday for name in ("data", "copy") for each in volume(host, name).backups]
