"""Copies of volumes as streams and images, on real kernels."""

from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster
from tools.lab.guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

SCRIPT = Path(__file__).resolve().parents[1] / "live/backup-volume.bash"
HEAD = "head2"
MIB = 48
# What happens to the file system before each snapshot.
CHANGES = {
    "one": "head -c 6M /dev/urandom > /mnt/a; head -c 6M /dev/urandom > /mnt/b",
    "two": "rm /mnt/a; sync -f /mnt; fstrim /mnt; head -c 2M /dev/urandom > /mnt/c",
    "three": "head -c 300K /dev/urandom | dd of=/mnt/b bs=100K seek=20 conv=notrunc status=none",
}


def test_a_chain_of_increments_is_restored_on_another_volume(cluster: Cluster) -> None:
    head = cluster[HEAD]
    with cluster.new_volume("data", MIB, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} /mnt", 60)
        sizes, sums = [], {}
        since = ""
        for name, change in CHANGES.items():
            head.run(f"{change}; sync -f /mnt", 60)
            head.run(f"vastskyctl volume snapshot data {name}", 180)
            head.run(f"vastskyctl volume export data@{name} - {since} | gzip > /run/{name}.gz", 120)
            sizes.append(int(head.run(f"stat -c %s /run/{name}.gz").stdout))
            sums[name] = sum_of_snapshot(head, f"data@{name}")
            since = f"--since {name}"
        head.run("umount /mnt")
        assert sizes[0] > 12 << 20 > 5 << 20 > sizes[1] > 2 << 20 > sizes[2]

    with cluster.new_volume("restored", MIB, HEAD) as restored:
        refused = head.run(restore("two"), 60, check=False)
        assert refused.exit == 4
        assert "import data@one first" in refused.stderr
        for name in CHANGES:
            assert head.run(restore(name), 300).stdout == (
                f"imported data@{name} into volume restored\n"
            )
            assert sum_of(head, restored) == sums[name]
        head.run(f"fsck.ext4 -fn {restored} && mount {restored} /mnt", 60)
        head.run("vastskyctl volume delete restored@three --yes", 60)
        assert "volume restored is in use" in head.run(restore("three"), 60, check=False).stderr
        head.run("umount /mnt")
        changed = head.run(restore("three"), 60, check=False)
        assert "has changed since restored@two" in changed.stderr
        head.run("vastskyctl volume detach restored", 90)
        head.run("vastskyctl volume rollback restored@two --yes", 60)
        head.run("vastskyctl volume attach restored", 90)
        head.run(restore("three"), 300)
        assert sum_of(head, restored) == sums["three"]


def test_a_scripted_chain_of_exports_can_be_restored(cluster: Cluster) -> None:
    head = cluster[HEAD]
    head.put("/usr/local/sbin/backup-volume", SCRIPT.read_bytes())
    head.run("mkdir -p /backup/data")
    with cluster.new_volume("data", MIB, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} /mnt", 60)
        for change in CHANGES.values():
            head.run(f"{change}; sync -f /mnt", 60)
            head.run("bash /usr/local/sbin/backup-volume data /backup/data", 240)
        wanted = head.run("cd /mnt && sha256sum b c").stdout
        copies = head.run("cd /backup/data && ls -d */*").stdout.split()
        assert [Path(copy).suffix for copy in copies] == [".full", ".incremental", ".incremental"]
        (kept,) = cluster.volume("data").snapshots
        assert kept.name == f"backup-{Path(copies[-1]).stem}"
        head.run("umount /mnt")
    with cluster.new_volume("restored", MIB, HEAD) as restored:
        for copy in copies:
            head.run(f"vastskyctl volume import restored /backup/data/{copy}", 300)
        head.run(f"mount {restored} /mnt", 60)
        assert head.run("cd /mnt && sha256sum b c").stdout == wanted
        head.run("umount /mnt; rm -r /backup /usr/local/sbin/backup-volume")


