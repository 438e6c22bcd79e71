"""Applies rules.d with the real udev: which disks it marks as ours, and which links volumes get."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kernel.loops import loop_device
from tests.requirements import require_program
from tests.udev.udevd import OURS, Udevd, private_udevd
from vastskyd.kernel.devicemapper import ioctl
from vastskyd.model.device_names import BaseName, UseName, VolumeDeviceName, volume_dm_name
from vastskyd.model.ids import VolumeId
from vastskyd.model.ondisk.disk_metadata import SLOT_MAGIC, SLOT_OFFSETS_BYTES
from vastskyd.model.units import MIB

# The udev under test is in the lab's Debian 13 root, which is downloaded on first use.
pytestmark = pytest.mark.packages

SIZE = 96 * MIB


@pytest.fixture(scope="module")
def udevd() -> Udevd:
    return private_udevd()


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    with loop_device(tmp_path, SIZE) as device:
        yield device


def put(disk: str, offset_bytes: int, content: bytes) -> None:
    with open(disk, "r+b") as file:
        file.seek(offset_bytes)
        file.write(content)


def is_marked(found: dict[str, str]) -> bool:
    return found.get("VASTSKY_MEMBER") == "1"


def test_the_rules_are_well_formed(udevd: Udevd) -> None:
    udevd.verify()


def test_empty_disk_is_not_marked(udevd: Udevd, disk: str) -> None:
    found = udevd.properties(disk)
    assert found["DEVNAME"] == disk
    assert not is_marked(found)
    assert "ID_FS_TYPE" not in found


@pytest.mark.parametrize("offset_bytes", SLOT_OFFSETS_BYTES)
def test_a_disk_with_either_slot_is_ours(udevd: Udevd, disk: str, offset_bytes: int) -> None:
    put(disk, offset_bytes, SLOT_MAGIC)
    found = udevd.properties(disk)
    assert is_marked(found)
    assert (found["ID_FS_TYPE"], found["ID_FS_USAGE"]) == ("vastsky_member", "raid")
    assert found["UDISKS_IGNORE"] == "1"
    # vastskyd finds the disk by its persistent links.
    assert found["DEVLINKS"]


def test_similar_signature_is_not_marked(udevd: Udevd, disk: str) -> None:
    put(disk, SLOT_OFFSETS_BYTES[0], SLOT_MAGIC[:-1] + b"!")
    put(disk, SLOT_OFFSETS_BYTES[1] - 1, SLOT_MAGIC)
    assert not is_marked(udevd.properties(disk))


def test_foreign_signature_takes_precedence(udevd: Udevd, disk: str) -> None:
    """A file system was created on a former vastsky disk, whose slots are still intact."""
    subprocess.run(
        [require_program("mkfs.ext4", "e2fsprogs"), "-q", "-F", disk], check=True, timeout=30
    )
    put(disk, SLOT_OFFSETS_BYTES[0], SLOT_MAGIC)
    found = udevd.properties(disk)
    assert found["ID_FS_TYPE"] == "ext4"
    assert not is_marked(found)


def test_a_disk_with_a_partition_table_is_not_ours(udevd: Udevd, disk: str) -> None:
    put(disk, SLOT_OFFSETS_BYTES[0], SLOT_MAGIC)
    put(disk, 446, bytes([0, 0, 0, 0, 0x83, 0, 0, 0]) + (2048).to_bytes(4, "little") * 2)
    put(disk, 510, b"\x55\xaa")
    found = udevd.properties(disk)
    assert found["ID_PART_TABLE_TYPE"] == "dos"
    assert not is_marked(found)


@pytest.mark.parametrize("is_enrolled", [False, True])
def test_enrolled_disk_keeps_its_counters_despite_a_tuning_rule(
    udevd: Udevd, disk: str, tmp_path: Path, is_enrolled: bool
) -> None:
    rules, name = shutil.copytree(OURS, tmp_path / "rules"), Path(disk).name
    (rules / "99-tuning.rules").write_text(f'KERNEL=="{name}", ATTR{{queue/iostats}}="0"\n')
    put(disk, SLOT_OFFSETS_BYTES[0], SLOT_MAGIC * is_enrolled)
    switch = Path("/sys/block", name, "queue/iostats")
    try:
        udevd.properties(disk, rules)
        assert int(switch.read_text()) == is_enrolled
    finally:
        switch.write_text("1")


VOLUME = VolumeId("0123456789abcdef01234567")
UUID = VolumeDeviceName(VOLUME, 12).dm_uuid()


def links(udevd: Udevd, disk: str, directory: Path, name: str, uuid: str) -> set[str]:
    """Returns the links that a device-mapper device with this name and UUID would get. The disk
    stands in for it."""
    text = (OURS / "56-vastsky.rules").read_text()
    assert 'KERNEL=="dm-*"' in text
    (directory / "56.rules").write_text(text.replace('KERNEL=="dm-*"', 'KERNEL=="loop*"'))
    named = f'SUBSYSTEM=="block", ENV{{DM_NAME}}="{name}", ENV{{DM_UUID}}="{uuid}"\n'
    (directory / "55.rules").write_text(named)
    found = udevd.properties(disk, directory)
    assert ":systemd:" in found["TAGS"]
    return {link for link in found.get("DEVLINKS", "").split() if "vastsky" in link}


@pytest.mark.parametrize("uuid", [UUID, UseName(VOLUME, 3).dm_uuid()])
def test_a_volume_has_links_by_its_name_and_by_its_id(
    udevd: Udevd, disk: str, tmp_path: Path, uuid: str
) -> None:
    rules = tmp_path / "rules"
    rules.mkdir()
    assert links(udevd, disk, rules, volume_dm_name("data-1.x_y"), uuid) == {
        "/dev/vastsky/data-1.x_y",
        f"/dev/vastsky/by-id/{VOLUME}",
        f"/dev/disk/by-id/vastsky-{VOLUME}",
    }


@pytest.mark.parametrize("uuid", [UUID, VolumeDeviceName(VOLUME, 12, for_guest=True).dm_uuid()])
def test_a_volumes_partition_has_links_by_the_volumes_id(
    udevd: Udevd, disk: str, tmp_path: Path, uuid: str
) -> None:
    """Links by name could clash with those of a volume named data-part1."""
    rules = tmp_path / "rules"
    rules.mkdir()
    assert links(udevd, disk, rules, "vastsky-volume-data-part11", f"part11-{uuid}") == {
        f"/dev/vastsky/by-id/{VOLUME}-part11",
        f"/dev/disk/by-id/vastsky-{VOLUME}-part11",
    }


@pytest.mark.parametrize("for_guest", [False, True])
def test_only_a_guest_disk_is_not_probed(
    udevd: Udevd, disk: str, tmp_path: Path, for_guest: bool
) -> None:
    """The rules of LVM, mdadm and btrfs act on ID_FS_TYPE, which Debian's rule for device-mapper
    devices sets."""
    subprocess.run(
        [require_program("mkfs.ext4", "e2fsprogs"), "-q", "-F", disk], check=True, timeout=30
    )
    rules = tmp_path / "rules"
    rules.mkdir()
    probing = (udevd.tree / "usr/lib/udev/rules.d/60-persistent-storage-dm.rules").read_text()
    (rules / "60-dm.rules").write_text(probing)
    (rules / "54.rules").write_text('ENV{DM_UDEV_RULES_VSN}="3"\n')
    uuid = VolumeDeviceName(VOLUME, 12, for_guest).dm_uuid()
    assert links(udevd, disk, rules, volume_dm_name("vm"), uuid) >= {
        "/dev/vastsky/vm",
        f"/dev/vastsky/by-id/{VOLUME}",
        f"/dev/disk/by-id/vastsky-{VOLUME}",
    }
    found = udevd.properties(disk, rules)
    assert found.get("ID_FS_TYPE") == (None if for_guest else "ext4")
    assert (f"/dev/disk/by-id/vastsky-guest-{VOLUME}" in found["DEVLINKS"].split()) == for_guest
    assert found.get("SYSTEMD_READY") != "0"


def test_an_internal_device_has_no_links_and_is_left_alone(
    udevd: Udevd, disk: str, tmp_path: Path
) -> None:
    rules = tmp_path / "rules"
    rules.mkdir()
    of_uses = (BaseName(VOLUME, 1).dm_uuid(), UseName(VOLUME, 1).link().dm_uuid())
    leg = f"VASTSKY-LEG-{VOLUME}-0-00000000000000e1-1"
    for uuid in (leg, "VASTSKY-EXTENT-00000000000000e1", *of_uses):
        assert links(udevd, disk, rules, "vastsky-leg-e1", uuid) == set()
        found = udevd.properties(disk, rules)
        assert found["SYSTEMD_READY"] == "0"
        assert found["DM_UDEV_DISABLE_OTHER_RULES_FLAG"] == "1"


def test_the_rule_for_internal_devices_decodes_their_cookie() -> None:
    text = (OURS / "09-vastsky.rules").read_text()
    assert f'ENV{{DM_COOKIE}}=="{ioctl.cookie(ioctl.INTERNAL)}"' in text
    decoded = re.findall(r'ENV\{DM_UDEV_(\w+)_FLAG\}="1"', text)
    assert set(decoded) == {flag.name for flag in ioctl.INTERNAL}
