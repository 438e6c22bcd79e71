"""Defines `vastskyctl volume salvage`."""

import click
from msgspec.structs import replace

from vastskyd.cli.commands.disk_args import disks
from vastskyd.cli.commands.volume.arguments import name_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import start_job
from vastskyd.cli.notices import warn
from vastskyd.cli.options import RequestOptions, job_options, option, yes_option
from vastskyd.cli.outcome import outcome
from vastskyd.model.api import requests


@click.command("salvage")
@name_argument
@option("--from", "source", field=requests.SalvageVolume.source, default="", metavar="NODE:DISK")
@yes_option
@job_options
def salvage(name: str, source: str, options: RequestOptions, yes: bool) -> None:
    """Copy a volume's lost blocks from a kept replica.

    Only unreadable blocks are overwritten, including those at which a rebuild has stopped. The
    volume may be in use or detached. A kept replica lacks recent writes, so the command first says
    since when, and asks for confirmation. Verify the data afterwards. The command fails if blocks
    remain lost. Volumes with parity are not supported.

    \b
    Examples:
      vastskyctl volume salvage data
      vastskyctl volume salvage data --from host2:/dev/sdb

    With --json: Job.
    """
    outcome().always_warns = True  # no release has run it silently
    confirmed = options.is_confirmed(yes)
    with connect() as client:
        request = requests.SalvageVolume(volume=name, source=source and disks(client, [source])[0])
        if not confirmed:
            plan = client.ask(replace(options.apply(request), dry_run=True), requests.Done)
            for each in plan.warnings:
                warn(each)
            if plan.changed:
                click.confirm(f"Overwrite the lost blocks of volume {name}?", abort=True)
        start_job(client, request, options)
