"""Opens disks for the udev tests."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def opened(disk: str, flags: str) -> Iterator[None]:
    """Has another program open the disk."""
    code = f"import os; os.open({disk!r}, {flags}); print(1, flush=True); input()"
    with subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as program:
        assert program.stdout is not None
        program.stdout.readline()
        yield
        program.communicate("\n", timeout=30)
