"""Lists disks, on loop devices and on copies of sysfs: a broken disk does not hide the others, and
devices that are no disks are left out."""

import errno
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
import pyudev

from tests.kernel.calls_here import CallsHere
from tests.kernel.loops import loop_device
from vastskyd.kernel import sysfs
from vastskyd.model.errors import DeviceError, LateError, NotFoundError, VastskyError
from vastskyd.model.ondisk.disk_metadata import SLOT_MAGIC
from vastskyd.model.units import MIB
from vastskyd.ports.disks import BlockDevice
from vastskyd.udev import discovery as module
from vastskyd.udev import removable_media, udev_names
from vastskyd.udev.activity import parse_diskstats
from vastskyd.udev.discovery import LinuxDisks

SIZE = 96 * MIB
GIB_SECTORS = 2 * 1024 * 1024

ERRORS: tuple[Exception, ...] = (
    *(
        OSError(number, os.strerror(number))
        for number in (errno.ENXIO, errno.ENOMEDIUM, errno.EIO, errno.EACCES, errno.ETIMEDOUT)
    ),
    NotFoundError("there is no device"),
    LateError("the kernel did not answer"),
)


class FailingCalls(CallsHere):
    """Calls about the device fail, except for the first `at`."""

    def __init__(self, device: str, error: Exception, at: int = 0) -> None:
        self.name = Path(device).name
        self.error: Exception | None = error
        self.left = at

    async def call[T](
        self, act: Callable[[], T], timeout_s: float, what: str, *, exclusive_key: str = ""
    ) -> T:
        if self.error is not None and what.rsplit("/", maxsplit=1)[-1].endswith(self.name):
            if not self.left:
                raise self.error
            self.left -= 1
        return act()


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[tuple[str, str]]:
    (tmp_path / "one").mkdir()
    (tmp_path / "two").mkdir()
    with loop_device(tmp_path / "one", SIZE) as one, loop_device(tmp_path / "two", SIZE) as two:
        yield one, two


async def listed(disks: LinuxDisks) -> dict[str, BlockDevice]:
    return {each.path: each for each in await disks.list()}


@pytest.mark.parametrize("at", range(3))  # udev, the kernel, the device itself
@pytest.mark.parametrize("error", ERRORS, ids=repr)
async def test_unreadable_disk_does_not_hide_others(
    pair: tuple[str, str], error: Exception, at: int
) -> None:
    bad, good = pair
    await LinuxDisks(CallsHere()).write_slot(good, 0, SLOT_MAGIC)
    found = await listed(LinuxDisks(FailingCalls(bad, error, at)))
    assert found[good].member
    assert not found[bad].member
    assert found[bad].found.startswith("unreadable: ")


async def test_unreadable_disk_keeps_its_last_state(pair: tuple[str, str]) -> None:
    bad, _ = pair
    calls = FailingCalls(bad, LateError("the kernel did not answer"))
    calls.error = None
    disks = LinuxDisks(calls)
    await disks.write_slot(bad, 0, SLOT_MAGIC)
    before = (await listed(disks))[bad]
    assert before.member
    calls.error = LateError("the kernel did not answer")
    assert (await listed(disks))[bad] == before


