"""A head writes to its own NFS share while it has little free memory.

nfsd avoids waiting for a local client's dirty pages only on a loopback device (PF_LOCAL_THROTTLE in
fs/nfsd/vfs.c), but a head reaches its shares through a veth pair."""

import time
from pathlib import Path

import pytest

from tools.cluster.checks import CheckError
from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.cluster.shares import NETWORK, NFS, LabShare
from tools.lab.guest import Disk
from tools.lab.kernels import STABLE
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

HEAD = "head2"
WRITERS, FREE_MIB = 4, 64
FILL_MEMORY = f"""\
set -e
mount -t tmpfs -o size=100%,X-mount.mkdir filler /mnt/filler
head -c 1M /dev/urandom >/mnt/filler/block
kib=$(awk '/MemAvailable/ {{print $2 - {FREE_MIB} * 1024}}' /proc/meminfo)
[ $kib -le 0 ] || fallocate -l ${{kib}}KiB /mnt/filler/rest
"""
DATA = "cat" + FREE_MIB * " /mnt/filler/block"
WRITTEN_MIB = """\
awk '{print int($7 / 2048)}' /sys/class/block/$(basename $(realpath /dev/vastsky/docs))/stat"""
EVIDENCE = """\
grep -E 'Mem|Dirty|Writeback' /proc/meminfo
for pid in $(pgrep -r D); do cat /proc/$pid/{comm,stack}; done
"""


def test_buffered_writers_on_the_head_do_not_hang(debs: tuple[Path, ...]) -> None:
    with Lab(kernels={HEAD: STABLE}) as lab:
        hosts = Hosts(lab, heads=(MANAGER, HEAD), stores=())
        lab.up({name: [Disk("nvme0", 512 * MIB)] for name in hosts.heads}, debs, hosts.prepare)
        unite(hosts, "nvme0")
        cluster, head = Cluster(lab, hosts), lab[HEAD]
        share = LabShare(cluster, "docs", f"--head {HEAD} --no-standby --nfs {NETWORK}", mib=384)
        share.mount_nfs(head)
        head.run(FILL_MEMORY, 120)

        def written_mib() -> int:
            return int(head.run(WRITTEN_MIB, 60).stdout)

        def have_ended() -> bool:
            return all(each.done() for each in writers)

        began_s = time.monotonic()
        write = f"{DATA} | dd bs=128k conv=fsync of={NFS}/"
        writers = [head.begin(f"{write}{n}", timeout_s=900) for n in range(WRITERS)]
        try:
            while not have_ended():
                mib = written_mib() + 8
                what = f"{mib} MiB have reached the volume"
                eventually(what, lambda mib=mib: have_ended() or written_mib() >= mib, 30)
        except CheckError:
            print(head.run(EVIDENCE, 60, check=False).stdout)
            raise
        for each in writers:
            each.result()
        print(f"{WRITERS * FREE_MIB} MiB were written in {time.monotonic() - began_s:.0f} s")
        assert head.run("grep oom_kill /proc/vmstat").stdout.split() == ["oom_kill", "0"]
        head.run("rm -f /mnt/filler/rest")
        for n in range(WRITERS):
            head.run(f"{DATA} | cmp - /srv/vastsky/docs/files/{n}", 300)
        cluster.healthy(share.name)
