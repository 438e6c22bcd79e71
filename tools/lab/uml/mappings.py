"""Raises this machine's limit on the memory mappings of a process."""

from __future__ import annotations

import functools
import sys
from pathlib import Path

MAX_MAP_COUNT = Path("/proc/sys/vm/max_map_count")
MAPPINGS = 1 << 20
"""A guest's process can need one mapping on the host for each of its pages. With the kernel's
default of 65530, a process that uses more than 256 MiB can therefore crash or hang."""


@functools.cache
def raise_mapping_limit() -> None:
    try:
        if int(MAX_MAP_COUNT.read_text()) < MAPPINGS:
            MAX_MAP_COUNT.write_text(f"{MAPPINGS}\n")
    except OSError as error:
        # In a container, the setting can be read-only. Few tests have such a large process.
        print(
            f"lab: warning: cannot raise vm.max_map_count to {MAPPINGS} ({error.strerror}), so a"
            " large process in a guest can hang; set it on the container's host",
            file=sys.stderr,
        )
