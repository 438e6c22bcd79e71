"""A host with Debian testing, Rust coreutils and dbus-broker, beside two with Debian 13.

It serves three workloads, loses them in a power cut, and takes them back. The tests run in order,
but the workloads do not depend on each other.
"""

import json
from pathlib import Path

import pytest

from tests.cluster.apart.platform_fixtures import (
    DISK,
    LEADER,
    LIMIT_S,
    PEER,
    assert_no_crash,
    journals_on_failure,
    start_cluster,
)
from tests.drivers import csi_client
from tools.cluster.cluster import Writer, eventually
from tools.cluster.shares import (
    BOTH,
    NFS,
    SLOTS,
    SMB,
    LabShare,
    finish_writers,
    keep_writing,
    wait_until_served,
)
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.disks import Disk
from tools.lab.kernels import TESTING
from tools.lab.lab import Lab
from tools.lab.platforms.debian_testing import CODENAME

__all__ = ["journals_on_failure"]
pytestmark = pytest.mark.lab

NEW = "testing"
PAUSE_S = 2.0


class Workload:
    def __init__(self, site):
        self.site = site
        self.head = None


class Share(Workload):
    def start(self):
        options = f"{BOTH} --copies 3 --head {NEW} --standby {PEER}"
        share, client = LabShare(self.site, "docs", options, mib=64), self.site[LEADER]
        share.mount_nfs(client)
        share.mount_smb(client)
        self.writers = {}
        for tag, path in (("nfs", f"{NFS}/nfs-blocks"), ("smb", f"{SMB}/smb-blocks")):
            client.run(f"truncate -s {SLOTS * BLOCK_BYTES} {path}", LIMIT_S)
            self.writers[tag] = Writer(client, path, tag, slots=SLOTS, pause_s=PAUSE_S).begin()
        keep_writing(self.writers)

    def resume(self, head):
        wait_until_served(self.site, "docs", head)
        keep_writing(self.writers)

    def take_back(self):
        self.site.healthy("docs", limit_s=LIMIT_S)
        self.site.ctl(f"volume failover docs {NEW} --yes", LIMIT_S)
        self.resume(NEW)
        finish_writers(self.writers)


class Encrypted(Workload):
    DEVICE = "/dev/vastsky/secret"

    def start(self):
        site = self.site
        key = site.ctl("cluster key create", LIMIT_S).stdout.encode()
        for name in (NEW, PEER):
            site[name].run("vastskyctl cluster key load", LIMIT_S, stdin=key)
        site.ctl("volume create secret 24M --encrypt --copies 3", LIMIT_S)
        eventually(
            "the standby is set", lambda: site.ctl(f"volume set secret --standby {PEER}"), 30
        )
        eventually("it attaches", lambda: site.ctl(f"volume attach secret {NEW}", LIMIT_S), 30)
        assert " crypt " in site[NEW].run("dmsetup status", LIMIT_S).stdout
        self.writer = Writer(site[NEW], self.DEVICE, "secret", slots=SLOTS, pause_s=PAUSE_S).begin()
        self.writer.goes_on(3, LIMIT_S)

    def resume(self, head):
        self.site[head].wait_paths([self.DEVICE], LIMIT_S)
        self.site.attached("secret", LIMIT_S)
        self.writer = self.writer.moved_to(self.site[head]).begin()
        self.writer.goes_on(3, LIMIT_S)

    def take_back(self):
        """The rebooted host unlocks the volume with its stored key."""
        self.site.healthy("secret", limit_s=LIMIT_S)
        self.site.ctl(f"volume failover secret {NEW} --yes", LIMIT_S)
        assert self.writer.result(LIMIT_S).exit != 0
        self.resume(NEW)
        self.writer.end()
        self.writer.verify()


class Claim(Workload):
    """Acts as kubelet, which repeats a refused call."""

    def _call(self, host, *calls):
        guest = self.site[host]
        guest.run("systemctl start vastsky-csi", LIMIT_S)
        guest.put("/run/csi_client.py", Path(csi_client.__file__).read_bytes())
        command = ["python3", "/run/csi_client.py", json.dumps(calls)]
        eventually(f"{calls[-1][0]} succeeds on {host}", lambda: guest.run(command, 300), 45)

    def start(self):
        self.staging = {"volume_id": "claim", "staging_target_path": "/mnt/staged"}
        self.target = {"volume_id": "claim", "target_path": "/mnt/claim"}
        self.visited = []
        self._call(NEW, ("CreateVolume", csi_client.new_volume("claim", mib=32)))
        self.resume(NEW)

    def resume(self, head):
        staged = self.staging | {"volume_capability": csi_client.MOUNT}
        self._call(head, ("NodeStageVolume", staged), ("NodePublishVolume", staged | self.target))
        append = f"cd /mnt/claim && mountpoint -q . && echo {head} >>file && sync -f . && cat file"
        self.visited.append(head)
        assert self.site[head].run(append, LIMIT_S).stdout.split() == self.visited

    def _release(self, host):
        self._call(host, ("NodeUnpublishVolume", self.target), ("NodeUnstageVolume", self.staging))

    def take_back(self):
        self.site.healthy("claim", limit_s=LIMIT_S)
        self._release(PEER)
        self.resume(NEW)
        self._release(NEW)


KINDS = {"encrypted": Encrypted, "csi": Claim, "share": Share}
each_workload = pytest.mark.parametrize("kind", KINDS)


@pytest.fixture(scope="module")
def lab():
    packages = ("python3-grpcio", "python3-protobuf")
    with Lab(memory_mib=512, packages=packages, kernels={NEW: TESTING}) as made:
        yield made


@pytest.fixture(scope="module")
def site(lab, debs):
    client = next(deb for deb in debs if deb.name.startswith("vastsky-client_"))
    driver = client.with_name(client.name.replace("client", "csi"))
    return start_cluster(lab, {name: [Disk(DISK)] for name in (LEADER, PEER, NEW)}, (*debs, driver))


@pytest.fixture(scope="module")
def workloads(site):
    return {name: kind(site) for name, kind in KINDS.items()}


def test_the_host_has_the_newer_software(site):
    def output(command):
        return site[NEW].run(command, LIMIT_S).stdout

    print(output("uname -r; dpkg-query -W python3 systemd qemu-utils mdadm samba dbus-broker"))
    assert CODENAME in output("cat /etc/os-release")
    assert "GNU" not in output("/usr/bin/install --version")
    assert output("systemctl is-active dbus-broker") == "active\n"
    assert "Seccomp:\t2" in output("cat /proc/$(systemctl show -P MainPID vastskyd)/status")


@each_workload
def test_it_serves(workloads, kind):
    workloads[kind].start()
    workloads[kind].head = NEW


def test_it_is_healthy_until_its_power_is_cut(site):
    try:
        site.await_no_problems(60)
        assert_no_crash(site[NEW])
    finally:
        site[NEW].kill()


@each_workload
def test_failover_to_debian_13(workloads, kind):
    assert workloads[kind].head == NEW, "an earlier step failed"
    workloads[kind].resume(PEER)
    workloads[kind].head = PEER


def test_it_boots_and_rejoins(site):
    site.power_on(NEW)
    site.online(LIMIT_S)


@each_workload
def test_failover_to_debian_testing(workloads, kind):
    assert workloads[kind].head == PEER, "an earlier step failed"
    workloads[kind].take_back()


def test_it_is_healthy_at_the_end(site):
    site.await_no_problems(60)
    assert_no_crash(site[NEW])
