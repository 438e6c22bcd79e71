"""Decides which backup a name refers to, and whether another volume may be meant instead."""

from collections.abc import Callable, Sequence

from vastskyd.backups.listing import CatalogEntry
from vastskyd.backups.values import Backup
from vastskyd.model.cluster.backups import NAMESAKES_MAX, ambiguous
from vastskyd.model.errors import NotFoundError
from vastskyd.model.state.backup_state import FoundBackup


def select_backup[B: (Backup, FoundBackup)](
    name: str, entries: Sequence[CatalogEntry], backups: Sequence[B], url: str
) -> B:
    """Returns the backup VOLUME@LABEL, or the newest of VOLUME. `backups` are oldest first."""
    volume, _, label = name.removesuffix("@latest").partition("@")
    latest = {each.volume_id: each.name for each in entries}
    backups = [each for each in backups if label in ("", each.label)]
    named_then = [each for each in backups if each.volume == volume]
    named_now = [each for each in backups if volume in (each.volume_id, latest[each.volume_id])]
    matches = (named_then or named_now) if label else (named_now or named_then)
    found = list({each.volume_id: each for each in matches}.values())
    if len(found) > 1:
        raise ambiguous(volume, [f"{each.volume_id}@{each.label}" for each in found])
    if not found:
        raise NotFoundError(
            f"backup target {url} has no backup {name[:200]!r}",
            hint="`vastskyctl backup list` shows the backups",
        )
    return found[0]


def successors[B: (Backup, FoundBackup)](
    entries: Sequence[CatalogEntry], backup: B
) -> tuple[str, ...]:
    """Returns the volumes that have taken the name of a volume since its latest backup."""
    since_s = _namesakes(entries, backup.volume)
    since_s.pop(backup.volume_id, None)
    return tuple(each for each in since_s if since_s[each] > backup.made_s)


def rivals(
    entries: Sequence[CatalogEntry], name: str, volume_id: str, last_s: Callable[[str], float]
) -> tuple[str, ...]:
    """Returns the volumes that were backed up under a name since this volume has had it. `last_s`
    returns the time of a volume's latest backup."""
    since_s = _namesakes(entries, name)
    own_s = since_s.pop(volume_id, 0.0)
    return tuple(each for each in since_s if last_s(each) > own_s)


def _namesakes(entries: Sequence[CatalogEntry], name: str) -> dict[str, float]:
    """Returns since when each volume has been backed up under this name, if it is its latest."""
    latest = {each.volume_id: each for each in entries}.values()
    named = sorted((each.since_s, each.volume_id) for each in latest if each.name == name)
    return {volume_id: since_s for since_s, volume_id in named[-NAMESAKES_MAX:]}
