"""Measures a share's throughput relative to the same server configured by hand on the head.

Both export the same directory of the same mount, and flush every write. Only the share also flushes
an SMB file on close. They alternate, and the client is another host.
`./run bench --shares` runs it.
"""

import statistics
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from tools.bench.jobs import run_fio
from tools.cluster.cluster import make_cluster
from tools.cluster.deviations import for_benchmark
from tools.cluster.shares import (
    IMMEDIATE_CLOSE,
    NETWORK,
    NFS,
    PASSWORD,
    SMB,
    USER,
    LabShare,
    mount_nfs,
    mount_smb,
)
from tools.lab.guest import Guest
from tools.lab.lab import Lab
from vastskyd.services.smb import GROUP_ID

HEAD, STORES = "head1", ("store1", "store2")
NAME = "bench"
FILES = f"/srv/vastsky/{NAME}/files"
REFERENCE = "/mnt/reference"
RUN_S, FILE_MIB, SMALL_FILES = 4, 16, 40
# Creating the files takes a fraction of a second, which is too short for a whole round.
SMALL_FILE_TURNS = 8

NFS_SERVER = f"""\
set -e
mountpoint -q /proc/fs/nfsd || mount -t nfsd nfsd /proc/fs/nfsd
exportfs -o rw,sync,fsid=0,no_subtree_check {NETWORK}:{FILES}
systemd-run --unit reference-mountd rpc.mountd --foreground --no-nfs-version 3
rpc.nfsd --no-nfs-version 3 --grace-time 10 16
"""
SMB_SERVER = f"""\
set -e
printf '%s\\n' '[{NAME}]' 'path = {FILES}' 'read only = no' 'sync always = yes' \\
    'server smb encrypt = required' >/etc/samba/smb.conf
groupadd --gid {GROUP_ID} share
useradd --gid {GROUP_ID} {USER}
printf '%s\\n' {PASSWORD} {PASSWORD} | smbpasswd -s -a {USER}
systemd-run --unit reference-smbd -p Type=notify smbd --foreground --no-process-group
"""
_CREATE_FILES = f"""\
set -e
cd $(mktemp -d -p {{directory}})
begun=$EPOCHREALTIME
for n in $(seq {SMALL_FILES}); do echo $n >$n; done
echo $begun $EPOCHREALTIME
rm $(seq {SMALL_FILES})
"""


def _fio(options: str, client: Guest, directory: str) -> float:
    short = f"--size={FILE_MIB}M --runtime={RUN_S} --fallocate=none {options}"
    return run_fio(short, client, f"{directory}/data").iops


def _create_files(client: Guest, directory: str) -> float:
    printed = client.run(_CREATE_FILES.format(directory=directory), 180).stdout
    begun_s, ended_s = map(float, printed.split())
    return SMALL_FILES / (ended_s - begun_s)


JOBS: dict[str, Callable[[Guest, str], float]] = {
    "1 MiB sequential writes": partial(_fio, "--rw=write --bs=1M --iodepth=4"),
    "1 MiB sequential reads": partial(_fio, "--rw=read --bs=1M --iodepth=4"),
    "4 KiB writes, each with fsync": partial(_fio, "--rw=randwrite --bs=4k --fsync=1"),
    "small files created": _create_files,
}


def measure(protocol: str, client: Guest, mount: str, rounds: int) -> None:
    """Compares the share at `mount` with the server at REFERENCE, and unmounts both."""
    for directory in (mount, REFERENCE):
        # This also waits for the end of the NFS grace period.
        client.run(f"dd if=/dev/zero of={directory}/data bs=1M count={FILE_MIB} conv=fsync", 240)
    for what, job in JOBS.items():
        speeds: dict[str, list[float]] = {mount: [], REFERENCE: []}
        turns = SMALL_FILE_TURNS if job is _create_files else 1
        for number in range(rounds * turns):
            for directory in (REFERENCE, mount) if number % 2 else (mount, REFERENCE):
                speeds[directory].append(job(client, directory))
        for path, found in speeds.items():
            starts = range(0, len(found), turns)
            speeds[path] = [statistics.harmonic_mean(found[at : at + turns]) for at in starts]
        ratios = [ours / theirs for ours, theirs in zip(*speeds.values(), strict=True)]
        each = ", ".join(f"{ratio:.2f}" for ratio in ratios)
        print(
            f"{protocol}, {what}: {statistics.median(ratios):.2f} relative to a server configured"
            f" by hand ({each}), {statistics.median(speeds[mount]):.1f}/s",
            flush=True,
        )
    client.run(f"umount {mount} {REFERENCE}", 120)


def run(debs: Sequence[Path], rounds: int) -> None:
    with Lab() as lab:
        cluster = make_cluster(
            lab,
            debs,
            heads=(HEAD,),
            stores=STORES,
            disk_mib=256,
            generous_timeouts=True,
            deviations=for_benchmark(),
        )
        head, client = lab[HEAD], lab[STORES[-1]]
        share = LabShare(cluster, NAME, f"--nfs {NETWORK}", mib=128)
        cluster.healthy(NAME, limit_s=300)
        # Both servers' users write to this file.
        head.run(f"install -m 666 /dev/null {FILES}/data")

        head.run(NFS_SERVER, 120)
        share.mount_nfs(client)
        mount_nfs(client, f"{head.address()}:/", REFERENCE)
        measure("NFS", client, NFS, rounds)
        head.run("rpc.nfsd 0 && exportfs -ua && systemctl stop reference-mountd", 60)

        cluster.ctl(f"share set {NAME} --no-nfs --smb", 180)
        share.set_password("add", USER, PASSWORD)
        head.run(SMB_SERVER, 120)
        # A deferred close would not be timed, or would delay the other server's turn.
        for address, path in ((share.address, SMB), (head.address(), REFERENCE)):
            mount_smb(client, f"//{address}/{NAME}", path, IMMEDIATE_CLOSE)
        measure("SMB", client, SMB, rounds)
