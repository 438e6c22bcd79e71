"""Defines `vastskyctl cluster rebalance`."""

import click

from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import start_job
from vastskyd.cli.options import RequestOptions, job_options
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import print_json, say
from vastskyd.model.api import requests, views


@click.command()
@job_options
def rebalance(options: RequestOptions) -> None:
    """Move data from full disks to empty ones.

    Run this after adding disks. It also moves legs back into the class of their volume, and into
    separate racks. Volumes stay online and fully redundant, and the job can be cancelled at any
    time. With --dry-run, show how much would move.

    \b
    Examples:
      vastskyctl cluster rebalance --dry-run
      vastskyctl cluster rebalance --no-wait

    With --json: Job; RebalancePlan with --dry-run.
    \f
    Legs move between disks of the same class and sector size whose fill levels differ by more than
    ten percentage points. Local copies stay on their hosts, and volumes with a single copy are left
    out.
    """
    with connect() as client:
        if not options.dry_run:
            start_job(client, requests.Rebalance(), options)
            return
        plan = client.ask(requests.PlanRebalance(), views.RebalancePlan)
    if wants_json():
        print_json(plan)
        return
    for line in (f"dry run: {plan.message}", *plan.notes):
        say(line)
