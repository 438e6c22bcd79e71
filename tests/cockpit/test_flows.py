"""End-to-end workflows on the page, against a simulated cluster."""

from collections.abc import Iterator
from functools import partial

import pytest

from tests.cockpit.browser import KEYS
from tests.cockpit.conftest import SPEED, Show
from tests.cockpit.flow_fixtures import ACCESS, MORE, create
from vastskyd.manager.state.context import DEAD_S
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests, views
from vastskyd.simulator.live.cluster import THREE_HOSTS, LiveCluster
from vastskyd.simulator.live.hardware import add_disk
from vastskyd.simulator.live.host import SimulatedHost
from vastskyd.simulator.live.loop import fast_forward


async def disks_of(cluster: LiveCluster, volume: str) -> list[str]:
    """Returns the disks that hold the volume's in-sync copies."""
    (view,) = (await cluster.ask(requests.ListVolumes(volume=volume), views.VolumeList)).volumes
    (segment, *_) = view.segments
    return [f"{leg.node}:{leg.disk_path}" for leg in segment.legs if leg.state == "in-sync"]


def test_first_cluster_disks_and_volume(single: SimulatedHost, show: Show) -> None:
    page = show(single).go()
    page.click("Create a cluster")
    page.shows("Other hosts will reach it at 10.0.0.1")
    page.fill("Cluster name", "attic")
    page.shows("vastskyctl cluster init --single --name attic")
    page.press("Enter")
    page.shows("Cluster attic", "New disks")
    disk = "host1:/dev/disk/by-id/host1-"
    page.click(f"Enrol: {disk}0")
    page.shows(f"vastskyctl disk enrol {disk}0")
    page.click("Enrol")
    page.shows(f"{disk}0 enrolled")
    page.find("tr", "Online")  # the list is refreshed after the notice
    page.click("Enrol several")
    page.shows(f"vastskyctl disk enrol {disk}1 {disk}2")
    page.click("Enrol")
    page.hides("New disks", css="main")
    page.click("Overview")
    page.shows("The cluster is healthy", "Next step: create a volume")
    page.click("Create volume")
    page.fill("Name", "data")
    page.fill("Size", "100M")
    page.shows("The volume fits.", "vastskyctl volume create data 100M")
    page.press("Enter")
    page.shows("Volume data created", "Not attached")
    page.click("Attach")
    page.shows("vastskyctl volume attach data host1")
    page.click("Attach")
    page.shows(
        "Volume data attached on host1", "/dev/vastsky/data", "Healthy", "Requests in flight"
    )
    assert single.do(lambda cluster: cluster.world.hosts["host1"].has_volume("data"))


def test_shared_volume_gets_a_user_and_another_head(host: SimulatedHost, show: Show) -> None:
    host.do(create("vm"))
    page = show(host).go("volumes/vm")
    page.click(*ACCESS)
    page.click("Allow several hosts")
    page.shows("vastskyctl volume set vm --shared")
    page.click("Change")
    page.shows("Several hosts can attach this volume.")
    page.click("Attach")
    page.shows("vastskyctl volume attach vm host1")
    page.click("Attach")
    page.shows("Volume vm attached on host1")
    page.click("Attach to another host")
    page.shows("mounted twice", "vastskyctl volume attach vm host2 --also")
    page.click("Attach")
    page.shows("Volume vm attached on host2")
    page.click("Move head")
    page.shows("vastskyctl volume move vm host2")
    page.click("Move")
    page.shows("Move the head of volume vm (done)")
    page.click("Detach: host1")
    page.shows("vastskyctl volume detach vm --from host1")
    page.click("Detach")
    page.shows("Volume vm detached from host1")
    hosts = host.do(lambda cluster: dict(cluster.world.hosts))
    assert [name for name, each in hosts.items() if each.has_volume("vm")] == ["host2"]


