"""Defines `vastskyctl backup schedule`."""

import os
import re
from collections.abc import Callable, Mapping
from typing import Any

import click
import msgspec

from vastskyd.cli.commands.backup.arguments import (
    label_option,
    selected,
    to_option,
    volumes_argument,
)
from vastskyd.cli.commands.volume.arguments import ask_volume, followers_among
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.job_wait import print_accepted, send_settings
from vastskyd.cli.options import DURATION, RequestOptions, change_options, option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.backup import describe_schedule
from vastskyd.cli.output.text import format_time, print_json, summarize
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.backups import KEEP_MEMBERS
from vastskyd.model.errors import InvalidError

LOCAL_TIME = "/etc/localtime"
_SETTINGS = ("every_s", "at", "time_zone", *KEEP_MEMBERS)
_KEEP_MAX = 10_000


def keep_options[F: Callable[..., Any]](command: F) -> F:
    for name in reversed(KEEP_MEMBERS):
        command = option(
            f"--{name.replace('_', '-')}", field=getattr(requests.SetBackupSchedule, name),
            type=click.IntRange(0, _KEEP_MAX), metavar="N",
        )(command)  # fmt: skip
    return command


def _time_of_day(ctx: click.Context, param: click.Parameter, value: str | None) -> str | None:
    """Click callback that converts "Sun 2pm" to "Sun 14:00"."""
    match = re.fullmatch(r"(?i)(.* )?(0?[1-9]|1[0-2])(:\d\d)? ?([ap])\.?m\.?", value or "")
    if match is None:
        return value
    hour = int(match[2]) % 12 + 12 * (match[4] in "pP")
    return f"{match[1] or ''}{hour:02}{match[3] or ':00'}"


@click.command()
@volumes_argument(required=False)
@label_option
@to_option
@option("--every", "every_s", **DURATION,
        help="The interval between backups, such as 6h or 1d; at least 5m.")  # fmt: skip
@option("--at", field=requests.SetBackupSchedule.at, metavar="'[DAY] HH:MM'", callback=_time_of_day)
@option("--time-zone", metavar="ZONE", help="The time zone of --at, such as Europe/Berlin.",
        default_text="this host's")  # fmt: skip
@keep_options
@option("--full-every", "full_every_s", field=requests.SetBackupSchedule.full_every_s, **DURATION)
@option("--off", is_flag=True,
        help="Remove the schedule, clear the last result and free the base snapshot.")  # fmt: skip
@change_options
def schedule(
    volumes: tuple[str, ...],
    labels: tuple[str, ...],
    target: str | None,
    off: bool,
    options: RequestOptions,
    **settings: float | str | None,
) -> None:
    """Back up volumes or object stores regularly, and delete old backups.

    A volume can have one schedule for each target. For an existing schedule, only the given
    settings change. A scheduled backup is kept if any of the keep options selects it, and all are
    kept if none is set. Days and months are counted in UTC. Backups from `backup create` are never
    deleted automatically.

    \b
    Examples:
      vastskyctl backup schedule data --every 1d --at 02:00 --keep-daily 7
      vastskyctl backup schedule data --to cloud --every 6h --keep-last 8
      vastskyctl backup schedule data --to cloud --off
      vastskyctl backup schedule --label db --every 7d --at 'Sun 02:00'

    With --json: VolumeView; VolumeList for several volumes, a store or a label.
    """
    given: dict[str, Any] = {name: each for name, each in settings.items() if each is not None}
    if given.get("full_every_s") == 0:
        raise click.UsageError("--full-every takes 5m to 366d")
    if off and given:
        raise click.UsageError("--off cannot be combined with settings")
    if not (off or given):
        raise click.UsageError("use --every to set a schedule; `backup status` shows schedules")
    with connect() as client:
        changes = {
            name: requests.SetBackupSchedule(volume=name, target=target or "", every_s=0.0)
            for name in selected(client, volumes, labels)
        }
        if not off and given.get("every_s") != 0:
            changes = {name: _with_settings(client, each, given) for name, each in changes.items()}
        _send(client, options.apply_each(changes), dry_run=options.dry_run)
        if options.dry_run:
            print_accepted()
            return
        found = tuple(ask_volume(client, name) for name in changes)
    if wants_json():
        print_json(views.VolumeList(volumes=found) if labels or found[1:] else found[0])
        return
    for view, request in zip(found, changes.values(), strict=True):
        _report(view, request)


def _send(
    client: Client, changes: Mapping[str, requests.SetBackupSchedule], *, dry_run: bool
) -> None:
    """A follower accepts `--off` only after its main volume, so it cannot be validated before."""
    ending = tuple(name for name, each in changes.items() if not each.every_s)
    later = followers_among(client, ending)
    send_settings(client, {name: each for name, each in changes.items() if name not in later})
    if not dry_run:
        send_settings(client, {name: changes[name] for name in later})


def _with_settings(
    client: Client, request: requests.SetBackupSchedule, given: dict[str, Any]
) -> requests.SetBackupSchedule:
    """Returns the request with the given settings, and the current values of the others."""
    current = _status(ask_volume(client, request.volume), request.target)
    settings = {name: getattr(current, name) for name in _SETTINGS} | given
    if not settings["every_s"]:
        raise InvalidError(
            f"volume {request.volume} has no backup schedule to change",
            hint="add --every, or select one of several schedules with --to",
        )
    if not settings["at"]:
        settings["time_zone"] = given.get("time_zone", "")
    elif not current.at and "time_zone" not in given:
        settings["time_zone"] = local_time_zone()
    return msgspec.structs.replace(request, **settings)


def _status(view: views.VolumeView, target: str) -> views.BackupStatus:
    """Returns the status for the target, or for the volume's only target; or an empty one."""
    found = [each for each in view.backups if target in ("", each.target)]
    return found[0] if len(found) == 1 else views.BackupStatus(target=target)


def local_time_zone() -> str:
    """Returns the name of the time zone in which this command shows times; empty for UTC."""
    name = os.environ.get("TZ", LOCAL_TIME).removeprefix(":")
    if name.startswith("/"):
        if not os.path.exists(name):
            return ""
        _, found, name = os.path.realpath(name).partition("/zoneinfo/")
        if not found:
            raise InvalidError("this host's time zone has no name", hint="use --time-zone")
    return "" if name in ("UTC", "Etc/UTC") else name.removeprefix("posix/")


def _report(view: views.VolumeView, request: requests.SetBackupSchedule) -> None:
    status = _status(view, request.target)
    if not status.every_s:
        target = f" for {request.target}" if request.target else ""
        summarize(
            f"volume {view.name} has no backup schedule{target}; its backups were not deleted"
        )
        return
    summarize(f"volume {view.name} is backed up to {status.target} {describe_schedule(status)}")
    summarize("a backup is running" if status.job else f"next backup: {format_time(status.next_s)}")
