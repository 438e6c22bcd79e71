"""Follows the documented remedies for bad sectors."""

import re

import pytest

from tests.cluster.apart.block_fixtures import blocks, lost
from tests.cluster.apart.remedy_fixtures import (
    FIRST,
    HANG_S,
    SECOND,
    ScsiDisks,
    show,
    small_cluster,
    stays,
)
from tests.conftest import ROOT
from tools.cluster.cluster import enrol, eventually
from tools.lab.kernels import UML

pytestmark = pytest.mark.lab

DEVICE = "/dev/vastsky/data"
# Parity blocks lack the text, because it cancels out.
ORIGINAL = "printf '<block %-4089s' {0..511} >/run/original"
FILL = f"{ORIGINAL} && dd if=/run/original of={DEVICE} bs=1M oflag=direct conv=fsync"
COMPARE = f"{ORIGINAL} && dd if={DEVICE} bs=1M count=2 iflag=direct | cmp - /run/original"
WRITE = f"dd if=/dev/zero of={DEVICE} bs=4096 seek=1500 count=1 oflag=direct"


def from_guide(start):
    guide = (ROOT / "docs/guide/disks.md").read_text()
    (command,) = re.findall(rf"^ +({re.escape(start)}.*)", guide, re.MULTILINE)
    return command


def offset_on(cluster, node):
    legs = cluster.volume("data").segments[0].legs
    return next(leg.offset_bytes for leg in legs if leg.node == node)


def test_block_of_a_kept_replica_completes_a_mirrors_rebuild(debs):
    with small_cluster(debs, {FIRST: 2, SECOND: 0}) as cluster:
        head, disks = cluster[FIRST], ScsiDisks(cluster[SECOND])
        cluster.ctl("volume create shift 8M --copies 1")  # so that the legs' offsets differ
        enrol(head, "d0")
        cluster.ctl("volume create data 8M --layout mirror --attach")
        head.run(FILL)
        enrol(head, "d1")
        disks.damage("<block 37 ", offset_on(cluster, SECOND))
        head.unplug_disk("d0")
        write = head.begin(WRITE, HANG_S)
        eventually("the leg is kept", lambda: cluster.volume("data").segments[0].kept, 20)
        head.plug_disk("d0")
        eventually("a read fails", lambda: cluster[SECOND].run("dmesg | grep 'medium error'"), 20)
        stays("it is stuck", lambda: cluster.volume("data").health != "redundant", 15)
        show(head, "vastskyctl status; vastskyctl volume show data")

        said = show(head, "vastskyctl volume salvage data --yes", 90)
        assert "lacks the writes since about" in said
        # scsi_debug fails a sector even after a write.
        assert "copied 4.0 KiB, which may be stale; still lost: 4.0 KiB" in said
        assert disks.remap()
        assert "suspended" not in show(head, "vastskyctl status")
        cluster.healthy("data", limit_s=20)
        write.result(30)
        head.run(COMPARE)

        extents = "$(dmsetup ls | grep -o '^vastsky-extent-[0-9a-f]*')"
        cluster[SECOND].run(f"dmsetup suspend {extents} && systemctl restart vastskyd", 60)
        is_active = f"! dmsetup info {extents} | grep SUSPENDED"
        eventually("an interrupted rewrite ends", lambda: cluster[SECOND].run(is_active), 30)


def test_block_that_stalls_a_parity_volume_is_given_up(debs):
    with small_cluster(debs, {FIRST: 3, SECOND: 0}) as cluster:
        head, store, disks = cluster[FIRST], cluster[SECOND], ScsiDisks(cluster[SECOND])
        cluster.ctl("cluster set --failure-domain disk")
        enrol(head, "d0", "d1")
        cluster.ctl("volume create data 8M --layout raid5 --legs 3 --attach")
        head.run(FILL)
        head.unplug_disk("d1")
        head.run(WRITE, 60)
        cluster.healthy("data", "degraded", 20)
        cluster.ctl("volume detach data")  # empties the journal and the stripe cache
        cluster.ctl("volume attach data")
        head.run("udevadm settle")
        disks.damage("<block", offset_on(cluster, SECOND) + (5388 << 10))
        read = head.begin(COMPARE.replace("cmp", "cmp -l"), HANG_S, check=False)
        eventually("it is named", lambda: cluster.volume("data").errors, 40)
        named = rf"block (\d+) of {SECOND}:(\S+), affecting 128.0 KiB at byte (\d+)"
        ((block, path, start),) = set(re.findall(named, show(head, "vastskyctl status")))
        assert int(block) == disks.block

        def step(first_words):
            return from_guide(first_words).replace("2469", block).replace("/dev/sdb", path)

        assert "No data available" in show(store, step("dd if=/dev/sdb"))
        store.run(step("dd of=/dev/sdb"))
        assert disks.remap()
        wrong = [int(line.split()[0]) - 1 for line in read.result(30).stdout.splitlines()]
        assert int(start) <= min(wrong) <= max(wrong) < int(start) + (128 << 10)
        eventually("it is no longer named", lambda: not cluster.volume("data").errors, 30)
        enrol(head, "d2")
        cluster.healthy("data", limit_s=60)
        at = f"bs=128K count=1 skip={start}B seek={start}B"
        head.run(f"dd if=/run/original of={DEVICE} {at} oflag=direct conv=fsync && {COMPARE}")
        assert "no difference" in show(head, "vastskyctl volume scrub data")


