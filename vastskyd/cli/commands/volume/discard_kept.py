"""Defines `vastskyctl volume discard-kept`."""

import click

from vastskyd.cli.commands.volume.arguments import ask_volume, name_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import change_now, check_request
from vastskyd.cli.options import RequestOptions, change_options, yes_option
from vastskyd.model.api import requests


@click.command("discard-kept")
@name_argument
@yes_option
@change_options
def discard_kept(name: str, options: RequestOptions, yes: bool) -> None:
    """Wipe the replaced legs that a volume still keeps.

    A replaced leg is wiped automatically when its replacement is in sync, and its segment has no
    lost blocks. Until then it may have the only readable copy of a block, so discard it only if you
    need its space or its disk. `vastskyctl volume show NAME` lists it as `kept`.

    A segment with lost blocks also gives up its stale legs on nodes that were declared failed.

    \b
    Example:
      vastskyctl volume discard-kept data

    With --json: VolumeView.
    """
    request = requests.DiscardKeptLegs(volume=name)
    confirmed = options.is_confirmed(yes)
    with connect() as client:
        if not confirmed:
            check_request(client, request)
            lost = ask_volume(client, name).lost_ranges
            risk = ", which may have the last copy of its lost blocks" if lost else ""
            click.confirm(f"Wipe the kept legs of volume {name}{risk}?", abort=True)
        text = f"volume {name} keeps no replaced legs"
        change_now(client, request, options, text, view=lambda: ask_volume(client, name))
