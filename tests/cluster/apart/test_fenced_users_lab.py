"""Each kind of user has a write in flight on a volume of its own when their head is fenced."""

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.cluster.apart.fencing_fixtures import (
    HEAD,
    LIMIT_S,
    SUCCESSOR,
    Counter,
    await_release,
    create,
    fail_over,
    isolate,
    new_lab,
    reconnect,
    serve_nfs,
    start,
)
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.hosts import MANAGER
from tools.cluster.shares import LabShare, mount_nfs, wait_until_served

pytestmark = pytest.mark.lab


class Use(NamedTuple):
    """The commands have the device in $D, and an empty directory in $M. A synchronous writer
    starts on `written`, and `isolated` runs once the head has lost its network."""

    set_up: str = ""
    written: str = ""
    isolated: str = ""
    wrapper: str = ""
    size: str = "16M"
    options: str = ""


FILE = "head -c 1M /dev/zero >$M/file; sync -f $M"
EXT4 = f"mkfs.ext4 -q -b 4096 $D; mount $D $M; {FILE}"
BTRFS = f"mkfs.btrfs -q --mixed $D; mount $D $M; {FILE}"
DETACHED = "</dev/null &>/dev/null setsid --fork"
FIO = "fio --thread --filename=$D --direct=1 --rw=randwrite --loops=1000 --rate_iops=5"
LUKS = "--key-file /etc/hostname --batch-mode"
CONTAINER = """unshare --mount sh -ec 'mount -t overlay -o lowerdir=/usr/games,upperdir=$M/upper,\
workdir=$M/work none /media; umount --lazy $M; exec "$0" "$@"'"""
LIO = "/sys/kernel/config/target/core/fileio_1/lun"
NVMET = "/sys/kernel/config/nvmet/subsystems/nqn.2027-01.test:own/namespaces/1"
PASS_DESCRIPTOR = """python3 -c 'import os, signal, socket, sys
pair = socket.socketpair(); device = os.open(sys.argv[1], os.O_RDWR)
socket.send_fds(pair[0], [b"x"], [device]); os.close(device); signal.pause()' $D hidden-open"""

RELEASED = {
    "mount": Use(EXT4, "$M/file"),
    "xfs": Use(f"mkfs.xfs -q $D; mount $D $M; {FILE}", "$M/file", size="320M"),
    "btrfs": Use(BTRFS, "$M/file", size="64M"),
    "lazy": Use(EXT4, "$M/file", isolated="umount --lazy $M"),
    "unmount": Use(EXT4, isolated=f"{DETACHED} umount $M"),
    "lvm": Use("vgcreate -q vg $D; lvcreate -q -Zn -L 4M -n lv vg", "/dev/mapper/vg-lv"),
    "luks": Use(
        f"cryptsetup luksFormat --type luks1 --pbkdf-force-iterations 1000 {LUKS} $D;"
        f" cryptsetup open {LUKS} $D own",
        "/dev/mapper/own",
    ),
    "swap": Use("mkswap -q $D; swapon $D", options="--thin"),
    "loop": Use("losetup /dev/loop700 $D", "/dev/loop700"),
    "container": Use(
        f"{EXT4}; mkdir $M/upper $M/work; cp $M/file $M/upper; sync -f $M",
        "/media/file",
        wrapper=CONTAINER,
    ),
    "guest": Use(f"{DETACHED} {FIO} --name=guest --ioengine=io_uring --numjobs=2"),
    "killed": Use(
        f"{DETACHED} {FIO} --name=killed --ioengine=io_uring",
        isolated="until grep -q '[1-9]$' /sys/block/$(basename $(realpath $D))/inflight;"
        " do sleep 0.2; done; pkill -KILL -f name=[k]illed",
    ),
    "closing": Use(isolated=f"{DETACHED} dd if=/dev/urandom of=$D bs=4k count=4"),
    "thin": Use(EXT4, "$M/file", options="--thin"),
    "export": Use("vastskyctl volume serve export --initiator iqn.2027-01.test:client", "$D"),
    "served": Use(
        "vastskyctl volume serve served --mount --mkfs; cd /srv/vastsky/served; mkdir upper work;"
        " mount -t overlay -o lowerdir=/usr/games,upperdir=$PWD/upper,workdir=$PWD/work none $M;"
        f" {FILE}",
        "$M/file",
        size="32M",
    ),
}
# Users that the search for writers cannot kill, or cannot find.
UNSEEN = {
    "lio": Use(
        f"{EXT4}; modprobe target_core_file; mkdir -p {LIO};"
        f" echo fd_dev_name=$M/file,fd_dev_size=1048576 >{LIO}/control; echo 1 >{LIO}/enable",
        "$M/file",
    ),
    "nvmet": Use(
        f"mkdir -p {NVMET}; echo -n $D >{NVMET}/device_path; echo 1 >{NVMET}/enable", "$D"
    ),
    "hidden": Use(BTRFS, "$M/file", isolated="mount -t tmpfs none $M", size="64M"),
    "hidden-thin": Use(
        BTRFS, "$M/file", isolated="mount -t tmpfs none $M", size="64M", options="--thin"
    ),
    "unknown": Use(f"{DETACHED} {PASS_DESCRIPTOR}", "$D"),
}
SHARE = "share"
# It writes to another file system, which is mounted on a directory of a volume.
BYSTANDER = "/mnt/mount/nested/file"


