"""During an outage the page shows what is true, and offers only what can work."""

import pytest

from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import create
from vastskyd.manager.state.context import DEAD_S
from vastskyd.model.api import requests, views
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator.live import hardware
from vastskyd.simulator.live.host import SimulatedHost
from vastskyd.simulator.live.loop import fast_forward

pytestmark = pytest.mark.long


def test_a_host_and_then_the_manager_fail(host: SimulatedHost, show: Show) -> None:
    where = {"copies": 3, "head": "host1"}
    for request in (
        requests.CreateVolume(name="only", size_bytes=16 * MIB, copies=1, near="host3"),
        requests.CreateShare(
            name="docs", size_bytes=40 * MIB, address="10.0.0.50/24", smb=True, **where
        ),
        requests.CreateStore(name="media", size_bytes=GIB, address="10.0.0.51/24", **where),
    ):
        host.do(lambda cluster, request=request: cluster.run_job(request))
    host.do(create("web", attached="host3"))
    page = show(host).go()
    page.texts("[aria-label=Shares] li", ["Serving 1"])
    page.shows("IOPS on 4 volumes")
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    host.do(lambda _: fast_forward(DEAD_S + 8))
    host.do(lambda cluster: cluster.ask(requests.FailNode(node=NodeId("host3")), requests.Done))
    page.shows("Start host3", "The state of volume web is unknown: its host host3")
    page.texts("[aria-label='Object stores'] li", ["Degraded 1"])
    page.click("Fail over volume web")
    page.click("Fail over", css="dialog button")
    page.hides("The state of volume web")
    assert "Remove host" not in page.text()
    page.click("Show host")
    page.find("button[aria-disabled][title*=only]", "Remove")
    for section, name in (("Shares", "docs"), ("Object stores", "media")):
        page.click(section)
        page.find("td", "Degraded")
        page.click(name, css="th a")
        page.find(".banner h2", "Degraded")
    page.click("Overview")
    page.shows("Start host3")
    host.do(lambda cluster: cluster.world.kill_daemon("host1", 3600))
    page.find(".stale .tile")
    page.hides("need attention")


def test_refused_actions_are_disabled(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    found = host.do(lambda cluster: cluster.ask(requests.ListVolumes(), views.VolumeList))
    page = show(host).go(f"volumes/{found.volumes[0].id}")
    page.texts("main button[aria-disabled]", ["Scrub", "Share over NFS or SMB"])
    for request in (
        requests.CreateSnapshot(volume="web", name="monday"),
        requests.DeleteVolume(volume="web", when_unused=True),
    ):
        host.do(lambda cluster, request=request: cluster.run_job(request))
    offered = ["Delete", "Change redundancy", "Clone", "Delete"]
    page.texts("main .actions button:not([aria-disabled])", offered)
    page.click_blocked("Create snapshot")
    page.find("dialog p", "was deleted")
    page.click("Close")
    page.await_closed_dialog()


def test_failing_and_missing_disks(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host1"))
    host.do(lambda cluster: cluster.run_job(requests.SetCopies(volume="web", copies=3)))
    host.do(lambda cluster: hardware.fail_disk(cluster, "host2-1"))
    page = show(host).go()
    page.find("button", "Retire disk")
    host.do(lambda cluster: hardware.pull_disk(cluster, "host3-0"))
    host.do(lambda _: fast_forward(DEAD_S))
    host.do(lambda cluster: cluster.run_job(requests.SetCopies(volume="web", copies=2)))
    page.click("Disks")
    page.fill("Search", "HOST3-0 ")
    page.texts("tbody th", ["/dev/disk/by-id/host3-0"])
    page.click("host3-0", css="th a")
    page.shows("Missing", "Last known: Passed")
    assert "wiping" not in page.text()
    page.click("Events")
    page.fill("Search", "disk-missing")
    page.hides("enrolled")
    page.find(".events li", "host3-0")
