"""Two single-host clusters, of which the first is destroyed while the second updates its standby.

The target is a folder that the test copies to the second site, as a replicated NAS would.
"""

from functools import partial
from pathlib import Path

import pytest

from tools.cluster.cluster import eventually
from tools.cluster.hosts import MIB, Hosts
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

SITES = ("head1", "head2")
JOB_S = 600
DEVICE = "/dev/vastsky/data"
ADD_TARGET = "echo correct-horse | vastskyctl backup target add nas /srv/nas --password-file -"
WRITE = "dd if=/dev/{} of={} bs=1M seek={} count={} iflag=fullblock oflag=direct conv=fsync"
# Stops the update, and makes sure that it has changed its device.
INTERRUPT = """
until device=$(ls /dev/mapper/vastsky-volume-.restore-*) &&
    systemctl -q is-active 'vastsky-backup-job@*'; do sleep .1; done 2>/dev/null
systemctl kill -s STOP 'vastsky-backup-job@*'
dd if=/dev/urandom of=$device bs=1M count=1 iflag=fullblock oflag=direct conv=fsync
"""


def sh(guest: Guest, command: str) -> str:
    return guest.run(f"set -e -o pipefail; {command}", JOB_S).stdout


def checksum(guest: Guest) -> str:
    return sh(guest, f"dd if={DEVICE} bs=1M iflag=direct | md5sum")


def found_cluster(hosts: Hosts, guest: Guest) -> None:
    options = f"--single {hosts.addresses(guest.name)}"
    sh(guest, f"mkdir -p /srv/nas; vastskyctl cluster init {options}")
    for disk in ("nvme0", "nvme1"):
        enrol = f"vastskyctl disk enrol {guest.disk_link(disk)}"
        eventually("the disk is enrolled", partial(guest.run, enrol, 60), 90)


def back_up(first: Guest, second: Guest, *changes: tuple[str, int]) -> None:
    for source, at_mib in changes:
        sh(first, WRITE.format(source, DEVICE, at_mib, 1))
    sh(first, "vastskyctl backup create data; tar -C /srv -cf /root/nas.tar nas")
    second.put("/root/nas.tar", first.get("/root/nas.tar"))
    sh(second, "tar -C /srv -xmf /root/nas.tar")


def test_second_site_takes_over(lab_template: None, debs: tuple[Path, ...]) -> None:
    with Lab() as lab:
        hosts = Hosts(lab, heads=SITES, stores=())
        plan = {name: [Disk("nvme0", 256 * MIB), Disk("nvme1", 256 * MIB)] for name in SITES}
        lab.up(plan, debs, hosts.prepare)
        hosts.each(partial(found_cluster, hosts), SITES)
        first, second = (lab[name] for name in SITES)
        sh(first, f"{ADD_TARGET}; vastskyctl volume create data 16M --thin --attach")
        back_up(first, second, *(("urandom", at) for at in (0, 4, 8, 12)))
        sh(second, f"{ADD_TARGET}; vastskyctl backup restore data data --standby --every 1h")

        sh(first, f"vastskyctl volume grow data 24M; blkdiscard -f -o 8M -l 4M {DEVICE}")
        back_up(first, second, ("zero", 4), ("urandom", 23))
        expected = checksum(first)
        assert "; 8.0 MiB copied" in sh(second, "vastskyctl backup update data")

        back_up(first, second, ("urandom", 0))
        interrupted = second.begin(INTERRUPT, JOB_S)
        sh(second, "vastskyctl backup update data --no-wait")
        interrupted.result()
        first.kill()
        sh(second, "vastskyctl volume promote data --no-update; vastskyctl volume attach data")
        assert checksum(second) == expected
