"""The lab's disks with a write cache, through the block driver that the guests' QEMU uses."""

import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.requirements import require_program
from tests.waiting import HANG_LIMIT_S
from tools.lab import cached_disk
from tools.lab.cached_disk import CachedDisk, DiskCounts
from tools.lab.emulator import Plugged, block_options, flat
from tools.lab.progress import poll

BLOCK = 4096
NEVER_MS = 3_600_000


class Rig:
    """A disk, and qemu-io processes that are killed like a guest, without a last flush."""

    def __init__(self, folder: Path, flush_ms: float, volatile: bool) -> None:
        self.file = folder / "disk.raw"
        self.file.write_bytes(b"")
        os.truncate(self.file, 1 << 20)
        self.disk = CachedDisk(self.file, folder / "disk.sock", flush_ms, volatile)
        self.disk.power_on()
        self._process: subprocess.Popen[str] | None = None

    def begin(self, *commands: str, cache: str = "writeback") -> None:
        options = flat(block_options(Plugged("d", self.file, "", 0, cache=self.disk.path)))
        program = require_program("qemu-io", "qemu-utils")
        argv = ["stdbuf", "-oL", program, "-t", cache, "--image-opts", options]
        for command in (*commands, "length", f"sleep {NEVER_MS}"):
            argv += ["-c", command]
        self._process = subprocess.Popen(argv, stdout=subprocess.PIPE, text=True)

    def run(self, *commands: str, cache: str = "writeback") -> None:
        self.begin(*commands, cache=cache)
        assert self._process is not None
        assert self._process.stdout is not None
        for line in self._process.stdout:
            assert "fail" not in line
            if line == "1 MiB\n":
                return
        pytest.fail("qemu-io exited")

    def cut_power(self) -> list[int]:
        """Returns the first byte of the first four blocks."""
        if self._process is not None:
            with self._process:
                self._process.kill()
        self.disk.cut_power()
        return list(self.file.read_bytes()[: 4 * BLOCK : BLOCK])


MakeRig = Callable[..., Rig]


@pytest.fixture
def make_rig() -> Iterator[MakeRig]:
    rigs: list[Rig] = []
    with tempfile.TemporaryDirectory() as folder:  # tmp_path is too long for a socket

        def make(flush_ms: float = 0, volatile: bool = True) -> Rig:
            rigs.append(Rig(Path(folder), flush_ms, volatile))
            return rigs[-1]

        yield make
        for rig in rigs:
            rig.cut_power()


def write(block: int, value: int, flags: str = "", command: str = "write") -> str:
    return f"{command} {flags} -P {value} {block * BLOCK} {BLOCK}"


def test_power_cut_drops_exactly_the_unflushed_writes(make_rig: MakeRig) -> None:
    rig = make_rig()
    unflushed = (write(0, 2), write(0, 3), write(2, 4), f"write -z {BLOCK} {BLOCK}")
    rig.run(write(0, 1), write(1, 1), "flush", *unflushed, f"read -P 3 0 {BLOCK}")
    assert rig.cut_power() == [1, 1, 0, 0]
    assert rig.disk.counts() == DiskCounts(6, 6 * BLOCK, flushes=1, dropped_bytes=4 * BLOCK)
    rig.disk.power_on()
    rig.run(f"read -P 1 0 {2 * BLOCK}")


def test_forced_write_is_durable(make_rig: MakeRig) -> None:
    rig = make_rig()
    rig.run(write(0, 1, "-f"), write(1, 1))
    assert rig.cut_power() == [1, 0, 0, 0]


def test_disk_that_is_not_volatile_loses_nothing(make_rig: MakeRig) -> None:
    rig = make_rig(volatile=False)
    rig.run(write(0, 1))
    assert rig.cut_power() == [1, 0, 0, 0]


def test_writes_are_slow_and_durable_with_the_cache_disabled(make_rig: MakeRig) -> None:
    rig = make_rig(flush_ms=200)
    begun = time.monotonic()
    writes = [write(block, 1, command="aio_write") for block in range(4)]
    rig.run(*writes, "aio_flush", cache="writethrough")
    assert time.monotonic() - begun >= 0.8
    assert rig.disk.counts().forced_writes == 4
    assert rig.cut_power() == [1, 1, 1, 1]


def test_flush_protects_nothing_until_it_completes(make_rig: MakeRig) -> None:
    rig = make_rig(flush_ms=NEVER_MS)
    rig.begin(write(0, 1), "flush")
    assert poll(lambda: rig.disk.counts().flushes, HANG_LIMIT_S)
    assert rig.cut_power() == [0, 0, 0, 0]


def test_flush_of_a_clean_cache_is_counted_but_free(make_rig: MakeRig) -> None:
    rig = make_rig()
    rig.run(write(0, 1), "flush")
    rig.cut_power()
    rig.disk.flush_ms = NEVER_MS
    rig.disk.power_on()
    rig.run("flush", "flush")
    assert rig.disk.counts().flushes == 3


def test_plain_requests_do_not_wait_for_a_forced_write(make_rig: MakeRig) -> None:
    rig = make_rig(flush_ms=NEVER_MS)
    rig.run(write(0, 1, "-f", "aio_write"), write(1, 2), f"read -P 2 {BLOCK} {BLOCK}")
    assert rig.disk.counts().forced_writes == 1


def test_sata_disk_holds_requests_during_a_forced_write(make_rig: MakeRig) -> None:
    rig = make_rig(flush_ms=300)
    rig.disk.is_sata = True
    rig.begin(write(0, 1, "-f", "aio_write"), write(1, 2))
    assert poll(lambda: rig.disk.counts().writes == 2, HANG_LIMIT_S)
    assert not rig.disk.is_cached(0)


def test_flush_does_not_cover_later_writes(make_rig: MakeRig) -> None:
    rig = make_rig(flush_ms=1000)
    rig.run(write(0, 1, "-f", "aio_write"), f"read 0 {BLOCK}", write(1, 2))
    assert poll(lambda: len(rig.disk._undo) < 2, HANG_LIMIT_S)
    assert rig.cut_power() == [1, 0, 0, 0]


def test_full_cache_writes_back_its_oldest_data(
    make_rig: MakeRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cached_disk, "CACHE_BYTES", 3 * BLOCK)
    rig = make_rig()
    rig.run(*(write(block, 1) for block in range(4)))
    assert rig.cut_power() == [1, 0, 0, 0]


def test_reset_drops_unflushed_writes(make_rig: MakeRig) -> None:
    rig = make_rig()
    rig.run(write(0, 1), "flush", write(0, 2))
    rig.disk.drop_cache()
    assert rig.file.read_bytes()[0] == 1
