"""Mounts a small file system."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.requirements import CAP_SYS_ADMIN, require_capability


@contextmanager
def file_system(place: Path, size_kib: int) -> Iterator[Path]:
    require_capability(CAP_SYS_ADMIN, "mount a file system")
    place.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size_kib}k", "none", place], check=True)
    try:
        yield place
    finally:
        subprocess.run(["umount", place], check=True)
