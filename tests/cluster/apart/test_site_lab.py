"""A small site that combines features: three hosts with all roles and three managers, on IPv6.

After the set-up, the tests give the cluster no command until it has recovered. They build on each
other.
"""

import time

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.cluster.shares import NFS, SLOTS, keep_writing, mount_nfs
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

LEADER, SECOND, THIRD = NAMES = (MANAGER, "head2", "head3")
DISK = "nvme0"
PREFIX = "fd77::"
SHARE_ADDRESS = f"{PREFIX}210"
JOB_S = 600
VOLUMES = {
    "secret": ("--encrypt --thin", SECOND),
    "parity": (f"--layout raid5 --legs 3 --standby {SECOND} --standby {LEADER}", LEADER),
    "vm": ("--shared", LEADER),
}


class Ipv6Hosts(Hosts):
    def address(self, name):
        return f"{PREFIX}{10 + self.lab[name].number}"

    def addresses(self, name):
        return f"--address {self.address(name)}"

    def prepare(self, guest):
        """Replaces the host's IPv4 addresses, also for later boots."""
        super().prepare(guest)
        batch = "/etc/vastsky-lab/net.batch"
        address = f"address replace {self.address(guest.name)}/64 dev eth0 nodad"
        guest.run(f"sed -i '/^addr /d' {batch} && echo '{address}' >>{batch} && sync")
        guest.run(f"ip -4 address flush label 'eth*' && ip {address}")


class Site(Cluster):
    writers: dict[str, Writer]

    def status(self):
        return self.hosts.look(views.ClusterStatus, "Status")

    def create_volumes(self):
        key = self.ctl("cluster key create").stdout.encode()
        for name in (SECOND, THIRD):
            self[name].run("vastskyctl cluster key load", 120, stdin=key)
        for name, (options, head) in VOLUMES.items():
            self.ctl(f"volume create {name} 16M {options}", JOB_S)
            self.ctl(f"volume attach {name} {head}", JOB_S)
        self.ctl(f"volume attach vm {THIRD} --also", JOB_S)
        share = f"--address {SHARE_ADDRESS}/64 --nfs {PREFIX}/64 --head {LEADER} --standby {SECOND}"
        self.ctl(f"share create docs 32M {share}", JOB_S)

    def schedule_backups(self):
        target = f"/var/backups/vastsky --head {SECOND} --generate-password"
        self.ctl(f"backup target add local {target}", JOB_S)
        self.ctl("backup schedule secret --every 5m --keep-last 2", JOB_S)

    def start_writers(self):
        self.mount_share()
        self[THIRD].run(f"truncate -s {SLOTS * BLOCK_BYTES} {NFS}/blocks", 120)
        self.writers = {
            name: Writer(self[host], f"/dev/vastsky/{name}", name).begin()
            for name, host in (("secret", SECOND), ("parity", LEADER), ("vm", THIRD))
        }
        self.writers["docs"] = Writer(self[THIRD], f"{NFS}/blocks", "docs", slots=SLOTS).begin()
        keep_writing(self.writers)

    def mount_share(self):
        mount_nfs(self[THIRD], f"[{SHARE_ADDRESS}]:/docs", NFS)

    def wait_until_recovered(self):
        self.online(180)
        for name in self.writers:
            self.attached(name, 180)
            self.healthy(name, limit_s=180)
        eventually(
            "the share is served", lambda: self.volume("docs").service.state == "serving", 90
        )
        self[THIRD].wait_paths(["/dev/vastsky/vm"], 120)


@pytest.fixture(scope="module")
def lab():
    """A fixture of its own, so that the journals can be collected if the set-up fails."""
    with Lab(memory_mib=768) as made:
        yield made


@pytest.fixture(scope="module")
def site(lab, debs):
    hosts = Ipv6Hosts(lab, heads=NAMES, stores=())
    plan = {name: [Disk(DISK, 512 * MIB, volatile=True)] for name in NAMES}
    lab.up(plan, debs, hosts.prepare)
    unite(hosts, DISK)
    made = Site(lab, hosts)
    made.create_volumes()
    made.schedule_backups()
    made.start_writers()  # last, so that the share's announcements do not hide a failed discovery
    return made


def test_leader_loses_power(site):
    assert site.status().manager == LEADER
    site.hosts.manager = THIRD  # the host that receives the test's queries
    site[LEADER].kill()
    parity = site.writers.pop("parity")
    parity.lost_power()
    keep_writing(site.writers)
    assert site.status().manager != LEADER
    eventually("the standby has the volume", lambda: site.volume("parity").head == SECOND, 120)
    site.attached("parity")

    site.power_on(LEADER)
    parity.verify(site[SECOND])
    site.writers["parity"] = parity.moved_to(site[SECOND]).begin()
    site.wait_until_recovered()
    keep_writing(site.writers)


def test_all_hosts_lose_power(site):
    site.hosts.each(lambda guest: guest.kill())
    cut_s = time.time()
    for writer in site.writers.values():
        writer.lost_power()
    site.hosts.each(lambda guest: site.power_on(guest.name))
    site.wait_until_recovered()
    site.mount_share()
    for name, writer in site.writers.items():
        writer.verify(site[site.volume(name).head] if name == "parity" else None)

    def is_backed_up():
        return site.volume("secret").backups[0].last_success_s > cut_s

    eventually("the schedule has created another backup", is_backed_up, 300)
    eventually("status reports no problem", lambda: not site.status().problems, 120)
    site.ctl("backup restore secret restored", JOB_S)
    site.ctl(f"volume attach restored {SECOND}", JOB_S)
    site[SECOND].run("cmp /dev/vastsky/secret /dev/vastsky/restored", 120)
