"""A head whose own disk has slow flushes, and loses unflushed writes with the power."""

import pytest

from tools.cluster.cluster import Cluster, Writer, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

HEAD, DISK, DEVICE = "head2", "nvme0", "/dev/vastsky/own"
SERVER = f"/proc/$(systemctl show -P MainPID vastsky-export@{HEAD})"
CACHE_TYPE = f"/sys/block/$(lsblk -dno KNAME /dev/disk/by-id/virtio-{HEAD}-{DISK})/cache_type"
# Of the connections to its own export server.
NBD_READS = (
    "set -e; for d in $(grep -l SPLIT /sys/block/dm-*/dm/uuid); do"
    " awk '{print $1}' ${d%dm/uuid}slaves/nbd*/stat; done | grep ."
)
PF_MEMALLOC_NOIO = 0x80000  # include/linux/sched.h
# Takes all available memory but for argv[1] MiB, and then dirties more in a file.
PRESSURE = """
import os, re, sys
available_kib = int(re.search(r"MemAvailable: +(\\d+)", open("/proc/meminfo").read())[1])
held = [b"x" * (1 << 20) for _ in range(available_kib // 1024 - int(sys.argv[1]))]
with open("/mnt/dirty", "wb") as file:
    file.writelines(held[:32])
    os.fsync(file.fileno())
"""


def test_memory_pressure_reboot_and_power_cut(lab_template, debs):
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=(HEAD,))
        slow = Disk(DISK, 320 * MIB, flush_ms=20, volatile=True)
        lab.up({MANAGER: [Disk(DISK, 320 * MIB)], HEAD: [slow]}, debs, hosts.prepare)
        unite(hosts, DISK)
        cluster, head = Cluster(lab, hosts), lab[HEAD]
        assert [disk.node for disk in hosts.disks() if disk.slow_flush] == [HEAD]
        for name, size in (("own", "64M"), ("swap", "160M")):
            cluster.ctl(f"volume create {name} {size}", 90)
            cluster.ctl(f"volume attach {name} {HEAD}", 90)
        assert int(head.run(f"cut -d' ' -f9 {SERVER}/stat").stdout) & PF_MEMALLOC_NOIO
        sockets = head.run("ss -Hapxt | grep qemu-storage").stdout
        assert "tcp" not in sockets.split()
        assert sockets.count(f"/run/vastsky/export/{HEAD}/nbd") == 3
        assert head.run(f"runuser -u nobody ls /run/vastsky/export/{HEAD}", check=False).exit
        head.run(f"grep -E '^CapPrm:\\s+0+$' {SERVER}/status")

        head.run(f"mkfs.ext4 -q {DEVICE} && mount {DEVICE} /mnt", 90)
        writer = Writer(head, "/mnt/blocks", "own", size=4 * MIB).begin()
        writer.goes_on()
        head.run(["python3", "-c", PRESSURE, "24"], 120)
        writer.end()
        before = head.run(NBD_READS).stdout
        head.run(f"dd if={DEVICE} of=/dev/null bs=4k count=64 iflag=direct")
        assert head.run(NBD_READS).stdout == before
        assert not head.disk_cache(DISK).counts().forced_writes

        head.run("echo unflushed >/mnt/last")
        cluster.reboot(HEAD)
        mount_and_verify(cluster, writer)
        assert head.get("/mnt/last") == b"unflushed\n"

        writer.begin().goes_on()
        head.kill()
        writer.lost_power()
        cluster.power_on(HEAD)
        mount_and_verify(cluster, writer)
        assert "no difference" in cluster.ctl("volume scrub own", 180).stdout

        cluster.healthy("swap", limit_s=180)
        writer.begin().goes_on()
        head.run("mkswap /dev/vastsky/swap && swapon /dev/vastsky/swap", 90)
        head.run(f"until grep -q through {CACHE_TYPE}; do sleep 1; done", 90)
        writer.goes_on()
        head.run(["python3", "-c", PRESSURE, "0"], 120)
        head.run("grep '^pswpout [1-9]' /proc/vmstat && swapoff /dev/vastsky/swap", 120)
        writer.end()
        writer.verify()


def mount_and_verify(cluster, writer):
    cluster[HEAD].wait_paths([DEVICE], 180)
    cluster.healthy("own", limit_s=180)
    cluster[HEAD].run(f"mount {DEVICE} /mnt", 90)
    writer.verify()
