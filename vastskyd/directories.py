"""Makes changes to directories durable."""

import os
from pathlib import Path


def sync_directory(directory: Path | str) -> None:
    """Flushes the directory's entries, after a file in it was created, renamed or removed."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
