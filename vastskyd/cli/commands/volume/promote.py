"""Defines `vastskyctl volume promote`."""

import click

from vastskyd.cli.commands.volume.arguments import names_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import start_jobs
from vastskyd.cli.options import RequestOptions, job_options, option
from vastskyd.model.api import requests


@click.command()
@names_argument
@option("--force", field=requests.PromoteVolume.force, is_flag=True)
@job_options
def promote(
    names: tuple[str, ...], force: bool, options: RequestOptions, no_wait: bool, as_json: bool
) -> None:
    """Turn standby volumes into ordinary volumes.

    Each volume equals the last backup that it has completely received, and is never updated again.
    If the target is still reachable, run `backup update` first. The original is not stopped.

    \b
    Example:
      vastskyctl volume promote data

    With --json: Job; JobList for several volumes.
    """
    changes = {name: requests.PromoteVolume(volume=name, force=force) for name in names}
    with connect() as client:
        start_jobs(client, options.apply_each(changes), as_json=as_json, no_wait=no_wait)
