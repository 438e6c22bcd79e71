"""Defines `vastskyctl objects spread`."""

from datetime import datetime

import click

from vastskyd.cli.commands.objects.common import change_store, store_argument
from vastskyd.cli.connect import connect
from vastskyd.cli.options import RequestOptions, job_options, not_empty, option
from vastskyd.cli.output.objects import spread_properties
from vastskyd.cli.output.text import print_properties, say
from vastskyd.model.api import requests

_TIME_MAX_S = 2**33


def _time_s(ctx: click.Context, param: click.Parameter, text: str | None) -> float:
    if text is None:
        return 0.0
    try:
        time_s = int(text) if text.isdigit() else int(datetime.fromisoformat(text).timestamp())
    except (ValueError, OverflowError):
        time_s = 0
    if not 0 < time_s < _TIME_MAX_S:
        raise click.BadParameter(
            "use Unix seconds, or a date such as 2026-12-24T18:00Z", ctx, param
        )
    return float(time_s)


@click.command()
@store_argument
@option("--bucket", field=requests.SetStoreSpread.bucket, metavar="BUCKET", callback=not_empty)
@option("--allow", "networks", field=requests.SetStoreSpread.networks, multiple=True,
        metavar="NETWORK")  # fmt: skip
@option("--read-only", field=requests.SetStoreSpread.read_only, is_flag=True)
@option("--at-time", field=requests.SetStoreSpread.at_time_s, metavar="DATE", callback=_time_s)
@option("--at-name", field=requests.SetStoreSpread.at_name, metavar="NAME", callback=not_empty)
@option("--off", is_flag=True, help="Turn the API off. The bucket stays.")
@job_options
def spread(
    store: str,
    bucket: str | None,
    networks: tuple[str, ...],
    read_only: bool,
    at_time: float,
    at_name: str | None,
    off: bool,
    options: RequestOptions,
) -> None:
    """Serve a bucket through the SpreadOSD API.

    The API has no authentication or encryption: every client in the allowed networks can read and
    change the bucket. Each call replaces all of these settings, and restarts the gateways. DATE is
    in Unix seconds, or a time such as 2026-12-24T18:00Z.

    \b
    Examples:
      vastskyctl objects spread media --bucket photos --allow 192.0.2.0/24
      vastskyctl objects spread media --off

    With --json: StoreView; Job with --no-wait.
    """
    if off and (bucket or networks or read_only or at_time or at_name):
        raise click.UsageError("--off cannot be combined with other settings")
    if not off and not (bucket and networks):
        raise click.UsageError("use --bucket BUCKET and --allow NETWORK, or --off")
    if at_time and at_name:
        raise click.UsageError("use either --at-time or --at-name")
    request = requests.SetStoreSpread(
        store=store, bucket=bucket or "", networks=networks, read_only=read_only, at_time_s=at_time,
        at_name=at_name or "",
    )  # fmt: skip
    with connect() as client:
        found = change_store(client, store, request, options)
    if found is not None and found.spread is None:
        say(f"the SpreadOSD API of object store {found.name} is off")
    elif found is not None:
        print_properties(*spread_properties(found.spread))
