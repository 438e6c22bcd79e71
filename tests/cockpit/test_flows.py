"""What people do on the page, from the first sign of something to its end."""

from collections.abc import Callable, Coroutine
from typing import Any

from tests.cockpit.conftest import Show
from vastskyd.manager.state.context import DEAD_S
from vastskyd.model import requests, views
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.live.cluster import LiveCluster
from vastskyd.simulator.live.hardware import add_disk
from vastskyd.simulator.live.host import SimulatedHost
from vastskyd.simulator.live.loop import fast_forward


def create(name: str, attached: str = "") -> Callable[[LiveCluster], Coroutine[Any, Any, None]]:
    """Returns what creates a volume with two copies, and attaches it."""

    async def act(cluster: LiveCluster) -> None:
        await cluster.run_job(requests.CreateVolume(name=name, size_bytes=40 * MIB, copies=2))
        if attached:
            await cluster.run_job(requests.AttachVolume(volume=name, head=NodeId(attached)))

    return act


async def places_of(cluster: LiveCluster, volume: str) -> list[str]:
    """Returns the disks that its copies are on."""
    (view,) = (await cluster.ask(requests.ListVolumes(volume=volume), views.VolumeList)).volumes
    (segment, *_) = view.segments
    return [f"{leg.node}:{leg.disk_path}" for leg in segment.legs if leg.state == "in-sync"]


def test_one_host_becomes_a_cluster_with_a_volume(single: SimulatedHost, show: Show) -> None:
    page = show(single).go()
    page.click("Begin with this host")
    page.shows("Other hosts will reach it at 10.0.0.1")
    page.fill("Name of the cluster", "attic")
    page.shows("vastskyctl cluster init --single --name attic")
    page.press("Enter")
    page.shows("Cluster attic", "New disks")
    disk = "host1:/dev/disk/by-id/host1-"
    page.click(f"Enrol {disk}0")
    page.shows(f"vastskyctl disk enrol {disk}0")
    page.click("Enrol")
    page.shows(f"Disk {disk}0 is enrolled")
    page.find("tr", "in use")  # the list is refreshed after the notice
    page.click("Enrol several")
    page.shows(f"vastskyctl disk enrol {disk}1 {disk}2")
    page.click("Enrol")
    page.hides("New disks", css="main")
    page.click("Overview")
    page.shows("All is well", "Next step: a volume")
    page.click("Create volume")
    page.fill("Name", "data")
    page.fill("Size", "100M")
    page.shows("There is room for it.", "vastskyctl volume create data 100M")
    page.press("Enter")
    page.shows("Volume data was created", "no host")
    page.click("Attach")
    page.shows("vastskyctl volume attach data host1")
    page.click("Attach")
    page.shows("Volume data is attached to host1", "/dev/vastsky/data", "redundant")
    assert single.do(lambda cluster: cluster.world.hosts["host1"].has_volume("data"))


