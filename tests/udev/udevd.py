"""Runs Debian 13's systemd-udevd for a test. It sees this kernel's devices, but writes to its own
/run and /dev. It needs no guest, and does not touch the udev of the test host."""

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from tools.lab.host import LabError
from tools.lab.image import ensure_root

OURS = Path(__file__).parents[2] / "rules.d"
USERS = OURS.parent / "packaging/sysusers.d/vastskyd.conf"
LIMIT_S = 180

# Debian's rules for disks, without those that start programs: md's would assemble a test's disks on
# the test host.
RULES = "50-udev-default 60-block 60-persistent-storage 99-systemd"

_BEGIN = """\
set -e
tree=$1 ours=$2 rules=$3 users=$4 device=$5
export SYSTEMD_IGNORE_CHROOT=1
mount --make-rprivate /
mount -t tmpfs run $tree/run
mount -t tmpfs dev $tree/dev
mount -t sysfs sys $tree/sys
mount -t proc proc $tree/proc
mknod -m 666 $tree/dev/null c 1 3
{ cat $tree/etc/group; awk '$1 == "u" { print $2 ":x:990:" }' $users; } >$tree/run/group
mount --bind $tree/run/group $tree/etc/group
mkdir -p $tree/run/chosen
for name in $rules; do cp $tree/usr/lib/udev/rules.d/$name.rules $tree/run/chosen; done
cp $ours/*.rules $tree/run/chosen
mount --bind $tree/run/chosen $tree/usr/lib/udev/rules.d
"""

_VERIFY = _BEGIN + "chroot $tree udevadm verify --no-style >&2\n"

_ASK = (
    _BEGIN
    + """\
numbers=$(cat /sys/class/block/$(basename $device)/dev)
mknod $tree$device b ${numbers%:*} ${numbers#*:}
chroot $tree /usr/lib/systemd/systemd-udevd --children-max=2 2>$tree/run/log &
for wait in $(seq 3000); do [ ! -e $tree/run/udev/control ] || break; sleep 0.02; done
timeout 60 chroot $tree udevadm trigger --settle --action=add /sys/class/block/$(basename $device)
chroot $tree udevadm info --query=property --name=$device
cat $tree/run/log >&2
"""
)


@dataclass(frozen=True)
class Udevd:
    tree: Path

    def verify(self) -> None:
        """Raises AssertionError if `udevadm verify` finds a mistake in a rule."""
        self._run(_VERIFY)

    def properties(self, device: str, ours: Path = OURS) -> dict[str, str]:
        """Returns the properties that Debian's rules and those in `ours` give to a new device."""
        output = self._run(_ASK, device, ours)
        return dict(line.split("=", 1) for line in output.splitlines())

    def _run(self, script: str, device: str = "", ours: Path = OURS) -> str:
        done = subprocess.run(
            ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child",
             "sh", "-c", script, "udevd", self.tree, ours, RULES, USERS, device],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=LIMIT_S, check=False,
        )  # fmt: skip
        assert done.returncode == 0, done.stderr
        return done.stdout


def private_udevd() -> Udevd:
    if os.geteuid() != 0:
        pytest.skip("needs root")
    try:
        return Udevd(ensure_root())
    except LabError as error:
        pytest.skip(f"needs Debian 13's files: {error}")
