"""Defines `vastskyctl volume promote`."""

from typing import Any

import click

from vastskyd.cli.commands.volume.arguments import ask_volume, names_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import start_jobs
from vastskyd.cli.options import RequestOptions, job_options, option
from vastskyd.cli.outcome import excused
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError


@click.command()
@names_argument
@option("--force", field=requests.PromoteVolume.force, is_flag=True)
@option("--no-update", field=requests.PromoteVolume.no_update, is_flag=True)
@option("--if-standby", is_flag=True, help="Skip volumes that are not standby volumes.")
@job_options
def promote(
    names: tuple[str, ...], if_standby: bool, options: RequestOptions, **flags: Any
) -> None:
    """Turn standby volumes into ordinary volumes.

    Each volume is first updated to the latest backup, and is not promoted if that fails. If the
    target cannot be read, it is promoted with the backup that it has. The original is not stopped.

    \b
    Example:
      vastskyctl volume promote data

    With --json: Job; JobList for several volumes.
    """
    changes = {name: requests.PromoteVolume(volume=name, **flags) for name in names}
    with connect() as client:
        left = {
            name: request
            for name, request in options.apply_each(changes).items()
            if not if_standby or ask_volume(client, name).origin
        }
        if not left:
            raise excused(ConflictError(f"no standby volume among {', '.join(names)}"))
        start_jobs(client, left, options, always_list=len(changes) > 1)