def expand(name: str, text: str) -> str:
    return text.replace("$D", f"/dev/vastsky/{name}").replace("$M", f"/mnt/{name}")


def begin(cluster: Cluster, name: str, use: Use) -> None:
    create(cluster, name, use.size, use.options)
    script = f"set -e; D=/dev/vastsky/{name} M=/mnt/{name}; mkdir $M; {use.set_up}"
    cluster[HEAD].run(script, LIMIT_S)


def write(cluster: Cluster, name: str, use: Use) -> None:
    if use.written:
        writer = Counter(cluster[HEAD], name).start(
            expand(name, use.written), expand(name, use.wrapper)
        )
        # One writer at a time leaves the emulated head enough CPU time.
        writer.guest.run(f"pkill -STOP -f '[ ]{writer.log}$'")


def fence_all(cluster: Cluster, uses: dict[str, Use], meanwhile=lambda: None) -> dict[str, int]:
    """Returns the last write that each writer was told of before its head was fenced."""
    head = cluster[HEAD]
    for name, use in uses.items():
        write(cluster, name, use)
    isolate(cluster)
    head.run("pkill -CONT -f '[c]ounter_writer'")
    for name, use in uses.items():
        head.run(expand(name, use.isolated), LIMIT_S)
    fail_over(cluster, list(uses))
    meanwhile()
    before = {name: Counter(head, name).acknowledged() for name in uses if uses[name].written}
    reconnect(cluster)
    return before


@pytest.fixture(scope="module")
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with new_lab() as lab:
        yield start(lab, debs)


def test_known_users_are_released_without_a_reboot(cluster: Cluster) -> None:
    head = cluster[HEAD]
    client = cluster[MANAGER]
    serve_nfs(head, "/var/tmp")
    client.run(f"mount --mkdir -t nfs4 {head.address()}:/var/tmp /mnt/unrelated", LIMIT_S)
    for name, use in RELEASED.items():
        begin(cluster, name, use)
    share = LabShare(cluster, SHARE, f"--head {HEAD} --standby {SUCCESSOR} --nfs 10.77.0.0/24")
    mount_nfs(client, share.nfs_source(), "/mnt/share")
    client.run(FILE.replace("$M", "/mnt/share"), LIMIT_S)
    Counter(client, SHARE).start("/mnt/share/file")
    head.run(f"mount --mkdir -t tmpfs none {Path(BYSTANDER).parent}; sync -f /mnt/mount")
    head.run(f"{DETACHED} sleep 1d 3>{BYSTANDER}; cd /mnt/mount; {DETACHED} sleep 2d")

    before = fence_all(cluster, RELEASED, lambda: wait_until_served(cluster, SHARE, SUCCESSOR))
    await_release(cluster, *RELEASED, SHARE)
    writers = "pgrep -f '[c]ounter_writer|[f]io --thread'"
    eventually("all writers have ended", lambda: head.run(writers, check=False).exit == 1, LIMIT_S)
    assert before == {name: Counter(head, name).acknowledged() for name in before}
    assert not any(head.run(f"cat /run/{name}.err").stdout for name in before)
    head.run("pgrep -xf 'sleep 1d' && pgrep -xf 'sleep 2d'")


def test_unseen_users_get_errors(cluster: Cluster) -> None:
    head = cluster[HEAD]
    for name, use in UNSEEN.items():
        begin(cluster, name, use)
    before = fence_all(cluster, UNSEEN)
    await_release(cluster, *UNSEEN)
    for name in UNSEEN:
        writer = Counter(head, name)
        eventually("its writer has ended", lambda w=writer: not w.is_running(), LIMIT_S)
        assert writer.acknowledged() == before[name]
        cluster.healthy(name, limit_s=LIMIT_S)
    assert "OSError" in head.run("cat /run/hidden.err").stdout
