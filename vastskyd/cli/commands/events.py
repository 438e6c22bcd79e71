"""Defines `vastskyctl events`."""

import time
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import click
import msgspec

from vastskyd.cli.connect import Client, connect
from vastskyd.cli.options import Choice, duration_s, json_option, option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import cell, format_time, heading, paint, print_json, say
from vastskyd.cli.output.wrap import width
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.events import Event, Severity
from vastskyd.model.errors import UnreachableError

INTERVAL_S = 1.0
BATCH = 1000
_TIME_WIDTH = len("2026-01-31 23:59:59")  # fixed, because later lines are not known yet


def _since_s(ctx: click.Context, param: click.Parameter, value: str | None) -> float:
    with suppress(ValueError, OverflowError):
        return 0.0 if value is None else datetime.fromisoformat(value).timestamp()
    if (days := {"today": 0, "yesterday": 1}.get(str(value).lower())) is not None:
        return datetime.fromordinal(datetime.now().toordinal() - days).timestamp()
    try:
        return time.time() - duration_s(ctx, param, str(value).removesuffix(" ago"))
    except click.BadParameter as error:
        raise click.BadParameter(f"{error.message}; or today, yesterday or a date") from None


@click.command()
@option("--since", metavar="TIME", callback=_since_s,
        help="List only events since this time, such as 2h or `2026-12-24 18:00`.")  # fmt: skip
@option("-f", "--follow", is_flag=True, help="Keep printing new events until Ctrl-C.")
@option("-n", "--lines", type=click.IntRange(0, BATCH), metavar="N",
        default_text="20, or all with --since", help="The number of past events.")  # fmt: skip
@option("--subject", "about", old_name="--about", field=requests.ListEvents.subject, default="",
        metavar="NAME")  # fmt: skip
@option("--severity", field=requests.ListEvents.severity, type=Choice(Severity), default="info")
@option("--exec", "program", metavar="PROGRAM",
        type=click.Path(exists=True, dir_okay=False, executable=True, path_type=Path),
        help="Run PROGRAM for each new event and lasting problem, until Ctrl-C.")  # fmt: skip
@option("--cursor-file", type=click.Path(dir_okay=False, path_type=Path), metavar="FILE",
        help="With --exec: keep the position in FILE, and resume from there.")  # fmt: skip
@option("--test", is_flag=True, help="With --exec: run PROGRAM once, for a test event.")
@json_option
def events(
    *,
    follow: bool,
    since: float,
    lines: int | None,
    about: str,
    severity: Severity,
    program: Path | None,
    cursor_file: Path | None,
    test: bool,
) -> None:
    """Print the cluster's recent events, oldest first.

    \b
    Examples:
      vastskyctl events --follow -n 5
      vastskyctl events --subject data --severity warning
      vastskyctl events --exec /etc/vastsky/notify --test

    With --json: EventList; one Event per line with --follow.
    \f
    vastskyd(8) lists the kinds of events, and describes PROGRAM under vastsky-notify.service.
    """
    lines = (BATCH if since else 20) if lines is None else lines
    if (program and (about or since)) or ((cursor_file or test) and not program):
        message = "--cursor-file and --test need --exec, which excludes --subject and --since"
        raise click.UsageError(message)
    if program:
        from vastskyd.cli.notify import Notifier  # noqa: PLC0415 - slow to load

        wanted = requests.ListEvents(severity=severity, limit=BATCH)
        notifier = Notifier(program, wanted, cursor_file)
        (notifier.test if test else notifier.run)()
        return
    with connect() as client:
        wanted = requests.ListEvents(subject=about, severity=severity)
        # At least one: --follow continues after its number.
        first = msgspec.structs.replace(wanted, limit=max(lines, 1))
        found = client.ask(first, views.EventList).events
        after = max((each.number for each in found), default=0)
        found = tuple(each for each in found[-lines:] if lines and each.time_s >= since)
        if wants_json() and not follow:
            print_json(views.EventList(events=found))
            return
        if not wants_json():
            say("  ".join(map(heading, ("TIME".ljust(_TIME_WIDTH), "SEVERITY", "MESSAGE"))))
        for event in found:
            _print(event)
        while follow:
            time.sleep(INTERVAL_S)
            newer = msgspec.structs.replace(wanted, after=after, limit=BATCH)
            for event in _ask(client, newer):
                after = max(after, event.number)
                _print(event)


def _ask(client: Client, request: requests.ListEvents) -> tuple[Event, ...]:
    try:
        return client.ask(request, views.EventList).events
    except UnreachableError:  # retried at the next poll
        return ()


def _print(event: Event) -> None:
    if wants_json():
        print_json(event, one_line=True)
        return
    blanks = " " * (len("SEVERITY") - len(event.severity))
    start = f"{format_time(event.time_s)}  {paint(event.severity)}{blanks}  "
    say(start + cell(event.message + (event.user and f" (by {event.user})")), hang=width(start))
