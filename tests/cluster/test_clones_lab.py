"""Clones on real kernels: used on another head while they are copied, and through a power cut."""

import pytest

from tests.cluster.conftest import REBUILD_DELAY_S
from tests.cluster.volume_fixtures import stands_alone
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.copies import compare_copies

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

HEAD, OTHER = "head2", "head1"
MNT = "/mnt"


def test_a_clone_is_used_on_another_head_while_it_is_copied(cluster: Cluster) -> None:
    head, other = cluster[HEAD], cluster[OTHER]
    with cluster.new_volume("data", 48, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} {MNT}", 60)
        head.run(f"head -c 5M /dev/urandom > {MNT}/precious && sync -f {MNT}")
        wanted = head.run(f"sha256sum < {MNT}/precious").stdout
        source = Writer(head, f"{MNT}/blocks", "data", 4 << 20).begin()
        source.goes_on()
        said = cluster.ctl(f"volume clone data copy --attach {OTHER}", 240).stdout
        assert "volume copy is a clone of data and is ready for use; job " in said
        other.run(f"mount /dev/vastsky/copy {MNT}", 60)
        assert other.run(f"sha256sum < {MNT}/precious", 60).stdout == wanted
        clone = Writer(other, f"{MNT}/more", "copy", 4 << 20).begin()
        clone.goes_on()
        eventually("it is copied", lambda: stands_alone(cluster, "copy"), 180)
        clone.goes_on()
        clone.end()
        clone.verify()
        other.run(f"umount {MNT}")
        source.end()
        source.verify()
        head.run(f"umount {MNT}")
        compare_copies(cluster.hosts, OTHER, cluster.hosts.stores, 2)
        cluster.ctl("volume detach copy", 90)
        cluster.ctl("volume delete copy --yes", 90)


def test_clone_of_a_thin_volume_is_thin(cluster: Cluster) -> None:
    """The volume is larger than the disks. The rate limit keeps the clone's pool on top of its
    source's pool while it is mounted and written to."""
    head, other = cluster[HEAD], cluster[OTHER]
    cluster.ctl("volume create sparse 256M --thin", 90)
    cluster.ctl(f"volume attach sparse {HEAD}", 120)
    # Few inodes, because ext4 zeroes their tables in the background.
    head.run("mkfs.ext4 -qF -b 4096 -N 256 -J size=4 /dev/vastsky/sparse", 90)
    head.run(f"mount /dev/vastsky/sparse {MNT}", 60)
    head.run(f"head -c 3M /dev/urandom > {MNT}/precious && sync -f {MNT}", 60)
    checksum = f"dd if={MNT}/precious iflag=direct bs=1M status=none | sha256sum"
    wanted = head.run(checksum, 60).stdout
    timeouts = f"[timeouts]\nrebuild_delay_s = {REBUILD_DELAY_S}\n"
    cluster.put_settings(f"{timeouts}[rebuild]\nrate_max_kib_s = 1024\n")
    cluster.ctl(f"volume clone sparse copy --attach {OTHER}", 300)
    other.run(f"mount /dev/vastsky/copy {MNT}", 90)
    writer = Writer(other, f"{MNT}/more", "thin-copy", 1 << 20).begin()
    head.run(f"head -c 3M /dev/urandom | dd of={MNT}/precious conv=notrunc,fsync", 60)
    changed = head.run(checksum, 60).stdout
    assert other.run(checksum, 90).stdout == wanted != changed
    writer.goes_on()
    cluster.put_settings(timeouts)
    eventually("it is copied", lambda: stands_alone(cluster, "copy"), 240)
    assert cluster.volume("copy").thin
    writer.goes_on()
    writer.end()
    other.run(f"umount {MNT}", 60)
    compare_copies(cluster.hosts, OTHER, cluster.hosts.stores, 2)
    assert head.run(checksum, 60).stdout == changed
    head.run(f"umount {MNT}", 60)
    for name in ("sparse", "copy"):
        cluster.ctl(f"volume detach {name}", 120)
    cluster.ctl("volume delete sparse --yes", 90)

    cluster.ctl(f"volume attach copy {OTHER}", 120)
    other.run(f"e2fsck -fn /dev/vastsky/copy && mount /dev/vastsky/copy {MNT}", 120)
    assert other.run(checksum, 60).stdout == wanted
    writer.verify()
    other.run(f"umount {MNT}", 60)
    cluster.ctl("volume detach copy", 90)
    cluster.ctl("volume delete copy --yes", 90)
    cluster.clean()


