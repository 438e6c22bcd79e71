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
    parent_id: int = 0
    source: str = ""


def read_mounts(mountinfo: str) -> list[Mount]:
    """
    >>> (mount,) = read_mounts("36 35 98:0 /mnt1 /mnt\\\\0402 rw master:1 - ext3 /dev/root rw")
    >>> msgspec.structs.astuple(mount)
    (36, '98:0', '/mnt 2', '/mnt1', 'ext3', False, 35, '/dev/root')
    """
    mounts = []
    for line in mountinfo.split("\n"):  # the kernel does not escape other kinds of white space
        fields = line.split(" ")
        if len(fields) > 5 and fields[0].isdigit():
            point, root = unescape(fields[4]), unescape(fields[3])
            kind, _, rest = line.partition(" - ")[2].partition(" ")
            source, readonly = unescape(rest.partition(" ")[0]), fields[5].startswith("ro")
            own_id, parent_id = int(fields[0]), int(fields[1])
            mounts.append(Mount(own_id, fields[2], point, root, kind, readonly, parent_id, source))
    return mounts


def mount_points(mountinfo: str, number: str) -> tuple[str, ...]:
    """Returns the directories where the device "major:minor" is mounted."""
    points = (mount.point for mount in read_mounts(mountinfo) if mount.number == number)
    return tuple(dict.fromkeys(points))


def unescape(path: str) -> str:
    for code, character in _ESCAPES:
        path = path.replace(code, character)
    return path
