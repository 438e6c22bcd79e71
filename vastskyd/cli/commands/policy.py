"""Defines the commands of `vastskyctl policy`."""

from typing import Any

import click

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.backup.arguments import to_option
from vastskyd.cli.commands.backup.schedule import keep_options, local_time_zone
from vastskyd.cli.commands.share.common import standby_heads
from vastskyd.cli.completion import policy_names, standby_names
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import change_now
from vastskyd.cli.notices import warn
from vastskyd.cli.options import DURATION, RequestOptions, change_options, option
from vastskyd.cli.output.backup import describe_schedule
from vastskyd.cli.output.table import Column, print_table
from vastskyd.cli.output.watch import print_query, watch_options
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.cluster.pools import SNAPSHOTS_MAX
from vastskyd.model.times import format_interval


@group
def policy() -> None:
    """Give new volumes schedules, standby heads and protection."""


@policy.command()
@click.argument("name")
@option("--label", "labels", field=VolumePolicy.labels, multiple=True, metavar="LABEL",
        selects=True)  # fmt: skip
@option("--snapshot-every", "snapshot_every_s", field=VolumePolicy.snapshot_every_s, **DURATION)
@option("--keep", "snapshot_keep", field=VolumePolicy.snapshot_keep, metavar="N",
        type=click.IntRange(1, SNAPSHOTS_MAX // 2))  # fmt: skip
@option("--backup-every", "backup_every_s", field=VolumePolicy.backup_every_s, **DURATION)
@to_option
@option("--at", field=VolumePolicy.at, metavar="'[DAY] HH:MM'")
@option("--time-zone", field=VolumePolicy.time_zone, metavar="ZONE", default_text="this host's")
@keep_options
@option("--standby", field=VolumePolicy.standby, multiple=True, metavar="HEAD",
        shell_complete=standby_names)  # fmt: skip
@option("--no-standby", is_flag=True, help="Do not fail over.")
@option("--protect/--no-protect", "protected", field=VolumePolicy.protected, default=None)
@option("--replace", field=requests.CreatePolicy.replace, is_flag=True)
@change_options
def create(replace: bool, options: RequestOptions, **settings: Any) -> None:
    """Create a policy for new volumes, clones and restores.

    Each setting comes from the volume's own options, or else from the matching policy with the most
    labels, and then the first name. Volumes with the label no-policy match none.

    \b
    Example:
      vastskyctl policy create prod --label env=prod --backup-every 1d --protect

    With --json: Done.
    """
    if settings["snapshot_keep"] and not settings["snapshot_every_s"]:
        warn("--keep has no effect without --snapshot-every")
    settings["standby"] = standby_heads(settings["standby"], settings.pop("no_standby"))
    if settings["at"] and settings["time_zone"] is None:
        settings["time_zone"] = local_time_zone()
    new = VolumePolicy(**{name: each for name, each in settings.items() if each is not None})
    request = requests.CreatePolicy(policy=new, replace=replace)
    with connect() as client:
        change_now(client, request, options, f"policy {new.name} applies to new volumes")


@policy.command("list")
@watch_options
def list_(watch: bool) -> None:
    """List the policies, in order of precedence.

    \b
    Example:
      vastskyctl policy list

    With --json: PolicyList.
    """
    print_query(requests.ListPolicies(), _show, watch=watch)


def _show(found: views.PolicyList) -> None:
    titles = ("NAME", "LABELS", "SNAPSHOTS", "BACKUPS", "STANDBY", "PROTECT")
    print_table([Column(each, least=12) for each in titles], [*map(_row, found.policies)])


def _row(each: VolumePolicy) -> tuple[str, ...]:
    snapshots_s, status = each.snapshot_every_s, views.BackupStatus(**each.backup_schedule())
    values = (
        snapshots_s and f"every {format_interval(snapshots_s)}, keeping {each.snapshot_keep}",
        each.backup_every_s and f"to {each.target} {describe_schedule(status)}",
        each.standby and ",".join(each.standby),
        each.protected and "yes",
    )
    return each.name, " ".join(each.labels), *("" if v is None else str(v or "no") for v in values)


@policy.command()
@click.argument("name", shell_complete=policy_names)
@change_options
def delete(name: str, options: RequestOptions) -> None:
    """Delete a policy. Existing volumes keep their settings.

    \b
    Example:
      vastskyctl policy delete prod

    With --json: Done.
    """
    with connect() as client:
        request = requests.DeletePolicy(name=name)
        change_now(client, request, options, f"deleted policy {name}")
