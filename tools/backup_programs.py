"""Provides Debian 13's restic, its servers, and pyfuse3 to the backup tests and benchmark.

The programs are unpacked, not installed: Debian 12's restic is too old, and the server packages
would start services on this machine.

VASTSKY_RESTIC selects another restic: `newest` for that of Debian unstable, or a program's path.
"""

import os
import shutil
import sys
import time
from functools import partial
from pathlib import Path

from tools.lab.emulator import MIRROR, SUITE
from tools.lab.host import BUILD_LIMIT_S, build_once, digest, run_host
from tools.lab.platforms.roots import expiry_options

RESTIC_VARIABLE, NEWEST = "VASTSKY_RESTIC", "newest"
PACKAGES = "base-files,dash,openssh-server,restic,restic-rest-server"
CONSTRAINTS = Path(__file__).resolve().parents[1] / "packaging/constraints.txt"


def unpacked() -> Path:
    """Returns the root of the unpacked packages."""
    text = "unpacking restic of Debian 13 (about 15 s, once)"
    unpack = partial(_unpack, SUITE, PACKAGES)
    return build_once("restic", digest(SUITE, MIRROR, PACKAGES), text, unpack) / "tree"


def restic() -> Path:
    """Returns the program that the environment selects."""
    chosen = os.environ.get(RESTIC_VARIABLE)
    if not chosen:
        return unpacked() / "usr/bin/restic"
    if chosen != NEWEST:
        return Path(chosen).resolve(strict=True)
    key = digest(MIRROR, time.strftime("%F"))
    text = "unpacking restic of Debian unstable (about 15 s, once a day)"
    unpack = partial(_unpack, "unstable", "restic")
    return build_once("newest-restic", key, text, unpack) / "tree/usr/bin/restic"


def _unpack(suite: str, packages: str, work: Path) -> None:
    argv = ["mmdebstrap", *expiry_options(), "--variant=extract", "--quiet"]
    run_host(
        [*argv, f"--include={packages}", suite, work / "tree", MIRROR], timeout_s=BUILD_LIMIT_S
    )
    for name in ("usr/share/doc", "usr/share/man", "usr/share/locale"):
        shutil.rmtree(work / "tree" / name, ignore_errors=True)


def compiled_pyfuse3() -> Path:
    """Returns a directory with pyfuse3 and what it imports. It has no wheels, and Debian's build
    suits only Debian's Python."""
    key = digest(sys.version, CONSTRAINTS.read_text())
    text = "compiling pyfuse3 (about 30 s, once)"
    return build_once("pyfuse3", key, text, _compile_pyfuse3) / "modules"


def _compile_pyfuse3(work: Path) -> None:
    argv = [sys.executable, "-m", "pip", "install", "--no-input", f"--constraint={CONSTRAINTS}"]
    run_host([*argv, f"--target={work / 'modules'}", "pyfuse3"], timeout_s=BUILD_LIMIT_S)


def link_into(directory: Path) -> None:
    """Links restic and pyfuse3 into an empty directory."""
    (directory / "restic").symlink_to(restic())
    for module in compiled_pyfuse3().iterdir():
        (directory / module.name).symlink_to(module)


def environment(directory: Path) -> dict[str, str]:
    """Fills an empty directory, and returns the variables that make the engine and its
    subprocesses find restic and pyfuse3 there."""
    link_into(directory)
    return {
        name: os.pathsep.join(filter(None, (str(directory), os.environ.get(name))))
        for name in ("PATH", "PYTHONPATH")
    }
