"""A stock Debian server's own maintenance either goes unnoticed, or `status` names the cause.

The tests share one cluster and its writers, whose data the last test verifies.
"""

import json
import re

import pytest

from tests.cluster.apart.stock_fixtures import (
    CLIENT,
    DISK,
    HOSTS,
    LEADER,
    LIMIT_S,
    LOCAL_FILE,
    MOUNT,
    SERVER,
    Site,
)
from tests.lab.fixtures import PASSED
from tools.cluster.cluster import eventually
from tools.cluster.hosts import Hosts
from tools.lab.disks import Disk
from tools.lab.kernels import STOCK
from tools.lab.lab import Lab
from tools.lab.network import JUMBO_MTU, STANDARD_MTU
from tools.lab.stock.guest import HOST_ARRAY
from tools.lab.stock.hardware import NAMESPACES, SCSI_SECTOR_BYTES
from vastskyd.model.api import views

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def lab():
    """A fixture of its own, so that the journals can be collected if the set-up fails."""
    with Lab(kernels={SERVER: STOCK}) as made:
        yield made


@pytest.fixture(scope="module")
def shared_site(lab, debs):
    made = Site(lab, Hosts(lab, heads=HOSTS, stores=()))
    disks = {LEADER: [Disk(DISK)], SERVER: [], CLIENT: [Disk(DISK)]}
    lab.up(disks, debs, made.hosts.prepare)
    made.unite()
    made.start_clients()
    made.recover()
    return made


@pytest.fixture
def site(shared_site, request):
    if not shared_site.whole:
        shared_site.mend()
    yield shared_site
    shared_site.whole = request.node.stash.get(PASSED, False)


def test_the_host_is_stock(site):
    assert not site.run("find /etc/systemd /etc/udev -lname /dev/null")
    assert "apparmor" in site.run("cat /sys/kernel/security/lsm")
    assert "memory" in site.run("cat /sys/fs/cgroup/cgroup.controllers")
    assert len(site.run("cat /sys/class/net/bond0/bonding/slaves").split()) == 2
    site.run(f"ping -c 1 -M do -s {JUMBO_MTU - 28} {LEADER}")


def test_timers(site):
    services = {t["activates"] for t in json.loads(site.run("systemctl list-timers -o json"))}
    assert services > {"fstrim.service", "apt-daily-upgrade.service", "mdcheck_start.service"}
    with site.undisturbed():
        site.run(f"systemctl start {' '.join(services - {'mdcheck_start.service'})}")
        site.run("systemctl start --no-block mdcheck_start")  # it sleeps for minutes
        checks = "journalctl -q -t root -g 'start checking' | wc -l"
        begun = f"test $({checks}) = $(grep -c '^md[^5]' /proc/mdstat)"
        idle = "! grep -v idle /sys/block/md[!5]*/md/sync_action"
        eventually("all checks have ended", lambda: site[SERVER].run(f"{begun} && {idle}"), 30)
    site.run("dmesg | grep 'md0: .*check done'")
    # Otherwise needrestart restarts it, and waits for its sleep.
    site.run("systemctl stop mdcheck_start; systemctl reset-failed 'mdcheck_*'")


def test_library_update(site):
    def started(units):
        return set(site.run(f"systemctl show -P InvocationID {units}").split())

    others, own = "systemd-networkd systemd-udevd", "vastskyd vastsky-{export,etcd,nfs,smb}\\*"
    before = started(others), started(own)
    with site.undisturbed():
        site.run("NEEDRESTART_MODE=a apt-get install -y --reinstall libc6")
    assert started(others).isdisjoint(before[0])
    assert started(own) == before[1] != set()


def test_network_restart(site):
    with site.undisturbed():
        site.run("systemctl restart systemd-networkd")


def test_initramfs_and_boot_menu_update(site):
    with site.undisturbed():
        site.run("update-initramfs -u && mkdir -p /boot/grub && update-grub")


def test_firewall(site):
    """Established connections survive ufw, so a new volume has to open some."""
    site.ctl("volume create late 16M --copies 3", LIMIT_S)
    site.run("ufw --force enable")
    try:
        site.ctl(f"volume attach late {CLIENT} --no-wait", LIMIT_S)
        site.await_status(f"{SERVER} at {site[SERVER].address()}:", "ufw allow vastsky")
    finally:
        site.run("ufw allow vastsky && ufw allow vastsky-clients")
    site.attached("late")
    site.recover()


def test_switch_without_jumbo_frames(site):
    site.lab.segments.set_bridge_mtu(STANDARD_MTU)
    try:
        site.await_status(f"loses packets of {JUMBO_MTU} bytes", "MTU")
    finally:
        site.lab.segments.set_bridge_mtu(JUMBO_MTU)
    site.recover()


def test_all_disks_are_enrolled_once(site):
    assert len(site.devices("sas0")) == 2
    offered = site.hosts.look(views.DiskList, "ListDisks").disks
    free = [d.path for d in offered if d.node == SERVER and not d.id and not d.in_use]
    with site.undisturbed():
        site.ctl("disk enrol " + " ".join(f"{SERVER}:{path}" for path in free), LIMIT_S)
    sizes = [disk.sector_bytes for disk in site.hosts.disks() if disk.node == SERVER]
    assert sorted(sizes) == sorted([*SCSI_SECTOR_BYTES, *[512] * len(NAMESPACES)])


def test_reboot(site):
    """The host boots with its new initramfs, its firewall and all its disks."""
    local = site.writers["local"]
    local.end()
    slow_stop = f"-p 'ExecStop=/bin/sleep 30' -p 'ExecStop=/bin/cp /etc/hostname {MOUNT}/last'"
    site.run(f"systemd-run --remain-after-exit -p RequiresMountsFor={MOUNT} {slow_stop} true")
    site[SERVER].shutdown()
    try:
        site.await_status(f"{SERVER} is shut down")
    finally:
        site.power_on(SERVER)
    site[SERVER].wait_paths([LOCAL_FILE], LIMIT_S)
    local.verify()
    local.begin()
    site.recover()
    site.run(f"cmp /etc/hostname {MOUNT}/last")
    stops = site.run(f"journalctl -b -1 -o cat -g '^Unmounted .*{MOUNT}|^Stopping vastskyd'")
    assert [line.split()[0] for line in stops.splitlines()] == ["Unmounted", "Stopping"]
    site.run(f"mdadm --detail --test {HOST_ARRAY}")
    assert not site.run("systemctl --failed --no-legend")
    assert not logged_faults(site)


def logged_faults(site):
    journal = site[SERVER].run("journalctl -q -o cat", LIMIT_S).stdout
    return re.findall(".*(?:ordering cycle|apparmor=.DENIED|Traceback).*", journal)


def test_a_denial_by_apparmor_would_be_found(site):
    def is_found():  # the kernel limits the rate of these messages
        site.run("! aa-exec -p lab-control cat /etc/hostname")
        return any("lab-control" in line for line in logged_faults(site))

    site.run("echo 'profile lab-control { /usr/** mrix, }' | apparmor_parser --replace")
    eventually("the denial is logged", is_found, 60)


def test_no_acknowledged_write_was_lost(shared_site):
    """It does not need a healthy cluster, so it has a result even after a failed test."""
    for writer in shared_site.writers.values():
        if not writer.has_ended or shared_site.whole:
            print(writer.notes, writer.end())
    for writer in shared_site.writers.values():
        writer.verify()
        assert 0 < writer.count() <= writer.slots
