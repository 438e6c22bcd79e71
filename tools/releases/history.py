"""Extracts earlier releases from git history, runs their code, and builds their packages."""

import os
import site
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
CACHE = ROOT / "build/releases"
_TIMEOUT_S = 1800


class Release(NamedTuple):
    commit: str
    level: int


RELEASES = {
    "0.2.0": Release("36b420aa5fd4c3d72cfc974974d5097a934dc190", level=0),
    "0.3.0": Release("67540157a90dde7076ac10fdf704ec5c2459c0e8", level=1),
    "0.4.0": Release("e11bdc2e8f3054c147c36d8aedb344836657a9f6", level=2),
    "0.5.0": Release("ad83b0f182018a9628348e79f2edec9999a93c0d", level=3),
    "0.6.0": Release("86ac5671228a1c7b35bb5adc30544ee3c8c5055c", level=4),
    "0.7.0": Release("6bcbde74f3e6b3635d39992a2ae3727f2bd0bfc7", level=5),
    "0.8.0": Release("b200f0cbace9148ebc1be17645e0ea3e3d289928", level=6),
    "0.9.0": Release("43f768e4f39bed1445c15f0b6f7f56ccfd1fc31b", level=7),
    "0.10.0": Release("9a212f94358caeedcf2ae01729f109747b984848", level=8),
}


class ReleaseError(Exception):
    """A release could not be extracted, run or built."""


class NoHistoryError(ReleaseError):
    """This checkout does not contain the commit of a release."""


def source_tree(version: str) -> Path:
    """Returns the source tree of a release, which is extracted on first use."""
    tree = CACHE / f"{version}-{RELEASES[version].commit[:7]}"
    if tree.exists():
        return tree
    archive = _git(version, "archive", "--prefix=tree/")
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
        _run(["tar", "-x"], Path(scratch), archive)
        try:
            Path(scratch, "tree").rename(tree)
        except OSError:
            if not tree.exists():  # otherwise a concurrent caller has extracted it
                raise
    return tree


def _git(version: str, *arguments: str) -> bytes:
    commit = RELEASES[version].commit
    try:
        return _run(["git", *arguments, commit], ROOT)
    except (ReleaseError, FileNotFoundError) as error:
        raise NoHistoryError(
            f"release {version} needs commit {commit[:7]} from git history: run `git fetch"
            f" --unshallow` in a shallow clone, or use a clone instead of a tarball ({error})"
        ) from error


def packages(version: str, command: str = "package") -> tuple[Path, ...]:
    """Returns the packages that the release's own `./run COMMAND` builds and caches."""
    tree = source_tree(version)
    return tuple(tree / line for line in _run(["./run", command], tree).decode().splitlines())


def run_python(version: str, *arguments: str, stdin: bytes = b"") -> bytes:
    """Runs Python with the modules of a release and the `samples` package. Returns its output."""
    return run_in_tree(source_tree(version), *arguments, stdin=stdin)


def run_in_tree(tree: Path, *arguments: str, stdin: bytes = b"") -> bytes:
    command, environment = python_of(tree)
    return _run([*command, *arguments], tree, stdin, **environment)


def python_of(tree: Path) -> tuple[list[str], dict[str, str]]:
    """Returns the command and the environment of a Python that imports from the tree."""
    path = (tree, Path(__file__).parent, *site.getsitepackages(), site.getusersitepackages())
    # Without -S, an editable install would supply current modules that the release lacks.
    return [sys.executable, "-S", "-P"], {"PYTHONPATH": os.pathsep.join(map(str, path))}


def _run(command: list[str], directory: Path, stdin: bytes = b"", **environment: str) -> bytes:
    done = subprocess.run(
        command,
        cwd=directory,
        env=os.environ | environment,
        input=stdin,
        capture_output=True,
        timeout=_TIMEOUT_S,
        check=False,
    )
    if done.returncode:
        message = done.stderr.decode(errors="replace").strip()
        raise ReleaseError(f"{command[0]} failed in {directory}: {message}")
    return done.stdout
