"""Prints backup targets, backups, and the schedules and last results of volumes."""

from collections import defaultdict

import click

from vastskyd.cli.exit_codes import print_error
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import format_time, has_screen, paint, print_list
from vastskyd.model.api import views
from vastskyd.model.cluster.backups import KEEP_MEMBERS
from vastskyd.model.errors import from_code
from vastskyd.model.times import format_interval
from vastskyd.model.units import format_size

_VOLUMES_SHOWN = 5
_TARGET_COLUMNS = (
    Column("NAME"), Column("URL", least=24), Column("HEAD", spare=2),
    Column("VOLUMES", spare=1, least=16),
)  # fmt: skip
_BACKUP_COLUMNS = (
    Column("BACKUP"), Column("TARGET"), Column("SIZE"), Column("ADDED", spare=1),
    Column("CREATOR", spare=3), Column("VERIFIED", spare=2),
)  # fmt: skip
_STATUS_COLUMNS = (
    Column("VOLUME"), Column("TARGET"), Column("STATE"), Column("LAST"), Column("NEXT", spare=1),
    Column("SCHEDULE", spare=2, least=16),
)  # fmt: skip


def print_targets(found: views.BackupTargetList) -> None:
    rows = [(each.name, each.url, each.head, _volumes(each)) for each in found.targets]
    print_table(_TARGET_COLUMNS, rows)


def _volumes(target: views.BackupTargetView) -> str:
    shown = target.volumes[:_VOLUMES_SHOWN]
    more = target.volume_count - len(shown)
    return ", ".join(shown) + (f" and {more} more" if more else "")


def print_backups(found: views.VolumeBackupList) -> None:
    """Adds the volume's id if several volumes on a target have had the same name, and main volumes
    and labels if there are any. On a screen, labels would not fit beside the name of a claim."""
    ids = defaultdict(set)
    for each in found.backups:
        ids[each.target, each.volume].add(each.volume_id)
    added = {}
    if any(len(each) > 1 for each in ids.values()):
        added[Column("VOLUME-ID")] = [each.volume_id for each in found.backups]
    if any(each.follows for each in found.backups):
        names = {each.volume_id: each.volume for each in found.backups}
        added[Column("FOLLOWS")] = [names.get(b.follows, b.follows) for b in found.backups]
    labelled = dict.fromkeys((b.volume, " ".join(b.labels)) for b in found.backups if b.labels)
    if labelled and not has_screen():
        added[Column("LABELS")] = [" ".join(each.labels) for each in found.backups]
    rows = zip(found.backups, *added.values(), strict=True)
    print_table((*_BACKUP_COLUMNS, *added), [(*_backup_row(row[0]), *row[1:]) for row in rows])
    if labelled and has_screen():
        click.echo()
        print_table((Column("VOLUME"), Column("LABELS", least=24)), list(labelled))


def report_unreadable(found: views.VolumeBackupList) -> None:
    """Prints the error of each volume that could not be listed, and raises the last one."""
    errors = [
        from_code(
            each.error_code,
            f"cannot list the backups of {each.volume} ({each.volume_id}) on {each.target}:"
            f" {each.message}",
            each.hint,
        )
        for each in found.unreadable
    ]
    for error in errors[:-1]:
        print_error(error)
    if errors:
        raise errors[-1]


def _backup_row(backup: views.VolumeBackup) -> tuple[str, ...]:
    return (
        backup.name,
        backup.target,
        format_size(backup.size_bytes),
        format_size(backup.added_bytes),
        "schedule" if backup.scheduled else "",
        "suspect" if backup.suspect else format_time(backup.verified_s),
    )


def print_statuses(found: views.BackupOverview) -> None:
    """Prints a row for each volume and target, and then their errors."""
    rows, problems = list[tuple[str, ...]](), list[str]()
    for volume in found.volumes:
        rows += [(volume.name, *_status_cells(each)) for each in volume.backups]
        if (origin := volume.origin) and origin.backup:
            made, every = format_time(origin.made_s), _updates(origin)
            rows.append((volume.name, origin.target, "standby", made, "", every))
            problems += [f"{volume.name} from {origin.target}: {origin.error}"] * bool(origin.error)
        elif not volume.backups and all(
            each.volume_id != (volume.identity or volume.id) for each in found.retained
        ):
            rows.append((volume.name, "", "none", "", "", ""))
        for each in volume.backups:
            problems += [f"{volume.name} to {each.target}: {text}" for text in _problems(each)]
    for kept in found.retained:
        word = paint("damaged" if kept.damage else "retained")
        rows.append((kept.volume, kept.target, word, format_time(kept.last_success_s), "", ""))
        if kept.damage:
            problems.append(f"{kept.volume} ({kept.volume_id}) on {kept.target}: {kept.damage}")
    print_table(_STATUS_COLUMNS, rows)
    print_list("Problems", problems)


def _status_cells(status: views.BackupStatus) -> tuple[str, ...]:
    return (
        status.target,
        paint(state(status)),
        format_time(status.last_success_s),
        format_time(status.next_s),
        describe_schedule(status),
    )


def state(status: views.BackupStatus) -> str:
    """Returns the most important fact about a volume's backups to one target."""
    facts = {
        "damaged": status.damage,
        "running": status.job,
        "failed": status.failures,
        "late": status.late,
        "unpruned": status.prune_error,
        "ok": status.last_backup,
    }
    return next((word for word, holds in facts.items() if holds), "pending")


def _problems(status: views.BackupStatus) -> list[str]:
    times = f" {status.failures} times, last" if status.failures > 1 else ""
    failure = f"failed{times} at {format_time(status.failed_s)}: {status.error}"
    unpruned = status.prune_error and f"not pruned: {status.prune_error}"
    return [text for text in (status.failures and failure, status.damage, unpruned) if text]


def describe_schedule(status: views.BackupStatus) -> str:
    """Returns "every 1d at 02:00 UTC, keeping 7 daily", for example; empty without a schedule."""
    if not status.every_s:
        return ""
    at = f" at {status.at} {status.time_zone or 'UTC'}" if status.at else ""
    at = f" on {status.weekday}{at}" if status.weekday else at
    counts = ((name.removeprefix("keep_"), getattr(status, name)) for name in KEEP_MEMBERS)
    kept = [f"the last {n}" if name == "last" else f"{n} {name}" for name, n in counts if n]
    return f"every {format_interval(status.every_s)}{at}, keeping {', '.join(kept) or 'all'}"


def _updates(origin: views.OriginView) -> str:
    every = f"updated every {format_interval(origin.every_s)}" if origin.every_s else "paused"
    return f"{paint('late')}; {every}" if origin.late else every


def backup_properties(volume: views.VolumeView) -> list[tuple[str, str]]:
    if (origin := volume.origin) and origin.backup:
        text = f"{origin.backup} on {origin.target}; {_updates(origin)}"
        return [("Standby of", text), ("Update error", origin.error)]
    return [(f"Backup to {each.target}", _summary(each)) for each in volume.backups]


def _summary(status: views.BackupStatus) -> str:
    parts = (
        paint(state(status)),
        *_problems(status),
        status.last_backup and f"last {status.last_backup}",
        status.last_full_s and f"last full read {format_time(status.last_full_s)}",
        status.next_s and f"next {format_time(status.next_s)}",
        describe_schedule(status),
    )
    return "; ".join(part for part in parts if part)
