"""Backups to a folder, and their restore in a new cluster after the first one is destroyed.

The tests build on each other. The host is a single-host cluster with the target on its third disk.
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.alone.single import ONE, Single
from tests.cluster.secret_fixtures import COMMAND_LINES, JOURNAL, revealing
from tools.cluster.cluster import SETTINGS, eventually
from tools.cluster.hosts import MIB, Hosts
from tools.lab.guest import Disk
from tools.lab.lab import Lab
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

DISKS = ("nvme0", "nvme1")
TARGET_DISK = "nvme2"
MOUNT = "/mnt/usb"
PASSWORD = "correct-horse-battery"
ADD_TARGET = f"backup target add usb {MOUNT}/vastsky --password-file /root/password"
UNITS = "'vastsky-backup-job@*'"
JOB_S = 600
LEFTOVERS = f"""
systemctl list-units --all --plain --no-legend {UNITS}
ls -A /run/vastsky/backups
ls /dev/mapper | grep -e '[.]backup-' -e '[.]restore-'
grep -hs '^vastsky-backup ' /proc/[0-9]*/mounts
true
"""


class Site(Single):
    """`sums` holds the checksum that each backup must restore to."""

    sums: dict[str, str]

    def init(self) -> None:
        self.ctl(f"cluster init --single {self.hosts.addresses(ONE)}", 120)
        paths = [self[ONE].disk_link(name) for name in DISKS]
        eventually("the disks are offered", lambda: set(paths) <= self.offered_names(), 60)
        self.ctl(f"disk enrol {' '.join(paths)}", 90)

    def sh(self, command: str, timeout_s: float = 120) -> str:
        return self[ONE].run(command, timeout_s).stdout

    def write(self, volume: str, at_mib: int, mib: int) -> None:
        options = f"bs=1M seek={at_mib} count={mib} iflag=fullblock oflag=direct conv=fsync"
        self.sh(f"dd if=/dev/urandom of=/dev/vastsky/{volume} {options}")

    def checksum(self, volume: str) -> str:
        return self.sh(f"set -o pipefail; dd if=/dev/vastsky/{volume} bs=1M iflag=direct | md5sum")

    def backup_status(self, volume: str) -> views.BackupStatus:
        return self.volume(volume).backups[0]

    def start_stopped(self, words: str) -> str:
        """Starts a job, and stops its processes as soon as they exist. Returns its id."""
        catch = f"until systemctl -q is-active {UNITS}; do sleep .2; done"
        stopped = self[ONE].begin(f"{catch}; systemctl kill -s STOP {UNITS}", JOB_S)
        said = json.loads(self.ctl(f"{words} --no-wait --json", 120).stdout)
        stopped.result()
        return str(said["id"])

    def nothing_left(self) -> None:
        eventually("no unit, mount or device is left", lambda: not self.sh(LEFTOVERS).strip(), 120)


@pytest.fixture(scope="module")
def site(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Site]:
    with Lab() as lab:
        hosts = Hosts(lab, heads=(ONE,), stores=())
        disks = [*(Disk(name, 256 * MIB) for name in DISKS), Disk(TARGET_DISK, 128 * MIB)]
        settings = SETTINGS.format(rebuild_delay_s=600)
        lab.up({ONE: disks}, debs, lambda guest: hosts.prepare(guest, settings))
        made = Site(lab, hosts)
        made.sums = {}
        device = lab[ONE].disk_link(TARGET_DISK)
        made.sh(f"mkfs.ext4 -q {device} && mkdir -p {MOUNT} && mount {device} {MOUNT}")
        lab[ONE].put("/root/password", PASSWORD.encode(), 0o600)
        made.init()
        yield made


def test_full_cancelled_and_incremental_backups(site: Site) -> None:
    assert "created a new catalog" in site.ctl(ADD_TARGET, JOB_S).stdout
    site.ctl("volume create plain 24M --attach", 120)
    site.write("plain", 0, 12)
    site.write("plain", 23, 1)
    site.ctl("backup create plain", JOB_S)
    full = site.backup_status("plain")
    site.sums[full.last_backup] = site.checksum("plain")
    assert full.added_bytes >= 13 * MIB

    site.write("plain", 5, 1)
    site.ctl(f"job cancel {site.start_stopped('backup create plain')}", 120)
    site.nothing_left()
    assert site.backup_status("plain") == full

    expected = site.checksum("plain")
    job = site.start_stopped("backup create plain")
    unit = f"systemctl show --value -p InvocationID {UNITS}"
    before = site.sh(unit)
    site.write("plain", 16, 1)  # after the snapshot
    site.sh("systemctl restart vastskyd", 180)
    assert site.sh(unit) == before
    assert not revealing(site[ONE], [COMMAND_LINES, "cat /run/vastsky/backups/*/*"], PASSWORD)
    site.sh(f"systemctl kill -s CONT {UNITS}")
    site.ctl(f"job wait {job}", JOB_S)
    incremental = site.backup_status("plain")
    site.sums[incremental.last_backup] = expected
    assert MIB <= incremental.added_bytes < 5 * MIB
    assert not site.volume("plain").snapshots
    compared = site.ctl("backup verify plain --compare", JOB_S).stdout
    assert f"{incremental.last_backup} on usb matches its snapshot" in compared
    site.nothing_left()
    assert not revealing(site[ONE], [JOURNAL], PASSWORD)


def test_detached_thin_volume_and_unmounted_target(site: Site) -> None:
    site.ctl("volume create thin 32M --thin --attach", 120)
    site.write("thin", 9, 2)
    expected = site.checksum("thin")
    site.ctl("volume detach thin", 120)
    site.sh(f"umount {MOUNT}")
    assert site[ONE].run("vastskyctl backup create thin", JOB_S, check=False).exit
    assert not site.sh(f"ls -A {MOUNT}")
    assert "backup-failed" in [each.kind for each in site.status().worst_problems]
    site.sh(f"mount {site[ONE].disk_link(TARGET_DISK)} {MOUNT}")
    site.ctl("backup create thin", JOB_S)
    site.sums[site.backup_status("thin").last_backup] = expected
    assert "matches its snapshot" in site.ctl("backup verify thin --compare", JOB_S).stdout
    site.nothing_left()
    eventually("the failure is cleared", lambda: not site.status().problems, 60)


def test_new_cluster_restores_from_the_target_and_its_password(site: Site) -> None:
    assert len(site.sums) == 3
    site.ctl("volume detach plain", 120)
    eventually("no volume is assembled", lambda: "leg" not in site.sh("ls /dev/mapper"), 120)
    site.sh("systemctl stop vastskyd && vastskyd --let-go && systemctl stop 'vastsky-export@*'")
    site.sh("for d in /dev/mapper/vastsky-*; do [ ! -e $d ] || dmsetup remove --retry $d; done")
    site.sh("rm -rf /var/lib/vastsky/* /run/vastsky/* /var/cache/vastsky-backups")
    for name in DISKS:
        site.sh(f"blkdiscard -f -z {site[ONE].disk_link(name)}")
    site.sh("udevadm settle && systemctl start vastskyd", 180)
    site.init()

    assert "opened the existing catalog" in site.ctl(ADD_TARGET, JOB_S).stdout
    found = site.hosts.ask(views.VolumeBackupList, "backup list", timeout_s=JOB_S).backups
    assert {each.name for each in found} == set(site.sums)
    log = "/var/cache/vastsky-backups/commands"
    wrapper = f'#!/bin/sh\necho "$*" >>{log}\nexec /usr/bin/restic "$@"\n'
    site[ONE].put("/usr/local/bin/restic", wrapper.encode(), 0o755)
    for number, (backup, expected) in enumerate(site.sums.items()):
        site.ctl(f"backup restore {backup} new{number}", JOB_S)
        site.ctl(f"volume attach new{number} {ONE}", 120)
        assert site.checksum(f"new{number}") == expected, backup
    assert site.volume("new2").thin
    assert site.sh(f"cat {log}").count(" restore ") == 3, "the unit's sandbox prevents the sink"
    site.nothing_left()
