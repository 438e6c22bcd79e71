"""Checks that this host has the kernel modules, programs, units and udev rules for its roles.

The check only reads files, so it can be repeated often. Optional features (snapshots, the mirror
layout, iSCSI, NVMe, several managers) report what they lack when they are used.
"""

import os
import shutil
from collections.abc import Collection, Iterator
from pathlib import Path

import msgspec

from vastskyd.config.system_paths import (
    INSTALL_HINT,
    ROOT,
    RULES,
    UNITS,
    find_system_file,
    is_systemd_running,
)
from vastskyd.kernel import modules
from vastskyd.kernel.subprocesses import ENVIRONMENT
from vastskyd.model.cluster.records import Role
from vastskyd.model.state.needs import PACKAGES


class Needs(msgspec.Struct):
    """The prerequisites of one host. `files` are names of units and udev rules."""

    modules: list[str] = []
    programs: list[str] = []
    files: list[str] = []


def needs_of(roles: Collection[Role], networks: int, *, nbd: bool, tls: bool) -> Needs:
    """Returns the roles' prerequisites. `nbd` and `tls` state whether new volumes use them."""
    if Role.STORAGE not in roles and Role.HEAD not in roles:
        return Needs()
    needs = Needs(["dm-mod"], ["dmsetup", "udevadm"], ["vastskyd.service"])
    needs.files += ["56-vastsky.rules", "63-vastsky.rules"]
    if Role.STORAGE in roles:
        needs.programs.append("wipefs")
        if nbd:
            needs.programs.append("qemu-storage-daemon")
            needs.files.append("vastsky-export@.service")
    if Role.HEAD in roles:
        needs.modules += ["dm-multipath", "dm-round-robin", "dm-delay", "dm-zero", "loop", "raid1"]
        needs.programs.append("mdadm")
        needs.files.append("vastsky-let-go.service")
        if networks > 1:
            needs.modules.append("dm-queue-length")
        if nbd:
            needs.modules += ["nbd", "tls"] if tls else ["nbd"]
    return needs


def find_missing(needs: Needs, root: Path = ROOT) -> tuple[str, ...]:
    """Returns what is missing and how to get it, as sentences."""
    return (
        *_check_files(needs.files, root),
        *_check_modules(needs.modules, root),
        *_check_programs(needs.programs, root),
    )


def _check_files(names: list[str], root: Path) -> Iterator[str]:
    if names and not is_systemd_running(root):
        yield "systemd is not running; use a host booted with systemd, or try `vastskyd --simulate`"
    missing = []
    for name in names:
        path = find_system_file(RULES if name.endswith(".rules") else UNITS, name, root)
        if path is None:
            missing.append(name)
        elif not path.is_file():
            yield f"{name} is masked; remove the link {path}, and run `systemctl daemon-reload`"
    if missing:
        yield f"missing units or udev rules: {', '.join(missing)}; {INSTALL_HINT}"


def _check_programs(names: list[str], root: Path) -> Iterator[str]:
    path = ":".join(str(root / each[1:]) for each in ENVIRONMENT["PATH"].split(":"))
    if missing := [name for name in names if shutil.which(name, path=path) is None]:
        debian, fedora = map(" ".join, zip(*(PACKAGES[name] for name in missing), strict=True))
        yield (
            f"missing programs: {', '.join(missing)}; run `apt install {debian}` or"
            f" `dnf install {fedora}`"
        )


def _check_modules(names: list[str], root: Path) -> Iterator[str]:
    if missing := modules.missing(names, root):
        yield (
            f"missing kernel modules: {', '.join(missing)}; install the modules of kernel"
            f" {os.uname().release}, or boot the distribution's standard kernel"
        )