def test_compaction_returns_discarded_space(cluster: Cluster) -> None:
    head, other, device = cluster[HEAD], cluster[OTHER], "/dev/vastsky/data"
    # Its pool gets 48 MiB. A pool of 32 MiB could not shrink: any pool in use grows to that.
    cluster.ctl("volume create data 384M --thin", 90)
    cluster.ctl(f"volume attach data {HEAD}", 120)
    head.run(f"dd if=/dev/urandom of={device} bs=1M count=8 oflag=direct conv=fsync", 90)
    head.run(f"blkdiscard -f -l 6M {device}", 60)
    checksum = f"dd if={device} iflag=direct bs=1M count=8 status=none | sha256sum"
    wanted, before = head.run(checksum, 60).stdout, cluster.volume("data")
    cluster.ctl("volume detach data", 90)
    cluster.ctl("volume compact data", 240)
    cluster.ctl(f"volume attach data {OTHER}", 240)
    assert other.run(checksum, 90).stdout == wanted
    eventually(
        "the source is gone", lambda: before.id not in cluster.ctl("volume list").stdout, 240
    )
    assert other.run(checksum, 60).stdout == wanted
    after = cluster.volume("data")
    assert after.raw_bytes < before.raw_bytes
    assert after.space_used_bytes < 6 << 20
    cluster.ctl("volume detach data", 90)
    cluster.ctl("volume delete data --yes", 90)
    cluster.clean()


def test_clones_of_a_golden_image_outlive_a_power_cut_of_its_head(cluster: Cluster) -> None:
    """The image is detached. A head takes it for as long as its clones are copied."""
    head, names = cluster[HEAD], ("one", "two", "three")
    with cluster.new_volume("golden", 24, HEAD) as device:
        head.run(f"mkfs.ext4 -qF {device} && mount {device} {MNT}", 60)
        head.run(f"echo image > {MNT}/file && umount {MNT}")
        cluster.ctl("volume detach golden", 90)
        # The head with the fewest volumes takes it.
        cluster.ctl("volume create ballast 8M --copies 1", 90)
        cluster.ctl(f"volume attach ballast {OTHER}", 90)
        timeouts = f"[timeouts]\nrebuild_delay_s = {REBUILD_DELAY_S}\n"
        cluster.put_settings(f"{timeouts}[rebuild]\nrate_max_kib_s = 1024\n")
        for name in names:
            cluster.ctl(f"volume clone golden {name}", 240)
        assert eventually("a head has it", lambda: _mended_on(cluster, "golden"), 60) == HEAD
        cluster.ctl(f"volume attach one {OTHER}", 240)
        writer = Writer(cluster[OTHER], "/dev/vastsky/one", "one").begin()
        writer.goes_on()
        assert not stands_alone(cluster, *names), "the copies ended before the power cut"
        head.kill()
        writer.goes_on(limit_s=180)
        cluster.power_on(HEAD)
        cluster.put_settings(timeouts)
        eventually("all are copied", lambda: stands_alone(cluster, *names), 300)
        writer.end()
        writer.verify()
        cluster.ctl("volume detach one", 90)
        cluster.ctl(f"volume attach two {HEAD}", 120)
        head.run(f"mount /dev/vastsky/two {MNT}", 60)
        assert head.run(f"cat {MNT}/file").stdout == "image\n"
        head.run(f"umount {MNT}")
        cluster.ctl("volume detach two", 90)
        cluster.ctl("volume detach ballast", 90)
        for name in (*names, "ballast"):
            cluster.ctl(f"volume delete {name} --yes", 90)


def _mended_on(cluster: Cluster, name: str) -> str:
    """Returns the head that has the volume without a device."""
    words = cluster.volume(name).message.split(" on ")
    return words[-1] if "clones" in words[0] else ""
