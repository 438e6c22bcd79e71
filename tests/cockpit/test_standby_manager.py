"""The console sets a standby manager, shows it, and lets it take over."""

from collections.abc import Iterator

import pytest

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import SPEED, Show
from tests.cockpit.flow_fixtures import create
from vastskyd.model.api import requests
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.ids import NodeId
from vastskyd.simulator.live import hardware
from vastskyd.simulator.live.cluster import shape_of
from vastskyd.simulator.live.host import SimulatedHost

pytestmark = pytest.mark.long


@pytest.fixture
def two() -> Iterator[SimulatedHost]:
    with SimulatedHost(shape_of("2"), speed=SPEED).running() as there:
        yield there
        there.do(lambda cluster: cluster.world.check())


def test_from_the_set_up_to_a_takeover(two: SimulatedHost, show: Show) -> None:
    two.do(create("web", attached="host2"))
    page = show(two).go()
    page.click("Without a third host, set a standby manager.")
    page.click("Change: Standby manager")
    assert_command(page, "cluster set --standby-manager host2")
    page.click("Save", css="dialog button")
    page.shows("Its copy of the records is synchronized", "a takeover must be confirmed")

    device = FenceDevice(agent="fence_apc", options={"plug": "host2"})
    request = requests.SetFenceDevices(node=NodeId("host2"), devices=(device,))
    two.do(lambda cluster: cluster.ask(request, requests.Done))
    page.click("Hosts", css="nav a")
    page.find("tr", "Standby manager. Its copy of the records is synchronized.")
    page.find("td", "fence_apc (untested)")

    two.do(lambda cluster: hardware.execute(cluster, ["poweroff", "host1"]))
    page.shows("The manager is unreachable", "writes are blocked until it returns or this host")
    page.click("Take over")
    page.shows("host1 last answered at", "Volumes at risk: web.", "Has host1 been off since then?")
    assert_command(page, "cluster take-over")
    page.click("Take over", css="dialog button")
    page.find("dialog .invalid", "Select this to continue.")
    page.field("Yes, I have checked that").click()
    page.click("Take over", css="dialog button")
    page.shows("host2 is the manager")
    page.hides("The manager is unreachable")

    page.click("Cluster settings")
    page.click("Change: Standby manager")
    page.field("Host").type("None")
    assert_command(page, "cluster set --no-standby-manager")
    page.click("Save", css="dialog button")
    page.shows("For a cluster with two heads and no tiebreaker.")
