"""Defines `vastskyctl share sessions` and `vastskyctl share disconnect`."""

from collections.abc import Callable

import click

from vastskyd.cli.commands.share.common import share_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.options import RequestOptions, json_option, not_empty, option, yes_option
from vastskyd.cli.output.share import show_sessions
from vastskyd.cli.output.text import print_result
from vastskyd.cli.output.watch import print_answer, watch_options
from vastskyd.model.api import requests, views


def _selection_options(command: Callable[..., None]) -> Callable[..., None]:
    for name, metavar in (("path", "PATH"), ("client", "ADDRESS"), ("user", "USER")):
        field = getattr(requests.SessionRequest, name)
        command = option(f"--{name}", field=field, metavar=metavar, callback=not_empty)(command)
    return command


def _given(selection: dict[str, str | None]) -> dict[str, str]:
    return {name: value for name, value in selection.items() if value}


@click.command()
@share_argument
@_selection_options
@watch_options
def sessions(name: str, watch: bool, **selection: str | None) -> None:
    """List a share's SMB sessions and their open files.

    \b
    Examples:
      vastskyctl share sessions docs
      vastskyctl share sessions docs --path plans/budget.xlsx

    With --json: ShareSessionList.
    """
    request = requests.ListShareSessions(volume=name, **_given(selection))
    with connect() as client:
        print_answer(
            lambda: client.ask(request, views.ShareSessionList), show_sessions, watch=watch
        )


@click.command()
@share_argument
@_selection_options
@yes_option
@option("--dry-run", field=requests.ChangeRequest.dry_run, is_flag=True)
@json_option
def disconnect(name: str, yes: bool, dry_run: bool, **selection: str | None) -> None:
    """End SMB sessions, which closes their files.

    Changes that a client has not sent yet can be lost. Other sessions on the same connection end
    too. A client with a valid password can connect again at once.

    \b
    Examples:
      vastskyctl share disconnect docs --user alice
      vastskyctl share disconnect docs --path plans/budget.xlsx --yes

    With --json: ShareSessionList.
    """
    if not (given := _given(selection)):
        raise click.UsageError("use --user, --client or --path")
    confirmed = RequestOptions(dry_run).is_confirmed(yes)
    with connect() as client:
        found = client.ask(requests.ListShareSessions(volume=name, **given), views.ShareSessionList)
        if found.sessions and not dry_run:
            if not confirmed:
                click.confirm(f"End {_summary(found)}? Unsaved changes can be lost.", abort=True)
            request = requests.EndShareSessions(volume=name, **given)
            found = client.ask(request, views.ShareSessionList)
    verb = "would end" if dry_run else "ended"
    text = f"{verb} {_summary(found)}" if found.sessions else "no session matches"
    print_result(found, text, changed=bool(found.sessions))


def _summary(found: views.ShareSessionList) -> str:
    count, files = len(found.sessions), sum(each.open_files for each in found.sessions)
    return f"{count} session{'s' * (count != 1)} with {files} open file{'s' * (files != 1)}"
