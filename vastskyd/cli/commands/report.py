"""Defines `vastskyctl report`."""

import os
import time
from pathlib import Path

import click

from vastskyd.cli.new_file import new_file
from vastskyd.cli.options import json_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import print_result, say
from vastskyd.model.api.views import ReportView
from vastskyd.model.errors import DeviceError


@click.command()
@click.argument("target", metavar="[FILE|DIRECTORY|-]", default=".", type=click.Path())
@json_option
def report(target: str) -> None:
    """Write an archive for a bug report, without secrets.

    It has the cluster's state, and this host's configuration, logs and devices. Run it as root on
    the manager and on each affected host. It also works while vastskyd is stopped. The default is a
    timestamped file in the current directory.

    \b
    Examples:
      vastskyctl report
      ssh store1 vastskyctl report - > store1.tar.gz

    With --json: ReportView.
    """
    from vastskyd.cli.report import write_report  # noqa: PLC0415 - slow to load

    if target == "-" and (wants_json() or os.isatty(1)):
        raise click.UsageError("with -, redirect the output to a file, and omit --json")
    name = f"vastsky-report-{os.uname().nodename}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}"
    file = str(Path(target, f"{name}.tar.gz")) if Path(target).is_dir() else target
    try:
        with new_file(file) as output:
            missing = write_report(output, name)
    except OSError as error:
        hint = "name another file or directory"
        raise DeviceError(f"cannot write {file}: {error.strerror}", hint=hint) from error
    for each in missing:
        say(f"warning: not collected: {each}", err=True)
    text = f"wrote {file}; it has names and addresses, so read it before sharing it"
    print_result(ReportView(file=file, missing=missing), text, err=True)
