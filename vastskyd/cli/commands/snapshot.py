"""Defines the commands of `vastskyctl snapshot`."""

import click
import msgspec

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.volume.arguments import (
    ask_snapshot,
    ask_volume,
    complete_name,
    covered_snapshots,
    snapshot_argument,
    snapshots_argument,
    split_name,
)
from vastskyd.cli.commands.volume.delete import delete_all
from vastskyd.cli.completion import volume_names
from vastskyd.cli.connect import Client, connect
from vastskyd.cli.job_wait import check_request, print_accepted, start_job, start_jobs
from vastskyd.cli.options import (
    RequestOptions,
    change_options,
    job_options,
    not_empty,
    option,
    yes_option,
)
from vastskyd.cli.output.text import format_time, say
from vastskyd.cli.output.volume import print_snapshots
from vastskyd.cli.output.watch import print_answer, watch_options
from vastskyd.model.api import requests, views
from vastskyd.model.errors import NotFoundError


@group
def snapshot() -> None:
    """Create, list, delete and roll back to snapshots.

    A snapshot is named VOLUME@SNAPSHOT. `volume show`, `volume attach`, `volume clone` and
    `volume export` also accept such names, and `volume set` schedules snapshots.
    """


@snapshot.command()
@click.argument("names", nargs=-1, required=True, metavar="VOLUME[@SNAPSHOT]...",
                callback=complete_name, shell_complete=volume_names)  # fmt: skip
@click.option("--atomic", is_flag=True, help="Create all snapshots at one instant, or none.")
@option("--alone", field=requests.CreateSnapshot.alone, is_flag=True)
@job_options
def create(names: tuple[str, ...], atomic: bool, alone: bool, options: RequestOptions) -> None:
    """Create a snapshot of one or more volumes.

    The volumes may be in use. Without @SNAPSHOT, the snapshot is named after the current UTC time.
    A volume's first snapshot allocates an eighth of its size, at most 20 GiB, for later writes.
    The followers of a volume get their snapshots at the same instant.

    \b
    Examples:
      vastskyctl snapshot create data
      vastskyctl snapshot create data@monday mail@monday
      vastskyctl snapshot create --atomic db@monday log@monday

    With --json: Job; JobList for several volumes without --atomic.
    \f
    A file system mounted from the volume is frozen briefly, so it is consistent in the snapshot. A
    file system inside a virtual machine is only crash-consistent. With --atomic, the snapshots have
    the same name, and the attached volumes must have one head.

    The first allocation is at least about 50 MiB per copy, and grows automatically.
    """
    if atomic and alone:
        raise click.UsageError("--atomic cannot be combined with --alone")
    with connect() as client:
        if len(names) == 2 and "@" not in "".join(names):
            _require_volume(client, *names)
        if atomic:
            start_job(client, _group(names), options)
        else:
            create_all(client, names, options, alone=alone)


def _group(names: tuple[str, ...]) -> requests.CreateSnapshotGroup:
    volumes, snapshots = zip(*map(split_name, names), strict=True)
    if len(set(snapshots)) > 1:
        raise click.UsageError("with --atomic, give all snapshots the same name, or none")
    return requests.CreateSnapshotGroup(volumes=volumes, snapshot=snapshots[0])


def _require_volume(client: Client, first: str, second: str) -> None:
    """Catches `snapshot create data monday` before it creates an unnamed snapshot of data."""
    try:
        ask_volume(client, second)
    except NotFoundError as error:
        hint = f"to name the snapshot, use `vastskyctl snapshot create {first}@{second}`"
        raise NotFoundError(error.message, hint=hint) from None


def create_all(
    client: Client, names: tuple[str, ...], options: RequestOptions, *, alone: bool = False
) -> None:
    changes, covered = {}, () if alone else covered_snapshots(client, names)
    for name in (each for each in names if each not in covered):
        volume, snapshot_name = split_name(name)
        changes[name] = requests.CreateSnapshot(volume=volume, name=snapshot_name, alone=alone)
    start_jobs(client, changes, options, always_list=bool(covered))


