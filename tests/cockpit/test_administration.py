"""The load, the settings, the support bundle, and the actions during an outage."""

import base64
import io
import tarfile

import pytest

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import create
from vastskyd.manager.state.context import DEAD_S
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests, views
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator.live import hardware
from vastskyd.simulator.live.host import SimulatedHost
from vastskyd.simulator.live.loop import fast_forward

pytestmark = pytest.mark.long

SAVE = ("Save", "dialog button")


def node(host: SimulatedHost, name: str) -> views.NodeView:
    request = requests.ListNodes(node=name)
    return host.do(lambda cluster: cluster.ask(request, views.NodeList)).nodes[0]


def test_the_busiest_volume_is_found(host: SimulatedHost, show: Show) -> None:
    for name, head in (("calm", "host1"), ("lost", "host3"), ("noisy", "host2")):
        host.do(create(name, attached=head))
    labels = requests.SetLabels(volume="noisy", add=("env=prod",), remove=())
    host.do(lambda cluster: cluster.ask(labels, requests.Done))
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    host.do(lambda cluster: hardware.start_load(cluster, "noisy"))
    page = show(host).go("load")
    page.texts("[aria-label='Load by volume'] tbody th", ["noisy", "calm"])
    page.find(".banner li", "host3")
    page.find("[aria-label='Disk load by host'] tr:last-child td", "Unknown")
    page.click("Volumes")
    page.click("IOPS")
    page.texts("tbody th a", ["noisy", "calm", "lost"])
    page.texts("tbody tr:not(:first-child) [data-label=IOPS]", ["0", "Unknown"])
    page.texts("tbody tr:first-child :is(.labels, [data-label=Used])", ["env=prod", "40.0 MiB"])


def test_settings_racks_roles_and_the_bundle(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("settings")
    for title, choice, options in (
        ("Failure domain", "Disk", "--failure-domain disk"),
        ("Default number of copies", "3", "--default-copies 3"),
        ("Default cache mode", "write-back", "--default-cache write-back"),
        ("Trust storage hosts", "Yes", "--trust-storage-hosts"),
    ):
        page.click(f"Change: {title}")
        page.field("Value").type(choice)
        assert_command(page, f"cluster set {options}")
        page.click(*SAVE)
        page.hides("Equivalent command")
    page.texts("tr:nth-child(-n+6) .word", ["Disk", "3", "write-back", "NBD", "No", "Yes"])

    page.run("URL.createObjectURL = blob => { window.saved = blob; return 'javascript:void 0'; };")
    page.run("HTMLAnchorElement.prototype.click = function () { window.savedAs = this.download; };")
    page.click("Create support bundle")
    page.click("Download", "dialog button")
    assert page.wait("a download", "return window.savedAs;").startswith("vastsky-report-host1-")
    encode = (
        "return saved.arrayBuffer().then(all => btoa(String.fromCharCode(...new Uint8Array(all))))"
    )
    with tarfile.open(fileobj=io.BytesIO(base64.b64decode(page.run(encode)))) as archive:
        assert any(name.endswith("/status.json") for name in archive.getnames())

    page.run("delete HTMLAnchorElement.prototype.click; location.hash = '#/hosts/host2';")
    page.click("Rack and roles")
    page.fill("Rack (optional)", "b")
    page.field("Storage role: provides disks").click()
    page.find("dialog .error", "retire its disks")
    page.field("Storage role: provides disks").click()
    page.field("Head role: attaches volumes").click()
    assert_command(page, "node set host2 --rack b --role storage")
    page.click(*SAVE)
    page.shows("Rack and roles of host host2 (done)")
    assert (node(host, "host2").rack, node(host, "host2").roles) == ("b", ("storage",))


def test_services_that_are_down_offer_a_failover(host: SimulatedHost, show: Show) -> None:
    where = {"head": "host2", "standby": ()}
    for request in (
        requests.CreateShare(
            name="docs", size_bytes=40 * MIB, address="10.0.0.50/24", smb=True, **where
        ),
        requests.CreateStore(name="media", size_bytes=GIB, address="10.0.0.51/24", **where),
    ):
        host.do(lambda cluster, request=request: cluster.run_job(request))
    page = show(host).go("shares/docs")
    page.shows("Serving")
    assert "Fail over" not in page.text()
    host.do(lambda cluster: cluster.world.power_cut("host2"))
    host.do(lambda _: fast_forward(DEAD_S))
    page.click("Fail over")
    page.click("Fail over", "dialog button")
    page.shows("Volume docs attached on")
    page.click("Object stores")
    page.click("media", css="th a")
    page.click("Fail over: media-index")
    page.click("Fail over", "dialog button")
    page.shows("Volume media-index attached on")


def test_a_rebuild_is_postponed_until_the_host_returns(host: SimulatedHost, show: Show) -> None:
    host.do(lambda c: c.members["host1"].retune(Policy(rebuild_delay_s=7200.0), c.tuning))
    for name, copies in (("only", 1), ("web", 2)):
        request = requests.CreateVolume(name=name, size_bytes=16 * MIB, copies=copies, near="host2")
        host.do(lambda cluster, request=request: cluster.run_job(request))
    host.do(lambda cluster: cluster.world.power_cut("host2"))
    host.do(lambda _: fast_forward(DEAD_S))
    page = show(host).go("hosts/host2")
    page.shows("The rebuild starts in 2 hours")
    page.click("Postpone rebuild")
    page.field("Duration").type("1 day")
    assert_command(page, "node maintain host2 --for 1d --until-online --force")
    page.click("Postpone rebuild", "dialog button")
    page.shows("its rebuild is postponed", "End maintenance")
    page.hides("Postpone rebuild")
    page.shows("The rebuild starts in 24 hours")
    host.do(lambda cluster: cluster.power_on("host2"))
    page.shows("Start maintenance")
