"""Installs a Debian server natively, because an emulated CPU is many times slower."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path

from tools.lab.guestroot import MIRROR, SUITE
from tools.lab.host import BUILD_LIMIT_S, build_once, digest, run_host

REPOSITORY = "/var/local/repository"
SYSTEM = (
    "linux-image-amd64 initramfs-tools apparmor grub2-common needrestart ufw unattended-upgrades"
    " dbus libpam-systemd systemd-timesyncd man-db e2fsprogs mdadm python3"
)
SHARE_SERVERS = "nfs-kernel-server samba"

_APT = "apt-get -y -o Dpkg::Options::=--force-unsafe-io"
_CHROOT = """
mount -t proc -o ro proc /proc
printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
{}
rm /usr/sbin/policy-rc.d
"""
_ENVIRONMENT = (
    "PATH=/usr/sbin:/usr/bin",
    "DEBIAN_FRONTEND=noninteractive",
    "NEEDRESTART_SUSPEND=1",
    "INITRD=No",  # the last step creates it, instead of each package that has a hook
)
# It replaces Debian's mirror, and has the library whose update restarts every service.
_LOCAL_REPOSITORY = f"""
mkdir -p {REPOSITORY} && cd {REPOSITORY}
apt-get download libc6
apt-cache show --no-all-versions libc6 | sed 's,^Filename: .*/,Filename: ./,' >Packages
echo 'deb [trusted=yes] file:{REPOSITORY} ./' >/etc/apt/sources.list
apt-get clean
apt-get update
"""


def requirements(debs: Sequence[Path]) -> list[str]:
    """Returns what these packages depend on or recommend, apart from each other."""
    show = ["dpkg-deb", "--show", "--showformat=${Package},${Depends},${Recommends}"]
    rows = [run_host([*show, deb]).decode().split(",") for deb in debs]
    own = {row[0] for row in rows}
    return sorted(
        {each.strip() for row in rows for each in row if each and each.split()[0] not in own}
    )


def steps(required: Sequence[str]) -> list[str]:
    return [
        f"apt-get update; {_APT} install {SYSTEM}",
        f"{_APT} install {SHARE_SERVERS}",
        f"{_APT} satisfy {shlex.join(required)}",
        _LOCAL_REPOSITORY,
        "systemctl enable systemd-networkd; update-initramfs -c -k $(ls /usr/lib/modules)",
    ]


def bootstrap(root: Path) -> None:
    run_host(["mmdebstrap", "--variant=important", "--quiet", SUITE, root, MIRROR], BUILD_LIMIT_S)


def run_in(root: Path, script: str) -> None:
    """Runs a script in the root, where it starts no services and sees no other processes."""
    unshare = ["unshare", "--mount", "--pid", "--uts", "--kill-child", f"--root={root}"]
    shell = ["env", "-u", "TMPDIR", *_ENVIRONMENT, "sh", "-ec", _CHROOT.format(script)]
    run_host([*unshare, *shell], BUILD_LIMIT_S)


def ensure_stock_root(debs: Sequence[Path]) -> Path:
    """Returns a root file system with the requirements of these packages, but without them."""
    scripts = steps(requirements(debs))

    def build(work: Path) -> None:
        bootstrap(work / "root")
        for script in scripts:
            run_in(work / "root", script)

    text = "installing a Debian 13 server (about 4 minutes, once)"
    return build_once("stockroot", digest(SUITE, MIRROR, *scripts), text, build) / "root"
