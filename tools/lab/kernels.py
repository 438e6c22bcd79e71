"""Provides kernels from Debian's backports for the guests."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import time
from pathlib import Path

from .guestroot import MIRROR, SUITE
from .host import BUILD_LIMIT_S, LabError, build_once, digest, require_host, run_host

STABLE, BACKPORTS, UML, STOCK = "stable", "backports", "uml", "stock"
TESTING, ARM64 = "testing", "arm64"
NAMES = (STABLE, BACKPORTS, UML, STOCK, TESTING, ARM64)
DEFAULT_KERNEL = os.environ.get("VASTSKY_LAB_KERNEL") or STABLE
WITH_ALIGNMENT_FAULT = "6.18.15"


def kernels_by_host() -> dict[str, str]:
    """Returns the exceptions to the default, from HOST=KERNEL words in the environment."""
    words = os.environ.get("VASTSKY_LAB_HOST_KERNELS", "").split()
    if not all("=" in word for word in words):
        raise LabError("VASTSKY_LAB_HOST_KERNELS: use HOST=KERNEL, separated by spaces")
    return dict(word.split("=", 1) for word in words)


def package_of(kernel: str) -> str:
    """Returns apt's name of the newest kernel of the backports, or of a version there."""
    if kernel == BACKPORTS:
        return f"linux-image-cloud-amd64/{SUITE}-backports"
    if not re.fullmatch(r"\d+\.\d+\.\d+", kernel):
        names = ", ".join(NAMES)
        raise LabError(f"kernel {kernel!r}: use {names} or a version such as 6.18.15")
    return f"linux-image-{kernel}+deb13-cloud-amd64/{SUITE}-backports"


def ensure_kernel(kernel: str) -> Path:
    """Returns a folder with `vmlinuz` and `modules`. The newest kernel is looked up monthly."""
    package = package_of(kernel)
    key = digest(package, time.strftime("%Y-%m") if kernel == BACKPORTS else "")
    text = f"downloading {package} (about 30 s, once)"
    return build_once("kernel", key, text, lambda work: _download(work, kernel))


def extract_backport(package: str, tree: Path) -> None:
    """Downloads a package of the backports with apt, and unpacks it with its dependencies."""
    _extract(f"--include={package}", tree)


def extract_alone(package: str, tree: Path) -> None:
    """Unpacks a package of the guests' release or its backports without its dependencies."""
    download = f'APT_CONFIG="$MMDEBSTRAP_APT_CONFIG" apt-get download {shlex.quote(package)}'
    _extract(f'--extract-hook=cd "$1" && {download} && dpkg-deb -x ./*.deb . && rm ./*.deb', tree)


def fetch_package(package: str, tree: Path) -> None:
    """Downloads a package of the guests' release into `tree`, without unpacking it."""
    download = f'APT_CONFIG="$MMDEBSTRAP_APT_CONFIG" apt-get download {shlex.quote(package)}'
    _extract(f'--extract-hook=cd "$1" && {download}', tree)


def _extract(option: str, tree: Path) -> None:
    require_host()
    sources = [f"deb {MIRROR} {suite} main" for suite in (SUITE, f"{SUITE}-backports")]
    extract = ["mmdebstrap", "--variant=extract", option]
    run_host([*extract, SUITE, tree, *sources], BUILD_LIMIT_S)


def _download(work: Path, kernel: str) -> None:
    tree = work / "tree"
    # Debian removes the dependencies of a superseded kernel before the kernel itself.
    if kernel != BACKPORTS:
        extract_alone(package_of(kernel), tree)
    # Later image packages only depend on the kernel and its modules.
    if not (any(tree.rglob("vmlinuz*")) and any(tree.rglob("*.ko*"))):
        shutil.rmtree(tree, ignore_errors=True)
        extract_backport(package_of(kernel), tree)
    # It is in /boot or, in newer packages, beside the modules.
    next(path for path in tree.rglob("vmlinuz*") if not path.is_symlink()).rename(work / "vmlinuz")
    (tree / "usr/lib/modules").rename(work / "modules")
    shutil.rmtree(tree)


def replace_kernel(root: Path, kernel: Path) -> None:
    """Installs a folder of `ensure_kernel` instead of the root file system's own kernel."""
    (release,) = (kernel / "modules").iterdir()
    (old,) = (root / "boot").glob("vmlinuz-*")
    old.unlink()
    shutil.copy(kernel / "vmlinuz", root / f"boot/vmlinuz-{release.name}")
    shutil.rmtree(root / "usr/lib/modules")
    shutil.copytree(kernel / "modules", root / "usr/lib/modules", symlinks=True)
