"""Tests how the kernel's log and test reads identify bad sectors."""

import itertools
import random
from collections.abc import Callable
from unittest.mock import patch

import pytest

from vastskyd.kernel.bad_sectors.search import confirmed, failed_reads, logged
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import MASK_RANGES_MAX

EXTENT = range(1000, 2000)


def never() -> bool:
    return False


def line(disk: str, sector: int, operation: str = "0x0:(READ)") -> str:
    return f"critical medium error, dev {disk}, sector {sector} op {operation} flags 0x0\n"


def test_only_reads_of_the_extent_are_hints() -> None:
    log = line("nvme1c3n1", 1008) + line("nvme1n2", 1016) + line("nvme1n1", 2000)
    assert failed_reads(logged(log + line("nvme1n1", 1000)), "nvme1n1", EXTENT) == [0, 4096]


def test_a_failed_write_or_flush_voids_earlier_hints() -> None:
    read = line("sda", 1008)
    assert failed_reads(logged(read + line("sda", 3000, "0x1:(WRITE)")), "sda", EXTENT)
    for sector in (1500, 0):
        with pytest.raises(DeviceError):
            failed_reads(logged(read + line("sda", sector, "0x1:(WRITE)")), "sda", EXTENT)


def test_a_slow_disk_confirms_more_with_more_effort(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.monotonic", itertools.count(0, 3).__next__)
    assert confirmed(lambda *_: True, never, [8192], MIB, 0.5) == ((8192, 12288),)
    assert confirmed(lambda at, _: at < 16384, never, [0], MIB, 120) == ((0, 16384),)


@pytest.mark.parametrize(("bad", "took_s"), [(0, 7), (61440, 7), (MIB, 14)])
def test_a_slow_error_is_not_repeated(
    monkeypatch: pytest.MonkeyPatch, bad: int, took_s: int
) -> None:
    reads: list[bool] = []

    def fails(offset: int, length: int) -> bool:
        reads.append(offset <= bad < offset + length)
        return reads[-1]

    monkeypatch.setattr("time.monotonic", lambda: 7 * sum(reads))
    assert confirmed(fails, never, [0], 8 * MIB, 0.5) == ((bad, bad + 4096),)
    assert 7 * sum(reads) == took_s


def test_a_block_must_fail_twice() -> None:
    failures = {MIB + 512: 99, 2 * MIB: 2}

    def fails(offset: int, length: int) -> bool:
        hit = [at for at, left in failures.items() if left and offset <= at < offset + length]
        failures.update({at: failures[at] - 1 for at in hit})
        return bool(hit)

    assert confirmed(fails, never, [4096], 8 * MIB, 10) == ((MIB, MIB + 4096),)


def test_the_ranges_of_the_newest_hint_fit_into_a_mask() -> None:
    found = confirmed(lambda offset, _: offset % 8192 == 0, never, [6 * MIB, 0], 8 * MIB, 10)
    assert (len(found), found[0][0]) == (MASK_RANGES_MAX, 6 * MIB)


class Disk:
    """A read fails if it meets a `bad` block, or if `fault` holds for its sequence number. The
    fault spares the control block unless it `is_whole`."""

    def __init__(
        self,
        fault: Callable[[int], bool],
        error_s: float = 0.0001,
        bad: tuple[int, ...] = (),
        *,
        is_whole: bool = True,
    ) -> None:
        self.fault, self.error_s, self.bad, self.is_whole = fault, error_s, bad, is_whole
        self.reads, self.now_s = 0, 0.0

    def fails(self, offset: int = -1, length: int = 0) -> bool:
        is_hit = (self.is_whole or offset >= 0) and self.fault(self.reads)
        is_hit |= any(offset <= at < offset + length for at in self.bad)
        self.reads += 1
        self.now_s += self.error_s if is_hit else 0.0001
        return is_hit

    def search(self, effort_s: float = 0.5) -> set[int]:
        with patch("time.monotonic", lambda: self.now_s):
            found = confirmed(self.fails, self.fails, [0], 8 * MIB, effort_s)
        return {at for start, end in found for at in range(start, end, 4096)}


@pytest.mark.parametrize("error_s", [0.0001, 0.5, 7])
def test_an_outage_of_the_whole_disk_is_no_bad_sector(error_s: float) -> None:
    """A single slow error cannot be told from a bad sector, unless it is the first read."""
    for first, count in [(0, 1), *itertools.product(range(40), (2, 3, 200, 10**9))]:
        disk = Disk(range(first, first + count).__contains__, error_s)
        assert not disk.search(120), (first, count)
        assert disk.now_s < 2 * error_s + 0.1


def test_errors_of_an_area_that_end_during_the_search_do_not_count() -> None:
    endless = Disk(lambda _: True, is_whole=False)
    assert len(endless.search()) == 1024
    for count in (3, 200, *random.Random(1).sample(range(endless.reads - 1), 12)):
        assert not Disk(range(count).__contains__, is_whole=False).search(), count


@pytest.mark.parametrize("share", [0.02, 0.05, 0.1, 0.5])
@pytest.mark.parametrize(("error_s", "is_whole"), [(0.0001, True), (0.0001, False), (7, True)])
def test_random_errors_are_no_bad_sectors(share: float, error_s: float, is_whole: bool) -> None:
    rng = random.Random(1)
    for _ in range(100):
        assert not Disk(lambda _: rng.random() < share, error_s, is_whole=is_whole).search()


@pytest.mark.parametrize("share", [0, 0.1])
def test_bad_sectors_are_found_among_marginal_ones(share: float) -> None:
    rng = random.Random(1)
    for _ in range(30):
        bad = tuple(rng.sample(range(0, 4 * MIB, 4096), rng.randint(1, 8)))
        assert Disk(lambda _: rng.random() < share, bad=bad, is_whole=False).search() == set(bad)


@pytest.mark.parametrize(("error_s", "errors"), [(0.3, 3), (0.5, 2), (1.5, 1), (7, 1)])
def test_the_confirmation_repeats_no_slow_error(error_s: float, errors: int) -> None:
    disk = Disk(lambda _: False, error_s, (0,))
    assert disk.search() == {0}
    assert disk.now_s < errors * error_s + 0.1
