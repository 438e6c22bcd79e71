"""Volumes of layout mirror on one host: its power cut under writes, a reboot, and a lost disk."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.alone.single import ONE, WHOLE, Single
from tools.cluster.cluster import Writer, eventually
from tools.lab.lab import Lab

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

DEVICE = "/dev/vastsky/two"
# The sum of each leg's data, which begins behind the mirror's own data and the guard.
SUMS = (
    "for leg in /dev/mapper/vastsky-leg-*; do"
    " dd if=$leg bs=1M skip=5 count=16 iflag=direct status=none | md5sum; done"
)


@pytest.fixture(scope="module")
def alone(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Single]:
    with Lab() as lab:
        yield Single.made(lab, debs, others=())


def assert_equal_legs(alone: Single, copies: int = 2) -> None:
    sums = alone[ONE].run(SUMS, 120).stdout.splitlines()
    assert len(sums) == copies, sums
    assert len(set(sums)) == 1, sums


def whole_disk_with_a_leg(alone: Single) -> str:
    """The partition and the image file can be neither unplugged nor named by a disk's link."""
    return next(disk for _, disk in alone.leg_disks("two") if disk in WHOLE)


def test_both_copies_are_the_same_after_a_power_cut_and_a_rebuild(alone: Single) -> None:
    guest = alone[ONE]
    alone.ctl("volume create two 16M --layout mirror --attach", 90)
    writer = Writer(guest, DEVICE, "two").begin()
    writer.goes_on()
    guest.kill()
    writer.lost_power()
    alone.power_on(ONE)
    alone.attached("two", 120)
    alone.healthy("two", limit_s=120)
    writer.verify()
    assert_equal_legs(alone)
    writer.begin().goes_on()
    lost = whole_disk_with_a_leg(alone)
    guest.unplug_disk(lost)
    writer.goes_on()
    alone.healthy("two", limit_s=120)
    assert lost not in [disk for _, disk in alone.leg_disks("two")]
    guest.plug_disk(lost)
    eventually("the disk is back", lambda: not alone.status().problems, 120)
    writer.goes_on()
    writer.end()
    writer.verify()
    assert_equal_legs(alone)
    assert "cannot be compared" in guest.run("vastskyctl volume scrub two", check=False).stderr
    alone.ctl("volume detach two", 90)
    alone.ctl("volume delete two --yes", 90)
    eventually("nothing of it is left", lambda: "two" not in alone.ctl("volume list").stdout, 30)
    alone.clean()


def test_a_mounted_volume_survives_a_reboot(alone: Single) -> None:
    guest = alone[ONE]
    alone.ctl("volume create two 16M --layout mirror --copies 3 --attach", 90)
    guest.run(f"mkfs.ext4 -q -F {DEVICE} && mount {DEVICE} /mnt && echo here > /mnt/file", 120)
    guest.reboot()
    alone.hosts.put_programs(guest)
    alone.attached("two", 120)
    alone.healthy("two", limit_s=120)
    assert guest.run(f"mount {DEVICE} /mnt && cat /mnt/file", 60).stdout == "here\n"
    guest.run("umount /mnt", 60)
    assert_equal_legs(alone, 3)
    disk = whole_disk_with_a_leg(alone)
    alone.ctl(f"disk retire {ONE}:{guest.disk_link(disk)}", 180)
    alone.healthy("two", limit_s=120)
    assert_equal_legs(alone, 3)
    alone.ctl("volume detach two", 90)
    alone.ctl("volume delete two --yes", 90)
    alone.clean()
