"""Fails a test that needs a package which its stage of ./run does not install. Such a test would
otherwise pass on each machine that has the package for another reason."""

import inspect
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

_ROOT = Path(__file__).resolve().parent.parent
_DPKG = Path("/var/lib/dpkg/info")
_SYSTEM_DIRECTORIES = ("/usr/bin", "/usr/sbin", "/bin", "/sbin")
_BASE_SYSTEM = {
    "apt", "bash", "bsdutils", "coreutils", "dash", "debianutils", "diffutils", "dpkg", "findutils",
    "grep", "gzip", "hostname", "libc-bin", "mount", "perl-base", "sed", "tar", "util-linux",
}  # fmt: skip
"""Even Debian's container images have these."""
_SPLIT_FROM = {"promtool": "prometheus"}
"""Debian 12 lacks these packages, so ./run names the one that depends on each in Debian 13."""

_current = ""


def stage_of(markers: Collection[str]) -> str:
    """Returns the function of ./run that runs a test with these markers."""
    for marker, stage in (
        ("vagrant", "cmd_test_vagrant"),
        ("smoke", "test_smoke"),
        ("lab", "test_release"),
        ("long", "test_release"),
        ("packages", "test_smoke"),
        ("slow", "test_slow"),
    ):
        if marker in markers:
            return stage
    return "test_default"


def named_packages(script: str, function: str) -> set[str]:
    """Returns what a shell function and those that it calls pass to `need` and `need_programs`.
    Their dependencies do not count, because these differ between Debian's releases."""
    body = re.search(rf"^{function}\(\) {{\n(.*?)^}}", script.replace("\\\n", ""), re.M | re.S)
    packages: set[str] = set()
    for command, arguments in re.findall(r"^ +(\w+)( [^#\n]*|$)", body[1] if body else "", re.M):
        if command in ("need", "need_programs"):
            packages.update(re.findall(r"[\w.+-]+", re.sub(r"\S+=", "", arguments)))
        else:
            packages |= named_packages(script, command)
    return packages


@cache
def installed_by(stage: str) -> frozenset[str]:
    named = named_packages((_ROOT / "run").read_text(), stage)
    split = {package for package, origin in _SPLIT_FROM.items() if origin in named}
    return frozenset(_BASE_SYSTEM | named | split)


@cache
def _programs_of(stage: str) -> frozenset[str]:
    lists = (p for p in _DPKG.glob("*.list") if p.stem.partition(":")[0] in installed_by(stage))
    files = "".join(each.read_text() for each in lists)
    return frozenset(re.findall(r"^(?:/usr)?/s?bin/(.+)$", files, re.M))


def check_packages(*packages: str) -> None:
    """Fails the running test unless its stage installs these Debian packages."""
    if _current and (missing := sorted(set(packages) - installed_by(_current))):
        _fail(" ".join(missing))


def check_program(program: str) -> None:
    """Fails a running test of CI's stages if the program belongs to none of its packages."""
    if _current not in ("test_default", "test_slow", "test_smoke"):
        return
    found = shutil.which(program)
    if found is None or found == sys.executable or not _DPKG.exists():
        return
    names = {Path(found).name, Path(found).resolve().name}  # it may be an alternative
    if os.path.dirname(found) in _SYSTEM_DIRECTORIES and not names & _programs_of(_current):
        _fail(f"the package of {found}")


def _fail(needed: str) -> None:
    pytest.fail(
        f"the test needs {needed}, which {_current} in ./run does not install:"
        " add it there, or move the test to another tier"
    )


def _is_called_by_test() -> bool:
    """vastskyd tries optional programs, and the lab installs its own."""
    frame = inspect.currentframe()
    while frame := frame.f_back:
        module = frame.f_globals.get("__name__", "")
        if module != __name__ and module.partition(".")[0] not in ("subprocess", "asyncio"):
            return Path(frame.f_code.co_filename).is_relative_to(_ROOT / "tests")
    return False


@contextmanager
def running_in(stage: str) -> Iterator[None]:
    """Selects the stage, and checks the programs that a test starts without declaring them."""
    start = subprocess.Popen.__init__

    def checked(process: subprocess.Popen[Any], args: Any, *more: Any, **options: Any) -> None:
        if _is_called_by_test():
            check_program(os.fsdecode(args[0] if isinstance(args, list | tuple) else args))
        start(process, args, *more, **options)

    with patch(f"{__name__}._current", stage), patch.object(subprocess.Popen, "__init__", checked):
        yield
