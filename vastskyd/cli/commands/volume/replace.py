"""Defines `vastskyctl volume replace`."""

import click

from vastskyd.cli.commands.volume.arguments import ask_volume, name_argument
from vastskyd.cli.completion import volume_names
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import change_now
from vastskyd.cli.options import RequestOptions, change_options, not_empty
from vastskyd.cli.output.volume import announce_new_id
from vastskyd.model.api import requests


@click.command()
@name_argument
@click.argument("new", callback=not_empty, shell_complete=volume_names)
@change_options
def replace(name: str, new: str, options: RequestOptions) -> None:
    """Put the volume NEW, such as a restored backup, in a volume's place.

    NEW takes over the name, settings, services, schedules and backups, and standby volumes follow
    it. The former volume remains as replaced-ID, with its data and snapshots. Both must be
    detached.

    \b
    Example:
      vastskyctl volume replace data restored

    With --json: VolumeView.
    """
    request = requests.ReplaceVolume(volume=name, replacement=new)
    with connect() as client:
        old = ask_volume(client, name)
        text = f"volume {new} is now {old.name}; the former one remains as replaced-{old.id}"
        change_now(client, request, options, text, view=lambda: ask_volume(client, old.name))
    announce_new_id(old)
