"""Selects GNU coreutils or the Rust implementation, which Ubuntu uses."""

from pathlib import Path

import pytest

from tests.requirements import require_program
from tests.transports.served.namespace import Namespace
from tools.lab.guestroot import SUITE
from tools.lab.host import build_once, digest
from tools.lab.kernels import extract_backport

BOTH = ["gnu", pytest.param("rust", marks=pytest.mark.long)]


def _download() -> Path:
    def extract(work: Path) -> None:
        extract_backport("rust-coreutils", work / "tree")

    require_program("mmdebstrap", "mmdebstrap")
    text = "downloading rust-coreutils (about 30 s, once)"
    return build_once("coreutils", digest(SUITE), text, extract) / "tree"


def select(space: Namespace, implementation: str) -> None:
    """Replaces the programs in the namespace's /usr/bin, because their callers ignore PATH."""
    if implementation == "gnu":
        return
    tree = _download()
    # This machine's C library may be too old for them.
    (loader,) = tree.glob("usr/lib/*/ld-linux*")
    start = f"{loader} --library-path {loader.parent} {tree}/usr/bin/coreutils"
    space.sh("mount -t tmpfs none /mnt")
    for each in (tree / "usr/lib/cargo/bin/coreutils").iterdir():
        script = space.path(f"/mnt/{each.name}")
        script.write_text(f'#!/bin/sh\nexec {start} {each.name} "$@"\n')
        script.chmod(0o755)
    space.sh("mount -t overlay -o lowerdir=/mnt:/usr/bin none /usr/bin")
    assert "GNU" not in space.sh("/usr/bin/dd --version")
