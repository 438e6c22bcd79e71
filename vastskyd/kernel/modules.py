"""Finds the kernel's version and the modules that this host lacks, without loading any."""

import os
import re
import stat
from collections.abc import Iterable
from pathlib import Path

_MODULES = ("usr/lib/modules", "lib/modules")


def kernel_version() -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))


def missing(names: Iterable[str], root: Path = Path("/")) -> list[str]:
    """Returns the modules that are neither loaded nor loadable; none if that is unknown."""
    unloaded = [n for n in names if not os.path.isdir(root / "sys/module" / n.replace("-", "_"))]
    if not unloaded or (index := _module_index(root, os.uname().release)) is None:
        return []
    return [name for name in unloaded if f"/{name}.ko".encode() not in index]


def _module_index(root: Path, release: str) -> bytes | None:
    """Returns the lists of loadable and built-in modules, or None if they cannot be read."""
    try:
        if any(_is_hidden(root / directory) for directory in _MODULES):
            root /= "proc/1/root"
        for directory in _MODULES:
            lists = [root / directory / release / n for n in ("modules.dep", "modules.builtin")]
            if index := b"".join(map(_read, lists)):
                return index
    except OSError:
        return None
    return b""


def _is_hidden(directory: Path) -> bool:
    """Detects ProtectKernelModules=, which mounts an empty directory with mode 0 here."""
    return directory.is_dir() and not stat.S_IMODE(directory.stat().st_mode)


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
