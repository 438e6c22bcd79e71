"""Defines the manager's records of backup targets, schedules and the work of backup jobs."""

import re
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Final

from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import JobId, NodeId, VolumeId
from vastskyd.model.record import Duration, PointInTime, Record, SparseRecord

SNAPSHOT_PREFIX: Final = ".backup-"
"""With its thin device id, the name of the snapshot that a head backs up. No user can choose it."""

RESTORE_PREFIX: Final = ".restore-"
"""With the volume's id, the name of its device during a restore. udev does not probe it."""

REPOSITORIES_MAX: Final = 1000
"""How many repositories a run reports, and a target's record describes."""
NAMES_MAX: Final = 8
NAMESAKES_MAX: Final = 32
FURTHER_COMMANDS: Final = "# Further commands are omitted."
COMMANDS_LENGTH_MAX: Final = 32_768
"""For the commands in one backup. A share with 100 users needs half of it."""

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


def target_name(text: str) -> str:
    if not _NAME.fullmatch(text):
        raise InvalidError(
            f"{text[:100]!r} is not a name for a backup target",
            hint="use 1 to 64 letters (a to z), digits, dots, underscores and hyphens; begin with"
            " a letter or a digit",
        )
    return text


def backup_selector(text: str, *, label: bool | None = None) -> str:
    """Validates VOLUME or VOLUME@TIME. `label` requires or forbids the part after the @. The time
    `latest` is the same as none.

    >>> backup_selector("data@20261225-020000", label=True)
    'data@20261225-020000'
    """
    text = text.removesuffix("@latest") if label is None else text
    parts = text.split("@", 1)
    if not all(map(_NAME.fullmatch, parts)) or label not in (None, len(parts) == 2):
        what = "the name or id of a volume" if label is False else "the name of a backup"
        raise InvalidError(
            f"{text[:140]!r} is not {what}",
            hint="`vastskyctl backup list` shows the backups as VOLUME@TIME",
        )
    return text


def ambiguous(volume: str, choices: Sequence[str]) -> ConflictError:
    return ConflictError(
        f"{len(choices)} volumes in the target were named {volume}",
        hint=f"use a volume id instead of the name: {', '.join(choices[:NAMESAKES_MAX])}",
    )


def lost_head_note(target: str, folder: str) -> str:
    return (
        f"the head of backup target {target} was removed: mount its folder on another head, and run"
        f" `vastskyctl backup target add {target} {folder} --replace --head HEAD`"
    )


def bounded_commands(lines: Iterable[str]) -> tuple[str, ...]:
    """Returns as many lines as reports and the manager's records may hold."""
    kept, length = list[str](), 0
    for line in lines:
        if (length := length + len(line) + 1) > COMMANDS_LENGTH_MAX:
            return (*kept, FURTHER_COMMANDS)
        kept.append(line)
    return tuple(kept)


class Keep(SparseRecord):
    """How many scheduled backups are kept. If all members are 0, all backups are."""

    last: int = 0
    hourly: int = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0
    yearly: int = 0


KEEP_MEMBERS: Final = tuple(f"keep_{name}" for name in Keep.__struct_fields__)


class BackupSchedule(SparseRecord):
    """Backups are due at `first_s` plus multiples of `every_s`, counted in local time."""

    every_s: Duration
    first_s: PointInTime
    due_s: PointInTime
    """The earliest scheduled time that has no backup yet."""
    at: str = ""
    time_zone: str = ""
    keep: Keep = Keep()
    full_every_s: Duration = 0.0
    """The interval between full reads; 0 for the default."""
    namesakes: tuple[VolumeId, ...] = ()
    """The volumes that had a former name of this one when the schedule was set."""