@snapshot.command("list")
@click.argument("volumes", nargs=-1, metavar="[VOLUME]...", callback=not_empty,
                shell_complete=volume_names)  # fmt: skip
@watch_options
def list_(volumes: tuple[str, ...], watch: bool) -> None:
    """List the snapshots of the given volumes, or of all volumes.

    Each volume's snapshots are listed oldest first.

    \b
    Examples:
      vastskyctl snapshot list
      vastskyctl snapshot list data

    With --json: SnapshotList.
    """
    with connect() as client:
        print_answer(
            lambda: _ask_snapshots(client, volumes),
            lambda found: print_snapshots((each.volume, each) for each in found.snapshots),
            watch=watch,
        )


def _ask_snapshots(client: Client, names: tuple[str, ...]) -> views.SnapshotList:
    if names:
        volumes = tuple(dict.fromkeys(ask_volume(client, name) for name in names))
    else:
        volumes = client.ask(requests.ListVolumes(), views.VolumeList).volumes
    return views.SnapshotList(
        snapshots=tuple(
            views.ListedSnapshot(volume=volume.name, **msgspec.structs.asdict(each))
            for volume in volumes
            for each in volume.snapshots
        )
    )


@snapshot.command()
@snapshots_argument
@option("--alone", field=requests.DeleteSnapshot.alone, is_flag=True)
@yes_option
@change_options
def delete(names: tuple[str, ...], alone: bool, yes: bool, options: RequestOptions) -> None:
    """Delete snapshots.

    The snapshots must be detached. The volume and its other snapshots are not affected. The
    snapshots that its followers have of the same instant are deleted too.

    \b
    Example:
      vastskyctl snapshot delete data@monday data@tuesday

    With --json: Done.
    """
    delete_all(names, options, yes=yes, alone=alone)


@snapshot.command()
@snapshot_argument
@option("--alone", field=requests.RollBackVolume.alone, is_flag=True)
@yes_option
@change_options
def rollback(name: str, alone: bool, yes: bool, options: RequestOptions) -> None:
    """Roll a volume back to a snapshot.

    The volume must be detached. Its current contents are saved as the snapshot before-SNAPSHOT, so
    the rollback can be undone. Its followers are rolled back with it.

    \b
    Example:
      vastskyctl snapshot rollback data@monday

    With --json: VolumeView.
    """
    volume, target = split_name(name)
    request = options.apply(requests.RollBackVolume(volume=volume, snapshot=target, alone=alone))
    confirmed = options.is_confirmed(yes)
    with connect() as client:
        if not confirmed:
            _confirm_rollback(client, name, request)
        client.ask(request, requests.Done)
        if options.dry_run:
            print_accepted()
            return
        view = ask_volume(client, volume)
    print_answer(lambda: view, lambda _: _report_rollback(view, request))


def _confirm_rollback(client: Client, name: str, request: requests.RollBackVolume) -> None:
    created = format_time(ask_snapshot(client, name).made_s)
    check_request(client, request)
    followers = () if request.alone else ask_volume(client, request.volume).followers
    click.confirm(
        f"Roll {_volumes(request.volume, *followers)} back to {created}? "
        + ("Their current contents will be saved as new snapshots." if followers
           else "Its current contents will be saved as a new snapshot."),
        abort=True,
    )  # fmt: skip


def _volumes(*names: str) -> str:
    return f"volume{'s' * (len(names) > 1)} {', '.join(names)}"


def _report_rollback(view: views.VolumeView, request: requests.RollBackVolume) -> None:
    """Prints the result, with the snapshot that the manager has named after the target."""
    target, followers = request.snapshot, () if request.alone else view.followers
    saved = [each.name for each in view.snapshots if each.name.startswith(f"before-{target[:30]}")]
    whose = "their" if followers else "its"
    previous = f"; {whose} previous contents are in {view.name}@{saved[-1]}" if saved else ""
    say(f"rolled {_volumes(view.name, *followers)} back to snapshot {target}{previous}")
    say(f"to use it, attach it again: `vastskyctl volume attach {view.follows or view.name}`")
