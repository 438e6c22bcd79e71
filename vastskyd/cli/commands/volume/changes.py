"""Defines `vastskyctl volume changes`, and the queries that export and import share with it."""

import click

from vastskyd.cli.commands.volume.arguments import (
    ask_volume,
    snapshot_argument,
    split_name,
    until_argument,
)
from vastskyd.cli.connect import Client, ask_local, connect
from vastskyd.cli.options import json_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.text import print_json, say
from vastskyd.model.api import requests, views
from vastskyd.model.errors import ConflictError

_COLUMNS = (Column("OFFSET"), Column("BYTES"))


@click.command()
@snapshot_argument
@until_argument
@json_option
def changes(name: str, until: str) -> None:
    """List the ranges that changed between two snapshots, or since a snapshot.

    Run this on the volume's head. Ranges are listed in ascending order, in bytes, with a
    granularity of 64 KiB or 256 KiB.

    \b
    Examples:
      vastskyctl volume changes data@monday data@tuesday
      vastskyctl volume changes data@monday data

    With --json: ChangeList.
    \f
    A range counts as changed if it was written, even with identical data. If there are more than
    65536 ranges, nearby ones are merged.
    """
    volume, since = split_name(name)
    other, snapshot = split_name(until)
    if other != volume:
        raise click.UsageError(f"{name} and {until} belong to different volumes")
    with connect() as client:
        volume_here(client, volume)
        found = ask_changes(client, volume, since, snapshot)
    if wants_json():
        print_json(found)
        return
    rows = [(str(each.offset_bytes), str(each.length_bytes)) for each in found.changes]
    print_table(_COLUMNS, rows)
    if not rows:
        say(f"no changes between {name} and {until}", err=True)


def volume_here(client: Client, name: str) -> views.VolumeView:
    """Returns the volume if it is attached to this host, or raises ConflictError."""
    view = ask_volume(client, name)
    here = ask_local(client).node
    if not view.head:
        raise ConflictError(
            f"volume {view.name} is not attached",
            hint=f"attach it first: `vastskyctl volume attach {view.name}`",
        )
    if view.head != here:
        raise ConflictError(
            f"volume {view.name} is attached to {view.head}, and can only be read there",
            hint=f"run the command on {view.head}",
        )
    return view


def ask_changes(client: Client, volume: str, since: str, snapshot: str) -> views.ChangeList:
    request = requests.ListChanges(volume=volume, since=since, snapshot=snapshot, limit=500)
    return client.ask(request, views.ChangeList)
