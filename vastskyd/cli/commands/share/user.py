"""Defines the commands of `vastskyctl share user`."""

import click
from msgspec.structs import replace

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.share.common import ask_share, change_share
from vastskyd.cli.completion import share_names, share_user_names
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import check_request
from vastskyd.cli.options import (
    RequestOptions,
    job_options,
    json_option,
    no_wait_option,
    not_empty,
    option,
)
from vastskyd.cli.output.share import show_users
from vastskyd.cli.output.text import print_result
from vastskyd.cli.output.watch import print_answer, watch_options
from vastskyd.cli.secrets import CommandWithSecret, password_file_option, secret_from
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.shares import UID_MAX

_share_argument = click.argument("share", callback=not_empty, shell_complete=share_names)
_user_argument = click.argument("name", metavar="USER", shell_complete=share_user_names)
_dry_run_option = option("--dry-run", field=requests.ChangeRequest.dry_run, is_flag=True)
_PLACEHOLDER = "-"


@group
def user() -> None:
    """Manage the SMB users of a share.

    Each share has its own users. They are not accounts of any host, and NFS does not use them.
    """


@user.command("list")
@_share_argument
@watch_options
def list_(share: str, watch: bool) -> None:
    """List a share's users.

    \b
    Example:
      vastskyctl share user list docs

    With --json: ShareUserList.
    """
    with connect() as client:
        print_answer(
            lambda: views.ShareUserList(users=ask_share(client, share).users),
            show_users,
            watch=watch,
        )


@user.command(cls=CommandWithSecret)
@_share_argument
@click.argument("name", metavar="USER")
@option("--uid", field=requests.AddShareUser.uid, type=click.IntRange(1, UID_MAX), metavar="N",
        default_text="derived from the name")  # fmt: skip
@option("--read-only", field=requests.AddShareUser.read_only, is_flag=True)
@password_file_option
@_dry_run_option
@no_wait_option
@json_option
def add(
    share: str,
    name: str,
    uid: int | None,
    read_only: bool,
    password_file: str | None,
    dry_run: bool,
    no_wait: bool,
) -> None:
    """Add a user to a share.

    The command prompts for the password, or reads it from standard input if that is not a terminal.

    \b
    Examples:
      vastskyctl share user add docs alice
      vastskyctl share user add docs bob --uid 1001 --password-file /root/bob.txt

    With --json: ShareView; Job with --no-wait.
    """
    request = requests.AddShareUser(
        volume=share, user=name, password=_PLACEHOLDER, uid=uid, read_only=read_only
    )
    options = RequestOptions(dry_run, no_wait=no_wait)
    _send_password(request, options, password_file, f"added user {name} to share {share}")


@user.command(cls=CommandWithSecret)
@_share_argument
@_user_argument
@password_file_option
@_dry_run_option
@no_wait_option
@json_option
def password(
    share: str, name: str, password_file: str | None, dry_run: bool, no_wait: bool
) -> None:
    """Change a user's password.

    The command prompts for the password, or reads it from standard input if that is not a terminal.
    A different password ends the user's sessions, which can lose unsaved changes.

    \b
    Example:
      vastskyctl share user password docs alice

    With --json: ShareView; Job with --no-wait.
    """
    request = requests.SetSharePassword(volume=share, user=name, password=_PLACEHOLDER)
    options = RequestOptions(dry_run, no_wait=no_wait)
    _send_password(request, options, password_file, f"changed the password of {name}")


@user.command()
@_share_argument
@_user_argument
@job_options
def remove(share: str, name: str, options: RequestOptions) -> None:
    """Remove a user from a share.

    The user's files stay.

    \b
    Example:
      vastskyctl share user remove docs alice

    With --json: ShareView; Job with --no-wait.
    """
    request = requests.RemoveShareUser(volume=share, user=name)
    with connect() as client:
        found = change_share(client, request, options)
    _report(found, f"removed user {name} from share {share}")


def _send_password(
    request: requests.PasswordRequest, options: RequestOptions, file: str | None, text: str
) -> None:
    """Validates the rest of the request first, so that nobody types a password in vain."""
    with connect() as client:
        check_request(client, request)
        request = replace(request, password=secret_from(file, "password", confirm=True))
        found = change_share(client, request, options)
    _report(found, text)


def _report(share: views.ShareView | None, text: str) -> None:
    if share is not None:
        print_result(share, text)
