"""Policies and protection on the page, against a simulated cluster."""

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import MORE, create
from vastskyd.simulator.live.host import SimulatedHost


def test_policy_protects_a_new_volume(host: SimulatedHost, show: Show) -> None:
    shown = show(host)
    page = shown.go("policies")
    page.click("Create policy")
    page.fill("Name", "all")
    for label, choice in (("Snapshots", "Daily"), ("Failover", "On"), ("Protection", "On")):
        page.field(label).type(choice)
    assert_command(page, "policy create all --snapshot-every 1d --keep 24 --standby any --protect")
    page.click("Create")
    page.shows("Saved policy all", "All volumes", "Daily, keeping the last 24")
    host.do(create("data"))
    page = shown.go("volumes/data")
    page.shows("Protected against deletion", "Any suitable host", "Protection: policy all")
    page.click(*MORE)
    page.click("Remove protection")
    assert_command(page, "volume set data --no-protect")
    page.click("Remove protection", "dialog button")
    page.hides("Protection: policy all")
    shown.go().shows("1 volume has no backup.")
