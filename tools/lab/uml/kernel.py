"""Builds the User Mode Linux kernel from the source package in Debian's backports.

Debian's own builds lack NVMe/TCP and the socket destruction that fences an iSCSI export, and that
of Debian 13 also lacks Landlock and the fast seccomp mode.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from pathlib import Path

from tools.lab.guestroot import SUITE
from tools.lab.host import BUILD_LIMIT_S, LabError, build_once, digest, require_host, run_host
from tools.lab.kernels import BACKPORTS, ensure_kernel, extract_backport

from .kernel_options import kernel_options

SOURCE = f"linux-source/{SUITE}-backports"
BUILD_TOOLS = {name: name for name in ("gcc", "make", "flex", "bison", "bc")}
BUILD_TOOLS["/usr/include/stdio.h"] = "libc6-dev"
# The kernel hides its own image from the disks' server, which then rejects a write of the zero
# page. That range of the shared memory holds zeros, so it is shared too.
DRIVER = "arch/um/drivers/virtio_uml.c"
HIDDEN, SHARED = "reserved = uml_reserved - uml_physmem;", "reserved = 0;"


def ensure_uml_kernel(packages: Sequence[str]) -> Path:
    """Returns a folder with the program `linux` and `lib/modules`. It is rebuilt whenever the lab
    gets a newer kernel from the backports."""
    (release,) = (ensure_kernel(BACKPORTS) / "modules").iterdir()
    text = "building User Mode Linux (about 12 minutes on two cores, once)"
    options = kernel_options(packages)
    key = digest(release.name, SHARED, *options)
    return build_once("uml", key, text, lambda work: _build(work, options))


def _build(work: Path, options: Sequence[str]) -> None:
    require_host(BUILD_TOOLS)
    packages, source = work / "packages", work / "source"
    extract_backport(SOURCE, packages)
    (archive,) = packages.glob("usr/src/linux-source-*.tar.xz")
    source.mkdir()
    run_host(["tar", "-C", source, "--strip-components=1", "-xf", archive], BUILD_LIMIT_S)
    _share_zero_page(source / DRIVER)
    compile_kernel(source, work, options)
    shutil.rmtree(packages)
    shutil.rmtree(source)


def _share_zero_page(driver: Path) -> None:
    text = driver.read_text()
    if text.count(HIDDEN) != 1:
        raise LabError(f"{DRIVER} has changed; adapt tools/lab/uml/kernel.py")
    driver.write_text(text.replace(HIDDEN, SHARED))


def compile_kernel(source: Path, target: Path, options: Sequence[str]) -> None:
    """Configures and builds a source tree, and installs the result in `target`."""
    make = ["make", "-s", "-C", str(source), "ARCH=um", f"-j{os.process_cpu_count()}"]
    (source / "lab.config").write_text("\n".join(options) + "\n")
    run_host([*make, "KCONFIG_ALLCONFIG=lab.config", "allnoconfig"], BUILD_LIMIT_S)
    if missing := set(options) - set((source / ".config").read_text().splitlines()):
        raise LabError(f"this kernel does not accept {', '.join(sorted(missing))}")
    run_host(make, BUILD_LIMIT_S)
    run_host([*make, f"INSTALL_MOD_PATH={target}", "modules_install"], BUILD_LIMIT_S)
    shutil.copy(source / "linux", target / "linux")
