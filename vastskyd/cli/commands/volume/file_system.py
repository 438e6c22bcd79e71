"""Finds and grows the file system that is mounted from a volume on this host."""

import json
import subprocess

from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import ConflictError, DeviceError

# Supports ext4, xfs and btrfs; systemd-growfs(8).
_GROW = "/usr/lib/systemd/systemd-growfs"
_FINDMNT_TIMEOUT_S = 10
# ext4 has to write metadata for the new block groups.
_GROW_TIMEOUT_S = 3600


def mounted_at(name: str) -> str:
    """Returns where the volume is mounted on this host, or raises ConflictError."""
    command = ("findmnt", "--json", "--output", "TARGET", "--source", volume_device(name))
    found = _run(command, _FINDMNT_TIMEOUT_S)
    if found.returncode:
        raise ConflictError(
            f"volume {name} is not mounted on this host",
            hint="run the command on the host that mounts it, or omit --fs for a served mount or a"
            " share. With LVM or LUKS on the volume, omit --fs, run `pvresize` or"
            " `cryptsetup resize`, then resize the file system",
        )
    return str(json.loads(found.stdout)["filesystems"][0]["target"])


def grow(mounted: str) -> None:
    done = _run((_GROW, mounted), _GROW_TIMEOUT_S)
    if done.returncode:
        why = done.stderr.strip().splitlines()[-1:] or [f"status {done.returncode}"]
        raise DeviceError(
            f"cannot grow the file system on {mounted}: {why[0]}",
            hint="the volume itself has grown; run `resize2fs DEVICE` or `xfs_growfs DIR` as root",
        )


def _run(command: tuple[str, ...], timeout_s: float) -> "subprocess.CompletedProcess[str]":
    try:
        return subprocess.run(
            command, timeout=timeout_s, capture_output=True, text=True, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise DeviceError(f"{command[0]} failed: {error}") from error