class BackupPlan(SparseRecord):
    """The schedule and the last results of a volume's backups to one target."""

    target: str
    schedule: BackupSchedule | None = None
    base: int = 0
    """The thin device with the contents of the last backup; 0 if there is none."""
    last_backup: str = ""
    last_success_s: PointInTime = 0.0
    added_bytes: int = 0
    failures: int = 0
    """Since the last complete backup. `failed_s` and `error` describe the last one."""
    failed_s: PointInTime = 0.0
    error: str = ""
    maintained_s: PointInTime = 0.0
    """When the last weekly prune started, or else the time of the first backup."""
    checks: int = 0
    """The number of completed partial checks, which selects the next part."""
    verified_s: PointInTime = 0.0
    damage: str = ""
    retention_error: str = ""
    """Why the last scheduled backup did not remove the expired ones."""
    prune_error: str = ""
    """Why unused space was not freed the last time."""
    names: tuple[str, ...] = ()
    """The volume's names in its backups, the latest last."""
    size_bytes: int = 0
    """The size of `base`; 0 if it is not known."""
    legs: str = ""
    """Identifies the legs that the last backup was read from; empty if data may have changed on
    them without a write (manager/state/backup_bases.py)."""
    full_s: PointInTime = 0.0
    """When a backup last read all data."""
    mismatch: str = ""
    """The difference that the last comparison found."""
    mismatched: str = ""
    """The last backup that differed from its snapshot."""
    suspect_s: PointInTime = 0.0
    """Backups from before this time may have been read from a corrupt leg."""
    cause: str = ""
    """The `Event.cause` of the last failure."""
    unmatched: int = 0
    """In an object store: the volume's backups since the latest ones of all its volumes matched."""


class RetainedBackups(SparseRecord):
    """The last results for a volume that has backups on a target, but no plan."""

    volume: VolumeId
    results: BackupPlan


class BackupTarget(SparseRecord):
    """A place for backups. It is recorded only after a head has opened its catalog."""

    name: str
    access: BackupAccess
    head: NodeId
    """The head that opened it; empty after its removal."""
    created_s: PointInTime
    retained: tuple[RetainedBackups, ...] = ()


class BackupSource(SparseRecord):
    """The thin device that a head is to read for a backup. A detached volume is attached for it."""

    device: int
    size_bytes: int
    head: NodeId


class Origin(SparseRecord):
    """The backups from which a standby volume or an incomplete restore is written."""

    target: str
    """The target's name."""
    volume_id: str
    """The id of the original volume."""
    every_s: Duration = 0.0
    """The interval between updates; 0 if there are none."""
    backup: str = ""
    """The backup that the volume equals; empty until the first restore has completed."""
    backup_id: str = ""
    """Its id; empty if the next update must read all data."""
    made_s: PointInTime = 0.0
    update_bytes: int = 0
    """The volume's size after the running update."""
    checked_s: PointInTime = 0.0
    """When the last update ended, with `error` if it failed. Disks store neither."""
    error: str = ""
    follows: VolumeId = VolumeId("")
    """The cluster's volume that is written from the backups of the original's main volume. It
    becomes `Volume.follows` only at the end, because members are attached singly until then."""
    alone: bool = False
    """It ignores the group of its original."""
    forced: bool = False
    """Its promotion accepts members of its group that are missing, or of other times."""
    main_id: str = ""
    """The id of the main volume with which `backup` was created."""
    follower_count: int = 0
    """The number of followers with which `backup` was created."""


class Operation(StrEnum):
    """What a head does on a target."""

    OPEN = "open"  # creates the catalog, or opens it
    LIST = "list"
    BACK_UP = "back-up"
    FIND = "find"  # the first step of a restore: reads the volume's size and settings
    RESTORE = "restore"
    VERIFY = "verify"
    REPAIR = "repair"
    DELETE = "delete"
    MAINTAIN = "maintain"  # prunes, and verifies a part of the data


class BackedUpVolume(SparseRecord):
    """What a backup records of its volume. Values that are read from a target are not trusted."""

    id: VolumeId
    name: str
    size_bytes: int
    sector_bytes: int = 0
    copies: int = 0
    layout: str = ""
    thin: bool = False
    for_guest: bool = False
    exported: bool = False
    key_id: str = ""
    """Set if the backup holds the ciphertext of an encrypted volume, after its LUKS header."""
    labels: tuple[str, ...] = ()
    """They are only listed. On a restored volume, drivers would take it for the original."""
    commands: tuple[str, ...] = ()
    """The commands for its other settings. They are only shown, after a restore."""
    lun: int | None = None
    serial: str = ""
    """Its names in an iSCSI export, which only a restore in `cluster` may give back."""
    cluster: str = ""


