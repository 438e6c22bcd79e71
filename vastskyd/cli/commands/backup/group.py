"""Defines `vastskyctl backup`, and its commands that create, list and restore backups."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache, partial, reduce
from typing import Any

import click
from msgspec.structs import replace

from vastskyd.cli.aliases import group
from vastskyd.cli.batch import Batch
from vastskyd.cli.commands.backup.arguments import (
    backup_name,
    from_option,
    label_option,
    selected,
    target_option,
    to_option,
    volume_argument,
    volumes_argument,
)
from vastskyd.cli.commands.backup.extract import extract
from vastskyd.cli.commands.backup.schedule import schedule
from vastskyd.cli.commands.backup.target import ask_targets
from vastskyd.cli.commands.backup.target import target as target_group
from vastskyd.cli.commands.volume.arguments import (
    ask_volume,
    attach_option,
    covered_snapshots,
    create_and_attach,
    followers_among,
)
from vastskyd.cli.completion import backup_names, head_names
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.job_wait import ask_job, check_request, start_jobs, wait_visibly
from vastskyd.cli.options import (
    RequestOptions,
    job_options,
    json_option,
    not_empty,
    option,
    optional_duration_s,
    yes_option,
)
from vastskyd.cli.outcome import absent, wants_json
from vastskyd.cli.output.backup import print_backups, print_statuses, report_unreadable
from vastskyd.cli.output.text import say
from vastskyd.cli.output.watch import print_answer, watch_options
from vastskyd.cli.validation import Changes, validate_names
from vastskyd.model.api import requests, views
from vastskyd.model.api.paging import joined
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.labels import check_labels, selectors
from vastskyd.model.cluster.records import COPIES_MAX
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import is_volume_id

_STANDBY_EVERY_S = 300.0


@group
def backup() -> None:
    """Back up volumes to a folder, S3 or SFTP, and restore them.

    Backups are encrypted, and named VOLUME@TIME with the time in UTC. Start with `backup target
    add`. They hold volume data only: `cluster backup` saves the manager's database and keys.
    """


backup.add_command(target_group)
backup.add_command(schedule)
backup.add_command(extract)


@backup.command()
@volumes_argument(required=False)
@label_option
@to_option
@option("--full", field=requests.CreateBackup.full, is_flag=True)
@job_options
def create(
    volumes: tuple[str, ...],
    target: str | None,
    full: bool,
    labels: tuple[str, ...],
    options: RequestOptions,
) -> None:
    """Back up one or more volumes or object stores now.

    The volumes may be in use or detached. After the first backup to a target, only changed blocks
    are read, but each backup can be restored and deleted independently of the others. Like
    a first snapshot, the first backup converts a volume to a thin pool, and permanently allocates
    up to an eighth of its size. The followers of a volume are backed up at the same instant.

    \b
    Examples:
      vastskyctl backup create data
      vastskyctl backup create data mail --to nas

    With --json: Job; JobList for several volumes, a store or a label.
    \f
    The volume's head reads a snapshot, which it keeps as the base of the next backup. A head runs
    one backup at a time. After Ctrl-C the job continues; `job cancel` stops it. The sets of a store
    start once its index is being copied, which the command awaits even with --no-wait.
    """
    request = partial(requests.CreateBackup, target=target or "", full=full)
    with connect() as client:
        found = selected(client, volumes, labels)

        def await_index(name: str, job: Job) -> None:
            if found[name]:
                wait_visibly(client, job, until=lambda: ask_job(client, job.id).total_bytes > 0)

        followers = followers_among(client, tuple(found))
        changes = {name: request(volume=name) for name in found if name not in followers}
        is_list = bool(labels or followers)
        start_jobs(client, changes, options, always_list=is_list, started=await_index)


@backup.command("list")
@volume_argument(required=False)
@target_option("--from", "all targets")
@option("--label", "labels", metavar="LABEL", multiple=True, selects=True,
        help="List only the backups with this label. If repeated, they must have all.")  # fmt: skip
@json_option
def list_(volume: str | None, target: str | None, labels: tuple[str, ...]) -> None:
    """List the backups of a volume, or of all volumes.

    The list is read from the targets, so it includes the backups of deleted volumes and of other
    clusters. ADDED is the space that a backup added to its target. A target or volume that
    cannot be read is reported after the others are listed, and the command then fails. A backup
    is suspect if a scrub or a comparison has found differences since: it may have been read from
    a corrupt replica.

    \b
    Examples:
      vastskyctl backup list
      vastskyctl backup list data --from nas
      vastskyctl backup list --label namespace=shop --label claim=data

    With --json: VolumeBackupList.
    """
    check_labels(labels)
    with connect() as client:
        names = (target,) if target else tuple(each.name for each in ask_targets(client).targets)
        batch = Batch(names)
        pages = batch.each(names, partial(_ask_backups, client, volume or ""))
    found = reduce(joined, pages.values(), views.VolumeBackupList(backups=()))
    matching = tuple(each for each in found.backups if selectors(each.labels).issuperset(labels))
    print_answer(lambda: replace(found, backups=matching), print_backups)
    if not (names or wants_json()):
        say("there is no backup target: `vastskyctl backup target add NAME URL`", err=True)
    report_unreadable(found)
    batch.end("the backups on the other targets are listed")


def _ask_backups(client: Client, volume: str, target: str) -> views.VolumeBackupList:
    request = requests.ListBackups(target=target, volume=volume)
    return client.ask(request, views.VolumeBackupList)


@backup.command()
@volumes_argument(required=False)
@watch_options
def status(volumes: tuple[str, ...], watch: bool) -> None:
    """Show the backup schedules and the last results, without contacting the targets.

    The state `retained` marks the backups of a volume that was deleted, is no longer backed up to
    the target, or belongs to another cluster. Volumes without a schedule are named at the end.

    \b
    Example:
      vastskyctl backup status

    With --json: BackupOverview, of the volumes that have backups or are named.
    """
    with connect() as client:
        ask = partial(_ask_volumes, client, volumes)
        print_answer(ask, print_statuses, watch=watch)
        if not (volumes or wants_json() or watch):
            found = client.ask(requests.ListVolumes(brief=True), views.VolumeList).volumes
            usable = (each for each in found if each.can_be_backed_up())
            names = [each.name for each in usable if not any(b.every_s for b in each.backups)]
            if names:
                say(f"volumes without a backup schedule: {', '.join(names)}", err=True)


def _ask_volumes(client: Client, names: tuple[str, ...]) -> views.BackupOverview:
    retained = [each for target in ask_targets(client).targets for each in target.retained]
    if not names:
        request = requests.ListVolumes(with_backups=True, brief=not wants_json())
        found = client.ask(request, views.VolumeList)
        return views.BackupOverview(volumes=found.volumes, retained=tuple(retained))
    volumes = []
    for name in names:
        try:
            volumes.append(ask_volume(client, name))
        except NotFoundError:
            if not any(name in (each.volume, each.volume_id) for each in retained):
                raise
    named = (each for each in retained if each.volume in names or each.volume_id in names)
    return views.BackupOverview(volumes=tuple(dict.fromkeys(volumes)), retained=tuple(named))


@backup.command()
@volumes_argument()
@target_option("--from", "all that have backups of the volume")
@option("--repair", field=requests.VerifyBackups.repair, is_flag=True)
@option("--compare", field=requests.VerifyBackups.compare, is_flag=True)
@job_options
def verify(
    volumes: tuple[str, ...],
    target: str | None,
    options: RequestOptions,
    **flags: Any,
) -> None:
    """Read all backups of one or more volumes, and check them for damage.

    VOLUME is a name or an id, and need not exist in this cluster. A name also selects the
    backups of volumes that had it earlier. A quarter of the data is also verified automatically
    each week.

    \b
    Examples:
      vastskyctl backup verify data
      vastskyctl backup verify data --compare
      vastskyctl backup verify data --from nas --repair

    With --json: Job; JobList for several volumes.
    """
    changes = {
        name: requests.VerifyBackups(volume=name, target=target or "", **flags) for name in volumes
    }
    with connect() as client:
        changes = options.apply_each(changes)
        batch = _validated(client, changes, target)
        start_jobs(client, changes, options, batch=batch)


@backup.command()
@click.argument("name", metavar="VOLUME[@TIME]", callback=backup_name, shell_complete=backup_names)
@click.argument("new", callback=not_empty)
@from_option
@option("--copies", field=requests.RestoreBackup.copies, type=click.IntRange(1, COPIES_MAX),
        metavar="N", default_text="same as the original")  # fmt: skip
@option("--head", field=requests.RestoreBackup.head, metavar="HEAD", callback=not_empty,
        shell_complete=head_names, default_text="any head")  # fmt: skip
@attach_option
@option("--standby", is_flag=True, help="Keep applying new backups until `volume promote`.")
@option("--every", "every_s", field=requests.RestoreBackup.every_s, metavar="TIME",
        callback=optional_duration_s, default_text="5m")  # fmt: skip
@option("--follower", "followers", field=requests.RestoreBackup.followers, multiple=True,
        metavar="FOLLOWER=NAME")  # fmt: skip
@option("--alone", field=requests.RestoreBackup.alone, is_flag=True)
@job_options
def restore(
    name: str,
    new: str,
    target: str | None,
    copies: int | None,
    head: str | None,
    attach: str | None,
    standby: bool,
    every_s: float | None,
    options: RequestOptions,
    **group: Any,
) -> None:
    """Restore a backup to the new volume NEW.

    Without @TIME, or with @latest, the latest backup is restored. No existing volume is changed.
    NEW can be attached when the job has completed, and is deleted if the job fails or is cancelled.

    The followers in the backup are restored too, and follow NEW. The latest backup of a group is
    the latest that all members have.

    Services, standby heads and schedules are not restored. The command prints the commands that
    would set them.

    \b
    Examples:
      vastskyctl backup restore data restored
      vastskyctl backup restore data@20261225-020000 restored --from nas
      vastskyctl backup restore data copy --standby --every 1h

    With --json: Job; JobList with --attach.
    \f
    If several volumes on the target had the same name, give the volume's id as VOLUME. To restore
    the manager's database instead, see `cluster restore`.
    """
    if attach and (standby or options.no_wait):
        raise click.UsageError("--attach cannot be combined with --standby or --no-wait")
    if every_s is not None and not (standby and every_s):
        raise click.UsageError("--every needs --standby, and takes 5m to 366d")
    request = requests.RestoreBackup(
        backup=name.removesuffix("@latest"), name=new, target=target or "", copies=copies or 0,
        head=head or "", every_s=(every_s or _STANDBY_EVERY_S) if standby else 0.0, **group,
    )  # fmt: skip
    with connect() as client:
        create_and_attach(client, request, attach, options)


@backup.command()
@volumes_argument()
@option("--every", field=requests.UpdateStandby.every_s, metavar="TIME",
        callback=optional_duration_s)  # fmt: skip
@job_options
def update(volumes: tuple[str, ...], every: float | None, options: RequestOptions) -> None:
    """Update standby volumes to the latest backups now.

    \b
    Example:
      vastskyctl backup update data

    With --json: Job; JobList for several volumes.
    """
    if every == 0:
        raise click.UsageError("--every takes 5m to 366d; `volume promote` ends the updates")
    changes = {name: requests.UpdateStandby(volume=name, every_s=every or 0.0) for name in volumes}
    with connect() as client:
        followers = followers_among(client, volumes)
        changes = {name: each for name, each in changes.items() if name not in followers}
        start_jobs(client, changes, options, always_list=bool(followers))


@backup.command()
@click.argument("names", nargs=-1, required=True, metavar="VOLUME@TIME...", callback=backup_name,
                shell_complete=backup_names)  # fmt: skip
@from_option
@option("--alone", field=requests.DeleteBackup.alone, is_flag=True)
@yes_option
@job_options
def delete(
    names: tuple[str, ...], target: str | None, alone: bool, yes: bool, options: RequestOptions
) -> None:
    """Delete backups from their target.

    The volume's other backups remain complete. Its followers' backups of the same instant are
    deleted too.

    \b
    Example:
      vastskyctl backup delete data@20261225-020000

    With --json: Job; JobList for several backups.
    """
    for name in names:
        if "@" not in name.removesuffix("@latest"):
            raise click.UsageError(
                f"write VOLUME@TIME; see `vastskyctl backup list {name.partition('@')[0]}`"
            )
    changes = options.apply_each(
        {
            name: requests.DeleteBackup(backup=name, target=target or "", alone=alone)
            for name in names
        }
    )
    confirmed = options.is_confirmed(yes)
    with connect() as client:
        batch = _validated(client, changes, target)
        # A main volume's job would delete its followers' backups before their own jobs.
        changes = {name: changes[name] for name in (*covered_snapshots(client, names), *changes)}
        if not confirmed:
            for request in changes.values():
                check_request(client, request)
            followers = () if alone else _backups_of_followers(client, tuple(changes), target)
            deleted = dict.fromkeys((*changes, *followers))
            plural = "s" * (len(deleted) > 1)
            click.confirm(f"Delete backup{plural} {', '.join(deleted)} permanently?", abort=True)
        start_jobs(client, changes, options, batch=batch)


def _backups_of_followers(
    client: Client, names: tuple[str, ...], target: str | None
) -> Iterator[str]:
    """Names the backups that are deleted with each VOLUME@TIME. Only their target knows them."""
    listed = cache(partial(_ask_backups, client))
    for name in names:
        volume, _, time = name.partition("@")
        found = listed(volume, target or _only_target(_targets_of(client, volume)))
        mains = [each for each in found.backups if each.name.endswith(f"@{time}")]
        if found.unreadable and not mains:
            yield f"those of any followers of {volume}"
        for main in mains:
            yield from _of_same_instant(main, listed)


def _of_same_instant(
    main: views.VolumeBackup, listed: Callable[[str, str], views.VolumeBackupList]
) -> Iterator[str]:
    for follower in main.followers:
        found = listed(follower, main.target)
        instant = (main.volume_id, main.made_s)
        names = [each.name for each in found.backups if (each.follows, each.made_s) == instant]
        if found.unreadable and not names:  # the job needs no catalog, so it may still find it
            names = [f"{follower}@{main.name.partition('@')[2]}"]
        yield from names


def _targets_of(client: Client, volume: str) -> list[str]:
    """Returns the targets to which a volume of this name is backed up, if it still exists."""
    with suppress(NotFoundError):
        return [each.target for each in ask_volume(client, volume).backups]
    return []


def _only_target(used: list[str]) -> str:
    return used[0] if len(used) == 1 else ""


def _validated(client: Client, changes: Changes, target: str | None) -> Batch:
    """Looks for each VOLUME[@TIME] on its target, whose contents a dry run does not know."""
    listed = cache(partial(_ask_backups, client))

    def look_up(name: str) -> None:
        volume, at, time = name.partition("@")
        used = _targets_of(client, volume)
        retained = (each for known in ask_targets(client).targets for each in known.retained)
        if not time and (used or any(volume in (e.volume, e.volume_id) for e in retained)):
            return
        found = listed(volume, target or _only_target(used))
        if found.unreadable or any(each.name.endswith(at + time) for each in found.backups):
            return
        if not (time and changes[name].idempotency_key and _was_deleted(client, name)):
            hint = "`vastskyctl backup list` shows the backups"
            raise absent(NotFoundError(f"there is no backup {name}", hint=hint))

    validate_names(client, changes, look_up)
    return Batch(tuple(changes))


def _was_deleted(client: Client, name: str) -> bool:
    jobs = client.ask(requests.ListJobs(), views.JobList).jobs
    volume, _, time = name.partition("@")
    done = {each.about for each in jobs if not each.error_code}
    # A job has the volume's name, even if the request had its id.
    return name in done or (is_volume_id(volume) and any(e.endswith(f"@{time}") for e in done))
