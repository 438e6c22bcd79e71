"""Defines the requests about backup targets, backups and their schedules."""

from vastskyd.model.api import views
from vastskyd.model.api.requests.base import ChangeRequest, JobRequest, Paged
from vastskyd.model.backup_access import BackupCredentials
from vastskyd.model.record import Duration


class AddBackupTarget(JobRequest):
    """Adds a backup target. The job creates its catalog, or opens the existing one."""

    name: str
    """The target's name in this cluster."""
    url: str
    """An existing folder, `s3:https://HOST/BUCKET[/PATH]`, `sftp:USER@HOST:/PATH` or
    `rest:https://HOST/PATH`. A folder must be mounted at the same path on every head that runs a
    backup."""
    password: str
    """The password that encrypts the backups. No restore is possible without it."""
    credentials: BackupCredentials = BackupCredentials()
    """The credentials for the URL's server."""
    head: str = ""
    """The head that opens the target. For a folder, it is also preferred for restores and detached
    volumes. API: Empty for the caller's host if it is a head, or else any head."""
    replace: bool = False
    """Replace the URL and credentials of an existing target, once the new ones work."""


class RemoveBackupTarget(ChangeRequest):
    """Removes a backup target from the cluster. The backups on it are not deleted."""

    name: str
    """The target's name."""
    force: bool = False
    """Also remove the schedules that use the target."""


class ListBackupTargets(Paged):
    """Returns a page of the backup targets, without their credentials."""

    ANSWER = views.BackupTargetList


class CreateBackup(JobRequest):
    """Backs up a volume, which may be in use or detached, and its followers at the same instant."""

    volume: str
    target: str = ""
    """The target's name. API: Empty for the volume's or the cluster's only target."""
    full: bool = False
    """Read all data, not only the changed blocks. Only new data is stored."""


class SetBackupSchedule(ChangeRequest):
    """Sets the interval and retention of a volume's backups to one target. Retention applies only
    to scheduled backups, and keeps all of them if no `keep` option is set."""

    volume: str
    every_s: Duration
    """The interval between backups, from 5 minutes to a year; 0 turns the schedule off, clears the
    last result and frees the base snapshot. API: In seconds."""
    target: str = ""
    """The target's name. API: Empty for the volume's or the cluster's only target."""
    at: str = ""
    """The time of day of the first backup, as HH:MM, or as `Sun 02:00` if the interval is whole
    weeks. Without it, the first backup starts now."""
    time_zone: str = ""
    """The time zone of `at`, such as `Europe/Berlin`. API: Empty for UTC."""
    keep_last: int = 0
    """Keep this many of the latest backups."""
    keep_hourly: int = 0
    """Keep the last backup of this many hours."""
    keep_daily: int = 0
    """Keep the last backup of this many days."""
    keep_weekly: int = 0
    """Keep the last backup of this many weeks."""
    keep_monthly: int = 0
    """Keep the last backup of this many months."""
    keep_yearly: int = 0
    """Keep the last backup of this many years."""
    full_every_s: Duration = 0.0
    """The interval after which a backup reads all data again, from 5 minutes to a year. It is
    initially 30 days. API: In seconds; 0 leaves it unchanged."""


class ListBackups(Paged):
    """Returns a page of the complete backups on a target, including those of other clusters. A head
    reads them from the target. While it is reading, pages are empty but have a next page."""

    ANSWER = views.VolumeBackupList

    target: str = ""
    """The target's name. API: Empty for the cluster's only target."""
    volume: str = ""
    """List only the backups of volumes with this name or id."""


class VerifyBackups(JobRequest):
    """Reads all backups of a volume from a target, and checks them."""

    volume: str
    """The volume's name or id. The volume need not exist any more."""
    target: str = ""
    """The target's name. API: Empty for all that are known to have backups of the volume."""
    repair: bool = False
    """Remove damaged data from the target, so that the next backup stores it again."""
    compare: bool = False
    """Also compare the latest backup with the volume's snapshot from which it was created."""


class RestoreBackup(JobRequest):
    """Restores a backup to a new volume, which cannot be used until the job has completed, and is
    deleted if the job fails. The followers in the backup become followers of the new volume."""

    backup: str
    """The backup, as VOLUME@TIME; VOLUME alone or VOLUME@latest selects its latest backup."""
    name: str
    """The new volume's name."""
    target: str = ""
    """The target's name. API: Empty for the cluster's only target."""
    copies: int = 0
    """The new volume's number of copies (replicas). With this option, it is mirrored even if the
    original had parity. API: 0 for the same as the original."""
    head: str = ""
    """The head that writes the volume. API: Empty for any."""
    every_s: Duration = 0.0
    """The interval between the updates of a standby volume, from 5 minutes to a year. API: In
    seconds; 0 restores an ordinary volume."""
    followers: tuple[str, ...] = ()
    """The name of a restored follower, as FOLLOWER=NAME. By default, it is the new volume's name, a
    hyphen and the follower's; or only the follower's, if the new volume has its original's name."""
    alone: bool = False
    """Restore only this member of a group, although it may then not match the others."""
    named_only: bool = False
    """Fail if `followers` omits one of the backup's. It is always set for callers that polkit
    checks."""


class ReplaceVolume(ChangeRequest):
    """Puts another volume, such as a restored backup, in a volume's place. Both must be detached.
    The replaced volume remains as replaced-ID. If the replacement has followers, they replace those
    of the volume."""

    volume: str
    replacement: str
    """The volume that takes over the name, identity, settings, services and schedules."""

    def named_volumes(self) -> tuple[str, ...]:
        return self.volume, self.replacement


class UpdateStandby(JobRequest):
    """Updates a standby volume and its followers to the latest backup that exists now."""

    volume: str
    every_s: Duration = 0.0
    """Also change the interval between updates. API: In seconds; 0 leaves it unchanged."""


class PromoteVolume(JobRequest):
    """Updates a standby volume if its target can be read, and turns it into an ordinary one."""

    volume: str
    force: bool = False
    """Also accept a volume whose restore was interrupted by the loss of the manager's database,
    and a group whose members are missing, or equal backups of different times."""
    no_update: bool = False
    """Keep the backup that the volume has now, and discard a running update."""


class DeleteBackup(JobRequest):
    """Deletes one backup from a target, and frees the space that no other backup shares."""

    backup: str
    """The backup, as VOLUME@TIME."""
    target: str = ""
    """The target's name. API: Empty for the cluster's only target."""
    alone: bool = False
    """Keep the backups of the volume's followers from the same instant. API: It is always set for
    callers that polkit checks."""
