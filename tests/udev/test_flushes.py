"""Data that is reported as durable has been flushed from the disk's write cache."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kernel.calls_here import CallsHere
from tests.kernel.loops import flushes, loop_device
from vastskyd.kernel import direct_io
from vastskyd.model.errors import ConflictError
from vastskyd.model.ondisk.disk_metadata import SCRATCH_OFFSET_BYTES, SLOT_MAGIC
from vastskyd.model.units import MIB
from vastskyd.udev import discovery


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    with loop_device(tmp_path, 96 * MIB) as device:
        yield device


def test_disk_metadata_is_flushed(disk: str) -> None:
    before = flushes(disk)
    direct_io.write(disk, MIB, SLOT_MAGIC)
    assert flushes(disk) > before
    assert direct_io.read(disk, MIB, 4096).startswith(SLOT_MAGIC)


async def test_extent_is_flushed(disk: str) -> None:
    before = flushes(disk)
    await discovery.LinuxDisks(CallsHere()).flush_extent(disk)
    assert flushes(disk) > before


async def test_measurement_flushes_and_changes_only_the_scratch_block(disk: str) -> None:
    before = flushes(disk)
    assert min(await discovery.LinuxDisks(CallsHere()).time_flush(disk)) > 0
    assert flushes(disk) > before
    direct_io.zero(disk, SCRATCH_OFFSET_BYTES, 4096)
    assert not direct_io.read(disk, 0, 8 * MIB).strip(b"\0")


async def test_a_second_path_is_told_from_a_copy(disk: str, tmp_path: Path) -> None:
    disks, copy = discovery.LinuxDisks(CallsHere()), tmp_path / "copy"
    (backing,) = tmp_path.iterdir()  # noqa: ASYNC240
    assert await disks.is_same_disk(disk, str(backing))
    copy.write_bytes(direct_io.read(disk, 0, 8 * MIB))
    assert not await disks.is_same_disk(disk, str(copy))


def test_zeros_are_flushed(disk: str) -> None:
    direct_io.write(disk, 2 * MIB, b"x" * 4096)
    before = flushes(disk)
    direct_io.zero(disk, 2 * MIB, MIB)
    assert flushes(disk) > before
    assert direct_io.read(disk, 2 * MIB, 4096) == bytes(4096)


def test_erased_signatures_are_flushed(disk: str) -> None:
    direct_io.write(disk, MIB, SLOT_MAGIC)
    before = flushes(disk)
    discovery._zero_ends(disk)
    assert flushes(disk) > before
    assert direct_io.read(disk, MIB, 4096) == bytes(4096)


async def test_signatures_are_found_and_erased_on_request(disk: str) -> None:
    direct_io.write(disk, 0, swap_space())
    assert await found_on(disk) == "swap space"
    await discovery.LinuxDisks(CallsHere()).erase_signatures(disk)
    assert await found_on(disk) == ""


async def found_on(disk: str) -> str:
    listed = await discovery.LinuxDisks(CallsHere()).list()
    (device,) = [each for each in listed if disk in (each.path, *each.aliases)]
    return device.found


def swap_space() -> bytes:
    """Returns a header as written by mkswap: version 1, 100 pages."""
    header = bytearray(4096)
    header[1024:1032] = (1).to_bytes(4, "little") + (100).to_bytes(4, "little")
    header[-10:] = b"SWAPSPACE2"
    return bytes(header)


async def test_exclusively_opened_disk_is_not_erased(disk: str) -> None:
    direct_io.write(disk, 0, swap_space())
    fd = os.open(disk, os.O_RDWR | os.O_EXCL)
    try:
        with pytest.raises(ConflictError, match="in use"):
            await discovery.LinuxDisks(CallsHere()).erase_signatures(disk)
        assert direct_io.read(disk, 0, 4096) == swap_space()
    finally:
        os.close(fd)
