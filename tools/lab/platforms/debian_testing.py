"""Debian testing with Rust coreutils and dbus-broker, which stands in for newer distributions."""

from __future__ import annotations

import shutil
import time
from collections.abc import Sequence
from pathlib import Path

from tools.lab.emulator import choose_accel, ensure_emulator
from tools.lab.guestroot import SUITE, unpack_modules
from tools.lab.host import build_once, digest
from tools.lab.image import carve_kernel
from tools.lab.kernels import TESTING, extract_backport
from tools.lab.preflight import check_machine

from .roots import INSTALLED, PACKAGES, ensure_tree
from .template import (
    HOST_DEBS,
    MEMORY_MIB,
    PlatformTemplate,
    ensure_platform_image,
    install,
    release_of,
    select,
)

CODENAME = "forky"
RUST_PROGRAMS = "usr/lib/cargo/bin/coreutils"
# systemd only recommends libseccomp2, and ignores the units' system call filters without it.
_MORE = (
    "linux-image-cloud-amd64 dbus-broker nfs-kernel-server samba python3-grpcio python3-protobuf"
    " libseccomp2 nftables"
)


def ensure_rust_coreutils() -> Path:
    """Returns the tree of Debian 13's package, because that of testing is newer than Ubuntu's."""

    def extract(work: Path) -> None:
        extract_backport("rust-coreutils", work / "tree")

    text = "downloading rust-coreutils (about 30 s, once)"
    return build_once("coreutils", digest(SUITE), text, extract) / "tree"


def ensure_testing_template(debs: Sequence[Path]) -> PlatformTemplate:
    """Returns the template with a host's packages and the CSI driver among `debs`."""
    check_machine()
    packages = [*PACKAGES, *_MORE.split()]
    base = ensure_tree("Debian testing", CODENAME, packages, INSTALLED, time.strftime("%Y-%m"))
    chosen, emulator = select(debs, (*HOST_DEBS, "vastsky-csi")), ensure_emulator()

    def adapt(root: Path) -> bytes:
        _replace_coreutils(root)
        install(root, chosen)
        unpack_modules(root, release_of(root))
        return carve_kernel((root / f"boot/vmlinuz-{release_of(root)}").read_bytes())

    image = ensure_platform_image(TESTING, base, [Path(__file__), *chosen], adapt, emulator)
    accel = choose_accel(emulator, image)
    return PlatformTemplate(image.key, image, emulator, accel, MEMORY_MIB, image.golden.parent)


def _replace_coreutils(root: Path) -> None:
    """Replaces the programs in /usr/bin, because their callers ignore PATH."""
    tree, programs = ensure_rust_coreutils(), root / "usr/bin"
    shutil.copy(tree / "usr/bin/coreutils", programs)
    for each in (tree / RUST_PROGRAMS).iterdir():
        (programs / each.name).unlink(missing_ok=True)
        (programs / each.name).hardlink_to(programs / "coreutils")
