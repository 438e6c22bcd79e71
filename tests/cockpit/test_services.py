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
    page.fill("Units", "pg.service")
    page.click("Use the host's network", css="label")
    page.click("Save")
    page.find("#field-file_system[aria-invalid]:focus").type("Create")
    assert_command(page, "volume serve db --mount --unit pg.service --mkfs --host-network")
    page.click("Save")
    page.click("Attach: db")
    page.click("Attach")
    page.find("tr", "dbMount + walServing")
    for text, found in (("PG.serv", "db"), ("0.0.50", "docs"), ("0.0.53", "db"), ("share", "docs")):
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
