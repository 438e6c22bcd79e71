"""Writes the commands in a backup, which give a restored volume its original's settings."""

import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from vastskyd.manager.derived.configuration import services, volumes
from vastskyd.manager.derived.configuration.lines import PROGRAM, change, command, comment
from vastskyd.manager.derived.configuration.stores import store_lines
from vastskyd.manager.rules.attachment.homes import home_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.members import followers_of, main_of
from vastskyd.model.cluster.backups import bounded_commands
from vastskyd.model.cluster.records import Volume

_PATHS: Final = (
    "backup schedule", "share adopt", "share set", "share user add", "volume attach",
    "volume serve", "volume set",
)  # fmt: skip
"""The commands that a backup may contain. The first argument of each is the volume."""


def stored_commands(context: PlanningContext, volume: Volume) -> tuple[str, ...]:
    return bounded_commands(_commands(context, volume)) if volumes.is_configured(volume) else ()


def _commands(context: PlanningContext, volume: Volume) -> Iterator[str]:
    records = context.records
    serving, options = volume.serving, volumes.settings(records, volume)
    if volume.store is not None:  # only `objects adopt` can restore a store, from all its volumes
        yield from map(comment, store_lines(context, volume, volume.store))
    if serving is not None and serving.store is not None:
        return
    del options["for_guest"]  # the restore sets it
    yield from change("volume set", volume.name, volumes.take(options, "disk_class", "cache"))
    if serving is not None and serving.share is not None:
        yield from services.share(context, volume, serving, options, is_new=False)
        yield from volumes.changes(volume, options)
        return
    is_main = main_of(records, volume) is None
    if is_main:
        options |= volumes.without_failover([volume, *followers_of(records, volume)])
    yield from services.service(volume, is_new=False)
    yield from volumes.changes(volume, options)
    if is_main and (home := home_of(context, volume)):
        yield command("volume attach", volume.name, home)


def restored_commands(stored: Iterable[str], name: str) -> tuple[str, ...]:
    """Returns the stored commands for the volume `name`.

    They come from a backup target, and users paste them into a shell. So each word is quoted again,
    and whatever is not a setting of this volume becomes a comment.
    """
    return bounded_commands(_for_volume(line, name) for line in stored)


def _for_volume(line: str, name: str) -> str:
    for path in _PATHS:
        start = f"{PROGRAM} {path} "
        if line.startswith(start) and line.isprintable():
            with suppress(ValueError):  # an open quotation, or no argument
                original, *others = shlex.split(line.removeprefix(start))
                if not original.startswith("-"):
                    return start + shlex.join((name, *others))
    return comment(line.removeprefix("# "))
