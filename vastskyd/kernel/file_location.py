"""Finds where an open file is stored, with a statx(2) that does not wait for a server."""

import ctypes
import stat
import struct
from pathlib import Path
from typing import NamedTuple

_AT_FDCWD = -100
_AT_STATX_DONT_SYNC = 0x4000
_STATX_MNT_ID = 0x1000
# stx_mode, stx_rdev_major and _minor, stx_dev_major and _minor, and stx_mnt_id.
_STATX = struct.Struct("28xH98xIIIIQ104x")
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
        return None
    mode, own_major, own_minor, major, minor, mount_id = _STATX.unpack(status.raw)
    device = f"{own_major}:{own_minor}" if stat.S_ISBLK(mode) else ""
    return FileLocation(f"{major}:{minor}", device, mount_id)
