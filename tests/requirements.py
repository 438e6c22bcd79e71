"""Skips tests whose prerequisites are missing. With VASTSKY_FAIL_ON_SKIP=1 they fail instead."""

import os
import shutil
import sysconfig
from pathlib import Path

import pytest

from tests.stages import check_packages

CAP_IPC_LOCK = 14
CAP_SYS_ADMIN = 21

# Debian leaves these out of the PATH of users other than root.
_SYSTEM_PATH = "/usr/sbin:/sbin"


def require_program(name: str, package: str) -> str:
    """Returns the path of a program, or skips the test and names the Debian package to install.
    Fails the test if its stage does not install that package."""
    check_packages(*package.split())
    found = shutil.which(name) or shutil.which(name, path=_SYSTEM_PATH)
    if found is None:
        pytest.skip(f"{name} is missing: apt install {package}")
    return found


def require_root(purpose: str) -> None:
    if os.geteuid() != 0:
        pytest.skip(f"needs root to {purpose}")


def require_loop_devices() -> None:
    if os.geteuid() != 0 or not os.access("/dev/loop-control", os.W_OK):
        pytest.skip("needs root and loop devices")


def require_capability(number: int, purpose: str) -> None:
    """Root in an unprivileged container lacks most capabilities."""
    require_root(purpose)
    effective = Path("/proc/self/status").read_text().partition("CapEff:")[2].split()[0]
    if not int(effective, 16) >> number & 1:
        pytest.skip(f"needs a privileged container to {purpose}")


def require_backup_programs() -> None:
    """Checks what tools/backup_programs.py needs to provide restic and pyfuse3."""
    require_capability(CAP_SYS_ADMIN, "mount FUSE file systems")
    for program in ("mmdebstrap", "gcc", "pkgconf"):
        require_program(program, program)
    for package, header in (
        ("libfuse3-dev", Path("/usr/include/fuse3/fuse.h")),
        ("python3-dev", Path(sysconfig.get_path("include"), "Python.h")),
    ):
        check_packages(package)
        if not header.exists():
            pytest.skip(f"{header} is missing: apt install {package}")
