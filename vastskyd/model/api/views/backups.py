"""Defines the views of backup targets, of the backups on them, and of a volume's backup status."""

from typing import Any

from vastskyd.model.cluster.backups import UnreadableVolume
from vastskyd.model.record import Duration, PointInTime, Record


class RetainedBackupsView(Record):
    """The backups of a volume that was deleted, is no longer backed up, or is another cluster's."""

    target: str
    """The target's name."""
    volume: str
    """The volume's current name, or else its name in the last backup."""
    volume_id: str
    """The volume's id."""
    last_backup: str
    """The name of the last backup; empty if it is not known."""
    last_success_s: PointInTime
    """The time of that backup's contents; 0 if it is not known."""
    verified_s: PointInTime
    """When all backups were last verified in full; 0 if never."""
    damage: str
    """The damage that a check has found; empty if there is none."""


class BackupTargetView(Record):
    """A backup target, without its credentials."""

    name: str
    """The target's name in this cluster."""
    url: str
    """The target's folder or URL."""
    head: str
    """The head that opened the target when it was added; empty if it was removed."""
    created_s: PointInTime
    """When the target was added."""
    volume_count: int
    """The number of volumes that have a schedule or a backup result for this target."""
    volumes: tuple[str, ...]
    """The names of the first 100 of these volumes."""
    retained: tuple[RetainedBackupsView, ...] = ()
    """The backups of other volumes, for at most 1000 volumes."""


class BackupTargetList(Record):
    """A page of backup targets."""

    targets: tuple[BackupTargetView, ...]
    """The targets, sorted by name."""
    next: str = ""
    """The token of the next page; empty after the last one, and always with `--json`."""


class VolumeBackup(Record):
    """A complete backup on a target."""

    name: str
    """The backup's name, VOLUME@TIME."""
    id: str
    """The id of its restic snapshot."""
    target: str
    """The target's name."""
    volume: str
    """The volume's name at the time of the backup."""
    volume_id: str
    """The volume's identity. VOLUME_ID@TIME names the backup even if volumes shared a name."""
    size_bytes: int
    """The volume's size."""
    added_bytes: int
    """How much the backup added to the target."""
    made_s: PointInTime
    """The time of its contents."""
    scheduled: bool
    """Whether a schedule created it, so that retention applies to it."""
    verified_s: PointInTime = 0.0
    """When this cluster last verified all of its data; 0 if never."""
    suspect: bool = False
    """Whether it may have wrong data, because a scrub or comparison has found differences since."""
    labels: tuple[str, ...] = ()
    """The volume's labels at the time; empty if the backup does not record them."""
    follows: str = ""
    """The identity of the main volume with which it was backed up; empty if there was none."""
    followers: tuple[str, ...] = ()
    """The identities of the followers that were backed up at the same instant."""

    @classmethod
    def of(cls, backup: Record, target: str, **more: Any) -> "VolumeBackup":
        """Returns the view of a backup that has the other required members."""
        names = (name for name in cls.__struct_fields__ if hasattr(backup, name))
        return cls(target=target, **{name: getattr(backup, name) for name in names}, **more)


class VolumeBackupList(Record):
    """A page of backups."""

    backups: tuple[VolumeBackup, ...]
    """The backups, grouped by volume, oldest first."""
    unreadable: tuple[UnreadableVolume, ...] = ()
    """The volumes that are missing from `backups`, because their repositories cannot be read."""
    next: str = ""
    """The token of the next page; empty after the last one, and always with `--json`."""


class OriginView(Record):
    """The backups from which a standby volume or an incomplete restore is written."""

    target: str
    """The target's name."""
    volume_id: str
    """The id of the original volume."""
    every_s: Duration
    """The interval between updates; 0 if there are none."""
    backup: str
    """The backup that the volume equals; empty until the first restore has completed."""
    made_s: PointInTime
    """The time of that backup's contents."""
    late: bool
    """Whether that backup is older than two intervals and an hour."""
    error: str
    """Why the last update failed; empty if it did not."""


class BackupStatus(Record):
    """The schedule and the last results of a volume's backups to one target."""

    target: str
    """The target's name."""
    every_s: Duration = 0.0
    """The interval between scheduled backups; 0 if there is no schedule."""
    at: str = ""
    """The schedule's time of day, as HH:MM; empty if it has none."""
    time_zone: str = ""
    """The time zone of `at`; empty for UTC."""
    keep_last: int = 0
    """How many of the latest scheduled backups are kept. If all `keep` members are 0, all are."""
    keep_hourly: int = 0
    """For how many hours the last backup is kept."""
    keep_daily: int = 0
    """For how many days the last backup is kept."""
    keep_weekly: int = 0
    """For how many weeks the last backup is kept."""
    keep_monthly: int = 0
    """For how many months the last backup is kept."""
    keep_yearly: int = 0
    """For how many years the last backup is kept."""
    next_s: PointInTime = 0.0
    """When the next scheduled backup or retry is due; 0 if there is no schedule."""
    late: bool = False
    """Whether a scheduled backup is overdue by its interval, limited to between 1 and 12 hours."""
    job: str = ""
    """The id of the running backup job; empty if there is none."""
    last_backup: str = ""
    """The name of the last complete backup; empty if there is none."""
    last_success_s: PointInTime = 0.0
    """The time of that backup's contents; 0 if there is none."""
    added_bytes: int = 0
    """How much that backup added to the target."""
    incremental: bool = False
    """Whether the next backup will read only changed blocks."""
    failures: int = 0
    """How many backups have failed since the last complete one."""
    failed_s: PointInTime = 0.0
    """When the last of them failed; 0 if `failures` is 0."""
    error: str = ""
    """Why it failed."""
    verified_s: PointInTime = 0.0
    """When all backups were last verified in full; 0 if never."""
    damage: str = ""
    """The damage that a check has found; empty if there is none."""
    prune_error: str = ""
    """Why expired backups were not removed or their space was not freed; empty if they were."""
    full_every_s: Duration = 0.0
    """The interval after which a backup reads all data again."""
    last_full_s: PointInTime = 0.0
    """When a backup last read all data; 0 if it is not known."""
    weekday: str = ""
    """The day of `at`, such as `Sun`, if the interval is whole weeks."""
