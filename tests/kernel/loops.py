"""Creates loop devices: real block devices with a write cache, whose flushes are counted."""

import fcntl
import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.requirements import require_loop_devices

_FLUSHES = 15  # Documentation/block/stat.rst

# Kernel names of the loop devices that this process has attached.
ATTACHED: set[str] = set()


@contextmanager
def nobody_looks_for_one() -> Iterator[None]:
    """Excludes other tests: losetup opens their devices for writing while it searches for a free
    device."""
    with open(Path(tempfile.gettempdir(), "vastsky-tests-losetup.lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextmanager
def loop_device(directory: Path, size_bytes: int, sector_bytes: int = 512) -> Iterator[str]:
    image = directory / "disk"
    image.touch()
    os.truncate(image, size_bytes)
    with attached(image, sector_bytes) as device:
        yield device


@contextmanager
def attached(image: Path, sector_bytes: int = 512) -> Iterator[str]:
    require_loop_devices()
    with nobody_looks_for_one():
        made = subprocess.run(
            ["losetup", "--find", "--show", f"--sector-size={sector_bytes}", image],
            check=True,
            capture_output=True,
            text=True,
        )
    device = made.stdout.strip()
    ATTACHED.add(Path(device).name)
    try:
        yield device
    finally:
        ATTACHED.remove(Path(device).name)
        subprocess.run(["losetup", "--detach", device], check=True)


def flushes(device: str) -> int:
    """Returns the number of flushes that the device has completed."""
    counters = Path("/sys/block", Path(device).name, "stat").read_text().split()
    return int(counters[_FLUSHES])
