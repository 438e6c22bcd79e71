"""The page of services, against a simulated cluster."""

import pytest

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import ask, create, volume
from vastskyd.model.api import requests
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.live.host import SimulatedHost

pytestmark = pytest.mark.long

NAMES = "tbody th > div > a"


def test_setting_up_and_finding_services(host: SimulatedHost, show: Show) -> None:
    for name in ("db", "wal"):
        host.do(create(name))
    ask(
        host,
        requests.SetFollow(volume="wal", main="db"),
        requests.ServeMount(volume="wal", mkfs=True, address="10.0.0.53/24", host_network=True),
        requests.CreateShare(name="docs", size_bytes=40 * MIB, address="10.0.0.50/24", smb=True),
    )
    page = show(host).go()
    page.click("Services", css="nav a")
    page.click("Set up a service")
    page.texts("#field-volume option", ["Choose…", "db"])
    page.field("Volume").type("db")
    page.shows("It is not attached.")
    page.fill("Units", "my-db.service")
    page.click("Use the host's network", css="label")
    page.click("Save")
    page.find("#field-file_system[aria-invalid]:focus").type("Create")
    assert_command(page, "volume serve db --mount --unit my-db.service --mkfs --host-network")
    page.click("Save")
    page.click("Attach: db")
    page.click("Attach", css="dialog button")
    page.find("tr", "dbMount + walServing")
    for text, found in (("MY-db", "db"), ("0.0.50", "docs"), ("0.0.53", "db"), ("share", "docs")):
        page.fill("Search", text)
        page.texts(NAMES, [found])
    page.click("docs")
    page.shows("Share docs")


def test_a_file_system_can_be_created_later(host: SimulatedHost, show: Show) -> None:
    host.do(create("db"))
    ask(host, requests.ServeMount(volume="db"))
    page = show(host).go("volumes/db")
    page.click("Settings")
    page.field("File system").type("Create")
    assert_command(page, "volume serve db --mount --mkfs")
    page.click("Save")
    page.await_closed_dialog()
    assert host.do(lambda c: c.members["host1"].manager.records.volume("db").serving.mount.create)


def test_a_move_avoids_a_host_in_maintenance(host: SimulatedHost, show: Show) -> None:
    host.do(create("db", attached="host1"))
    ask(
        host,
        requests.SetStandby(volume="db", heads=(NodeId("host2"), NodeId("host3"))),
        requests.ServeMount(volume="db", mkfs=True),
        requests.MaintainNode(node=NodeId("host2")),
    )
    page = show(host).go("volumes/db")
    page.shows("Serving")
    page.click("Fail over")
    page.texts("dialog option", ["host2 (in maintenance)", "host3"])
    assert_command(page, "volume failover db host3")
    page.shows("Move stops it cleanly")
    page.click("Cancel")
    page.click("Move")
    assert_command(page, "volume move db host3")
    page.click("Move")
    page.shows("Move service db (done)")
    assert volume(host, "db").head == "host3"


def leave_home(host: SimulatedHost, *names: str) -> None:
    """Serves the volumes on host2, whose maintenance then moves them to host1."""
    for name in names:
        host.do(create(name, attached="host2"))
        ask(
            host,
            requests.SetStandby(volume=name, heads=(NodeId("host1"), NodeId("host2"))),
            requests.ServeMount(volume=name, mkfs=True, units=(f"{name}.service",)),
        )
    ask(host, requests.MaintainNode(node=NodeId("host2")))


def test_services_show_why_they_moved_and_return_home(host: SimulatedHost, show: Show) -> None:
    names = ("a", "b", "c", "d")
    leave_home(host, *names)
    page = show(host).go("services")
    page.find("td[data-label=Host]", volume(host, "a").move_cause or "a cause")
    page.find("td[data-label=Home]", "host2Failback off Away: host2 is in maintenance")
    page.click_blocked("Move home: a")
    page.find("dialog", "host2 is in maintenance")
    page.click("Close")

    ask(host, requests.ResumeNode(node=NodeId("host2")))
    page.click("Move home: a")
    assert_command(page, "volume move --home a")
    page.click("Move home")
    page.shows("Move service a home (done)")

    ask(host, requests.SetPaused(volume="c", paused=True))
    page.find("td", "Paused")
    page.click("Move all home")
    page.texts(
        "dialog li",
        ["b: host1 → host2", "c: stays on host1 (it is paused)", "d: host1 → host2"],
    )
    assert_command(page, "volume move --home b d")
    page.click("Move home")
    page.shows("Move service d home (done)")
    assert [volume(host, name).head for name in names] == ["host2", "host2", "host1", "host2"]


def test_failback_and_a_new_home(host: SimulatedHost, show: Show) -> None:
    leave_home(host, "db")
    page = show(host).go("services")
    page.click("Failback off: db")
    page.click("Return to the home automatically", css="label")
    assert_command(page, "volume set db --failback")
    page.click("Save")
    page.find("td", "Failback on")
    page.click("db", css="th a")
    page.find("dl div", "FailbackOn")
    page.click("Make host1 the home")
    assert_command(page, "volume move db host1")
    page.click("Save")
    page.find("dl div", "Homehost1")
    now = volume(host, "db")
    assert (now.head, now.home, now.failback) == ("host1", "host1", True)


def test_pause_and_resume(host: SimulatedHost, show: Show) -> None:
    host.do(create("db", attached="host1"))
    ask(host, requests.ServeMount(volume="db", mkfs=True, units=("db.service",)))
    page = show(host).go("services")
    page.click("Pause: db")
    assert_command(page, "volume serve db --pause")
    page.click("Pause")
    page.texts("td[data-label=State]", ["Paused"])
    page.texts("td .actions button", ["Resume"])
    assert volume(host, "db").service.paused
    page.click("Overview")
    page.texts("[aria-label='Served volumes'] li", ["Paused 1"])
    page.click("Resume service db")
    assert_command(page, "volume serve db --resume")
    page.click("Resume")
    page.texts("[aria-label='Served volumes'] li", ["Serving 1"])
    assert not volume(host, "db").service.paused
