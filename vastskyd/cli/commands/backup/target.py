"""Defines the commands of `vastskyctl backup target`."""

import sys

import click

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.backup.access import AccessOptions, access_options
from vastskyd.cli.completion import backup_target_names, head_names
from vastskyd.cli.connect import Client, connect, files_unless_present
from vastskyd.cli.job_wait import change_now, check_request, start_job
from vastskyd.cli.options import (
    RequestOptions,
    change_options,
    job_options,
    not_empty,
    option,
    yes_option,
)
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.backup import print_targets
from vastskyd.cli.output.text import say
from vastskyd.cli.output.watch import print_query, watch_options
from vastskyd.cli.secrets import ask_secret, secret_from
from vastskyd.model.api import requests, views

_ALPHABET = "abcdefghjkmnpqrstuvwxyz23456789"  # without characters that are confused on paper


@group
def target() -> None:
    """Add, list and remove the places where backups are stored."""


@target.command()
@click.argument("name", callback=not_empty)
@click.argument("url", callback=not_empty)
@option("--generate-password", is_flag=True, help="Generate the backup password, and show it once.")
@access_options
@option("--head", field=requests.AddBackupTarget.head, metavar="HEAD", callback=not_empty,
        shell_complete=head_names, default_text="this host, or else any head")  # fmt: skip
@option("--replace", field=requests.AddBackupTarget.replace, is_flag=True)
@job_options
def add(
    name: str,
    url: str,
    generate_password: bool,
    access: AccessOptions,
    head: str | None,
    replace: bool,
    options: RequestOptions,
) -> None:
    """Add a backup target, which may be empty or hold existing backups.

    URL is a folder that is mounted on the heads, `s3:https://HOST/BUCKET[/PATH]`,
    `sftp:USER@HOST:/PATH` or `rest:https://HOST/PATH`. The command prompts for the password that
    encrypts the backups, or generates one. Keep the password outside the cluster: no backup can be
    restored without it.

    \b
    Examples:
      vastskyctl backup target add nas /mnt/nas/vastsky
      vastskyctl backup target add s3 s3:https://host/bucket --s3-access-key ID
      vastskyctl backup target add nas /mnt/nas --password-file nas.password

    With --json: Job.
    \f
    Without a terminal, --password-file or --generate-password is required. With --json, a generated
    password is written to standard error. The contents of key files are stored in the manager's
    database, so the files are needed only for this command.
    """
    if generate_password and access.password_file:
        raise click.UsageError("use either --password-file or --generate-password")
    if not (generate_password or access.password_file or sys.stdin.isatty()):
        raise click.UsageError("without a terminal, use --password-file or --generate-password")
    named = requests.AddBackupTarget(name=name, url=url, password="", replace=replace)
    with files_unless_present(f"backup target {name}", named):
        generated, credentials = new_password(), access.credentials(url)
        password = generated if generate_password else _password(access, generated, replace)
    request = requests.AddBackupTarget(
        name=name, url=url, password=password, credentials=credentials, head=head or "",
        replace=replace,
    )  # fmt: skip
    with connect() as client:
        if password == generated and not options.dry_run:
            # The job continues if this command dies, so the password is shown before it starts.
            check_request(client, request)
            _show_password(generated, err=wants_json())
        start_job(client, request, options)


def new_password() -> str:
    """Returns a password with 148 bits of entropy."""
    from secrets import choice  # noqa: PLC0415 - slow to load

    return "-".join("".join(choice(_ALPHABET) for _ in range(5)) for _ in range(6))


def _password(access: AccessOptions, generated: str, replace: bool) -> str:
    if access.password_file or replace:
        return secret_from(access.password_file, "backup password", confirm=True)
    say("Enter the target's password, or press Enter to generate one for a new target.", err=True)
    return ask_secret("backup password", confirm=True, optional=True) or generated


def _show_password(password: str, *, err: bool) -> None:
    say(f"password: {password}", err=err)
    say(
        "Keep it outside the cluster. It is not shown again, and no backup can be restored"
        " without it.",
        err=True,
    )


@target.command("list")
@watch_options
def list_(watch: bool) -> None:
    """List the backup targets, and the volumes that use them.

    \b
    Example:
      vastskyctl backup target list

    With --json: BackupTargetList.
    """
    print_query(requests.ListBackupTargets(), print_targets, watch=watch)


def ask_targets(client: Client) -> views.BackupTargetList:
    return client.ask(requests.ListBackupTargets(), views.BackupTargetList)


@target.command()
@click.argument("name", callback=not_empty, shell_complete=backup_target_names)
@option("--force", field=requests.RemoveBackupTarget.force, is_flag=True)
@yes_option
@change_options
def remove(name: str, force: bool, yes: bool, options: RequestOptions) -> None:
    """Remove a backup target from the cluster, without deleting its backups.

    The cluster discards the target's password, which you need to add the target again.

    \b
    Example:
      vastskyctl backup target remove nas

    With --json: Done.
    """
    request = requests.RemoveBackupTarget(name=name, force=force)
    confirmed = options.is_confirmed(yes)
    with connect() as client:
        if not confirmed:
            check_request(client, request)
            click.confirm(
                f"Remove target {name}? Its backups can then be read only with your own copy of"
                " the password.",
                abort=True,
            )
        text = f"removed backup target {name}; its backups were not deleted"
        change_now(client, request, options, text)
