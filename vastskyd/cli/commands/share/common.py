"""Defines the arguments and steps that the commands of `vastskyctl share` have in common."""

import re
from collections.abc import Callable
from functools import wraps

import click

from vastskyd.cli.completion import head_names, share_names, standby_names
from vastskyd.cli.connect import Client
from vastskyd.cli.job_wait import check_job, start_job, wait_visibly
from vastskyd.cli.options import RequestOptions, not_empty, option
from vastskyd.cli.secrets import read_text
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.shares import NFS_OPTIONS
from vastskyd.model.ids import NodeId
from vastskyd.model.join_file import secret_of

share_argument = click.argument("name", callback=not_empty, shell_complete=share_names)


def nfs_networks(
    ctx: click.Context, param: click.Parameter, value: tuple[str, ...]
) -> tuple[views.NfsAccess, ...]:
    """Click callback that parses "192.0.2.0/24,ro" or, as in exports(5), "192.0.2.0/24(ro)"."""
    found = []
    for text in value:
        network, *options = map(str.strip, re.sub(r"(?<=\S)\((.+)\)$", r",\1", text).split(","))
        for each in options:
            if not any(each in pair for pair in NFS_OPTIONS.values()):
                raise click.BadParameter(
                    f"{each!r} is not an option: use ro, no_root_squash, all_squash or insecure,"
                    f" and repeat {param.opts[0]} for each network",
                    ctx, param,
                )  # fmt: skip
        for pair in NFS_OPTIONS.values():
            if set(pair) <= set(options):
                raise click.BadParameter(f"use either {' or '.join(pair)}", ctx, param)
        given = {
            key: on in options for key, (off, on) in NFS_OPTIONS.items() if {off, on} & {*options}
        }
        found.append(views.NfsAccess(network=network, **given))
    return tuple(found)


def join_text(file: str | None) -> str:
    """Returns the text of a valid join file. D-Bus cannot carry its final NUL."""
    if file is None:
        return ""
    text = "".join(read_text(file, "join data").replace("\0", "").split())
    secret_of(text)
    return text


def standby_heads(standby: tuple[str, ...], no_standby: bool) -> tuple[NodeId, ...] | None:
    """Returns the heads of --standby and --no-standby; None if neither was given."""
    if standby and no_standby:
        raise click.UsageError("use either --standby or --no-standby")
    return tuple(map(NodeId, standby)) if standby or no_standby else None


def head_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds the options for the members of OnHeads, which the command receives as `heads`."""

    @option("--head", field=requests.OnHeads.head, metavar="HEAD", callback=not_empty,
            shell_complete=head_names, default_text="chosen automatically")  # fmt: skip
    @option("--standby", field=requests.OnHeads.standby, multiple=True, metavar="HEAD",
            shell_complete=standby_names, default_text="up to two suitable heads")  # fmt: skip
    @option("--no-standby", is_flag=True, help="Do not fail over.")
    @wraps(command)
    def with_heads(
        head: str | None, standby: tuple[str, ...], no_standby: bool, **others: object
    ) -> None:
        command(heads={"head": head or "", "standby": standby_heads(standby, no_standby)}, **others)

    return with_heads


def ask_share(client: Client, name: str) -> views.ShareView:
    return client.ask(requests.ListShares(share=name), views.ShareList).shares[0]


def change_share(
    client: Client, request: requests.ChangeRequest, options: RequestOptions
) -> views.ShareView | None:
    """Runs the request's job, and returns the share without printing anything. After a dry run or
    with --no-wait, prints the answer instead and returns None."""
    if options.dry_run or options.no_wait:
        start_job(client, request, options)
        return None
    job = client.ask(options.apply(request), requests.JobStarted).job
    return ask_share(client, check_job(wait_visibly(client, job)).subject)
