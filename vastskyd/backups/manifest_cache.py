"""Keeps the volume.json of each volume's last backup, and the backups of a standby's update.

This spares the next backup one run of restic, which would load the repository's whole index. A
backup's id is a hash of its content, so an entry cannot become outdated.
"""

import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from vastskyd.backups.pieces import MANIFEST_MAX_BYTES, Manifest, decode_manifest
from vastskyd.backups.values import Backup
from vastskyd.model.errors import DECODE_ERRORS, DamagedError

# As for restic's own cache.
_UNUSED_MAX_S: Final = 30 * 86400


def cached_manifest(cache_dir: Path, backup: Backup) -> Manifest | None:
    with suppress(OSError, DamagedError), _path(cache_dir, backup).open("rb") as file:
        return decode_manifest(file.read(MANIFEST_MAX_BYTES))
    return None


def cache_manifest(cache_dir: Path, backup: Backup, encoded: bytes) -> None:
    """Replaces the volume's entry, and removes those of volumes that are no longer backed up. A
    partly written entry is not valid JSON, and is ignored."""
    path = _path(cache_dir, backup)
    with suppress(OSError):
        path.parent.mkdir(mode=0o700, exist_ok=True)
        for each in path.parent.iterdir():
            is_old = time.time() - each.stat().st_mtime > _UNUSED_MAX_S
            if is_old or each.name.startswith(backup.volume_id):
                each.unlink()
        path.write_bytes(encoded)


def cache_update(cache_dir: Path, applied: Backup, found: Backup) -> None:
    """Records that both were listed together, which spares the update another listing."""
    with suppress(OSError):
        _update_path(cache_dir, applied.id).write_bytes(msgspec.json.encode((applied, found)))


def take_update(cache_dir: Path, applied_id: str, label: str) -> list[Backup]:
    """Returns the backups of `cache_update` once, if the newer one has the label."""
    with suppress(OSError, *DECODE_ERRORS):
        path = _update_path(cache_dir, applied_id)
        applied, found = msgspec.json.decode(path.read_bytes(), type=tuple[Backup, Backup])
        path.unlink()
        return [found, applied] if found.label == label else []
    return []


def _update_path(cache_dir: Path, applied_id: str) -> Path:
    return cache_dir / "manifests" / f"update-{applied_id}"


def _path(cache_dir: Path, backup: Backup) -> Path:
    return cache_dir / "manifests" / f"{backup.volume_id}-{backup.id}"
