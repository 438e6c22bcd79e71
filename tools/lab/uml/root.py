"""Adapts the guests' root file system to User Mode Linux."""

from __future__ import annotations

import shutil
from pathlib import Path

from tools.lab.guestroot import write_file

EARLY_TARGET = "vastsky-lab-early.target"

_EARLY = """\
[Unit]
Description=Lab: host without an identity
Wants=basic.target vastsky-lab-net.service
AllowIsolate=yes
"""

_INTERFACES = """\
[Service]
ExecStartPre=ip link set vec0 name eth0
ExecStartPre=ip link set vec1 name eth1
ExecStartPre=ip address add ${LAB_AGENT_ADDRESS}/30 scope link dev vec2
ExecStartPre=ip link set vec2 up
"""

# qemu-storage-daemon gives all disks one serial, and reports their enabled cache as disabled.
# Platform devices are numbered by the command line, and keep that number when plugged in again.
_SERIAL_RULE = """\
KERNEL=="vd*", KERNELS=="virtio-uml.#", IMPORT{cmdline}="lab_disk#", ENV{LAB_DISK}="$env{lab_disk#}"
"""
_DISK_RULES = """\
ENV{LAB_DISK}=="", GOTO="end"
ENV{ID_SERIAL}="$env{LAB_DISK}"
KERNEL=="vd?", SYMLINK="disk/by-id/virtio-$env{ID_SERIAL}"
KERNEL=="vd??*", SYMLINK="disk/by-id/virtio-$env{ID_SERIAL}-part%n"
KERNEL=="vd?", ACTION=="add", ATTR{cache_type}="write back", ATTR{queue/rotational}="0"
LABEL="end"
"""


def adapt_root(root: Path, kernel: Path) -> str:
    """Installs the kernel's modules and the lab's settings for it. Returns the kernel's release."""
    modules = root / "usr/lib/modules"
    shutil.rmtree(modules)
    shutil.copytree(kernel / "lib/modules", modules, symlinks=True)
    write_file(root, f"/etc/systemd/system/{EARLY_TARGET}", _EARLY)
    write_file(root, "/etc/systemd/system/vastsky-lab-net.service.d/uml.conf", _INTERFACES)
    rules = "".join(_SERIAL_RULE.replace("#", str(number)) for number in range(1, 9))
    write_file(root, "/etc/udev/rules.d/61-lab-disks.rules", rules + _DISK_RULES)
    (release,) = modules.iterdir()
    return release.name