async def test_descriptor_exhaustion_does_not_yield_an_empty_list(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The list fails as a whole, instead of being empty."""

    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", refuse)
        with pytest.raises(DeviceError, match="Too many open files"):
            sysfs.size_bytes(Path("/sys/block/x"))
    with monkeypatch.context() as patch:
        patch.setattr(os, "listdir", refuse)
        with pytest.raises((VastskyError, OSError)):
            await LinuxDisks(CallsHere()).list()


# --- what is a disk -------------------------------------------------------------------------


class Sysfs:
    """A copy of sysfs with the devices that a test adds."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root = root
        for name in ("block", "class/block"):
            (root / name).mkdir(parents=True)
        monkeypatch.setattr(sysfs, "BLOCK", root / "block")
        for part in (module, removable_media):
            monkeypatch.setattr(part, "_CLASS", root / "class/block")

    def put(self, device: str, parts: int = 0, **attributes: object) -> str:
        """Adds a device; `device` is its path below /sys/devices."""
        directory = self.root / "devices" / device
        name = directory.name
        for path in (directory, *(directory / f"{name}{at + 1}" for at in range(parts))):
            path.mkdir(parents=True)
            (path / "size").write_text(f"{GIB_SECTORS}\n")
            (self.root / "class/block" / path.name).symlink_to(path)
            if path != directory:
                (path / "partition").write_text("1\n")
        for attribute, value in attributes.items():
            (directory / attribute).write_text(f"{value}\n")
        (self.root / "block" / name).symlink_to(directory)
        return name


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Sysfs:
    return Sysfs(tmp_path / "sys", monkeypatch)


def test_hidden_nvme_path_is_not_listed(tree: Sysfs) -> None:
    tree.put("virtual/nvme-subsystem/nvme-subsys0/nvme0n1", removable=0, hidden=0)
    tree.put("pci0000:00/0000:00:1d.0/0000:03:00.0/nvme/nvme0/nvme0c0n1", removable=0, hidden=1)
    assert module._kernel_names() == ("nvme0n1",)


USB = "pci0000:00/0000:00:14.0/usb2/2-1/2-1:1.0/host6/target6:0:0/6:0:0:0/block"
SATA = "pci0000:00/0000:00:17.0/ata3/host2/target2:0:0/2:0:0:0/block"
SAS = "pci0000:00/0000:00:01.0/0000:01:00.0/host0/port-0:0/end_device-0:0/0:0:0:0/block"


@pytest.mark.parametrize(
    ("device", "removable", "is_medium"),
    [
        (f"{USB}/sdb", 1, True),  # a USB stick or a memory card
        (f"{USB}/sdb", 0, False),  # a disk behind a USB bridge
        (f"{SATA}/sdb", 0, False),
        (f"{SATA}/sdb", 1, False),  # at an external or hot-plug port
        (f"{SAS}/sdb", 0, False),
        ("pci0000:00/0000:00:05.0/virtio2/block/vdb", 0, False),
    ],
)
def test_removable_media_are_detected(
    tree: Sysfs, device: str, removable: int, is_medium: bool
) -> None:
    name = tree.put(device, parts=1, removable=removable)
    assert removable_media.is_removable(name) is is_medium
    assert removable_media.is_removable(f"{name}1") is is_medium


async def test_removable_medium_is_listed_only_if_enrolled(
    pair: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """An enrolled medium stays in use."""
    empty, ours = pair
    monkeypatch.setattr(removable_media, "is_removable", lambda name: name.startswith("loop"))
    disks = LinuxDisks(CallsHere())
    await disks.write_slot(ours, 0, SLOT_MAGIC)
    found = await listed(disks)
    assert ours in found
    assert empty not in found


def test_malformed_diskstats_lines_are_skipped() -> None:
    whole = "8 0 sda 5 0 40 10 7 0 56 20 1 30 30 0 0 0 0 0 0"
    assert parse_diskstats(f"8 16 sdb\n{whole}\n\n8 32 sdc a b c d e f g h i") == parse_diskstats(
        whole
    )
    assert parse_diskstats(whole).keys() == {"sda"}


def test_link_claimed_by_two_disks_is_ignored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    by_id, by_path = tmp_path / "by-id", tmp_path / "by-path"
    for directory in (by_id, by_path):
        directory.mkdir()
    (by_id / "ata-QM1").symlink_to("/dev/sda")  # udev links to the disk that it saw last
    (by_path / "ata-1").symlink_to("/dev/sda")
    (by_path / "ata-2").symlink_to("/dev/sdb")
    claims = [(f"{by_id}/ata-QM1", f"{by_path}/ata-{number}") for number in (1, 2)]
    monkeypatch.setattr(udev_names, "_DIRECTORIES", (str(by_id), str(by_path)))
    monkeypatch.setattr(udev_names, "_claims", lambda: claims)
    assert udev_names.by_preference() == {
        "sda": (f"{by_path}/ata-1",),
        "sdb": (f"{by_path}/ata-2",),
    }
    claims.pop()
    assert udev_names.by_preference()["sda"] == (f"{by_id}/ata-QM1", f"{by_path}/ata-1")


def test_udev_entry_is_reread_after_it_changes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    disk, database = tmp_path / "class" / "sda", tmp_path / "data"
    for directory in (disk, database):
        directory.mkdir(parents=True)
    (disk / "dev").write_text("8:0\n")
    device = SimpleNamespace(device_links=["/dev/disk/by-id/A"], properties={"ID_SERIAL": "A"})
    asked: list[str] = []

    def from_name(_context: object, _subsystem: str, name: str) -> SimpleNamespace:
        asked.append(name)
        return device

    monkeypatch.setattr(udev_names, "_CLASS", disk.parent)
    monkeypatch.setattr(udev_names, "_DATABASE", database)
    monkeypatch.setattr(pyudev.Devices, "from_name", from_name)
    assert udev_names.udev_properties("sda").serial == ""  # not seen by udev yet
    (database / "b8:0").touch()
    assert [udev_names.udev_properties("sda").serial for _ in range(3)] == ["A"] * 3
    assert asked == ["sda"]
    device.properties = {"ID_SERIAL": "B"}
    (database / "new").touch()
    (database / "new").rename(database / "b8:0")
    assert udev_names.udev_properties("sda").serial == "B"
