"""Defines `vastskyctl volume rename` and `volume replace`."""

import os
import time
from contextlib import suppress
from functools import cache

import click

from vastskyd.cli.commands.volume.arguments import ask_volume, name_argument
from vastskyd.cli.completion import volume_names
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.job_wait import change_now
from vastskyd.cli.notices import note, warn
from vastskyd.cli.options import RequestOptions, change_options, not_empty
from vastskyd.cli.output.text import say
from vastskyd.cli.output.volume import announce_new_id
from vastskyd.cli.simulation import is_simulated
from vastskyd.model.api import requests
from vastskyd.model.api.views import VolumeView
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import VastskyError

_DEVICE_S = 10.0
_PAUSE_S = 0.05


@click.command()
@name_argument
@click.argument("new", callback=not_empty)
@change_options
def rename(name: str, new: str, options: RequestOptions) -> None:
    """Rename a volume online.

    The device becomes /dev/vastsky/NEW, so update /etc/fstab and other references to the old name.
    /dev/vastsky/by-id/ID does not change.

    \b
    Example:
      vastskyctl volume rename data archive

    With --json: VolumeView.
    """
    request = requests.RenameVolume(volume=name, name=new)
    was_here = not is_simulated() and os.path.exists(volume_device(name))
    with connect() as client:
        text = f"renamed volume {name} to {new}"
        renamed = cache(lambda: _wait_for_head(client, new))
        change_now(client, request, options, text, view=renamed)
        with suppress(VastskyError):  # the volume is renamed all the same
            if not options.dry_run and (owners := _schedule_owners(client, renamed())):
                say(
                    f"its backup schedule follows it, and also expires the backups {name}@TIME; to"
                    f" keep them: `vastskyctl backup schedule {' '.join(owners)} --off`", err=True,
                )  # fmt: skip
    if was_here and not options.dry_run:
        _wait_for_device(new)


def _wait_for_head(client: Client, name: str) -> VolumeView:
    """Returns the volume once its former name is free for another device."""
    for _ in range(round(_DEVICE_S / _PAUSE_S)):
        try:
            view = ask_volume(client, name)
        except VastskyError:
            _warn_of_former_name(name)
            raise
        if view.device and view.health == "unknown":  # without a report, the view has the new name
            break
        if view.device in ("", volume_device(view.name)):
            return view
        time.sleep(_PAUSE_S)
    _warn_of_former_name(name, view)
    return view


def _warn_of_former_name(name: str, view: VolumeView | None = None) -> None:
    state, end = "may still have the former name", "the new one, and a known health"
    if view and view.device != volume_device(view.name):
        state, end = f"on {view.head} is still {view.device}", "the new one"
    warn(
        f"its device {state}; do not reuse that name until `vastskyctl volume show {name}` shows"
        f" {end}",
        important=True,
    )


def _schedule_owners(client: Client, view: VolumeView) -> list[str]:
    """Returns the volumes whose backup schedules cover this one: itself, or its main volume."""
    targets = {each.target for each in view.backups if each.every_s}
    of_main = ask_volume(client, view.follows).backups if targets and view.follows else ()
    covered = targets & {each.target for each in of_main if each.every_s}
    owners = ((view.follows, covered), (view.name, targets - covered))
    return [each for each, own in owners if own]


def _wait_for_device(name: str) -> None:
    """Waits until udev has created the new link on this host."""
    deadline_s = time.monotonic() + _DEVICE_S
    while not os.path.exists(volume_device(name)) and time.monotonic() < deadline_s:
        time.sleep(_PAUSE_S)


@click.command()
@name_argument
@click.argument("new", callback=not_empty, shell_complete=volume_names)
@change_options
def replace(name: str, new: str, options: RequestOptions) -> None:
    """Put the volume NEW, such as a restored backup, in a volume's place.

    NEW takes over the name, settings, services, group, schedules and backups, and standby volumes
    follow it. The former volume remains as replaced-ID, with its data and snapshots. Both must be
    detached. NEW keeps its own size, layout, copies and provisioning, and loses its own schedules,
    labels and standby heads. --dry-run lists the differences. If NEW has followers, as a
    restored group has, they replace those of the volume.

    \b
    Example:
      vastskyctl volume replace data restored

    With --json: VolumeView.
    """
    request = requests.ReplaceVolume(volume=name, replacement=new)
    with connect() as client:
        old = ask_volume(client, name)
        text = f"volume {new} is now {old.name}; the former one remains as replaced-{old.id}"
        if old.followers and ask_volume(client, new).followers:
            former = (
                f"{n} (remains as replaced-{ask_volume(client, n).id})" for n in old.followers
            )
            text += f"; also replaced: {', '.join(former)}"
        change_now(client, request, options, text, view=lambda: ask_volume(client, old.name))
        needs_protection = not (options.dry_run or ask_volume(client, old.name).protected)
    announce_new_id(old)
    if needs_protection:
        note(f"to protect it: `vastskyctl volume set {old.name} --protect`")
