"""Tests how the kernel's log and test reads identify bad sectors."""

import itertools

import pytest

from vastskyd.kernel.bad_sectors import confirmed, failed_reads
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import MASK_RANGES_MAX

EXTENT = range(1000, 2000)


def line(disk: str, sector: int, operation: str = "0x0:(READ)") -> str:
    return f"critical medium error, dev {disk}, sector {sector} op {operation} flags 0x0\n"


def test_only_reads_of_the_extent_are_hints() -> None:
    log = line("nvme1c3n1", 1008) + line("nvme1n2", 1016) + line("nvme1n1", 2000)
    assert failed_reads(log + line("nvme1n1", 1000), "nvme1n1", EXTENT) == [0, 4096]


def test_a_failed_write_or_flush_voids_earlier_hints() -> None:
    assert failed_reads(line("sda", 1008) + line("sda", 3000, "0x1:(WRITE)"), "sda", EXTENT)
    for sector in (1500, 0):
        with pytest.raises(DeviceError):
            failed_reads(line("sda", 1008) + line("sda", sector, "0x1:(WRITE)"), "sda", EXTENT)


def test_a_slow_disk_confirms_more_with_more_effort(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.monotonic", itertools.count(0, 7).__next__)
    assert confirmed(lambda *_: True, [8192], MIB, 0.5) == ((8192, 12288),)
    assert confirmed(lambda at, _: at < 16384, [0], MIB, 120) == ((0, 16384),)


@pytest.mark.parametrize(("bad", "took_s"), [(0, 7), (61440, 7), (MIB, 14)])
def test_a_slow_error_is_not_repeated(
    monkeypatch: pytest.MonkeyPatch, bad: int, took_s: int
) -> None:
    reads: list[bool] = []

    def fails(offset: int, length: int) -> bool:
        reads.append(offset <= bad < offset + length)
        return reads[-1]

    monkeypatch.setattr("time.monotonic", lambda: 7 * sum(reads))
    assert confirmed(fails, [0], 8 * MIB, 0.5) == ((bad, bad + 4096),)
    assert 7 * sum(reads) == took_s


def test_a_block_must_fail_twice() -> None:
    failures = {MIB + 512: 9, 2 * MIB: 2}

    def fails(offset: int, length: int) -> bool:
        hit = [at for at, left in failures.items() if left and offset <= at < offset + length]
        failures.update({at: failures[at] - 1 for at in hit})
        return bool(hit)

    assert confirmed(fails, [4096], 8 * MIB, 10) == ((MIB, MIB + 4096),)


def test_the_ranges_of_the_newest_hint_fit_into_a_mask() -> None:
    found = confirmed(lambda offset, _: offset % 8192 == 0, [6 * MIB, 0], 8 * MIB, 10)
    assert (len(found), found[0][0]) == (MASK_RANGES_MAX, 6 * MIB)