def test_manual_failover_from_a_dead_host(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host3"))
    page = show(host).go()
    page.shows("The cluster is healthy")
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    page.shows("problems need attention", "Host host3", "Show volume")
    page.click("Volumes")
    page.click("Unhealthy")
    page.shows("Unknown")
    page.click("web")
    page.shows("No current data")
    page.click("Fail over")
    page.shows("host3 is fenced immediately", "vastskyctl volume failover web host1")
    page.click("Fail over")
    page.shows("Volume web attached on host1")
    host.do(lambda cluster: cluster.power_on("host3"))
    page.click("Overview")
    page.shows("The cluster is healthy")


@pytest.mark.long
def test_forced_attach_names_the_age_of_the_older_replica(host: SimulatedHost, show: Show) -> None:
    async def strand(cluster: LiveCluster) -> None:
        await create("web", attached="host1")(cluster)
        lost, stale = sorted(each.split(":")[0] for each in await disks_of(cluster, "web"))
        cluster.world.power_cut(stale)
        await cluster.world.hosts["host1"].write("web", 0, 1)
        await cluster.run_job(requests.DetachVolume(volume="web"))
        for media in list(cluster.world.hosts[lost].media):
            cluster.world.hosts[lost].pull(media.serial)
        await fast_forward(10)
        cluster.power_on(stale)
        await fast_forward(DEAD_S)

    host.do(strand)
    page = show(host).go("volumes/web")
    page.shows("older replica", "lacks any writes since")
    page.click("Attach")
    page.find("dialog", "lacks any writes since")
    page.field("Force, even if too few legs are reachable").click()
    page.shows("vastskyctl volume attach web host1 --force")
    page.click("Attach")
    page.shows("Volume web attached on host1")


@pytest.fixture
def four_hosts() -> Iterator[SimulatedHost]:
    shape = THREE_HOSTS | {"host4": THREE_HOSTS["host3"]}
    with SimulatedHost(shape, auto_copies=False, speed=SPEED).running() as host:
        yield host


@pytest.mark.long
def test_create_widen_and_mirror_a_parity_volume(four_hosts: SimulatedHost, show: Show) -> None:
    page = show(four_hosts).go("volumes")
    page.click("Create volume")
    page.fill("Name", "archive")
    page.fill("Size", "60M")
    page.field("Redundancy").type("Double")
    page.find("[role=alert]", "Use fewer legs, or add disks or hosts.")
    page.field("Redundancy").type(KEYS["ArrowUp"])
    page.shows("The maximum with 3+1 legs is", "1 storage host may fail.")
    page.field("Legs").type("3")
    page.shows("vastskyctl volume create archive 60M --layout raid5 --legs 3")
    page.click("Create")
    page.shows("2+1 legs (raid5)", "Write journals", "60.0 MiB usable, 133.0 MiB raw")
    page.click("Change redundancy")
    page.field("Legs").type("All")
    page.shows("vastskyctl volume set archive --layout raid5 --legs auto")
    page.click("Change")
    page.shows("3+1 legs (raid5)", "A leg is added when a storage host is added.")
    page.click("Change redundancy")
    page.field("Redundancy").type("Mirrored")
    page.shows("vastskyctl volume set archive --layout raid1 --copies 2")
    page.click("Change")
    page.shows("2 copies")
    page.hides("Write journals")


def test_lost_host_is_one_problem_and_is_rebuilt_on_request(
    four_hosts: SimulatedHost, show: Show
) -> None:
    host = four_hosts
    # The delay must outlast the test, however slowly the browser runs.
    host.do(lambda c: c.members["host1"].retune(Policy(rebuild_delay_s=86400.0), c.tuning))
    names = ("a", "b", "c")
    for name in names:
        host.do(create(name, attached="host1"))
    hosts = {name: host.do(partial(hosts_of, volume=name)) for name in names}
    lost = max(("host2", "host3", "host4"), key=lambda n: sum(n in h for h in hosts.values()))
    affected = [name for name in names if lost in hosts[name]]
    assert len(affected) == 2
    host.do(lambda cluster: cluster.world.power_cut(lost))
    page = show(host).go()
    page.shows("1 problem needs attention", f"Host {lost} is unreachable. 2 volumes are degr")
    page.texts("[aria-label=Volumes] li", ["Healthy 1", "Degraded 2"])
    page.texts("[aria-label=Hosts] li", ["Online 3", "Unreachable 1"])
    page.texts("[aria-label=Disks] li", ["Online 6", "Unreachable 2"])
    page.find("[aria-label='Raw capacity'] li", "Free 767.")
    page.find("[aria-label='Raw capacity'] li", "Unreachable 255.")
    page.hides("more.")
    page.find("button", "Rebuild now")
    page.click("Show host")
    page.shows(f"Host {lost}", "The rebuild starts in 2", "Not usable")
    page.click("Rebuild now")
    page.shows(f"vastskyctl node fail {lost}")
    page.click("Rebuild now")
    page.shows("Marked as failed.")
    page.hides("Rebuild now")
    for name in affected:
        replaced = partial(host.do, partial(hosts_of, volume=name))
        page.until(f"{name} is rebuilt", lambda now=replaced: len(now() - {lost}) == 2)
    page.click("Events")
    page.find(".events summary", "2 volumes")
    page.hides("/dev/disk/by-id", css=".events li:has(summary)")
    page.click("2 volumes", css="summary")
    page.find("details li", f"{lost}:/dev/disk/by-id")


async def hosts_of(cluster: LiveCluster, volume: str) -> set[str]:
    return {disk.partition(":")[0] for disk in await disks_of(cluster, volume)}


def test_disk_with_data_is_wiped_only_on_request(host: SimulatedHost, show: Show) -> None:
    host.do(lambda cluster: add_disk(cluster, "host2", found='ext4 filesystem "photos"'))
    page = show(host).go()
    page.shows("1 new disk can be enrolled")
    page.click("Disks")
    page.click("Enrol: host2:/dev/disk/by-id/host2-2")
    page.shows('ext4 filesystem "photos"')
    page.click("Enrol")
    page.find("[role=alert]", "photos")
    page.click("Erase the existing data", css="label")
    page.shows("vastskyctl disk enrol host2:/dev/disk/by-id/host2-2 --wipe")
    page.click("Enrol")
    page.shows("host2:/dev/disk/by-id/host2-2 enrolled")


def test_retire_disk(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    (disk, *_) = host.do(lambda cluster: disks_of(cluster, "web"))
    page = show(host).go("disks")
    page.click(f"Retire: {disk}")
    page.shows("The data of 1 volume is moved", f"vastskyctl disk retire {disk}")
    page.click("Retire")
    page.shows(f"Retire disk {disk} (done)")
    page.find("tr", "Not enrolled")
    assert disk not in host.do(lambda cluster: disks_of(cluster, "web"))


def test_guest_disk_labels_and_larger_clone(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("volumes")
    page.click("Create volume")
    page.fill("Name", "efi")
    page.fill("Size", "528K")
    page.click("Disk of a virtual machine", css="label")
    page.shows("528K --for-guest")
    page.click("Create")
    page.shows("Volume efi", "Purpose", "528.0 KiB")
    page.click(*MORE)
    page.click("Labels")
    page.fill("Labels", "vm=17 new")
    page.shows("vastskyctl volume set efi --label vm=17 --label new")
    page.click("Save")
    page.shows("Saved the labels of volume efi", "new, vm=17")
    page.click("Clone")
    page.fill("Name of the clone", "twin")
    page.fill("Size", "3M")
    page.click("Clone")
    page.shows("Volume twin", "3.0 MiB")


def test_compact(host: SimulatedHost, show: Show) -> None:
    request = requests.CreateVolume(name="web", size_bytes=8 << 20, thin=True)
    host.do(lambda cluster: cluster.run_job(request))
    page = show(host).go("volumes/web")
    page.click("Compact")
    page.shows("vastskyctl volume compact web")
    page.click("Compact")
    page.shows("5.0 MiB usable", "Volume web")


def test_classes_local_copy_and_rebalancing(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    (disk, *_) = host.do(lambda cluster: disks_of(cluster, "web"))
    page = show(host).go("volumes/web")
    page.click(*MORE)
    page.click("Change class")
    page.fill("Disk class", "SSD ")
    page.shows("vastskyctl volume set web --class ssd")
    page.click("Save")
    page.shows("Stored on disks of class ssd.")
    page.click("Local copy")
    page.click("Keep a copy", css="label")
    page.click("Save")
    page.shows("A copy is kept on the volume's host.")
    page.click(disk.partition(":")[2])
    page.shows(f"Disk {disk}")
    page.click("Change class")
    page.fill("Disk class", "cold")
    page.click("Save")
    page.shows(f"Changed the class of {disk}")
    page.click("Disks")
    page.click("Rebalance")
    page.shows("would move, copying", "vastskyctl cluster rebalance")
    page.click("Rebalance")
    page.shows("Rebalance the disks (done)")
    assert disk not in host.do(lambda cluster: disks_of(cluster, "web"))


def test_grow_standby_copies_rename_scrub_and_clone(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host1"))
    page = show(host).go("volumes/web")
    page.click("Grow")
    page.fill("New size", "10M")
    page.shows("The new size must be larger.")
    page.fill("New size", "+40 mb")
    page.click("Grow")
    page.shows("Grow volume web (done)")
    page.click(*MORE)
    page.click("Standby hosts")
    page.click("host3", css="label")
    page.click("host2", css="label")
    page.shows("In this order: host3, host2", "--standby host3 --standby host2")
    page.click("Save")
    page.shows("Saved the standby hosts of volume web")
    page.click("Change redundancy")
    page.field("Copies").type("3")
    page.shows("vastskyctl volume set web --copies 3")
    page.click("Change")
    page.shows("3 copies")
    page.click("Rename")
    page.fill("New name", "www")
    page.click("Rename")
    page.shows("Volume www", "/dev/vastsky/www")
    page.until("it has three copies", lambda: len(host.do(lambda c: disks_of(c, "www"))) == 3)
    page.click("Scrub")
    page.click("Scrub")
    page.shows("Last scrub")
    page.click(*MORE)
    page.click("Clone")
    page.fill("Name of the clone", "twin")
    page.click("Clone")
    page.shows("Volume twin")


def test_snapshot_schedule_rollback_and_delete(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host1"))
    page = show(host).go("volumes/web")
    page.click("Create snapshot")
    page.fill("Snapshot name", "monday")
    page.shows("vastskyctl snapshot create web@monday")
    page.click("Create snapshot")
    page.find("dl div", "Used by snapshots0 B")
    host.do(lambda cluster: cluster.world.hosts["host1"].write("web", 3, 1))
    page.find("dl div", "Used by snapshots1.0 MiB")
    page.find("dl div", "Size40.0 MiB")
    page.click("Attach: monday")
    page.shows("vastskyctl volume attach web@monday")
    page.click("Attach")
    page.shows("/dev/vastsky/web@monday")
    page.click("Detach: monday")
    page.click("Detach")
    page.shows("Detach snapshot web@monday (done)")
    page.click("Schedule")
    page.field("Frequency").type("Daily")
    page.fill("Snapshots to keep", "7")
    page.shows("vastskyctl volume set web --snapshot-every 1d --keep 7")
    page.click("Save")
    page.shows("Schedule: Daily, keeping the last 7.")
    page.click("Detach", css=".card-header button")
    page.click("Detach")
    page.shows("Not attached", "Unknown while detached")
    page.click("Roll back: monday")
    page.shows("vastskyctl snapshot rollback web@monday")
    page.click("Roll back")
    page.shows("before-monday")
    page.click("Delete: before-monday")
    page.click("Delete")
    page.hides("before-monday", css="table")
    page.click("Delete", css=".card-header button")
    page.find("dialog .planned", "Delete volume web and its")
    assert page.find("dialog .danger").text == "Delete"
    page.fill("to confirm", "web")
    page.click("Delete")
    page.shows("Volume web deleted", "No volumes yet.")


def test_add_and_remove_hosts(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("hosts")
    page.click("Add a host")
    page.click("Storage role", css="label")
    page.shows("vastskyctl cluster token --role head")
    page.click("Create token")
    page.find("dialog pre", "vastskyctl join")
    page.click("Close")
    page.click("host3")
    page.find("button[aria-disabled][title*=disk]", "Remove")
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    page.shows("No contact for")
    host.do(lambda _: fast_forward(DEAD_S + 8))
    page.click("Remove")
    page.fill("to confirm", "host3")
    page.click("Remove")
    page.shows("Removed host host3")
    page.texts("tbody th", ["host1", "host2"])


def test_choose_three_managers(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("hosts")
    page.click("Managers")
    page.shows("vastskyctl cluster set --manager host1")
    page.click("host2", css="label")
    page.shows("Select one, three or five.")
    page.click("host3", css="label")
    page.shows("vastskyctl cluster set --manager host1 --manager host2 --manager host3")
    page.click("Save")
    page.find(".notification", "The managers are")
    page.texts("tbody td:nth-child(3)", ["manager, storage, head"] * 3)
    assert len(host.do(managers)) == 3


async def managers(cluster: LiveCluster) -> tuple[str, ...]:
    return (await cluster.ask(requests.ShowStatus(), views.ClusterStatus)).managers


@pytest.mark.long
def test_replace_a_host_and_stop_the_cluster(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    page = show(host).go("hosts/host3")
    page.click("Replace host")
    page.shows("vastskyctl node replace host3")
    page.click("Replace host")
    page.click("Stop the cluster")
    page.shows("vastskyctl cluster stop")
    page.click("Stop")
    page.shows("until all hosts have rebooted")


def test_start_and_end_maintenance(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    page = show(host).go("hosts")
    page.click("Start maintenance: host3")
    page.shows("vastskyctl node maintain host3 --for 2h")
    page.click("Start maintenance")
    page.find("button", "End maintenance")
    host.do(lambda cluster: cluster.world.power_cut("host3"))
    page.click("Overview")
    page.shows("No action is needed", "host3")
    host.do(lambda cluster: cluster.power_on("host3"))
    page.click("Hosts")
    page.click("End maintenance: host3")
    page.click("End maintenance")
    page.shows("Ended maintenance of host host3")


def test_volume_search_and_sorting(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host2"))
    host.do(create("mail"))
    page = show(host).go("volumes")
    page.shows("mail", "Detached 1")
    page.click("Attached to")
    page.find("th[aria-sort=ascending]", "Attached to")
    page.click("Attached to")
    page.texts("tbody th", ["web", "mail"])
    page.find("th[aria-sort=descending]", "Attached to")
    page.fill("Search", "WE")
    page.hides("mail", css="table")
    page.shows("All 1", "Detached 0")
    assert page.run("return document.activeElement.id") == "match"
    page.click("Detached", css=".filters a")
    page.shows("No matching volumes.")


def test_bulk_attach_snapshot_and_delete(host: SimulatedHost, show: Show) -> None:
    for name in ("a", "b", "c", "d"):
        host.do(create(name))
    page = show(host).go("volumes")
    for action, names in (("Attach", "ab"), ("Create snapshots", "ac")):
        for name in names:
            page.click(name, css="tbody input")
        page.click(action, css=".bulk button")
        page.find("dialog strong", ", ".join(names))
        page.click(action)
        page.shows(f"{action}: 2 volumes (", "0 selected")
        page.until("the jobs have ended", lambda: not host.do(running_jobs))
    page.shows("Attached 2")
    volumes = host.do(lambda cluster: cluster.ask(requests.ListVolumes(), views.VolumeList)).volumes
    assert [(each.head, len(each.snapshots)) for each in volumes] == [
        ("host1", 1), ("host1", 0), ("", 1), ("", 0),
    ]  # fmt: skip
    page.click("Select all", css="input")
    page.click("Delete")
    page.shows("does not apply: a, b", "vastskyctl volume delete c d")
    page.click("Delete")
    page.find("dialog .invalid", 'Type exactly "2 volumes".')
    page.fill("to confirm", "2 volumes")
    page.click("Delete")
    page.texts("tbody th", ["a", "b"])


def test_snapshots_at_one_instant(host: SimulatedHost, show: Show) -> None:
    for name in "ab":
        host.do(create(name))
    page = show(host).go("volumes")
    page.click("Select all", css="input")
    page.click("Create snapshots", css=".bulk button")
    page.click("Create all at one instant", css="label")
    page.shows("vastskyctl snapshot create --atomic a b")
    page.click("Create snapshots")
    page.shows("0 selected")
    jobs = host.do(lambda cluster: cluster.ask(requests.ListJobs(), views.JobList)).jobs
    assert [each.about.count("@") for each in jobs if each.kind == "snapshot"] == [2]


async def running_jobs(cluster: LiveCluster) -> int:
    return (await cluster.ask(requests.ShowStatus(), views.ClusterStatus)).jobs_running


def test_iscsi_export(host: SimulatedHost, show: Show) -> None:
    def exported() -> list[tuple[tuple[str, ...], str]]:
        served = host.do(lambda c: list(c.world.hosts["host1"].kernel.served.values()))
        return [(each.serving.initiators, each.serving.address) for each in served]

    iqn, address = "iqn.1991-05.com.microsoft:win1", "192.0.2.10/24"
    host.do(create("web", attached="host1"))
    page = show(host).go("volumes/web")
    page.click(*ACCESS)
    page.click("Export")
    page.fill("Allowed initiators", "win1")
    page.find("[role=alert]", "win1")
    page.fill("Allowed initiators", iqn)
    page.fill("Floating IP address", address)
    page.shows(f"vastskyctl volume serve web --initiator {iqn} --address {address}")
    page.fill("Target name", target := "iqn.2019-08.org.example:web")
    page.fill("CHAP secret", "correct-horse-1")
    page.click("Export")
    page.shows("192.0.2.10:3260", target, "correct-horse-1")
    page.click("Close")
    page.click("LUN and serial number")
    page.fill("Serial number", "9f2c41d7")
    page.click("Save")
    page.shows("360014059f2c41d7")
    page.until("it is exported", lambda: exported() == [((iqn,), address)])
    page.click("Settings and credentials")
    page.fill("Floating IP address", f"{address} 192.0.2.11/24")
    page.shows(f"--address {address} --address 192.0.2.11/24")
    page.fill("Floating IP address", " ")
    page.shows("--no-address")
    page.click("Save and show credentials")
    page.click("Close")
    page.until("the address is removed", lambda: exported() == [((iqn,), "")])
    page.click("Stop export")
    page.click("Stop export")
    page.click(*ACCESS)
    page.shows("Not exported")
    page.until("the export has stopped", lambda: not exported())


def test_create_dialog_shows_errors_and_keeps_its_input(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    page = show(host).go("volumes")
    page.click("Create volume")
    page.fill("Name", "web")
    page.fill("Size", "5T")
    page.find("[role=alert]", "Not enough free space. The maximum with 2 copies is")
    page.find("[role=alert] a[href='#/disks']")
    page.hides("vastskyctl", css="[role=alert]")
    page.fill("Name", "other")
    page.click("Use the maximum")
    page.shows("The volume fits.")
    page.fill("Name", "web")
    page.fill("Size", "20M")
    page.find("[role=alert]", "web")
    page.find("#field-name[aria-invalid] + [role=alert]", "volume web already")
    assert page.run("return document.querySelector('#field-size').value") == "20M"
    page.fill("Name", "web2")
    page.texts("[role=alert]", [])
    page.press("Enter")
    page.shows("Volume web2 created")


def test_page_recovers_from_daemon_and_manager_outages(host: SimulatedHost, show: Show) -> None:
    host.do(create("web", attached="host1"))
    shown = show(host)
    page = shown.go("volumes")
    page.shows("Healthy")
    shown.stage.service.stop()
    page.shows("vastskyd is not responding on this host", "This data is out of date")
    page.find(".stale button:disabled", "Create volume")
    shown.stage.service.start()
    page.hides("vastskyd is not responding on this host")
    host.do(lambda cluster: cluster.world.kill_daemon("host1", 3600))
    page.shows("The manager is unreachable")
    host.do(lambda cluster: cluster.world.start_again("host1"))
    page.hides("The manager is unreachable")
