"""Defines `vastskyctl volume delete`, for volumes and snapshots."""

from collections.abc import Mapping

import click

from vastskyd.cli.batch import Batch
from vastskyd.cli.commands.volume.arguments import (
    any_names_argument,
    ask_snapshot,
    ask_volume,
    covered_snapshots,
    followers_among,
    split_name,
)
from vastskyd.cli.commands.volume.group_deletion import named_groups, without_refused_groups
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.job_wait import check_request, start_jobs
from vastskyd.cli.options import RequestOptions, job_options, option, yes_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import print_json, summarize
from vastskyd.cli.validation import Changes, validate_names
from vastskyd.model.api import requests


@click.command()
@any_names_argument
@option("--when-unused", field=requests.DeleteVolume.when_unused, is_flag=True)
@yes_option
@job_options
def delete(names: tuple[str, ...], options: RequestOptions, when_unused: bool, yes: bool) -> None:
    """Delete volumes, including their data and snapshots.

    The volumes must be detached. NAME@SNAPSHOT deletes only that snapshot. A main volume is deleted
    only together with all its followers, or after them.

    \b
    Examples:
      vastskyctl volume delete data --yes
      vastskyctl volume delete data@monday

    With --json: Job; JobList for several volumes; Done for snapshots only.
    """
    delete_all(names, options, yes=yes, when_unused=when_unused)


def delete_all(
    names: tuple[str, ...],
    options: RequestOptions,
    *,
    yes: bool,
    when_unused: bool = False,
    alone: bool = False,
) -> None:
    """Deletes volumes and snapshots. Asks for confirmation after validating the requests."""
    changes: Changes = options.apply_each(
        {name: _request(name, when_unused=when_unused, alone=alone) for name in names}
    )
    confirmed = options.is_confirmed(yes)
    batch = Batch(tuple(changes))
    with connect() as client:
        validate_names(client, changes)
        followers = followers_among(client, names)
        first = (*covered_snapshots(client, tuple(n for n in names if "@" in n)), *followers)
        changes = {name: changes[name] for name in (*first, *changes)}
        groups = named_groups(client, names, followers)
        mains = {group.main for group in groups}
        if not confirmed:
            changes = without_refused_groups(client, changes, groups, batch, quietly=True)
            found = batch.each(changes, lambda name: _describe(client, name, changes[name], mains))
            _confirm(found)
            changes = {name: changes[name] for name in found}
        changes = without_refused_groups(client, changes, groups, batch, quietly=False)
        if options.dry_run:  # in which the main volumes would still have their followers
            changes = {name: each for name, each in changes.items() if name not in mains}
        else:
            changes = _delete_snapshots(client, changes, batch)
        if changes:
            start_jobs(client, changes, options, batch=batch)
            return
    batch.end("the others were deleted")
    if wants_json():
        print_json(requests.Done())


def _request(name: str, *, when_unused: bool, alone: bool) -> requests.ChangeRequest:
    volume, snapshot = split_name(name)
    if snapshot:
        return requests.DeleteSnapshot(volume=volume, snapshot=snapshot, alone=alone)
    return requests.DeleteVolume(volume=volume, when_unused=when_unused)


def _delete_snapshots(client: Client, changes: Changes, batch: Batch) -> Changes:
    """Deletes the snapshots, which needs no job, and returns the remaining volume requests."""
    snapshots = [name for name in changes if "@" in name]
    for name in batch.each(snapshots, lambda name: client.ask(changes[name], requests.Done)):
        if not wants_json():
            summarize(f"deleted snapshot {name}")
    return {name: each for name, each in changes.items() if name not in snapshots}


def _describe(client: Client, name: str, request: requests.ChangeRequest, mains: set[str]) -> str:
    """Validates the request, and returns a description of its target for the prompt."""
    if "@" in name:
        ask_snapshot(client, name)
        check_request(client, request)
        view = ask_volume(client, split_name(name)[0])
        followers = () if getattr(request, "alone", False) else view.followers
        return f"{name} (also of {', '.join(followers)})" if followers else name
    view = ask_volume(client, name)
    if name not in mains:
        check_request(client, request)
    parts = [f"its {view.service.kind} service"] if view.service else []
    if (count := len(view.snapshots)) and not getattr(request, "when_unused", False):
        parts.append(f"{count} snapshot{'s' * (count > 1)}")
    return f"{name} (with {' and '.join(parts)})" if parts else name


def _confirm(found: Mapping[str, str]) -> None:
    volumes = [text for name, text in found.items() if "@" not in name]
    snapshots = [text for name, text in found.items() if "@" in name]
    parts = []
    if volumes:
        several = len(volumes) > 1
        parts.append(
            f"volume{'s' * several} {', '.join(volumes)} and all"
            f" {'their' if several else 'its'} data"
        )
    if snapshots:
        parts.append(f"snapshot{'s' * (len(snapshots) > 1)} {', '.join(snapshots)}")
    if parts:
        click.confirm(f"Delete {', and '.join(parts)}?", abort=True)
