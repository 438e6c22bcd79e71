"""Defines `vastskyctl cluster config`."""

import click

from vastskyd.cli.connect import connect
from vastskyd.cli.options import json_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import print_json, print_script
from vastskyd.model.api import requests, views


@click.command()
@json_option
def config() -> None:
    """Print the cluster's configuration as a shell script.

    The script consists of vastskyctl commands. It builds the same volumes, services, shares, object
    stores, schedules and policies on new hosts, without their data. It deletes nothing, and a
    second run changes nothing. It contains no secrets, and names the files that must provide them.

    \b
    Examples:
      vastskyctl cluster config > site.sh
      vastskyctl cluster config | diff site.sh -

    With --json: Configuration.
    \f
    Comments name what each host needs first. The volumes of Kubernetes and Proxmox VE are omitted,
    and so are snapshots, and the attachments of volumes that are not served.
    """
    with connect() as client:
        request = requests.ShowConfiguration(limit=requests.PAGE_MAX)
        found = client.ask(request, views.Configuration)
    if wants_json():
        print_json(found)
    else:
        print_script(found.lines)
