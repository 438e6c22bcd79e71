"""An ext4 file system after a power cut, for which a copy of the mounted image stands."""

import subprocess
import tempfile
from pathlib import Path

from tests.kernel.loops import loop_device
from tests.requirements import require_program
from vastskyd.model.units import MIB

_WRITE = """
$1 -q -T default -O fast_commit -E assume_storage_prezeroed=1 $2
mount -o sync,commit=600,X-mount.mkdir $2 top
write() { echo x | dd of=top/file bs=8k seek=$1 conv=notrunc,fsync status=none; }
for at in 0 1 3 5 7 9 11 13; do write $at; done
fallocate -o 2M -l 1M top/file; write 300
dd if=disk "of=$3" bs=1M conv=notrunc,fsync status=none
cat top/file
"""


def write_fast_commits(target: str | Path) -> bytes:
    """Writes 16 MiB whose journal e2fsck 1.47 cannot replay. Returns the contents of `file`."""
    mkfs = require_program("mkfs.ext4", "e2fsprogs")
    with tempfile.TemporaryDirectory() as scratch, loop_device(Path(scratch), 16 * MIB) as device:
        command = ("unshare", "--mount", "sh", "-ec", _WRITE, "-", mkfs, device, target)
        return subprocess.check_output(command, cwd=scratch)
