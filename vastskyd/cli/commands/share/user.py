"""Defines the commands of `vastskyctl share user`."""

from collections.abc import Callable

import click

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
from vastskyd.cli.output.text import print_json, say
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
def list_(share: str, watch: bool, as_json: bool) -> None:
    """List a share's users.

    \b
    Example:
      vastskyctl share user list docs

    With --json: ShareUserList.
    """
    with connect() as client:
        print_answer(
            lambda: views.ShareUserList(users=ask_share(client, share).users), show_users,
            as_json=as_json, watch=watch,
        )  # fmt: skip


@user.command(cls=CommandWithSecret)
@_share_argument
@click.argument("name", metavar="USER")
@option("--uid", field=requests.AddShareUser.uid, type=click.IntRange(1, UID_MAX), metavar="N",
        default_text="derived from the name")  # fmt: skip
@password_file_option
@_dry_run_option
@no_wait_option
@json_option
def add(
    share: str,
    name: str,
    uid: int | None,
    password_file: str | None,
    dry_run: bool,
    no_wait: bool,
    as_json: bool,
) -> None:
    """Add a user to a share.

    The command prompts for the password, or reads it from standard input if that is not a terminal.

    \b
    Examples:
      vastskyctl share user add docs alice
      vastskyctl share user add docs bob --uid 1001 --password-file /root/bob.txt

    With --json: ShareView; Job with --no-wait.
    """
    _send_password(
        lambda password: requests.AddShareUser(
            volume=share, user=name, password=password, uid=uid, dry_run=dry_run
        ),
        password_file, f"added user {name} to share {share}", as_json=as_json, no_wait=no_wait,
    )  # fmt: skip


@user.command(cls=CommandWithSecret)
@_share_argument
@_user_argument
@password_file_option
@_dry_run_option
@no_wait_option
@json_option
def password(
    share: str, name: str, password_file: str | None, dry_run: bool, no_wait: bool, as_json: bool
) -> None:
    """Change a user's password.

    The command prompts for the password, or reads it from standard input if that is not a terminal.

    \b
    Example:
      vastskyctl share user password docs alice

    With --json: ShareView; Job with --no-wait.
    """
    _send_password(
        lambda new: requests.SetSharePassword(
            volume=share, user=name, password=new, dry_run=dry_run
        ),
        password_file, f"changed the password of {name}", as_json=as_json, no_wait=no_wait,
    )  # fmt: skip


@user.command()
@_share_argument
@_user_argument
@job_options
def remove(share: str, name: str, options: RequestOptions, no_wait: bool, as_json: bool) -> None:
    """Remove a user from a share.

    The user's files stay.

    \b
    Example:
      vastskyctl share user remove docs alice

    With --json: ShareView; Job with --no-wait.
    """
    request = options.apply(requests.RemoveShareUser(volume=share, user=name))
    with connect() as client:
        found = change_share(client, request, as_json=as_json, no_wait=no_wait)
    _report(found, f"removed user {name} from share {share}", as_json=as_json)


def _send_password(
    request_with: Callable[[str], requests.PasswordRequest],
    file: str | None,
    text: str,
    *,
    as_json: bool,
    no_wait: bool,
) -> None:
    """Validates the rest of the request first, so that nobody types a password in vain."""
    with connect() as client:
        check_request(client, request_with(_PLACEHOLDER))
        request = request_with(secret_from(file, "password", confirm=True))
        found = change_share(client, request, as_json=as_json, no_wait=no_wait)
    _report(found, text, as_json=as_json)


def _report(share: views.ShareView | None, text: str, *, as_json: bool) -> None:
    if share is not None and as_json:
        print_json(share)
    elif share is not None:
        say(text)
