"""Defines `vastskyctl volume move`."""

import click

from vastskyd.cli.commands.volume.arguments import name_argument
from vastskyd.cli.completion import head_names
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import start_job
from vastskyd.cli.options import RequestOptions, job_options, not_empty
from vastskyd.model.api import requests
from vastskyd.model.ids import NodeId


@click.command()
@name_argument
@click.argument("head", callback=not_empty, shell_complete=head_names)
@job_options
def move(name: str, head: str, options: RequestOptions) -> None:
    """Make HEAD the head of a shared volume.

    The volume's users keep their devices. Their I/O waits during the move, and does not fail. No
    data is copied.

    \b
    Example:
      vastskyctl volume move vm17 head2

    With --json: Job.
    \f
    The move begins only while no write waits for a leg or for space. If the manager is lost during
    the move, I/O waits until a manager runs again.
    """
    request = requests.MoveVolume(volume=name, head=NodeId(head))
    with connect() as client:
        start_job(client, request, options)
