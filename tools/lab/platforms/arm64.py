"""Debian 13 for arm64 with 16 KiB pages.

The packages are configured on amd64, and their files in /usr are then replaced by those for arm64.
That needs neither emulation nor a binfmt handler.
"""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from tools.lab.bytecode import compile_tree
from tools.lab.emulator import KERNEL_OPTIONS, LIBRARIES, Emulator, Profile, ensure_emulator, loader
from tools.lab.guestroot import SUITE, unpack_modules
from tools.lab.host import BUILD_LIMIT_S, run_host
from tools.lab.kernels import ARM64
from tools.lab.preflight import check_machine

from .roots import INSTALLED, PACKAGES, UNPACKED, ensure_tree
from .template import (
    HOST_DEBS,
    MEMORY_MIB,
    PlatformTemplate,
    ensure_platform_image,
    install,
    release_of,
    select,
)

# This CPU supports 16 KiB pages, and has no pointer authentication, which is slow to emulate.
PROFILE = Profile(
    KERNEL_OPTIONS.replace("ttyS0", "ttyAMA0"), board="virt", emulated_cpu="cortex-a76"
)
_UNUSED_MODULES = "sound drivers/gpu drivers/media drivers/net/wireless drivers/net/ethernet"


def ensure_arm64_template(debs: Sequence[Path]) -> PlatformTemplate:
    """Returns the template with a host's packages among `debs`."""
    check_machine()
    base = ensure_tree("Debian 13", SUITE, PACKAGES, INSTALLED)
    packages = ["?essential", *PACKAGES, "linux-image-arm64-16k"]
    foreign = ensure_tree("Debian 13 for arm64", SUITE, packages, [*UNPACKED, "--arch=arm64"])
    chosen, emulator = select(debs, HOST_DEBS), _ensure_emulator()

    def adapt(root: Path) -> bytes:
        install(root, chosen)
        _replace_programs(root, foreign)
        release = release_of(root)
        for name in _UNUSED_MODULES.split():
            shutil.rmtree(root / "usr/lib/modules" / release / "kernel" / name)
        unpack_modules(root, release)
        return (foreign / f"boot/vmlinuz-{release}").read_bytes()

    image = ensure_platform_image(ARM64, base, [Path(__file__), *chosen], adapt, emulator)
    folder = image.golden.parent
    return PlatformTemplate(image.key, image, emulator, "tcg", MEMORY_MIB, folder, profile=PROFILE)


def _replace_programs(root: Path, foreign: Path) -> None:
    shutil.rmtree(root / LIBRARIES)
    (root / "etc/ld.so.cache").unlink()
    run_host(["cp", "-a", "--remove-destination", foreign / "usr", root], BUILD_LIMIT_S)
    # The bytecode remains valid, except for sources whose modification times differ.
    for modules in root.glob("usr/lib/python3*"):
        compile_tree(modules, f"/{modules.relative_to(root)}")


def _ensure_emulator() -> Emulator:
    root = ensure_tree("QEMU for arm64", SUITE, ["qemu-system-arm"], UNPACKED)
    modules = f"QEMU_MODULE_DIR={root / LIBRARIES / 'qemu'}"
    prefix = ("env", modules, *loader(root), str(root / "usr/bin/qemu-system-aarch64"))
    return replace(ensure_emulator(), prefix=prefix)
