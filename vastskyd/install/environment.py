"""Locates the installed wheel, and checks that system services can safely run from it."""

import os
import re
import stat
import sys
from collections.abc import Iterable
from importlib import metadata
from itertools import chain
from pathlib import Path

import msgspec

from vastskyd.model.errors import ConflictError, NotFoundError

# Hidden by ProtectHome=, PrivateTmp= and PrivateDevices=, or lost at a reboot.
_UNAVAILABLE = ("home", "root", "tmp", "var/tmp", "run", "dev")
_PLAIN_PATH = re.compile(r"[\w/.+-]+", re.ASCII)
_HINT = (
    "as root, with a system-wide Python 3.13 or later: `python3 -m venv /opt/vastsky`, then"
    " install the wheel with /opt/vastsky/bin/pip"
)


class Environment(msgspec.Struct, frozen=True):
    """An installation made with pip."""

    programs: Path
    """The directory of vastskyd and vastskyctl."""
    source: Path
    """The directory of units/, rules.d/ and packaging/."""
    code: tuple[Path, ...]
    """The files and directories whose contents would run as root."""


def locate() -> Environment:
    recorded = {
        file.name: Path(str(file.locate()))
        for distribution in list(metadata.distributions(name="vastskyd"))[:1]
        for file in distribution.files or ()
        if file.parts[0] == ".."
    }
    if not {"vastskyd", "vastskyctl", "vastskyd.service"} <= recorded.keys():
        raise NotFoundError("this copy of vastskyd was not installed from a wheel", hint=_HINT)
    programs = recorded["vastskyd"].resolve().parent
    source = recorded["vastskyd.service"].resolve().parents[1]
    code = [programs, source, Path(__file__).parents[1], Path(sys.executable), *map(Path, sys.path)]
    if sys.prefix != sys.base_prefix:
        code.append(Path(sys.prefix))
    return Environment(programs, source, tuple(each.absolute() for each in code if each.exists()))


def check(environment: Environment, root: Path) -> None:
    """Raises ConflictError if the units cannot use the environment, or if anyone but the owner of
    `root` can modify it."""
    if not _PLAIN_PATH.fullmatch(str(environment.programs)):
        raise ConflictError(f"the path {environment.programs} has special characters", hint=_HINT)
    for path in (*environment.code, *(each.resolve() for each in environment.code)):
        if any(path.is_relative_to(root / each) for each in _UNAVAILABLE):
            raise ConflictError(f"{path} is not available in the units' sandbox", hint=_HINT)
    if writable := _first_writable(environment.code, root):
        raise ConflictError(
            f"users other than root can modify {writable}, and so the code that would run as root",
            hint=_HINT,
        )


def _first_writable(trees: Iterable[Path], root: Path) -> Path | None:
    """Examines the trees, the targets of their symbolic links, and all parent directories."""
    owner = root.stat()
    pending = [path for tree in trees for path in (tree, tree.resolve())]
    visited: set[Path] = set()
    safe = set(root.parents)
    while pending:
        path = pending.pop()
        if path in visited or not path.exists():
            continue
        visited.add(path)
        for each in chain([path], path.parents):
            if each in safe:
                break
            if _is_writable(each.stat(), owner):
                return each
            safe.add(each)
        if path.is_symlink():
            pending.append(path.resolve())
        elif path.is_dir():
            pending += path.iterdir()
    return None


def _is_writable(status: os.stat_result, owner: os.stat_result) -> bool:
    others = stat.S_IWOTH | (0 if status.st_gid == owner.st_gid else stat.S_IWGRP)
    return status.st_uid != owner.st_uid or bool(status.st_mode & others)
