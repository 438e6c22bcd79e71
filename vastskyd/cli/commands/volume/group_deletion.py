"""Keeps `vastskyctl volume delete` from deleting a part of a group that was named as a whole."""

from collections.abc import Mapping
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from vastskyd.cli.batch import Batch
from vastskyd.cli.commands.volume.arguments import ask_volume
from vastskyd.cli.connect import Client
from vastskyd.cli.validation import Changes
from vastskyd.model.api import requests, views
from vastskyd.model.errors import ConflictError, DeniedError


class NamedGroup(NamedTuple):
    """`main` and `followers` are arguments of the command, and so may be ids."""

    main: str
    followers: tuple[str, ...]
    view: views.VolumeView
    is_whole: bool


def named_groups(
    client: Client, names: tuple[str, ...], followers: Mapping[str, views.VolumeView]
) -> list[NamedGroup]:
    groups = []
    for main in sorted({each.follows for each in followers.values()}):
        view = ask_volume(client, main)
        own = {name: each.name for name, each in followers.items() if each.follows == main}
        is_whole = set(own.values()).issuperset(view.followers)
        groups.append(NamedGroup(main if main in names else view.id, tuple(own), view, is_whole))
    return groups


def without_refused_groups(
    client: Client, changes: Changes, groups: list[NamedGroup], batch: Batch, *, quietly: bool
) -> Changes:
    """Leaves out and reports each group of which a member cannot be deleted. `quietly` skips the
    checks for which polkit would prompt for a password."""
    kept: set[str] = set()
    for group in groups:
        members = (group.main, *group.followers)
        left = [name for name in members if name in changes]
        accepted = batch.each(left, partial(_check, client, changes, group, quietly=quietly))
        if len(accepted) < len(members):
            batch.each(accepted, _refuse)
            kept.update(members)
    return {name: each for name, each in changes.items() if name not in kept}


def _check(
    client: Client, changes: Changes, group: NamedGroup, name: str, *, quietly: bool
) -> None:
    try:
        client.ask(replace(changes[name], dry_run=True), requests.Done, quietly=quietly)
    except DeniedError:
        if not quietly:
            raise
    except ConflictError as error:
        # The manager checks this last. Other conflicts have the same code.
        is_followed = error.message.startswith(f"volume {group.view.name} is followed by ")
        if not (is_followed and group.is_whole):
            raise


def _refuse(name: str) -> None:
    raise ConflictError(f"volume {name} is kept, because its group cannot be deleted as a whole")
