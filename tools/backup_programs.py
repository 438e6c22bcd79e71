"""Provides Debian 13's restic and its servers to the backup tests and benchmark.

They are unpacked, not installed: Debian 12's restic is too old, and the server packages would start
services on this machine.
"""

import os
import shutil
from pathlib import Path

from tools.lab.emulator import MIRROR, SUITE
from tools.lab.host import BUILD_LIMIT_S, build_once, digest, run_host

PACKAGES = "base-files,dash,openssh-server,restic,restic-rest-server"
DEBIAN_MODULES = Path("/usr/lib/python3/dist-packages")
# pyfuse3 has no wheels, so the virtual environment borrows Debian's, with what it imports.
BORROWED = ("pyfuse3*", "_pyfuse3.py", "trio", "outcome", "sniffio", "async_generator")
BORROWED += ("exceptiongroup", "sortedcontainers", "attr", "attrs", "idna")


def unpacked() -> Path:
    """Returns the root of the unpacked packages."""
    text = "unpacking restic of Debian 13 (about 15 s, once)"
    return build_once("restic", digest(SUITE, MIRROR, PACKAGES), text, _unpack) / "tree"


def _unpack(work: Path) -> None:
    argv = ["mmdebstrap", "--variant=extract", "--quiet", f"--include={PACKAGES}"]
    run_host([*argv, SUITE, work / "tree", MIRROR], timeout_s=BUILD_LIMIT_S)
    for name in ("usr/share/doc", "usr/share/man", "usr/share/locale"):
        shutil.rmtree(work / "tree" / name, ignore_errors=True)


def environment(directory: Path) -> dict[str, str]:
    """Links restic and pyfuse3 into an empty directory, and returns the variables that make the
    engine and its subprocesses find them."""
    (directory / "restic").symlink_to(unpacked() / "usr/bin/restic")
    for pattern in BORROWED:
        for module in DEBIAN_MODULES.glob(pattern):
            (directory / module.name).symlink_to(module)
    return {
        name: os.pathsep.join(filter(None, (str(directory), os.environ.get(name))))
        for name in ("PATH", "PYTHONPATH")
    }
