"""Downloads and installs the packages of other platforms, without emulation."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from tools.lab.guestroot import MIRROR
from tools.lab.host import BUILD_LIMIT_S, build_once, digest, require_host, run_host

_PACKAGE_NAMES = """
    systemd systemd-sysv udev dbus iproute2 kmod procps mawk mount e2fsprogs busybox-static
    python3 python3-msgspec python3-dbus-next python3-pyroute2 python3-click python3-rich
    python3-cryptography python3-systemd python3-pyudev mdadm dmsetup qemu-utils smartmontools
    thin-provisioning-tools cryptsetup-bin python3-jeepney
"""
PACKAGES = _PACKAGE_NAMES.split()

_DPKG = ("path-exclude=/usr/share/locale/*", "path-exclude=/usr/share/doc/*", "force-unsafe-io")
INSTALLED = ("--variant=essential", *(f"--dpkgopt={option}" for option in _DPKG))
UNPACKED = ("--variant=extract",)


def ensure_tree(
    title: str, suite: str, packages: Sequence[str], options: Sequence[str], period: str = ""
) -> Path:
    """Returns the tree that mmdebstrap creates. It is created again when `period` changes."""
    arguments = [*options, *(f"--include={package}" for package in packages), suite]

    def build(work: Path) -> None:
        require_host()
        command = ["mmdebstrap", *expiry_options(), *arguments, work / "root", MIRROR]
        run_host(command, BUILD_LIMIT_S, env={"INITRD": "No"})

    text = f"downloading {title} (up to 3 minutes, once)"
    return build_once("tree", digest(*arguments, MIRROR, period), text, build) / "root"


def expiry_options() -> list[str]:
    """Testing's index expires after a week. Accepts a lagging mirror if this machine's apt does."""
    settings = run_host(["apt-config", "dump", "Acquire::Check-Valid-Until"]).decode()
    return [f"--aptopt={line}" for line in settings.splitlines()]