class UnreadableVolume(Record):
    """A volume whose backups could not be listed."""

    target: str
    """The target's name."""
    volume: str
    """The volume's latest name on the target."""
    volume_id: str
    """The volume's id, which is also the name of its repository."""
    error_code: str
    """The name of the error."""
    message: str
    """What has failed."""
    hint: str
    """What to do about it."""


class Work(SparseRecord):
    """An operation and its arguments. Repeating it after an interruption is harmless."""

    operation: Operation
    target: str
    access: BackupAccess
    selector: str = ""
    """The backup as VOLUME@LABEL, or the volume. VOLUME is a name or an id."""
    volume: BackedUpVolume | None = None
    """The volume that is backed up, or that a restore writes."""
    device: int = 0
    """The thin device to back up. `base` is that of the previous backup, or 0."""
    base: int = 0
    label: str = ""
    made_s: PointInTime = 0.0
    keep: Keep | None = None
    """The retention of a scheduled backup; None for a manual one."""
    part: int = 1
    """A check reads this part of `parts`."""
    parts: int = 1
    after: str = ""
    """The page token of a listing, and the page's size."""
    limit: int = 0
    existing: bool = False
    """Opening the target must not create a catalog."""
    compare: bool = False
    """A verification also compares `device` with its backup."""
    lag_s: Duration = 0.0
    """The periods of the retention begin this much later."""
    update: bool = False
    """The restore is for an existing standby volume, which holds the backup `applied`, if known."""
    applied: str = ""
    identity: str = ""
    """`Volume.identity` of the volume that is backed up or verified."""
    name: str = ""
    """The name that the user gave, if `selector` is the cluster's own volume of that name."""
    suspect_s: PointInTime = 0.0
    """The `BackupPlan.suspect_s` that a verification reports on, or that a backup leaves."""
    follows: str = ""
    """The identity of the main volume that is backed up at the same instant."""
    followers: tuple[str, ...] = ()
    """The identities of the followers that are backed up at the same instant."""
    alone: bool = False
    """A search or a deletion ignores the backup's group."""

    @property
    def repository(self) -> str:
        """The id under which `volume` is backed up; empty without one."""
        return self.identity or (self.volume.id if self.volume else "")


class BackupRun(SparseRecord):
    """Work that a head is to run once. Each attempt of a job has a new id."""

    id: str
    work: Work
    epoch: int = 0
    """The attachment whose devices it uses."""


class BackupTask(SparseRecord):
    """The state of a running job that works on a target. It is deleted when the job ends."""

    id: JobId
    number: int
    """Tasks get a head in this order."""
    work: Work
    volume: VolumeId = VolumeId("")
    """The cluster's volume that it concerns, if any."""
    wanted_head: NodeId | None = None
    """The only head that may run it."""
    head: NodeId | None = None
    """None while it is queued."""
    run: BackupRun | None = None
    """None until the head has the devices that it needs."""
    boot_id: str = ""
    """The head's boot id at the start of the run."""
    runs: int = 0
    copies: int = 0
    """The number of copies requested for a restored volume."""
    outcome: str = ""
    """The message of a restore that has written all data, while its volume is being detached."""
    legs: str = ""
    """What becomes `BackupPlan.legs`."""
    full: bool = False
    """Every run of the backup reads all data."""
    targets: tuple[str, ...] = ()
    """All targets of a verification, in order."""
    note: str = ""
    """A remark for the job's result."""
    origin: Origin | None = None
    """What a standby volume records when its restore is complete."""
    again: bool = False
    """An update was requested after this one had begun, so it searches again when it ends."""
    leader: JobId = JobId("")
    """The task of the main volume, if this one is for a follower."""
    failure: tuple[str, str, str] | None = None
    """The code, message and hint of the error with which the snapshots of its group have failed."""
    new_names: tuple[tuple[str, str], ...] = ()
    """The names of followers in the backup, each with that of its restored volume."""
    named_only: bool = False
    """The restore may create no other followers."""
