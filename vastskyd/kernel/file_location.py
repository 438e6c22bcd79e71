"""Finds where an open file is stored, with a statx(2) that does not wait for a server."""

import ctypes
import os
import stat
import struct
from pathlib import Path
from typing import NamedTuple

_AT_FDCWD = -100
_AT_STATX_DONT_SYNC = 0x4000
_STATX_BTIME, _STATX_MNT_ID = 0x800, 0x1000
# stx_mode, stx_rdev_major and _minor, stx_dev_major and _minor, and stx_mnt_id.
_STATX = struct.Struct("28xH98xIIIIQ104x")
# stx_mask, and the seconds of stx_btime.
_BIRTH = struct.Struct("I76xq168x")
_LIBC = ctypes.CDLL(None)


class FileLocation(NamedTuple):
    """Numbers have the form "major:minor". `device` is empty unless the file is a block device."""

    file_system: str
    device: str
    mount_id: int


def locate(path: Path) -> FileLocation | None:
    """Returns None if the file is gone."""
    status = ctypes.create_string_buffer(_STATX.size)
    if _LIBC.statx(_AT_FDCWD, bytes(path), _AT_STATX_DONT_SYNC, _STATX_MNT_ID, status):
        return _by_mount(path)
    mode, own_major, own_minor, major, minor, mount_id = _STATX.unpack(status.raw)
    device = f"{own_major}:{own_minor}" if stat.S_ISBLK(mode) else ""
    return FileLocation(f"{major}:{minor}", device, mount_id)


def _by_mount(path: Path) -> FileLocation | None:
    """An XFS that is shut down refuses statx(2), but the kernel still shows a file's mount."""
    try:
        descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        info = Path(f"/proc/self/fdinfo/{descriptor}").read_text()
    finally:
        os.close(descriptor)
    return FileLocation("", "", int(info.partition("mnt_id:")[2].split()[0]))


def created_s(path: Path) -> int:
    """Returns when a file was created, or 0 if that is unknown."""
    status = ctypes.create_string_buffer(_BIRTH.size)
    if _LIBC.statx(_AT_FDCWD, bytes(path), _AT_STATX_DONT_SYNC, _STATX_BTIME, status):
        return 0
    mask, seconds = _BIRTH.unpack(status.raw)
    return int(seconds) if mask & _STATX_BTIME else 0
