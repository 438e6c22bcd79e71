"""Defines the commands of `vastskyctl objects set`."""

from contextlib import suppress
from typing import Any

import click

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.objects.common import (
    ask_statistics,
    ask_store,
    change_store,
    copies_option,
    store_argument,
    thin_option,
)
from vastskyd.cli.commands.share.common import head_options
from vastskyd.cli.commands.volume.group import WithSize, size_argument
from vastskyd.cli.completion import store_set_ids
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.job_wait import check_request, start_job
from vastskyd.cli.options import RequestOptions, job_options, option, yes_option
from vastskyd.cli.outcome import outcome
from vastskyd.cli.output.objects import contents, show_parts
from vastskyd.cli.output.text import say
from vastskyd.model.api import requests
from vastskyd.model.cluster.objects.stores import SET_ID_MAX, WEIGHT_DEFAULT, WEIGHT_MAX
from vastskyd.model.errors import VastskyError


def _set_id(ctx: click.Context, param: click.Parameter, value: str) -> int:
    if not (
        value.isascii() and value.isdigit() and len(value) < 6 and 0 < int(value) <= SET_ID_MAX
    ):
        raise click.BadParameter("use a number from the SET column of `objects show`", ctx, param)
    return int(value)


_WEIGHT = click.IntRange(0, WEIGHT_MAX)
_set_argument = click.argument(
    "set_id", metavar="SET", callback=_set_id, shell_complete=store_set_ids
)


@group
def sets() -> None:
    """Add, weight and remove the sets of an object store.

    A set is a volume that holds the data of objects, and whose head runs a gateway. New files are
    distributed by weight. `objects show` lists the sets, and `objects change` changes the store's
    settings.
    """


sets.name = "set"


@sets.command(cls=WithSize)
@store_argument
@size_argument
@option("--weight", field=requests.AddStoreSet.weight, type=_WEIGHT, metavar="N",
        default=WEIGHT_DEFAULT, show_default=True)  # fmt: skip
@option("--id", "set_id", field=requests.AddStoreSet.set_id, type=click.IntRange(1, SET_ID_MAX),
        metavar="N", default_text="the next one")  # fmt: skip
@head_options
@copies_option
@thin_option
@job_options
def add(
    store: str, size: int, heads: dict[str, Any], options: RequestOptions, **members: Any
) -> None:
    """Add a set on a new volume.

    Existing files are not moved to it.

    \b
    Example:
      vastskyctl objects set add media 2T --head head3 --weight 20

    With --json: StoreView; Job with --no-wait.
    """
    if outcome().if_not_exists and not members["set_id"]:
        raise click.UsageError("--if-not-exists needs --id")
    members["set_id"] = members["set_id"] or 0
    request = requests.AddStoreSet(store=store, size_bytes=size, **members, **heads)
    with connect() as client:
        if found := change_store(client, store, request, options):
            show_parts(found, ask_statistics(client, found))


@sets.command()
@store_argument
@_set_argument
@click.argument("weight", type=_WEIGHT)
@job_options
def weight(store: str, set_id: int, weight: int, options: RequestOptions) -> None:
    """Change a set's share of new files.

    The default weight is 10. A set with weight 0 gets no new files, but its objects stay readable.
    This command also stops the removal of the set.

    \b
    Example:
      vastskyctl objects set weight media 1 0

    With --json: StoreView; Job with --no-wait.
    """
    request = requests.SetStoreWeight(store=store, set_id=set_id, weight=weight)
    with connect() as client:
        if found := change_store(client, store, request, options):
            show_parts(found, ask_statistics(client, found))


def _say_loss(client: Client, store: str, set_id: int) -> None:
    count = size = ""
    with suppress(VastskyError):  # the request itself reports a missing store
        parts = ask_statistics(client, ask_store(client, store)).parts
        count, size = contents(next((each for each in parts if each.id == set_id), None))
    files = f"{count} files ({size})" if count else "all files"
    loss = "objects without a copy in another set are lost"
    say(f"--force moves no file: {files} of set {set_id} are given up, and {loss}", err=True)


@sets.command()
@store_argument
@_set_argument
@option("--force", field=requests.RemoveStoreSet.force, is_flag=True)
@yes_option
@job_options
def remove(store: str, set_id: int, force: bool, yes: bool, options: RequestOptions) -> None:
    """Move a set's files to the other sets, and delete its volume.

    All objects stay accessible meanwhile. Only --force asks for confirmation.

    \b
    Example:
      vastskyctl objects set remove media 1

    With --json: Job.
    """
    request = requests.RemoveStoreSet(store=store, set_id=set_id, force=force)
    confirmed = not force or options.is_confirmed(yes)
    with connect() as client:
        if force:
            _say_loss(client, store, set_id)
        if not confirmed:
            check_request(client, request)
            click.confirm(f"Delete set {set_id} of {store}?", abort=True)
        start_job(client, request, options)