def test_a_host_dies_and_its_volume_goes_on_elsewhere(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host3"))
    page = show(host).go()
    page.shows("All is well")
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    page.shows("need attention", "node host3 is unreachable", "volume web is unknown")
    page.click("Volumes")
    page.click("Not well")
    page.shows("unknown")
    page.click("web")
    page.click("Fail over")
    page.shows("taken from host3 at once", "vastskyctl volume failover web host1")
    page.click("Fail over")
    page.shows("Volume web is attached to host1")
    host.do(lambda cluster: cluster.power_on("host3"))
    page.click("Overview")
    page.shows("All is well")


def test_a_new_disk_is_wiped_only_if_one_says_so(host: SimulatedHost, show: Show) -> None:
    host.do(lambda cluster: add_disk(cluster, "host2", found='ext4 filesystem "photos"'))
    page = show(host).go()
    page.shows("1 more can be enrolled")
    page.click("Disks")
    page.click("Enrol host2:/dev/disk/by-id/host2-2")
    page.shows('ext4 filesystem "photos"')
    page.click("Enrol")
    page.find("[role=alert]", "photos")
    page.click("Destroy what is on it", css="label")
    page.shows("vastskyctl disk enrol host2:/dev/disk/by-id/host2-2 --wipe")
    page.click("Enrol")
    page.shows("Disk host2:/dev/disk/by-id/host2-2 is enrolled")


def test_a_disk_is_retired(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    (disk, *_) = host.do(lambda cluster: places_of(cluster, "web"))
    page = show(host).go("disks")
    page.click(f"Retire {disk}")
    page.shows("The data of 1 volume moves to other disks first", f"vastskyctl disk retire {disk}")
    page.click("Retire")
    page.shows(f"Disk {disk} is retired")
    page.find("tr", "new")
    assert disk not in host.do(lambda cluster: places_of(cluster, "web"))


def test_a_volume_is_changed(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host1"))
    page = show(host).go("volumes/web")
    page.click("Grow")
    page.fill("New size", "10M")
    page.shows("That is not more than it has")
    page.fill("New size", "80M")
    page.click("Grow")
    page.shows("Volume web has 80.0 MiB now")
    page.click("Standby hosts")
    page.click("host3", css="label")
    page.click("host2", css="label")
    page.shows("In this order: host3, host2", "--standby host3 --standby host2")
    page.click("Set")
    page.shows("The standby hosts of volume web are set")
    page.click("Change copies")
    page.field("Copies").type("3")
    page.shows("vastskyctl volume set web --copies 3")
    page.click("Change")
    page.shows("3 copies")
    page.click("Rename")
    page.fill("New name", "www")
    page.click("Rename")
    page.shows("Volume www", "/dev/vastsky/www")
    page.until("it has three copies", lambda: len(host.do(lambda c: places_of(c, "www"))) == 3)
    page.click("Scrub")
    page.click("Scrub")
    page.shows("Scrubbed")
    page.click("Clone")
    page.fill("Name of the new volume", "twin")
    page.click("Clone")
    page.shows("Volume twin")


def test_a_volume_is_rolled_back_and_deleted(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host1"))
    page = show(host).go("volumes/web")
    page.click("Make snapshot")
    page.fill("Name", "monday")
    page.click("Make snapshot")
    page.click("Attach: monday")
    page.shows("vastskyctl volume attach web@monday")
    page.click("Attach")
    page.shows("/dev/vastsky/web@monday")
    page.click("Detach: monday")
    page.click("Detach")
    page.shows("Snapshot web@monday is detached")
    page.click("Schedule")
    page.field("Make one").type("every day")
    page.fill("How many are kept", "7")
    page.shows("vastskyctl volume set web --snapshot-every 1d --keep 7")
    page.click("Set")
    page.shows("One is made every 1d; the last 7 of these are kept.")
    page.click("Detach", css=".head button")
    page.click("Detach")
    page.shows("no host")
    page.click("Roll back: monday")
    page.shows("vastskyctl volume rollback web@monday")
    page.click("Roll back")
    page.shows("before-monday")
    page.click("Delete: before-monday")
    page.click("Delete")
    page.hides("before-monday", css="table")
    page.click("Delete", css=".head button")
    page.shows("All data on it is lost, and so")
    assert page.find("dialog .danger").text == "Delete"
    page.fill("type its name", "web")
    page.click("Delete")
    page.shows("Volume web was deleted", "There are no volumes yet.")


def test_hosts_come_and_go(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("hosts")
    page.click("Add a host")
    page.click("Its disks can be used", css="label")
    page.shows("vastskyctl cluster token --role head")
    page.click("Make a token")
    page.find("dialog pre", "vastskyctl join")
    page.click("Close")
    page.click("Remove host3")
    page.find("[role=alert]", "disk")
    page.press("Escape")
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    page.shows("unreachable")
    host.do(lambda _: fast_forward(DEAD_S + 5))
    page.click("Remove host3")
    page.fill("type its name", "host3")
    page.click("Remove")
    page.shows("Host host3 was removed")


def test_three_hosts_become_managers(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("hosts")
    page.click("Managers")
    page.shows("vastskyctl cluster set --manager host1")
    page.click("host2", css="label")
    page.shows("Choose one, three or five.")
    page.click("host3", css="label")
    page.shows("vastskyctl cluster set --manager host1 --manager host2 --manager host3")
    page.click("Choose")
    page.shows("The managers are host1, host2, host3")
    assert len(host.do(managers)) == 3


async def managers(cluster: LiveCluster) -> tuple[str, ...]:
    return (await cluster.ask(requests.ShowStatus(), views.ClusterStatus)).managers


def test_a_host_is_switched_off_for_a_while(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    page = show(host).go("hosts")
    page.click("Maintain host3")
    page.shows("vastskyctl node maintain host3 --for 2h")
    page.click("Maintain")
    page.find("button", "Resume")
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    page.click("Overview")
    page.shows("Nothing has to be done", "host3")
    host.do(lambda cluster: cluster.power_on("host3"))
    page.click("Hosts")
    page.click("Resume host3")
    page.click("Resume")
    page.shows("The maintenance of host host3 has ended")


def test_volumes_are_searched(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host2"))
    host.do(create("mail"))
    page = show(host).go("volumes")
    page.shows("mail", "Detached 1")
    page.fill("Name contains", "WE")
    page.hides("mail", css="table")
    page.shows("All 1", "Detached 0")
    assert page.run("return document.activeElement.id") == "match"
    page.click("Detached")
    page.shows("No volume is like this.")


def test_what_is_refused_is_said_with_what_was_typed(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    page = show(host).go("volumes")
    page.click("Create volume")
    page.fill("Name", "web")
    page.fill("Size", "5T")
    page.shows("the largest that fits now")
    page.fill("Size", "20M")
    page.shows("There is room for it.")
    page.click("Create")
    page.find("[role=alert]", "web")
    page.shows("take another name")
    assert page.run("return document.querySelector('#field-size').value") == "20M"
    page.fill("Name", "web2")
    page.hides("take another name")
    page.press("Enter")
    page.shows("Volume web2 was created")


def test_vastskyd_is_away_for_a_while(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host1"))
    shown = show(host)
    page = shown.go("volumes")
    page.shows("redundant")
    shown.stage.service.stop()
    page.shows("vastskyd does not answer on this host", "redundant")
    shown.stage.service.start()
    page.hides("vastskyd does not answer on this host")
    host.do(lambda cluster: cluster.world.kill_daemon("host1", 3600))
    page.shows("The cluster's manager does not answer")
    host.do(lambda cluster: cluster.world.start_again("host1"))
    page.hides("The cluster's manager does not answer")
