"""Defines `vastskyctl backup extract`, which reads a target without vastskyd."""

import os
from pathlib import Path
from typing import TYPE_CHECKING

import click

from vastskyd.cli.commands.backup.access import AccessOptions, access_options
from vastskyd.cli.commands.backup.arguments import backup_name
from vastskyd.cli.job_wait import show_progress
from vastskyd.cli.options import json_option, not_empty, option
from vastskyd.cli.output.backup import print_backups, report_unreadable
from vastskyd.cli.output.text import print_result
from vastskyd.cli.output.watch import print_answer
from vastskyd.cli.secrets import secret_from
from vastskyd.model.api import views
from vastskyd.model.errors import ExistsError
from vastskyd.model.units import format_size

if TYPE_CHECKING:
    from vastskyd.backups.target import Target


@click.command()
@click.argument("url", callback=not_empty, type=click.Path(readable=False))
@click.argument("name", metavar="[VOLUME[@TIME]", required=False, callback=backup_name)
@click.argument("file", metavar="FILE]", required=False, callback=not_empty,
                type=click.Path(readable=False))  # fmt: skip
@option("--list", "list_only", is_flag=True, help="List the target's backups instead.")
@access_options
@json_option
def extract(
    url: str, name: str | None, file: str | None, list_only: bool, access: AccessOptions
) -> None:
    """Write a backup to a new image file, without a cluster.

    This needs only restic(1), read access to the target, and its password; neither root nor
    vastskyd. URL and the credentials are those of `backup target add`. Without @TIME, the latest
    backup is extracted. FILE is a sparse raw image. That of an encrypted volume is a LUKS2
    container, which cryptsetup(8) opens with the cluster key.

    \b
    Examples:
      vastskyctl backup extract /mnt/nas/vastsky --list
      vastskyctl backup extract /mnt/nas/vastsky data@20261225-020000 data.img

    With --json: VolumeBackup; VolumeBackupList with --list.
    """
    if list_only and not name:
        found = _list(_open(url, access), url)
        print_answer(lambda: found, print_backups)
        report_unreadable(found)
        return
    if list_only or not name or not file:
        raise click.UsageError("give either a backup and a file, or --list")
    if file == "-":
        raise click.UsageError("the image is sparse, so it cannot be written to standard output")
    if os.path.lexists(file):
        raise ExistsError(f"{file} already exists", hint="give the name of a new file")
    target = _open(url, access)
    backup = target.find(name)
    with show_progress(f"extract {backup.name}") as show:
        target.extract(backup, Path(file), show)
    text = f"extracted {backup.name} to {file} ({format_size(backup.size_bytes)})"
    print_result(views.VolumeBackup.of(backup, url), text)


def _open(url: str, access: AccessOptions) -> "Target":
    from vastskyd.backups.target import Target  # noqa: PLC0415 - only this command needs it

    if ":" not in url.partition("/")[0]:
        url = os.path.abspath(url)
    credentials = access.credentials(url)
    return Target(credentials.access(url, secret_from(access.password_file, "backup password")))


def _list(target: "Target", url: str) -> views.VolumeBackupList:
    volumes = target.volumes()
    read = [
        target.readable_backups(volume_id, volumes[volume_id], url)
        for volume_id in sorted(volumes, key=volumes.__getitem__)
    ]
    read.append(([], target.catalog_damage(url)))
    return views.VolumeBackupList(
        backups=tuple(views.VolumeBackup.of(each, url) for backups, _ in read for each in backups),
        unreadable=tuple(each for _, unreadable in read for each in unreadable),
    )
