"""Defines `vastskyctl top`."""

import time
from typing import TYPE_CHECKING

import click

from vastskyd.cli.connect import Client, connect
from vastskyd.cli.options import Choice, json_option, option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.load import ask_load
from vastskyd.cli.output.text import has_screen, print_json
from vastskyd.model.api import requests, views
from vastskyd.model.errors import UnreachableError
from vastskyd.model.times import format_duration

if TYPE_CHECKING:
    from vastskyd.cli.output.dashboard import Sample

PAUSE_S = 1.0  # measuring the load takes another second
EVENTS = 50  # more than a screen shows


@click.command()
@option("--sort", field=requests.ShowLoad.sort, type=Choice(requests.LoadOrder), default="iops")
@json_option
def top(sort: requests.LoadOrder) -> None:
    """Show a live overview of volumes, jobs, nodes, disks and events, with their I/O load.

    The screen is refreshed every two seconds until Ctrl-C. Each table lists the rows that need
    attention first, and then the busiest; on a small screen, the other rows are hidden. A node
    shows the load of its volumes and of its disks. `?` is a load that could not be measured.
    --json prints one measurement of the load, and needs no terminal.

    \b
    Example:
      vastskyctl top --sort latency

    With --json: ClusterLoad.
    """
    if not (wants_json() or has_screen()):
        raise click.UsageError("top needs a terminal; without one use `vastskyctl status --watch`")
    with connect() as client:
        if wants_json():
            print_json(ask_load(client, sort))
        else:
            _run(client, sort)


def _run(client: Client, sort: requests.LoadOrder) -> None:
    from rich.console import Console  # noqa: PLC0415 - rich is slow to load
    from rich.live import Live  # noqa: PLC0415

    from vastskyd.cli.output.dashboard import Rates, page  # noqa: PLC0415

    rates = Rates()
    newest = _ask(client, sort)
    console = Console()
    with Live(console=console, screen=True, auto_refresh=False) as live:
        note = ""
        while True:
            rates.add(newest)
            drawn = page(newest, rates, columns=console.width, height=console.height, note=note)
            live.update(drawn, refresh=True)
            time.sleep(PAUSE_S)
            try:
                newest, note = _ask(client, sort), ""
            except UnreachableError as error:
                age = format_duration(time.monotonic() - newest.time_s)
                note = f"{error.message}; last updated {age} ago"


def _ask(client: Client, sort: requests.LoadOrder) -> "Sample":
    from vastskyd.cli.output.dashboard import Sample  # noqa: PLC0415

    return Sample(
        load=ask_load(client, sort),
        time_s=time.monotonic(),
        status=client.ask(requests.ShowStatus(), views.ClusterStatus),
        nodes=client.ask(requests.ListNodes(), views.NodeList).nodes,
        disks=client.ask(requests.ListDisks(), views.DiskList).disks,
        volumes=client.ask(requests.ListVolumes(brief=True), views.VolumeList).volumes,
        jobs=client.ask(requests.ListJobs(running=True), views.JobList).jobs,
        events=client.ask(requests.ListEvents(limit=EVENTS), views.EventList).events,
    )
