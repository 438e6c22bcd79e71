"""Matches disks against patterns, and recognises disks that are in use."""

from collections.abc import Iterable
from fnmatch import fnmatchcase

FROM_DISKS = "`vastskyctl cluster init --from-disks`"


def match(patterns: tuple[str, ...], names: tuple[str, ...]) -> str:
    """Returns the first pattern that matches one of the disk's names, or an empty string.

    >>> match(("/dev/disk/by-id/ata-*",), ("/dev/disk/by-id/ata-X_1", "/dev/sdb"))
    '/dev/disk/by-id/ata-*'
    """
    return next((p for p in patterns if any(fnmatchcase(name, p) for name in names)), "")


def kernel_path(paths: Iterable[str]) -> str:
    """Returns the disk's kernel device path, which users usually type, or an empty string.

    >>> kernel_path(["/dev/disk/by-id/nvme-S5H9", "/dev/nvme0n1", "/srv/disk1.img"])
    '/dev/nvme0n1'
    """
    own = (path for path in paths if path.startswith("/dev/") and path.count("/") == 2)
    return next(own, "")
