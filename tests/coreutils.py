"""Selects GNU coreutils or the Rust implementation, which Ubuntu uses."""

import pytest

from tests.requirements import require_program
from tests.services.namespace import Namespace
from tools.lab.platforms.debian_testing import RUST_PROGRAMS, ensure_rust_coreutils

BOTH = ["gnu", pytest.param("rust", marks=pytest.mark.long)]


def select(space: Namespace, implementation: str) -> None:
    """Replaces the programs in the namespace's /usr/bin, because their callers ignore PATH."""
    if implementation == "gnu":
        return
    require_program("mmdebstrap", "mmdebstrap")
    tree = ensure_rust_coreutils()
    # This machine's C library may be too old for them.
    (loader,) = tree.glob("usr/lib/*/ld-linux*")
    start = f"{loader} --library-path {loader.parent} {tree}/usr/bin/coreutils"
    space.sh("mount -t tmpfs none /mnt")
    for each in (tree / RUST_PROGRAMS).iterdir():
        script = space.path(f"/mnt/{each.name}")
        script.write_text(f'#!/bin/sh\nexec {start} {each.name} "$@"\n')
        script.chmod(0o755)
    space.sh("mount -t overlay -o lowerdir=/mnt:/usr/bin none /usr/bin")
    assert "GNU" not in space.sh("/usr/bin/dd --version")
