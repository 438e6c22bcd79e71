"""Disks with a write cache, as a guest's kernel sees them."""

from __future__ import annotations

import pytest

from tests.lab.fixtures import LabFactory
from tools.lab.disks import MIB, Disk
from tools.lab.guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.qemu]
FLUSH_MS = 200
DISKS = [
    Disk("slow", 16 * MIB, flush_ms=FLUSH_MS),
    Disk("volatile", 16 * MIB, volatile=True),
    Disk("through", 16 * MIB, volatile=True),
]


@pytest.fixture(scope="module")
def guest(module_lab_factory: LabFactory) -> Guest:
    return module_lab_factory({"store1": DISKS})["store1"]


def write(guest: Guest, disk: str, block: int, flags: str = "", count: int = 1) -> float:
    """Fills 4 KiB blocks with "y", and returns the duration in seconds."""
    blocks = f"bs=4k seek={block} count={count} iflag=fullblock oflag=direct {flags}"
    return guest.run(f"yes | dd of={guest.disk_link(disk)} {blocks} status=none").duration


def written(guest: Guest, disk: str, count: int) -> list[bool]:
    read = f"dd if={guest.disk_link(disk)} bs=4k count={count} iflag=direct status=none"
    return [first == "y" for first in guest.run(read).stdout[::4096]]


def disable_cache(guest: Guest, disk: str) -> None:
    name = f"$(basename $(readlink {guest.disk_link(disk)}))"
    guest.run(f"echo 'write through' > /sys/block/{name}/cache_type")


def test_only_flushes_and_forced_writes_are_slow(guest: Guest) -> None:
    cache = guest.disk_cache("slow")
    write(guest, "slow", 0, count=10)
    plain = cache.counts()
    assert (plain.writes, plain.flushes, plain.forced_writes) == (10, 0, 0)
    assert write(guest, "slow", 0, "oflag=dsync", count=10) >= 10 * FLUSH_MS / 1000
    assert cache.counts().flushes >= 10
    disable_cache(guest, "slow")
    assert write(guest, "slow", 0, count=10) >= 10 * FLUSH_MS / 1000
    assert cache.counts().forced_writes == 10


def test_unplugged_disk_loses_unflushed_writes(guest: Guest) -> None:
    guest.plug_disk(Disk("pulled", 16 * MIB, volatile=True))
    write(guest, "pulled", 0, "conv=fsync")
    write(guest, "pulled", 1)
    guest.unplug_disk("pulled")
    guest.plug_disk("pulled")
    assert written(guest, "pulled", 2) == [True, False]
    guest.remove_disk("pulled")


def test_cached_disk_can_be_throttled_and_have_bad_sectors(guest: Guest) -> None:
    read = f"dd if={guest.disk_link('slow')} of=/dev/null bs=4k count=11 iflag=direct"
    guest.fail_sectors("slow", [8])
    assert guest.run(read, check=False).exit != 0
    guest.heal_sectors("slow")
    guest.slow_disk("slow", MIB, 5)
    assert guest.run(read).duration >= 1.5
    guest.slow_disk("slow", 0)


def test_power_cut_loses_only_unflushed_writes(guest: Guest) -> None:
    write(guest, "volatile", 0, "conv=fsync")
    write(guest, "volatile", 1, "oflag=dsync")
    write(guest, "volatile", 2)
    disable_cache(guest, "through")
    write(guest, "through", 0)
    assert written(guest, "volatile", 3) == [True, True, True]
    guest.kill()
    assert guest.disk_cache("volatile").counts().dropped_bytes == 4096
    assert guest.disk_cache("through").counts().dropped_bytes == 0
    guest.power_on()
    assert written(guest, "volatile", 3) == [True, True, False]
    assert written(guest, "through", 1) == [True]
