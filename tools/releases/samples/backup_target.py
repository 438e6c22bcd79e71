"""Writes a full and an incremental backup to a directory with the real restic."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec

from tests.backups.volume import BLOCK_BYTES, Volume, cheapen_key, digest, restic
from vastskyd.model.protocol.levels import LEVEL

from .text import pack_directory

LABELS = ("namespace=shop", 'odd="a",number=9%20+', "plain")
FOLLOWER_ID = 24 * "b"


def export(scratch: Path, programs: Path) -> dict[str, Any]:
    """`programs` is a directory with restic and pyfuse3."""
    labels = {"labels": LABELS} if LEVEL > 6 else {}
    with _empty_repository(scratch, programs) as empty:
        volume = Volume(scratch).with_repositories(empty)
        for name, blocks in (("data", (0, 1, 40, 71)), ("renamed", (20, 41))):
            volume.name = name
            volume.blocks |= {block: bytes([block + 1]) * BLOCK_BYTES for block in blocks}
            volume.back_up(scheduled=name == "renamed", **labels)
        return _described(volume)


def export_group(scratch: Path, programs: Path) -> dict[str, Any]:
    """Backs up a volume and its follower at one instant."""
    with _empty_repository(scratch, programs) as empty:
        main = Volume(scratch).with_repositories(empty)
        follower = Volume(scratch, volume_id=FOLLOWER_ID).with_repositories(empty)
        follower.name = "wal"
        main.blocks, follower.blocks = {0: b"m" * BLOCK_BYTES}, {3: b"f" * BLOCK_BYTES}
        follower.back_up(follows=main.id)
        main.back_up(followers=(follower.id,))
        return _described(main, follower)


@contextmanager
def _empty_repository(scratch: Path, programs: Path) -> Iterator[Path]:
    scratch.mkdir()
    paths = {name: f"{programs}:{os.environ[name]}" for name in ("PATH", "PYTHONPATH")}
    with patch.dict(os.environ, paths):
        restic(scratch / "empty", "init")
        cheapen_key(scratch / "empty")
        yield scratch / "empty"


def _described(*volumes: Volume) -> dict[str, Any]:
    found = [(each, backup) for each in volumes for backup in each.target.backups(each.id)]
    return {
        "files": pack_directory(volumes[0].folder),
        "backups": msgspec.to_builtins([backup for _, backup in found]),
        "sha256": {backup.name: digest(each.image(backup.content)) for each, backup in found},
    }