def test_mirror_with_one_replica_fails_only_the_bad_block(debs):
    with small_cluster(debs, {FIRST: 2, SECOND: 0}) as cluster:
        head, disks = cluster[FIRST], ScsiDisks(cluster[SECOND])
        enrol(head, "d0")
        cluster.ctl("volume create data 8M --layout mirror --attach")
        blocks(cluster, "data", "write")
        head.unplug_disk("d0")
        head.run(WRITE, 60)
        disks.damage("<data 37>", offset_on(cluster, SECOND))
        assert blocks(cluster, "data") == [37]
        eventually("it is listed", lambda: lost(cluster, "data") == ["4.0 KiB at byte 151552"], 10)
        enrol(head, "d1")
        stays("no rebuild stalls it", lambda: cluster.volume("data").health == "degraded")
        head.run(from_guide("dd if=/dev/zero"))
        assert disks.remap()
        cluster.healthy("data", limit_s=40)
        eventually("nothing is lost", lambda: not lost(cluster, "data"), 10)


def test_bad_sector_of_an_own_disk_is_listed_and_overwritten(debs):
    with small_cluster(debs, {FIRST: 0}) as cluster:
        head, disks = cluster[FIRST], ScsiDisks(cluster[FIRST], 2)
        mount, scrub = f"mount {DEVICE} /srv/data", "vastskyctl volume scrub data"
        cluster.ctl("volume create data 12M --attach")
        head.run(f"mkfs.ext4 -qb 4096 {DEVICE} && mkdir -p /srv/data && {mount} && {ORIGINAL}")
        head.run(f"cp /run/original /srv/data/file && umount /srv/data && {mount}")
        disks.damage("<block 37 ", offset_on(cluster, FIRST))
        show(head, scrub, 120)
        eventually("it is listed", lambda: lost(cluster, "data"), 30)

        assert "/srv/data/file: Input/output error" in show(head, from_guide("find /srv/data"))
        head.run("umount /srv/data")
        block = int(lost(cluster, "data")[0].split()[-1]) // 4096

        def step(start, inode=""):
            command = from_guide(start).replace("151552", str(block * 4096))
            return head.run(command.replace("INODE", inode)).stdout

        assert "/file" in step('debugfs -R "ncheck', step('debugfs -R "icheck').split()[-1])
        step("dd if=/dev/zero")
        assert disks.remap()
        head.run(f"e2fsck -fn {DEVICE} && {mount} && cp /run/original /srv/data/file")
        assert "no difference" in show(head, scrub)
        eventually("nothing is lost", lambda: not cluster.volume("data").lost_ranges, 10)


def test_own_bad_sector_of_a_degraded_parity_volume_is_named(debs):
    with small_cluster(debs, {FIRST: 2, SECOND: 0}, head2=UML) as cluster:
        other, head, disks = cluster[FIRST], cluster[SECOND], ScsiDisks(cluster[SECOND])
        cluster.ctl("cluster set --failure-domain disk")
        enrol(other, "d0", "d1")
        cluster.ctl(f"volume create data 8M --layout raid5 --legs 3 --attach {SECOND}")
        head.run(FILL)
        other.unplug_disk("d1")
        head.run(WRITE, 60)
        cluster.healthy("data", "degraded", 20)
        cluster.ctl("volume detach data")  # empties the journal and the stripe cache
        cluster.ctl(f"volume attach data {SECOND}")
        head.run("udevadm settle")
        # This is beyond the stripes that udev has brought into the cache again.
        disks.damage("<block", offset_on(cluster, SECOND) + (5376 << 10))
        read = head.begin(COMPARE, HANG_S, check=False)
        eventually("it is named", lambda: cluster.volume("data").errors, 40)
        assert not read.done()
        assert f"block {disks.block} of {SECOND}:" in show(head, "vastskyctl status")
