"""Matches the backups that the members of a group have got at one instant.

They have the same `made_s`. The main volume's backup is stored last and removed first, so a
follower's backup without it belongs to no complete instant.
"""

from collections.abc import Callable, Sequence

from vastskyd.backups.values import Backup
from vastskyd.model.errors import NotFoundError, VastskyError, from_code
from vastskyd.model.state.backup_state import FoundBackup

type BackupsOf[B] = Callable[[str], Sequence[B]]
"""Returns the complete backups of a volume id, oldest first."""


def followers_of[B: (Backup, FoundBackup)](backup: B, backups_of: BackupsOf[B]) -> list[B]:
    """Returns those backups of the followers that still exist."""
    instant = (backup.volume_id, backup.made_s)
    found = (
        next((b for b in backups_of(each) if (b.follows, b.made_s) == instant), None)
        for each in backup.followers
    )
    return [each for each in found if each is not None]


def select_instant[B: (Backup, FoundBackup)](
    name: str, found: B, backups_of: BackupsOf[B]
) -> list[B]:
    """Returns the backup to restore for VOLUME[@LABEL], and then those of its followers; nothing if
    one is missing. Without a label, it goes back from `found` to a time that all members have."""
    has_label = "@" in name.removesuffix("@latest")
    chosen: B | None = found
    if not ((has_label and found.follows) or _is_complete(found, backups_of)):
        chosen = None if has_label else _latest_complete(found.volume_id, backups_of)
    if chosen is None:
        return []
    members = followers_of(chosen, backups_of)
    members.insert(0, chosen)
    return members


def _latest_complete[B: (Backup, FoundBackup)](
    volume_id: str, backups_of: BackupsOf[B]
) -> B | None:
    newest_first = reversed(backups_of(volume_id))
    return next((each for each in newest_first if _is_complete(each, backups_of)), None)


def _is_complete[B: (Backup, FoundBackup)](backup: B, backups_of: BackupsOf[B]) -> bool:
    mains = backups_of(backup.follows) if backup.follows else [backup]
    return any(
        main.made_s == backup.made_s and len(followers_of(main, backups_of)) == len(main.followers)
        for main in mains
    )


def incomplete[B: (Backup, FoundBackup)](backup: B) -> NotFoundError:
    return NotFoundError(
        f"backup {backup.name} is of a group, and another member has no backup of that time",
        hint="`vastskyctl backup list` shows the other times; or restore it with --alone",
    )


def unreadable(error: VastskyError) -> VastskyError:
    """Returns the error of reading a group's backups, with the way to restore the readable ones."""
    alone = "to restore one member without reading the others, use --alone"
    return from_code(error.code, error.message, "; ".join(filter(None, (error.hint, alone))))


def skipped_note[B: (Backup, FoundBackup)](latest: B, chosen: B) -> str:
    """Returns a remark for the result of a restore that has not taken the latest backup."""
    return "" if latest == chosen else f"not all members of the group have the later {latest.label}"


def orphans[B: (Backup, FoundBackup)](
    kept: Sequence[B], removed: Sequence[B], backups_of: BackupsOf[B]
) -> list[B]:
    """Returns the scheduled backups of a volume's present and former followers that expire with its
    `removed` ones. The arguments are all of its backups.

    Those of an instant that has failed, or that was deleted only for the main volume, stay until
    the retention has moved past them. The newest backup of a follower always stays.
    """
    times = {each.made_s for each in kept}
    expired = {each.made_s for each in removed}
    oldest_s = min((b.made_s for b in kept if b.scheduled and not b.follows), default=0.0)
    passed_s = oldest_s if any(made_s < oldest_s for made_s in expired) else 0.0
    pairs = {(main.volume_id, each) for main in (*kept, *removed) for each in main.followers}
    return [
        each
        for main, follower in sorted(pairs)
        for each in backups_of(follower)[:-1]
        if each.scheduled and each.follows == main and each.made_s not in times
        if each.made_s in expired or each.made_s < passed_s
    ]
