"""Groups, mount points and mount options, against a simulated cluster."""

import pytest

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import ACCESS, MORE, create
from vastskyd.model.api import requests, views
from vastskyd.simulator.live.host import SimulatedHost

pytestmark = pytest.mark.long


def test_creating_and_leaving_a_group(host: SimulatedHost, show: Show) -> None:
    host.do(create("db"))
    page = show(host).go("volumes")
    page.click("Create volume")
    page.fill("Name", "wal")
    page.fill("Size", "40M")
    page.fill("Main volume", "db")
    page.hides("Standby hosts", css="dialog")
    assert_command(page, "volume create wal 40M --follow db")
    page.click("Create")
    page.find("dl div", "Followsdb")
    page.click("db", css="dl a")
    page.find("dl div", "Followerswal")
    page.click("wal", css="dl a")
    page.find("dl div", "Followsdb")
    page.click(*MORE)
    page.click("Follow", css="button")
    page.fill("Main volume", "wal")
    page.find("[role=alert]", "cannot follow itself")
    page.fill("Main volume", " ")
    assert_command(page, "volume set wal --no-follow")
    page.click("Save")
    page.hides("Follows", css="dl")


def test_deleting_a_whole_group(host: SimulatedHost, show: Show) -> None:
    for name in ("db", "wal"):
        host.do(create(name))
    host.do(lambda cluster: cluster.ask(requests.SetFollow(volume="wal", main="db"), requests.Done))
    page = show(host).go("volumes")
    page.texts("tbody th", ["db main volume", "wal follows db"])
    page.click("Select all", css="input")
    page.click("Delete")
    page.fill("to confirm", "2 volumes")
    page.click("Delete")
    page.shows("No volumes yet.")


def test_a_protected_main_volume_keeps_its_followers(host: SimulatedHost, show: Show) -> None:
    for name in ("db", "wal"):
        host.do(create(name))
    for request in (
        requests.SetFollow(volume="wal", main="db"),
        requests.SetProtected(volume="db", protected=True),
    ):
        host.do(lambda cluster, request=request: cluster.ask(request, requests.Done))
    page = show(host).go("volumes")
    page.click("Select all", css="input")
    page.click("Delete")
    page.fill("to confirm", "2 volumes")
    page.shows("Its group cannot be deleted as a whole.")
    page.click("Delete")
    page.shows("Failed for 2 of 2 volumes")


def test_snapshots_of_a_group_and_of_one_member(host: SimulatedHost, show: Show) -> None:
    for name in ("db", "wal"):
        host.do(create(name))
    host.do(lambda cluster: cluster.run_job(requests.CreateSnapshot(volume="db", name="early")))
    host.do(lambda cluster: cluster.ask(requests.SetFollow(volume="wal", main="db"), requests.Done))
    page = show(host).go("volumes")
    page.click("Select all", css="input")
    page.click("Create snapshots")
    page.fill("Snapshot name", "both")
    page.shows("Followers are included: wal")
    assert_command(page, "snapshot create db@both")
    page.click("Create snapshots")
    page.shows("(done)", "0 selected")

    page.click("db")
    page.click("Roll back: early")
    page.find("[role=alert]", "has no snapshot of the same instant")
    page.click("Roll back only this volume", css="label")
    assert_command(page, "snapshot rollback db@early --alone")
    page.find("dialog .planned", "Roll back volume db")
    page.click("Roll back")
    page.shows("Rolled back to db@early")
    found = host.do(lambda cluster: cluster.ask(requests.ListVolumes(), views.VolumeList)).volumes
    names = [[each.name for each in volume.snapshots] for volume in found]
    assert names == [["early", "both", "before-early"], ["both"]]


def test_a_follower_fails_over_with_its_main_volume(host: SimulatedHost, show: Show) -> None:
    host.do(create("db", attached="host3"))
    host.do(create("wal", attached="host3"))
    host.do(lambda cluster: cluster.ask(requests.SetFollow(volume="wal", main="db"), requests.Done))
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    page = show(host).go()
    assert "Fail over volume db" in page.find(".problems li", "volume wal is unknown").text
    page.click("Fail over volume db")
    page.click("Fail over", css="dialog button")
    page.hides("is unknown", css=".problems")


def test_mount_point_and_options(host: SimulatedHost, show: Show) -> None:
    host.do(create("db", attached="host1"))
    page = show(host).go("volumes/db")
    page.click(*ACCESS)
    page.click("Set up")
    page.field("File system").type("Create")
    page.fill("Mount point", "/etc")
    page.find("[role=alert]", "/etc/vastsky")
    page.fill("Mount point", "/var/lib/mysql")
    page.field("noatime").click()
    options = "--mkfs --mount-point /var/lib/mysql --mount-options noatime"
    assert_command(page, f"volume serve db --mount {options}")
    page.click("Save")
    page.shows("Serving")
    page.find("dl div", "Mount point/var/lib/mysql")
    page.find("dl div", "Mount optionsnoatime")
    page.click("Settings")
    assert_command(page, "volume serve db --mount")
    page.fill("Mount point", " ")
    page.field("noatime").click()
    assert_command(page, "volume serve db --mount --mount-point '' --mount-options ''")
    page.click("Save")
    page.find("dl div", "Mount point/srv/vastsky/db")
    page.hides("noatime", css="dl")