def test_an_image_goes_in_and_out_unchanged(cluster: Cluster) -> None:
    head, size_bytes = cluster[HEAD], (64 << 20) + 512

    def run(command: str, limit_s: float = 180) -> str:
        return head.run(f"mkdir -p /run/images && cd /run/images && {command}", limit_s).stdout

    run(f"qemu-img create -f qcow2 in.qcow2 {size_bytes}")
    writes = "-c 'write -P 1 0 64k' -c 'write -P 2 30M 1M' -c 'write -P 3 64M 512'"
    run(f"qemu-io {writes} in.qcow2")
    run("vastskyctl volume import guest in.qcow2 --thin", 300)
    view = cluster.volume("guest")
    assert (view.size_bytes, view.labels, view.thin) == (size_bytes, (), True)
    cluster.ctl("volume snapshot guest imported", 180)
    run("vastskyctl volume export guest@imported stream")
    run("vastskyctl volume export guest out.qcow2 --format qcow2 && qemu-img compare *.qcow2")
    assert int(run("stat -c %s out.qcow2")) < 4 << 20
    view = cluster.volume("guest")
    assert [each.name for each in view.snapshots] == ["imported"]
    assert view.space_used_bytes < 16 << 20, "the volume stays thin"

    run(f"yes | head -c 2M > disk && truncate -s {size_bytes} disk")
    loop = run("losetup -f --show disk").strip()
    export = f"vastskyctl volume export guest@imported {loop} --format raw --yes"
    run(f"mkfs.ext4 -qF {loop} && mount {loop} /mnt")
    assert "is in use" in head.run(export, 180, check=False).stderr
    run(f"umount /mnt && udevadm settle && {export}")
    run(f"qemu-img compare -f qcow2 -F raw in.qcow2 {loop}")

    failed = head.run("head -c -99 /run/images/stream | vastskyctl volume import guest - --yes"
                      " --no-snapshot", 180, check=False)  # fmt: skip
    assert "is truncated" in failed.stderr
    assert "import is incomplete" in cluster.volume("guest").message
    run(f"udevadm settle && vastskyctl volume import guest {loop} --yes && losetup -d {loop}")
    run("qemu-img compare -f qcow2 -F raw in.qcow2 /dev/vastsky/guest && rm -r /run/images")
    assert not cluster.volume("guest").labels
    cluster.ctl("volume delete guest@imported --yes", 60)
    cluster.ctl("volume detach guest", 90)
    cluster.ctl("volume delete guest --yes", 90)
    cluster.clean()


def test_only_a_volume_in_use_gets_a_pool_from_its_export(cluster: Cluster) -> None:
    head, export = cluster[HEAD], "vastskyctl volume export plain /run/out --format raw --yes"
    with cluster.new_volume("plain", 16, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && udevadm settle", 120)
        done = head.run(f"{export} >&2 && cmp /run/out {device}", 180)
        assert "needs a snapshot" not in done.stderr
        assert not cluster.volume("plain").space_bytes
        write = f"dd if=/run/out of={device} bs=4k count=1 status=none"
        writer = f"while [ ! -e /run/exported ]; do {write}; done"
        done = head.run(f"{writer} & {export} >&2; touch /run/exported; wait", 300)
        assert "being written" in " ".join(done.stderr.split())
        head.run(f"cmp /run/out {device} && rm /run/out /run/exported && udevadm settle", 120)


def restore(name: str) -> str:
    return f"gzip -dc /run/{name}.gz | vastskyctl volume import restored -"


def sum_of(head: Guest, device: str) -> str:
    """Reads what is on the disks, not what the page cache has."""
    return head.run(f"dd if={device} iflag=direct bs=1M status=none | sha256sum", 120).stdout


def sum_of_snapshot(head: Guest, name: str) -> str:
    head.run(f"vastskyctl volume attach {name}", 90)
    found = sum_of(head, f"/dev/vastsky/{name}")
    head.run(f"vastskyctl volume detach {name}", 90)
    return found
