"""Finds and freezes real file systems that are mounted only in another namespace."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.kernel.loops import loop_device, nobody_looks_for_one
from tests.requirements import require_program
from tests.services.namespace import namespace
from vastskyd.kernel import device_users, kill_writers, mounts
from vastskyd.kernel.devicemapper import freeze
from vastskyd.kernel.shutdown import dismantling
from vastskyd.model.units import MIB


@pytest.fixture
def devices(tmp_path_factory):
    with ExitStack() as stack:
        folders = (tmp_path_factory.mktemp("loop") for _ in range(3))
        yield [stack.enter_context(loop_device(each, 128 * MIB)) for each in folders]


@pytest.fixture
def container(devices, monkeypatch):
    monkeypatch.setattr(freeze.subprocesses, "piped", lambda *command: command)
    with namespace() as made:
        made.sh("mount -t tmpfs none /mnt; mkdir /mnt/a /mnt/b")
        yield made


async def assert_freezes(container, device, point):
    place = mounts.find(device)
    assert place.mount.point == point
    frozen = await freeze.freeze(place)
    try:
        container.run("fsfreeze", "--unfreeze", point)  # it fails unless that one is frozen
    finally:
        await freeze.thaw(frozen.owner)


async def test_covered_mounts_and_mounted_files_are_skipped(container, devices):
    device, point = devices[0], "/mnt/two words\u00a0and\u2028more"
    assert mounts.find(device) is None
    container.sh(f"""
        mkfs.ext4 -q {device}; mount {device} /mnt/a
        touch /mnt/a/file /mnt/file; mount --bind /mnt/a/file /mnt/file
        mkdir '{point}'; mount --bind -o ro /mnt/a '{point}'
        mount -t tmpfs none /mnt/a""")
    await assert_freezes(container, device, point)
    container.run("umount", point)
    assert mounts.find(device) is None


@pytest.mark.long
async def test_btrfs_is_found_by_each_of_its_devices(container, devices):
    require_program("mkfs.btrfs", "btrfs-progs")
    other, first, second = devices
    container.sh(f"""
        mkfs.btrfs -q {other}; mount {other} /mnt/a
        mkfs.btrfs -q {first} {second}; mount -o device={second} {first} /mnt/b
        btrfs subvolume create /mnt/b/sub; umount /mnt/b
        mount -o device={second},subvol=sub {first} /mnt/b""")
    for device, point in ((other, "/mnt/a"), (first, "/mnt/b"), (second, "/mnt/b")):
        await assert_freezes(container, device, point)


def test_unreachable_file_system_is_written_back(container, devices):
    device = devices[0]
    container.sh(f"""
        mkfs.ext4 -q -O ^has_journal {device}; mount {device} /mnt/a
        echo cached >/mnt/a/file; mount -t tmpfs none /mnt/a""")
    freeze.write_back(device)
    assert "cached" in container.sh(f"debugfs -D -R 'cat file' {device}")


@pytest.mark.long
def test_users_of_btrfs_are_found(container, devices, monkeypatch):
    require_program("mkfs.btrfs", "btrfs-progs")
    writers = []
    for device, point in zip(devices, ("/mnt/a", "/mnt/b"), strict=False):
        container.sh(f"mkfs.btrfs -q {device}; mount {device} {point}")
        writers.append(container.start("sh", "-c", f"exec 3>{point}/file; echo; read line"))
        writers[-1].stdout.readline()
    name = Path(devices[1]).name
    assert len(dismantling.programs((devices[1],))) == 1
    assert [each[-1] for each in dismantling.release_commands((devices[1],))] == ["/mnt/b"]
    with nobody_looks_for_one():
        assert len(kill_writers.end_writers(name)) == 1
    assert writers[1].stdout.read() == ""
    assert writers[0].poll() is None
    monkeypatch.setattr(device_users, "_PROC", container.path("/proc"))
    assert device_users.mounted_at(name) == ("/mnt/b",)
