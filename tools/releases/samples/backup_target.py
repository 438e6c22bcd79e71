"""Writes a full and an incremental backup to a directory with the real restic."""

import os
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec

from tests.backups.volume import BLOCK_BYTES, Volume, cheapen_key, digest, restic
from vastskyd.model.protocol.levels import LEVEL

from .text import pack_directory

LABELS = ("namespace=shop", 'odd="a",number=9%20+', "plain")


def export(scratch: Path, programs: Path) -> dict[str, Any]:
    """`programs` is a directory with restic and pyfuse3."""
    scratch.mkdir()
    labels = {"labels": LABELS} if LEVEL > 6 else {}
    paths = {name: f"{programs}:{os.environ[name]}" for name in ("PATH", "PYTHONPATH")}
    with patch.dict(os.environ, paths):
        restic(scratch / "empty", "init")
        cheapen_key(scratch / "empty")
        volume = Volume(scratch).with_repositories(scratch / "empty")
        for name, blocks in (("data", (0, 1, 40, 71)), ("renamed", (20, 41))):
            volume.name = name
            volume.blocks |= {block: bytes([block + 1]) * BLOCK_BYTES for block in blocks}
            volume.back_up(scheduled=name == "renamed", **labels)
        backups = volume.target.backups(volume.id)
    return {
        "files": pack_directory(volume.folder),
        "backups": msgspec.to_builtins(backups),
        "sha256": {each.name: digest(volume.image(each.content)) for each in backups},
    }
