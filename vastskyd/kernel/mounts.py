"""Parses /proc/PID/mountinfo, which proc(5) describes."""

import msgspec

_ESCAPES = (("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\"))


class Mount(msgspec.Struct, frozen=True):
    """A mounted file system. `number` is the "major:minor" of its device."""

    id: int
    number: str
    point: str
    root: str
    kind: str
    readonly: bool


def read_mounts(mountinfo: str) -> list[Mount]:
    """
    >>> read_mounts("36 35 98:0 /mnt1 /mnt\\\\0402 rw,noatime master:1 - ext3 /dev/root rw")
    [Mount(id=36, number='98:0', point='/mnt 2', root='/mnt1', kind='ext3', readonly=False)]
    """
    mounts = []
    for line in mountinfo.splitlines():
        fields = line.split()
        if len(fields) > 5 and fields[0].isdigit():
            point, root = _unescape(fields[4]), _unescape(fields[3])
            kind, readonly = line.partition(" - ")[2].partition(" ")[0], fields[5].startswith("ro")
            mounts.append(Mount(int(fields[0]), fields[2], point, root, kind, readonly))
    return mounts


def mount_points(mountinfo: str, number: str) -> tuple[str, ...]:
    """Returns the directories where the device "major:minor" is mounted."""
    points = (mount.point for mount in read_mounts(mountinfo) if mount.number == number)
    return tuple(dict.fromkeys(points))


def _unescape(path: str) -> str:
    for code, character in _ESCAPES:
        path = path.replace(code, character)
    return path
