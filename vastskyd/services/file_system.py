"""Reads the state of a served file system, without accessing its volume."""

import errno
import os
from contextlib import suppress
from pathlib import Path

from vastskyd.ports.volume_target import ServedVolume


def problem(volume: ServedVolume, proc: Path, sys: Path) -> str:
    """Returns what is wrong with a volume that was mounted, or an empty text."""
    if failure := _ext4_errors(volume, sys) or _mount_state(volume, proc):
        return (
            f"the file system {failure}; to check it and mount it again, run `vastskyctl volume"
            f" detach {volume.name}` and attach the volume"
        )
    return ""


def space(volume: ServedVolume, proc: Path) -> tuple[int, int]:
    """Returns the used and available bytes. ext4, XFS and Btrfs answer statfs(2) from counters in
    memory, so it returns while I/O is held."""
    with suppress(OSError):
        found = os.statvfs(proc / f"1/root{volume.mount_point}")
        return (found.f_blocks - found.f_bfree) * found.f_frsize, found.f_bavail * found.f_frsize
    return 0, 0


def _ext4_errors(volume: ServedVolume, sys: Path) -> str:
    """Describes ext4's recorded errors. In some kernels, an error stops ext4 without changing its
    mount options (ext4_handle_error in fs/ext4/super.c). e2fsck resets the count."""
    with suppress(OSError):  # another type of file system
        if int((sys / "fs/ext4" / Path(volume.device).name / "errors_count").read_bytes()):
            return "has errors, which the head's kernel log shows"
    return ""


def _mount_state(volume: ServedVolume, proc: Path) -> str:
    """Reads the host's mounts (proc_pid_mountinfo(5)), since vastskyd's own are read-only."""
    try:
        table = (proc / "1/mountinfo").read_text(encoding="ascii", errors="replace")
    except OSError:
        return ""
    path = f" {volume.mount_point} "
    rows = (line.split(" ") for line in table.split("\n") if path in line)
    row = next((each for each in rows if each[4] == path.strip()), None)
    if row is None:
        return "was unmounted by another program"
    options = {*row[5].split(","), *row[-1].split(",")}
    if "shutdown" in options or (row[-3] == "xfs" and _is_shut_down(proc / f"1/root{row[4]}")):
        return "was shut down"
    return "is read-only" if options & {"ro", "emergency_ro"} else ""


def _is_shut_down(xfs_root: Path) -> bool:
    """Returns whether XFS has shut down, which only failing calls show. stat(2) of its root needs
    no I/O or lock (xfs_vn_getattr in fs/xfs/xfs_iops.c), so it returns while I/O is held."""
    try:
        xfs_root.stat()
    except OSError as error:
        return error.errno == errno.EIO
    return False
