"""Compiles Python modules for the guests natively: an emulated CPU needs a minute for vastskyd."""

from __future__ import annotations

import io
import tarfile
import tempfile
from collections.abc import Sequence
from pathlib import Path

from .emulator import loader
from .host import BUILD_LIMIT_S, run_host
from .image import ensure_root


def compile_tree(tree: Path, guest_path: str) -> None:
    """Compiles the modules below `tree` with the guests' interpreter. The bytecode is valid where
    the sources keep their modification times."""
    root = ensure_root()
    python = [*loader(root), root / "usr/bin/python3", "-B", "-S", "-P"]
    run_host(
        [*python, "-m", "compileall", "-q", "-s", tree, "-p", guest_path, tree],
        timeout_s=BUILD_LIMIT_S,
        env={"PYTHONHOME": str(root / "usr"), "PYTHONPATH": ""},
    )


def package_bytecode(debs: Sequence[Path]) -> bytes:
    """Returns a compressed archive to unpack in / before these packages are installed. Debian's
    py3compile then skips their modules."""
    content = io.BytesIO()
    with tempfile.TemporaryDirectory() as name, tarfile.open(fileobj=content, mode="w:gz") as tar:
        tree = Path(name)
        for deb in debs:
            run_host(["dpkg-deb", "--extract", deb, tree])
        compile_tree(tree, "/")
        for path in tree.glob("usr/lib/python3/**/*.pyc"):
            tar.add(path, path.relative_to(tree))
    return content.getvalue()
