"""Checks that this machine can run guests, before anything is downloaded or built."""

from __future__ import annotations

import os
import platform
import shutil
from collections.abc import Iterator
from pathlib import Path

from .host import LabError, cache_dir, labs_dir, run_host

GIB = 1 << 30
TUN = Path("/dev/net/tun")
BUILD_BYTES = 3 * GIB
RUN_BYTES = GIB


def check_machine() -> None:
    """Raises LabError with everything that is missing."""
    if missing := list(_missing()):
        lines = "".join(f"  - {each}\n" for each in missing)
        raise LabError(
            f"this machine cannot run virtual hosts. They need:\n{lines}"
            "`./run try` starts a simulated cluster, which needs none of this."
        )


def _missing() -> Iterator[str]:
    if platform.machine() != "x86_64":
        yield f"an x86-64 CPU, not {platform.machine()}"
    if not TUN.exists():
        yield f"{TUN} (modprobe tun, or pass the device to the container)"
    if os.geteuid() != 0:
        yield "root, to create network namespaces (use sudo)"
        return
    try:
        run_host(["unshare", "--net", "--mount", "true"])
    except LabError:
        yield "permission to create namespaces (run the container with --privileged)"
    built = any(cache_dir().glob("template-*/state"))
    for folder, variable, needed in (
        (cache_dir(), "VASTSKY_LAB_CACHE", RUN_BYTES if built else BUILD_BYTES),
        (labs_dir(), "VASTSKY_LAB_DIR", RUN_BYTES),
    ):
        if (free := shutil.disk_usage(folder).free) < needed:
            yield f"{needed // GIB} GiB free in {folder} ({variable}), not {free / GIB:.1f} GiB"
